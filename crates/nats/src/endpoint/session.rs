//! The session of one client: the state between its operations, and the reaction to each of them.
//!
//! This module implements the rules of the client protocol. It uses no sockets and leaves all waiting to the
//! connection. Bytes and ticks come in as arguments, and answers go to the client's outbox.

mod access;
mod subscriptions;

use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures_util::future::BoxFuture;
use liftbridge_auth::Action;
use liftbridge_gate::{Caller, Delay, Gate, GateSession, Need};
use liftbridge_pool::Pool;
use liftbridge_subject_tree::is_legal;
use tracing::debug;

use crate::endpoint::authorization::ClientCredentials;
use crate::endpoint::client_options::{ClientOptions, Connect};
use crate::endpoint::config::EndpointLimits;
use crate::endpoint::dismissals::ClientKey;
use crate::endpoint::dispatcher::{Dispatch, Dispatcher};
use crate::endpoint::message::Message;
use crate::endpoint::metrics::Refused;
use crate::endpoint::operation::{self, Next, Operation};
use crate::endpoint::refusal::Refusal;
use crate::endpoint::shared_budget::Share;
use crate::endpoint::subscription::{Client, Subscription};
use crate::endpoint::terms::Terms;
use crate::endpoint::violation::Violation;
use crate::{Forbidden, MessageSink, Published, Waiting};
use access::Admitted;
use subscriptions::Subscriptions;

/// A pause for a quota goes in steps of this length. After each, the client counts as heard, so it does not go stale.
const PAUSE_STEP: Duration = Duration::from_secs(1);

/// The rules of an endpoint that concern one client.
#[derive(Clone, Debug)]
pub(crate) struct SessionConfig {
    pub(crate) gate: Gate,
    pub(crate) limits: EndpointLimits,
    pub(crate) unanswered_pings_max: u32,
    /// The memory of all clients' subscriptions.
    pub(crate) subscription_budget: Pool,
}

/// What has to happen after the operations that were at hand.
pub(crate) enum Step {
    /// Read more. All operations are done but the last one, which lacks at least `missing` bytes.
    Read { missing: usize },
    /// Await this before the remaining operations are done.
    Await(Waiting),
    /// Hand over, and read nothing until this resolves. Its outcome goes to [`Session::on_resume`] before the remaining
    /// operations are done. It may take seconds, so ticks and changes still have to reach the session.
    Suspend(BoxFuture<'static, Resume>),
    /// Read nothing more from this client.
    End,
}

/// Why a session can go on.
pub(crate) enum Resume {
    /// The gate has checked the credentials of a CONNECT with these options.
    LoggedIn(Result<Caller, Refusal>, ClientOptions),
    /// A step of a pause is over, and the quota asks for the rest of this delay.
    Delayed(Delay),
    /// More bytes have come, or the pause for a quota is over.
    Input,
}

/// One client's session.
pub(crate) struct Session {
    config: Arc<SessionConfig>,
    client: Arc<Client>,
    shared: Dispatch,
    dispatcher: Dispatcher,
    sink: Box<dyn MessageSink>,
    options: ClientOptions,
    terms: Arc<Terms>,
    shown: ClientCredentials,
    key: ClientKey,
    pub(crate) gate_session: GateSession,
    /// `None` = the client has not logged in.
    admitted: Option<Admitted>,
    /// Whether the gate is checking the client's credentials.
    is_logging_in: bool,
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
    /// A new session of a client that was sent the INFO of these terms. Messages for streams go to `sink`.
    pub(crate) fn new(
        config: Arc<SessionConfig>,
        terms: Arc<Terms>,
        client: Arc<Client>,
        shared: Dispatch,
        sink: Box<dyn MessageSink>,
        gate_session: GateSession,
    ) -> Self {
        Self {
            terms,
            shown: ClientCredentials::default(),
            key: Connect::default().key(client.address.ip()),
            gate_session,
            admitted: None,
            is_logging_in: false,
            is_greeted: false,
            has_old_info: false,
            subscriptions: Subscriptions::new(Share::of(&config.subscription_budget)),
            config,
            dispatcher: Dispatcher::new(shared.clone(), client.id),
            client,
            shared,
            sink,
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
            let next = operation::next(input, &bounds);
            if let Some(pause) = self.pause_before(&next, input) {
                return pause;
            }
            let done = match next {
                // Only PUB and HPUB have more than one line. Nothing of them is kept for clients that are not
                // admitted.
                Ok(Next::Missing(_)) if !self.is_admitted() && input.contains(&b'\n') => Err(Refusal::Unauthorized),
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
                Ok(Some(step)) => return step,
                Err(refusal) if refusal.is_forgiven() => self.say(refusal.line().as_bytes()),
                Err(refusal) => {
                    self.refuse(refusal);
                    return Step::End;
                }
            }
        }
    }

    /// Holds a message back while its client is over a quota. Other operations pass, so that a PING is answered.
    #[inline]
    fn pause_before<E>(&mut self, next: &Result<Next<'_>, E>, input: &[u8]) -> Option<Step> {
        let is_message = || match next {
            Ok(Next::Operation(operation, _)) => matches!(operation, Operation::Publish(_)),
            // Only a message has more than one line. The rest of it stays with the client.
            Ok(Next::Missing(_)) => input.contains(&b'\n'),
            Err(_) => false,
        };
        let mut delay = self.admitted.as_mut()?.sender.delay.take_if(|_| is_message())?;
        Some(Step::Suspend(Box::pin(async move {
            tokio::time::timeout(PAUSE_STEP, &mut delay).await.map_or(Resume::Delayed(delay), |()| Resume::Input)
        })))
    }

    /// Hands over what was published, because no more bytes are at hand. The caller has to wait for what this
    /// returns: for room in streams, and for a moment for a subscriber that is close to being cut off as too slow.
    pub(crate) fn hand_over(&mut self) -> (Option<Waiting>, Option<Arc<Client>>) {
        let waiting = self.sink.hand_over();
        (waiting, self.flush())
    }

    /// Has all outboxes written that this session has filled. Call it before awaiting anything.
    pub(crate) fn flush(&mut self) -> Option<Arc<Client>> {
        let traffic = &self.shared.traffic;
        traffic.came_in(std::mem::take(&mut self.messages_in), std::mem::take(&mut self.bytes_in));
        self.dispatcher.flush()
    }

    /// Does what dropping does, and lets other tasks run meanwhile. Ending 65,000 subscriptions in one go would hold
    /// up the cluster's heartbeats.
    pub(crate) async fn close(mut self) {
        let _ = self.flush();
        for subscription in self.subscriptions.end_all() {
            self.shared.unsubscribe(&subscription);
            tokio::task::consume_budget().await;
        }
    }

    /// Handles the end of a period in which the client should have sent something. Returns `false` when nothing
    /// more is to be read from it.
    pub(crate) fn on_tick(&mut self) -> bool {
        self.forget_ended();
        let refusal = match self.is_admitted() {
            _ if self.is_logging_in => return true,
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

    /// Refuses the client: it takes too long to send a message, or its user has no room for it.
    pub(crate) fn on_overdue(&mut self) {
        self.refuse(Refusal::MessageTimeout);
    }

    fn on_operation(&mut self, operation: Operation<'_>, input: &Bytes) -> Result<Option<Step>, Refusal> {
        match operation {
            Operation::Connect { options } => return self.on_connect(options),
            _ if !self.is_admitted() => return Err(Refusal::Unauthorized),
            Operation::Publish(message) => return Ok(self.on_publish(&message, input)?.map(Step::Await)),
            Operation::Subscribe { subject, queue, sid } => {
                return self.on_subscribe(subject, queue, sid).map(|()| None);
            }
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

    fn on_publish(&mut self, message: &Message<'_>, input: &Bytes) -> Result<Option<Waiting>, Refusal> {
        if message.headers.is_some() && !self.options.headers {
            return Err(Refusal::HeadersNotSupported);
        }
        self.messages_in += 1;
        self.bytes_in += message.bytes() as u64;
        if !self.sender()?.permissions.publish.allow(message.subject) {
            self.forbid(Violation::Publish { subject: message.subject.as_bytes() });
            return Ok(None);
        }
        let route = self.dispatcher.route(message.subject);
        let is_call = self.sink.is_call(message.subject);
        let is_stored = is_call || route.is_literal && self.sink.reaches(message.subject);
        // Streams come first: if they refuse the message, subscribers must not get it either.
        let sender = &mut self.admitted.as_mut().ok_or(Refusal::Unauthorized)?.sender;
        let stored = match is_stored {
            true => self.sink.take(sender, published(message, input)),
            false => sender.admit_unstored(message.subject).map(|()| None),
        };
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
        if is_call {
            self.confirm();
            return Ok(waiting);
        }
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

    /// Tells a requester that its request has no responder.
    fn send_no_responders(&mut self, reply: &str) {
        let answer = Message::no_responders(reply);
        let route = self.dispatcher.route(reply);
        self.dispatcher.answer(&route, &answer, self.client.id);
    }

    fn on_subscribe(&mut self, subject: &str, queue: Option<&str>, sid: &str) -> Result<(), Refusal> {
        self.forget_ended();
        let (client, takes_headers) = (Arc::clone(&self.client), self.options.headers);
        let sender = self.sender()?;
        let is_permitted = sender.permissions.subscribe.allow(subject);
        if is_permitted && !is_legal(subject) {
            return Err(Refusal::InvalidSubject);
        }
        if !is_permitted || sender.caller().ask(Need::on(Action::SubscribeToSubject, subject)).is_err() {
            self.forbid(Violation::Subscribe { subject: subject.as_bytes(), queue });
            return Ok(());
        }
        let slot = sender.caller().open_subscription().map_err(|_| Refusal::TooManySubscriptions)?;
        let subscription = Subscription::new(client, subject, queue, sid, takes_headers, sender);
        if !self.subscriptions.make_room(subscription.cost_bytes(), &self.config.limits) {
            return Err(Refusal::TooManySubscriptions);
        }
        let subscription = Arc::new(subscription);
        // If the client already uses this name, the existing subscription stays.
        if self.subscriptions.begin(sid, &subscription, slot) {
            self.shared.subscribe(subscription);
        }
        self.confirm();
        Ok(())
    }

    /// Frees what the subscriptions take that have ended with their last delivery.
    fn forget_ended(&mut self) {
        self.client.take_ended().iter().for_each(|sid| self.subscriptions.forget(sid));
    }

    /// Sends the client the changed server information. Client libraries do not expect it before the answer to
    /// their first PING.
    fn tell_news(&mut self) {
        if self.is_greeted && self.options.takes_news && std::mem::take(&mut self.has_old_info) {
            self.say(self.terms.info.line(self.client.id, self.client.address, &self.config.gate).as_bytes());
        }
    }

    fn confirm(&mut self) {
        if self.options.verbose {
            self.say(b"+OK\r\n");
        }
    }

    /// Tells the client that it lacks a permission. The client may go on.
    fn forbid(&mut self, violation: Violation<'_>) {
        let identity = self.admitted.as_ref().map(|admitted| &*admitted.sender.caller().identity().name);
        debug!(client = self.client.id, identity, ?violation, "a NATS client has no permission");
        let line = violation.line();
        self.gate_session.activity().note_refusal(&line.trim());
        self.say(line.as_bytes());
    }

    /// Puts a line into the client's outbox. It is written with the next flush.
    fn say(&mut self, words: &[u8]) {
        self.dispatcher.say(&self.client, words);
    }

    /// Sends the client its last line, the reason for the end. What it has published before still has to be handed
    /// over.
    fn refuse(&mut self, refusal: Refusal) {
        debug!(client = self.client.id, %refusal, "a NATS client is sent away");
        match refusal {
            Refusal::TooManyConnections => self.shared.traffic.refused(Refused::Limit),
            _ if self.admitted.is_some() => {}
            Refusal::Unauthorized | Refusal::UnusableToken(_) | Refusal::AuthorizationTimeout => {
                self.shared.traffic.refused(Refused::Authorization)
            }
            _ if !self.is_admitted() => self.shared.traffic.refused(Refused::Authorization),
            _ => {}
        }
        let line = refusal.line();
        if !line.is_empty() {
            self.say(line.as_bytes());
        }
        let _ = self.flush();
    }
}

/// A message as streams take it, without copying it.
fn published<'a>(message: &Message<'a>, input: &Bytes) -> Published<'a> {
    Published {
        subject: message.subject,
        reply: message.reply,
        headers: message.headers.map(|headers| input.slice_ref(headers)),
        payload: input.slice_ref(message.payload),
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
