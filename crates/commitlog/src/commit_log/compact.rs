//! Replaces old segments with compacted ones. [`crate::compaction`] writes the compacted files. The order of the
//! steps makes a crash safe at any point:
//!
//! 1. The list of segments changes. Readers find segments in the list and files by name. So a reader that has opened
//!    a file checks whether the list is still the same.
//! 2. The index of the first old segment is removed, durably. Otherwise it would seem to belong to the new file.
//! 3. The new file is renamed to the name of the first old one, durably.
//! 4. The other old files are removed in ascending order, each durably before the next.
//!
//! A crash before step 3 leaves the old segments. A crash after it leaves the new file and some old ones. Recovery
//! then reads the new file only up to the first old file that still exists (case `S5`). No batch covers offsets of
//! two old segments, so no record is missing in between. The newest record of every key exists at every point of the
//! change.

use std::ops::Range;
use std::sync::Arc;

use liftbridge_types::{Offset, Timestamp};

use super::CommitLog;
use crate::compaction::decisions::Decisions;
use crate::compaction::newest_keys::NewestKeys;
use crate::compaction::plan::{Plan, SegmentFacts, plan, ready};
use crate::compaction::rewrite::overlaps;
use crate::compaction::workbench::Workbench;
use crate::compaction::{CompactedSegment, Compaction, CompactionTotals, OutputLimits};
use crate::error::{AppendError, LogError};
use crate::file_names;
use crate::offset_note::OffsetNote;
use crate::segment::Segment;
use crate::small_file;
use crate::stored_times::stored_times;

/// A removal merges a segment of at most this size with its neighbours, even if it loses no record.
const SMALL_SEGMENT_BYTES: u64 = 1024 * 1024;
/// The file with the offset before which every record was compared with older ones. Its magic is stored on disk:
/// never reuse it.
pub(crate) const COMPACTED_END: OffsetNote = OffsetNote { name: file_names::COMPACTED_END, magic: *b"LBC\x01" };
/// The file with the offset before which the tombstones are removed. Without it, each opening would need a pass.
const TOMBSTONES_END: OffsetNote = OffsetNote { name: file_names::TOMBSTONES_END, magic: *b"LBR\x01" };

impl CommitLog {
    /// Lets compaction remove the tombstones before `end`, once it has removed the values that they delete. A tombstone
    /// is a Kafka record without a value, or the key of an expired record.
    ///
    /// A reader or a replica that has such a value and has not got its tombstone never learns of the deletion. So call
    /// this only for offsets that all of them have passed. The log forgets it when it is closed.
    pub fn allow_removing_tombstones(&mut self, end: Offset) {
        self.tombstones_end = end;
    }

    /// Begins a pass of compaction if there is enough to do and no other pass is running. Of the records below
    /// `high_watermark`, only the newest of each key stays. This call does no work on files yet.
    pub fn begin_compaction(&mut self, now: Timestamp, high_watermark: Offset) -> Option<Compaction> {
        let mut options = self.options.compaction?;
        if !self.may_begin_pass() {
            return None;
        }
        let segments = self.shared.segments();
        let times = stored_times(&segments, now);
        let facts: Vec<SegmentFacts> = segments
            .iter()
            .zip(&times)
            .map(|(segment, times)| facts(segment, times.map(|times| (times.first, times.newest))))
            .collect();
        if self.has_unfinished_pass {
            // The last pass already found enough to do, and this one finishes its work.
            options.dirty_percent_min = 0;
        }
        // A record that a crash may still remove does not replace older ones.
        let committed = self.decided_ends(high_watermark).decided_end.min(self.durable_end());
        let dirty_from = self.compacted_end();
        let tombstones_end = self.tombstones_end.min(self.shared.compared_end());
        let ready = ready(&facts, &options, now, committed);
        let has_tombstones = tombstones_end > self.log_start()
            && tombstones_end > self.removed_tombstones_end()
            && ready.last().is_some_and(|last| last.end >= dirty_from);
        let for_tombstones = has_tombstones.then_some(Plan { segment_count: ready.len(), dirty_from });
        let Plan { segment_count, dirty_from } =
            plan(&facts, &options, dirty_from, now, committed).or(for_tombstones)?;
        let mut pass = self.new_pass(segments.to_vec(), now);
        pass.stored_times = times;
        pass.ready_count = segment_count;
        pass.dirty = dirty_from..committed;
        pass.keys = NewestKeys::new(options.keys_bytes_max, dirty_from);
        pass.tombstones_end = tombstones_end;
        pass.limits.merged_age_max = options.merged_age_max;
        Some(pass)
    }

    /// Begins a pass that removes the records at these offsets and no others, whatever their keys are. It needs no
    /// [`LogOptions::compaction`](crate::LogOptions::compaction), and is run like a pass of
    /// [`Self::begin_compaction`]. The ranges must not overlap each other.
    ///
    /// It rewrites only sealed segments that end at or below `high_watermark`: see [`Self::seal_segment`]. `None` if
    /// none of those has such an offset, or another pass is running.
    pub fn begin_removal(&mut self, mut offsets: Vec<Range<Offset>>, high_watermark: Offset) -> Option<Compaction> {
        if !self.may_begin_pass() {
            return None;
        }
        offsets.sort_unstable_by_key(|offsets| offsets.start);
        let committed = self.decided_ends(high_watermark).decided_end.min(self.durable_end());
        let segments = self.shared.segments();
        let (_, sealed) = segments.split_last()?;
        let ready = Vec::from_iter(sealed.iter().take_while(|segment| segment.end() <= committed));
        let loses_records = |segment: &&Arc<Segment>| overlaps(&offsets, &(segment.base()..segment.end()));
        if !ready.iter().any(loses_records) {
            return None;
        }
        let is_wanted = |segment: &&Arc<Segment>| loses_records(segment) || segment.log_bytes() <= SMALL_SEGMENT_BYTES;
        let neighbours = ready.chunk_by(|one, next| is_wanted(one) && is_wanted(next));
        let chosen = neighbours.filter(|run| run.len() > 1 || run.iter().any(loses_records)).flatten();
        let mut pass = self.new_pass(chosen.copied().cloned().collect(), Timestamp::MIN);
        pass.surveyed_end = Some(committed);
        pass.removed = Some(offsets);
        Some(pass)
    }

    /// Seals the newest segment, so that a pass can rewrite it. Does nothing if it is empty.
    ///
    /// # Errors
    /// When the storage fails. After a [`LogError::shortage`] the log stays usable.
    pub fn seal_segment(&mut self) -> Result<(), AppendError> {
        self.check_usable()?;
        if self.shared.segments().last().is_some_and(|newest| newest.log_bytes() > 0) { self.roll() } else { Ok(()) }
    }

    fn may_begin_pass(&mut self) -> bool {
        self.failed.is_none() && self.workbench.strong_count() == 0 && self.remove_merged().is_ok()
    }

    /// A pass that may rewrite all of these segments, and has no record to remove yet.
    fn new_pass(&mut self, segments: Vec<Arc<Segment>>, now: Timestamp) -> Compaction {
        let workbench = Arc::<Workbench>::default();
        self.workbench = Arc::downgrade(&workbench);
        Compaction {
            storage: Arc::clone(&self.shared.storage),
            workbench,
            ready_count: segments.len(),
            segments,
            stored_times: Vec::new(),
            dirty: Range::default(),
            keys: NewestKeys::new(0, Offset::ZERO),
            now,
            log_start: self.log_start(),
            tombstones_end: Offset::ZERO,
            surveyed_end: None,
            unread_from: None,
            next: 0,
            limits: OutputLimits {
                segment_bytes_max: self.options.segment_bytes_max,
                merged_age_max: self.options.segment_age_max,
                index_interval_bytes: self.options.index_interval_bytes,
            },
            done: None,
            left_from: None,
            no_room: None,
            is_outdated: false,
            totals: CompactionTotals::default(),
            needed_stamps: None,
            decisions: Decisions::of(self.view()),
            removed: None,
        }
    }

    /// Puts the result of a run of `compaction` in place, with a few syncs. Returns whether there may be more to do.
    /// The result is discarded if its segments have changed since, or if the pass was begun before the log was last
    /// opened.
    ///
    /// # Errors
    /// When the storage fails. After a [`LogError::shortage`] the log stays usable.
    pub fn take_compacted(&mut self, compaction: &mut Compaction) -> Result<bool, AppendError> {
        self.check_usable()?;
        let is_own = std::ptr::eq(self.workbench.as_ptr(), Arc::as_ptr(&compaction.workbench));
        if !is_own || compaction.workbench.check_open().is_err() {
            compaction.is_outdated = true;
            return Ok(false);
        }
        let Some(done) = compaction.done.take() else {
            if let Some(end) = compaction.compacted_end() {
                let mut end = end.min(self.log_end());
                let compared_before = self.shared.compared_end();
                // An earlier pass had to leave a segment unchanged, and this one did not. But it lacked the keys that
                // the earlier one had read, so that segment may still have their old values.
                if compared_before < compaction.dirty.start && compared_before < compaction.compared_end() {
                    end = end.min(compared_before);
                }
                self.note_compacted_end(end, end.min(compaction.compared_end()))?;
                if compaction.tombstones_end > self.log_start().max(self.removed_tombstones_end()) {
                    TOMBSTONES_END.write(self.storage(), compaction.tombstones_end)?;
                    self.removed_tombstones_end = Some(compaction.tombstones_end);
                }
                self.has_unfinished_pass = compaction.ready_end().is_some_and(|ready_end| end < ready_end);
            }
            return Ok(false);
        };
        let (before, dropped_count) = (self.size_bytes(), done.dropped_count);
        if self.replace_by(done)? {
            compaction.workbench.hand_over();
            compaction.totals.records += dropped_count;
            compaction.totals.bytes += before.saturating_sub(self.size_bytes());
        } else {
            compaction.workbench.discard(self.storage());
            compaction.is_outdated = true;
        }
        Ok(true)
    }

    /// Returns false if the old segments have changed.
    fn replace_by(&mut self, done: CompactedSegment) -> Result<bool, AppendError> {
        let CompactedSegment { replaced, segment, file, file_name, .. } = done;
        let segments = self.shared.segments();
        let Some((first, others)) = replaced.split_first() else { return Ok(false) };
        let at = segments.partition_point(|listed| listed.base() < first.base());
        let listed = segments.get(at..at + replaced.len()).unwrap_or_default();
        if listed.len() < replaced.len() || !listed.iter().zip(&replaced).all(|(a, b)| Arc::ptr_eq(a, b)) {
            return Ok(false);
        }
        let segment = Arc::new(segment);
        if let Some(newest) = replaced.iter().rev().find(|old| old.times().is_some()) {
            segment.note_stored_by(newest.stored_by());
        }
        let mut list = segments.to_vec();
        list.splice(at..at + replaced.len(), [Arc::clone(&segment)]);
        self.shared.replace_segments(list);
        if let Err(error) = self.rename_over(first, &file_name) {
            self.shared.replace_segments(segments.to_vec());
            return Err(error);
        }
        // Otherwise readers near the end would still get the removed records.
        self.shared.tail.write().let_go_before(segment.end());
        self.merged.extend(others.iter().cloned());
        if self.merged.is_empty() { self.sync_directory() } else { self.remove_merged() }?;
        drop(file);
        match segment.snapshot_index(self.storage()) {
            Ok(()) => segment.release_index(),
            // The index stays in memory and is rebuilt when the log is opened again.
            Err(error) if error.shortage().is_some() => {}
            Err(error) => return Err(self.fail(error)),
        }
        Ok(true)
    }

    /// Step 4. If a file cannot be removed now, this is repeated before the next pass. Otherwise a later merge could
    /// replace more segments, and recovery would stop reading the new file at the leftover one.
    fn remove_merged(&mut self) -> Result<(), AppendError> {
        if self.merged.is_empty() {
            return Ok(());
        }
        self.sync_directory()?;
        while let Some(old) = self.merged.front().cloned() {
            small_file::remove(self.storage(), &file_names::index(old.base()))?;
            small_file::remove(self.storage(), old.log_name())?;
            self.sync_directory()?;
            self.remove_key(&old)?;
            self.merged.pop_front();
        }
        Ok(())
    }

    /// Steps 2 and 3.
    fn rename_over(&mut self, old: &Segment, file_name: &str) -> Result<(), AppendError> {
        small_file::remove(self.storage(), &file_names::index(old.base()))?;
        self.sync_directory()?;
        let renamed = self.storage().rename(file_name, old.log_name());
        renamed.map_err(|e| self.fail(LogError::new("rename", file_name, e)))
    }

    /// Ends the running pass, if there is one. It writes nothing more.
    pub(super) fn end_compaction(&self) {
        if let Some(workbench) = self.workbench.upgrade() {
            workbench.close(self.storage());
        }
    }

    /// The offset before which every record was compared with older ones. If it is unknown, it is 0, which only makes
    /// the next pass longer.
    pub(super) fn compacted_end(&mut self) -> Offset {
        if let Some(end) = self.compacted_end {
            return end;
        }
        let end = COMPACTED_END.read(self.storage()).ok().flatten().unwrap_or_default();
        self.compacted_end = Some(end);
        self.shared.set_compared_end(end);
        end
    }

    /// If it is unknown, it is 0, which only costs a pass.
    fn removed_tombstones_end(&mut self) -> Offset {
        let read = || TOMBSTONES_END.read(&*self.shared.storage).ok().flatten().unwrap_or_default();
        *self.removed_tombstones_end.get_or_insert_with(read)
    }

    /// Notes that everything before `end` was processed, and that no segment before `compared_end` had to stay
    /// unchanged. Only `compared_end` is stored on disk, so the rest is processed again after the log is reopened.
    fn note_compacted_end(&mut self, end: Offset, compared_end: Offset) -> Result<(), AppendError> {
        self.compacted_end();
        if self.shared.compared_end() != compared_end {
            COMPACTED_END.write(self.storage(), compared_end)?;
            self.shared.set_compared_end(compared_end);
        }
        self.compacted_end = Some(end);
        Ok(())
    }

    /// The records from `start` on will change, so the results of earlier passes do not apply to them.
    pub(super) fn forget_compacted(&mut self, start: Offset) -> Result<(), LogError> {
        self.end_compaction();
        if self.compacted_end() > start {
            TOMBSTONES_END.remove(self.storage())?;
            self.removed_tombstones_end = Some(Offset::ZERO);
            COMPACTED_END.remove(self.storage())?;
            self.compacted_end = Some(Offset::ZERO);
            self.shared.set_compared_end(Offset::ZERO);
        }
        Ok(())
    }
}

fn facts(segment: &Segment, times: Option<(Timestamp, Timestamp)>) -> SegmentFacts {
    SegmentFacts { end: segment.end(), bytes: segment.kept_bytes(), times }
}
