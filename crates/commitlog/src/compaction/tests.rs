mod expiring;
mod histories;
mod removals;
mod tombstones;

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use liftbridge_types::{Codec, Compression, Header, LeaderEpoch, Offset, TIME_TO_LIVE_HEADER, Timestamp};

use super::*;
use crate::batch::{Batch, BatchBuilder};
use crate::commit_log::CommitLog;
use crate::error::ReadError;
use crate::options::{CompactionOptions, LogOptions, RetentionLimits};
use crate::recovery::RecoveryReport;
use crate::scan::log_files;
use crate::storage::{FaultyVolume, MemoryVolume, Volume};
use crate::testing::{compact, compact_at};

/// About five records per segment.
fn options() -> LogOptions {
    let compaction = Some(CompactionOptions { dirty_percent_min: 0, ..CompactionOptions::default() });
    LogOptions { segment_bytes_max: 450, compaction, ..crate::testing::options() }
}

/// One record per segment.
fn one_by_one() -> LogOptions {
    LogOptions { segment_bytes_max: 1, ..options() }
}

fn open(volume: &FaultyVolume, options: LogOptions) -> (CommitLog, RecoveryReport) {
    CommitLog::open(volume.directory("log"), options).unwrap()
}

/// Appends one record whose value contains its offset and key.
fn append(log: &mut CommitLog, key: Option<&str>, epoch: u64) {
    let value = format!("{} {}", log.log_end(), key.unwrap_or_default());
    let mut builder = BatchBuilder::new();
    builder.push(key.map(str::as_bytes), value.as_bytes(), &[]).unwrap();
    log.append(&mut builder, LeaderEpoch::new(epoch), Timestamp::EPOCH).unwrap();
}

/// A log with one record for each key in `keys`. `-` = no key.
fn filled(volume: &FaultyVolume, options: LogOptions, keys: &str) -> CommitLog {
    let (mut log, _) = open(volume, options);
    for key in keys.split_whitespace() {
        append(&mut log, Some(key).filter(|key| *key != "-"), 1);
    }
    log.sync().unwrap();
    log
}

/// The offsets of the records that readers see. The remains of expired records have no value and are not included.
fn offsets_of(batches: &[Batch], from: Offset) -> Vec<u64> {
    let records = batches.iter().flat_map(Batch::records).map(Result::unwrap);
    let records = records.filter(|record| record.offset >= from && !record.value.is_empty());
    let check = |record: crate::record::Record| {
        let key = record.key.unwrap_or_default();
        let value = format!("{} {}", record.offset, std::str::from_utf8(&key).unwrap());
        assert_eq!(record.value, value, "a record is what it was");
        record.offset.get()
    };
    records.map(check).collect()
}

/// The offsets of the remaining records. Both readers must agree.
fn left(log: &CommitLog) -> Vec<u64> {
    let mut reader = log.view().reader(Offset::ZERO);
    let mut upward = Vec::new();
    while reader.next_offset() < log.log_end() {
        upward.extend(offsets_of(&reader.read(Offset::MAX, 100).unwrap(), Offset::ZERO));
    }
    let mut reader = log.view().reverse_reader(Offset::MAX);
    let mut downward = Vec::new();
    loop {
        let batches = reader.read(100).unwrap();
        if batches.is_empty() {
            break;
        }
        downward.extend(offsets_of(&batches, Offset::ZERO));
    }
    downward.sort_unstable();
    assert_eq!(upward, downward, "both readers agree");
    upward
}

fn files(volume: &FaultyVolume) -> Vec<String> {
    let mut names: Vec<String> = volume.directory("log").list().unwrap().into_iter().map(|file| file.name).collect();
    names.retain(|name| !name.ends_with(".index"));
    names.sort();
    names
}

/// Checks the remaining records after one pass, and again after reopening the log without scanning its files.
#[track_caller]
fn check(options: LogOptions, keys: &str, high_watermark: u64, expected: &[u64]) {
    let volume = FaultyVolume::new(1);
    let mut log = filled(&volume, options, keys);
    let (end, epochs) = (log.log_end(), log.leader_epochs());
    compact(&mut log, high_watermark).unwrap();
    assert_eq!(left(&log), expected);
    log.park(Offset::new(high_watermark)).unwrap();
    drop(log);
    volume.crash();
    let (log, report) = open(&volume, options);
    assert_eq!(report, RecoveryReport { clean: true, ..RecoveryReport::default() });
    assert_eq!((log.log_start(), log.log_end(), log.leader_epochs()), (Offset::ZERO, end, epochs));
    assert_eq!(left(&log), expected);
}

/// Of each key, only the newest committed record stays. Records without a key stay, too.
#[test]
fn the_newest_record_of_each_key_stays() {
    let keys = "foo bar foo foo bar baz baz qux foo baz";
    check(one_by_one(), keys, 10, &[4, 7, 8, 9]);
    check(one_by_one(), keys, 6, &[3, 4, 5, 6, 7, 8, 9]);
    check(one_by_one(), "- a - a -", 5, &[0, 2, 3, 4]);
    check(options(), "a a a a a a a a a a a a a a a a a a a a", 20, &[18, 19]);
    check(options(), "- - - - - - - - - - - - - - -", 15, &(0..15).collect::<Vec<_>>());
}

#[test]
fn records_that_compaction_removed_are_not_read_from_memory_either() {
    let volume = FaultyVolume::new(1);
    let mut log = filled(&volume, LogOptions { tail_bytes_max: 10_000, ..one_by_one() }, "a b a b c");
    assert_eq!(offsets_of(&log.view().read_tail(Offset::ZERO, Offset::MAX, 10_000).unwrap(), Offset::ZERO).len(), 5);
    compact(&mut log, 5).unwrap();
    assert_eq!(log.view().read_tail(Offset::ZERO, Offset::MAX, 10_000), None);
    let newest = log.view().read_tail(Offset::new(4), Offset::MAX, 10_000).unwrap();
    assert_eq!(offsets_of(&newest, Offset::ZERO), [4]);
}

#[test]
fn a_record_that_is_not_on_stable_storage_replaces_nothing() {
    let volume = FaultyVolume::new(1);
    let mut log = filled(&volume, one_by_one(), "a b");
    append(&mut log, Some("a"), 1);
    // Beginning a segment for this record made the one before durable, but not this record.
    assert_eq!(log.durable_end(), Offset::new(2));
    compact(&mut log, 3).unwrap();
    assert_eq!(left(&log), [0, 1, 2]);
}

#[test]
fn small_neighbours_become_one_segment_and_a_compacted_log_is_left_alone() {
    let volume = FaultyVolume::new(1);
    let options = one_by_one();
    let mut log = filled(&volume, options, "a b c a b c a b c d e f a b c");
    log.set_options(LogOptions { segment_bytes_max: 10_000, ..options });
    let totals = compact(&mut log, 15).unwrap();
    assert_eq!((totals.records, left(&log)), (9, vec![9, 10, 11, 12, 13, 14]));
    let logs = ["00000000000000000000.log", "00000000000000000014.log", "compacted-end", "leader-epochs"];
    assert_eq!(files(&volume), logs);
    assert!(compact(&mut log, 15).is_none(), "nothing is new");
    volume.directory("log").remove("compacted-end").unwrap();
    drop(log);
    let (mut log, _) = open(&volume, options);
    let before = files(&volume);
    assert_eq!(compact(&mut log, 15), Some(CompactionTotals::default()), "it only finds that out");
    assert_eq!(files(&volume).len(), before.len() + 1);
}

#[test]
fn with_more_keys_than_memory_a_pass_goes_on_where_the_last_one_ended() {
    let volume = FaultyVolume::new(1);
    // A pass starts when half of the log is new. What the first pass leaves to later ones is less than that in the
    // end.
    let compaction = CompactionOptions { dirty_percent_min: 50, keys_bytes_max: 100, ..CompactionOptions::default() };
    let options = LogOptions { compaction: Some(compaction), ..one_by_one() };
    let mut log = filled(&volume, options, "a b a b c d c d e f e f a c e x");
    let mut passes = 0;
    while compact(&mut log, 16).is_some() {
        passes += 1;
        assert!(passes < 20, "it comes to an end");
    }
    assert!(passes > 2, "{passes} passes");
    assert_eq!(left(&log), [3, 7, 11, 12, 13, 14, 15]);
}

/// Each second, one record is appended and one pass and one cleaning run. The first key has no second record and must
/// still be removed by its age.
#[test]
fn merged_records_are_removed_by_their_age_though_new_records_come_all_the_time() {
    let seconds = Duration::from_secs;
    let volume = FaultyVolume::new(1);
    let compaction =
        CompactionOptions { dirty_percent_min: 0, merged_age_max: Some(seconds(5)), ..CompactionOptions::default() };
    let retention = RetentionLimits { age: Some(seconds(20)), ..RetentionLimits::default() };
    let appending = LogOptions { retention, compaction: Some(compaction), ..one_by_one() };
    let (mut log, _) = open(&volume, appending);
    for second in 0..100 {
        let now = Timestamp::EPOCH.plus(seconds(second));
        let key = if second == 0 { "once".to_owned() } else { format!("{}", second % 7) };
        let mut builder = BatchBuilder::new();
        builder.push(Some(key.as_bytes()), format!("{second} {key}").as_bytes(), &[]).unwrap();
        log.append(&mut builder, LeaderEpoch::new(1), now).unwrap();
        let end = log.sync().unwrap();
        log.set_options(LogOptions { segment_bytes_max: 10_000, ..appending });
        compact_at(&mut log, now, end.get());
        log.clean(now, end).unwrap();
        log.remove_released().unwrap();
        log.set_options(appending);
        let age = second - left(&log)[0];
        assert!(age <= 20 + 5 + 1, "after {second} seconds something is left that is {age} seconds old");
        let files = log_files(&*volume.directory("log")).unwrap();
        assert!(files.len() < 10, "{files:?}");
    }
}

#[test]
fn readers_go_on_while_segments_are_exchanged_under_them() {
    let volume = FaultyVolume::new(1);
    let keys = "a b c d a b c d a b c d a b c d a b c d x y";
    for (read_before, merges) in (0..22).flat_map(|count| [(count, false), (count, true)]) {
        let mut log = filled(&volume, one_by_one(), keys);
        let mut upward = log.view().reader(Offset::ZERO);
        let mut downward = log.view().reverse_reader(Offset::MAX);
        let mut offsets = (Vec::new(), Vec::new());
        for _ in 0..read_before {
            offsets.0.extend(offsets_of(&upward.read(Offset::MAX, 1).unwrap(), Offset::ZERO));
            offsets.1.extend(offsets_of(&downward.read(1).unwrap(), Offset::ZERO));
        }
        log.set_options(LogOptions { segment_bytes_max: if merges { 10_000 } else { 1 }, ..options() });
        compact(&mut log, 22).unwrap();
        let from = upward.next_offset();
        while upward.next_offset() < log.log_end() {
            offsets.0.extend(offsets_of(&upward.read(Offset::MAX, 1).unwrap(), from));
        }
        let end = downward.end();
        loop {
            let batches = downward.read(1).unwrap();
            if batches.is_empty() {
                break;
            }
            offsets.1.extend(offsets_of(&batches, Offset::ZERO).into_iter().filter(|offset| *offset < end.get()));
        }
        let expected: Vec<u64> = (0..read_before).chain((16..22).filter(|offset| *offset >= read_before)).collect();
        assert_eq!(offsets.0, expected, "after {read_before}");
        let read_from = 22 - read_before;
        let expected: Vec<u64> =
            (read_from..22).rev().chain((16..22).rev().filter(|offset| *offset < read_from)).collect();
        assert_eq!(offsets.1, expected, "downward after {read_before}");
        log.mark_deleted();
        drop(log);
        volume.remove_directory("log").unwrap();
    }
}

/// The record at offset `n` was stored at `n` nanoseconds.
#[test]
fn a_time_leads_to_the_next_record_that_is_left() {
    let volume = FaultyVolume::new(1);
    for merges in [false, true] {
        let mut log = filled(&volume, options(), "x a b c d y a b c d a b c z c d a b c d a b c d e f g h");
        log.set_options(LogOptions { segment_bytes_max: if merges { 10_000 } else { 450 }, ..options() });
        compact(&mut log, 28).unwrap();
        let left = left(&log);
        for time in 0..30_u64 {
            let at = Timestamp::from_nanos(time.cast_signed());
            let first = log.view().first_at_or_after(at, Offset::MAX).unwrap().map(|offsets| offsets.start.get());
            assert_eq!(first, left.iter().copied().find(|offset| *offset >= time), "at or after {time}");
            let last = log.view().last_at_or_before(at, Offset::MAX).unwrap().start.get();
            assert_eq!(Some(last), left.iter().copied().rfind(|offset| *offset <= time), "at or before {time}");
        }
        log.mark_deleted();
        drop(log);
        volume.remove_directory("log").unwrap();
    }
}

#[test]
fn readers_on_other_threads_find_every_newest_record_and_no_damage() {
    let (mut log, _) = CommitLog::open(MemoryVolume::new().directory("log"), one_by_one()).unwrap();
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        for _ in 0..2 {
            let view = log.view();
            scope.spawn(|| {
                let view = view;
                while !is_over.load(Ordering::Relaxed) {
                    let (least, mut reader) = (view.log_end().get().min(7), view.reader(Offset::ZERO));
                    let mut keys = BTreeSet::new();
                    while reader.next_offset() < view.log_end() {
                        let records =
                            reader.read(Offset::MAX, 100).unwrap().into_iter().flat_map(|batch| batch.records());
                        keys.extend(records.map(|record| record.unwrap().key.unwrap()));
                    }
                    assert!(keys.len() as u64 >= least, "{keys:?} of {least}");
                    let mut reader = view.reverse_reader(Offset::MAX);
                    while !reader.read(100).unwrap().is_empty() {}
                }
            });
        }
        for round in 0..60_u64 {
            for key in ["a", "b", "c", "d", "e", "f", "g", "a", "b"] {
                append(&mut log, Some(key), 1);
            }
            log.set_options(LogOptions { segment_bytes_max: 1 + round % 3 * 300, ..options() });
            let end = log.sync().unwrap();
            compact(&mut log, end.get()).unwrap();
        }
        is_over.store(true, Ordering::Relaxed);
    });
}

#[test]
fn a_damaged_segment_is_left_as_it_is_and_its_neighbours_are_compacted() {
    let volume = FaultyVolume::new(1);
    let mut log = filled(&volume, options(), "a a a a a a a a a a a a a a a a a a a a a a a a a a a a a a");
    let files = log_files(&*volume.directory("log")).unwrap();
    let damaged = &files[2];
    volume.flip_bit(&format!("log/{}", damaged.name), 60, 3).unwrap();
    let totals = compact(&mut log, 30).unwrap();
    assert_eq!(totals.damaged_segments, 1);
    let mut reader = log.view().reader(Offset::ZERO);
    let (mut good, mut bad) = (Vec::new(), Vec::new());
    while reader.next_offset() < log.log_end() {
        match reader.read(Offset::MAX, 100) {
            Ok(batches) => good.extend(offsets_of(&batches, Offset::ZERO)),
            Err(ReadError::Damaged { offsets, .. }) => bad.push(offsets),
            Err(other) => panic!("{other}"),
        }
    }
    assert_eq!(bad, [damaged.base..damaged.base.next()]);
    let expected: Vec<u64> = (damaged.base.get() + 1..files[3].base.get()).chain([29]).collect();
    assert_eq!(good[..expected.len() - 1], expected[..expected.len() - 1]);
    assert_eq!(good.last(), expected.last());
}

#[test]
fn the_result_of_a_pass_over_segments_that_changed_meanwhile_is_thrown_away() {
    let volume = FaultyVolume::new(1);
    let retention = RetentionLimits { messages: Some(12), ..RetentionLimits::default() };
    let mut log = filled(&volume, LogOptions { retention, ..options() }, "a a a a a a a a a a a a a a a a a a a a");
    let mut compaction = log.begin_compaction(Timestamp::MAX, Offset::new(20)).unwrap();
    assert!(log.begin_compaction(Timestamp::MAX, Offset::new(20)).is_none(), "one is under way");
    compaction.run(|_| ControlFlow::Continue(())).unwrap();
    log.clean(Timestamp::MAX, Offset::new(20)).unwrap();
    let start = log.log_start();
    assert!(start > Offset::ZERO);
    assert!(log.take_compacted(&mut compaction).unwrap());
    assert_eq!((log.log_start(), left(&log)[0]), (start, start.get()));
    assert!(!files(&volume).iter().any(|name| name.ends_with(".tmp")));
}

#[test]
fn nothing_is_written_for_a_log_that_was_closed_or_cut() {
    let volume = FaultyVolume::new(1);
    let mut log = filled(&volume, options(), "a a a a a a a a a a a a a a a a a a a a");
    let mut compaction = log.begin_compaction(Timestamp::MAX, Offset::new(20)).unwrap();
    compaction.run(|_| ControlFlow::Continue(())).unwrap();
    log.truncate(Offset::new(18)).unwrap();
    assert!(!log.take_compacted(&mut compaction).unwrap());
    assert!(matches!(compaction.run(|_| ControlFlow::Continue(())), Err(CompactionError::Stopped)));
    drop(compaction);
    assert_eq!(left(&log), (0..18).collect::<Vec<_>>());

    let mut compaction = log.begin_compaction(Timestamp::MAX, Offset::new(18)).unwrap();
    log.mark_deleted();
    drop(log);
    volume.remove_directory("log").unwrap();
    assert!(matches!(compaction.run(|_| ControlFlow::Continue(())), Err(CompactionError::Stopped)));
    assert!(volume.directory("log").list().unwrap().is_empty());
}

#[test]
fn a_caller_ends_a_pass_whenever_it_likes() {
    let volume = FaultyVolume::new(1);
    let keys = "a a a a a a a a a a a a a a a a a a a a";
    let mut log = filled(&volume, options(), keys);
    for timeout in 0..30 {
        let mut compaction = log.begin_compaction(Timestamp::MAX, Offset::new(20)).unwrap();
        let mut batches = 0;
        let ended = compaction.run(|_| {
            batches += 1;
            if batches > timeout { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        if ended.is_ok() {
            return assert!(timeout > 20, "all is read once at least");
        }
        assert!(!files(&volume).iter().any(|name| name.ends_with(".tmp")), "after {timeout}");
    }
    panic!("it never comes to an end");
}

#[test]
fn a_full_disk_ends_a_pass_and_nothing_else() {
    let volume = FaultyVolume::new(1);
    let mut log = filled(&volume, options(), "a b a b a b a b a b a b a b a b a b a b");
    let mut compaction = log.begin_compaction(Timestamp::MAX, Offset::new(20)).unwrap();
    volume.limit_free_bytes(Some(50));
    let ended = compaction.run(|_| ControlFlow::Continue(()));
    assert!(matches!(ended, Err(CompactionError::Storage(error)) if error.is_disk_full()));
    drop(compaction);
    volume.limit_free_bytes(None);
    assert_eq!(left(&log), (0..20).collect::<Vec<_>>());
    compact(&mut log, 20).unwrap();
    assert_eq!(left(&log).last(), Some(&19));
}

#[test]
fn when_one_segment_has_no_room_for_its_copy_another_one_makes_some() {
    let volume = FaultyVolume::new(1);
    let mut log = filled(&volume, options(), "a b c d e f x x x x x a x");
    let mut compaction = log.begin_compaction(Timestamp::MAX, Offset::new(13)).unwrap();
    volume.limit_free_bytes(Some(300));
    let ended = loop {
        match compaction.run(|_| ControlFlow::Continue(())) {
            Ok(()) => assert!(log.take_compacted(&mut compaction).unwrap(), "the pass does not count as done"),
            Err(error) => break error,
        }
    };
    assert!(matches!(ended, CompactionError::Storage(error) if error.is_disk_full()));
    drop(compaction);
    assert_eq!(left(&log), [0, 1, 2, 3, 4, 5, 11, 12]);
    volume.limit_free_bytes(None);
    compact(&mut log, 13).unwrap();
    assert_eq!(left(&log), [1, 2, 3, 4, 5, 11, 12]);
}

/// Appends the leader's records after the follower's end, as a follower does. This end can lie inside a batch of the
/// leader.
fn follow(leader: &CommitLog, follower: &mut CommitLog) {
    let mut reader = leader.view().reader(follower.log_end());
    while follower.log_end() < leader.log_end() {
        for batch in reader.read(Offset::MAX, 200).unwrap() {
            let rest = batch.part(&(follower.log_end()..Offset::MAX)).unwrap().unwrap();
            follower.append_batches(rest.bytes()).unwrap();
        }
    }
    follower.sync().unwrap();
}

#[test]
fn a_follower_goes_on_in_a_compacted_log_from_wherever_it_is() {
    let volume = FaultyVolume::new(1);
    let keys = "a b c d a b c d a b c d a b c d a b c d x y";
    for had in 0..22 {
        let mut leader = filled(&volume, options(), keys);
        append(&mut leader, Some("a"), 2);
        leader.sync().unwrap();
        let (mut follower, _) = CommitLog::open(volume.directory("follower"), options()).unwrap();
        let mut reader = leader.view().reader(Offset::ZERO);
        while follower.log_end() < Offset::new(had) {
            for batch in reader.read(Offset::new(had), 1).unwrap() {
                follower.append_batches(batch.bytes()).unwrap();
            }
        }
        compact(&mut leader, 23).unwrap();
        follow(&leader, &mut follower);
        assert_eq!((follower.log_end(), follower.leader_epochs()), (leader.log_end(), leader.leader_epochs()));
        compact(&mut follower, 23).unwrap();
        let newest = |log: &CommitLog| left(log).into_iter().filter(|offset| *offset >= 17).collect::<Vec<_>>();
        assert_eq!(newest(&leader), newest(&follower), "had {had}");
        drop((leader, follower));
        for directory in ["log", "follower"] {
            volume.remove_directory(directory).unwrap();
        }
    }
}

#[test]
fn a_damaged_log_is_repaired_from_a_compacted_log_and_the_other_way_round() {
    let keys = "a b c d a b c d a b c d a b c d a b c d x y";
    for (number, compacts_damaged) in (0..20).flat_map(|number| [(number, false), (number, true)]) {
        let volume = FaultyVolume::new(number);
        let mut damaged = filled(&volume, options(), keys);
        let (mut good, _) = CommitLog::open(volume.directory("good"), options()).unwrap();
        follow(&damaged, &mut good);
        compact(if compacts_damaged { &mut damaged } else { &mut good }, 22).unwrap();
        let before = left(&damaged);

        // The first batch of one of the segments after compaction.
        let segments = log_files(&*volume.directory("log")).unwrap();
        let segment = &segments[usize::try_from(number).unwrap() % (segments.len() - 1)];
        volume.flip_bit(&format!("log/{}", segment.name), 46, 1).unwrap();
        let found = damaged.view().reader(segment.base).read(Offset::MAX, 1);
        let Err(ReadError::Damaged { offsets: mut missing, .. }) = found else { panic!("not damaged: {found:?}") };
        while !missing.is_empty() {
            let batches = good.view().reader(missing.start).read(missing.end, 100).unwrap();
            let bytes: Vec<_> = batches.iter().map(|batch| batch.bytes().clone()).collect();
            match damaged.repair(missing.clone(), &bytes).unwrap() {
                crate::Repair::Whole(whole) => missing.start = whole.end,
                crate::Repair::Wider(wider) => missing = wider,
            }
        }
        let after = left(&damaged);
        assert!(after.iter().all(|offset| before.contains(offset) || compacts_damaged), "{before:?}, {after:?}");
        assert!((16..22).all(|offset| after.contains(&offset)), "{before:?}, {after:?}");
    }
}
