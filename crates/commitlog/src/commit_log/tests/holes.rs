//! Tests of a log that has freed the part of a segment before its start.

use std::io::IoSlice;
use std::ops::ControlFlow;

use super::*;
use crate::commit_log::Repair;
use crate::journal::{Journal, JournalOptions};
use crate::options::{CompactionOptions, RemovalRules, RetentionLimits};
use crate::recovery::RecoveryReport;
use crate::scan::ScanItem;
use crate::testing::{append, append_synced, compact, options, survey};
use crate::{KeyRing, LogKeys, MasterKey, Rehearsal, Scrubbed, file_names, small_file};

const FIRST_LOG: &str = "00000000000000000000.log";
const FIRST_INDEX: &str = "00000000000000000000.index";

fn opened(storage: &Arc<dyn Storage>, options: LogOptions) -> (CommitLog, RecoveryReport) {
    let ring = KeyRing::new(vec![MasterKey::new("first", &[1; 32]).unwrap()]).unwrap();
    let keys = LogKeys { ring, place: "here".into() };
    let (mut log, report) = CommitLog::open_with_keys(Arc::clone(storage), options, Some(keys)).unwrap();
    log.set_removal_rules(RemovalRules { punches_holes: true, ..RemovalRules::default() });
    (log, report)
}

/// About 35 records per segment.
fn roomy() -> LogOptions {
    LogOptions { segment_bytes_max: 3500, ..options() }
}

fn one_segment() -> LogOptions {
    LogOptions { tail_bytes_max: 0, ..LogOptions::default() }
}

/// A log with the records `start..50`, of which the first segment has a hole.
fn holed(storage: &Arc<dyn Storage>, options: LogOptions, start: u64) -> CommitLog {
    let mut log = opened(storage, options).0;
    append_synced(&mut log, 50);
    log.trim(Offset::new(start), Offset::new(50)).unwrap();
    assert!(hole_bytes(storage) > 0);
    log
}

fn content(storage: &Arc<dyn Storage>, name: &str) -> Vec<u8> {
    small_file::read(&**storage, name, u64::MAX).unwrap().unwrap()
}

fn hole_bytes(storage: &Arc<dyn Storage>) -> u64 {
    content(storage, FIRST_LOG).iter().take_while(|byte| **byte == 0).count() as u64
}

/// Appends 4,000 records, which take over 350 KiB. Their epoch changes at 3,999.
fn append_many(log: &mut CommitLog) {
    (0..3999).for_each(|_| append(log, 1));
    append(log, 2);
    log.sync().unwrap();
}

/// Checks that readers and a scrub find exactly these records, and no damage.
#[track_caller]
fn check_has(log: &CommitLog, offsets: std::ops::Range<u64>) {
    assert_eq!(log.log_start().get()..log.log_end().get(), offsets);
    assert_eq!(survey(log), (offsets.collect(), vec![]));
    let scrubbed = log.view().scrub(log.log_end(), |scrubbed| {
        assert!(matches!(scrubbed, Scrubbed::File | Scrubbed::Bytes(_)), "{scrubbed:?}");
        ControlFlow::Continue(())
    });
    scrubbed.unwrap();
}

/// The damage that an offline tool finds in the files.
fn scanned_damage(rehearsal: &Rehearsal) -> Vec<Offset> {
    let mut damaged = Vec::new();
    for file in rehearsal.files() {
        let scanned = rehearsal.scan(file, |item| {
            if let ScanItem::Damaged { first, .. } = item {
                damaged.push(first);
            }
            true
        });
        scanned.unwrap();
    }
    damaged
}

#[test]
fn a_hole_is_no_damage_also_after_an_opening_that_rebuilds_files() {
    for encryption in [false, true] {
        for lost in [None, Some(FIRST_INDEX), Some(file_names::LEADER_EPOCHS)] {
            let storage = memory();
            let options = LogOptions { encryption, ..roomy() };
            let log = holed(&storage, options, 20);
            check_has(&log, 20..50);
            let size_bytes = log.size_bytes();
            let in_files: u64 = log.view().segments().iter().map(|segment| segment.bytes).sum();
            assert_eq!(size_bytes, in_files - hole_bytes(&storage));
            let epochs = log.leader_epochs();
            drop(log);
            lost.into_iter().for_each(|name| storage.remove(name).unwrap());

            for _ in 0..2 {
                let (mut log, report) = opened(&storage, options);
                assert_eq!((report.damaged, report.bytes_cut), (vec![], 0), "{lost:?}");
                check_has(&log, 20..50);
                log.clean(Timestamp::EPOCH, Offset::new(50)).unwrap();
                assert_eq!((log.size_bytes(), log.leader_epochs()), (size_bytes, epochs.clone()));
                let first = log.view().first_at_or_after(Timestamp::MIN, Offset::MAX).unwrap();
                assert_eq!(first, Some(Offset::new(20)..Offset::new(21)));
            }
        }
    }
}

#[test]
fn no_hole_is_punched_unless_the_rules_allow_it() {
    let storage = memory();
    let mut log = open(&storage, roomy());
    append_synced(&mut log, 50);
    log.trim(Offset::new(20), Offset::new(50)).unwrap();
    assert_eq!(hole_bytes(&storage), 0);
    drop(log);
    opened(&storage, roomy()).0.clean(Timestamp::EPOCH, Offset::new(50)).unwrap();
    assert!(hole_bytes(&storage) > 0, "the next cleaning makes up for it");
}

#[test]
fn the_batch_with_the_log_start_stays_whole() {
    let storage = memory();
    let mut log = opened(&storage, small()).0;
    fill(&mut log, 100, 10);
    log.trim(Offset::new(25), Offset::new(100)).unwrap();
    assert!(hole_bytes(&storage) > 0);
    assert_eq!(read(&log.view(), 0, 100, 1000), numbered(20..100));
}

#[test]
fn the_only_segment_is_sealed_for_a_large_hole_but_not_for_a_small_one() {
    let storage = memory();
    let mut log = opened(&storage, one_segment()).0;
    append_many(&mut log);
    log.trim(Offset::new(100), Offset::new(4000)).unwrap();
    assert_eq!((log.view().segments().len(), hole_bytes(&storage)), (1, 0));
    log.trim(Offset::new(3990), Offset::new(4000)).unwrap();
    assert_eq!(log.view().segments().len(), 2);
    assert!(hole_bytes(&storage) > 256 * 1024);
    append(&mut log, 2);
    drop(log);
    check_has(&opened(&storage, one_segment()).0, 3990..4001);
}

#[test]
fn a_full_disk_gets_a_hole_in_the_only_segment() {
    for encryption in [false, true] {
        let volume = FaultyVolume::new(1);
        let storage = volume.directory("log");
        let options = LogOptions { encryption, ..one_segment() };
        let mut log = opened(&storage, options).0;
        append_many(&mut log);
        volume.limit_free_bytes(Some(0));
        log.trim(Offset::new(3990), Offset::new(4000)).unwrap();
        assert!(hole_bytes(&storage) > 256 * 1024);
        check_has(&log, 3990..4000);

        // The holes of this volume give no room back by themselves.
        volume.limit_free_bytes(None);
        log.clean(Timestamp::EPOCH, Offset::new(4000)).unwrap();
        append(&mut log, 2);
        log.sync().unwrap();
        drop(log);
        volume.crash();
        let storage = volume.directory("log");
        let (log, report) = opened(&storage, options);
        assert_eq!((report.damaged, report.rebuilt), (vec![], vec![]));
        check_has(&log, 3990..4001);
        let newest = content(&storage, &file_names::log(Offset::new(4000)));
        assert_eq!(newest.windows(5).any(|bytes| bytes == b"value"), !encryption);
    }
}

#[test]
fn a_small_hole_waits_for_the_checkpoint_that_a_full_disk_has_refused() {
    let volume = FaultyVolume::new(1);
    let storage = volume.directory("log");
    let mut log = opened(&storage, roomy()).0;
    append_synced(&mut log, 50);
    log.checkpoint(Offset::new(50)).unwrap();
    volume.limit_free_bytes(Some(0));
    log.trim(Offset::new(20), Offset::new(50)).unwrap();
    assert_eq!(hole_bytes(&storage), 0);

    volume.limit_free_bytes(None);
    log.checkpoint(Offset::new(50)).unwrap();
    drop(log);
    let mut log = opened(&storage, roomy()).0;
    check_has(&log, 20..50);
    log.clean(Timestamp::EPOCH, Offset::new(50)).unwrap();
    assert!(hole_bytes(&storage) > 0);
}

#[test]
fn a_large_hole_does_not_grow_by_a_little_before_the_checkpoint() {
    let volume = FaultyVolume::new(1);
    let storage = volume.directory("log");
    let mut log = opened(&storage, one_segment()).0;
    append_synced(&mut log, 1000);
    log.roll().unwrap();
    log.trim(Offset::new(900), Offset::new(1000)).unwrap();
    let before = hole_bytes(&storage);
    assert!(before > 64 * 1024);

    volume.limit_free_bytes(Some(0));
    log.trim(Offset::new(903), Offset::new(1000)).unwrap();
    assert_eq!(hole_bytes(&storage), before);
}

/// The disk is full during a trim and has room after it. The power fails at each operation of that time.
#[test]
fn a_power_cut_on_a_full_disk_loses_no_record_after_the_new_start() {
    let template = memory();
    let mut log = opened(&template, one_segment()).0;
    append_many(&mut log);
    drop(log);
    let batches = content(&template, FIRST_LOG);
    for after in 0.. {
        let volume = FaultyVolume::new(after);
        let storage = volume.directory("log");
        storage.create(FIRST_LOG).unwrap().append(0, &mut [IoSlice::new(&batches)]).unwrap();
        let mut log = opened(&storage, one_segment()).0;
        volume.limit_free_bytes(Some(0));
        volume.cut_power(Some(after));
        let trimmed = log.trim(Offset::new(3990), Offset::new(4000));
        volume.limit_free_bytes(None);
        let is_done = trimmed.is_ok() && log.clean(Timestamp::EPOCH, Offset::new(4000)).is_ok();
        drop(log);
        volume.crash();

        let (mut log, report) = opened(&volume.directory("log"), one_segment());
        assert!(report.damaged.iter().all(|offsets| offsets.end.get() <= 3990), "after {after}: {report:?}");
        assert!(!is_done || log.log_start() == Offset::new(3990), "after {after}");
        assert_eq!(log.leader_epochs().last(), Some(&(LeaderEpoch::new(2), Offset::new(3999))), "after {after}");
        log.trim(Offset::new(3990), Offset::new(4000)).unwrap();
        assert_eq!(survey(&log), ((3990..4000).collect(), vec![]), "after {after}");
        if is_done {
            return assert!(after > 10, "the power was cut before");
        }
    }
}

#[test]
fn a_log_that_lacks_an_index_opens_on_a_full_disk() {
    let volume = FaultyVolume::new(1);
    let storage = volume.directory("log");
    drop(holed(&storage, roomy(), 20));
    storage.remove(FIRST_INDEX).unwrap();
    volume.limit_free_bytes(Some(0));
    check_has(&opened(&storage, roomy()).0, 20..50);
}

#[test]
fn a_power_cut_at_any_operation_leaves_the_old_start_without_a_hole_or_the_new_one() {
    for seed in 0..4 {
        for after in 0.. {
            let volume = FaultyVolume::new(1000 * seed + after);
            let mut log = opened(&volume.directory("log"), roomy()).0;
            append_synced(&mut log, 50);
            volume.cut_power(Some(after));
            let is_done = log.trim(Offset::new(30), Offset::new(50)).is_ok();
            drop(log);
            volume.crash();

            let storage = volume.directory("log");
            let compaction = Some(CompactionOptions::default());
            let (mut log, report) = opened(&storage, LogOptions { compaction, ..roomy() });
            assert_eq!((report.damaged, report.bytes_cut), (vec![], 0), "after {after}");
            let start = log.log_start().get();
            assert!(start == 30 || (start == 0 && !is_done), "after {after}: begins at {start}");
            check_has(&log, start..50);
            assert_eq!(scanned_damage(&Rehearsal::of(&storage).unwrap()), [], "after {after}");
            assert_eq!(compact(&mut log, 50).unwrap().damaged_segments, 0, "after {after}");
            check_has(&log, start..50);
            if is_done {
                assert!(after > 10, "the power was cut before");
                break;
            }
        }
    }
}

#[test]
fn readers_and_offline_tools_that_a_hole_overtakes_go_on_after_it() {
    let storage = memory();
    let mut log = opened(&storage, roomy()).0;
    append_synced(&mut log, 50);
    let mut forward = log.view().reader(Offset::ZERO);
    forward.read(Offset::MAX, 1).unwrap();
    let mut reverse = log.view().reverse_reader(Offset::new(10));
    reverse.read(1).unwrap();
    let rehearsal = Rehearsal::of(&storage).unwrap();
    log.trim(Offset::new(20), Offset::new(50)).unwrap();
    assert_eq!(forward.read(Offset::MAX, 1).unwrap()[0].header().base_offset, Offset::new(20));
    assert_eq!(reverse.read(1).unwrap(), []);
    assert_eq!(scanned_damage(&rehearsal), []);
}

#[test]
fn readers_on_other_threads_never_take_a_new_hole_for_damage() {
    let storage = memory();
    let mut log = opened(&storage, LogOptions { segment_bytes_max: 100_000, ..options() }).0;
    append_synced(&mut log, 1100);
    let view = log.view();
    std::thread::scope(|scope| {
        let trimming = scope.spawn(|| {
            (1..1000).for_each(|start| log.trim(Offset::new(start), Offset::new(1100)).unwrap());
        });
        while !trimming.is_finished() {
            assert_ne!(view.reader(Offset::ZERO).read(Offset::MAX, 1).unwrap(), []);
            view.reverse_reader(view.log_start().next()).read(1).unwrap();
        }
    });
}

#[test]
fn damage_right_after_a_hole_is_reported_and_repaired() {
    let volume = FaultyVolume::new(1);
    let storage = volume.directory("log");
    let mut log = holed(&storage, roomy(), 20);
    let good = log.view().reader(Offset::ZERO).read(Offset::MAX, 1).unwrap().remove(0).bytes().clone();
    volume.flip_bit(&format!("log/{FIRST_LOG}"), hole_bytes(&storage) + 70, 3).unwrap();
    let damaged = Offset::new(20)..Offset::new(21);
    let found = log.view().reader(Offset::ZERO).read(Offset::MAX, 1).unwrap_err();
    assert!(matches!(&found, ReadError::Damaged { offsets, .. } if *offsets == damaged), "{found}");
    assert_eq!(scanned_damage(&Rehearsal::of(&storage).unwrap()).len(), 1);

    assert_eq!(log.repair(damaged.clone(), &[good]).unwrap(), Repair::Whole(damaged));
    log.clean(Timestamp::EPOCH, Offset::new(50)).unwrap();
    check_has(&log, 20..50);
    drop(log);
    check_has(&opened(&storage, roomy()).0, 20..50);
}

#[test]
fn a_segment_with_a_hole_gets_no_more_appends_after_a_truncation() {
    for end in [20, 25] {
        let storage = memory();
        let mut log = holed(&storage, roomy(), 20);
        log.truncate(Offset::new(end)).unwrap();
        append_synced(&mut log, 5);
        check_has(&log, 20..end + 5);
        drop(log);
        // Without the checkpoint, zeros at the beginning of the newest segment would have all of it cut off.
        storage.remove(file_names::CHECKPOINT).unwrap();
        let (log, report) = opened(&storage, roomy());
        assert_eq!(report.bytes_cut, 0);
        assert_eq!(survey(&log), ((20..end + 5).collect(), (0..20).collect()));
    }
}

#[test]
fn compaction_replaces_a_hole_once_and_merges_its_segment() {
    for encryption in [false, true] {
        for segment_bytes_max in [1, 100_000] {
            let storage = memory();
            let compaction = Some(CompactionOptions { dirty_percent_min: 0, ..CompactionOptions::default() });
            let options = LogOptions { encryption, compaction, ..roomy() };
            let mut log = holed(&storage, options, 20);
            append_synced(&mut log, 50);
            log.set_options(LogOptions { segment_bytes_max, ..options });
            assert_eq!(compact(&mut log, 100).unwrap().damaged_segments, 0);
            assert_eq!(log.view().segments().len() == 2, segment_bytes_max > 1);
            log.clean(Timestamp::EPOCH, Offset::new(100)).unwrap();
            assert_eq!(hole_bytes(&storage), 0);
            check_has(&log, 20..100);
            drop(log);
            storage.remove(FIRST_INDEX).unwrap();
            let (log, report) = opened(&storage, options);
            assert_eq!(report.damaged, []);
            check_has(&log, 20..100);
        }
    }
}

#[test]
fn a_hole_waits_for_a_running_compaction() {
    let storage = memory();
    let mut log = opened(&storage, LogOptions { compaction: Some(CompactionOptions::default()), ..roomy() }).0;
    append_synced(&mut log, 50);
    let compaction = log.begin_compaction(Timestamp::MAX, Offset::new(50)).unwrap();
    log.trim(Offset::new(20), Offset::new(50)).unwrap();
    assert_eq!(hole_bytes(&storage), 0);
    drop(compaction);
    log.clean(Timestamp::EPOCH, Offset::new(50)).unwrap();
    assert!(hole_bytes(&storage) > 0);
}

#[test]
fn a_first_segment_that_cannot_be_opened_still_goes_whole() {
    let storage = memory();
    drop(holed(&storage, roomy(), 20));
    let retention = RetentionLimits { messages: Some(1), ..RetentionLimits::default() };
    let mut log = opened(&storage, LogOptions { retention, ..roomy() }).0;
    storage.remove(FIRST_LOG).unwrap();
    assert_eq!(log.clean(Timestamp::EPOCH, Offset::new(50)).unwrap(), 1);
}

#[test]
fn the_journal_does_not_fill_a_hole_again() {
    let volume = MemoryVolume::new();
    let open_journal = || Journal::open(Arc::new(volume.clone()), JournalOptions::default()).unwrap();
    let journal = open_journal();
    let storage = journal.directory("log");
    let mut log = opened(&storage, roomy()).0;
    for _ in 0..50 {
        append(&mut log, 1);
        let sync = log.prepare_sync().unwrap().unwrap();
        let outcome = journal.add("log", &sync).unwrap().run();
        log.finish_sync(&sync, outcome).unwrap();
    }
    log.trim(Offset::new(20), Offset::new(50)).unwrap();
    drop((log, storage, journal));
    let storage = open_journal().directory("log");
    assert!(hole_bytes(&storage) > 0);
    check_has(&opened(&storage, roomy()).0, 20..50);
}

#[cfg(debug_assertions)]
#[test]
#[should_panic(expected = "changes an entry")]
fn zeros_that_are_written_over_an_entry_of_the_journal_fail_an_assertion() {
    let journal = Journal::open(Arc::new(MemoryVolume::new()), JournalOptions::default()).unwrap();
    let storage = journal.directory("log");
    let mut log = open(&storage, options());
    append(&mut log, 1);
    journal.add("log", &log.prepare_sync().unwrap().unwrap()).unwrap().run().unwrap();
    storage.open(FIRST_LOG).unwrap().append(0, &mut [IoSlice::new(&[0; 10])]).unwrap();
}

#[cfg(target_os = "linux")]
#[test]
fn the_file_system_gets_the_blocks_of_a_hole_back() {
    use std::os::unix::fs::MetadataExt;

    let root = tempfile::tempdir().unwrap();
    let storage = crate::storage::DiskVolume::new(root.path()).directory("log");
    let metadata = || std::fs::metadata(root.path().join("log").join(FIRST_LOG)).unwrap();
    let mut log = opened(&storage, one_segment()).0;
    append_many(&mut log);
    let before = metadata();
    log.trim(Offset::new(3990), Offset::new(4000)).unwrap();
    assert_eq!(metadata().len(), before.len());
    assert!(metadata().blocks() < before.blocks() / 2, "{} of {} blocks", metadata().blocks(), before.blocks());
    drop(log);
    check_has(&opened(&storage, one_segment()).0, 3990..4000);
}

/// Every later release has to open these files.
#[test]
fn the_files_of_a_log_with_a_hole_are_pinned() {
    let fixture = include_str!("../../../tests/fixtures/log-with-hole-v1.txt");
    let options = LogOptions { segment_bytes_max: 350, ..options() };
    let written = memory();
    let mut log = opened(&written, options).0;
    append_synced(&mut log, 5);
    log.trim(Offset::new(2), Offset::new(5)).unwrap();
    let mut names = Vec::from_iter(written.list().unwrap().into_iter().map(|file| file.name));
    names.sort();
    let hex = |name| String::from_iter(content(&written, name).iter().map(|byte| format!("{byte:02x}")));
    let lines = Vec::from_iter(names.iter().map(|name| format!("{name} {}", hex(name))));
    let pinned = Vec::from_iter(fixture.lines().filter(|line| !line.starts_with('#')));
    assert_eq!(lines, pinned);

    let storage = memory();
    for (name, hex) in pinned.iter().filter_map(|line| line.split_once(' ')) {
        let byte_at = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        small_file::replace(&*storage, name, &Vec::from_iter((0..hex.len()).step_by(2).map(byte_at))).unwrap();
    }
    assert!(hole_bytes(&storage) > 0);
    let (log, report) = opened(&storage, options);
    assert_eq!(report, RecoveryReport { clean: true, ..RecoveryReport::default() });
    check_has(&log, 2..5);
}
