//! What is stored and not committed yet.

use liftbridge_tests::admin::admin;
use liftbridge_tests::api::{Pipeline, connect, publish, stream, wire};
use liftbridge_tests::cluster::Cluster;
use liftbridge_tests::server::{Options, within};

const STREAM: &str = "half";

#[tokio::test]
async fn reading_what_is_there_waits_for_nothing_uncommitted() {
    let mut cluster = Cluster::start(2, &Options::default()).await;
    let replicated = wire::CreateStreamRequest { replication_factor: 2, ..stream(STREAM) };
    connect(cluster.members[0].running()).await.create_stream(replicated).await.unwrap();
    let leader = cluster.until("a full set", "node-0", STREAM, |partition| partition.isr.len() == 2).await.leader;
    let mut client = connect(cluster.member(&leader).running()).await;
    let mut pipeline = Pipeline::open(&mut client).await;
    within("an ack", pipeline.publish(publish(STREAM, 0, "committed"))).await.unwrap();

    // Without the other server there is no majority to agree that it is out of sync.
    let other = cluster.members.iter().map(|member| member.id.clone()).find(|id| *id != leader).unwrap();
    cluster.member(&other).kill().await;
    let stored = wire::PublishRequest { ack_policy: wire::AckPolicy::Leader.into(), ..publish(STREAM, 0, "stored") };
    let stored = within("an answer", pipeline.publish(stored)).await;
    let server = cluster.member(&leader).running();
    let read = within("the end of what is committed", admin(server, &["subscribe", STREAM, "--values"])).await;
    assert_eq!(read.succeeded(), "committed\n", "the other one: {stored:?}");
}
