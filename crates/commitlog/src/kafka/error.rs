//! Why a Kafka batch is refused.

use liftbridge_types::Codec;
use thiserror::Error;

use crate::record::RecordFault;

/// Why bytes are no Kafka batch, or none that a log accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum KafkaBatchError {
    /// The bytes end before the batch does.
    #[error("the record batch is cut off")]
    Truncated,
    /// The batch has the format of Kafka before 0.11.
    #[error(
        "the record batch has magic {magic}, and only magic 2 is supported: configure the client for Kafka 0.11 or later"
    )]
    Magic {
        /// The format of the batch.
        magic: u8,
    },
    /// The batch differs from what its producer wrote.
    #[error("the record batch has checksum {computed:08x}, and its producer wrote {stored:08x}")]
    Checksum {
        /// The producer's checksum.
        stored: u32,
        /// The checksum of the actual bytes.
        computed: u32,
    },
    /// A field of the head has a value that no producer writes.
    #[error("the {field} of the record batch has the impossible value {value}")]
    Field {
        /// The name of the field.
        field: &'static str,
        /// Its value.
        value: i64,
    },
    /// The batch belongs to a transaction.
    #[error("transactions are not supported")]
    Transaction,
    /// The records cannot be decompressed.
    #[error("the records of the batch are not valid {codec} data")]
    Compressed {
        /// The codec that the head names.
        codec: Codec,
    },
    /// The records are too large or too many.
    #[error("the batch has more than {limit} {unit}")]
    TooLarge {
        /// The limit.
        limit: usize,
        /// What the limit counts.
        unit: &'static str,
    },
    /// A record is malformed.
    #[error("record {index} of the batch is malformed: {fault}")]
    Record {
        /// The position of the record in the batch, from 0.
        index: u32,
        /// The error in the record.
        fault: RecordFault,
    },
    /// A record for a compacted log has no key.
    #[error("record {index} of the batch has no key, and the topic is compacted")]
    NoKey {
        /// The position of the record in the batch, from 0.
        index: u32,
    },
    /// A record is too old, or too far in the future.
    #[error("record {index} of the batch has the timestamp {time}, and the topic accepts {first} to {last}")]
    Time {
        /// The position of the record in the batch, from 0.
        index: u32,
        /// Its time, in milliseconds since 1970.
        time: i64,
        /// The earliest valid time.
        first: i64,
        /// The latest valid time.
        last: i64,
    },
}

impl KafkaBatchError {
    /// The position of the record that caused the error, if one did.
    pub fn record_index(&self) -> Option<u32> {
        match *self {
            Self::Record { index, .. } | Self::NoKey { index } | Self::Time { index, .. } => Some(index),
            _ => None,
        }
    }
}
