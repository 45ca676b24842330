//! Truncates the end of a log.
//!
//! The checkpoint, the indexes and the notes of the high watermark state which records are durable, and recovery
//! reports these records as damaged if they are missing. So those files are lowered or removed first, durably.
//!
//! Then log files are removed from the newest to the oldest, and the last remaining one is cut. If the new end lies
//! inside a batch, the segment file is written again with the first part of that batch and renamed over the old file.
//! So the remaining records exist at every point. A crash in between leaves a log that ends somewhere between the new
//! and the old end.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use liftbridge_types::Offset;

use super::CommitLog;
use crate::batch::Batch;
use crate::batch_scanner::{BatchScanner, Scanned};
use crate::checkpoint::Checkpoint;
use crate::error::{AppendError, LogError};
use crate::file_names;
use crate::segment::Segment;
use crate::segment_walk::{WalkPlan, walk};
use crate::small_file;

/// The place where a segment is cut.
struct Cut {
    file_position: u64,
    /// The offset after the bytes that stay, including damaged ones.
    end: Offset,
    /// The batch that contains the new log end. Its records before the new end stay in a batch of their own.
    straddling: Option<Batch>,
}

impl CommitLog {
    /// Durably removes every record at or after `end`. If a batch contains `end`, its records before `end` stay in a
    /// new batch.
    ///
    /// # Errors
    /// When the storage fails. The log is then read-only until it is opened again.
    pub fn truncate(&mut self, end: Offset) -> Result<(), AppendError> {
        self.check_usable()?;
        if end >= self.log_end() {
            return Ok(());
        }
        // The checkpoint written below states that everything before the new end is durable.
        self.sync_and_trim()?;
        let result = self.cut_to(end).and_then(|()| self.cut_transactions());
        result.map_err(|error| self.fail_if_storage(error))
    }

    fn cut_to(&mut self, end: Offset) -> Result<(), AppendError> {
        let segments = self.shared.segments();
        let kept = segments.partition_point(|segment| segment.base() < end);
        let (staying, going) = segments.split_at(kept);
        let cut = staying.last().map(|newest| self.find_cut(newest, end)).transpose()?;

        self.forget_compacted(end)?;
        self.settle_set_aside(&(end..Offset::MAX))?;
        for segment in going {
            small_file::remove(self.storage(), &file_names::index(segment.base()))?;
        }
        self.lower_claims(staying.last(), cut.as_ref(), end)?;
        self.active = None;
        self.truncation_count += 1;
        self.high_watermark = self.high_watermark.min(end);
        self.noted_high_watermark = self.noted_high_watermark.min(end);
        self.noted_synced_end = self.noted_synced_end.min(end);
        self.shared.tail.write().clear();
        self.shared.set_log_end(end);
        self.shared.set_durable_end(end);
        self.shared.replace_segments(staying.to_vec());
        for segment in going.iter().rev() {
            small_file::remove(self.storage(), &file_names::log(segment.base()))?;
            // Each removal must be durable before the next one. Otherwise a crash could leave a gap before a segment
            // that should be gone.
            self.sync_directory()?;
            self.remove_key(segment)?;
        }
        if let (Some(newest), Some(cut)) = (staying.last(), &cut) {
            // A new segment object, so that no reader continues in the old file.
            let shorter = self.cut_file(newest, cut, end)?;
            let mut segments = staying.to_vec();
            segments.pop();
            let reached = shorter.end();
            if reached < end {
                shorter.update_extent(|extent| extent.damaged.push(reached..end));
            }
            let ends_damaged = shorter.ends_damaged();
            // In the active segment, a hole would look like a torn write once the checkpoint is lost.
            let may_have_hole = shorter.extent().damaged.iter().any(|offsets| offsets.start < self.log_start());
            segments.push(Arc::new(shorter));
            self.shared.replace_segments(segments);
            if ends_damaged || may_have_hole {
                // Damaged bytes may be lost completely later. The name of a new segment is the only lasting record of
                // where they end.
                self.begin_segment()?;
            }
        }
        if staying.is_empty() || end < self.log_start() {
            self.shared.set_log_start(end);
        }
        self.epochs_dirty |= self.epochs.truncate(end);
        self.mark_missing();
        let segments = self.shared.segments();
        self.newest_time = segments.iter().rev().find_map(|s| s.extent().times).map(|(_, newest)| newest);
        self.store_epochs()
    }

    /// Finds the batch that contains `end` or follows it. Damage that begins before `end` stays unchanged, even if it
    /// reaches beyond `end`. Valid batches follow it, and only its bytes distinguish its offsets from lost ones.
    fn find_cut(&self, segment: &Segment, end: Offset) -> Result<Cut, LogError> {
        let file = segment.open_file(self.storage())?;
        let delta = end.since(segment.base());
        let block = segment.look_up(self.storage(), &mut None, |index| index.block_before(delta, 0));
        let first = segment.base().plus(block.offset_delta);
        let limit = segment.log_bytes();
        let mut scanner = BatchScanner::new(&*file, segment.log_name(), block.from, limit, first).refusing_loss();
        let mut cut = Cut { file_position: block.from, end: first, straddling: None };
        while let Some(scanned) = scanner.step()? {
            match scanned {
                Scanned::Batch { file_position, batch } if batch.header().end_offset() > end => {
                    let base = batch.header().base_offset;
                    // No part of an undecryptable batch can stay, so its offsets before the end count as damaged.
                    let straddling = (base < end && segment.open_batch(batch.clone()).is_ok()).then_some(batch);
                    return Ok(Cut { file_position, end: base.min(end), straddling });
                }
                Scanned::Batch { batch, .. } => cut.end = batch.header().end_offset(),
                Scanned::Damaged { .. } if cut.end >= end => break,
                Scanned::Damaged { resume, .. } => cut.end = resume.map_or(end, |(_, base)| base.min(end)),
            }
            cut.file_position = scanner.file_position();
        }
        Ok(cut)
    }

    fn lower_claims(
        &mut self,
        newest: Option<&Arc<Segment>>,
        cut: Option<&Cut>,
        end: Offset,
    ) -> Result<(), AppendError> {
        if let Some(newest) = newest {
            newest.hold_index(self.storage())?;
            small_file::remove(self.storage(), &file_names::index(newest.base()))?;
        }
        if end < self.high_watermark {
            self.close_notes();
            small_file::remove(self.storage(), file_names::COMMITTED_END)?;
        }
        let recovery_offset = cut.map_or(end, |cut| cut.end);
        let checkpoint = Checkpoint {
            segment: newest.map_or(end, |segment| segment.base()),
            file_position: cut.map_or(0, |cut| cut.file_position),
            recovery_offset,
            log_start: self.log_start().min(recovery_offset),
            high_watermark: self.high_watermark.min(recovery_offset),
            newest_time: self.newest_time,
            has_transactions: self.has_transactions(),
            has_producers: self.has_producers,
        };
        checkpoint.write(self.storage())?;
        self.checkpointed = None;
        self.sync_directory()
    }

    fn cut_file(&mut self, segment: &Segment, cut: &Cut, end: Offset) -> Result<Segment, AppendError> {
        let name = segment.log_name();
        let file = segment.open_file(self.storage())?;
        let file_bytes = match &cut.straddling {
            Some(batch) => {
                let batch = segment.open_batch(batch.clone()).map_err(AppendError::Malformed)?;
                let kept = batch.part(&(Offset::ZERO..end)).map_err(AppendError::Malformed)?;
                self.splice(segment, &*file, cut.file_position, kept.as_slice(), 0..0)?
            }
            None => {
                file.truncate(cut.file_position).map_err(|e| LogError::new("truncate", name, e))?;
                file.sync().map_err(|e| LogError::new("sync", name, e))?;
                cut.file_position
            }
        };
        drop(file);
        let shorter = Segment::empty(segment.base());
        let reached = if cut.straddling.is_some() { end } else { cut.end };
        let plan = WalkPlan::whole(name, segment.base(), file_bytes, reached);
        let walked = walk(&*shorter.open_file(self.storage())?, &plan)?;
        Ok(Segment::walked(segment.base(), walked.extent, walked.index).with_key_of(segment))
    }
}
