//! Many partitions with a few messages each share their syncs, and keep what they acknowledged.

use std::path::Path;

use futures_util::StreamExt;
use liftbridge_client::{Client, NewStream, PartitionId, Record, Start, Stop, Subscribe};
use liftbridge_tests::server::{Server, within};
use tempfile::TempDir;

const PARTITIONS: u32 = 48;

async fn connected(server: &Server) -> Client {
    Client::builder([server.grpc.to_string()]).connect().await.unwrap()
}

fn partitions() -> impl Iterator<Item = PartitionId> {
    (0..PARTITIONS).map(|number| PartitionId::new(number).unwrap())
}

/// Publishes one message to each partition, again and again, until the journal was used. Returns how often.
async fn publish_until_journaled(server: &Server) -> u64 {
    let client = connected(server).await;
    let producer = client.producer_for("meters").at_least_once().build().await.unwrap();
    let journaled_before = server.metric("liftbridge_journaled_syncs_total").await;
    let mut rounds = 0;
    while server.metric("liftbridge_journaled_syncs_total").await == journaled_before {
        let mut acks = Vec::new();
        for partition in partitions() {
            acks.push(producer.send(Record::new("21.5").partition(partition)).await.unwrap());
        }
        for ack in acks {
            assert_eq!(ack.await.unwrap().synced, 1);
        }
        rounds += 1;
    }
    rounds
}

fn journal_files(data: &Path) -> usize {
    std::fs::read_dir(data.join("journal")).unwrap().count()
}

#[tokio::test]
async fn a_killed_server_keeps_what_went_through_the_journal_and_a_stopped_one_leaves_none() {
    let directory = TempDir::new().unwrap();
    let data = directory.path().join("data");
    let server = Server::start(&data).await;
    connected(&server).await.create_stream(NewStream::new("meters").partitions(PARTITIONS)).await.unwrap();
    let rounds = within("the journal is used", publish_until_journaled(&server)).await;
    server.kill().await;

    let server = Server::start(&data).await;
    assert_eq!(journal_files(&data), 0);
    let client = connected(&server).await;
    for partition in partitions() {
        let all = Subscribe::new("meters").partition(partition).start(Start::Earliest).stop(Stop::Latest);
        let messages = client.subscribe(all).await.unwrap().map(|message| message.unwrap());
        assert!(within("the messages", messages.count()).await as u64 >= rounds, "partition {partition}");
    }
    within("the journal is used after a restart", publish_until_journaled(&server)).await;
    server.stop().await;
    assert_eq!(journal_files(&data), 0);
}
