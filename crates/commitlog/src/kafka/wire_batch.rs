//! A Kafka batch as producers send it and consumers get it.

use bytes::{Buf as _, Bytes};
use liftbridge_types::Codec;

use super::compression;
use super::error::KafkaBatchError;
use super::head::{HEAD_BYTES, KafkaHead};
use super::record::KafkaRecords;
use crate::checksum::crc32c;
use crate::codec::Cursor;

/// The bytes before the checksum of a batch on the wire: base offset, length, leader epoch and magic.
pub const PREFIX_BYTES: usize = 17;
/// The bytes of the prefix that the length does not count.
const UNCOUNTED_BYTES: usize = 12;
const CHECKSUM_BYTES: usize = 4;
const MAGIC: u8 = 2;

/// A Kafka batch with a correct checksum. Its records are not checked yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KafkaBatch {
    /// The first offset that it covers.
    pub base_offset: i64,
    /// The epoch of the leader that appended it; -1 = unknown.
    pub leader_epoch: i32,
    head: KafkaHead,
    /// The checksum, the head and the records.
    section: Bytes,
}

impl KafkaBatch {
    /// Takes the first batch from `bytes`, and verifies its checksum.
    ///
    /// # Errors
    /// When no whole batch begins there. `bytes` are unchanged then.
    pub fn take_from(bytes: &mut Bytes) -> Result<Self, KafkaBatchError> {
        let mut cursor = Cursor::new(bytes);
        let base_offset = i64::from_be_bytes(cursor.array()?);
        let length = u32::from_be_bytes(cursor.array()?) as usize;
        let mut batch = Cursor::new(cursor.take(length)?);
        let leader_epoch = i32::from_be_bytes(batch.array()?);
        let [magic] = batch.array()?;
        if magic != MAGIC {
            return Err(KafkaBatchError::Magic { magic });
        }
        let section = bytes.slice_ref(batch.rest());
        let (stored, computed) = (u32::from_be_bytes(batch.array()?), crc32c(batch.rest()));
        if stored != computed {
            return Err(KafkaBatchError::Checksum { stored, computed });
        }
        let batch = Self::of_section(base_offset, leader_epoch, section)?;
        bytes.advance(UNCOUNTED_BYTES + length);
        Ok(batch)
    }

    /// The batch around a section that another checksum has covered.
    pub(crate) fn of_section(base_offset: i64, leader_epoch: i32, section: Bytes) -> Result<Self, KafkaBatchError> {
        let head = KafkaHead::decode(&mut Cursor::new(section.get(CHECKSUM_BYTES..).unwrap_or_default()))?;
        Ok(Self { base_offset, leader_epoch, head, section })
    }

    /// A batch of this head and these records, which are compressed as the head says.
    pub(super) fn assemble(base_offset: i64, leader_epoch: i32, head: KafkaHead, records: &[u8]) -> Self {
        let mut section = Vec::with_capacity(CHECKSUM_BYTES + HEAD_BYTES + records.len());
        section.extend([0; CHECKSUM_BYTES]);
        head.encode_into(&mut section);
        section.extend_from_slice(records);
        let checksum = crc32c(&section[CHECKSUM_BYTES..]);
        section[..CHECKSUM_BYTES].copy_from_slice(&checksum.to_be_bytes());
        Self { base_offset, leader_epoch, head, section: section.into() }
    }

    /// A batch without records. It leads a consumer over offsets whose records are gone.
    pub fn gap(base_offset: i64, leader_epoch: i32, last_offset_delta: u32) -> Self {
        Self::assemble(base_offset, leader_epoch, KafkaHead { last_offset_delta, ..KafkaHead::default() }, &[])
    }

    /// The same records behind another head. The codec and the number of records must stay the same.
    #[must_use]
    pub fn with_head(&self, head: KafkaHead) -> Self {
        match head == self.head {
            true => self.clone(),
            false => Self::assemble(self.base_offset, self.leader_epoch, head, &self.packed()),
        }
    }

    /// The head.
    pub fn head(&self) -> &KafkaHead {
        &self.head
    }

    /// The offset after the last one that it covers.
    pub fn end_offset(&self) -> i64 {
        self.base_offset.saturating_add(i64::from(self.head.last_offset_delta) + 1)
    }

    /// The bytes that come before [`Self::section`] on the wire.
    pub fn prefix(&self) -> [u8; PREFIX_BYTES] {
        let length = u32::try_from(self.wire_bytes() - UNCOUNTED_BYTES).unwrap_or(u32::MAX);
        let mut prefix = [MAGIC; PREFIX_BYTES];
        prefix[..8].copy_from_slice(&self.base_offset.to_be_bytes());
        prefix[8..12].copy_from_slice(&length.to_be_bytes());
        prefix[12..16].copy_from_slice(&self.leader_epoch.to_be_bytes());
        prefix
    }

    /// The checksum, the head and the records.
    pub fn section(&self) -> &Bytes {
        &self.section
    }

    /// Its size on the wire.
    pub fn wire_bytes(&self) -> usize {
        PREFIX_BYTES + self.section.len()
    }

    /// Decompresses the records into at most `limit` bytes.
    ///
    /// # Errors
    /// When they are larger, or cannot be decompressed.
    pub fn records(&self, limit: usize) -> Result<KafkaRecords, KafkaBatchError> {
        let plain = match self.head.codec {
            // Kafka's cleaner leaves the codec in a batch from which it has removed all records.
            _ if self.head.record_count == 0 => Bytes::new(),
            Codec::None => self.packed(),
            codec => compression::unpack(codec, &self.packed(), limit)?.into(),
        };
        Ok(KafkaRecords { head: self.head, plain })
    }

    /// The size of the records without compression, or `limit` if that is less. Kafka's formats do not tell it, so this
    /// decompresses them. Of invalid records, the bytes before the fault count.
    pub fn unpacked_bytes(&self, limit: usize) -> usize {
        match self.head.codec {
            Codec::None => self.packed().len().min(limit),
            codec => compression::unpacked_bytes(codec, &self.packed(), limit),
        }
    }

    fn packed(&self) -> Bytes {
        self.section.slice(CHECKSUM_BYTES + HEAD_BYTES..)
    }
}
