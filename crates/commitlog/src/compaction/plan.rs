//! Decides whether to compact a log, and which part of it.

use liftbridge_types::{Offset, Timestamp};

use crate::options::CompactionOptions;

/// The facts about a segment that the decision needs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SegmentFacts {
    /// The offset after the last record.
    pub(crate) end: Offset,
    /// Bytes of the batches in the segment.
    pub(crate) bytes: u64,
    /// Times of the first and the newest record.
    pub(crate) times: Option<(Timestamp, Timestamp)>,
}

/// The work for a pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    /// How many of the oldest segments may be rewritten.
    pub(crate) segment_count: usize,
    /// The first record that was not compared with older ones yet.
    pub(crate) dirty_from: Offset,
}

/// Plans a pass over `segments`, which are ascending with the active one last. Everything before `compacted_end` was
/// already compared with older records. `None` if there is nothing to do or not enough yet.
///
/// Only sealed segments that are completely committed and old enough are rewritten. A pass reads and writes all of
/// them. So it starts only when a large part is new, or when a new record has waited long enough.
pub(crate) fn plan(
    segments: &[SegmentFacts],
    options: &CompactionOptions,
    compacted_end: Offset,
    now: Timestamp,
    high_watermark: Offset,
) -> Option<Plan> {
    let ready = ready(segments, options, now, high_watermark);
    let segment_count = ready.len();
    let clean_count = ready.partition_point(|segment| segment.end <= compacted_end);
    let dirty = ready.get(clean_count..).filter(|dirty| !dirty.is_empty())?;

    let bytes = |segments: &[SegmentFacts]| segments.iter().map(|segment| u128::from(segment.bytes)).sum::<u128>();
    let is_much = bytes(dirty) * 100 >= bytes(ready) * u128::from(options.dirty_percent_min);
    let oldest = dirty.iter().find_map(|segment| segment.times).map(|(first, _)| first);
    let is_overdue = options.lag_max.zip(oldest).is_some_and(|(lag, oldest)| now.since(oldest) >= lag);
    (is_much || is_overdue).then_some(Plan { segment_count, dirty_from: compacted_end })
}

/// The oldest segments, as far as they may be rewritten.
pub(crate) fn ready<'a>(
    segments: &'a [SegmentFacts],
    options: &CompactionOptions,
    now: Timestamp,
    high_watermark: Offset,
) -> &'a [SegmentFacts] {
    let sealed = segments.split_last().map_or(segments, |(_, sealed)| sealed);
    let is_ready = |segment: &&SegmentFacts| {
        segment.end <= high_watermark && segment.times.is_none_or(|(_, newest)| now.since(newest) >= options.lag_min)
    };
    sealed.split_at(sealed.iter().take_while(is_ready).count()).0
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn at(secs: u64) -> Timestamp {
        Timestamp::EPOCH.plus(Duration::from_secs(secs))
    }

    /// Ten segments of 100 bytes and 10 records each. Segment `n` covers the time from second `n` to second `n + 1`.
    fn segments() -> Vec<SegmentFacts> {
        (0..10)
            .map(|n| SegmentFacts { end: Offset::new((n + 1) * 10), bytes: 100, times: Some((at(n), at(n + 1))) })
            .collect()
    }

    #[track_caller]
    fn check(options: CompactionOptions, compacted_end: u64, now: u64, high_watermark: u64, expected: Option<usize>) {
        let found = plan(&segments(), &options, Offset::new(compacted_end), at(now), Offset::new(high_watermark));
        let dirty_from = Offset::new(compacted_end);
        assert_eq!(found, expected.map(|segment_count| Plan { segment_count, dirty_from }));
    }

    #[test]
    fn only_sealed_and_committed_segments_are_compacted() {
        let options = CompactionOptions::default();
        check(options, 0, 10, 100, Some(9));
        check(options, 0, 10, 45, Some(4));
        check(options, 0, 10, 9, None);
        assert_eq!(plan(&segments()[..1], &options, Offset::ZERO, at(99), Offset::MAX), None);
        assert_eq!(plan(&[], &options, Offset::ZERO, at(99), Offset::MAX), None);
    }

    #[test]
    fn young_records_stay() {
        let options = CompactionOptions { lag_min: Duration::from_secs(5), ..CompactionOptions::default() };
        check(options, 0, 10, 100, Some(5));
        check(options, 0, 5, 100, None);
    }

    #[test]
    fn a_pass_is_worth_it_when_half_is_new_or_something_waited_for_long() {
        let options = CompactionOptions::default();
        check(options, 90, 10, 100, None);
        check(options, 50, 10, 100, None);
        check(options, 40, 10, 100, Some(9));
        let patient = CompactionOptions { lag_max: Some(Duration::from_secs(8)), ..options };
        check(patient, 50, 12, 100, None);
        check(patient, 50, 13, 100, Some(9));
        check(patient, 90, 99, 100, None);
    }
}
