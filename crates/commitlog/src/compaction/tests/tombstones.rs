//! Tests of when tombstones go. A deleted key must never return.

use super::*;
use crate::kafka::{KafkaHead, KafkaWriter};
use crate::{EncodedBatch, KAFKA_NULL_HEADER, KAFKA_NULL_MARK, KafkaRules, ProducerStamp, RemovalRules};

const EPOCH: LeaderEpoch = LeaderEpoch::new(1);

/// How a tombstone is stored.
#[derive(Clone, Copy, Debug)]
enum Encoding {
    Native,
    Kafka,
}

fn native_tombstone(key: &str) -> BatchBuilder {
    let mark = Header { name: KAFKA_NULL_HEADER.into(), value: KAFKA_NULL_MARK.into() };
    let mut builder = BatchBuilder::new();
    builder.push(Some(key.as_bytes()), b"", &[mark]).unwrap();
    builder
}

fn append_kafka(log: &mut CommitLog, key: Option<&str>, value: Option<&[u8]>) {
    let mut writer = KafkaWriter::default();
    writer.push((0, 0), (key.map(str::as_bytes), value), [].into_iter());
    let rules = KafkaRules {
        message_bytes_max: 1 << 20,
        needs_keys: false,
        times: 0..=i64::MAX,
        append_time: None,
        is_copy: false,
    };
    let batch = EncodedBatch::of_kafka(&writer.finish(0, -1, KafkaHead::default()), &rules).unwrap();
    log.append_encoded(batch, EPOCH, Timestamp::EPOCH).unwrap();
}

fn delete(log: &mut CommitLog, key: &str, encoding: Encoding) {
    match encoding {
        Encoding::Native => drop(log.append(&mut native_tombstone(key), EPOCH, Timestamp::EPOCH).unwrap()),
        Encoding::Kafka => append_kafka(log, Some(key), None),
    }
}

/// Appends a record without a key, so that the ones before it are in sealed segments, and commits all.
fn seal(log: &mut CommitLog) {
    append(log, None, 1);
    let end = log.sync().unwrap();
    log.note_high_watermark(end);
}

/// Runs passes until nothing is left to do.
fn compact_fully(log: &mut CommitLog) {
    let end = log.log_end().get();
    assert!((0..10).any(|_| compact(log, end).is_none()), "compaction comes to an end");
}

/// The offsets of all stored records with a key: values, tombstones and the keys of expired records.
fn keyed(log: &CommitLog) -> Vec<u64> {
    let mut reader = log.view().reader(Offset::ZERO);
    let mut offsets = Vec::new();
    while reader.next_offset() < log.log_end() {
        let batches = match reader.read(Offset::MAX, 100) {
            Err(ReadError::Damaged { .. }) => continue,
            read => read.unwrap(),
        };
        let records = batches.iter().flat_map(Batch::records).map(Result::unwrap);
        offsets.extend(records.filter(|record| record.key.is_some()).map(|record| record.offset.get()));
    }
    offsets
}

/// The values of a, b and c, and then the tombstones of a and b at the offsets 3 and 4.
fn with_deletions(volume: &FaultyVolume, encoding: Encoding) -> CommitLog {
    let mut log = filled(volume, one_by_one(), "a b c");
    delete(&mut log, "a", encoding);
    delete(&mut log, "b", encoding);
    seal(&mut log);
    log
}

#[test]
fn tombstones_go_only_before_the_allowed_end() {
    for encoding in [Encoding::Native, Encoding::Kafka] {
        let volume = FaultyVolume::new(1);
        let mut log = with_deletions(&volume, encoding);
        for (end, expected) in [(0, &[2, 3, 4][..]), (3, &[2, 3, 4]), (4, &[2, 4]), (100, &[2])] {
            log.allow_removing_tombstones(Offset::new(end));
            compact_fully(&mut log);
            assert_eq!(keyed(&log), expected, "{encoding:?} before {end}");
        }
        drop(log);
        volume.crash();
        let (log, report) = open(&volume, one_by_one());
        assert_eq!((keyed(&log), log.log_end(), report.damaged), (vec![2], Offset::new(6), vec![]));
    }
}

#[test]
fn a_reopened_log_keeps_its_tombstones_until_it_is_told_again() {
    let volume = FaultyVolume::new(1);
    let mut log = with_deletions(&volume, Encoding::Kafka);
    compact_fully(&mut log);
    log.allow_removing_tombstones(Offset::MAX);
    drop(log);
    let (mut log, _) = open(&volume, one_by_one());
    seal(&mut log);
    compact_fully(&mut log);
    assert_eq!(keyed(&log), [2, 3, 4]);
    drop(log);
    let (mut log, _) = open(&volume, one_by_one());
    log.allow_removing_tombstones(Offset::MAX);
    compact_fully(&mut log);
    assert_eq!(keyed(&log), [2]);
}

#[test]
fn an_empty_value_and_a_null_without_a_key_are_no_tombstones() {
    let (mut log, _) = open(&FaultyVolume::new(1), one_by_one());
    let mut builder = BatchBuilder::new();
    builder.push(Some(b"a"), b"", &[]).unwrap();
    log.append(&mut builder, EPOCH, Timestamp::EPOCH).unwrap();
    append_kafka(&mut log, Some("b"), Some(b""));
    append_kafka(&mut log, None, None);
    seal(&mut log);
    log.allow_removing_tombstones(Offset::MAX);
    compact_fully(&mut log);
    assert_eq!(log.view().segments().iter().map(|segment| segment.record_count).sum::<u64>(), 4);
}

#[test]
fn the_key_of_an_expired_record_goes_like_a_tombstone() {
    let mut log = filled(&FaultyVolume::new(1), one_by_one(), "a");
    expiring::append_expiring(&mut log, Some("a"), "60");
    expiring::append_expiring(&mut log, Some("b"), "3600");
    seal(&mut log);
    let now = Timestamp::EPOCH.plus(Duration::from_secs(61));
    compact_at(&mut log, now, 4).unwrap();
    assert_eq!(keyed(&log), [1, 2]);
    log.allow_removing_tombstones(Offset::MAX);
    compact_at(&mut log, now, 4).unwrap();
    assert_eq!(keyed(&log), [2]);
}

#[test]
fn a_tombstone_in_a_transaction_deletes_and_goes_only_after_its_commit() {
    for commits in [false, true] {
        let mut log = filled(&FaultyVolume::new(1), one_by_one(), "a");
        let stamp = ProducerStamp { id: 7, epoch: 1, base_sequence: 0 };
        let mut builder = native_tombstone("a");
        builder.stamp_with(Some(stamp));
        builder.set_transactional(true);
        log.append(&mut builder, EPOCH, Timestamp::EPOCH).unwrap();
        seal(&mut log);
        log.allow_removing_tombstones(Offset::MAX);
        compact_fully(&mut log);
        assert_eq!(keyed(&log), [0, 1], "the transaction is open");

        log.append_marker(stamp, commits, EPOCH, Timestamp::EPOCH).unwrap();
        seal(&mut log);
        compact_fully(&mut log);
        assert_eq!(keyed(&log), if commits { vec![] } else { vec![0] });
    }
}

/// The first segment has x, which is damaged, and a. The tombstone of a is at the offset 2.
fn with_damage_before_a_deleted_value(volume: &FaultyVolume) -> CommitLog {
    let mut log = filled(volume, options(), "x a");
    log.set_options(one_by_one());
    delete(&mut log, "a", Encoding::Kafka);
    seal(&mut log);
    volume.flip_bit("log/00000000000000000000.log", 66, 3).unwrap();
    log.allow_removing_tombstones(Offset::MAX);
    compact_fully(&mut log);
    assert_eq!(keyed(&log), [1, 2], "the tombstone stays while its value cannot be removed");
    log
}

#[test]
fn a_value_that_damage_has_kept_goes_before_its_tombstone_once_the_segment_is_readable() {
    let volume = FaultyVolume::new(1);
    let mut log = with_damage_before_a_deleted_value(&volume);
    volume.flip_bit("log/00000000000000000000.log", 66, 3).unwrap();
    seal(&mut log);
    compact_fully(&mut log);
    assert_eq!(keyed(&log), [0]);
}

#[test]
fn a_value_that_damage_has_kept_goes_before_its_tombstone_once_the_log_starts_after_the_damage() {
    let mut log = with_damage_before_a_deleted_value(&FaultyVolume::new(1));
    log.trim(Offset::new(1), log.log_end()).unwrap();
    seal(&mut log);
    compact_fully(&mut log);
    assert_eq!(keyed(&log), []);
}

#[test]
fn a_tombstone_that_the_medium_hid_for_a_moment_still_deletes_its_value() {
    let volume = FaultyVolume::new(1);
    let mut log = with_deletions(&volume, Encoding::Kafka);
    let path = "log/00000000000000000003.log";
    volume.fail_reads(path, Some(0..4096));
    let mut compaction = log.begin_compaction(Timestamp::MAX, Offset::new(6)).unwrap();
    compaction.run(|_| ControlFlow::Continue(())).unwrap();
    volume.fail_reads(path, None);
    while log.take_compacted(&mut compaction).unwrap() {
        compaction.run(|_| ControlFlow::Continue(())).unwrap();
    }
    drop(compaction);
    assert_eq!(keyed(&log), [0, 2, 3, 4]);
    log.allow_removing_tombstones(Offset::MAX);
    compact_fully(&mut log);
    assert_eq!(keyed(&log), [2]);
}

#[test]
fn values_and_tombstones_go_from_a_segment_with_a_hole() {
    let mut log = filled(&FaultyVolume::new(1), options(), "x y a b");
    log.set_options(one_by_one());
    log.set_removal_rules(RemovalRules { punches_holes: true, ..RemovalRules::default() });
    delete(&mut log, "a", Encoding::Native);
    seal(&mut log);
    log.trim(Offset::new(2), log.log_end()).unwrap();
    log.allow_removing_tombstones(Offset::MAX);
    compact_fully(&mut log);
    assert_eq!((keyed(&log), left(&log)), (vec![3], vec![3, 5]));
}

#[test]
fn a_power_cut_at_any_operation_leaves_no_value_without_its_tombstone() {
    for segment_bytes_max in [1, 10_000] {
        for after in 0.. {
            let volume = FaultyVolume::new(after);
            let mut log = with_deletions(&volume, Encoding::Kafka);
            let options = LogOptions { segment_bytes_max, ..one_by_one() };
            log.set_options(options);
            log.allow_removing_tombstones(Offset::MAX);
            volume.cut_power(Some(after));
            for _ in 0..2 {
                let Some(mut compaction) = log.begin_compaction(Timestamp::MAX, Offset::new(6)) else { break };
                while compaction.run(|_| ControlFlow::Continue(())).is_ok()
                    && log.take_compacted(&mut compaction).unwrap_or(false)
                {}
            }
            let is_done = volume.directory("log").list().is_ok();
            drop(log);
            volume.crash();

            let (mut log, _) = open(&volume, options);
            let found = keyed(&log);
            let returns = |value| found.contains(&value) && !found.contains(&(value + 3));
            assert!(!returns(0) && !returns(1), "after {after}: {found:?}");
            log.allow_removing_tombstones(Offset::MAX);
            compact_fully(&mut log);
            assert_eq!(keyed(&log), [2], "after {after}");
            if is_done {
                assert_eq!(found, [2]);
                break;
            }
        }
    }
}
