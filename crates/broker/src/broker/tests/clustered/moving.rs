//! Partitions that move to another server and back.

use liftbridge_metadata_raft::AssignReplicas;

use super::*;
use crate::AlterStream;

/// Gives the only replica of `orders` to one broker.
async fn move_to(cluster: &Cluster, at: usize) {
    let (partition, _) = cluster.brokers[0].agreed_partition("orders", 0).unwrap();
    let command = Command::AssignReplicas(AssignReplicas { partition, replicas: vec![id(at)] });
    cluster.brokers[0].node.member.agreement.agree(command).await.unwrap();
    let has_moved = |broker: &Broker| {
        let count = broker.node.replicas.streams.get("orders").map(|stream| stream.replicas().count());
        leader(broker, "orders") == Some(id(at)) && count == Some(usize::from(*broker.id() == id(at)))
    };
    cluster.until("the partition has moved", has_moved).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_returns_has_the_changes_that_were_made_while_it_was_away() {
    let cluster = Cluster::of(2).await;
    let home = &cluster.brokers[0];
    let checking = |is_on| SettingOverrides { optimistic_concurrency_control: Some(is_on), ..Default::default() };
    create(home, CreateStream { overrides: checking(true), ..stream("orders") }).await;
    move_to(&cluster, 0).await;
    set_readonly(home, "orders", &[], true).await.unwrap();

    move_to(&cluster, 1).await;
    set_readonly(home, "orders", &[], false).await.unwrap();
    let alter = AlterStream { name: "orders".to_owned(), changes: checking(false), unset: Vec::new() };
    home.streams().alter_stream(Authorized::internal(alter)).await.unwrap();

    move_to(&cluster, 0).await;
    // The old state would refuse this as read-only, and the old settings for its offset.
    let stored = publish(home, Publish { expected_offset: 7, ..to("orders", 0, "x") }).await;
    assert_eq!(stored.map(|acked| acked.offset.get()), Ok(0));

    move_to(&cluster, 1).await;
    pause(home, "orders", &[], false).await.unwrap();
    move_to(&cluster, 0).await;
    assert!(home.node.replicas.streams.get("orders").unwrap().replicas().all(|replica| replica.is_paused()));
    assert_eq!(publish_ok(home, "orders", 0, "y").await, 1);
    cluster.stop().await;
}
