//! Estimates when records were stored if a clock was wrong.
//!
//! A record has the time that the clock of its leader showed. Two kinds of wrong clocks leave traces in a log:
//!
//! - A clock that was ahead, for example after a battery failed, leaves records with a time in the future. Going by
//!   that time, these records and all later ones would not expire for years. So the next record gets the correct time
//!   again, in a new segment. Times strictly increase within a segment, but they may go back from one segment to the
//!   next.
//! - A clock that is behind shows a time that the log has passed. The log cannot tell the two cases apart, so it goes
//!   back to that time, too.
//!
//! Correct clocks of two leaders differ a little. For a small difference the log does not go back: the next record
//! gets a time directly after the newest one.
//!
//! The age of a record must not depend on which clock was wrong. A record counts as stored at its own time only if
//! this time is not in the future and no earlier record has a later time. Any other record was stored before the next
//! one that counts, or before a cleaning noticed the wrong time. A checkpoint stores the time of that cleaning. So a
//! record may stay too long, but it is never removed too early.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_types::Timestamp;

use crate::reader::LogView;
use crate::record::Record;
use crate::segment::Segment;
use crate::shared::segment_for;

/// The largest expected difference between the clocks of two leaders. If the log is ahead of the clock by less, its
/// times do not go back.
pub(crate) const CLOCK_SKEW_MAX: Duration = Duration::from_secs(60);

/// The beginning of 2025. No log of this format is older. A clock that shows an earlier time was not set after the
/// machine started.
const RIGHT_TIME_MIN: Timestamp = Timestamp::from_nanos(1_735_689_600_000_000_000);

/// Whether `time` is so far after `now` that the clock was wrong when the record was stored, or is wrong now.
pub(crate) fn is_ahead(time: Timestamp, now: Timestamp) -> bool {
    time > now.plus(CLOCK_SKEW_MAX)
}

/// Whether a log with this newest time continues from `now`, although `now` is earlier.
pub(crate) fn goes_back(newest: Timestamp, now: Timestamp) -> bool {
    now >= RIGHT_TIME_MIN && is_ahead(newest, now)
}

/// Earlier times come from a clock that was not set, unless this clock is not set either.
fn right_time_min(now: Timestamp) -> Timestamp {
    if now >= RIGHT_TIME_MIN { RIGHT_TIME_MIN } else { Timestamp::MIN }
}

/// The time of the next record, in a log with this newest time.
pub(crate) fn next_time(newest: Option<Timestamp>, now: Timestamp) -> Timestamp {
    let newest = newest.filter(|newest| !goes_back(*newest, now));
    newest.map_or(now, |newest| now.max(newest.plus(Duration::from_nanos(1))))
}

/// The latest times at which the records of a segment can have been stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StoredTimes {
    /// For the first record.
    pub(crate) first: Timestamp,
    /// For the newest record.
    pub(crate) newest: Timestamp,
    /// Records with an earlier time than this were stored while the clock was behind.
    pub(crate) right_from: Timestamp,
}

impl StoredTimes {
    /// The latest time at which a record with this `time` can have been stored.
    pub(crate) fn of(&self, time: Timestamp) -> Timestamp {
        if time < self.right_from { self.newest } else { time.min(self.newest) }
    }

    /// Whether the first record was stored while the clock was behind. `first` is its time.
    pub(crate) fn begins_behind(&self, first: Timestamp) -> bool {
        first < self.right_from
    }
}

/// The latest times at which the records of each segment can have been stored, by the rules above. `None` for a
/// segment without records.
pub(crate) fn stored_times(segments: &[Arc<Segment>], now: Timestamp) -> Vec<Option<StoredTimes>> {
    let mut right_from = right_time_min(now);
    let own_times = segments.iter().map(|segment| {
        let (first, newest) = segment.times()?;
        let own = StoredTimes { first, newest, right_from };
        let right = [newest, first].into_iter().find(|time| !is_ahead(*time, now));
        right_from = right_from.max(right.unwrap_or(right_from));
        Some(own)
    });
    let mut times: Vec<_> = own_times.collect();
    let mut latest = now;
    for (segment, times) in segments.iter().zip(&mut times).rev() {
        let Some(times) = times else { continue };
        let is_right = |time: Timestamp| time >= times.right_from && !is_ahead(time, now);
        let (is_first_right, is_newest_right) = (is_right(times.first), is_right(times.newest));
        let earliest = if is_first_right { times.first } else { times.right_from };
        // An earlier note only shows that the clock was behind when the note was made.
        let noted = Some(segment.stored_by()).filter(|noted| *noted >= earliest);
        latest =
            if is_newest_right { times.newest } else { noted.map_or(latest, |noted| latest.min(noted)).max(earliest) };
        times.newest = latest;
        if is_first_right {
            latest = times.first;
        }
        times.first = latest;
    }
    times
}

/// The time from which retention counts the age of each segment. `None` for a segment without records.
///
/// A segment whose times prove that a later clock was behind is kept as long as the records of that clock. Without
/// this proof, those records would look old.
pub(crate) fn release_times(segments: &[Arc<Segment>], now: Timestamp) -> Vec<Option<Timestamp>> {
    let mut kept_for = None;
    let mut times: Vec<_> = segments
        .iter()
        .zip(stored_times(segments, now))
        .rev()
        .map(|(segment, times)| {
            let (times, (first, _)) = times.zip(segment.times())?;
            let newest = kept_for.map_or(times.newest, |next: Timestamp| next.max(times.newest));
            kept_for = times.begins_behind(first).then_some(newest);
            Some(newest)
        })
        .collect();
    times.reverse();
    times
}

/// The time after which an opened log continues. `noted` is the newest time in the checkpoint, if nothing was
/// appended since. If it differs from the time of the newest record, that record was stored while a clock was wrong,
/// and `noted` is when this was noticed.
pub(crate) fn newest_time(segments: &[Arc<Segment>], noted: Option<Timestamp>) -> Option<Timestamp> {
    let newest = segments.iter().rev().find_map(|segment| Some((segment, segment.times()?.1)));
    if let (Some((segment, newest)), Some(noted)) = (newest, noted)
        && noted != newest
    {
        segment.note_stored_by(noted);
    }
    noted.or(newest.map(|(_, newest)| newest))
}

impl LogView {
    /// Whether the time to live of a record of this log has passed. Unlike [`Record::is_expired`], this is also
    /// correct for records that were stored while a clock was wrong.
    pub fn has_expired(&self, record: &Record, now: Timestamp) -> bool {
        // A shortcut for most records. They have no time to live, and no record expires earlier than by its own time,
        // unless that time is in the future.
        if !record.is_expired(if is_ahead(record.time, now) { Timestamp::MAX } else { now }) {
            return false;
        }
        let segments = self.shared.segments();
        let index = segment_for(&segments, record.offset);
        let times = index.and_then(|index| stored_times(&segments, now).get(index).copied().flatten());
        // A record from an archive can be older than all files, and the files can be empty.
        let stored = times.unwrap_or(StoredTimes { first: now, newest: now, right_from: right_time_min(now) });
        let stored = stored.of(record.time);
        record.is_expired(record.time.plus(now.since(stored)))
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_types::Offset;

    use super::*;

    const HOUR: u64 = 3600;

    fn at(secs: u64) -> Timestamp {
        Timestamp::EPOCH.plus(Duration::from_secs(secs))
    }

    /// Segments whose first and newest records have these times in seconds. `None` = an empty segment.
    fn segments(times: &[Option<(u64, u64)>]) -> Vec<Arc<Segment>> {
        let with_times = |times: &Option<(u64, u64)>| {
            let segment = Segment::empty(Offset::ZERO);
            segment.update_extent(|extent| extent.times = times.map(|(first, newest)| (at(first), at(newest))));
            Arc::new(segment)
        };
        times.iter().map(with_times).collect()
    }

    #[track_caller]
    fn check(times: &[Option<(u64, u64)>], now: u64, expected: &[Option<(u64, u64)>]) {
        let expected: Vec<_> = expected.iter().map(|times| times.map(|(a, b)| (at(a), at(b)))).collect();
        assert_eq!(first_and_newest(&segments(times), at(now)), expected);
    }

    fn first_and_newest(segments: &[Arc<Segment>], now: Timestamp) -> Vec<Option<(Timestamp, Timestamp)>> {
        stored_times(segments, now).iter().map(|times| times.map(|times| (times.first, times.newest))).collect()
    }

    #[test]
    fn times_that_no_clock_contradicts_are_believed() {
        let times = [Some((10, 20)), None, Some((21, 30)), None];
        check(&times, 30, &times);
        check(&times, 9 * HOUR, &times);
        let skewed = [Some((10, 20)), Some((21, 80))];
        check(&skewed, 21, &skewed);
    }

    #[test]
    fn a_record_ahead_of_the_clock_is_older_than_the_next_one_with_a_right_time() {
        let ahead = [Some((10, 90 * HOUR)), Some((91 * HOUR, 92 * HOUR)), Some((100, 200))];
        check(&ahead, 300, &[Some((10, 100)), Some((100, 100)), Some((100, 200))]);
        check(&ahead[..2], 300, &[Some((10, 300)), Some((300, 300))]);
    }

    #[test]
    fn a_record_ahead_of_the_clock_is_older_than_the_moment_when_that_was_noticed() {
        let segments = segments(&[Some((90 * HOUR, 91 * HOUR)), None]);
        segments[0].note_stored_by(at(50));
        assert_eq!(first_and_newest(&segments, at(300)), [Some((at(50), at(50))), None]);
    }

    #[test]
    fn a_record_of_a_clock_that_was_behind_is_older_than_the_next_one_with_a_right_time() {
        let behind = [Some((90 * HOUR, 91 * HOUR)), Some((0, 10)), Some((92 * HOUR, 93 * HOUR))];
        check(&behind, 93 * HOUR, &[behind[0], Some((92 * HOUR, 92 * HOUR)), behind[2]]);
        check(&behind[..2], 93 * HOUR, &[behind[0], Some((93 * HOUR, 93 * HOUR))]);
        let set_meanwhile = [behind[0], Some((10, 92 * HOUR))];
        check(&set_meanwhile, 93 * HOUR, &[behind[0], Some((92 * HOUR, 92 * HOUR))]);
    }

    #[test]
    fn a_note_made_while_the_clock_was_behind_says_nothing() {
        let segments = segments(&[Some((90 * HOUR, 91 * HOUR)), Some((0, 10))]);
        segments.iter().for_each(|segment| segment.note_stored_by(at(20)));
        let right = Some((at(90 * HOUR), at(91 * HOUR)));
        assert_eq!(first_and_newest(&segments, at(95 * HOUR)), [right, Some((at(95 * HOUR), at(95 * HOUR)))]);
    }

    #[test]
    fn a_log_goes_back_only_to_a_time_that_a_right_clock_may_show() {
        let (newest, behind) = (RIGHT_TIME_MIN.plus(Duration::from_secs(9000 * HOUR)), Duration::from_nanos(1));
        let goes_on = newest.plus(behind);
        for now in [Timestamp::EPOCH, at(30 * 365 * 24 * HOUR), newest.minus(CLOCK_SKEW_MAX), newest] {
            assert_eq!(next_time(Some(newest), now), goes_on, "{now}");
        }
        let right = newest.minus(CLOCK_SKEW_MAX).minus(behind);
        assert_eq!(next_time(Some(newest), right), right);
    }

    #[test]
    fn a_log_goes_on_behind_its_newest_time_or_the_one_it_went_back_to() {
        let segments = segments(&[Some((10, 20)), Some((30, 90)), None]);
        assert_eq!(newest_time(&segments, None), Some(at(90)));
        assert_eq!(newest_time(&segments, Some(at(90))), Some(at(90)));
        assert_eq!(segments[1].stored_by(), Timestamp::MAX);
        assert_eq!(newest_time(&segments, Some(at(99))), Some(at(99)));
        assert_eq!(newest_time(&[], Some(at(99))), Some(at(99)));
        assert_eq!(newest_time(&[], None), None);
        assert_eq!(newest_time(&segments, Some(at(50))), Some(at(50)));
        assert_eq!(segments[1].stored_by(), at(50));
    }
}
