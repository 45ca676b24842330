//! Kafka's `retention.bytes` is what a partition keeps at least. Our own limits are what it keeps at most.

use liftbridge_tests::kafka::{Kafka, KafkaMessage};
use liftbridge_tests::server::Server;
use tempfile::TempDir;

use super::{await_cleanings, messages, options, run};
use crate::fixtures::directory_with;
use crate::links::until;

const VALUE_BYTES: usize = 10_000;
/// The messages of one batch.
const BATCH: usize = 2;
/// The messages that fit into 1 MiB, the limit of all streams here.
const LIMIT: usize = 104;

async fn produce(server: &Server, stream: &str, count: usize) {
    let kafka = Kafka::of([server]);
    let value = "x".repeat(VALUE_BYTES);
    for _ in 0..count / BATCH {
        kafka.produce(stream, 0, &[KafkaMessage { key: "key", value: Some(&value) }; BATCH]).await;
    }
}

/// A read that retention overtakes has old messages that are gone by its end, and then a gap. It does not count.
async fn kept_count(server: &Server, stream: &str) -> usize {
    // Without the boxes, three nested waits overflow the stack of a debug build.
    let read = || Box::pin(messages(server, stream));
    let offsets = async || Vec::from_iter(read().await.iter().map(|message| message.offset));
    Box::pin(until(offsets, |offsets| offsets.is_sorted_by(|one, next| one.next() == *next))).await.len()
}

/// Waits until the stream is within its limit, and asserts that it keeps three quarters. Both may be off by a batch.
async fn assert_keeps_most_of_limit(server: &Server, stream: &str) {
    let count = until(async || kept_count(server, stream).await, |count| *count <= LIMIT + BATCH).await;
    assert!(count + BATCH >= LIMIT * 3 / 4, "`{stream}` keeps {count} messages");
}

#[tokio::test]
async fn a_topic_keeps_at_least_its_retention_bytes() {
    let directory = TempDir::new().unwrap();
    let server = Server::start_with(&directory.path().join("data"), &options()).await;
    let kafka = Kafka::of([&server]);
    kafka.create_topic("created", 1, "segment.bytes=1048576 retention.bytes=1048576").await;
    run(&server, "streams create altered --segment-max-bytes 1MiB --retention-max-bytes 1MiB").await;
    kafka.set_config("altered", "retention.bytes", "1048576").await;

    for topic in ["created", "altered"] {
        produce(&server, topic, 120).await;
    }
    await_cleanings(&server).await;
    for topic in ["created", "altered"] {
        assert_eq!(kept_count(&server, topic).await, 120, "without its first segment, `{topic}` has too little");
        produce(&server, topic, 110).await;
    }
    for topic in ["created", "altered"] {
        let count = until(async || kept_count(&server, topic).await, |count| *count < 230).await;
        assert!(count > LIMIT, "`{topic}` keeps {count} messages");
    }
}

#[tokio::test]
async fn a_stream_keeps_at_most_its_limit_and_three_quarters_of_it_although_its_segments_are_larger() {
    let directory = TempDir::new().unwrap();
    let options = options().with_config("streams.retention.max.bytes: 1MiB");
    let server = Server::start_with(&directory.path().join("data"), &options).await;
    run(&server, "streams create bytes --retention-max-bytes 1MiB").await;
    run(&server, &format!("streams create messages --retention-max-bytes 0 --retention-max-messages {LIMIT}")).await;
    run(&server, "streams create default").await;

    for count in [110, 20, 150] {
        for stream in ["bytes", "messages", "default"] {
            produce(&server, stream, count).await;
        }
        for stream in ["bytes", "messages", "default"] {
            assert_keeps_most_of_limit(&server, stream).await;
        }
    }
}

#[tokio::test]
async fn a_limit_that_is_set_later_cuts_the_only_segment_and_holds_after_a_crash() {
    let directory = TempDir::new().unwrap();
    let data = directory.path().join("data");
    let server = Server::start_with(&data, &options()).await;
    for (stream, limit) in [("bytes", "1MiB".to_owned()), ("messages", LIMIT.to_string())] {
        run(&server, &format!("streams create {stream}")).await;
        produce(&server, stream, 200).await;
        run(&server, &format!("streams alter {stream} --retention-max-{stream} {limit}")).await;
    }
    assert_keeps_most_of_limit(&server, "bytes").await;
    assert_keeps_most_of_limit(&server, "messages").await;

    server.kill().await;
    let server = Server::start_with(&data, &options()).await;
    assert_keeps_most_of_limit(&server, "bytes").await;
    assert_keeps_most_of_limit(&server, "messages").await;
    run(&server, "cluster health").await;
}

#[tokio::test]
async fn a_limit_of_level_22_keeps_its_rule_until_it_is_set_again() {
    let directory = directory_with("limits-v22");
    let server = Server::start_with(&directory.path().join("data"), &options()).await;
    let kafka = Kafka::of([&server]);
    until(async || run(&server, "cluster status").await, |status| !status.contains("feature level 22")).await;
    run(&server, "streams alter own --duplicate-window 1m").await;
    kafka.set_config("topic", "retention.ms", "3600000").await;
    for stream in ["own", "topic"] {
        produce(&server, stream, 120).await;
    }
    for stream in ["own", "topic"] {
        let count = until(async || kept_count(&server, stream).await, |count| *count < 120).await;
        assert!(count < 20, "the whole first segment of `{stream}` goes, but {count} messages are left");
    }

    run(&server, "streams alter own --retention-max-bytes 1MiB").await;
    kafka.set_config("topic", "retention.bytes", "1048576").await;
    for stream in ["own", "topic"] {
        produce(&server, stream, 100).await;
    }
    await_cleanings(&server).await;
    assert_keeps_most_of_limit(&server, "own").await;
    assert!(kept_count(&server, "topic").await > LIMIT);
}

#[tokio::test]
async fn the_limits_of_level_23_have_their_rules() {
    let directory = directory_with("housekeeping-v23");
    let server = Server::start_with(&directory.path().join("data"), &options()).await;
    produce(&server, "topic", 120).await;
    produce(&server, "own", 120).await;
    await_cleanings(&server).await;
    assert_keeps_most_of_limit(&server, "own").await;
    assert_eq!(kept_count(&server, "topic").await, 120);
}
