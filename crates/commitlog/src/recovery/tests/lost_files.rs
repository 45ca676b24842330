//! A log file is cut or deleted, and only a note or an index shows that (`C4`, `S4`).

use super::*;
use crate::rehearsal::Rehearsal;

/// A log of 40 synced records without a checkpoint. A note says that all are committed.
fn noted() -> Arc<dyn Storage> {
    let storage = crashed();
    open(&storage).0.note_committed(Offset::new(40)).unwrap();
    storage
}

fn remove_all(storage: &Arc<dyn Storage>, suffix: &str) {
    let files = storage.list().unwrap().into_iter();
    files.filter(|file| file.name.ends_with(suffix)).for_each(|file| storage.remove(&file.name).unwrap());
}

/// Checks that each of the 40 offsets is read or reported, by a rehearsal and by two openings. Returns the lost ones.
#[track_caller]
fn check_reported(storage: &Arc<dyn Storage>) -> Vec<u64> {
    let rehearsed = Rehearsal::of(storage).unwrap().report().damaged.clone();
    let (log, report) = open(storage);
    let (good, bad) = survey(&log);
    assert_eq!(report.damaged, rehearsed);
    assert_eq!(Vec::from_iter(report.damaged.iter().flat_map(|range| range.start.get()..range.end.get())), bad);
    assert_eq!((good.len() + bad.len(), log.log_end()), (40, Offset::new(40)), "{good:?} {bad:?}");
    assert!(!bad.is_empty());
    drop(log);
    let (mut log, _) = open(storage);
    append_synced(&mut log, 1);
    assert_eq!(survey(&log), (good.into_iter().chain([40]).collect(), bad.clone()), "no offset is given twice");
    bad
}

#[test]
fn c4_a_note_shows_a_cut_at_any_byte() {
    let whole = noted();
    for length in 0..bytes_of(&whole, &newest_log(&whole)).len() {
        let storage = noted();
        change(&storage, &newest_log(&storage), |bytes| bytes.truncate(length));
        assert_eq!(check_reported(&storage).last(), Some(&39));
        assert_eq!(open(&storage).0.high_watermark(), Offset::new(40));
    }
}

#[test]
fn c4_a_note_shows_that_the_newest_log_file_or_all_of_them_are_gone() {
    let storage = noted();
    storage.remove(&newest_log(&storage)).unwrap();
    assert_eq!(check_reported(&storage).last(), Some(&39));
    for suffixes in [&[".log"][..], &[".log", ".index"]] {
        let storage = noted();
        suffixes.iter().for_each(|suffix| remove_all(&storage, suffix));
        assert!(CommitLog::is_or_was_in(&*storage).unwrap());
        assert_eq!(check_reported(&storage).len(), 40);
    }
}

#[test]
fn c4_noted_records_behind_a_batch_of_zeros_are_kept() {
    let storage = MemoryVolume::new().directory("log");
    let (mut log, _) = CommitLog::open(storage.clone(), LogOptions::default()).unwrap();
    (0..40).for_each(|_| append(&mut log, 1));
    log.sync().unwrap();
    log.note_committed(Offset::new(40)).unwrap();
    drop(log);
    change(&storage, &newest_log(&storage), |bytes| bytes[512..1536].fill(0));
    assert!(check_reported(&storage).last() < Some(&20));
}

#[test]
fn c4_an_index_shows_the_loss_if_the_checkpoint_is_gone_too() {
    for is_deleted in [false, true] {
        let storage = crashed();
        open(&storage).0.park(Offset::new(40)).unwrap();
        storage.remove(file_names::CHECKPOINT).unwrap();
        match is_deleted {
            true => storage.remove(&newest_log(&storage)).unwrap(),
            false => change(&storage, &newest_log(&storage), |bytes| bytes.truncate(bytes.len() / 2)),
        }
        assert_eq!(check_reported(&storage).last(), Some(&39));
    }
}

#[test]
fn s4_an_index_shows_that_the_oldest_log_file_is_gone_before_the_first_checkpoint() {
    let storage = crashed();
    storage.remove(&file_names::log(Offset::ZERO)).unwrap();
    assert_eq!(check_reported(&storage).first(), Some(&0));
}

#[test]
fn c4_the_epoch_of_the_lost_records_comes_from_the_note_and_outlasts_giving_them_up() {
    let storage = MemoryVolume::new().directory("log");
    let (mut log, _) = open(&storage);
    [1, 1, 1, 7, 7].into_iter().for_each(|epoch| append(&mut log, epoch));
    log.sync().unwrap();
    log.note_committed(Offset::new(5)).unwrap();
    drop(log);
    change(&storage, &newest_log(&storage), |bytes| bytes.truncate(bytes.len() * 2 / 5));
    let (mut log, _) = open(&storage);
    let epochs = [(LeaderEpoch::new(1), Offset::ZERO), (LeaderEpoch::new(7), Offset::new(4))];
    assert_eq!(log.leader_epochs(), epochs);
    assert_eq!(log.set_aside(Offset::new(2)).unwrap().unwrap().offsets, Offset::new(2)..Offset::new(5));
    let (mut copy, _) = open(&MemoryVolume::new().directory("copy"));
    for batch in log.view().reader(Offset::ZERO).read(Offset::MAX, 10_000).unwrap() {
        copy.append_batches(batch.bytes()).unwrap();
    }
    assert_eq!((copy.leader_epochs(), copy.log_end()), (epochs.to_vec(), Offset::new(5)));
}

#[test]
fn a_part_of_a_lost_end_is_given_up_in_a_new_epoch_and_the_rest_stays_damaged() {
    let storage = noted();
    overwrite(&storage, &newest_log(&storage), &[]);
    let (mut log, report) = open(&storage);
    let lost_start = report.damaged[0].start;
    let epoch = liftbridge_types::LeaderEpoch::new(99);
    log.give_up_end(Offset::new(38)..Offset::new(40), epoch).unwrap();
    drop(log);
    let (log, report) = open(&storage);
    assert_eq!(report.damaged, [lost_start..Offset::new(38)]);
    assert_eq!((log.leader_epochs().last(), log.log_end()), (Some(&(epoch, Offset::new(38))), Offset::new(40)));
}

#[test]
fn e1_an_older_copy_of_the_table_of_epochs_is_rebuilt() {
    let storage = noted();
    let older = bytes_of(&storage, file_names::LEADER_EPOCHS);
    let (mut log, _) = open(&storage);
    log.give_up_end(Offset::new(38)..Offset::new(40), liftbridge_types::LeaderEpoch::new(99)).unwrap();
    log.park(Offset::new(40)).unwrap();
    let epochs = log.leader_epochs();
    drop(log);
    overwrite(&storage, file_names::LEADER_EPOCHS, &older);
    let (log, report) = open(&storage);
    assert_eq!((log.leader_epochs(), report.rebuilt), (epochs, vec![file_names::LEADER_EPOCHS.to_owned()]));
}

#[test]
fn a_note_of_unsynced_records_proves_no_loss() {
    let storage = crashed();
    let (mut log, _) = open(&storage);
    append(&mut log, 1);
    log.note_committed(Offset::new(41)).unwrap();
    drop(log);
    assert_eq!(newest_log(&storage), file_names::log(Offset::new(40)), "the record has a file of its own");
    overwrite(&storage, &newest_log(&storage), &[]);
    check_whole(&storage, &[]);
}

#[test]
fn c4_records_that_are_synced_after_their_commit_get_another_note() {
    let storage = crashed();
    let (mut log, _) = open(&storage);
    append(&mut log, 1);
    log.note_committed(Offset::new(41)).unwrap();
    log.sync().unwrap();
    append(&mut log, 1);
    assert!(log.is_behind(Offset::new(41)));
    log.note_committed(Offset::new(42)).unwrap();
    drop(log);
    overwrite(&storage, &newest_log(&storage), &[]);
    assert_eq!(open(&storage).1.damaged, [Offset::new(40)..Offset::new(41)]);
}

#[test]
fn records_that_only_the_next_opening_has_synced_get_another_note() {
    let storage = crashed();
    let (mut log, _) = open(&storage);
    append(&mut log, 1);
    log.note_committed(Offset::new(41)).unwrap();
    drop(log);
    assert!(open(&storage).0.is_behind(Offset::new(41)));
}

#[test]
fn a_truncation_leaves_no_evidence_of_a_loss_wherever_the_power_fails() {
    for after in 0..120 {
        let volume = FaultyVolume::new(after);
        let (mut log, _) = open(&volume.directory("log"));
        append_synced(&mut log, 40);
        log.note_committed(Offset::new(40)).unwrap();
        volume.cut_power(Some(after / 2));
        drop(log.truncate(Offset::new(12)));
        drop(log);
        volume.crash();
        assert_eq!(open(&volume.directory("log")).1.damaged, [], "after {after}");
    }
}

#[test]
fn retention_keeps_a_segment_until_its_lost_offsets_are_committed() {
    let storage = crashed();
    open(&storage).0.park(Offset::new(40)).unwrap();
    let files = log_files(&*storage).unwrap();
    let lost = files[1].base..files[2].base;
    overwrite(&storage, &files[1].name, b"");
    let retention = RetentionLimits { messages: Some(1), ..RetentionLimits::default() };
    let (mut log, report) = CommitLog::open(storage, LogOptions { retention, ..options() }).unwrap();
    assert_eq!(report.damaged, std::slice::from_ref(&lost));

    log.clean(Timestamp::EPOCH, lost.end.previous().unwrap()).unwrap();
    assert_eq!(log.log_start(), lost.start);

    log.clean(Timestamp::EPOCH, lost.end).unwrap();
    assert_eq!(log.log_start(), lost.end);
}

#[test]
fn lost_records_do_not_expire_with_the_older_ones_before_them() {
    let second = |number| Timestamp::EPOCH.plus(Duration::from_secs(number));
    let retention = RetentionLimits { age: Some(Duration::from_secs(5)), ..RetentionLimits::default() };
    let options = LogOptions { segment_bytes_max: 1, retention, ..options() };
    let storage = MemoryVolume::default().directory("log");
    let (mut log, _) = CommitLog::open(storage.clone(), options).unwrap();
    for time in [0, 10, 20, 30] {
        let mut builder = BatchBuilder::new();
        builder.push(None, b"value", &[]).unwrap();
        log.append(&mut builder, LeaderEpoch::new(1), second(time)).unwrap();
    }
    log.park(Offset::new(4)).unwrap();
    drop(log);
    storage.remove(&file_names::log(Offset::new(1))).unwrap();
    let (mut log, _) = CommitLog::open(storage, options).unwrap();

    log.clean(second(12), Offset::new(4)).unwrap();
    assert_eq!(log.log_start(), Offset::ZERO, "the lost record is two seconds old");

    log.clean(second(26), Offset::new(4)).unwrap();
    assert_eq!(log.log_start(), Offset::new(3));
}

#[test]
fn a_rotted_last_batch_does_not_expire_with_the_batch_before_it_after_its_index_was_lost() {
    let second = |number| Timestamp::EPOCH.plus(Duration::from_secs(number));
    let retention = RetentionLimits { age: Some(Duration::from_secs(5)), ..RetentionLimits::default() };
    let options = LogOptions { retention, ..options() };
    let storage = MemoryVolume::default().directory("log");
    let (mut log, _) = CommitLog::open(storage.clone(), options).unwrap();
    for time in [0, 10, 20, 30] {
        if time == 20 {
            log.set_options(LogOptions { segment_bytes_max: 1, ..options });
        }
        let mut builder = BatchBuilder::new();
        builder.push(None, b"value", &[]).unwrap();
        log.append(&mut builder, LeaderEpoch::new(1), second(time)).unwrap();
    }
    let end = log.log_end();
    log.park(end).unwrap();
    drop(log);
    change(&storage, &file_names::log(Offset::ZERO), |bytes| *bytes.last_mut().unwrap() ^= 1);
    storage.remove(&file_names::index(Offset::ZERO)).unwrap();

    for opening in 0..3 {
        let (mut log, report) = CommitLog::open(storage.clone(), options).unwrap();
        log.note_damage(&report.damaged.into_iter().collect()).unwrap();
        log.clean(second(12), end).unwrap();
        assert_eq!(log.log_start(), Offset::ZERO, "the rotted record is two seconds old in opening {opening}");
        log.park(end).unwrap();
    }
    let (mut log, _) = CommitLog::open(storage, options).unwrap();
    log.clean(second(26), end).unwrap();
    assert_eq!(log.log_start(), Offset::new(3));
}
