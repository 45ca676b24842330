//! The records of `__mqtt_retained`.

use bytes::Bytes;
use liftbridge_coordinator::Millis;
use serde::{Deserialize, Serialize};

use super::{OffsetInEpoch, Partition};
use crate::encoding::{DecodeError, Version, encode_as, read_value, read_version};
use crate::message::RoutedMessage;
use crate::session::ServerRun;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetainedValue {
    pub routed: RoutedMessage,
    pub stored_at: Millis,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RetainedRecord {
    /// The value of a topic, and where its stream has it.
    Value { value: RetainedValue, partition: Partition, place: OffsetInEpoch },
    /// A message on its way into this partition, which gives it an offset at or after `log_end`.
    Candidate { value: RetainedValue, server: ServerRun, number: u64, partition: Partition, log_end: OffsetInEpoch },
    /// A value without an offset. Its record has version 1.
    #[serde(skip)]
    Unplaced(RetainedValue),
}

impl RetainedRecord {
    /// Reads a record of any version.
    ///
    /// # Errors
    /// What is wrong with the bytes.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        match read_version(bytes)? {
            (Version::First, value) => read_value(value).map(Self::Unplaced),
            (Version::Second, value) => read_value(value),
        }
    }

    /// Its bytes, in the oldest version that can hold it.
    pub fn encode(&self) -> Bytes {
        match self {
            Self::Unplaced(value) => encode_as(Version::First, value),
            _ => encode_as(Version::Second, self),
        }
    }
}
