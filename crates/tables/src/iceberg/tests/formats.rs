//! Manifests, their lists, and `metadata.json`.

use liftbridge_types::Timestamp;
use serde_json::{Value, json};

use crate::iceberg::{
    ColumnSummary, Day, EntryStatus, FileSummary, ManifestEntry, ManifestFile, Operation, SnapshotId, TableColumns,
    TableMetadata, Totals, decode_manifest, decode_manifest_list, encode_manifest, encode_manifest_list,
};

const MILLISECOND: i64 = 1_000_000;

fn entry(status: EntryStatus) -> ManifestEntry {
    let columns = vec![
        ColumnSummary { id: 1, nulls: 0, bounds: Some(vec![1, 0, 0, 0]..=vec![2, 0, 0, 0]) },
        ColumnSummary { id: 4, nulls: 3, bounds: None },
    ];
    let summary = FileSummary { rows: 3, bytes: 100, checksum: 7, columns };
    ManifestEntry { status, snapshot: SnapshotId(9), sequence_number: 1, path: "f".into(), day: Day(-1), summary }
}

/// A table with a snapshot of one more file at each of these milliseconds.
fn table(times: impl IntoIterator<Item = i64>) -> TableMetadata {
    let mut table = TableMetadata::new("id".to_owned(), "s3://b/t".to_owned(), &mut TableColumns::default());
    for (id, time) in (1..).zip(times) {
        table.touch(Timestamp::from_nanos(time * MILLISECOND));
        let mut snapshot = table.next_snapshot(SnapshotId(id), Operation::Append, format!("list-{id}"));
        snapshot.count(&[entry(EntryStatus::Added)]);
        table.add(snapshot);
    }
    table
}

fn times_of(table: &TableMetadata) -> Vec<i64> {
    table.snapshots().iter().map(|snapshot| snapshot.timestamp_ms).collect()
}

#[test]
fn the_records_of_a_manifest_and_of_a_list_are_pinned() {
    let table = table([5]);
    let entries = [entry(EntryStatus::Added)];
    let manifest = encode_manifest(&entries, &table);
    let record = b"\x02\x02\x12\x02\x02\x02\x02\x00\x02f\x0ePARQUET\x02\x01\x06\xc8\x01\x02\x00\
        \x02\x04\x02\x06\x08\x06\x00\x02\x04\x02\x00\x08\x06\x00\
        \x02\x02\x02\x08\x01\0\0\0\x00\x02\x02\x02\x08\x02\0\0\0\x00";
    assert!(manifest.ends_with(&[&b"liftbridge-table\x02\x72"[..], record, b"liftbridge-table"].concat()));
    assert_eq!(decode_manifest(&manifest).unwrap(), entries);

    let listed = [ManifestFile::new("m".to_owned(), 50, Day(-1), &entries, &table.snapshots()[0])];
    let list = encode_manifest_list(&listed, &table.snapshots()[0]);
    let record = b"\x02m\x64\x00\x00\x02\x02\x02\x02\x00\x00\x06\x00\x00\
        \x02\x02\x00\x00\x02\x08\xff\xff\xff\xff\x02\x08\xff\xff\xff\xff\x00";
    assert!(list.ends_with(&[&b"liftbridge-table\x02\x3e"[..], record, b"liftbridge-table"].concat()));
    assert_eq!(decode_manifest_list(&list).unwrap(), listed);
}

#[test]
fn a_damaged_manifest_never_names_other_files() {
    let entries = [EntryStatus::Added, EntryStatus::Existing, EntryStatus::Deleted].map(entry);
    let manifest = encode_manifest(&entries, &table([5]));
    for position in 0..manifest.len() {
        assert!(decode_manifest(&manifest[..position]).is_err(), "cut at {position}");
        let mut damaged = manifest.clone();
        damaged[position] ^= 1;
        // A wrong checksum of a data file is noticed when that file is read.
        for (read, written) in decode_manifest(&damaged).into_iter().flatten().zip(&entries) {
            let summary = FileSummary { checksum: written.summary.checksum, ..read.summary };
            assert_eq!(ManifestEntry { summary, ..read }, *written, "damage at {position}");
        }
    }
}

#[test]
fn the_times_of_snapshots_rise_whatever_the_clock_says() {
    assert_eq!(times_of(&table([100, 100, 40, 200])), [100, 101, 102, 200]);
}

#[test]
fn the_snapshot_that_was_current_at_the_limit_stays() {
    let mut table = table([10, 20, 30, 40]);
    assert!(!table.expire(None));
    assert!(table.expire(Some(Timestamp::from_nanos(25 * MILLISECOND))));
    assert_eq!(times_of(&table), [20, 30, 40]);
    table.expire(Some(Timestamp::from_nanos(i64::MAX)));
    assert_eq!((times_of(&table), table.totals()), (vec![40], Totals { rows: 12, files: 4, bytes: 400 }));
}

#[test]
fn at_most_a_thousand_snapshots_stay() {
    let mut table = table(1..=1005);
    table.expire(None);
    assert_eq!(times_of(&table), Vec::from_iter(6..=1005));
}

#[test]
fn the_metadata_has_the_members_that_follow_from_its_snapshots() {
    let table = table([10, 20]);
    let stored: Value = serde_json::from_slice(&table.encode()).unwrap();
    assert_eq!(stored["current-snapshot-id"], 2);
    assert_eq!(stored["refs"], json!({ "main": { "snapshot-id": 2, "type": "branch" } }));
    assert_eq!(stored["snapshot-log"][0], json!({ "snapshot-id": 1, "timestamp-ms": 10 }));
    assert_eq!(stored["schemas"][0]["fields"][2]["id"], stored["partition-specs"][0]["fields"][0]["source-id"]);
    assert_eq!(TableMetadata::decode(&table.encode()), Ok(table));
}
