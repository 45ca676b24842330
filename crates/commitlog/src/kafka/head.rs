//! The 40 bytes between the checksum of a Kafka batch and its records. Numbers are big-endian.
//!
//! ```text
//!  0 attributes i16 |  2 last offset delta i32 |  6 base timestamp i64 | 14 max timestamp i64
//! 22 producer id i64 | 30 producer epoch i16   | 32 base sequence i32  | 36 record count i32
//! ```

use liftbridge_types::Codec;

use super::error::KafkaBatchError;
use crate::codec::{CodecError, Cursor};

/// The size of a head in bytes.
pub(super) const HEAD_BYTES: usize = 40;
/// The time of a record that has none.
pub const NO_TIME: i64 = -1;

const CODEC_MASK: i16 = 0b111;
const APPEND_TIME: i16 = 1 << 3;
const TRANSACTIONAL: i16 = 1 << 4;
const CONTROL: i16 = 1 << 5;
/// Kafka's codecs, by their numbers.
const CODECS: [Codec; 5] = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];

/// The idempotent producer of a Kafka batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KafkaProducer {
    /// Its id. Never negative.
    pub id: i64,
    /// Its epoch.
    pub epoch: i16,
    /// The sequence of the first offset of the batch.
    pub base_sequence: i32,
}

/// The fields of a Kafka batch that its checksum covers. Times are milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KafkaHead {
    /// How the records are compressed.
    pub codec: Codec,
    /// Whether every record has the time `max_time`, which a broker has set.
    pub has_append_time: bool,
    /// Whether the batch belongs to a transaction.
    pub is_transactional: bool,
    /// Whether the batch is the marker that ends a transaction.
    pub is_control: bool,
    /// The last offset that the batch covers, minus its base offset. At most `i32::MAX`.
    pub last_offset_delta: u32,
    /// The time to which the time deltas of the records refer.
    pub base_time: i64,
    /// The latest time of a record.
    pub max_time: i64,
    /// The producer, if it is idempotent.
    pub producer: Option<KafkaProducer>,
    /// The number of records.
    pub record_count: u32,
}

impl Default for KafkaHead {
    /// The head of a batch without records that covers one offset.
    fn default() -> Self {
        Self {
            codec: Codec::None,
            has_append_time: false,
            is_transactional: false,
            is_control: false,
            last_offset_delta: 0,
            base_time: NO_TIME,
            max_time: NO_TIME,
            producer: None,
            record_count: 0,
        }
    }
}

impl From<CodecError> for KafkaBatchError {
    fn from(_: CodecError) -> Self {
        Self::Truncated
    }
}

impl KafkaHead {
    pub(super) fn decode(cursor: &mut Cursor<'_>) -> Result<Self, KafkaBatchError> {
        let attributes = i16::from_be_bytes(cursor.array()?);
        let last_offset_delta = not_negative("last offset delta", i32::from_be_bytes(cursor.array()?))?;
        let base_time = i64::from_be_bytes(cursor.array()?);
        let max_time = i64::from_be_bytes(cursor.array()?);
        let id = i64::from_be_bytes(cursor.array()?);
        let epoch = i16::from_be_bytes(cursor.array()?);
        let base_sequence = i32::from_be_bytes(cursor.array()?);
        let record_count = not_negative("record count", i32::from_be_bytes(cursor.array()?))?;
        let codec = attributes & CODEC_MASK;
        let unknown = KafkaBatchError::Field { field: "codec", value: codec.into() };
        if record_count > last_offset_delta + 1 {
            return Err(KafkaBatchError::Field { field: "record count", value: record_count.into() });
        }
        Ok(Self {
            codec: *CODECS.get(usize::from(codec.unsigned_abs())).ok_or(unknown)?,
            has_append_time: attributes & APPEND_TIME != 0,
            is_transactional: attributes & TRANSACTIONAL != 0,
            is_control: attributes & CONTROL != 0,
            last_offset_delta,
            base_time,
            max_time,
            // KafkaJS sends epoch 0 and sequence 0 without an id, so only the id counts.
            producer: (id >= 0).then_some(KafkaProducer { id, epoch, base_sequence }),
            record_count,
        })
    }

    pub(super) fn encode_into(&self, target: &mut Vec<u8>) {
        let codec = (0..).zip(CODECS).find(|(_, codec)| *codec == self.codec).map_or(0_i16, |(number, _)| number);
        let flags =
            [(self.has_append_time, APPEND_TIME), (self.is_transactional, TRANSACTIONAL), (self.is_control, CONTROL)];
        let attributes = flags.iter().filter(|(is_set, _)| *is_set).fold(codec, |all, (_, flag)| all | flag);
        let producer = self.producer.unwrap_or(KafkaProducer { id: -1, epoch: -1, base_sequence: -1 });
        target.extend(attributes.to_be_bytes());
        target.extend(self.last_offset_delta.to_be_bytes());
        target.extend(self.base_time.to_be_bytes());
        target.extend(self.max_time.to_be_bytes());
        target.extend(producer.id.to_be_bytes());
        target.extend(producer.epoch.to_be_bytes());
        target.extend(producer.base_sequence.to_be_bytes());
        target.extend(self.record_count.to_be_bytes());
    }
}

fn not_negative(field: &'static str, value: i32) -> Result<u32, KafkaBatchError> {
    u32::try_from(value).map_err(|_| KafkaBatchError::Field { field, value: value.into() })
}
