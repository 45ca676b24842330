//! Removes the beginning of a log in two phases: files are renamed first and unlinked later. [`crate::retention`]
//! decides how much [`CommitLog::clean`] removes. The caller decides how much [`CommitLog::trim`] removes.
//!
//! If the new log start lies inside a segment, a checkpoint stores it, and readers start there. `holes` frees the bytes
//! before it.

use std::sync::Arc;

use liftbridge_types::{Damage, Offset, Timestamp};

use super::CommitLog;
use crate::error::{AppendError, LogError};
use crate::file_names;
use crate::options::{LimitRule, RemovalRules, RetentionLimits};
use crate::release::release;
use crate::retention::{SegmentFacts, releasable, share_of_limit};
use crate::segment::Segment;
use crate::shared::Segments;
use crate::small_file;
use crate::stored_times::{goes_back, is_ahead, release_times, stored_times};

/// A smaller segment is not rolled for a limit, because a roll costs several syncs.
const ROLLED_BYTES_MIN: u64 = 64 * 1024;

/// What [`CommitLog::clean_as`] has to know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Cleaning {
    /// The present time. `None` if the clock may be wrong: then no record is removed for its age.
    pub now: Option<Timestamp>,
    /// No record at or above it is removed.
    pub high_watermark: Offset,
    /// Whether the disk needs room. Then records beyond a limit go even if the rest of their segment stays.
    pub needs_room: bool,
}

impl Cleaning {
    /// A cleaning on a disk that has room.
    pub fn new(now: Option<Timestamp>, high_watermark: Offset) -> Self {
        Self { now, high_watermark, needs_room: false }
    }
}

impl CommitLog {
    /// Changes what the limits of [`RetentionLimits`] mean, from the next append and the next cleaning on.
    pub fn set_removal_rules(&mut self, rules: RemovalRules) {
        self.removal_rules = rules;
    }

    /// Removes whole sealed segments beyond the retention limits and returns how many. A segment with a record at or
    /// above `high_watermark` stays, even if that record is lost. Before that, a new segment is begun if the active one
    /// has reached its maximum age.
    ///
    /// The new log start is durable before the files are renamed. [`CommitLog::remove_released`] or the next opening
    /// unlinks them. Readers that have a file open can finish reading it. If the disk is so full that the new log
    /// start cannot be written, the segments are removed one by one, each durably before the next, because only
    /// retention can free space then.
    ///
    /// # Errors
    /// When the storage fails. Segments that were already renamed stay removed, and the next call or opening removes
    /// the rest.
    pub fn clean(&mut self, now: Timestamp, high_watermark: Offset) -> Result<usize, AppendError> {
        self.clean_as(Cleaning::new(Some(now), high_watermark))
    }

    /// Like [`CommitLog::clean`], for a caller that knows more about its clock and its disk.
    ///
    /// # Errors
    /// As [`CommitLog::clean`].
    pub fn clean_as(&mut self, mut cleaning: Cleaning) -> Result<usize, AppendError> {
        self.check_usable()?;
        let Cleaning { now, high_watermark, .. } = cleaning;
        if let Some(now) = now {
            self.note_time_ahead(now);
            self.note_time_behind(now);
            if self.shared.segments().last().is_some_and(|newest| self.is_due_by_age(newest, now)) {
                cleaning.needs_room |= tolerate_full_disk(self.roll())?.is_none();
            }
        }
        if self.checkpointed.is_none() && self.has_noted_time() {
            tolerate_full_disk(self.write_checkpoint(self.log_start(), high_watermark))?;
        }
        // After an opening, the log does not know yet how much of its first segment it has removed. If it cannot
        // find out, whole segments still have to go. The error comes again after that.
        drop(self.measure_before_start());
        let start = self.retained_start(cleaning)?;
        self.remove_before(start, high_watermark)
    }

    /// The first offset that retention keeps.
    fn retained_start(&mut self, cleaning: Cleaning) -> Result<Offset, LogError> {
        let limits = RetentionLimits { age: cleaning.now.and(self.options.retention.age), ..self.options.retention };
        let now = cleaning.now.unwrap_or(Timestamp::MAX);
        let segments = self.shared.segments();
        let times = segments.iter().zip(release_times(&segments, now));
        let facts =
            Vec::from_iter(times.map(|(segment, time)| facts(segment, time, self.log_start(), &self.noted_damage)));
        let decided_end = self.decided_ends(cleaning.high_watermark).decided_end;
        let count = releasable(&facts, &limits, &self.removal_rules, now, decided_end);
        let Some(first) = segments.get(count) else { return Ok(self.log_end()) };
        let start = first.base().max(self.log_start());

        // Whole segments may not be enough, for example after a limit was lowered.
        let excess = |limit: Option<u64>, rule, measure: fn(&SegmentFacts) -> u64| {
            let is_exact = rule == LimitRule::AtMost || rule == LimitRule::AtLeast && cleaning.needs_room;
            let kept = facts.iter().skip(count).map(measure).fold(0, u64::saturating_add);
            limit.filter(|_| is_exact).map_or(0, |limit| kept.saturating_sub(limit))
        };
        let by_messages = start.plus(excess(limits.messages, self.removal_rules.messages, |it| it.record_count));
        let by_bytes = match excess(limits.bytes, self.removal_rules.bytes, |it| it.bytes) {
            0 => start,
            bytes => self.offset_at(first, first.removed_bytes() + bytes)?,
        };
        let by_age = limits.age.filter(|_| cleaning.needs_room || self.spans_too_long(first));
        let by_age = by_age.map_or(start, |age| self.first_stored_since(first, now.minus(age), now));
        Ok(by_messages.max(by_bytes).max(by_age).min(first.end()).min(decided_end).max(start))
    }

    /// Whether a segment was written under a longer maximum age, and the log can free a part of it.
    fn spans_too_long(&self, segment: &Segment) -> bool {
        let span = segment.times().map(|(first, newest)| newest.since(first));
        let is_too_long = span.zip(self.options.segment_age_max).is_some_and(|(span, age_max)| span > age_max);
        is_too_long && self.removal_rules.punches_holes
    }

    /// The first offset of `segment` whose record may have been stored at `time` or later, or else its end.
    fn first_stored_since(&self, segment: &Arc<Segment>, time: Timestamp, now: Timestamp) -> Offset {
        // Records that a clock has dated too early need the segments before them as proof, see `release_times`.
        let segments = self.shared.segments();
        let mut times = segments.iter().zip(release_times(&segments, now));
        let release_time = times.find(|(listed, _)| Arc::ptr_eq(listed, segment)).and_then(|(_, time)| time);
        let certain = facts(segment, release_time, self.log_start(), &self.noted_damage).newest_time;
        let has_own_time = certain.is_some() && certain == segment.times().map(|(_, newest)| newest);
        match self.view().first_at_or_after_by_clock(time, segment.end(), now) {
            Ok(found) if has_own_time => found.map_or(segment.end(), |offsets| offsets.start),
            // Without a certain age, nothing goes.
            Ok(_) | Err(_) => self.log_start(),
        }
    }

    /// Whether the active segment has to be rolled now, so that retention can remove it whole later.
    pub(super) fn has_share_of_limit(&self, active: &Segment, segment_count: usize) -> bool {
        let reaches = |size: u64, limit: Option<u64>, rule| {
            rule == LimitRule::AtMost && limit.is_some_and(|limit| size >= share_of_limit(limit, segment_count))
        };
        let RetentionLimits { bytes, messages, .. } = self.options.retention;
        let log_bytes = active.log_bytes();
        log_bytes >= ROLLED_BYTES_MIN
            && (reaches(log_bytes, bytes, self.removal_rules.bytes)
                || reaches(self.log_end().since(active.base()), messages, self.removal_rules.messages))
    }

    /// Returns the newest time of the log if it is ahead of the clock by more than clocks normally differ. Then a
    /// clock was wrong when the newest record was stored, or this clock is wrong now.
    ///
    /// If the newest time is so far ahead that the log continues from `now`, this is noted, and later calls return
    /// `None`. The earlier it is noted, the more precisely the age of the records is known. [`CommitLog::clean`]
    /// notes it, too.
    pub fn note_time_ahead(&mut self, now: Timestamp) -> Option<Timestamp> {
        let ahead = self.newest_time.filter(|newest| is_ahead(*newest, now))?;
        if goes_back(ahead, now) {
            self.note_stored_by(now);
        }
        Some(ahead)
    }

    /// Notes that the newest record was stored before `now`. Only needed if its time comes from a clock that was
    /// behind and nothing else shows when it was stored.
    fn note_time_behind(&mut self, now: Timestamp) {
        let segments = self.shared.segments();
        let times = segments
            .iter()
            .zip(stored_times(&segments, now))
            .rev()
            .find_map(|(segment, stored)| Some((segment.times()?.1, stored?.newest)));
        if times.is_some_and(|(newest, stored)| newest < stored && stored == now) {
            self.note_stored_by(now);
        }
    }

    fn note_stored_by(&mut self, now: Timestamp) {
        self.newest_time = Some(now);
        if let Some(newest) = self.newest_with_records() {
            newest.note_stored_by(now);
        }
        // The checkpoint on disk is outdated now.
        self.checkpointed = None;
    }

    /// Whether the newest time of the log differs from the time of its newest record.
    fn has_noted_time(&self) -> bool {
        let newest = self.newest_with_records().and_then(|segment| segment.times()).map(|(_, newest)| newest);
        newest.is_some() && newest != self.newest_time
    }

    fn newest_with_records(&self) -> Option<Arc<Segment>> {
        self.shared.segments().iter().rev().find(|segment| segment.times().is_some()).cloned()
    }

    /// Removes every record before `start`, whatever the retention limits say. When this returns, the records are
    /// gone for readers and for later openings. `start` must not be above `high_watermark`. Does nothing if `start`
    /// is not after the log start. The files of whole segments are removed as by [`CommitLog::clean`]. If no record
    /// remains, that is all files.
    ///
    /// # Errors
    /// When the storage fails. If the disk is full, a crash may bring back records that share a segment with
    /// remaining ones.
    pub fn trim(&mut self, start: Offset, high_watermark: Offset) -> Result<(), AppendError> {
        self.check_usable()?;
        let start = start.min(self.log_end());
        if start <= self.log_start() {
            return Ok(());
        }
        self.remove_before(start, high_watermark).map(drop)
    }

    /// Moves the log start to `start`, and frees as much as possible. Returns how many segments were removed.
    fn remove_before(&mut self, start: Offset, high_watermark: Offset) -> Result<usize, AppendError> {
        self.roll_to_free_before(start)?;
        let count = self.let_go_before(start, high_watermark)?;
        self.free_before_start(high_watermark)?;
        Ok(count)
    }

    /// Moves the log start to `log_start`. Returns how many segments were removed.
    pub(super) fn let_go_before(&mut self, log_start: Offset, high_watermark: Offset) -> Result<usize, AppendError> {
        let segments = self.shared.segments();
        let count =
            segments.windows(2).take_while(|pair| matches!(pair, [_, next] if next.base() <= log_start)).count();
        if count == 0 && log_start == self.log_start() {
            return Ok(0);
        }
        // A crash may undo any of the renames, not only the last ones. The log start on disk then decides which
        // segments exist.
        let announced = tolerate_full_disk(self.write_checkpoint(log_start, high_watermark))?.is_some();
        if !announced && count > 0 {
            // With the old checkpoint, the log would start at the segments that are being removed. The next opening
            // would report them as lost.
            small_file::remove(self.storage(), file_names::CHECKPOINT)?;
            self.checkpointed = None;
        }
        if announced || !self.names_durable || self.checkpointed.is_none() {
            self.sync_directory()?;
        }
        for (released, segment) in segments.iter().take(count).enumerate() {
            // Readers only open files of segments in the list. So the segment is removed from the list first.
            self.drop_oldest(&segments, released + 1);
            if !announced {
                // Without a checkpoint, an index that outlasts its log file would make the records count as lost.
                self.released.extend(release(self.storage(), &file_names::index(segment.base()))?);
                self.sync_directory()?;
            }
            self.released.extend(release(self.storage(), segment.log_name())?);
            if !announced {
                // A crash must not bring back the log file without its key.
                self.sync_directory()?;
            }
            for name in file_names::beside_log(segment.base()) {
                self.released.extend(release(self.storage(), &name)?);
            }
        }
        self.begin_at_least(log_start);
        if count > 0 {
            self.sync_directory()?;
        }
        if !announced {
            // The next checkpoint has to store the new start, even if nothing else changes until then.
            self.checkpointed = None;
            self.remove_released()?;
            tolerate_full_disk(self.write_checkpoint(log_start, high_watermark))?;
        }
        Ok(count)
    }

    fn drop_oldest(&mut self, segments: &Segments, count: usize) {
        let staying = segments.get(count..).unwrap_or_default();
        // The start moves first. So a reader that has skipped records can tell that from the log start.
        self.begin_at_least(staying.first().map_or(self.log_end(), |segment| segment.base()));
        self.shared.replace_segments(staying.to_vec());
    }

    fn begin_at_least(&mut self, log_start: Offset) {
        let log_start = log_start.max(self.log_start());
        self.shared.set_log_start(log_start);
        self.with_transactions(|state| state.trim(log_start));
        self.epochs_dirty |= self.epochs.trim(log_start);
    }

    /// Hands over the names of the files of removed segments, for a caller that unlinks them on another thread. Those
    /// that it leaves go when the log is opened next.
    pub fn take_released(&mut self) -> Vec<String> {
        std::mem::take(&mut self.released)
    }

    /// Unlinks the files of removed segments. Returns how many.
    ///
    /// # Errors
    /// When the storage fails. The next call tries the rest again.
    pub fn remove_released(&mut self) -> Result<usize, LogError> {
        let mut removed = 0;
        while let Some(name) = self.released.last() {
            small_file::remove(self.storage(), name)?;
            removed += 1;
            self.released.pop();
        }
        Ok(removed)
    }
}

/// Turns the error of a full disk into `None`. Other errors stay errors.
pub(super) fn tolerate_full_disk<T>(result: Result<T, AppendError>) -> Result<Option<T>, AppendError> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(AppendError::Storage(error)) if error.is_disk_full() => Ok(None),
        Err(error) => Err(error),
    }
}

fn facts(segment: &Segment, newest_time: Option<Timestamp>, log_start: Offset, noted_damage: &Damage) -> SegmentFacts {
    let extent = segment.extent();
    // A file that has lost its end still stands for those offsets, and the log start passes them when it is removed.
    let end = extent.damaged.iter().map(|offsets| offsets.end).fold(extent.end, Offset::max);
    // An index that was rebuilt from a damaged file has the time of the last readable batch, and shows no damage.
    let last = extent.end.previous().filter(|last| *last >= segment.base());
    let ends_damaged = segment.ends_damaged() || last.is_some_and(|last| noted_damage.at(last).is_some());
    SegmentFacts {
        end,
        bytes: segment.kept_bytes(),
        // Some of the removed offsets may have had no record. Then the count is too low, and the log keeps more.
        record_count: extent.record_count.saturating_sub(log_start.since(segment.base())),
        // The lost records at its end may be much newer than the readable ones.
        newest_time: newest_time.filter(|_| !ends_damaged),
        is_damaged: ends_damaged || !extent.damaged.is_empty(),
    }
}
