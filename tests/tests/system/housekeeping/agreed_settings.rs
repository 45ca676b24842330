//! What a stream keeps, and who can reach it, does not depend on the settings of the server that holds it.

use liftbridge_tests::cluster::{Cluster, Member};
use liftbridge_tests::kafka::{Kafka, KafkaMessage};
use liftbridge_tests::server::{Options, Server};

use super::{await_cleanings, client_of, options, run, until_health, values};
use crate::links::until;

fn keeping_for(age: &str) -> Options {
    options().with_config(format!("streams.retention.max.age: {age}"))
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
async fn a_shorter_default_retention_deletes_nothing_until_the_last_server_has_it() {
    let short = keeping_for("1s");
    let mut cluster = Cluster::start(2, &keeping_for("0")).await;
    let first = cluster.members[0].running();
    run(first, "streams create ledger --replication-factor 2").await;
    run(first, "streams create single --replication-factor 1").await;
    run(first, "publish ledger old").await;
    run(first, "publish single old").await;
    let assert_kept = async |server: &Server| {
        await_cleanings(server).await;
        assert_eq!(values(server, "ledger").await, ["old"]);
        assert_eq!(values(server, "single").await, ["old"]);
    };

    cluster.grow(&short).await;
    let new = cluster.members[2].running();
    run(new, "partitions assign ledger 0 node-2 node-0 --wait").await;
    run(new, "partitions assign single 0 node-2 --wait").await;
    cluster.until("the new server to lead", "node-2", "ledger", |partition| partition.leader == "node-2").await;
    assert_kept(new).await;
    let warning = "warning: `node-2`: `streams.retention.max.age` is 1s here, but the cluster goes by unlimited";
    until_health(new, 0, warning).await;

    cluster.members[0].stop().await;
    cluster.members[0].restart_with_config(&short).await;
    until_health(cluster.members[2].running(), 0, "warning: `node-0`: `streams.retention.max.age`").await;
    assert_kept(cluster.members[2].running()).await;

    cluster.members[1].stop().await;
    cluster.members[1].restart_with_config(&short).await;
    let new = cluster.members[2].running();
    until(async || values(new, "ledger").await, Vec::is_empty).await;
    until(async || values(new, "single").await, Vec::is_empty).await;
    let health = until_health(new, 0, "healthy").await;
    assert!(!health.contains("streams.retention"), "{health}");
}

/// Waits until each partition of `orders` has a leader other than `gone`. Asserts that none has `node-3`, and that
/// these servers take a Kafka record for each.
async fn assert_served_by(members: &[Member], gone: &str) {
    let client = client_of(members[0].running()).await;
    let leaders = async || {
        let orders = client.fetch_metadata(&["orders"]).await.unwrap().streams.remove(0);
        Vec::from_iter(orders.partitions.into_iter().map(|partition| partition.leader))
    };
    let leaders = until(leaders, |all| all.iter().all(|leader| leader.as_ref().is_some_and(|id| id != gone))).await;
    assert!(leaders.iter().flatten().all(|leader| leader != "node-3"), "{leaders:?}");
    let kafka = Kafka::of(members.iter().map(Member::running));
    for partition in 0..8 {
        kafka.produce("orders", partition, &[KafkaMessage { key: "key", value: Some("order") }]).await;
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
async fn a_server_without_the_kafka_listener_of_the_others_gets_replicas_but_no_leadership() {
    let mut cluster = Cluster::start(3, &options()).await;
    run(cluster.members[0].running(), "streams create orders --partitions 8").await;
    cluster.grow(&Options::default()).await;
    let first = cluster.members[0].running();
    until_health(first, 0, "warning: `node-3`: `kafka.listen` is unset here").await;

    run(first, "cluster rebalance --wait").await;
    let described = run(first, "streams describe orders").await;
    assert!(described.contains("node-3"), "{described}");
    assert_served_by(&cluster.members[..3], "").await;

    // By this order of its replicas, the server without the listener would be the next leader.
    run(first, "partitions assign orders 0 node-2 node-3 node-0 --wait").await;
    cluster.until("a leader to kill", "node-0", "orders", |partition| partition.leader == "node-2").await;
    cluster.members[2].kill().await;
    assert_served_by(&cluster.members[..2], "node-2").await;
}
