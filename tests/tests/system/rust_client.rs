//! What programs in Rust ask of a server, through the client library.

use std::collections::BTreeSet;

use futures_util::StreamExt;
use liftbridge_client::{
    Client, ConsumerOptions, KeyHash, NewStream, Outgoing, Record, Start, Stop, Subscribe, partition_of_key,
};
use liftbridge_tests::server::{Options, Server, within};
use tempfile::TempDir;

const PARTITIONS: u32 = 3;

#[tokio::test]
async fn keyed_messages_are_read_from_all_partitions_with_and_without_a_group() {
    let data = TempDir::new().unwrap();
    let server = Server::start(data.path()).await;
    let client = Client::builder([server.grpc.to_string()]).connect().await.unwrap();
    client.create_stream(NewStream::new("orders").partitions(PARTITIONS)).await.unwrap();
    let keys: BTreeSet<String> = (0..12).map(|number| format!("customer-{number}")).collect();
    for key in &keys {
        let ack = client.publish_acked("orders", Outgoing::new(key.clone()).key(key.clone()).by_key()).await.unwrap();
        assert_eq!(ack.partition, partition_of_key(key.as_bytes(), PARTITIONS));
    }
    let whole = Subscribe::new("orders").start(Start::Earliest).stop(Stop::Latest);
    let messages = client.subscribe_all(whole).await.unwrap();
    let read: Vec<_> = within("the end", messages.map(|message| message.unwrap()).collect()).await;
    let partitions: BTreeSet<u32> = read.iter().map(|message| message.partition.get()).collect();
    assert_eq!(partitions.len(), 3);
    let text = |value: &[u8]| String::from_utf8(value.to_vec()).unwrap();
    assert_eq!(read.iter().map(|message| text(&message.value)).collect::<BTreeSet<_>>(), keys);

    let mut consumer = client.join_group("billing", ConsumerOptions::new(["orders"])).await.unwrap();
    let of_group = consumer.messages().take(keys.len()).map(|message| text(&message.unwrap().value)).collect();
    let of_group: BTreeSet<String> = within("all messages", of_group).await;
    assert_eq!(of_group, keys);
    consumer.close().await.unwrap();
}

#[tokio::test]
async fn every_way_to_publish_by_key_follows_the_hash_of_the_stream() {
    let data = TempDir::new().unwrap();
    let server = Server::start(data.path()).await;
    let client = Client::builder([server.grpc.to_string()]).connect().await.unwrap();
    client.create_stream(NewStream::new("orders").partitions(PARTITIONS)).await.unwrap();
    for hash in [KeyHash::Crc32, KeyHash::Murmur2] {
        client.set_key_hash("orders", hash).await.unwrap();
        let producer = client.producer_for("orders").build().await.unwrap();
        for key in (0..12).map(|number| format!("customer-{number}")) {
            let expected = hash.partition_of(key.as_bytes(), PARTITIONS);
            let message = Outgoing::new("order").key(key.clone()).by_key();
            assert_eq!(client.publish_acked("orders", message).await.unwrap().partition, expected);
            let sent = producer.send(Record::new(b"order").key(&key)).await.unwrap();
            assert_eq!(sent.await.unwrap().partition, expected);
        }
    }
}

#[tokio::test]
async fn the_largest_message_that_a_server_can_take_is_published_and_read() {
    const LARGEST: usize = 64 * 1024 * 1024;
    let data = TempDir::new().unwrap();
    let options = Options::default()
        .with_config(format!("clustering.replication.max.bytes: {LARGEST}"))
        .with_config(format!("limits.admission.bytes: {}", 2 * LARGEST));
    let server = Server::start_with(&data.path().join("data"), &options).await;
    let client = Client::builder([server.grpc.to_string()]).connect().await.unwrap();
    client.create_stream(NewStream::new("large")).await.unwrap();
    client.publish_acked("large", Outgoing::new(vec![7; LARGEST])).await.unwrap();
    let whole = Subscribe::new("large").start(Start::Earliest).stop(Stop::Latest);
    let mut messages = client.subscribe(whole).await.unwrap();
    let message = within("the message", messages.next()).await.unwrap().unwrap();
    assert!(message.value.len() == LARGEST && message.value.iter().all(|byte| *byte == 7));
}
