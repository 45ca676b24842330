//! Stores the messages of NATS clients in streams: reads each message, checks the permission and has it
//! acknowledged.

use std::fmt;
use std::sync::Arc;

use liftbridge_broker::{Broker, SubjectMessage, SubjectPublisher};

use crate::acks::{Acks, Recipient};
use crate::arrival;
use crate::atomic_batches::{AtomicBatches, BatchOwner};
use crate::attached_servers::AttachedServers;
use crate::headers;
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
        Self { publisher, acks, attached_servers, broker, owner: batches.new_owner(), batches }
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
        Ok(boxed(self.publisher.publish(message, |route| acks.reply(recipient.as_ref(), route))))
    }
}

impl MessageSink for SubjectSink {
    fn reaches(&mut self, subject: &str) -> bool {
        self.attached_servers.ask_on(subject) || self.publisher.reaches(subject)
    }

    fn take(&mut self, sender: &mut Sender, published: Published<'_>) -> Result<Option<Waiting>, Forbidden> {
        if self.attached_servers.ask_on(published.subject) {
            published.reply.map_or(Ok(()), |reply| sender.check_answer(published.subject, reply))?;
            sender.admit_unstored(published.subject)?;
            self.attached_servers.answer(&published);
            return Ok(None);
        }
        let Published { subject, reply, headers, mut payload } = published;
        if self.attached_servers.have_stored(subject, headers.as_ref()) {
            return sender.admit_unstored(subject).map(|()| None);
        }
        if headers.is_none() {
            match arrival::bare(subject, reply, payload) {
                Ok(message) => return self.store(sender, message, None),
                Err(enveloped) => payload = enveloped,
            }
        }
        let mut headers = headers.map(|block| headers::parse(&block)).unwrap_or_default();
        own_messages::remove_mark(&mut headers);
        let read = arrival::read(subject, reply, headers, payload);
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
            let Some(whole) = self.batches.take(self.owner, Some(sender.caller().owner()), arrival, &self.acks) else {
                return Ok(None);
            };
            arrival = whole;
        }
        self.store(sender, arrival.message, arrival.recipient)
    }

    fn hand_over(&mut self) -> Option<Waiting> {
        boxed(self.publisher.hand_over())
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
