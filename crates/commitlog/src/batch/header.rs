//! The 72 bytes before the records of a batch: their layout and their valid values.
//!
//! ```text
//!         0               4               8                              16
//!       0 | "LBB" version | header crc    | base offset                   |
//!      16 | leader epoch                  | append time                   |
//!      32 | length        | unstable span | pending span  | batch crc     |
//!      48 | flags | p.ep. | last offset d.| producer id                   |   p.ep. = producer epoch
//!      64 | record count  | base sequence | records ...
//! ```
//! | at | field | bytes | meaning |
//! |---|---|---|---|
//! | 0 | magic | 4 | `LBB`, then the format version |
//! | 4 | header crc | 4 | CRC-32C of bytes 0..4 and 8..44. It covers the version, so a rotten version is found |
//! | 8 | base offset | 8 | offset of the first record appended |
//! | 16 | leader epoch | 8 | epoch of the leader that appended the batch |
//! | 24 | append time | 8 | time of the first record: i64, nanoseconds since 1970; normally after all earlier records |
//! | 32 | length | 4 | bytes of the whole batch, this header included |
//! | 36 | unstable span | 4 | base offset - the log's stable end at the append; `u32::MAX` = unknown or larger |
//! | 40 | pending span | 4 | base offset - the high watermark at the append; `u32::MAX` = unknown or larger |
//! | 44 | batch crc | 4 | CRC-32C of bytes 48..length |
//! | 48 | flags | 2 | see below |
//! | 50 | producer epoch | 2 | |
//! | 52 | last offset delta | 4 | offset of the last record appended - base offset |
//! | 56 | producer id | 8 | `u64::MAX` = none; then producer epoch and base sequence have no meaning |
//! | 64 | record count | 4 | after compaction, less than the number of offsets covered |
//! | 68 | base sequence | 4 | |
//!
//! Flags: bits 0-2 are the codec of the records (0 = none). Bit 3 = encrypted, 4 = transactional, 5 = control, 6 = a
//! record may expire, 7 = the body is a Kafka section, 8 = a record may have a message id, 9 = the marker commits. The
//! other bits are zero.
//!
//! Numbers are little-endian. The leader writes bytes 0..44.

use std::ops::{Range, RangeInclusive};

use liftbridge_types::{Codec, InvalidStamp, LeaderEpoch, Offset, Stamp, Timestamp};

use crate::batch::BatchError;
pub(super) use crate::batch::role::FLAGS_AT;
use crate::batch::role::{BatchRole, FLAGS_OF_ROLE};
use crate::checksum::crc32c;
use crate::codec::{CodecError, Cursor};

/// Size of the header in bytes. The first record follows it.
pub const HEADER_BYTES: usize = 72;
/// How many bytes at the start of the header the leader writes.
pub const LEADER_PART_BYTES: usize = 44;
/// The maximum size of a batch in bytes, header included. A larger length is damage, even if the checksum matches.
pub const BATCH_BYTES_MAX: u32 = 128 * 1024 * 1024;
/// The version of the batch format. It is stored on disk: never reuse a number.
pub const FORMAT_VERSION: u8 = 1;

/// The length of a batch without records.
pub(super) const HEADER_BYTES_U32: u32 = 72;
/// The position of the length in the header.
const LENGTH_AT: Range<usize> = 32..36;
/// The position of the last offset delta in the header.
pub(super) const LAST_OFFSET_DELTA_AT: Range<usize> = 52..56;
/// The position of the record count in the header.
pub(super) const RECORD_COUNT_AT: Range<usize> = 64..68;
/// The valid lengths of a batch.
const LENGTHS: RangeInclusive<u32> = HEADER_BYTES_U32..=BATCH_BYTES_MAX;
/// The first bytes of every batch. Stored on disk: never reuse a value.
pub(crate) const MAGIC: [u8; 4] = [b'L', b'B', b'B', FORMAT_VERSION];

/// The value of an unstable or pending span that is unknown or too large for the field.
const SPAN_UNKNOWN: u32 = u32::MAX;
/// The producer id of a batch without a producer.
const PRODUCER_NONE: u64 = u64::MAX;

// Flags. Stored on disk: never reuse a bit.
pub(super) const FLAG_CODEC_MASK: u16 = 0b111;
const FLAG_ENCRYPTED: u16 = 1 << 3;
const FLAG_MAY_EXPIRE: u16 = 1 << 6;
const FLAG_KAFKA: u16 = 1 << 7;
const FLAG_MESSAGE_IDS: u16 = 1 << 8;
/// The flags with which the body is not a row of our own records.
pub(super) const FLAGS_OF_PACKING: u16 = FLAG_CODEC_MASK | FLAG_ENCRYPTED | FLAG_KAFKA;

/// The codecs with their numbers. Stored on disk: never reuse a number.
const CODECS: [(u16, Codec); 5] =
    [(0, Codec::None), (1, Codec::Gzip), (2, Codec::Snappy), (3, Codec::Lz4), (4, Codec::Zstd)];

/// The part of a header that the leader writes. It has its own checksum, and it is enough to step through a log from
/// batch to batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderPart {
    /// Offset of the first record.
    pub base_offset: Offset,
    /// Epoch of the leader that appended the batch.
    pub leader_epoch: LeaderEpoch,
    /// Time of the first record.
    pub append_time: Timestamp,
    /// Everything before this offset was on stable storage when the batch was appended. `None` if unknown.
    pub stable_end: Option<Offset>,
    /// Everything before this offset was committed when the batch was appended. `None` if unknown.
    pub high_watermark: Option<Offset>,
    /// Size of the whole batch in bytes, header included.
    pub bytes: u32,
}

impl LeaderPart {
    pub(super) fn decode(part: &[u8; LEADER_PART_BYTES]) -> Result<Self, BatchError> {
        let mut cursor = Cursor::new(part);
        let magic: [u8; 4] = read(cursor.array())?;
        if !magic.starts_with(b"LBB") {
            return Err(BatchError::Magic);
        }
        let stored = read(cursor.u32())?;
        let computed = leader_crc(part);
        if computed != stored {
            return Err(BatchError::HeaderChecksum { stored, computed });
        }
        if magic != MAGIC {
            return Err(BatchError::Version { version: magic[3] });
        }
        let base_offset = Offset::new(read(cursor.u64())?);
        let leader_epoch = LeaderEpoch::new(read(cursor.u64())?);
        let append_time = Timestamp::from_nanos(read(cursor.i64())?);
        let bytes = read(cursor.u32())?;
        if !LENGTHS.contains(&bytes) {
            return Err(BatchError::Field { field: "length", value: u64::from(bytes) });
        }
        let stable_end = before("unstable span", base_offset, read(cursor.u32())?)?;
        let high_watermark = before("pending span", base_offset, read(cursor.u32())?)?;
        Ok(Self { base_offset, leader_epoch, append_time, stable_end, high_watermark, bytes })
    }

    fn encode(&self) -> [u8; LEADER_PART_BYTES] {
        let span = |end: Option<Offset>| {
            end.and_then(|end| u32::try_from(self.base_offset.since(end)).ok()).unwrap_or(SPAN_UNKNOWN).to_le_bytes()
        };
        let mut part = [0; LEADER_PART_BYTES];
        part[8..16].copy_from_slice(&self.base_offset.get().to_le_bytes());
        part[16..24].copy_from_slice(&self.leader_epoch.get().to_le_bytes());
        part[24..32].copy_from_slice(&self.append_time.as_nanos().to_le_bytes());
        part[LENGTH_AT].copy_from_slice(&self.bytes.to_le_bytes());
        part[36..40].copy_from_slice(&span(self.stable_end));
        part[40..44].copy_from_slice(&span(self.high_watermark));
        part[..4].copy_from_slice(&MAGIC);
        let crc = leader_crc(&part);
        part[4..8].copy_from_slice(&crc.to_le_bytes());
        part
    }
}

/// The offset that lies `span` before `base`. `None` if the span is unknown.
fn before(field: &'static str, base: Offset, span: u32) -> Result<Option<Offset>, BatchError> {
    let impossible = BatchError::Field { field, value: u64::from(span) };
    match span {
        SPAN_UNKNOWN => Ok(None),
        span => base.get().checked_sub(u64::from(span)).map(|end| Some(Offset::new(end))).ok_or(impossible),
    }
}

/// The checksum of the leader's part, without the checksum field itself.
fn leader_crc(part: &[u8; LEADER_PART_BYTES]) -> u32 {
    let mut covered = [0; LEADER_PART_BYTES - 4];
    covered[..4].copy_from_slice(&part[..4]);
    covered[4..].copy_from_slice(&part[8..]);
    crc32c(&covered)
}

/// Identifies the producer of a batch and the sequence numbers of its records, for idempotent publishing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerStamp {
    /// The id of the producer. Never `u64::MAX`.
    pub id: u64,
    /// Grows each time the producer restarts. A later epoch fences off the earlier ones.
    pub epoch: u16,
    /// The sequence number that the producer gave the first record of the batch.
    pub base_sequence: u32,
}

impl ProducerStamp {
    /// The stamp of the first record. `after` and `is_first` are as in [`Stamp::from_wire`].
    ///
    /// # Errors
    /// When a number is outside its range.
    pub fn to_stamp(self, after: Option<u32>, is_first: bool) -> Result<Stamp, InvalidStamp> {
        Stamp::from_wire((self.id, self.epoch.into(), self.base_sequence), after, is_first)
    }
}

impl From<Stamp> for ProducerStamp {
    fn from(first: Stamp) -> Self {
        Self { id: first.producer.get(), epoch: first.epoch.get(), base_sequence: first.sequence.get() }
    }
}

/// The header of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    /// Offset of the first record.
    pub base_offset: Offset,
    /// Epoch of the leader that appended the batch.
    pub leader_epoch: LeaderEpoch,
    /// Time of the first record.
    pub append_time: Timestamp,
    /// Everything before this offset was on stable storage when the batch was appended. `None` if unknown.
    pub stable_end: Option<Offset>,
    /// Everything before this offset was committed when the batch was appended. `None` if unknown.
    pub high_watermark: Option<Offset>,
    /// Size of the whole batch in bytes, header included.
    pub bytes: u32,
    /// Offset of the last record minus the base offset.
    pub last_offset_delta: u32,
    /// Number of records. After compaction it can be less than the number of offsets covered.
    pub record_count: u32,
    /// The producer, if it publishes idempotently. Otherwise `None`.
    pub producer: Option<ProducerStamp>,
    /// How the records are compressed.
    pub codec: Codec,
    /// Whether the records are encrypted. They are encrypted only on the medium.
    pub is_encrypted: bool,
    /// Whether a record has a time to live, or had one before the batch was compacted. If false, readers need not
    /// check the records for it.
    pub may_expire: bool,
    /// Whether a record has a message id that a server remembers, or had one before the batch was compacted.
    pub has_message_ids: bool,
    /// Whether the body is the section of a Kafka batch. The section then names its codec itself.
    pub is_kafka: bool,
}

impl BatchHeader {
    /// The header of an empty batch of one offset that is in no log yet.
    pub(crate) fn unplaced() -> Self {
        Self {
            base_offset: Offset::ZERO,
            leader_epoch: LeaderEpoch::default(),
            append_time: Timestamp::default(),
            stable_end: None,
            high_watermark: None,
            bytes: HEADER_BYTES_U32,
            last_offset_delta: 0,
            record_count: 0,
            producer: None,
            codec: Codec::None,
            is_encrypted: false,
            may_expire: false,
            has_message_ids: false,
            is_kafka: false,
        }
    }

    /// Whether a batch with this header and role has a producer's stamp or message ids, by which a repetition of it is
    /// recognised. A marker names a producer too, but is never repeated by it.
    pub fn has_stamp_or_ids(&self, role: BatchRole) -> bool {
        self.producer.is_some() && !role.is_marker() || self.has_message_ids
    }

    /// Decodes the leader's part of the batch at the start of `bytes`. The first [`LEADER_PART_BYTES`] bytes are
    /// enough. This does not check the rest of the batch: use [`Batch::verify`](crate::Batch::verify) for that.
    ///
    /// # Errors
    /// When no batch begins here or the leader's part is damaged.
    pub fn peek(bytes: &[u8]) -> Result<LeaderPart, BatchError> {
        let truncated = BatchError::Truncated { needed: LEADER_PART_BYTES, available: bytes.len() };
        LeaderPart::decode(bytes.first_chunk().ok_or(truncated)?)
    }

    /// The length that the batch at the start of `bytes` claims, without checking its checksums. `None` if the length
    /// is not valid. Only a hint where the next batch may be.
    pub(crate) fn unverified_length(bytes: &[u8]) -> Option<u32> {
        let length = bytes.get(LENGTH_AT)?.first_chunk().copied().map(u32::from_le_bytes)?;
        LENGTHS.contains(&length).then_some(length)
    }

    /// The offset after the last record of the batch.
    pub fn end_offset(&self) -> Offset {
        self.base_offset.plus(u64::from(self.last_offset_delta)).next()
    }

    /// An upper limit for the times of the records: the append time plus one nanosecond for each offset after the
    /// first.
    pub fn latest_time(&self) -> Timestamp {
        Timestamp::from_nanos(self.append_time.as_nanos().saturating_add(i64::from(self.last_offset_delta)))
    }

    /// Decodes the rest of the header of `batch` after checking the checksum of the batch. `leader` was decoded
    /// before.
    pub(super) fn decode_rest(leader: LeaderPart, batch: &[u8]) -> Result<Self, BatchError> {
        let mut cursor = Cursor::new(batch);
        read(cursor.take(LEADER_PART_BYTES))?;
        let stored = read(cursor.u32())?;
        let computed = crc32c(cursor.rest());
        if computed != stored {
            return Err(BatchError::Checksum { stored, computed });
        }
        Self::decode_fields(leader, cursor)
    }

    /// Decodes the whole header of the batch at the start of `bytes`, without the checksum of the batch. Rely on the
    /// result only once the batch is verified, for example by [`CommitLog::append_batches`](crate::CommitLog).
    ///
    /// # Errors
    /// When no batch begins here, or the header is one that no writer produces.
    pub fn unverified(bytes: &[u8]) -> Result<Self, BatchError> {
        Self::decode_fields(Self::peek(bytes)?, Cursor::new(bytes.get(FLAGS_AT.start..).unwrap_or_default()))
    }

    /// Decodes the fields from the flags on.
    fn decode_fields(leader: LeaderPart, mut cursor: Cursor<'_>) -> Result<Self, BatchError> {
        let flags = read(cursor.u16())?;
        let codec =
            codec_of(flags & !(FLAG_ENCRYPTED | FLAG_MAY_EXPIRE | FLAG_KAFKA | FLAG_MESSAGE_IDS | FLAGS_OF_ROLE))?;
        let producer_epoch = read(cursor.u16())?;
        let last_offset_delta = read(cursor.u32())?;
        let producer_id = read(cursor.u64())?;
        let record_count = read(cursor.u32())?;
        let base_sequence = read(cursor.u32())?;
        let producer = match producer_id {
            PRODUCER_NONE => None,
            id => Some(ProducerStamp { id, epoch: producer_epoch, base_sequence }),
        };
        let LeaderPart { base_offset, leader_epoch, append_time, stable_end, high_watermark, bytes } = leader;
        let header = Self {
            base_offset,
            leader_epoch,
            append_time,
            stable_end,
            high_watermark,
            bytes,
            last_offset_delta,
            record_count,
            producer,
            codec,
            is_encrypted: flags & FLAG_ENCRYPTED != 0,
            is_kafka: flags & FLAG_KAFKA != 0,
            may_expire: flags & FLAG_MAY_EXPIRE != 0,
            has_message_ids: flags & FLAG_MESSAGE_IDS != 0,
        };
        header.check()?;
        check_role(flags, &header)?;
        Ok(header)
    }

    /// Checks that the fields fit together. The checksums cannot show that.
    fn check(&self) -> Result<(), BatchError> {
        let span = u64::from(self.last_offset_delta);
        // The end must be a valid offset and the latest time a valid time, so that no calculation on records can
        // overflow.
        let offsets_fit = self.base_offset.get().checked_add(span).is_some_and(|last| last < Offset::MAX.get());
        let times_fit = self.append_time.as_nanos().checked_add(i64::from(self.last_offset_delta)).is_some();
        if !(offsets_fit && times_fit) {
            return Err(BatchError::Field { field: "last offset delta", value: span });
        }
        let count = u64::from(self.record_count);
        if count > span + 1 {
            return Err(BatchError::Field { field: "record count", value: count });
        }
        Ok(())
    }

    /// The header fields that encryption authenticates: all but the checksums and the length.
    pub(crate) fn authenticated(&self, role: BatchRole) -> [u8; HEADER_BYTES] {
        let mut fields = [0; HEADER_BYTES];
        self.encode_into(&mut fields, role);
        for derived in [4..8, LENGTH_AT, 44..48] {
            fields[derived].fill(0);
        }
        fields
    }

    /// Writes the leader's part of the header over the first bytes of `batch`. The other bytes stay as they are, and so
    /// does their checksum.
    pub(super) fn encode_leader_part_into(&self, batch: &mut [u8]) {
        batch[..LEADER_PART_BYTES].copy_from_slice(&self.leader_part().encode());
    }

    /// Writes the header with both checksums over the first bytes of `batch`. The records must already follow it.
    pub(crate) fn encode_into(&self, batch: &mut [u8], role: BatchRole) {
        let none = ProducerStamp { id: PRODUCER_NONE, epoch: 0, base_sequence: 0 };
        let producer = self.producer.unwrap_or(none);
        self.encode_leader_part_into(batch);
        batch[FLAGS_AT].copy_from_slice(&(self.flags() | role.flags()).to_le_bytes());
        batch[50..52].copy_from_slice(&producer.epoch.to_le_bytes());
        batch[LAST_OFFSET_DELTA_AT].copy_from_slice(&self.last_offset_delta.to_le_bytes());
        batch[56..64].copy_from_slice(&producer.id.to_le_bytes());
        batch[RECORD_COUNT_AT].copy_from_slice(&self.record_count.to_le_bytes());
        batch[68..HEADER_BYTES].copy_from_slice(&producer.base_sequence.to_le_bytes());
        let crc = crc32c(&batch[48..]);
        batch[44..48].copy_from_slice(&crc.to_le_bytes());
    }

    fn flags(&self) -> u16 {
        let codec = CODECS.iter().find(|(_, known)| *known == self.codec).map_or(0, |(number, _)| *number);
        let when = |is_set: bool, flag: u16| if is_set { flag } else { 0 };
        let contents = when(self.may_expire, FLAG_MAY_EXPIRE) | when(self.has_message_ids, FLAG_MESSAGE_IDS);
        codec | when(self.is_encrypted, FLAG_ENCRYPTED) | when(self.is_kafka, FLAG_KAFKA) | contents
    }

    fn leader_part(&self) -> LeaderPart {
        let Self { base_offset, leader_epoch, append_time, stable_end, high_watermark, bytes, .. } = *self;
        LeaderPart { base_offset, leader_epoch, append_time, stable_end, high_watermark, bytes }
    }
}

/// The codec in `flags`. Returns an error if any other flag is set.
fn codec_of(flags: u16) -> Result<Codec, BatchError> {
    let unsupported = |feature| Err(BatchError::Unsupported { feature });
    let codec = CODECS.iter().find(|(number, _)| *number == flags & FLAG_CODEC_MASK);
    match (flags & !FLAG_CODEC_MASK, codec) {
        (0, Some((_, codec))) => Ok(*codec),
        (0, None) => unsupported("a codec of a later version"),
        _ => unsupported("a flag of a later version"),
    }
}

/// Converts the error of a fixed-width field. The caller has checked that the header is complete, so the error does
/// not occur.
fn read<T>(field: Result<T, CodecError>) -> Result<T, BatchError> {
    field.map_err(|_| BatchError::Truncated { needed: HEADER_BYTES, available: 0 })
}

/// Checks that the flags of transactions fit the rest of the header.
fn check_role(flags: u16, header: &BatchHeader) -> Result<(), BatchError> {
    let fits = BatchRole::in_flags(flags).is_some_and(|role| match role {
        BatchRole::Plain => true,
        BatchRole::Lost => header.producer.is_none() && header.record_count == 0,
        BatchRole::Transactional => header.producer.is_some(),
        BatchRole::Commit | BatchRole::Abort => {
            header.producer.is_some() && (header.record_count, header.last_offset_delta) == (0, 0)
        }
    });
    if fits { Ok(()) } else { Err(BatchError::Field { field: "flags", value: flags.into() }) }
}
