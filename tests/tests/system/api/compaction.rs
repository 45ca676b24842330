//! Streams that keep the newest message of each key.

use bytes::Bytes;
use liftbridge_tests::api::{Client, Pipeline, connect, offsets, open, publish, read_committed, stream, values, wire};
use liftbridge_tests::server::{Options, Server, within};
use tonic::Code;

use super::Fixture;

/// Publishes a message for each letter, one after the other; `-` has no key.
async fn publish_keys(client: &mut Client, keys: &str) {
    let mut pipeline = Pipeline::open(client).await;
    for key in keys.split_whitespace() {
        let key_bytes = if key == "-" { Bytes::new() } else { Bytes::copy_from_slice(key.as_bytes()) };
        let request = wire::PublishRequest { key: key_bytes, ..publish("readings", 0, key) };
        pipeline.publish(request).await.unwrap();
    }
}

/// Reads again and again until just these offsets hold a message.
async fn compacted_to(client: &mut Client, expected: &[i64]) {
    let compacted = async {
        loop {
            let messages = read_committed(client, "readings", 0).await;
            let found: Vec<i64> = messages.iter().map(|message| message.offset).collect();
            assert!(expected.iter().all(|offset| found.contains(offset)), "{expected:?} stay, and {found:?} are there");
            if found == expected {
                return;
            }
        }
    };
    within("compaction", compacted).await;
}

#[tokio::test]
async fn the_newest_message_of_each_key_stays_while_it_is_read_and_after_a_restart() {
    // After a compaction in the middle of the publishes, too few files might be new for another one.
    let mut fixture = Fixture::start_with(&Options::default().with_config("streams.compact.max.lag: 1s")).await;
    let request = wire::CreateStreamRequest {
        compact_enabled: Some(wire::NullableBool { value: true }),
        cleaner_interval: Some(wire::NullableInt64 { value: 1000 }),
        segment_max_bytes: Some(wire::NullableInt64 { value: 1 }),
        ..stream("readings")
    };
    fixture.client.create_stream(request).await.unwrap();
    publish_keys(&mut fixture.client, "a b - a b c a b d").await;
    let mut running = open(&mut fixture.client, offsets("readings", 0, 0, 9)).await.unwrap();
    assert_eq!(running.next().await.unwrap().offset, 0);
    compacted_to(&mut fixture.client, &[2, 5, 6, 7, 8]).await;

    // A stop that was removed is a stop, and a start that was removed begins with the next message.
    let (messages, end) = open(&mut fixture.client, offsets("readings", 0, 3, 4)).await.unwrap().to_end().await;
    assert_eq!((messages, end.code(), end.message()), (vec![], Code::ResourceExhausted, "Stop offset reached"));
    let between = open(&mut fixture.client, offsets("readings", 0, 3, 6)).await.unwrap().to_end().await.0;
    assert_eq!(between.iter().map(|message| message.offset).collect::<Vec<_>>(), [5, 6]);

    publish_keys(&mut fixture.client, "a b c d a b c d a b c d").await;
    let (messages, end) = running.to_end().await;
    assert_eq!((messages.last().unwrap().offset, end.code()), (9, Code::ResourceExhausted));
    compacted_to(&mut fixture.client, &[2, 17, 18, 19, 20]).await;

    let Fixture { server, _data: data, .. } = fixture;
    server.stop().await;
    let server = Server::start(&data.path().join("data")).await;
    let mut client = connect(&server).await;
    let messages = read_committed(&mut client, "readings", 0).await;
    assert_eq!(values(&messages), ["-", "a", "b", "c", "d"]);
}
