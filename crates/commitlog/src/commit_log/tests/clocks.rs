//! Tests of logs that were written while a clock was wrong.

use super::*;
use crate::error::TimeLookupError;
use crate::options::{CompactionOptions, RetentionLimits};

const YEAR: u64 = 365 * 24 * 3600;

/// A time `secs` seconds after a certain day in 2025.
const fn at(secs: u64) -> Timestamp {
    Timestamp::from_nanos((56 * YEAR + secs).cast_signed() * 1_000_000_000)
}

fn append(log: &mut CommitLog, now: Timestamp, value: &str) -> Timestamp {
    append_with(log, now, None, value, &[])
}

fn append_with(log: &mut CommitLog, now: Timestamp, key: Option<&[u8]>, value: &str, headers: &[Header]) -> Timestamp {
    let mut builder = BatchBuilder::new();
    builder.push(key, value.as_bytes(), headers).unwrap();
    log.append(&mut builder, LeaderEpoch::new(1), now).unwrap().time
}

fn kept_for(secs: u64) -> LogOptions {
    let age = Some(Duration::from_secs(secs));
    let retention = RetentionLimits { age, ..RetentionLimits::default() };
    LogOptions { segment_age_max: age, retention, ..LogOptions::default() }
}

/// Cleans the log as a server does, and returns the new log start.
fn clean(log: &mut CommitLog, now: Timestamp) -> u64 {
    let end = log.log_end();
    log.clean(now, end).unwrap();
    log.park(end).unwrap();
    log.log_start().get()
}

#[test]
fn messages_get_right_times_again_after_a_clock_was_ahead() {
    let mut log = open(&memory(), LogOptions::default());
    append(&mut log, at(0), "right");
    append(&mut log, at(10 * YEAR), "ahead");
    assert_eq!(append(&mut log, at(5), "right again"), at(5));
    assert_eq!(log.note_time_ahead(at(5)), None);
    assert_eq!(append(&mut log, at(4), "a bit back"), at(5).plus(Duration::from_nanos(1)));
    assert_eq!(read(&log.view(), 0, 9, 1000).len(), 4);
}

#[test]
fn clocks_that_differ_a_little_set_nothing_back() {
    let mut log = open(&memory(), LogOptions::default());
    append(&mut log, at(60), "a");
    assert_eq!(append(&mut log, at(0), "b"), at(60).plus(Duration::from_nanos(1)));
    assert_eq!(log.shared.segments().len(), 1);
}

#[test]
fn a_record_stored_ahead_of_the_clock_is_removed_in_time() {
    let storage = memory();
    let mut log = open(&storage, kept_for(100));
    append(&mut log, at(10 * YEAR), "ahead");
    append(&mut log, at(10), "right");
    assert_eq!(clean(&mut log, at(100)), 0);
    assert_eq!(clean(&mut log, at(111)), 2, "and the newest file was closed in time");
}

#[test]
fn an_idle_log_ahead_of_the_clock_grows_old_from_when_that_was_noticed_on() {
    let storage = memory();
    let mut log = open(&storage, kept_for(100));
    append(&mut log, at(10 * YEAR), "a");
    append(&mut log, at(10 * YEAR), "b");
    assert_eq!(clean(&mut log, at(0)), 0);
    drop(log);
    let mut log = open(&storage, kept_for(100));
    assert_eq!(clean(&mut log, at(50)), 0, "that was noticed before the restart");
    assert_eq!(clean(&mut log, at(99)), 0);
    drop(log);
    let mut log = open(&storage, kept_for(100));
    assert_eq!(clean(&mut log, at(101)), 2);
    assert_eq!(append(&mut log, at(102), "c"), at(102));
}

#[test]
fn messages_of_a_clock_that_was_behind_stay_as_long_as_the_next_one() {
    let storage = memory();
    let mut log = open(&storage, kept_for(100));
    append(&mut log, at(YEAR), "right");
    append(&mut log, at(0), "behind");
    append(&mut log, at(YEAR + 10), "right again");
    for secs in [100, 105, 110] {
        assert_eq!(clean(&mut log, at(YEAR + secs)), 0, "after {secs} s");
        drop(log);
        log = open(&storage, kept_for(100));
    }
    assert_eq!(clean(&mut log, at(YEAR + 111)), 3);
}

/// Clocks that are behind: one that was not set after the start, one that shows local time as UTC, and one whose time
/// looks plausible.
const BEHIND: [Timestamp; 3] = [Timestamp::EPOCH, at(YEAR - 5 * 3600), at(0)];

#[test]
fn records_stamped_by_a_clock_that_is_behind_do_not_go_when_the_clock_is_set() {
    for behind in BEHIND {
        let storage = memory();
        let mut log = open(&storage, kept_for(100));
        append(&mut log, at(YEAR), "right");
        assert_eq!(clean(&mut log, behind), 0);
        append(&mut log, behind, "behind");
        assert_eq!(clean(&mut log, behind.plus(Duration::from_secs(1))), 0);
        drop(log);
        let mut log = open(&storage, kept_for(100));
        assert_eq!(clean(&mut log, at(YEAR + 50)), 0, "from {behind}");
        assert_eq!(clean(&mut log, at(YEAR + 100)), 0, "from {behind}");
        drop(log);
        let mut log = open(&storage, kept_for(100));
        assert_eq!(clean(&mut log, at(YEAR + 151)), 2, "from {behind}: it is old enough, though nothing came next");
    }
}

#[test]
fn the_first_messages_of_a_log_do_not_go_when_the_clock_is_set() {
    let mut log = open(&memory(), kept_for(100));
    append(&mut log, Timestamp::EPOCH.plus(Duration::from_secs(30)), "before the clock was set");
    assert_eq!(clean(&mut log, at(0)), 0);
    assert_eq!(clean(&mut log, at(100)), 0);
    assert_eq!(clean(&mut log, at(101)), 1);
}

#[test]
fn times_to_live_do_not_end_when_a_clock_is_set_that_was_behind() {
    for behind in BEHIND {
        let compaction = Some(CompactionOptions { lag_min: Duration::ZERO, ..CompactionOptions::default() });
        let mut log = open(&memory(), LogOptions { compaction, segment_bytes_max: 1, ..LogOptions::default() });
        append(&mut log, at(YEAR), "right");
        append_with(&mut log, behind, None, "behind", &good_for("3600"));
        append(&mut log, at(YEAR + 10), "right again");
        append(&mut log, at(YEAR + 11), "newest");
        assert!(!has_expired(&log, 1, at(YEAR + 3599)), "from {behind}");
        assert!(has_expired(&log, 1, at(YEAR + 3610)), "from {behind}");
        compact(&mut log, at(YEAR + 3599));
        assert_eq!(read(&log.view(), 0, 9, 1000).len(), 4, "from {behind}");
    }
}

/// Appends records with these times and checks the offset found for each time.
#[test]
fn readers_by_time_find_what_a_clock_stamped_that_was_behind() {
    let mut log = open(&memory(), LogOptions::default());
    for secs in [YEAR, YEAR + 10, 0, YEAR + 20, YEAR + 30] {
        append(&mut log, at(secs), "x");
    }
    let (view, end) = (log.view(), log.log_end());
    for (secs, first, last) in [(0, 0, 0), (5, 1, 0), (11, 2, 1), (19, 2, 1), (20, 2, 3), (21, 4, 3), (30, 4, 4)] {
        let found = view.first_at_or_after_by_clock(at(YEAR + secs), end, at(YEAR + 35)).unwrap();
        assert_eq!(found, Some(Offset::new(first)..Offset::new(first + 1)), "from {secs}");
        let found = view.last_at_or_before_by_clock(at(YEAR + secs), end, at(YEAR + 35)).unwrap();
        assert_eq!(found, Offset::new(last)..Offset::new(last + 1), "to {secs}");
    }
    let earlier = view.last_at_or_before_by_clock(at(YEAR - 1), end, at(YEAR + 35));
    assert!(matches!(earlier, Err(TimeLookupError::BeforeBeginning)), "{earlier:?}");
}

#[test]
fn a_follower_stores_times_that_go_back() {
    let mut leader = open(&memory(), LogOptions::default());
    for now in [at(0), at(10 * YEAR), at(5), at(6)] {
        append(&mut leader, now, "x");
    }
    let batches = leader.view().reader(Offset::ZERO).read(Offset::MAX, 1 << 20).unwrap();
    let mut bytes: Vec<u8> = batches.iter().flat_map(|batch| batch.bytes().to_vec()).collect();
    if batches.len() < 4 {
        let rest =
            leader.view().reader(batches.last().unwrap().header().end_offset()).read(Offset::MAX, 1 << 20).unwrap();
        rest.iter().for_each(|batch| bytes.extend(batch.bytes().iter()));
    }
    let storage = memory();
    let mut follower = open(&storage, kept_for(100));
    assert_eq!(follower.append_batches(&bytes.into()).unwrap().offsets, Offset::ZERO..Offset::new(4));
    follower.park(Offset::new(4)).unwrap();
    drop(follower);
    let (mut follower, report) = CommitLog::open(storage, kept_for(100)).unwrap();
    assert!(report.clean && report.rebuilt.is_empty(), "{report:?}");
    assert_eq!(follower.newest_time(), Some(at(6)));
    assert_eq!(clean(&mut follower, at(107)), 4);
}

/// Records at seconds 0 and 10, then one with a time ten years ahead, then at seconds 20 and 30.
#[test]
fn readers_by_time_pass_over_times_ahead_of_the_clock() {
    let storage = memory();
    let mut log = open(&storage, LogOptions::default());
    for secs in [0, 10, 10 * YEAR, 20, 30] {
        append(&mut log, at(secs), "x");
    }
    log.park(Offset::new(5)).unwrap();
    drop(log);
    let log = open(&storage, LogOptions::default());
    let (view, end) = (log.view(), log.log_end());
    let check = |secs: u64, first: Option<u64>, last: u64| {
        let found = view.first_at_or_after_by_clock(at(secs), end, at(35)).unwrap();
        assert_eq!(found.map(|offsets| offsets.start.get()), first, "from {secs}");
        let found = view.last_at_or_before_by_clock(at(secs), end, at(35)).unwrap();
        assert_eq!(found.end.get() - 1, last, "to {secs}");
    };
    check(0, Some(0), 0);
    check(5, Some(1), 0);
    // The record with the time ahead was stored before second 20.
    check(11, Some(2), 1);
    check(20, Some(2), 3);
    check(21, Some(4), 3);
    check(35, None, 4);
    check(5 * YEAR, Some(2), 4);
    let found = view.last_at_or_before_by_clock(at(20), Offset::new(2), at(35)).unwrap();
    assert_eq!(found, Offset::new(1)..Offset::new(2));
}

#[test]
fn readers_by_time_pass_over_what_was_there_before_it_was_noticed() {
    let mut log = open(&memory(), LogOptions::default());
    append(&mut log, at(10 * YEAR), "ahead");
    assert_eq!(log.note_time_ahead(at(0)), Some(at(10 * YEAR)));
    assert_eq!(log.note_time_ahead(at(1)), None, "that is known");
    append(&mut log, at(20), "right");
    let view = log.view();
    for (secs, first) in [(0, 0), (1, 1), (20, 1)] {
        let found = view.first_at_or_after_by_clock(at(secs), Offset::new(2), at(30)).unwrap();
        assert_eq!(found.map(|offsets| offsets.start), Some(Offset::new(first)));
    }
}

fn good_for(secs: &'static str) -> [Header; 1] {
    [Header { name: "Liftbridge-TTL".into(), value: secs.as_bytes().into() }]
}

#[test]
fn times_to_live_end_though_a_clock_was_ahead() {
    let mut log = open(&memory(), LogOptions::default());
    append_with(&mut log, at(10 * YEAR), None, "ahead", &good_for("10"));
    append_with(&mut log, at(5), None, "right", &good_for("10"));
    for offset in [0, 1] {
        assert!(!has_expired(&log, offset, at(14)));
        assert!(has_expired(&log, offset, at(15)));
    }
}

fn has_expired(log: &CommitLog, offset: u64, now: Timestamp) -> bool {
    let view = log.view();
    let batch = view.reader(Offset::new(offset)).read(Offset::MAX, 1).unwrap().remove(0);
    let record = batch.records().map(Result::unwrap).find(|record| record.offset == Offset::new(offset)).unwrap();
    view.has_expired(&record, now)
}

#[test]
fn compaction_goes_by_the_age_of_messages_ahead_of_the_clock() {
    let lag_min = Duration::from_secs(100);
    let compaction = Some(CompactionOptions { lag_min, ..CompactionOptions::default() });
    let mut log = open(&memory(), LogOptions { compaction, segment_bytes_max: 1, ..LogOptions::default() });
    append_with(&mut log, at(10 * YEAR), Some(b"key"), "ahead", &[]);
    append_with(&mut log, at(0), None, "good for a while", &good_for("10"));
    append_with(&mut log, at(1), Some(b"key"), "new", &[]);
    append_with(&mut log, at(2), None, "newest", &[]);
    log.sync().unwrap();
    assert!(log.begin_compaction(at(99), Offset::new(4)).is_none());
    compact(&mut log, at(101));
    assert_eq!(read(&log.view(), 0, 9, 1000), [(2, "new".to_owned()), (3, "newest".to_owned())]);
}

fn compact(log: &mut CommitLog, now: Timestamp) {
    log.sync().unwrap();
    let mut pass = log.begin_compaction(now, log.log_end()).unwrap();
    loop {
        pass.run(|_| std::ops::ControlFlow::Continue(())).unwrap();
        if !log.take_compacted(&mut pass).unwrap() {
            break;
        }
    }
}
