//! The requests of publishers. A client may send one more than once, and a partition has to store it only once.

use std::time::Duration;

use liftbridge_broker::{Duplicate, PublishError};
use liftbridge_types::{AckPolicy, Compression, DELAY_HEADER, DELIVER_AT_HEADER, Header, Offset, Stamp};

/// One request of a client: a message, or messages that are stored together or not at all.
#[derive(Clone, Debug)]
pub(super) struct Parcel {
    /// The value and the id of each message. The numbers in the values rise by one.
    pub(super) messages: Vec<(Vec<u8>, Option<u64>)>,
    /// The stamp of the first message.
    pub(super) stamp: Option<Stamp>,
    pub(super) ack_policy: AckPolicy,
    pub(super) expected_offset: Option<Offset>,
    pub(super) encoding: Encoding,
    pub(super) delay: Option<Delay>,
}

/// When a queue is to deliver a message.
#[derive(Clone, Copy, Debug)]
pub(super) enum Delay {
    For(Duration),
    Until { unix_seconds: i64 },
}

impl Delay {
    pub(super) fn header(self) -> Header {
        match self {
            Self::For(delay) => Header { name: DELAY_HEADER.into(), value: format!("{}ms", delay.as_millis()).into() },
            Self::Until { unix_seconds } => {
                Header { name: DELIVER_AT_HEADER.into(), value: unix_seconds.to_string().into() }
            }
        }
    }
}

/// Who makes a batch of the messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Encoding {
    /// The leader. Only such a parcel is forwarded.
    Messages,
    /// The client, in the log's format.
    Batch(Compression),
    /// A producer of Kafka's.
    Kafka,
}

impl Parcel {
    /// Messages without a stamp that wait for all replicas.
    pub(super) fn new(messages: Vec<(Vec<u8>, Option<u64>)>) -> Self {
        Self {
            messages,
            stamp: None,
            ack_policy: AckPolicy::All,
            expected_offset: None,
            encoding: Encoding::Messages,
            delay: None,
        }
    }

    /// The number of its first message.
    pub(super) fn number(&self) -> u64 {
        self.messages.first().and_then(|(value, _)| number_of(value)).expect("a parcel has a message")
    }

    /// The number of its messages.
    pub(super) fn count(&self) -> u32 {
        u32::try_from(self.messages.len()).expect("they are few")
    }
}

/// The offset of a parcel's first message and whether it was stored before, or the error.
pub(super) type Receipt = Result<(Offset, Option<Duplicate>), PublishError>;

/// The number of the message with this value.
pub(super) fn number_of(value: &[u8]) -> Option<u64> {
    value.first_chunk().copied().map(u64::from_be_bytes)
}
