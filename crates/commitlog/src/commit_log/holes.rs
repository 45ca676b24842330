//! Frees the part of a segment that lies before the log start, by punching a hole into its file. That needs no room, so
//! it also works on a full disk.
//!
//! To recovery and to readers, a hole is damage before the log start, which they ignore. Only sealed segments get
//! holes, because zeros in the active segment look like a torn write.

use liftbridge_types::Offset;

use super::CommitLog;
use super::clean::tolerate_full_disk;
use crate::batch::{BatchHeader, HEADER_BYTES};
use crate::batch_scanner::{BatchScanner, Scanned};
use crate::error::{AppendError, LogError};
use crate::segment::Segment;

/// The active segment is rolled for a hole of at least this size. Some clients move the start every few seconds.
const ROLLED_HOLE_BYTES_MIN: u64 = 256 * 1024;

/// Compaction leaves one batch without records in the place of a hole, which is smaller than this even if it is
/// encrypted. A new hole there would make each pass copy the segment.
const HOLE_BYTES_MIN: u64 = 2 * HEADER_BYTES as u64;

/// Only a hole that frees this much is punched before the log start is durable. A smaller one may not even make room
/// for the files of the checkpoint.
const EARLY_HOLE_BYTES_MIN: u64 = 64 * 1024;

/// Bytes read at once. A scan begins at an entry of the index, and so is short.
const WINDOW_BYTES: u64 = 64 * 1024;

/// Where a batch begins.
#[derive(Clone, Copy, Debug)]
struct BatchStart {
    file_position: u64,
    offset: Offset,
}

impl CommitLog {
    /// Seals the active segment if all or much of it lies before `start`.
    pub(super) fn roll_to_free_before(&mut self, start: Offset) -> Result<(), AppendError> {
        let segments = self.shared.segments();
        let Some(active) = segments.last().filter(|it| it.log_bytes() > 0 && it.base() < start) else { return Ok(()) };
        let is_worth_it = start == self.log_end()
            || self.removal_rules.punches_holes
                && active.log_bytes() >= ROLLED_HOLE_BYTES_MIN
                && self.position_of(active, start)? >= ROLLED_HOLE_BYTES_MIN;
        if !is_worth_it || tolerate_full_disk(self.roll())?.is_some() {
            return Ok(());
        }
        // The disk has no room for the index, the epochs or a key, but an empty file needs none. Recovery scans a
        // sealed segment that lacks its index, and the next append makes the key.
        self.check_usable()?;
        if self.shared.segments().len() == segments.len() {
            tolerate_full_disk(self.activate(Segment::empty(self.log_end())))?;
        }
        Ok(())
    }

    /// Notes how much of the first segment lies before the log start.
    pub(super) fn measure_before_start(&mut self) -> Result<(), LogError> {
        let start = self.log_start();
        let segments = self.shared.segments();
        let Some(first) = segments.first().filter(|first| first.base() < start) else { return Ok(()) };
        // A segment that compaction or a repair has written anew has neither a measure nor a hole.
        if self.freed_before != Some(start) || first.removed_bytes() == 0 {
            self.freed_before = None;
            first.note_removed_bytes(self.position_of(first, start)?);
        }
        Ok(())
    }

    /// Frees the part of the first segment that lies before the log start, if the rules allow it.
    pub(super) fn free_before_start(&mut self, high_watermark: Offset) -> Result<(), AppendError> {
        self.measure_before_start()?;
        let start = self.log_start();
        let segments = self.shared.segments();
        let [first, _, ..] = &segments[..] else { return Ok(()) };
        let bytes = first.removed_bytes();
        let is_due = self.freed_before != Some(start) && first.base() < start && bytes >= HOLE_BYTES_MIN;
        // A running compaction would take the hole for damage.
        if !is_due || !self.removal_rules.punches_holes || self.workbench.strong_count() > 0 {
            return Ok(());
        }
        let is_start_durable = self.store_start(high_watermark)?;
        if !is_start_durable && bytes.saturating_sub(first.hole_bytes()) < EARLY_HOLE_BYTES_MIN {
            return Ok(());
        }
        let punched = first.open_file(self.storage())?.punch_hole(bytes);
        let punched = punched.map_err(|error| LogError::new("free a part of", first.log_name(), error).into());
        let is_punched = tolerate_full_disk(punched)?.is_some();
        if is_punched {
            first.note_hole_bytes(bytes);
        }

        // A full disk has room for the new log start only now. After a crash before that, the removed records count as
        // damaged until they are removed again.
        if !is_start_durable && !self.store_start(high_watermark)? {
            return Ok(());
        }
        // The index comes last. Recovery does not scan a segment that has one, and then learns of its epochs,
        // transactions and producers only from the files that the checkpoint has written.
        if tolerate_full_disk(first.snapshot_index(self.storage()).map_err(AppendError::from))?.is_some() {
            first.release_index();
            self.freed_before = is_punched.then_some(start);
        }
        Ok(())
    }

    /// Makes the log start durable. Returns `false` if the disk has no room for that.
    fn store_start(&mut self, high_watermark: Offset) -> Result<bool, AppendError> {
        if tolerate_full_disk(self.write_checkpoint(self.log_start(), high_watermark))?.is_none() {
            return Ok(false);
        }
        self.sync_directory()?;
        Ok(true)
    }

    /// The position of the batch that has `offset`, or of an earlier one.
    fn position_of(&self, segment: &Segment, offset: Offset) -> Result<u64, LogError> {
        let delta = offset.since(segment.base());
        let from = segment.look_up(self.storage(), &mut None, |index| index.position_of_offset(delta));
        let batch = self.last_batch(segment, from, |_, header| header.base_offset <= offset)?;
        Ok(batch.map_or(from, |batch| batch.file_position))
    }

    /// The first offset of the batch that has the byte at `file_position`, or of an earlier one.
    pub(super) fn offset_at(&self, segment: &Segment, file_position: u64) -> Result<Offset, LogError> {
        let from = segment.look_up(self.storage(), &mut None, |index| index.position_up_to(file_position));
        let batch = self.last_batch(segment, from, |position, _| position <= file_position)?;
        Ok(batch.map_or(segment.base(), |batch| batch.offset))
    }

    /// Scans from the position `from` while the batches fit, and returns the last one that does.
    fn last_batch(
        &self,
        segment: &Segment,
        from: u64,
        fits: impl Fn(u64, &BatchHeader) -> bool,
    ) -> Result<Option<BatchStart>, LogError> {
        let file = segment.open_file(self.storage())?;
        let mut scanner = BatchScanner::new(&*file, segment.log_name(), from, segment.log_bytes(), segment.base())
            .with_window(WINDOW_BYTES);
        let mut last = None;
        while let Some(scanned) = scanner.step()? {
            let Scanned::Batch { file_position, batch } = scanned else { continue };
            if !fits(file_position, batch.header()) {
                break;
            }
            last = Some(BatchStart { file_position, offset: batch.header().base_offset });
        }
        Ok(last)
    }
}
