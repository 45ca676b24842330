//! Stores how far a log is known to be valid.
//!
//! A checkpoint stays true: everything before its recovery point was on stable storage when it was written. Recovery
//! scans from there. It treats damage before this point as rot and never as a torn write. If the checkpoint is
//! missing or garbled, recovery only scans more (cases `C1` and `C2` of [`crate::recovery`]).
//!
//! ```text
//!  0  magic               4   "LBK" and the format version, 1
//!  4  CRC-32C of 8..64    4
//!  8  segment base        8   base offset of the segment the recovery point is in
//! 16  file position       8   bytes of that segment known to be durable and valid
//! 24  recovery offset     8   log end at that position
//! 32  log start           8
//! 40  high watermark      8
//! 48  newest time         8   i64, nanoseconds; i64::MIN when there never was a record
//! 56  flags               8   bit 0: the log has had a transaction; bit 1: it has the file `producers`
//! ```

use liftbridge_types::{Offset, Timestamp};

use crate::checksum::crc32c;
use crate::codec::Cursor;
use crate::error::LogError;
use crate::file_names;
use crate::small_file;
use crate::storage::Storage;

const MAGIC: [u8; 4] = *b"LBK\x01";
const BYTES: usize = 64;
const HAS_TRANSACTIONS: u64 = 1;
const HAS_PRODUCERS: u64 = 1 << 1;

/// The newest point up to which a log needs no scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Checkpoint {
    /// Base offset of the segment that contains the recovery point.
    pub(crate) segment: Offset,
    /// How many bytes of that segment's file are known to be durable and valid.
    pub(crate) file_position: u64,
    /// The log end at that position.
    pub(crate) recovery_offset: Offset,
    /// The first offset that the log keeps.
    pub(crate) log_start: Offset,
    /// The high watermark at the checkpoint.
    pub(crate) high_watermark: Offset,
    /// Time of the newest record at the checkpoint. `None` if the log never had a record.
    pub(crate) newest_time: Option<Timestamp>,
    /// Whether the log needs the file `transactions`. So its loss is noticed.
    pub(crate) has_transactions: bool,
    /// The same for the file `producers`.
    pub(crate) has_producers: bool,
}

impl Checkpoint {
    fn encode(&self) -> [u8; BYTES] {
        let flag = |is_set: bool, bit: u64| if is_set { bit } else { 0 };
        let words = [
            self.segment.get(),
            self.file_position,
            self.recovery_offset.get(),
            self.log_start.get(),
            self.high_watermark.get(),
            self.newest_time.unwrap_or(Timestamp::MIN).as_nanos().cast_unsigned(),
            flag(self.has_transactions, HAS_TRANSACTIONS) | flag(self.has_producers, HAS_PRODUCERS),
        ];
        let mut bytes = [0; BYTES];
        bytes[..4].copy_from_slice(&MAGIC);
        for (slot, word) in bytes[8..].as_chunks_mut().0.iter_mut().zip(words) {
            *slot = word.to_le_bytes();
        }
        let crc = crc32c(&bytes[8..]);
        bytes[4..8].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Decodes a checkpoint. `None` if the bytes are not one.
    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut cursor = Cursor::new(bytes);
        let magic = cursor.take(4).ok()?;
        let crc = cursor.u32().ok()?;
        let body = bytes.get(8..)?;
        if bytes.len() != BYTES || magic != MAGIC || crc32c(body) != crc {
            return None;
        }
        let flags = u64::from_le_bytes(*bytes.last_chunk()?);
        let mut word = || cursor.u64().ok();
        let checkpoint = Self {
            segment: Offset::new(word()?),
            file_position: word()?,
            recovery_offset: Offset::new(word()?),
            log_start: Offset::new(word()?),
            high_watermark: Offset::new(word()?),
            newest_time: Some(Timestamp::from_nanos(word()?.cast_signed())).filter(|t| *t != Timestamp::MIN),
            has_transactions: flags & HAS_TRANSACTIONS != 0,
            has_producers: flags & HAS_PRODUCERS != 0,
        };
        Some(checkpoint)
    }

    /// Writes this checkpoint and replaces the previous one.
    pub(crate) fn write(&self, storage: &dyn Storage) -> Result<(), LogError> {
        small_file::replace(storage, file_names::CHECKPOINT, &self.encode())
    }

    /// Loads the checkpoint in `storage`. `Ok(None)` if there is none, `Ok(Some(None))` if it is unreadable.
    pub(crate) fn load(storage: &dyn Storage) -> Result<Option<Option<Self>>, LogError> {
        let content = small_file::read(storage, file_names::CHECKPOINT, u64::MAX)?;
        Ok(content.map(|bytes| Self::decode(&bytes)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> Checkpoint {
        Checkpoint {
            segment: Offset::new(100),
            file_position: 4096,
            recovery_offset: Offset::new(164),
            log_start: Offset::new(7),
            high_watermark: Offset::new(163),
            newest_time: Some(Timestamp::from_nanos(-5)),
            has_transactions: false,
            has_producers: false,
        }
    }

    #[test]
    fn a_written_checkpoint_is_read() {
        for newest_time in [None, Some(Timestamp::from_nanos(-5)), Some(Timestamp::MAX)] {
            let checkpoint = Checkpoint { newest_time, ..sample() };
            assert_eq!(Checkpoint::decode(&checkpoint.encode()), Some(checkpoint));
        }
    }

    #[test]
    fn any_other_bytes_are_no_checkpoint() {
        let good = sample().encode();
        assert_eq!(Checkpoint::decode(&[]), None);
        assert_eq!(Checkpoint::decode(&[0; BYTES]), None);
        assert_eq!(Checkpoint::decode(&good[..BYTES - 1]), None);
        for bit in 0..BYTES * 8 {
            let mut bytes = good;
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Checkpoint::decode(&bytes), None, "bit {bit}");
        }
    }

    #[test]
    fn the_layout_is_pinned() {
        let mut expected = Vec::from(*b"LBK\x01");
        expected.extend(crc32c(&sample().encode()[8..]).to_le_bytes());
        for word in [100u64, 4096, 164, 7, 163, 0u64.wrapping_sub(5), 0] {
            expected.extend(word.to_le_bytes());
        }
        assert_eq!(sample().encode().as_slice(), expected);
    }

    #[test]
    fn the_flags_are_pinned() {
        for (has_transactions, has_producers, flags) in [(true, false, 1u64), (false, true, 2), (true, true, 3)] {
            let checkpoint = Checkpoint { has_transactions, has_producers, ..sample() };
            assert_eq!(checkpoint.encode()[56..], flags.to_le_bytes());
            assert_eq!(Checkpoint::decode(&checkpoint.encode()), Some(checkpoint));
        }
    }
}
