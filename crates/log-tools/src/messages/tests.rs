use std::time::Duration;

use liftbridge_commitlog::scan::log_files;
use liftbridge_commitlog::{BatchBuilder, CommitLog, LogOptions};
use liftbridge_types::LeaderEpoch;

use super::*;
use crate::opening::storage;
use crate::testing::Busy;

static NO_KEYS: KeySources = KeySources { variable: None, file: None, stored_as: None };

/// The real time, because a log is also judged by the times of its files.
fn now() -> Timestamp {
    Timestamp::EPOCH.plus(std::time::UNIX_EPOCH.elapsed().unwrap())
}

fn messages(directory: &Path, selection: Selection) -> Messages<'_> {
    OpenedLog::open(directory, &NO_KEYS).unwrap().messages(selection, now()).unwrap()
}

#[track_caller]
fn next_offset(messages: &mut Messages<'_>) -> Option<u64> {
    messages.next_record(|damage| panic!("{damage}")).unwrap().map(|record| record.offset.get())
}

#[test]
fn an_export_goes_on_in_the_files_that_a_server_puts_in_the_place_of_others() {
    for compacted_after in 0..40 {
        let mut busy = Busy::new();
        let directory = busy.path().to_owned();
        let mut messages = messages(&directory, Selection::default());
        let mut seen = Vec::new();
        loop {
            if seen.len() == compacted_after {
                busy.compact();
            }
            let Some(offset) = next_offset(&mut messages) else { break };
            seen.push(offset);
        }
        Busy::check(&seen);
    }
}

#[test]
fn an_export_tells_that_the_oldest_file_is_gone() {
    let busy = Busy::new();
    let files = log_files(&*storage(busy.path()).unwrap()).unwrap();
    std::fs::remove_file(busy.path().join(&files[0].name)).unwrap();
    let mut damaged_count = 0;
    let first = messages(busy.path(), Selection::default()).next_record(|_| damaged_count += 1).unwrap();
    assert_eq!((first.unwrap().offset, damaged_count), (files[1].base, 1));
}

#[test]
fn a_time_means_what_it_does_to_a_subscription_after_a_clock_was_wrong() {
    let directory = tempfile::tempdir().unwrap();
    let (mut log, _) = CommitLog::open(storage(directory.path()).unwrap(), LogOptions::default()).unwrap();
    let (now, hour) = (now(), Duration::from_secs(3600));
    // The clock was ten years ahead when the second message was stored, three hours ago.
    let times = [now.minus(hour * 4), now.plus(hour * 24 * 3650), now.minus(hour * 2), now.minus(hour)];
    for time in times {
        let mut builder = BatchBuilder::new();
        builder.push(None, b"value", &[]).unwrap();
        log.append(&mut builder, LeaderEpoch::new(1), time).unwrap();
    }
    log.sync().unwrap();
    let ago = |minutes| Some(Point::Time(now.minus(Duration::from_mins(minutes))));
    let exported = |from, to| {
        let mut messages = messages(directory.path(), Selection { from, to, ..Selection::default() });
        Vec::from_iter(std::iter::from_fn(|| next_offset(&mut messages)))
    };
    assert_eq!(exported(ago(90), None), [3]);
    assert_eq!(exported(None, ago(90)), [0, 1, 2]);
    assert_eq!(exported(None, ago(300)), [0; 0]);
    assert_eq!(exported(ago(30), ago(90)), [0; 0]);
}
