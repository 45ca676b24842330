//! Compaction: only the newest record of each key stays. This module does one pass over a log while the log stays in
//! use. The caller decides when a pass starts and how fast it runs.
//!
//! 1. [`plan`] selects the segments to rewrite and finds the first record that was not compared with older ones yet.
//! 2. [`survey`] reads the records from there on and notes the newest offset of each key in [`newest_keys`], as far
//!    as the memory for keys allows.
//! 3. [`rewrite`] writes each segment again without the records that have a newer one. It merges small neighbours
//!    into one file.
//! 4. The log replaces the old files with the new one
//!    ([`CommitLog::take_compacted`](crate::CommitLog::take_compacted)).
//!
//! A pass of [`CommitLog::begin_removal`](crate::CommitLog::begin_removal) has only the last two steps, because its
//! caller names the records that go. The first two of the rules below do not apply to it.
//!
//! These rules hold even if a crash interrupts a pass:
//! - A record with a key is removed only when a newer record of the key is committed and durable. The newest record
//!   of each key stays, even if its value is empty. Only the caller can
//!   [let tombstones go](crate::CommitLog::allow_removing_tombstones).
//! - A record without a key is removed once its time to live has passed. If the newest record of a key has expired,
//!   compaction keeps only its key, hidden from readers. The key must stay, because a replica that was offline may
//!   still have the older value and would otherwise keep it forever. As long as this log itself may have the older
//!   value, the expired record stays complete.
//! - Offsets do not change, and every offset stays covered by a batch of its leader epoch
//!   ([`crate::batch::condenser`]). Replicas can therefore compare their logs even if only some of them are
//!   compacted.
//! - If the disk has no room for the copy of a segment, the next pass rewrites it. Other segments may need less room
//!   and may free some.
//! - A segment with bytes that do not verify stays unchanged. Its records still replace older ones in other segments.

pub(crate) mod decisions;
pub(crate) mod newest_keys;
pub(crate) mod plan;
pub(crate) mod rewrite;
pub(crate) mod survey;
#[cfg(test)]
mod tests;
pub(crate) mod workbench;

use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::time::Duration;

use liftbridge_types::{Offset, Timestamp};
use thiserror::Error;

use crate::compaction::decisions::Decisions;
use crate::compaction::newest_keys::NewestKeys;
use crate::compaction::rewrite::{Rewrite, Rule};
use crate::compaction::survey::survey;
use crate::compaction::workbench::Workbench;
use crate::encryption::KeyError;
use crate::error::LogError;
use crate::segment::Segment;
use crate::storage::{Storage, StorageFile};
use crate::stored_times::StoredTimes;

/// Why a pass over a log ended early. The work done so far stays, and the next pass does the rest.
#[derive(Debug, Error)]
pub enum CompactionError {
    /// The storage failed. The log is as usable as before.
    #[error(transparent)]
    Storage(#[from] LogError),
    /// The rewritten records cannot be encrypted.
    #[error("cannot encrypt: {0}")]
    Key(KeyError),
    /// The caller stopped the pass, or the log was closed or removed a segment that the pass needs.
    #[error("compaction was stopped")]
    Stopped,
}

/// The work that a pass has done so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CompactionTotals {
    /// Records that were removed, or reduced to their key because they expired.
    pub records: u64,
    /// Bytes of log files that were freed.
    pub bytes: u64,
    /// Segments left unchanged because some of their bytes do not verify.
    pub damaged_segments: u64,
}

/// One pass over a log, created by [`CommitLog::begin_compaction`](crate::CommitLog::begin_compaction).
/// [`Compaction::run`] works without the log. After each run, pass the value to
/// [`CommitLog::take_compacted`](crate::CommitLog::take_compacted), until that returns false. If the value is dropped
/// earlier, the log stays partly compacted.
#[derive(Debug)]
pub struct Compaction {
    pub(crate) storage: Arc<dyn Storage>,
    pub(crate) workbench: Arc<Workbench>,
    /// The segments that existed when the pass began. The last ones are only read, to find newer records.
    pub(crate) segments: Vec<Arc<Segment>>,
    /// When the records of each segment were stored.
    pub(crate) stored_times: Vec<Option<StoredTimes>>,
    /// How many of the segments may be rewritten, counted from the first.
    pub(crate) ready_count: usize,
    /// The committed and durable records that were not compared with older ones yet.
    pub(crate) dirty: Range<Offset>,
    pub(crate) keys: NewestKeys,
    /// The time when the pass began.
    pub(crate) now: Timestamp,
    /// The log start when the pass began.
    pub(crate) log_start: Offset,
    /// The tombstones before this offset go.
    pub(crate) tombstones_end: Offset,
    /// The survey has read the keys up to this offset. `None` before the first run.
    pub(crate) surveyed_end: Option<Offset>,
    /// The base offset of the first segment in which the survey has missed keys.
    pub(crate) unread_from: Option<Offset>,
    /// The index of the next segment to rewrite.
    pub(crate) next: usize,
    pub(crate) limits: OutputLimits,
    pub(crate) done: Option<CompactedSegment>,
    /// The base offset of the first segment that stayed unchanged although some of its records may be replaced.
    pub(crate) left_from: Option<Offset>,
    /// The error of a segment that could not be rewritten because the disk was full.
    pub(crate) no_room: Option<LogError>,
    /// Whether the log changed so that a rewritten segment could not be put in place.
    pub(crate) is_outdated: bool,
    pub(crate) totals: CompactionTotals,
    /// See [`Compaction::keep_only_stamps_of`].
    pub(crate) needed_stamps: Option<Vec<Range<Offset>>>,
    pub(crate) decisions: Decisions,
    /// If set, exactly the records at these offsets go, and keys do not count. Ascending and without overlap.
    pub(crate) removed: Option<Vec<Range<Offset>>>,
}

/// Limits for the files that the pass writes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OutputLimits {
    /// Maximum size of a merged segment in bytes.
    pub(crate) segment_bytes_max: u64,
    /// Maximum time between the first and the newest record of a merged segment.
    pub(crate) merged_age_max: Option<Duration>,
    /// Distance between index entries, in bytes.
    pub(crate) index_interval_bytes: u32,
}

/// A rewritten segment that replaces one segment or several neighbours.
#[derive(Debug)]
pub(crate) struct CompactedSegment {
    /// The replaced segments, ascending. At least one.
    pub(crate) replaced: Vec<Arc<Segment>>,
    pub(crate) segment: Segment,
    /// The file of the new segment. It is durable under its temporary name in the workbench.
    pub(crate) file: Arc<dyn StorageFile>,
    pub(crate) file_name: String,
    pub(crate) dropped_count: u64,
}

/// Receives the number of bytes that a pass reads, and decides whether the pass continues.
pub(crate) struct Watch<'a> {
    pub(crate) workbench: &'a Workbench,
    pub(crate) on_bytes: &'a mut dyn FnMut(u64) -> ControlFlow<()>,
}

impl Watch<'_> {
    pub(crate) fn advance(&mut self, bytes: u64) -> Result<(), CompactionError> {
        self.workbench.check_open()?;
        match (self.on_bytes)(bytes) {
            ControlFlow::Continue(()) => Ok(()),
            ControlFlow::Break(()) => Err(CompactionError::Stopped),
        }
    }
}

impl Compaction {
    /// Works until the log can take a rewritten segment or nothing is left to do. Blocks on file I/O. The first run
    /// reads all new records; every run reads and writes about one segment.
    ///
    /// `on_bytes` is called after every batch read, with its size in bytes. It may sleep to slow the pass down, and
    /// it can end the pass.
    ///
    /// # Errors
    /// When the pass cannot continue. Drop it then.
    pub fn run(&mut self, mut on_bytes: impl FnMut(u64) -> ControlFlow<()>) -> Result<(), CompactionError> {
        let workbench = Arc::clone(&self.workbench);
        let result = self.go_on(&mut Watch { workbench: &workbench, on_bytes: &mut on_bytes });
        if result.is_err() {
            workbench.discard(&*self.storage);
        }
        result
    }

    /// Lets the pass remove the header of a batch with a producer's stamp when no record of it is left, unless the
    /// batch overlaps one of these ranges. The ranges must not overlap each other. By default all such headers stay.
    pub fn keep_only_stamps_of(&mut self, mut offsets: Vec<Range<Offset>>) {
        offsets.sort_unstable_by_key(|offsets| offsets.start);
        self.needed_stamps = Some(offsets);
    }

    /// The work done so far.
    pub fn totals(&self) -> CompactionTotals {
        self.totals
    }

    /// Whether the pass has rewritten all segments that it has come to. It leaves those that are damaged, that the disk
    /// has no room for, or that the log has changed meanwhile.
    pub fn has_left_nothing(&self) -> bool {
        self.left_from.is_none() && !self.is_outdated
    }

    fn go_on(&mut self, watch: &mut Watch<'_>) -> Result<(), CompactionError> {
        watch.workbench.check_open()?;
        if self.surveyed_end.is_none() {
            let Self { storage, segments, dirty, log_start, keys, decisions, .. } = self;
            let surveyed = survey(&**storage, segments, dirty, *log_start, keys, decisions, watch)?;
            self.surveyed_end = Some(surveyed.end);
            self.unread_from = surveyed.unread_from;
        }
        while self.done.is_none()
            && let Some(next) = self.next_segment()
        {
            match self.write_next(watch) {
                Err(CompactionError::Storage(error)) if error.is_disk_full() => {
                    watch.workbench.discard(&*self.storage);
                    self.left_from.get_or_insert(next.base());
                    self.no_room = Some(error);
                }
                written => self.done = written?,
            }
        }
        // Returns an error, so that the caller retries later. For segments that are merely left over it would retry
        // at once.
        match self.no_room.take_if(|_| self.done.is_none()) {
            Some(error) => Err(error.into()),
            None => Ok(()),
        }
    }

    /// Rewrites the next segment. Adds the small segments after it to the same file.
    fn write_next(&mut self, watch: &mut Watch<'_>) -> Result<Option<CompactedSegment>, CompactionError> {
        let storage = Arc::clone(&self.storage);
        let mut rewrite = Rewrite::new(&*storage, self.limits);
        while let Some(segment) = self.next_segment().filter(|segment| rewrite.has_room_for(segment)) {
            let stored_times = self.stored_times.get(self.next).copied().flatten();
            self.next += 1;
            let (compared_end, needed_stamps) = (self.compared_end(), self.needed_stamps.as_deref());
            let rule = Rule {
                keys: &self.keys,
                now: self.now,
                log_start: self.log_start,
                tombstones_end: self.tombstones_end,
                stored_times,
                compared_end,
                needed_stamps,
                decisions: &self.decisions,
                removed: self.removed.as_deref(),
            };
            if !rewrite.add(&segment, &rule, watch)? {
                self.totals.damaged_segments += 1;
                self.left_from.get_or_insert(segment.base());
                break;
            }
        }
        rewrite.finish(watch)
    }

    /// The next segment that may be rewritten and whose keys the survey has read.
    fn next_segment(&self) -> Option<Arc<Segment>> {
        let ready = self.segments.get(..self.ready_count)?;
        let surveyed_end = self.surveyed_end?;
        ready.get(self.next).filter(|segment| segment.base() < surveyed_end).cloned()
    }

    /// Older records that were replaced by records before this offset are gone by the time the latter are rewritten.
    pub(crate) fn compared_end(&self) -> Offset {
        let surveyed_end = self.surveyed_end.filter(|_| !self.is_outdated).unwrap_or_default();
        [self.left_from, self.unread_from].into_iter().flatten().fold(surveyed_end, Offset::min)
    }

    /// Every record before this offset was compared with older ones. Only true once the log has taken all results.
    pub(crate) fn compacted_end(&self) -> Option<Offset> {
        let ready_end = self.ready_end().filter(|_| self.removed.is_none())?;
        self.surveyed_end.filter(|_| !self.is_outdated).map(|end| end.min(ready_end))
    }

    /// The end of the segments that may be rewritten.
    pub(crate) fn ready_end(&self) -> Option<Offset> {
        self.ready_count.checked_sub(1).and_then(|last| self.segments.get(last)).map(|segment| segment.end())
    }
}

/// Opens the log file of a segment. Returns [`CompactionError::Stopped`] if the log has removed it.
pub(crate) fn open(storage: &dyn Storage, segment: &Segment) -> Result<Arc<dyn StorageFile>, CompactionError> {
    segment.open_file(storage).map_err(|error| match error.source.kind() {
        std::io::ErrorKind::NotFound => CompactionError::Stopped,
        _ => error.into(),
    })
}
