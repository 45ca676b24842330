use std::sync::Arc;
use std::thread;
use std::time::Duration;

use liftbridge_types::{Offset, Timestamp};

use super::*;
use crate::options::{CompactionOptions, LogOptions, RetentionLimits};

/// A timeout longer than any of these tests takes, unless a thread is not woken.
const LONG: Duration = Duration::from_secs(60);

fn open(directory: &std::path::Path, options: LogOptions) -> GroupCommitLog {
    GroupCommitLog::open(directory, options).unwrap().0
}

#[test]
fn a_reader_waits_for_each_record_and_ends_when_the_log_is_closed() {
    let directory = tempfile::tempdir().unwrap();
    let log = Arc::new(open(directory.path(), LogOptions::default()));
    let reader = thread::spawn({
        let log = Arc::clone(&log);
        move || {
            let mut records = log.records(Offset::ZERO);
            let mut read = Vec::new();
            while log.wait_for(records.next_offset(), LONG) {
                read.extend((&mut records).map(|record| record.unwrap().value));
            }
            read
        }
    });
    let values: Vec<String> = (0..100).map(|n| n.to_string()).collect();
    for value in &values {
        log.append_record(None, value, Timestamp::EPOCH).unwrap();
    }
    log.close().unwrap();
    assert_eq!(reader.join().unwrap(), values);
    assert!(log.append_record(None, "late", Timestamp::EPOCH).is_err());
}

#[test]
fn waiting_ends_when_the_time_is_over() {
    let directory = tempfile::tempdir().unwrap();
    let log = open(directory.path(), LogOptions::default());
    assert!(!log.wait_for(Offset::ZERO, Duration::from_millis(1)));
    log.append_record(None, "value", Timestamp::EPOCH).unwrap();
    assert!(log.wait_for(Offset::ZERO, Duration::ZERO));
    assert!(!log.wait_for(Offset::new(1), Duration::ZERO));
}

#[test]
fn closing_while_threads_append_loses_nothing_that_was_acknowledged() {
    let directory = tempfile::tempdir().unwrap();
    let log = open(directory.path(), LogOptions::default());
    let acknowledged: u64 = thread::scope(|scope| {
        let is_appended = |n: &u64| log.append_record(None, n.to_string(), Timestamp::EPOCH).is_ok();
        let appenders: Vec<_> =
            (0..4).map(|_| scope.spawn(move || (0..).take_while(is_appended).count() as u64)).collect();
        assert!(log.wait_for(Offset::new(50), LONG));
        log.close().unwrap();
        appenders.into_iter().map(|appender| appender.join().unwrap()).sum()
    });
    let (log, report) = GroupCommitLog::open(directory.path(), LogOptions::default()).unwrap();
    assert!(report.clean, "{report:?}");
    assert_eq!(log.view().log_end(), Offset::new(acknowledged));
}

#[test]
fn a_shared_log_is_kept_small_by_its_own_functions() {
    let directory = tempfile::tempdir().unwrap();
    let retention = RetentionLimits { messages: Some(500), ..RetentionLimits::default() };
    let compaction = Some(CompactionOptions::default());
    let options = LogOptions { segment_bytes_max: 1000, retention, compaction, ..LogOptions::default() };
    let log = open(directory.path(), options);
    let keys = [b"a", b"b", b"c"];
    for n in 0..300 {
        log.append_record(Some(keys[n % 3]), n.to_string(), Timestamp::EPOCH).unwrap();
    }
    let totals = log.compact(Timestamp::EPOCH).unwrap();
    assert!(totals.records > 200, "{totals:?}");
    let read: Vec<_> = log.records(Offset::ZERO).map(|record| record.unwrap().offset.get()).collect();
    assert!(read.len() < 100 && read.ends_with(&[297, 298, 299]), "{read:?}");
    for _ in 0..1000 {
        log.append_record(None, "value", Timestamp::EPOCH).unwrap();
    }
    assert!(log.clean(Timestamp::EPOCH).unwrap() > 0);
    log.trim(Offset::new(1290)).unwrap();
    assert_eq!(log.view().log_start(), Offset::new(1290));
    assert!(log.get(Offset::new(1289)).unwrap().is_none());
    log.checkpoint().unwrap();
    drop(log);
    let (log, report) = GroupCommitLog::open(directory.path(), options).unwrap();
    assert!(report.clean, "{report:?}");
    assert_eq!(log.records(Offset::ZERO).count(), 10);
}
