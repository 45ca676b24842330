//! Finds the offset that belongs to a time.
//!
//! Times strictly increase. So one comparison finds the segment, the index finds the block, and a short scan finds
//! the record. If damage may hide the record, the result is the whole damaged range. A reader that starts or ends
//! there can then report the damage.
//!
//! If a clock was set back, times can go back from one segment to the next: see [`crate::stored_times`]. The look-up
//! then treats each run of segments with increasing times separately.

use std::ops::Range;
use std::sync::Arc;

use liftbridge_types::{Offset, Timestamp};

use crate::batch::Batch;
use crate::error::{ReadError, TimeLookupError};
use crate::reader::{ForwardReader, LogView};
use crate::segment::Segment;
use crate::stored_times::{StoredTimes, is_ahead, stored_times};

/// Bytes read at once while scanning for the record.
const WALK_BYTES: usize = 64 * 1024;

impl LogView {
    /// The offset of the first record before `end` that was stored at or after `time`. The range covers this record,
    /// or the damage that may hide it. `None` if there is no such record.
    ///
    /// # Errors
    /// When the log cannot be read.
    pub fn first_at_or_after(&self, time: Timestamp, end: Offset) -> Result<Option<Range<Offset>>, TimeLookupError> {
        self.first_at_or_after_by_clock(time, end, Timestamp::MAX)
    }

    /// Like [`LogView::first_at_or_after`], but corrects times from wrong clocks with the current time `now`. A
    /// record whose time is after `now` was stored while a clock was wrong. It counts as stored at the time of the
    /// next record with a correct time. See [`CommitLog::note_time_ahead`](crate::CommitLog::note_time_ahead).
    ///
    /// # Errors
    /// When the log cannot be read.
    pub fn first_at_or_after_by_clock(
        &self,
        time: Timestamp,
        end: Offset,
        now: Timestamp,
    ) -> Result<Option<Range<Offset>>, TimeLookupError> {
        // A caller that asks for a time after `now` can only mean records with such a time, so no times are
        // corrected.
        let now = if is_ahead(time, now) { Timestamp::MAX } else { now };
        for run in runs(&self.shared.segments(), now) {
            // Records from a clock that was behind may have been stored after `time`. Start with the first of them,
            // so that none is missed.
            let is_missed = self.behind_until(&run)?.is_some_and(|until| until >= time);
            let sought = if is_missed { Timestamp::MIN } else { time };
            match self.turn(&run, sought, end)? {
                Some(Turn::Record { time: found, .. }) if is_ahead(found, now) && run.stored_by < time => {}
                Some(Turn::Record { offset, .. }) => return Ok(Some(offset..offset.next())),
                Some(Turn::Damage(offsets)) => return Ok(Some(offsets)),
                None => {}
            }
        }
        Ok(None)
    }

    /// The offset of the last record before `end` that was stored at or before `time`. The range covers this record,
    /// or the damage that may hide it. It is never empty.
    ///
    /// # Errors
    /// [`TimeLookupError::Empty`] when there is no record before `end`. [`TimeLookupError::BeforeBeginning`] when all
    /// of them are later. Otherwise when the log cannot be read.
    pub fn last_at_or_before(&self, time: Timestamp, end: Offset) -> Result<Range<Offset>, TimeLookupError> {
        self.last_at_or_before_by_clock(time, end, Timestamp::MAX)
    }

    /// Like [`LogView::last_at_or_before`], but corrects times from wrong clocks: see
    /// [`LogView::first_at_or_after_by_clock`].
    ///
    /// # Errors
    /// As [`LogView::last_at_or_before`].
    pub fn last_at_or_before_by_clock(
        &self,
        time: Timestamp,
        end: Offset,
        now: Timestamp,
    ) -> Result<Range<Offset>, TimeLookupError> {
        let mut found_later = false;
        for run in runs(&self.shared.segments(), now).iter().rev() {
            match self.last_of_run(run, time, end, now)? {
                LastOfRun::Found(offsets) => return Ok(offsets),
                LastOfRun::AllLater => found_later = true,
                LastOfRun::Empty => {}
            }
        }
        Err(if found_later { TimeLookupError::BeforeBeginning } else { TimeLookupError::Empty })
    }

    fn last_of_run(&self, run: &Run, time: Timestamp, end: Offset, now: Timestamp) -> Result<LastOfRun, ReadError> {
        if self.behind_until(run)?.is_some_and(|until| until > time) {
            return Ok(if run.start() < end { LastOfRun::AllLater } else { LastOfRun::Empty });
        }
        let is_all_earlier = is_ahead(run.newest_time, now) && run.stored_by <= time;
        let later = match time.as_nanos().checked_add(1) {
            Some(nanos) if !is_all_earlier => self.turn(run, Timestamp::from_nanos(nanos), end)?,
            _ => None,
        };
        let later = match later {
            Some(Turn::Damage(offsets)) => {
                // If the record before the damage has exactly this time, all records after it are later.
                let exact = self.last_below(offsets.start)?.filter(|last| last.time == Some(time));
                return Ok(LastOfRun::Found(exact.map_or(offsets, |last| last.offsets)));
            }
            Some(Turn::Record { offset, .. }) => Some(offset),
            None => None,
        };
        let last = self.last_below(later.unwrap_or(end.min(run.end())))?;
        Ok(match last.filter(|last| last.offsets.end > run.start()) {
            Some(last) => LastOfRun::Found(last.offsets),
            None if later.is_some() => LastOfRun::AllLater,
            None => LastOfRun::Empty,
        })
    }

    /// If the first record of the run comes from a clock that was behind: the latest time at which it can have been
    /// stored.
    fn behind_until(&self, run: &Run) -> Result<Option<Timestamp>, ReadError> {
        let Some(stored) = run.behind else { return Ok(None) };
        // The clock may have been corrected while the segment was written.
        let next = self.turn(run, stored.right_from, run.end())?;
        Ok(Some(match next {
            Some(Turn::Record { time, .. }) => stored.first.min(time),
            _ => stored.first,
        }))
    }

    /// Finds the place before `end` where the records of a run reach `time`.
    fn turn(&self, run: &Run, time: Timestamp, end: Offset) -> Result<Option<Turn>, ReadError> {
        let (start, end) = (self.start_of_walk(run, time), end.min(run.end()));
        if start >= end { Ok(None) } else { find_turn(&mut self.reader(start), time, end) }
    }

    /// An offset at or before the first record of the run that was stored at or after `time`. That record may be
    /// damaged.
    fn start_of_walk(&self, run: &Run, time: Timestamp) -> Offset {
        let holds = |segment: &Arc<Segment>| segment.times().is_some_and(|(_, newest)| newest >= time);
        let late = run.segments.iter().position(holds).unwrap_or(run.segments.len());
        // Damaged records at the end of a segment may be later than all readable records of the segment.
        let earlier = run.segments.iter().take(late).rev();
        let back = earlier.take_while(|segment| may_be_later_than_known(segment)).count();
        let Some(segment) = run.segments.get(late.saturating_sub(back)) else { return run.end() };
        let delta = segment.look_up(&*self.shared.storage, &mut None, |index| index.offset_of_time(time));
        segment.base().plus(delta).max(self.log_start())
    }

    /// The offset of the last record before `end`, or the damaged range there.
    fn last_below(&self, end: Offset) -> Result<Option<Last>, ReadError> {
        let mut reader = self.reverse_reader(end);
        loop {
            let bound = reader.end();
            let batches = match reader.read(1) {
                Err(ReadError::Damaged { offsets, .. }) => {
                    return Ok(Some(Last { offsets, time: None }));
                }
                other => other?,
            };
            if batches.is_empty() {
                return Ok(None);
            }
            // Compaction may have removed all records of the first batch.
            let last_of = |batch: &Batch| {
                let records = batch.records().map_while(Result::ok);
                records.take_while(|record| record.offset < bound).last().filter(|last| last.offset >= self.log_start())
            };
            if let Some(record) = batches.iter().find_map(last_of) {
                let offsets = record.offset..record.offset.next();
                return Ok(Some(Last { offsets, time: Some(record.time) }));
            }
        }
    }
}

/// Consecutive segments with increasing times.
struct Run {
    segments: Vec<Arc<Segment>>,
    /// The time of the newest record. `stored_by` is the latest time at which it can have been stored.
    newest_time: Timestamp,
    stored_by: Timestamp,
    /// When the records of the first segment were stored, if that segment begins with records from a clock that was
    /// behind.
    behind: Option<StoredTimes>,
}

impl Run {
    fn start(&self) -> Offset {
        self.segments.first().map_or(Offset::ZERO, |first| first.base())
    }

    fn end(&self) -> Offset {
        self.segments.last().map_or(Offset::ZERO, |last| last.end())
    }
}

/// The runs of a log, ascending. There is only one unless a clock was set back.
fn runs(segments: &[Arc<Segment>], now: Timestamp) -> Vec<Run> {
    let mut runs: Vec<Run> = Vec::new();
    let is_corrected = now < Timestamp::MAX;
    for (segment, stored) in segments.iter().zip(stored_times(segments, now)) {
        let (first, newest) = segment.times().unzip();
        match runs.last_mut().filter(|run| first.is_none_or(|first| first > run.newest_time)) {
            Some(run) => {
                run.segments.push(Arc::clone(segment));
                run.newest_time = newest.unwrap_or(run.newest_time);
                run.stored_by = stored.map_or(run.stored_by, |stored| stored.newest);
            }
            None => runs.push(Run {
                segments: vec![Arc::clone(segment)],
                newest_time: newest.unwrap_or(Timestamp::MIN),
                stored_by: stored.map_or(Timestamp::MIN, |stored| stored.newest),
                behind: stored.filter(|stored| is_corrected && first.is_some_and(|first| stored.begins_behind(first))),
            }),
        }
    }
    runs
}

/// The last record of a run at or before a time.
enum LastOfRun {
    /// The offset of this record, or the damage that may hide it.
    Found(Range<Offset>),
    /// The run has records, but all of them are later.
    AllLater,
    Empty,
}

/// The place in a log where records reach a time.
enum Turn {
    /// The first record with this time or a later one.
    Record { offset: Offset, time: Timestamp },
    /// In this damaged range or directly after it.
    Damage(Range<Offset>),
}

/// The last entry before an offset.
struct Last {
    /// The offset of a record, or a damaged range.
    offsets: Range<Offset>,
    /// The time of the record. `None` for a damaged range.
    time: Option<Timestamp>,
}

/// Reads from `reader` until the records before `end` reach `time`.
fn find_turn(reader: &mut ForwardReader, time: Timestamp, end: Offset) -> Result<Option<Turn>, ReadError> {
    // The damage since the last readable record.
    let mut damaged: Option<Range<Offset>> = None;
    loop {
        let from = reader.next_offset();
        let batches = match reader.read(end, WALK_BYTES) {
            Err(ReadError::Damaged { offsets, .. }) => {
                let start = damaged.map_or(offsets.start, |known| known.start);
                damaged = Some(start..offsets.end.min(end));
                continue;
            }
            other => other?,
        };
        if batches.is_empty() {
            return Ok(damaged.map(Turn::Damage));
        }
        let records = batches.iter().flat_map(|batch| batch.records().map_while(Result::ok));
        let in_range = records.filter(|record| record.offset >= from).take_while(|record| record.offset < end);
        for record in in_range {
            match damaged.take() {
                // If the record after the damage has exactly this time, all records before it are earlier.
                Some(offsets) if record.time > time => return Ok(Some(Turn::Damage(offsets))),
                _ if record.time >= time => {
                    return Ok(Some(Turn::Record { offset: record.offset, time: record.time }));
                }
                _ => {}
            }
        }
    }
}

/// Whether the segment may hold later records than its known times say: no times are known, or its last offsets were
/// found damaged when it was opened.
fn may_be_later_than_known(segment: &Segment) -> bool {
    let extent = segment.extent();
    extent.times.is_none() || extent.damaged.last().is_some_and(|range| range.end >= extent.end)
}
