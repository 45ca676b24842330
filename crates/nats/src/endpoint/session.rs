//! The session of one client: the state between its operations, and the reaction to each of them.
//!
//! This module implements the rules of the client protocol. It never waits and uses neither sockets nor clocks.
//! Bytes and ticks come in as arguments, and answers go to the client's outbox.

mod subscriptions;

use std::sync::Arc;

use bytes::{Buf, Bytes};
use liftbridge_auth::Identity;
use tracing::debug;

use crate::endpoint::authorization::Shown;
use crate::endpoint::client_options::{ClientOptions, Connect};
use crate::endpoint::config::EndpointLimits;
use crate::endpoint::dispatcher::{Dispatch, Dispatcher};
use crate::endpoint::message::Message;
use crate::endpoint::metrics::Refused;
use crate::endpoint::operation::{self, Next, Operation};
use crate::endpoint::refusal::Refusal;
use crate::endpoint::shared_budget::{Share, SharedBudget};
use crate::endpoint::subject_tree::is_legal;
use crate::endpoint::subscription::{Client, Subscription};
use crate::endpoint::terms::Terms;
use crate::endpoint::violation::Violation;
use crate::{Forbidden, Intake, Published, Sender, Waiting};
use subscriptions::Subscriptions;

/// The headers that a requester gets when its request has no responder.
const NO_RESPONDERS: &[u8] = b"NATS/1.0 503\r\n\r\n";

/// The rules of an endpoint that concern one client.
#[derive(Clone, Debug)]
pub(crate) struct SessionConfig {
    pub(crate) limits: EndpointLimits,
    pub(crate) unanswered_pings_max: u32,
    /// The memory of all clients' subscriptions.
    pub(crate) subscription_budget: Arc<SharedBudget>,
}

/// What has to happen after the operations that were at hand.
pub(crate) enum Step {
    /// Read more. All operations are done but the last one, which lacks at least `missing` bytes.
    Read { missing: usize },
    /// Await this before the remaining operations are done.
    Await(Waiting),
    /// Read nothing more from this client.
    End,
}

/// One client's session.
pub(crate) struct Session {
    config: Arc<SessionConfig>,
    client: Arc<Client>,
    shared: Dispatch,
    dispatcher: Dispatcher,
    intake: Box<dyn Intake>,
    options: ClientOptions,
    terms: Arc<Terms>,
    shown: Shown,
    /// The client's identity by its certificate.
    certified: Identity,
    is_admitted: bool,
    /// The identity and permissions under which the client is admitted.
    sender: Sender,
    /// Whether the client knows that it is admitted. It expects a new INFO only after that.
    is_greeted: bool,
    /// Whether the server information has changed and the client was not told.
    has_old_info: bool,
    subscriptions: Subscriptions,
    was_heard: bool,
    unanswered_pings: u32,
    messages_in: u64,
    bytes_in: u64,
}

impl Session {
    /// A new session of a client that was sent the INFO of these terms. Messages for streams go to `intake`.
    pub(crate) fn new(
        config: Arc<SessionConfig>,
        terms: Arc<Terms>,
        client: Arc<Client>,
        shared: Dispatch,
        intake: Box<dyn Intake>,
        certified: Identity,
    ) -> Self {
        let (shown, admitted) = (Shown::default(), terms.authorization.admit(&Shown::default(), &certified));
        Self {
            is_admitted: admitted.is_some(),
            sender: admitted.unwrap_or_default(),
            terms,
            shown,
            certified,
            is_greeted: false,
            has_old_info: false,
            subscriptions: Subscriptions::new(Share::of(Arc::clone(&config.subscription_budget))),
            config,
            dispatcher: Dispatcher::new(shared.clone(), client.id),
            client,
            shared,
            intake,
            options: ClientOptions::default(),
            was_heard: false,
            unanswered_pings: 0,
            messages_in: 0,
            bytes_in: 0,
        }
    }

    /// Does all complete operations in `input` and removes them from it.
    pub(crate) fn on_input(&mut self, input: &mut Bytes) -> Step {
        self.was_heard = true;
        let bounds = self.config.limits.of_operations();
        loop {
            let done = match operation::next(input, &bounds) {
                // Only PUB and HPUB have more than one line. Nothing of them is kept for clients that are not
                // admitted.
                Ok(Next::Missing(_)) if !self.is_admitted && input.contains(&b'\n') => Err(Refusal::Unauthorized),
                Ok(Next::Missing(missing)) => return Step::Read { missing },
                Ok(Next::Operation(operation, length)) => {
                    let done = self.on_operation(operation, input);
                    input.advance(length);
                    done
                }
                Err(malformed) => Err(malformed.into()),
            };
            match done {
                Ok(None) => {}
                Ok(Some(waiting)) => return Step::Await(waiting),
                Err(refusal) if refusal.is_forgiven() => self.say(refusal.line().as_bytes()),
                Err(refusal) => {
                    self.refuse(refusal);
                    return Step::End;
                }
            }
        }
    }

    /// Hands over what was published, because no more bytes are at hand. The caller has to wait for what this
    /// returns: for room in streams, and for a moment for a subscriber that is close to being cut off as too slow.
    pub(crate) fn hand_over(&mut self) -> (Option<Waiting>, Option<Arc<Client>>) {
        let waiting = self.intake.hand_over();
        (waiting, self.flush())
    }

    /// Has all outboxes written that this session has filled. Call it before awaiting anything.
    pub(crate) fn flush(&mut self) -> Option<Arc<Client>> {
        let traffic = &self.shared.traffic;
        traffic.came_in(std::mem::take(&mut self.messages_in), std::mem::take(&mut self.bytes_in));
        self.dispatcher.flush()
    }

    /// Handles the end of a period in which the client should have sent something. Returns `false` when nothing
    /// more is to be read from it.
    pub(crate) fn on_tick(&mut self) -> bool {
        let refusal = match self.is_admitted {
            false => Some(Refusal::AuthorizationTimeout),
            true if std::mem::take(&mut self.was_heard) => {
                self.unanswered_pings = 0;
                return true;
            }
            true => (self.unanswered_pings >= self.config.unanswered_pings_max).then_some(Refusal::Stale),
        };
        if let Some(refusal) = refusal {
            self.refuse(refusal);
            return false;
        }
        self.unanswered_pings += 1;
        self.dispatcher.rest();
        self.client.outbox.rest();
        self.say(b"PING\r\n");
        let _ = self.flush();
        true
    }

    /// Refuses the client: it takes too long to send a large message, and others wait for the memory.
    pub(crate) fn on_overdue(&mut self) {
        self.refuse(Refusal::MessageTimeout);
    }

    /// Applies changed users, TLS settings or server information. Returns `false` when this client has to
    /// disconnect, because it is no longer admitted or its permissions have changed.
    pub(crate) fn on_terms(&mut self, terms: Arc<Terms>) -> bool {
        let former = std::mem::replace(&mut self.terms, terms);
        match self.terms.authorization.admit(&self.shown, &self.certified) {
            None if self.is_admitted => {
                self.refuse(Refusal::Unauthorized);
                return false;
            }
            None => {}
            // Client libraries reconnect if the connection closes without an error. They then subscribe again,
            // under the new permissions.
            Some(sender) if self.is_admitted && sender.permissions != self.sender.permissions => return false,
            Some(sender) => (self.is_admitted, self.sender) = (true, sender),
        }
        self.has_old_info |= former.info != self.terms.info;
        self.tell_news();
        let _ = self.flush();
        true
    }

    /// Whether the client is admitted.
    pub(crate) fn is_admitted(&self) -> bool {
        self.is_admitted
    }

    fn on_operation(&mut self, operation: Operation<'_>, input: &Bytes) -> Result<Option<Waiting>, Refusal> {
        match operation {
            Operation::Connect { options } => self.on_connect(options)?,
            _ if !self.is_admitted => return Err(Refusal::Unauthorized),
            Operation::Publish(message) => return self.on_publish(&message, input),
            Operation::Subscribe { subject, queue, .. } if !self.sender.permissions.subscribe.allow(subject) => {
                self.forbid(Violation::Subscribe { subject: subject.as_bytes(), queue });
                return Ok(None);
            }
            Operation::Subscribe { subject, queue, sid } => self.on_subscribe(subject, queue, sid)?,
            Operation::Unsubscribe { sid, after } => {
                if let Some(over) = self.subscriptions.end(sid, after) {
                    self.shared.unsubscribe(&over);
                }
            }
            Operation::Unreadable { word: subject, publishes } => {
                self.forbid(match publishes {
                    true => Violation::Publish { subject },
                    false => Violation::Subscribe { subject, queue: None },
                });
                return Ok(None);
            }
            Operation::Ping => {
                self.say(b"PONG\r\n");
                self.is_greeted = true;
                self.tell_news();
                return Ok(None);
            }
            Operation::Pong | Operation::Meaningless => return Ok(None),
        }
        self.confirm();
        Ok(None)
    }

    fn on_connect(&mut self, options: &[u8]) -> Result<(), Refusal> {
        let connect = Connect::read(options)?;
        self.shown = connect.shown();
        let admitted = self.terms.authorization.admit(&self.shown, &self.certified);
        let sender = admitted.ok_or(Refusal::Unauthorized)?;
        // The existing subscriptions were allowed for the former identity.
        if self.is_admitted && sender != self.sender {
            return Err(Refusal::Unauthorized);
        }
        self.options = connect.options()?;
        (self.is_admitted, self.sender) = (true, sender);
        Ok(())
    }

    fn on_publish(&mut self, message: &Message<'_>, input: &Bytes) -> Result<Option<Waiting>, Refusal> {
        if message.headers.is_some() && !self.options.headers {
            return Err(Refusal::HeadersNotSupported);
        }
        self.messages_in += 1;
        self.bytes_in += message.bytes() as u64;
        if !self.sender.permissions.publish.allow(message.subject) {
            self.forbid(Violation::Publish { subject: message.subject.as_bytes() });
            return Ok(None);
        }
        let route = self.dispatcher.route(message.subject);
        let is_stored = route.is_literal && self.intake.reaches(message.subject);
        // Streams come first: if they refuse the message, subscribers must not get it either.
        let stored = if is_stored { self.store(message, input) } else { Ok(None) };
        let waiting = match stored {
            Ok(waiting) => waiting,
            Err(forbidden) => {
                self.forbid(match &forbidden {
                    Forbidden::Publish => Violation::Publish { subject: message.subject.as_bytes() },
                    Forbidden::Answer(inbox) => Violation::Answer { subject: inbox.as_bytes() },
                });
                return Ok(None);
            }
        };
        let except = (!self.options.echo).then_some(self.client.id);
        let is_delivered = self.dispatcher.dispatch(&route, message, except);
        if let Some(reply) = message.reply.filter(|_| self.options.no_responders && !is_delivered && !is_stored) {
            self.send_no_responders(reply);
        }
        if self.options.pedantic && !route.is_literal {
            self.say(Refusal::InvalidPublishSubject.line().as_bytes());
        }
        self.confirm();
        Ok(waiting)
    }

    /// Hands a message to streams, without copying it.
    fn store(&mut self, message: &Message<'_>, input: &Bytes) -> Result<Option<Waiting>, Forbidden> {
        let published = Published {
            subject: message.subject,
            reply: message.reply,
            headers: message.headers.map(|headers| input.slice_ref(headers)),
            payload: input.slice_ref(message.payload),
        };
        self.intake.take(&self.sender, published)
    }

    /// Tells a requester that its request has no responder.
    fn send_no_responders(&mut self, reply: &str) {
        let answer = Message { subject: reply, reply: None, headers: Some(NO_RESPONDERS), payload: b"" };
        let route = self.dispatcher.route(reply);
        self.dispatcher.answer(&route, &answer, self.client.id);
    }

    fn on_subscribe(&mut self, subject: &str, queue: Option<&str>, sid: &str) -> Result<(), Refusal> {
        if !is_legal(subject) {
            return Err(Refusal::InvalidSubject);
        }
        self.client.take_ended().iter().for_each(|sid| self.subscriptions.forget(sid));
        let (client, permissions) = (Arc::clone(&self.client), Arc::clone(&self.sender.permissions));
        let subscription = Subscription::new(client, subject, queue, sid, self.options.headers, permissions);
        if !self.subscriptions.make_room(subscription.cost_bytes(), &self.config.limits) {
            return Err(Refusal::TooManySubscriptions);
        }
        let subscription = Arc::new(subscription);
        // If the client already uses this name, the existing subscription stays.
        if self.subscriptions.begin(sid, &subscription) {
            self.shared.subscribe(subscription);
        }
        Ok(())
    }

    /// Sends the client the changed server information. Client libraries do not expect it before the answer to
    /// their first PING.
    fn tell_news(&mut self) {
        if self.is_greeted && self.options.takes_news && std::mem::take(&mut self.has_old_info) {
            self.say(self.terms.info.line(self.client.id, self.client.address).as_bytes());
        }
    }

    fn confirm(&mut self) {
        if self.options.verbose {
            self.say(b"+OK\r\n");
        }
    }

    /// Tells the client that it lacks a permission. The client may go on.
    fn forbid(&mut self, violation: Violation<'_>) {
        debug!(client = self.client.id, identity = %self.sender.identity, ?violation, "a NATS client has no permission");
        self.say(violation.line().as_bytes());
    }

    /// Puts a line into the client's outbox. It is written with the next flush.
    fn say(&mut self, words: &[u8]) {
        self.dispatcher.say(&self.client, words);
    }

    /// Sends the client its last line, the reason for the end. What it has published before still has to be handed
    /// over.
    fn refuse(&mut self, refusal: Refusal) {
        debug!(client = self.client.id, %refusal, "a NATS client is sent away");
        if !self.is_admitted {
            self.shared.traffic.refused(Refused::Authorization);
        }
        let line = refusal.line();
        if !line.is_empty() {
            self.say(line.as_bytes());
        }
        let _ = self.flush();
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        for subscription in self.subscriptions.end_all() {
            self.shared.unsubscribe(&subscription);
        }
        let _ = self.flush();
    }
}

#[cfg(test)]
mod tests;
