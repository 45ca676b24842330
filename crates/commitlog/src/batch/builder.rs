//! Encodes records into one batch. Offset, epoch and time are only known when the batch is sealed.

use bytes::Bytes;
use liftbridge_types::{Codec, Compression, Header, LeaderEpoch, Offset, TIME_TO_LIVE_HEADER, Timestamp};

use crate::batch::BatchRole;
use crate::batch::header::{BATCH_BYTES_MAX, BatchHeader, HEADER_BYTES, ProducerStamp};
use crate::codec::Cursor;
use crate::compression::Packer;
use crate::record::{MOVED_BYTES_MAX, RecordParts, RecordTooLarge, encode_record, move_record};

/// Records of at least this size move to another builder by swapping buffers. Smaller ones are copied.
const HANDED_OVER_BYTES_MIN: usize = 64 * 1024;

/// The state of a log when a batch is appended to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Watermarks {
    /// Everything before this offset is on stable storage. `None` if unknown.
    pub(crate) stable_end: Option<Offset>,
    /// Everything before this offset is committed. `None` if unknown.
    pub(crate) high_watermark: Option<Offset>,
}

impl Watermarks {
    /// As the header of a batch at `base` says it: up to that batch at most.
    pub(super) fn before(self, base: Offset) -> Self {
        let before = |end: Option<Offset>| end.map(|end| end.min(base));
        Self { stable_end: before(self.stable_end), high_watermark: before(self.high_watermark) }
    }
}

/// What the header of a batch says about its records.
#[derive(Clone, Copy, Debug, Default)]
struct Marks {
    may_expire: bool,
    has_message_ids: bool,
    producer: Option<ProducerStamp>,
    is_transactional: bool,
}

/// Encodes records into one batch. It can be reused, and after the first batches it needs no allocation per record.
///
/// Record `n` gets the batch's base offset plus `n` and the batch's time plus `n` nanoseconds. So times strictly
/// increase within a batch.
#[derive(Debug)]
pub struct BatchBuilder {
    /// Space for the header, followed by the records.
    batch: Vec<u8>,
    record_count: u32,
    marks: Marks,
    compression: Compression,
    /// Holds the sealed batch if it is compressed.
    packer: Packer,
}

impl Default for BatchBuilder {
    fn default() -> Self {
        Self::new()
    }
}

impl BatchBuilder {
    /// An empty builder.
    pub fn new() -> Self {
        let packer = Packer::default();
        Self {
            batch: vec![0; HEADER_BYTES],
            record_count: 0,
            marks: Marks::default(),
            compression: Compression::NONE,
            packer,
        }
    }

    /// An empty builder with room for about `bytes` bytes of records.
    pub fn with_room_for(bytes: usize) -> Self {
        let mut batch = Vec::with_capacity(HEADER_BYTES + bytes);
        batch.resize(HEADER_BYTES, 0);
        Self {
            batch,
            record_count: 0,
            marks: Marks::default(),
            compression: Compression::NONE,
            packer: Packer::default(),
        }
    }

    /// Adds a record. The caller decides when the batch is large enough, see [`BatchBuilder::bytes`].
    ///
    /// # Errors
    /// When the record has too many headers or the batch would exceed [`BATCH_BYTES_MAX`]. The builder is unchanged.
    pub fn push(&mut self, key: Option<&[u8]>, value: &[u8], headers: &[Header]) -> Result<(), RecordTooLarge> {
        let room = (BATCH_BYTES_MAX as usize).saturating_sub(self.batch.len());
        let delta = self.record_count;
        encode_record(&mut self.batch, room, delta, i64::from(delta), key, value, headers)?;
        self.record_count += 1;
        self.marks.may_expire |= headers.iter().any(|header| header.name == TIME_TO_LIVE_HEADER);
        Ok(())
    }

    /// Moves all records of another builder to the end of this one. If this builder is empty, it also takes over the
    /// compression and the stamp of the other one. This way, other threads can encode records, and the thread that
    /// builds the batch only copies them.
    ///
    /// # Errors
    /// When the batch would exceed [`BATCH_BYTES_MAX`]. Both builders are unchanged.
    pub fn append(&mut self, other: &mut Self) -> Result<(), RecordTooLarge> {
        if self.is_empty() {
            self.compression = other.compression;
        }
        if self.is_empty() && other.bytes() >= HANDED_OVER_BYTES_MIN {
            std::mem::swap(&mut self.batch, &mut other.batch);
            std::mem::swap(&mut self.record_count, &mut other.record_count);
            self.marks = std::mem::take(&mut other.marks);
            return Ok(());
        }
        let limit = (BATCH_BYTES_MAX as usize).saturating_sub(self.batch.len());
        let records = other.batch.get(HEADER_BYTES..).unwrap_or_default();
        let bytes = records.len().saturating_add(other.record_count as usize * MOVED_BYTES_MAX);
        if bytes > limit {
            return Err(RecordTooLarge::Bytes { bytes, limit });
        }
        if self.is_empty() {
            self.marks.producer = other.marks.producer;
            self.marks.is_transactional = other.marks.is_transactional;
            self.batch.extend_from_slice(records);
            self.record_count = other.record_count;
        } else {
            self.batch.reserve(bytes);
            let mut cursor = Cursor::new(records);
            for _ in 0..other.record_count {
                move_record(&mut cursor, &mut self.batch, self.record_count).expect("`push` encoded it");
                self.record_count += 1;
            }
        }
        self.marks.may_expire |= other.marks.may_expire;
        self.marks.has_message_ids |= other.marks.has_message_ids;
        other.clear();
        Ok(())
    }

    /// The number of records.
    pub fn record_count(&self) -> u32 {
        self.record_count
    }

    /// The uncompressed size in bytes, header included.
    pub fn bytes(&self) -> usize {
        self.batch.len()
    }

    /// Whether the builder holds no record.
    pub fn is_empty(&self) -> bool {
        self.record_count == 0
    }

    /// Removes all records and keeps the memory.
    pub fn clear(&mut self) {
        self.batch.truncate(HEADER_BYTES);
        self.record_count = 0;
        self.marks = Marks::default();
        self.packer.clear();
    }

    /// Sets the compression of batches that are sealed from now on. A batch stays uncompressed if compression does
    /// not make it smaller. [`CommitLog::append`](crate::CommitLog::append) replaces the setting by that of the log,
    /// unless [`LogOptions::compression`](crate::LogOptions::compression) leaves the choice to the producer.
    pub fn compress_with(&mut self, compression: Compression) {
        self.compression = compression;
    }

    /// The compression of batches that are sealed from now on.
    pub fn compression(&self) -> Compression {
        self.compression
    }

    /// Names the producer of this batch, and the sequence of its first record. The log stores the stamp and does not
    /// check it. The next batch of this builder has no stamp.
    pub fn stamp_with(&mut self, producer: Option<ProducerStamp>) {
        self.marks.producer = producer;
    }

    /// Makes the batch part of the open transaction of its producer. It has no effect without a stamp.
    pub fn set_transactional(&mut self, is_transactional: bool) {
        self.marks.is_transactional = is_transactional;
    }

    pub(crate) fn role(&self) -> BatchRole {
        let is_transactional = self.marks.is_transactional && self.marks.producer.is_some();
        if is_transactional { BatchRole::Transactional } else { BatchRole::Plain }
    }

    /// Sets the flag of this batch that tells replicas to look for message ids in its records. Versions of this library
    /// without this function refuse such a batch.
    pub fn announce_message_ids(&mut self) {
        self.marks.has_message_ids = true;
    }

    /// Copies each record to a builder of its own, with the same compression and without a stamp. Each comes with the
    /// bytes of its key, value and headers.
    pub fn split(&self) -> impl Iterator<Item = (Self, usize)> {
        let mut cursor = Cursor::new(self.batch.get(HEADER_BYTES..).unwrap_or_default());
        (0..self.record_count).map(move |_| {
            let marks = Marks { may_expire: self.marks.may_expire, ..Marks::default() };
            let mut single = Self { record_count: 1, marks, compression: self.compression, ..Self::new() };
            let record = RecordParts::decode(&mut cursor).expect("`push` encoded it");
            record.encode_into(&mut single.batch, record.offset_delta).expect("its time is as far ahead as its offset");
            (single, record.payload_bytes())
        })
    }

    /// Fills in the header and returns it with the whole batch. It can be called again with other values, for example
    /// after a failed write. The builder must hold at least one record: an empty batch has no last offset.
    pub(crate) fn seal(
        &mut self,
        base_offset: Offset,
        leader_epoch: LeaderEpoch,
        append_time: Timestamp,
        watermarks: Watermarks,
    ) -> (BatchHeader, &[u8]) {
        debug_assert!(!self.is_empty(), "a batch has at least one record");
        let role = self.role();
        let records = self.batch.get(HEADER_BYTES..).unwrap_or_default();
        let (batch, codec) = match self.packer.pack(self.compression, records) {
            true => (self.packer.batch(), self.compression.codec()),
            false => (&mut self.batch[..], Codec::None),
        };
        let Watermarks { stable_end, high_watermark } = watermarks.before(base_offset);
        let header = BatchHeader {
            base_offset,
            leader_epoch,
            append_time,
            stable_end,
            high_watermark,
            bytes: u32::try_from(batch.len()).expect("`push` keeps the batch within BATCH_BYTES_MAX"),
            last_offset_delta: self.record_count.saturating_sub(1),
            record_count: self.record_count,
            producer: self.marks.producer,
            codec,
            is_encrypted: false,
            may_expire: self.marks.may_expire,
            has_message_ids: self.marks.has_message_ids,
            is_kafka: false,
        };
        header.encode_into(batch, role);
        (header, batch)
    }

    /// Encodes the records as a batch for the leader of a partition, and empties the builder. The leader checks it
    /// ([`EncodedBatch::check`](crate::EncodedBatch::check)), and sets its offset, epoch and time. `None` if the
    /// builder is empty.
    pub fn encode(&mut self) -> Option<Bytes> {
        if self.is_empty() {
            return None;
        }
        self.seal(Offset::ZERO, LeaderEpoch::default(), Timestamp::default(), Watermarks::default());
        Some(self.take_copy().unwrap_or_else(|| self.take_memory(vec![0; HEADER_BYTES])))
    }

    /// A builder with the records of a batch that was encoded elsewhere. `batch` begins with space for a header.
    pub(super) fn of_encoded(batch: Vec<u8>, header: &BatchHeader, role: BatchRole) -> Self {
        let BatchHeader { record_count, may_expire, has_message_ids, producer, .. } = *header;
        let marks = Marks { may_expire, has_message_ids, producer, is_transactional: role == BatchRole::Transactional };
        Self { batch, record_count, marks, compression: Compression::NONE, packer: Packer::default() }
    }

    /// Returns the sealed batch and empties the builder. The batch keeps the memory it was built in, and the builder
    /// continues in `spare`, because copying a large batch costs half as much as writing it. A compressed batch, or a
    /// small batch in a large buffer, is copied instead.
    pub(crate) fn take_sealed(&mut self, spare: &mut Vec<u8>) -> Bytes {
        if let Some(copy) = self.take_copy() {
            return copy;
        }
        let mut next = std::mem::take(spare);
        next.clear();
        next.reserve(self.batch.capacity());
        next.resize(HEADER_BYTES, 0);
        self.take_memory(next)
    }

    /// A copy of the sealed batch, if it is compressed or small in its buffer. Empties the builder then.
    fn take_copy(&mut self) -> Option<Bytes> {
        let is_small = self.batch.capacity() / 2 > self.batch.len();
        let batch = match self.packer.batch() {
            [] if is_small => Bytes::copy_from_slice(&self.batch),
            [] => return None,
            packed => Bytes::copy_from_slice(packed),
        };
        self.clear();
        Some(batch)
    }

    /// The uncompressed batch in the memory in which it was built. The builder is empty then, and continues in `next`.
    fn take_memory(&mut self, next: Vec<u8>) -> Bytes {
        self.record_count = 0;
        self.marks = Marks::default();
        std::mem::replace(&mut self.batch, next).into()
    }

    #[cfg(test)]
    pub(super) fn capacity(&self) -> usize {
        self.batch.capacity()
    }
}
