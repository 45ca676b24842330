//! Subscribers that are not streams of this cluster, such as clients of a NATS network. This module defines the
//! interface to them. `publish/relay` decides which of them get a message.

mod ack_inbox;

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use liftbridge_partition::{PartitionRoute, PublishOutcome};
use liftbridge_types::{AckPolicy, BrokerId, Message, StreamName, Subject};

pub use ack_inbox::{AckInbox, InboxAcks};

/// A message on its way to subscribers that are not streams.
#[derive(Clone, Copy, Debug)]
pub struct OutboundMessage<'a> {
    /// The stream that the message was published to; empty if it was published to a subject.
    pub stream: &'a str,
    /// The message.
    pub message: &'a Message,
    /// Which acknowledgement the publisher waits for.
    pub ack_policy: AckPolicy,
    /// The offset that the publisher expects the message to get; -1 = any.
    pub expected_offset: i64,
}

/// Subscribers that are not streams of this cluster.
pub trait ExternalSubscribers: fmt::Debug + Send + Sync + 'static {
    /// Whether there may be a subscriber on `subject`. The broker asks this for every burst of messages, so it must
    /// be cheap.
    fn is_listening(&self, subject: &Subject) -> bool;

    /// Publishes a message on `subject`. Streams of this cluster already have their copy. Must not wait for
    /// anything; the message may be lost.
    fn announce(&self, subject: &Subject, message: OutboundMessage<'_>);

    /// The same for a bare payload, as an MQTT client has published it.
    fn announce_payload(&self, subject: &str, payload: Bytes);

    /// Tells an inbox the outcome of a message at the partition of `route`. Must not wait for anything; the
    /// acknowledgement may be lost.
    fn acknowledge(&self, inbox: &AckInbox, route: &Arc<PartitionRoute>, outcome: &PublishOutcome);

    /// Why these subscribers cannot be reached; `None` if they can.
    fn trouble(&self) -> Option<String>;

    /// Waits, but not for long, until messages published outside reach the partitions of a new stream. `leaders`
    /// are the brokers that lead these partitions.
    fn reaches<'a>(
        &'a self,
        stream: &'a StreamName,
        leaders: Vec<BrokerId>,
    ) -> Pin<Box<dyn Future<Output = ()> + Send + 'a>>;
}
