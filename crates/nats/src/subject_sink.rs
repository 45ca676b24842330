//! Stores the messages of NATS clients in streams: reads each message, checks the permission and has it
//! acknowledged.

mod jetstream;

use std::fmt;
use std::sync::Arc;

use futures_util::FutureExt;
use liftbridge_broker::{Broker, SubjectMessage, SubjectPublisher};
use liftbridge_broker::{JetStreamTarget, PartitionRoute};

use crate::acks::{Acks, Recipient};
use crate::arrival;
use crate::arrival::Requests;
use crate::atomic_batches::{AtomicBatches, BatchOwner};
use crate::attached_servers::AttachedServers;
use crate::headers;
use crate::jetstream::{ApiClient, ApiSession, is_api_subject};
use crate::message_sink::{Forbidden, MessageSink, Published, Waiting};
use crate::network::Network;
use crate::own_messages;
use crate::sender::Sender;

/// Stores the messages of one connection in each partition on their subject, whichever server leads it. Of a
/// load-balance group one partition gets each message. Paused and read-only partitions get none.
pub struct SubjectSink {
    publisher: SubjectPublisher,
    acks: Acks,
    attached_servers: Arc<AttachedServers>,
    broker: Broker,
    batches: Arc<AtomicBatches>,
    owner: BatchOwner,
    /// `None` if the endpoint has no JetStream API.
    api: Option<Box<dyn ApiSession>>,
}

impl SubjectSink {
    /// The sink of one connection. Acknowledgements go out through `network`. `attached_servers` and `batches` are
    /// the same for all connections.
    pub fn new(
        broker: Broker,
        network: Arc<dyn Network>,
        attached_servers: Arc<AttachedServers>,
        batches: Arc<AtomicBatches>,
    ) -> Self {
        let (publisher, acks) = (SubjectPublisher::new(broker.clone()), Acks::for_any_leader(network));
        Self { publisher, acks, attached_servers, broker, owner: batches.new_owner(), batches, api: None }
    }

    /// Gives the client JetStream's API, and lets it publish to the streams of that API.
    #[must_use]
    pub fn with_api(self, api: Box<dyn ApiSession>) -> Self {
        Self { api: Some(api), ..self }
    }
}

impl SubjectSink {
    #[inline]
    fn store(
        &mut self,
        sender: &mut Sender,
        message: SubjectMessage<'_>,
        recipient: Option<Recipient>,
    ) -> Result<Option<Waiting>, Forbidden> {
        let (message, acks) = (sender.admit_to_streams(message)?, &self.acks);
        let publishing = self.broker.publishing();
        let reply_of = |route: &Arc<PartitionRoute>| {
            acks.reply(
                recipient.as_ref().filter(|it| !it.is_for_jetstream() || publishing.answers_requests(route)),
                route,
            )
        };
        Ok(boxed(self.publisher.publish(message, reply_of)))
    }

    fn jetstream_target(&mut self, subject: &str) -> Option<&JetStreamTarget> {
        self.api.as_ref()?;
        self.publisher.jetstream_target(subject)
    }

    fn take_for_ordinary(
        &mut self,
        sender: &mut Sender,
        published: Published<'_>,
    ) -> Result<Option<Waiting>, Forbidden> {
        let Published { subject, reply, headers, mut payload } = published;
        if self.attached_servers.have_stored(subject, headers.as_ref()) {
            return sender.admit_unstored(subject).map(|()| None);
        }
        let requests =
            if reply.is_some() && self.publisher.is_answered(subject) { Requests::Answered } else { Requests::Left };
        if headers.is_none() && requests == Requests::Left {
            match arrival::bare(subject, reply, payload) {
                Ok(message) => return self.store(sender, message, None),
                Err(enveloped) => payload = enveloped,
            }
        }
        let mut headers = headers.map(|block| headers::parse(&block)).unwrap_or_default();
        own_messages::remove_mark(&mut headers);
        let read = arrival::read(subject, reply, headers, payload).map(|arrival| requests.apply(arrival, reply));
        let recipient = read.as_ref().map_or_else(|(_, recipient)| Some(recipient), |read| read.recipient.as_ref());
        recipient.map_or(Ok(()), |recipient| sender.check_answer(subject, recipient.inbox()))?;
        let mut arrival = match read {
            Ok(arrival) => arrival,
            Err((error, recipient)) => {
                sender.admit_unstored(subject)?;
                if self.publisher.reaches(subject) {
                    self.acks.refuse(&recipient, &error);
                }
                return Ok(None);
            }
        };
        if AtomicBatches::is_part(&arrival.message.message, &self.broker) && self.publisher.reaches(subject) {
            sender.admit_unstored(subject)?;
            let Some(whole) =
                self.batches.take(self.owner, Some(sender.caller().owner()), subject, arrival, &self.acks)
            else {
                return Ok(None);
            };
            arrival = whole;
        }
        self.store(sender, arrival.message, arrival.recipient)
    }
}

impl MessageSink for SubjectSink {
    fn reaches(&mut self, subject: &str) -> bool {
        self.attached_servers.ask_on(subject)
            || self.publisher.reaches(subject)
            || self.jetstream_target(subject).is_some()
    }

    fn is_call(&self, subject: &str) -> bool {
        self.api.is_some() && is_api_subject(subject)
    }

    fn take(&mut self, sender: &mut Sender, published: Published<'_>) -> Result<Option<Waiting>, Forbidden> {
        if let Some(api) = self.api.as_mut().filter(|_| is_api_subject(published.subject)) {
            published.reply.map_or(Ok(()), |reply| sender.check_inbox(reply))?;
            let client =
                ApiClient { caller: sender.caller(), permissions: &sender.permissions, turns: sender.turns.as_ref() };
            return Ok(api.take(client, published));
        }
        if self.attached_servers.ask_on(published.subject) {
            published.reply.map_or(Ok(()), |reply| sender.check_answer(published.subject, reply))?;
            sender.admit_unstored(published.subject)?;
            self.attached_servers.answer(&published);
            return Ok(None);
        }
        let Some(target) = self.jetstream_target(published.subject).cloned() else {
            return self.take_for_ordinary(sender, published);
        };
        let copy = self.publisher.reaches(published.subject).then(|| published.clone());
        let first = self.take_for_jetstream(sender, &target, published)?;
        let Some(copy) = copy else { return Ok(first) };
        Ok(both(first, self.take_for_ordinary(sender, copy)?))
    }

    fn hand_over(&mut self) -> Option<Waiting> {
        both(boxed(self.publisher.hand_over()), self.api.as_mut().and_then(|api| api.hand_over()))
    }
}

fn both(first: Option<Waiting>, second: Option<Waiting>) -> Option<Waiting> {
    match (first, second) {
        (Some(first), Some(second)) => Some(Box::pin(first.then(|()| second))),
        (first, second) => first.or(second),
    }
}

pub(crate) fn boxed(waiting: Option<liftbridge_broker::Waiting>) -> Option<Waiting> {
    waiting.map(|waiting| -> Waiting { Box::pin(waiting) })
}

impl fmt::Debug for SubjectSink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SubjectIntake").field("publisher", &self.publisher).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
