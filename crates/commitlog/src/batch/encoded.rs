//! A batch that a client has encoded, on its way into a log. The leader checks it once and stores it unchanged. It only
//! fills in the first 44 bytes of the header, which have a checksum of their own. So the client's checksum also covers
//! the way through the server, the replicas and the readers.

mod content;
mod merged;
mod of_kafka;

use bytes::Bytes;
use liftbridge_types::{
    Codec, InvalidMessageId, InvalidTimeToLive, LeaderEpoch, Offset, TIME_TO_LIVE_HEADER, Timestamp, is_traceparent,
    message_id, time_to_live,
};
use thiserror::Error;

use crate::batch::builder::{BatchBuilder, Watermarks};
use crate::batch::header::{BatchHeader, FLAG_CODEC_MASK, FLAGS_AT, HEADER_BYTES, LeaderPart, MAGIC, ProducerStamp};
use crate::batch::{BATCH_BYTES_MAX, Batch, BatchError, BatchRole, OpenBatch};
use crate::codec::Cursor;
use crate::record::{RecordFault, RecordParts};
use crate::{buffers, compression};

pub use content::Content;
use content::Encoding;
pub use merged::{MergeWriter, merged_offset};
pub use of_kafka::KafkaRules;

/// The most messages in one batch of a client.
const MESSAGES_MAX: u32 = 65_536;
/// The most bytes of a batch. If the log accepts larger messages than that, batches may be as large as its largest
/// message.
const BYTES_MAX: usize = 2 * 1024 * 1024;
/// The most bytes of its records after decompression, with the same exception.
const PLAIN_BYTES_MAX: usize = 16 * 1024 * 1024;
/// What a batch may have in addition to one message of the largest size: its header, and the lengths of its fields.
const SLACK_BYTES: usize = 64 * 1024;

/// What a log accepts from clients.
#[derive(Clone, Copy, Debug)]
pub struct EncodedBatchRules<'a> {
    /// Most bytes of a message: its key, its value and its headers.
    pub message_bytes_max: usize,
    /// Most headers of a message.
    pub headers_max: usize,
    /// Names of headers that only servers set.
    pub reserved_headers: &'a [&'a [u8]],
}

/// Why a log does not accept a batch from a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum EncodedBatchError {
    /// The bytes are no batch.
    #[error(transparent)]
    Malformed(#[from] BatchError),
    /// The batch is too large.
    #[error("batch has {bytes} bytes, and the limit is {limit}: put fewer messages into it")]
    BatchTooLarge {
        /// The size of the batch, after decompression if that is what exceeds the limit.
        bytes: usize,
        /// The limit.
        limit: usize,
    },
    /// The batch has too many messages.
    #[error("batch has {count} messages, and the limit is {MESSAGES_MAX}")]
    TooManyMessages {
        /// The number of messages.
        count: u32,
    },
    /// A message is too large.
    #[error("message {index} of the batch has {bytes} bytes, and the limit is {limit}")]
    MessageTooLarge {
        /// The position of the message in the batch, from 0.
        index: u32,
        /// The size of the message.
        bytes: usize,
        /// The limit.
        limit: usize,
    },
    /// A message has too many headers.
    #[error("message {index} of the batch has more than {limit} headers")]
    TooManyHeaders {
        /// The position of the message in the batch, from 0.
        index: u32,
        /// The limit.
        limit: usize,
    },
    /// A message has a header that only servers set.
    #[error("message {index} of the batch has a header `subject` or `reply`, which only servers set")]
    ReservedHeader {
        /// The position of the message in the batch, from 0.
        index: u32,
    },
    /// The name of a header is not UTF-8. No reader of the Liftbridge API could get the message.
    #[error("message {index} of the batch has a header whose name is not UTF-8")]
    HeaderName {
        /// The position of the message in the batch, from 0.
        index: u32,
    },
    /// The time to live of a message cannot be read.
    #[error("message {index} of the batch: {reason}")]
    TimeToLive {
        /// The position of the message in the batch, from 0.
        index: u32,
        /// The reason.
        reason: InvalidTimeToLive,
    },
    /// The id of a message is empty or too long.
    #[error("message {index} of the batch: {reason}")]
    MessageId {
        /// The position of the message in the batch, from 0.
        index: u32,
        /// The reason.
        reason: InvalidMessageId,
    },
    /// A message has a time to live, and the header of the batch says that none has. Readers would deliver it for ever.
    #[error("message {index} of the batch has a time to live, and flag 6 of the batch is not set")]
    ExpiryNotAnnounced {
        /// The position of the message in the batch, from 0.
        index: u32,
    },
}

/// A checked batch from a client, ready to be appended.
#[derive(Clone, Debug)]
pub struct EncodedBatch {
    /// The header without the leader's part.
    header: BatchHeader,
    bytes: Vec<u8>,
    payload_bytes: usize,
    has_message_ids: bool,
    has_trace_contexts: bool,
    /// The time that the batch keeps, if it is a copy from another log.
    copied_time: Option<Timestamp>,
}

impl EncodedBatch {
    /// Checks the whole batch: its checksum, the structure of every record, and the limits of the log. The first 44
    /// bytes are the leader's. Of these, only the magic and the length have to be right.
    ///
    /// A compressed batch is decompressed for this. The memory for that is bounded, whatever length the batch claims.
    ///
    /// # Errors
    /// The first error found.
    pub fn check(bytes: Vec<u8>, rules: &EncodedBatchRules<'_>) -> Result<Self, EncodedBatchError> {
        let batch = Self::check_and_inspect(bytes, rules, &mut |_, _| {})?;
        let is_plain = batch.role() == BatchRole::Plain;
        if is_plain { Ok(batch) } else { Err(BatchError::Unsupported { feature: "transactions" }.into()) }
    }

    /// Like [`Self::check`], for a caller with rules of its own. `inspect` gets each message and its position, before
    /// `rules` are applied to it. So the batch is decompressed and read only once. The batch may be
    /// [transactional](Self::role).
    ///
    /// # Errors
    /// The first error found.
    pub fn check_and_inspect(
        bytes: Vec<u8>,
        rules: &EncodedBatchRules<'_>,
        inspect: &mut dyn FnMut(u32, Content<'_>),
    ) -> Result<Self, EncodedBatchError> {
        let largest = rules.message_bytes_max.saturating_add(SLACK_BYTES);
        let limit = largest.max(BYTES_MAX).min(BATCH_BYTES_MAX as usize);
        if bytes.len() > limit {
            return Err(EncodedBatchError::BatchTooLarge { bytes: bytes.len(), limit });
        }
        let header = header_of(&bytes)?;
        let plain = match header.codec {
            Codec::None => None,
            codec => Some(unpacked(codec, &bytes, largest.max(PLAIN_BYTES_MAX))?),
        };
        let (payload_bytes, has_message_ids, has_trace_contexts) =
            check_records(&header, plain.as_deref().unwrap_or(&bytes), rules, inspect)?;
        Ok(Self { header, bytes, payload_bytes, has_message_ids, has_trace_contexts, copied_time: None })
    }

    /// About how many bytes [`Self::check`] goes through for these, whether it accepts them or not. It trusts nothing
    /// in them: a claimed size counts up to the usual limit.
    pub fn bytes_to_check(bytes: &[u8]) -> usize {
        let flags = bytes.get(FLAGS_AT).and_then(<[u8]>::first_chunk).copied().map_or(0, u16::from_le_bytes);
        let packed = bytes.get(HEADER_BYTES..).filter(|_| flags & FLAG_CODEC_MASK != 0);
        packed.and_then(compression::plain_bytes).unwrap_or_default().min(PLAIN_BYTES_MAX).max(bytes.len())
    }

    /// A batch of another log, which keeps its times and the offsets that it covers. It loses its producer, whose other
    /// batches may be missing, unless it was merged. Bytes after the batch are ignored.
    ///
    /// # Errors
    /// When the batch does not verify.
    pub fn copy_of(bytes: &Bytes) -> Result<Self, BatchError> {
        let batch = Batch::parse(bytes)?;
        if batch.role() != BatchRole::Plain {
            return Err(BatchError::Unsupported { feature: "transactions" });
        }
        let producer = batch.header().producer.filter(|_| batch.is_merged());
        let header = BatchHeader { producer, ..*batch.header() };
        let mut bytes = buffers::copy_of(batch.bytes());
        header.encode_into(&mut bytes, BatchRole::Plain);
        Ok(Self { copied_time: Some(header.append_time), ..Self::unchecked(header, bytes) })
    }

    /// Like [`Self::copy_of`], for a log that has all batches of the other one. It keeps its producer and its ids.
    ///
    /// # Errors
    /// When the batch is encrypted, or part of a transaction.
    pub fn mirror_of(batch: &Batch) -> Result<Self, BatchError> {
        let header = *batch.header();
        let bytes = buffers::copy_of(batch.bytes());
        if header.is_encrypted || batch.role() != BatchRole::Plain {
            return Err(BatchError::Unsupported { feature: "a copy of an encrypted or transactional batch" });
        }
        if header.has_message_ids {
            // `open` relies on records that can be read.
            batch.open()?;
        }
        let (has_message_ids, copied_time) = (header.has_message_ids, Some(header.append_time));
        Ok(Self { has_message_ids, copied_time, ..Self::unchecked(header, bytes) })
    }

    /// A batch without records that takes `count` offsets, at least one. Without a time it gets the present one.
    pub fn gap(count: u32, copied_time: Option<Timestamp>) -> Self {
        let header = BatchHeader { last_offset_delta: count.saturating_sub(1), ..BatchHeader::unplaced() };
        let mut bytes = vec![0; HEADER_BYTES];
        header.encode_into(&mut bytes, BatchRole::Plain);
        Self { copied_time, ..Self::unchecked(header, bytes) }
    }

    fn unchecked(header: BatchHeader, bytes: Vec<u8>) -> Self {
        let payload_bytes = bytes.len() - HEADER_BYTES;
        Self { header, bytes, payload_bytes, has_message_ids: false, has_trace_contexts: false, copied_time: None }
    }

    /// A marker with this role.
    pub(crate) fn marker(producer: ProducerStamp, role: BatchRole) -> Self {
        let mut bytes = vec![0; HEADER_BYTES];
        let header = BatchHeader { producer: Some(producer), ..BatchHeader::unplaced() };
        header.encode_into(&mut bytes, role);
        Self::unchecked(header, bytes)
    }

    /// What it has to do with a transaction.
    pub fn role(&self) -> BatchRole {
        BatchRole::of(&self.bytes)
    }

    pub(crate) fn copied_time(&self) -> Option<Timestamp> {
        self.copied_time
    }

    /// The number of messages.
    pub fn record_count(&self) -> u32 {
        self.header.record_count
    }

    /// The number of offsets that it takes. A copy of a Kafka batch can have fewer messages than that.
    pub fn offset_count(&self) -> u32 {
        self.header.last_offset_delta + 1
    }

    /// Whether a log has to store it unchanged, because our own encoding would lose some of it.
    pub fn is_verbatim(&self) -> bool {
        self.header.is_kafka || self.copied_time.is_some() || self.record_count() != self.offset_count()
    }

    /// The size of the batch in bytes, header included.
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Bytes of keys, values and headers, before compression.
    pub fn payload_bytes(&self) -> usize {
        self.payload_bytes
    }

    /// How the records are compressed.
    pub fn codec(&self) -> Codec {
        self.header.codec
    }

    /// A copy whose records can be read. Their offsets and times count from 0.
    pub fn open(&self) -> OpenBatch {
        let plain = self.unpacked().map_or_else(|| Bytes::copy_from_slice(&self.bytes), Bytes::from);
        OpenBatch::of_checked(self.header, plain)
    }

    /// The records in a builder, for a log that compresses them in another way.
    pub fn into_builder(self) -> BatchBuilder {
        let (role, plain) = (self.role(), self.unpacked().unwrap_or(self.bytes));
        BatchBuilder::of_encoded(plain, &self.header, role)
    }

    /// The stamp in the header. The caller has to check it, because the log does not.
    pub fn producer(&self) -> Option<ProducerStamp> {
        self.header.producer
    }

    /// Whether a record has a message id.
    pub fn has_message_ids(&self) -> bool {
        self.has_message_ids
    }

    /// Whether a record has the header `traceparent`.
    pub fn has_trace_contexts(&self) -> bool {
        self.has_trace_contexts
    }

    /// Sets or clears the flag of [`BatchBuilder::announce_message_ids`], whatever the client has set.
    pub fn announce_message_ids(&mut self, is_announced: bool) {
        if std::mem::replace(&mut self.header.has_message_ids, is_announced) != is_announced {
            let role = self.role();
            self.header.encode_into(&mut self.bytes, role);
        }
    }

    /// The decompressed records, at the position that they have in a batch. `None` if they are not compressed.
    fn unpacked(&self) -> Option<Vec<u8>> {
        if self.header.is_kafka {
            let batch = Batch::from_sealed(self.header, Bytes::copy_from_slice(&self.bytes));
            return Some(batch.converted_records().expect("`of_kafka` has checked it"));
        }
        let codec = self.header.codec;
        let unpack = || unpacked(codec, &self.bytes, usize::MAX).expect("`check` has unpacked it");
        (codec != Codec::None).then(unpack)
    }

    /// Fills in the leader's part of the header, and returns the header with the whole batch.
    pub(crate) fn seal(
        mut self,
        base_offset: Offset,
        leader_epoch: LeaderEpoch,
        append_time: Timestamp,
        watermarks: Watermarks,
    ) -> (BatchHeader, Vec<u8>) {
        let Watermarks { stable_end, high_watermark } = watermarks.before(base_offset);
        let header = BatchHeader { base_offset, leader_epoch, append_time, stable_end, high_watermark, ..self.header };
        header.encode_leader_part_into(&mut self.bytes);
        (header, self.bytes)
    }
}

/// The header of a client's batch, after checking the checksum of the batch.
fn header_of(bytes: &[u8]) -> Result<BatchHeader, EncodedBatchError> {
    let truncated = |needed| BatchError::Truncated { needed, available: bytes.len() };
    if bytes.len() < HEADER_BYTES {
        return Err(truncated(HEADER_BYTES).into());
    }
    if !bytes.starts_with(&MAGIC) {
        let is_later = bytes.starts_with(&MAGIC[..3]);
        return Err(if is_later { BatchError::Version { version: bytes[3] } } else { BatchError::Magic }.into());
    }
    let length = BatchHeader::unverified_length(bytes).unwrap_or_default();
    if length as usize != bytes.len() {
        return Err(BatchError::Field { field: "length", value: u64::from(length) }.into());
    }
    let leader = LeaderPart {
        base_offset: Offset::ZERO,
        leader_epoch: LeaderEpoch::default(),
        append_time: Timestamp::default(),
        stable_end: None,
        high_watermark: None,
        bytes: length,
    };
    let header = BatchHeader::decode_rest(leader, bytes)?;
    if header.is_encrypted {
        return Err(BatchError::Unsupported { feature: "encryption by clients" }.into());
    }
    if header.is_kafka {
        return Err(BatchError::Unsupported { feature: "a Kafka section outside of Kafka's protocol" }.into());
    }
    if header.record_count == 0 || header.last_offset_delta != header.record_count - 1 {
        return Err(BatchError::Field { field: "record count", value: u64::from(header.record_count) }.into());
    }
    if header.record_count > MESSAGES_MAX {
        return Err(EncodedBatchError::TooManyMessages { count: header.record_count });
    }
    Ok(header)
}

/// The decompressed records, at the position that they have in a batch.
fn unpacked(codec: Codec, bytes: &[u8], limit: usize) -> Result<Vec<u8>, EncodedBatchError> {
    if !compression::is_supported(codec) {
        return Err(BatchError::Unsupported { feature: codec.name() }.into());
    }
    let packed = bytes.get(HEADER_BYTES..).unwrap_or_default();
    let claimed = compression::plain_bytes(packed).ok_or(BatchError::Compressed { codec })?;
    if claimed > limit {
        return Err(EncodedBatchError::BatchTooLarge { bytes: claimed, limit });
    }
    Ok(compression::unpack(codec, packed).ok_or(BatchError::Compressed { codec })?)
}

/// Checks the records behind the header in `plain`. Returns the bytes of their keys, values and headers, and
/// whether one of them has a message id.
fn check_records(
    header: &BatchHeader,
    plain: &[u8],
    rules: &EncodedBatchRules<'_>,
    inspect: &mut dyn FnMut(u32, Content<'_>),
) -> Result<(usize, bool, bool), EncodedBatchError> {
    let mut cursor = Cursor::new(plain.get(HEADER_BYTES..).unwrap_or_default());
    let (mut payload_bytes, mut has_message_ids, mut has_trace_contexts) = (0, false, false);
    for index in 0..header.record_count {
        let position = plain.len() - cursor.remaining();
        let malformed = |fault| BatchError::Record { index, position, fault };
        let record = RecordParts::decode(&mut cursor).map_err(malformed)?;
        // Record `n` gets the offset and the time of the first one plus `n`. The leader goes by that.
        if record.offset_delta != index {
            return Err(malformed(RecordFault::OffsetDelta { delta: record.offset_delta }).into());
        }
        if record.time_delta != i64::from(index) {
            return Err(malformed(RecordFault::TimeDelta { delta: record.time_delta }).into());
        }
        let bytes = record.payload_bytes();
        inspect(index, Content { encoding: Encoding::Native(&record), payload_bytes: bytes });
        if bytes > rules.message_bytes_max {
            return Err(EncodedBatchError::MessageTooLarge { index, bytes, limit: rules.message_bytes_max });
        }
        if record.has_headers() {
            check_headers(index, record, header.may_expire, rules)?;
            let id = message_id(record.headers()).map_err(|reason| EncodedBatchError::MessageId { index, reason })?;
            has_message_ids |= id.is_some();
            has_trace_contexts |= record.headers().any(|(name, _)| is_traceparent(name));
        }
        payload_bytes += bytes;
    }
    match cursor.remaining() {
        0 => Ok((payload_bytes, has_message_ids, has_trace_contexts)),
        bytes => Err(BatchError::LeftOver { bytes }.into()),
    }
}

fn check_headers(
    index: u32,
    record: RecordParts<'_>,
    may_expire: bool,
    rules: &EncodedBatchRules<'_>,
) -> Result<(), EncodedBatchError> {
    if record.headers().nth(rules.headers_max).is_some() {
        return Err(EncodedBatchError::TooManyHeaders { index, limit: rules.headers_max });
    }
    if record.headers().any(|(name, _)| rules.reserved_headers.contains(&name)) {
        return Err(EncodedBatchError::ReservedHeader { index });
    }
    if record.headers().any(|(name, _)| str::from_utf8(name).is_err()) {
        return Err(EncodedBatchError::HeaderName { index });
    }
    time_to_live(record.headers()).map_err(|reason| EncodedBatchError::TimeToLive { index, reason })?;
    if !may_expire && record.headers().any(|(name, _)| name == TIME_TO_LIVE_HEADER.as_bytes()) {
        return Err(EncodedBatchError::ExpiryNotAnnounced { index });
    }
    Ok(())
}

#[cfg(test)]
mod tests;
