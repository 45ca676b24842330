use std::collections::HashMap;

use liftbridge_proto::api::Broker;

use super::*;

/// A hundredth of the size that clients accept, so that the tests need only a hundredth of the streams.
const BYTES_MAX: usize = CLIENT_BYTES_MAX / 100;
/// A time in the year 2026, in nanoseconds.
const NOW: i64 = 1_798_000_000_000_000_000;

fn names(ids: &[&str]) -> Vec<String> {
    ids.iter().map(ToString::to_string).collect()
}

fn partition(id: i32, leader: &str, replicas: &[&str], isr: &[&str]) -> PartitionMetadata {
    let never = Some(PartitionEventTimestamps::default());
    PartitionMetadata {
        id,
        leader: leader.to_owned(),
        replicas: names(replicas),
        isr: names(isr),
        high_watermark: -1,
        newest_offset: -1,
        messages_received_timestamps: never,
        pause_timestamps: never,
        readonly_timestamps: never,
        ..PartitionMetadata::default()
    }
}

fn stream(name: &str, partitions: impl Iterator<Item = PartitionMetadata>) -> StreamMetadata {
    StreamMetadata {
        name: name.to_owned(),
        subject: name.to_owned(),
        partitions: partitions.map(|partition| (partition.id, partition)).collect::<HashMap<_, _>>(),
        creation_timestamp: NOW,
        ..StreamMetadata::default()
    }
}

fn answer(brokers: &[&str], streams: Vec<StreamMetadata>) -> FetchMetadataResponse {
    let broker =
        |id: &&str| Broker { id: id.to_string(), host: "localhost".to_owned(), port: 9292, ..Broker::default() };
    FetchMetadataResponse {
        brokers: brokers.iter().map(broker).collect(),
        stream_metadata: streams,
        ..FetchMetadataResponse::default()
    }
}

/// Streams with names of ten letters. Each has one partition, on the server with this id.
fn ordinary(count: usize, id: &str) -> FetchMetadataResponse {
    let one = |number| stream(&format!("s{number:09}"), [partition(0, id, &[id], &[id])].into_iter());
    answer(&[id], (0..count).map(one).collect())
}

#[test]
fn an_answer_that_fits_is_complete() {
    let complete = ordinary(400, "AbCdEf12");
    let mut adapted = complete.clone();
    adapt(&mut adapted, BYTES_MAX);
    assert_eq!(adapted, complete);
    assert_eq!(size_warning(&complete, BYTES_MAX), None);
}

/// Checks that clients accept the answer and can connect, publish and read with it.
#[track_caller]
fn check_usable(mut told: FetchMetadataResponse, leader: &str) {
    adapt(&mut told, BYTES_MAX);
    assert!(told.encoded_len() <= BYTES_MAX, "{} bytes", told.encoded_len());
    for stream in &told.stream_metadata {
        assert!(!stream.name.is_empty() && stream.name == stream.subject);
        for (number, partition) in &stream.partitions {
            assert_eq!((partition.id, partition.leader.as_str(), partition.isr.is_empty()), (*number, leader, false));
        }
    }
}

#[test]
fn existing_clients_can_use_the_answer_about_many_streams() {
    check_usable(ordinary(600, "AbCdEf12"), "AbCdEf12");
    // Ids in the format that servers had earlier.
    check_usable(ordinary(500, "AbCdEfGhIjKlMnOpQrStUv"), "AbCdEfGhIjKlMnOpQrStUv");
    let id = "AbCdEf12";
    let wide = |number| stream(&format!("s{number}"), (0..100).map(|number| partition(number, id, &[id], &[id])));
    check_usable(answer(&[id], (0..4).map(wide).collect()), id);
}

#[test]
fn an_operator_is_warned_before_clients_cannot_connect() {
    let warning = size_warning(&ordinary(600, "AbCdEf12"), BYTES_MAX).expect("a warning");
    assert!(
        warning.contains("600 streams with 600 partitions") && warning.contains("with more than 100%"),
        "{warning}"
    );
    let warning = size_warning(&ordinary(900, "AbCdEf12"), BYTES_MAX).expect("a warning");
    assert!(warning.contains("so they cannot connect"), "{warning}");
}

/// Checks which brokers the metadata of a partition names when only `listed` are known. The partition is led by `a`,
/// and `a` and `b` are in sync.
#[track_caller]
fn check_named(listed: &[&str], leader: &str, replicas: &[&str], isr: &[&str]) {
    let mut told = answer(listed, vec![stream("s", [partition(0, "a", &["a", "b", "c"], &["a", "b"])].into_iter())]);
    adapt(&mut told, BYTES_MAX);
    let expected = partition(0, leader, replicas, isr);
    assert_eq!(told.stream_metadata[0].partitions[&0], expected);
}

#[test]
fn only_listed_brokers_are_named() {
    check_named(&["c", "a", "b"], "a", &["a", "b", "c"], &["a", "b"]);
    check_named(&["c", "b"], "", &["b", "c"], &["b"]);
    check_named(&["b"], "", &["b"], &["b"]);
}

#[test]
fn clients_that_pick_any_in_sync_replica_always_find_one() {
    check_named(&["d", "c"], "", &["c"], &["c"]);
    check_named(&["d"], "", &[], &["d"]);
}

#[test]
fn no_replica_counts_as_in_sync_when_none_is() {
    let mut told = partition(0, "", &["a", "b"], &[]);
    name_only(&mut told, &["a", "b"]);
    assert_eq!(told, partition(0, "", &["a", "b"], &[]));
}
