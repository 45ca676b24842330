//! Tests of records with a time to live.

use super::*;

/// Appends one record with a time to live of `seconds`.
pub(super) fn append_expiring(log: &mut CommitLog, key: Option<&str>, seconds: &'static str) {
    let value = format!("{} {}", log.log_end(), key.unwrap_or_default());
    let header = Header { name: TIME_TO_LIVE_HEADER.into(), value: seconds.into() };
    let mut builder = BatchBuilder::new();
    builder.push(key.map(str::as_bytes), value.as_bytes(), &[header]).unwrap();
    log.append(&mut builder, LeaderEpoch::new(1), Timestamp::EPOCH).unwrap();
}

#[test]
fn an_expired_record_goes_and_the_record_that_it_replaced_does_not_come_back() {
    let volume = FaultyVolume::new(1);
    let (mut log, _) = open(&volume, one_by_one());
    append(&mut log, Some("a"), 1);
    append_expiring(&mut log, Some("a"), "60");
    append_expiring(&mut log, None, "60");
    append_expiring(&mut log, None, "3600");
    append(&mut log, Some("b"), 1);
    append(&mut log, None, 1);
    log.sync().unwrap();
    compact_at(&mut log, Timestamp::EPOCH.plus(Duration::from_secs(59)), 6).unwrap();
    assert_eq!(left(&log), [1, 2, 3, 4, 5]);
    append(&mut log, None, 1);
    log.sync().unwrap();
    compact_at(&mut log, Timestamp::EPOCH.plus(Duration::from_secs(61)), 7).unwrap();
    assert_eq!(left(&log), [3, 4, 5, 6]);
}

#[test]
fn an_expired_record_stays_whole_while_the_record_that_it_replaced_cannot_be_removed() {
    let volume = FaultyVolume::new(1);
    let mut log = filled(&volume, one_by_one(), "a");
    append_expiring(&mut log, Some("a"), "60");
    append(&mut log, None, 1);
    log.sync().unwrap();
    let first = log_files(&*volume.directory("log")).unwrap().remove(0);
    volume.flip_bit(&format!("log/{}", first.name), 60, 3).unwrap();
    let later = Timestamp::EPOCH.plus(Duration::from_secs(61));
    let totals = compact_at(&mut log, later, 3).unwrap();
    assert_eq!((totals.records, totals.damaged_segments), (0, 1));
    let replacing = log.view().reader(Offset::new(1)).read(Offset::MAX, 1).unwrap().remove(0);
    assert_eq!(replacing.records().next().unwrap().unwrap().value, "1 a");

    assert_eq!(log.view().compared_end(), Offset::ZERO);
    drop(log);
    let (log, _) = open(&volume, one_by_one());
    assert_eq!(log.view().compared_end(), Offset::ZERO, "another life of the log knows that, too");
}

#[test]
fn a_log_knows_what_was_compared_after_compaction_is_switched_off() {
    let volume = FaultyVolume::new(1);
    let mut log = filled(&volume, one_by_one(), "a a b");
    compact_at(&mut log, Timestamp::EPOCH, 3).unwrap();
    drop(log);
    let (log, _) = open(&volume, LogOptions { compaction: None, ..one_by_one() });
    assert_eq!(log.view().compared_end(), Offset::new(2));
}

#[test]
fn a_record_from_an_archive_expires_although_the_files_are_empty() {
    let (log, _) = open(&FaultyVolume::new(1), one_by_one());
    let headers = vec![Header { name: TIME_TO_LIVE_HEADER.into(), value: "60".into() }];
    let record = crate::Record { offset: Offset::ZERO, time: Timestamp::EPOCH, key: None, value: "v".into(), headers };
    let has_expired = |seconds| log.view().has_expired(&record, Timestamp::EPOCH.plus(Duration::from_secs(seconds)));
    assert_eq!([59, 60].map(has_expired), [false, true]);
}

/// The offsets of all records with the lengths of their values, including expired records.
fn value_lengths(log: &CommitLog) -> Vec<(u64, usize)> {
    let mut reader = log.view().reader(Offset::ZERO);
    let mut found = Vec::new();
    while reader.next_offset() < log.log_end() {
        let batches = reader.read(Offset::MAX, 100).unwrap();
        let records = batches.iter().flat_map(Batch::records).map(Result::unwrap);
        found.extend(records.map(|record| (record.offset.get(), record.value.len())));
    }
    found
}

/// Example: both replicas have `a` at offset 0. The follower goes offline. `a` at offset 1 expires and is compacted.
/// If nothing of it remained, the returning follower would keep offset 0 forever.
#[test]
fn a_replica_that_was_away_while_a_record_expired_does_not_keep_what_that_replaced() {
    for codec in [Codec::None, Codec::Zstd] {
        let volume = FaultyVolume::new(1);
        let options = LogOptions { compression: Compression::of(codec).into(), ..one_by_one() };
        let mut leader = filled(&volume, options, "a b");
        let (mut follower, _) = CommitLog::open(volume.directory("follower"), options).unwrap();
        follow(&leader, &mut follower);
        append_expiring(&mut leader, Some("a"), "60");
        append(&mut leader, None, 1);
        leader.sync().unwrap();
        let later = Timestamp::EPOCH.plus(Duration::from_secs(61));
        assert_eq!(compact_at(&mut leader, later, 4).unwrap().records, 2);
        assert_eq!(value_lengths(&leader), [(1, 3), (2, 0), (3, 2)]);

        follow(&leader, &mut follower);
        compact_at(&mut follower, later, 4).unwrap();
        assert_eq!(left(&follower), [1, 3]);
        let remains = follower.view().reader(Offset::new(2)).read(Offset::MAX, 1).unwrap().remove(0);
        let remains = remains.records().next().unwrap().unwrap();
        assert!(remains.is_remains() && remains.is_expired(later) && remains.key.unwrap() == "a");

        // The remains are not rewritten. They are removed when their key gets a newer record.
        append(&mut leader, Some("a"), 1);
        append(&mut leader, None, 1);
        leader.sync().unwrap();
        assert_eq!(compact_at(&mut leader, Timestamp::MAX, 4), Some(CompactionTotals::default()));
        assert_eq!(compact_at(&mut leader, Timestamp::MAX, 6).unwrap().records, 1);
        assert_eq!(value_lengths(&leader), [(1, 3), (3, 2), (4, 3), (5, 2)]);
    }
}
