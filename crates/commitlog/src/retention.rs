//! Decides how much of the beginning of a log retention may remove.

use std::time::Duration;

use liftbridge_types::{Offset, Timestamp};

use crate::options::{LimitRule, RemovalRules, RetentionLimits};

/// With segments of a quarter of the limit, removing one leaves three quarters.
const SEGMENTS_PER_LIMIT: u64 = 4;
const SEGMENTS_PER_DOUBLING: usize = 32;

/// The facts about a segment that the decision needs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SegmentFacts {
    /// The offset after its last record, whether that is readable or lost.
    pub(crate) end: Offset,
    /// Bytes of the batches in the segment.
    pub(crate) bytes: u64,
    /// Number of records in the segment.
    pub(crate) record_count: u64,
    /// Time of the newest record. `None` if it is unknown or the segment has no records.
    pub(crate) newest_time: Option<Timestamp>,
    /// Whether the segment has lost records. If so, a missing `newest_time` means that their age is unknown.
    pub(crate) is_damaged: bool,
}

/// How many of the oldest segments to remove. `segments` is ascending, and the last one is active. A segment is
/// removed if it is beyond any of the limits. The active segment always stays, and so does every segment with a
/// record at or above `high_watermark`.
pub(crate) fn releasable(
    segments: &[SegmentFacts],
    limits: &RetentionLimits,
    rules: &RemovalRules,
    now: Timestamp,
    high_watermark: Offset,
) -> usize {
    let Some((_, sealed)) = segments.split_last() else { return 0 };
    let committed = sealed.iter().take_while(|segment| segment.end <= high_watermark).count();
    let by_age = limits.age.map_or(0, |age| beyond_age(sealed, age, now));
    let by_bytes = limits.bytes.map_or(0, |limit| beyond_sum(segments, limit, rules.bytes, |it| it.bytes));
    let by_messages =
        limits.messages.map_or(0, |limit| beyond_sum(segments, limit, rules.messages, |it| it.record_count));
    by_age.max(by_bytes).max(by_messages).min(committed)
}

/// Counts the leading segments whose newest record is older than `age`. A segment without records is removed with
/// them. If a segment has lost its newest records, their age is unknown. It then stays until the next segment with a
/// known time is removed, so it can still be repaired until then.
fn beyond_age(sealed: &[SegmentFacts], age: Duration, now: Timestamp) -> usize {
    let is_due = |segment: &&SegmentFacts| segment.newest_time.is_none_or(|newest| now.since(newest) > age);
    let due: Vec<&SegmentFacts> = sealed.iter().take_while(is_due).collect();
    let dated_count = due.iter().rposition(|segment| segment.newest_time.is_some()).map_or(0, |last| last + 1);
    dated_count + due.iter().skip(dated_count).take_while(|segment| !segment.is_damaged).count()
}

/// Counts the leading segments that go because of `limit`.
fn beyond_sum(segments: &[SegmentFacts], limit: u64, rule: LimitRule, measure: impl Fn(&SegmentFacts) -> u64) -> usize {
    let kept_min = match rule {
        LimitRule::WholeSegments => 0,
        LimitRule::AtMost => limit - limit / SEGMENTS_PER_LIMIT,
        LimitRule::AtLeast => limit,
    };
    let mut rest = segments.iter().map(&measure).fold(0, u64::saturating_add);
    let removed = segments.iter().take_while(|segment| {
        let is_beyond = rest > limit;
        rest = rest.saturating_sub(measure(segment));
        is_beyond && rest >= kept_min
    });
    removed.count()
}

/// The size at which a segment is rolled under [`LimitRule::AtMost`], so that whole segments can go.
///
/// The size doubles while segments pile up. Otherwise a small limit and a fast publisher would leave tens of thousands
/// of files between two cleanings.
pub(crate) fn share_of_limit(limit: u64, segment_count: usize) -> u64 {
    let doublings = u32::try_from(segment_count / SEGMENTS_PER_DOUBLING).unwrap_or(u32::MAX);
    (limit / SEGMENTS_PER_LIMIT).max(1).saturating_mul(2_u64.saturating_pow(doublings))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Ten segments of 100 bytes and 10 records each. The newest record of segment `n` has the time `n` seconds.
    fn segments() -> Vec<SegmentFacts> {
        (0..10)
            .map(|n| SegmentFacts {
                end: Offset::new((n + 1) * 10),
                bytes: 100,
                record_count: 10,
                newest_time: Some(Timestamp::EPOCH.plus(Duration::from_secs(n))),
                is_damaged: false,
            })
            .collect()
    }

    #[track_caller]
    fn check(limits: RetentionLimits, now_secs: u64, high_watermark: u64, expected: usize) {
        let now = Timestamp::EPOCH.plus(Duration::from_secs(now_secs));
        assert_eq!(
            releasable(&segments(), &limits, &RemovalRules::default(), now, Offset::new(high_watermark)),
            expected
        );
    }

    #[test]
    fn nothing_goes_without_limits() {
        check(RetentionLimits::default(), 1_000_000, 100, 0);
    }

    #[test]
    fn the_oldest_go_until_the_rest_is_within_every_limit() {
        let none = RetentionLimits::default();
        check(RetentionLimits { bytes: Some(1000), ..none }, 0, 100, 0);
        check(RetentionLimits { bytes: Some(999), ..none }, 0, 100, 1);
        check(RetentionLimits { bytes: Some(350), ..none }, 0, 100, 7);
        check(RetentionLimits { messages: Some(25), ..none }, 0, 100, 8);
        check(RetentionLimits { age: Some(Duration::from_secs(5)), ..none }, 10, 100, 5);
        check(RetentionLimits { bytes: Some(350), messages: Some(25), age: Some(Duration::from_secs(5)) }, 10, 100, 8);
    }

    #[test]
    fn a_lost_segment_is_no_older_than_the_next_one() {
        let limits = RetentionLimits { age: Some(Duration::from_secs(5)), ..RetentionLimits::default() };
        let check = |empty: &[usize], damaged: &[usize], now_secs: u64, expected: usize| {
            let mut segments = segments();
            empty.iter().for_each(|n| segments[*n].newest_time = None);
            damaged.iter().for_each(|n| segments[*n].is_damaged = true);
            let now = Timestamp::EPOCH.plus(Duration::from_secs(now_secs));
            assert_eq!(
                releasable(&segments, &limits, &RemovalRules::default(), now, Offset::MAX),
                expected,
                "{empty:?} {damaged:?}"
            );
        };
        check(&[0, 1], &[], 0, 2);
        check(&[0, 1], &[0], 0, 0);
        check(&[0, 1], &[1], 0, 1);
        check(&[0, 1], &[0, 1], 8, 3);
        check(&[], &[0, 1], 8, 3);
    }

    #[test]
    fn the_active_segment_always_stays() {
        let all = RetentionLimits { bytes: Some(0), messages: Some(0), age: Some(Duration::ZERO) };
        check(all, 1_000_000, 100, 9);
        assert_eq!(releasable(&[], &all, &RemovalRules::default(), Timestamp::MAX, Offset::MAX), 0);
    }

    #[test]
    fn segments_that_are_not_committed_stay() {
        let all = RetentionLimits { bytes: Some(0), ..RetentionLimits::default() };
        check(all, 0, 45, 4);
        check(all, 0, 0, 0);
    }
}
