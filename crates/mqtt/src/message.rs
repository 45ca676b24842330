//! Messages on their way to subscribers.

use liftbridge_mqtt_state::{PartitionOffset, SessionKey, TopicMessage, subject_of};
use liftbridge_types::Timestamp;

/// A message for a subscriber.
#[derive(Clone, Debug)]
pub(crate) struct Delivery {
    pub(crate) message: TopicMessage,
    /// The subject of its topic, for the rules.
    pub(crate) subject: String,
    /// The time from which its expiry interval counts.
    pub(crate) stored_at: Timestamp,
}

impl Delivery {
    /// `None` if the topic is invalid.
    pub(crate) fn new(message: TopicMessage, stored_at: Timestamp) -> Option<Self> {
        Some(Self { subject: subject_of(&message.topic).ok()?, message, stored_at })
    }
}

/// A message of a partition. All subscribers on a server share it.
#[derive(Debug)]
pub(crate) struct LoggedMessage {
    pub(crate) delivery: Delivery,
    pub(crate) place: PartitionOffset,
    pub(crate) publisher: Option<SessionKey>,
    pub(crate) memory_bytes: usize,
}
