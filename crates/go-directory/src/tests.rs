//! Reads a directory that the real Go server wrote, and damaged copies of it.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use liftbridge_commitlog::Record;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::*;

const FIXTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixture");
const FIRST_FILE: &str = "streams/orders/0/00000000000000000000.log";
const LAST_FILE: &str = "streams/orders/0/00000000000000000011.log";

fn with_key() -> Reading {
    Reading { key: Some(GoKey::new(b"0123456789abcdef").unwrap()), ..Reading::default() }
}

fn open(directory: &Path) -> GoCluster {
    GoCluster::open(&[directory.to_owned()]).unwrap()
}

fn copy() -> TempDir {
    let (copy, mut folders) = (TempDir::new().unwrap(), vec![PathBuf::new()]);
    let original = Path::new(FIXTURE).join("data");
    while let Some(folder) = folders.pop() {
        fs::create_dir_all(copy.path().join(&folder)).unwrap();
        for entry in fs::read_dir(original.join(&folder)).unwrap() {
            let path = folder.join(entry.unwrap().file_name());
            match original.join(&path).is_dir() {
                true => folders.push(path),
                false => drop(fs::copy(original.join(&path), copy.path().join(&path)).unwrap()),
            }
        }
    }
    copy
}

fn change(directory: &TempDir, file: &str, edit: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(directory.path().join(file)).unwrap();
    edit(&mut bytes);
    fs::write(directory.path().join(file), bytes).unwrap();
}

fn read(partition: &GoPartition, reading: Reading) -> Result<(Vec<Record>, Tally), GoError> {
    let (mut batches, mut records, mut end) = (partition.batches(reading)?, Vec::new(), partition.start);
    while let Some(batch) = batches.next_batch()? {
        assert_eq!(std::mem::replace(&mut end, batch.header().end_offset()), batch.header().base_offset);
        records.extend(batch.records().map(Result::unwrap));
    }
    Ok((records, batches.tally()))
}

fn offsets(partition: &GoPartition, reading: Reading) -> Vec<u64> {
    read(partition, reading).unwrap().0.iter().map(|record| record.offset.get()).collect()
}

#[test]
fn messages_are_those_that_the_go_client_read() {
    let (cluster, mut found) = (open(&Path::new(FIXTURE).join("data")), Vec::new());
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    for (stream, number) in [("orders", 0), ("orders", 1), ("recent", 0), ("secrets", 0)] {
        for record in read(&cluster.partition(stream, number).unwrap(), with_key()).unwrap().0 {
            let mut headers: Value = record.headers.iter().map(|it| (text(&it.name), text(&it.value))).collect();
            headers["reply"] = json!("");
            found.push(json!({
                "stream": stream, "partition": number, "offset": record.offset.get(), "time": record.time.as_nanos(),
                "subject": headers["subject"], "key": record.key.map(|key| text(&key)), "value": text(&record.value),
                "headers": headers,
            }));
        }
    }
    let expected = fs::read_to_string(Path::new(FIXTURE).join("expected.jsonl")).unwrap();
    assert_eq!(found, expected.lines().map(|line| line.parse().unwrap()).collect::<Vec<Value>>());
}

#[test]
fn settings_and_cursors_are_found() {
    let directory = copy();
    let cluster = open(directory.path());
    let streams: Vec<_> = cluster.streams().collect();
    assert_eq!(
        streams.iter().map(|it| &it.name).collect::<Vec<_>>(),
        ["idle", "orders", "prices", "recent", "secrets"]
    );
    let orders = streams[1];
    assert_eq!(
        (orders.subject.as_deref(), orders.group.as_str(), orders.partitions),
        (Some("shop.orders"), "shops", 2)
    );
    assert_eq!(orders.settings.retention_max_age, Some(Duration::from_hours(20 * 365 * 24)));
    assert_eq!((streams[2].settings.compact_enabled, streams[4].settings.encryption), (Some(true), Some(true)));
    let billing = GoCursor { cursor: "billing".to_owned(), stream: "orders".to_owned(), partition: 1, offset: 7 };
    assert_eq!(cluster.cursors(None).unwrap(), (vec![billing], Vec::new()));
}

#[test]
fn without_metadata_the_subject_is_that_of_the_newest_message() {
    let directory = copy();
    fs::remove_file(directory.path().join("raft/raft.db")).unwrap();
    let cluster = open(directory.path());
    let orders = cluster.streams().find(|stream| stream.name == "orders").unwrap();
    assert_eq!((&orders.subject, orders.partitions), (&None, 2));
    assert_eq!(orders.subject_with(&cluster.partition("orders", 0).unwrap()), "shop.orders");
}

#[test]
fn compaction_and_retention_change_no_offset() {
    let directory = copy();
    let cluster = open(directory.path());
    assert_eq!(offsets(&cluster.partition("prices", 0).unwrap(), with_key()), [5, 10, 15, 20, 21, 22, 23]);
    let idle = cluster.partition("idle", 0).unwrap();
    assert_eq!((idle.start.get(), idle.end.get()), (3, 3));
}

#[test]
fn an_encrypted_stream_needs_its_key() {
    let directory = copy();
    let secrets = open(directory.path()).partition("secrets", 0).unwrap();
    let encrypted = |key| read(&secrets, Reading { key, is_encrypted: true, ..Reading::default() });
    assert!(secrets.looks_encrypted());
    assert!(matches!(encrypted(None), Err(GoError::NoKey(_))));
    assert!(matches!(encrypted(GoKey::new(&[7; 32]).ok()), Err(GoError::WrongKey { offset: 0, .. })));
}

#[test]
fn damage_costs_one_message_and_a_torn_end_the_last_one() {
    let directory = copy();
    change(&directory, FIRST_FILE, |bytes| bytes[170] ^= 1);
    change(&directory, LAST_FILE, |bytes| bytes.truncate(bytes.len() - 5));
    let partition = open(directory.path()).partition("orders", 0).unwrap();
    assert_eq!(offsets(&partition, with_key()), [0, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12]);
    assert!(matches!(&partition.faults[..], [first, last, _] if first.contains("checksum") && last.contains("torn")));
    let intact = copy();
    let both = GoCluster::open(&[intact.path().to_owned(), directory.path().to_owned()]).unwrap();
    assert!(both.partition("orders", 0).unwrap().directory.starts_with(intact.path()));
}

#[test]
fn of_a_repeated_offset_the_later_message_counts() {
    let directory = copy();
    change(&directory, LAST_FILE, |bytes| {
        let mut again = bytes.clone();
        again[8..16].fill(0);
        bytes.extend(again);
    });
    let (records, tally) = read(&open(directory.path()).partition("orders", 0).unwrap(), with_key()).unwrap();
    assert_eq!(tally, Tally { messages: 14, raised_times: 1, replaced: 3 });
    assert_eq!(records[11].time.as_nanos(), records[10].time.as_nanos() + 1);
}

#[test]
fn uncommitted_messages_can_be_left_out() {
    let directory = copy();
    change(&directory, "streams/orders/0/replication-offset-checkpoint", |bytes| *bytes = b"2".to_vec());
    let partition = open(directory.path()).partition("orders", 0).unwrap();
    assert_eq!(offsets(&partition, Reading { committed_only: true, ..with_key() }), [0, 1, 2]);
}

#[test]
fn no_changed_byte_causes_a_panic() {
    let directory = copy();
    let database = fs::read(directory.path().join("raft/raft.db")).unwrap();
    assert!(raft_log::commands(&database).is_some_and(|commands| commands.len() > 5));
    for position in (0..database.len()).filter(|position| position % 4096 < 256) {
        let mut damaged = database.clone();
        damaged[position] ^= 0x81;
        raft_log::commands(&damaged);
    }
    let cluster = open(directory.path());
    for position in 0..fs::read(directory.path().join(FIRST_FILE)).unwrap().len() {
        change(&directory, FIRST_FILE, |bytes| bytes[position] ^= 0x41);
        drop(read(&cluster.partition("orders", 0).unwrap(), with_key()));
        change(&directory, FIRST_FILE, |bytes| bytes[position] ^= 0x41);
    }
}

#[test]
fn damage_in_the_last_file_and_a_time_in_the_future_stay_with_their_messages() {
    let directory = copy();
    change(&directory, LAST_FILE, |bytes| bytes[50] ^= 1);
    change(&directory, FIRST_FILE, |bytes| bytes[8] ^= 0x20);
    fs::remove_file(directory.path().join("streams/orders/0/replication-offset-checkpoint")).unwrap();
    let partition = open(directory.path()).partition("orders", 0).unwrap();
    let now = Some(liftbridge_types::Timestamp::from_nanos(2_000_000_000_000_000_000));
    let (records, tally) = read(&partition, Reading { now, ..with_key() }).unwrap();
    assert_eq!((records[12].offset.get(), tally.messages, tally.raised_times), (13, 13, 1));
    assert!(matches!(read(&partition, Reading { committed_only: true, ..with_key() }), Err(GoError::NoCheckpoint(_))));
}
