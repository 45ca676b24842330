//! From one server to three and on without the first, while messages come.

use liftbridge_tests::admin::admin;
use liftbridge_tests::api::{connect, create, publish_values, read_committed, values, wire};
use liftbridge_tests::cluster::Cluster;
use liftbridge_tests::damage::partition_directories;
use liftbridge_tests::server::{Options, next_check, within};

const STREAM: &str = "moved";

#[tokio::test]
async fn a_single_server_is_joined_by_others_and_leaves_with_nothing_lost() {
    let mut cluster = Cluster::start(1, &Options::default()).await;
    create(&mut connect(cluster.members[0].running()).await, STREAM, 2).await;
    let texts: Vec<String> = (0..200).map(|number| format!("message-{number}")).collect();
    let texts: Vec<&str> = texts.iter().map(String::as_str).collect();
    publish_values(&mut connect(cluster.members[0].running()).await, STREAM, 0, &texts[..20]).await;
    // From now on it leads in a leadership of an earlier life.
    cluster.members[0].stop().await;
    cluster.members[0].restart().await;
    cluster.grow(&Options::default()).await;
    cluster.grow(&Options::default()).await;

    let [first, second, _] = &cluster.members[..] else { panic!("there are three") };
    admin(first.running(), &["streams", "alter", STREAM, "--replication-factor", "2"]).await.succeeded();
    cluster.until("two in sync", "node-0", STREAM, |partition| partition.isr.len() == 2).await;
    let trial = admin(first.running(), &["cluster", "drain", "node-0", "--dry-run"]).await.succeeded();
    assert!(trial.contains(STREAM) && trial.ends_with("would move\n"), "{trial}");
    let mut client = connect(second.running()).await;
    let drain = admin(first.running(), &["cluster", "drain", "node-0", "--wait"]);
    let (drained, _) = tokio::join!(drain, publish_values(&mut client, STREAM, 0, &texts[20..]));
    // The cluster's own streams are on all three.
    assert!(drained.code == 1 && drained.stderr.contains("`node-0` still keeps 8 partitions"), "{}", drained.stderr);

    let is_elsewhere = |partition: &wire::PartitionMetadata| !partition.replicas.iter().any(|id| id == "node-0");
    cluster.until("others", "node-1", STREAM, is_elsewhere).await;
    within("its files to go", async {
        while !partition_directories(&cluster.members[0].running().data).is_empty() {
            next_check().await;
        }
    })
    .await;
    cluster.member("node-0").stop().await;
    let is_led = |partition: &wire::PartitionMetadata| !partition.leader.is_empty();
    let leader = cluster.until("a leader", "node-1", STREAM, is_led).await.leader;
    let mut reader = connect(cluster.member(&leader).running()).await;
    assert_eq!(values(&read_committed(&mut reader, STREAM, 0).await), texts);
}

#[tokio::test]
async fn a_server_without_a_replica_shows_the_end_of_a_paused_partition() {
    let mut cluster = Cluster::start(1, &Options::default()).await;
    create(&mut connect(cluster.members[0].running()).await, STREAM, 1).await;
    publish_values(&mut connect(cluster.members[0].running()).await, STREAM, 0, &["a", "b", "c"]).await;
    admin(cluster.members[0].running(), &["streams", "pause", STREAM]).await.succeeded();
    cluster.grow(&Options::default()).await;

    let shown = admin(cluster.members[1].running(), &["streams", "describe", STREAM, "--format", "json"]).await;
    let shown: serde_json::Value = serde_json::from_str(&shown.succeeded()).unwrap();
    assert_eq!(shown["partitions"][0]["paused"], true);
    assert_eq!(shown["partitions"][0]["high_watermark"], 3);
    assert_eq!(shown["partitions"][0]["log_end"], 3);
}
