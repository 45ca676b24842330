//! Tells rot from torn writes by the bytes themselves, if no checkpoint, index or later batch shows that they were
//! durable. It judges the bytes at the end of a log that do not verify.
//!
//! A torn write does not change the places on the medium that it did not reach. Appends go to new blocks or
//! overwrite zeros, and truncating a file frees its blocks. So these places read as zeros. A torn batch therefore
//! either ends beyond the file, or its part in one of the sectors is all zeros. A batch that lies completely inside
//! the file and has no such part was written completely, and has *rotted* since.
//!
//! Example: A is synced and acknowledged, then B is written, then the power fails. A bit in the header of A flips. Of
//! B, only the second of its two sectors was written. After correcting one bit, the header of A shows where A ends.
//! No part of A is all zeros, so A is rot and stays. The first part of B is all zeros, so B is torn.
//!
//! Some rot looks like a torn write and is treated as one:
//! - rot outside the header of a message that contains a whole sector of zeros,
//! - rot that leaves zeros itself,
//! - several wrong bits in a header that hide its magic.
//!
//! The same bytes could also be a write that was never acknowledged.

use std::ops::Range;

use liftbridge_types::{LeaderEpoch, Offset};

use crate::batch::remains::{has_lost_sector, is_zeroed, mended_leader_part, offset_count, was_written_whole};
use crate::batch::{BATCH_BYTES_MAX, HEADER_BYTES, LEADER_PART_BYTES, LeaderPart, MAGIC};
use crate::batch_scanner::OFFSETS_IN_SEGMENT_MAX;
use crate::error::LogError;
use crate::storage::StorageFile;

/// How many bytes of unknown structure are checked at once. A multiple of every sector size.
const CHUNK_BYTES: u64 = 64 * 1024;

/// A part of a log file in which no batch verifies.
#[derive(Clone, Debug)]
pub(crate) struct Stretch<'a> {
    pub(crate) file: &'a dyn StorageFile,
    /// The name of the file, for errors.
    pub(crate) file_name: &'a str,
    /// The position in the file. It ends at the end of the file or at the next valid batch.
    pub(crate) bytes: Range<u64>,
    /// The offset after the last valid batch before it.
    pub(crate) expected: Offset,
    /// The newest epoch before it.
    pub(crate) newest_epoch: LeaderEpoch,
}

/// The result for a stretch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Judgement {
    /// The offset after the last batch that was written completely.
    pub(crate) rotten_end: Offset,
    /// The first bytes after that which may be torn.
    pub(crate) tear: Option<Tear>,
}

/// Bytes that look like a torn write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tear {
    /// Position of the first byte in the file.
    pub(crate) file_position: u64,
    /// Whether the place of the header is all zeros, as in a page that was never written.
    pub(crate) zeroed: bool,
}

impl Stretch<'_> {
    /// Judges one batch after another, as long as it is known where each one ends.
    pub(crate) fn judge(&self) -> Result<Judgement, LogError> {
        let Self { bytes, newest_epoch, .. } = self;
        let (mut position, mut epoch) = (bytes.start, *newest_epoch);
        // The lowest possible and the most likely offset of the next batch.
        let (mut base_min, mut rotten_end) = (self.expected, self.expected);
        while position < bytes.end {
            let header = self.read(position..position.saturating_add(HEADER_BYTES as u64))?;
            let Some(part) = mended_leader_part(&header) else {
                // After a failed sync, the medium may have lost the beginning of the sector to which the next append
                // goes.
                let leader_part = header.get(..LEADER_PART_BYTES).filter(|part| !has_lost_sector(part, position));
                // Bytes without the magic were never a batch of this log.
                let is_whole = header.len() == HEADER_BYTES
                    && header.starts_with(&MAGIC)
                    && leader_part.is_some()
                    && !self.has_lost_sector(position)?;
                if is_whole {
                    rotten_end = rotten_end.plus(offset_count(&self.read(position..bytes.end)?));
                }
                return Ok(Judgement { rotten_end, tear: (!is_whole).then(|| tear(position, &header)) });
            };
            let continues = part.base_offset >= base_min && part.base_offset.since(base_min) <= OFFSETS_IN_SEGMENT_MAX;
            let is_in_place = continues && part.leader_epoch >= epoch && self.holds(position, part);
            if is_in_place && position > bytes.start {
                rotten_end = part.base_offset;
            }
            let batch = self.read(position..position.saturating_add(u64::from(part.bytes)))?;
            if !(is_in_place && was_written_whole(&batch, position)) {
                return Ok(Judgement { rotten_end, tear: Some(tear(position, &header)) });
            }
            rotten_end = part.base_offset.plus(offset_count(&batch));
            (base_min, epoch) = (part.base_offset.next(), part.leader_epoch);
            position = position.saturating_add(u64::from(part.bytes));
        }
        Ok(Judgement { rotten_end, tear: None })
    }
    /// Whether a batch that starts at `position` ends within the stretch.
    fn holds(&self, position: u64, part: LeaderPart) -> bool {
        position.saturating_add(u64::from(part.bytes)) <= self.bytes.end
    }

    /// Whether the part of any sector from `position` on is all zeros.
    fn has_lost_sector(&self, mut position: u64) -> Result<bool, LogError> {
        while position < self.bytes.end {
            let next = (position / CHUNK_BYTES + 1).saturating_mul(CHUNK_BYTES);
            if has_lost_sector(&self.read(position..next)?, position) {
                return Ok(true);
            }
            position = next;
        }
        Ok(false)
    }

    /// Reads the bytes in `range`, up to the end of the stretch and the maximum size of a batch.
    fn read(&self, range: Range<u64>) -> Result<Vec<u8>, LogError> {
        let count = range.end.min(self.bytes.end).saturating_sub(range.start).min(u64::from(BATCH_BYTES_MAX));
        let mut bytes = vec![0; usize::try_from(count).expect("a batch fits memory")];
        let read = self.file.read_at(&mut bytes, range.start);
        bytes.truncate(read.map_err(|e| LogError::new("read", self.file_name, e))?);
        Ok(bytes)
    }
}

fn tear(file_position: u64, header: &[u8]) -> Tear {
    Tear { file_position, zeroed: is_zeroed(header) }
}
