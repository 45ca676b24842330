//! Tests of a log after its beginning was removed, at any offset.

use super::*;

/// Checks that readers find the same records at once and after reopening the log, with or without a clean close.
#[track_caller]
fn check_begins(log: &CommitLog, start: u64, end: u64) {
    let start_of_log = Offset::new(start);
    assert_eq!((log.log_start(), log.log_end()), (start_of_log, Offset::new(end)));
    let from_start = read(&log.view(), start, end, 1000);
    assert_eq!(from_start, numbered(start..end));
    let mut reader = log.view().reader(Offset::ZERO);
    let first = reader.read(Offset::MAX, 1).unwrap();
    assert!(first.first().is_none_or(|batch| batch.header().end_offset() > start_of_log), "begins at {start}");
    let down: Vec<u64> = read_reverse(&log.view(), end, 1000).into_iter().filter(|offset| *offset >= start).collect();
    assert_eq!(down, (start..end).rev().collect::<Vec<_>>());
}

#[test]
fn a_trimmed_log_begins_exactly_there_also_after_an_open() {
    for per_batch in [1, 3, 50] {
        for start in [0, 1, 37, 50, 99, 100] {
            let storage = memory();
            let mut log = open(&storage, small());
            fill(&mut log, 100, per_batch);
            log.trim(Offset::new(start), Offset::new(100)).unwrap();
            check_begins(&log, start, 100);
            log.trim(Offset::new(start / 2), Offset::new(100)).unwrap();
            check_begins(&log, start, 100);
            drop(log);
            let mut log = open(&storage, small());
            check_begins(&log, start, 100);
            fill(&mut log, 120, per_batch);
            log.park(Offset::new(120)).unwrap();
            drop(log);
            check_begins(&open(&storage, small()), start, 120);
        }
    }
}

#[test]
fn the_files_of_whole_segments_go_with_a_trim_and_all_of_them_when_nothing_stays() {
    let storage = memory();
    let mut log = open(&storage, small());
    fill(&mut log, 100, 1);
    let bytes_before = log.size_bytes();
    log.trim(Offset::new(50), Offset::new(100)).unwrap();
    assert!(log.size_bytes() < bytes_before * 6 / 10, "{} of {bytes_before} bytes", log.size_bytes());
    log.trim(Offset::new(100), Offset::new(100)).unwrap();
    log.remove_released().unwrap();
    assert_eq!(log.size_bytes(), 0);
    let logs = storage.list().unwrap().into_iter().filter(|file| file.name.ends_with(".log"));
    assert_eq!(logs.map(|file| file.bytes).collect::<Vec<_>>(), [0]);
}

#[test]
fn a_log_that_begins_inside_a_segment_is_reset_and_cut_like_any_other() {
    let storage = memory();
    let mut log = open(&storage, LogOptions::default());
    fill(&mut log, 10, 5);
    log.trim(Offset::new(7), Offset::new(10)).unwrap();
    log.truncate(Offset::new(9)).unwrap();
    check_begins(&log, 7, 9);
    log.reset(Offset::new(8)).unwrap();
    check_begins(&log, 8, 8);
    drop(log);
    check_begins(&open(&storage, LogOptions::default()), 8, 8);
}

#[test]
fn times_are_not_looked_up_among_what_was_trimmed() {
    let mut log = open(&memory(), LogOptions::default());
    fill(&mut log, 10, 10);
    log.trim(Offset::new(7), Offset::new(10)).unwrap();
    let view = log.view();
    let first = view.first_at_or_after(Timestamp::EPOCH, Offset::new(10)).unwrap();
    assert_eq!(first, Some(Offset::new(7)..Offset::new(8)));
    view.last_at_or_before(Timestamp::from_nanos(6), Offset::new(10)).unwrap_err();
}

#[test]
fn a_power_cut_during_a_trim_leaves_the_old_beginning_or_the_new_one() {
    for after in 0..40 {
        let volume = FaultyVolume::new(after);
        let storage = volume.directory("log");
        let mut log = open(&storage, small());
        fill(&mut log, 60, 3);
        log.park(Offset::new(60)).unwrap();
        volume.cut_power(Some(after));
        let done = log.trim(Offset::new(40), Offset::new(60)).is_ok();
        drop(log);
        volume.crash();
        let (log, report) = CommitLog::open(volume.directory("log"), small()).unwrap();
        let start = log.log_start().get();
        assert!(start == 40 || (start == 0 && !done), "after {after}: begins at {start}");
        assert_eq!(report.damaged, [], "after {after}");
        check_begins(&log, start, 60);
    }
}
