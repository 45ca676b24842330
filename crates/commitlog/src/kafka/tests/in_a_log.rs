use super::*;
use crate::testing::compact;
use crate::{ClientTimes, CommitLog, CompactionOptions, FaultyVolume, LogOptions, TimeGoal, TimeSearch, Volume as _};

fn open(volume: &FaultyVolume) -> CommitLog {
    let compaction = Some(CompactionOptions { dirty_percent_min: 0, ..CompactionOptions::default() });
    CommitLog::open(volume.directory("log"), LogOptions { compaction, ..crate::testing::options() }).unwrap().0
}

/// Appends a batch with one record for each key and time. The key `-` stands for an empty one.
fn append(log: &mut CommitLog, epoch: u64, records: &[(&str, i64)]) {
    let mut writer = KafkaWriter::default();
    for ((key, time), delta) in records.iter().zip(0..) {
        writer.push((delta, *time), (Some(key.trim_matches('-').as_bytes()), Some(&[b'v'; 2000])), [].into_iter());
    }
    let head = KafkaHead { codec: Codec::Zstd, last_offset_delta: writer.record_count() - 1, ..KafkaHead::default() };
    let batch = EncodedBatch::of_kafka(&writer.finish(0, -1, head), &rules()).unwrap();
    log.append_encoded(batch, LeaderEpoch::new(epoch), Timestamp::EPOCH).unwrap();
    log.sync().unwrap();
}

/// Reads like a Kafka consumer, and checks that every fetch leads further.
fn consumed(log: &CommitLog) -> Vec<(i64, i64)> {
    let (mut next, mut records) = (0_i64, Vec::new());
    while let Some(batch) = log.view().reader(Offset::new(next.cast_unsigned())).read(Offset::MAX, 1).unwrap().first() {
        let fetched = KafkaBatch::take_from(&mut wire(&batch.to_kafka().unwrap()[0])).unwrap();
        assert!(fetched.base_offset <= next && fetched.end_offset() > next, "{fetched:?} at {next}");
        records.extend(offsets_and_times(&fetched));
        next = fetched.end_offset();
    }
    assert_eq!(next.cast_unsigned(), log.log_end().get());
    records
}

#[test]
fn compaction_keeps_the_newest_record_of_a_key_in_either_encoding() {
    let volume = FaultyVolume::new(1);
    let mut log = open(&volume);
    append(&mut log, 1, &[("a", 10), ("keep", 11), ("-", 12)]);
    append(&mut log, 1, &[("b", 13), ("a", 14)]);
    append(&mut log, 1, &[("-", 15), ("b", 16)]);
    let mut native = BatchBuilder::new();
    native.push(Some(b"a"), &[1; 1000], &[]).unwrap();
    log.append(&mut native, LeaderEpoch::new(1), Timestamp::from_nanos(17_000_000)).unwrap();
    append(&mut log, 1, &[("last", 18)]);
    compact(&mut log, 9).unwrap();
    let left = [(1, 11), (5, 15), (6, 16), (7, 17), (8, 18)];
    assert_eq!(consumed(&log), left);
    drop(log);
    assert_eq!(consumed(&open(&volume)), left);
}

#[test]
fn a_copy_keeps_its_offsets_over_gaps_of_any_size() {
    let volume = FaultyVolume::new(1);
    let mut log = open(&volume);
    for _ in 0..5 {
        let gap =
            EncodedBatch::of_kafka(&KafkaBatch::gap(0, -1, (1 << 30) - 1), &KafkaRules { is_copy: true, ..rules() });
        log.append_encoded(gap.unwrap(), LeaderEpoch::new(1), Timestamp::EPOCH).unwrap();
    }
    append(&mut log, 1, &[("a", 10)]);
    drop(log);
    assert_eq!(consumed(&open(&volume)), [(5 << 30, 10)]);
}

#[test]
fn a_lookup_by_time_finds_the_first_record_although_times_go_back() {
    let mut log = open(&FaultyVolume::new(1));
    append(&mut log, 1, &[("a", 50), ("b", 90), ("c", 20)]);
    append(&mut log, 1, &[("d", 70), ("e", 95), ("f", 95)]);
    let mut times = ClientTimes::default();
    let mut find = |log: &CommitLog, goal| loop {
        if let TimeSearch::Done(found) = times.search(&log.view(), goal, log.log_end()).unwrap() {
            return found.map(|found| (found.offset.get(), found.time));
        }
    };
    let found = [0, 60, 91, 96].map(|time| find(&log, TimeGoal::AtOrAfter(time)));
    assert_eq!(
        (found, find(&log, TimeGoal::Latest)),
        ([Some((0, 50)), Some((1, 90)), Some((4, 95)), None], Some((4, 95)))
    );
    append(&mut log, 1, &[("g", 99)]);
    assert_eq!(find(&log, TimeGoal::AtOrAfter(96)), Some((6, 99)));
}

#[test]
fn an_epoch_ends_where_the_next_one_with_records_begins() {
    let mut log = open(&FaultyVolume::new(1));
    for epoch in [3, 3, 3, 5, 8, 8, 8, 8, 9] {
        append(&mut log, epoch, &[("a", 0), ("b", 0)]);
    }
    let end_of = |epoch| {
        let (found, end) = log.view().end_of_epoch(LeaderEpoch::new(epoch), log.log_end()).unwrap();
        (found.map(LeaderEpoch::get), end.get())
    };
    assert_eq!(
        [2, 3, 4, 5, 8, 12].map(end_of),
        [(None, 0), (Some(3), 6), (Some(3), 6), (Some(5), 8), (Some(8), 16), (Some(9), 18)]
    );
}
