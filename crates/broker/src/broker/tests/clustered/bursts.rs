//! Many publishes of one client through a server that does not lead the partition.

use super::*;
use crate::publish::Publisher;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_without_room_for_its_own_clients_stores_what_others_forward() {
    let cluster = Cluster::of(2).await;
    cluster.create_on_all("orders").await;
    let leader = cluster.leader(&cluster.brokers[0], "orders").unwrap();
    let (leaders, others): (Vec<&Broker>, Vec<&Broker>) =
        cluster.brokers.iter().partition(|broker| *broker.id() == leader);
    let everything = leaders[0].node.replicas.host.admission().acquire(usize::MAX).await;
    let stored = tokio::time::timeout(Duration::from_secs(30), publish_ok(others[0], "orders", 0, "x")).await;
    assert_eq!(stored, Ok(0), "it waits for messages that may wait for the other server");
    drop(everything);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_in_a_row_go_to_another_leader_without_a_wait_for_each() {
    let cluster = Cluster::of(3).await;
    cluster.create_on_all("orders").await;
    let leader = cluster.leader(&cluster.brokers[0], "orders").unwrap();
    let other = cluster.brokers.iter().find(|broker| *broker.id() != leader).unwrap();
    let mut publisher = Publisher::new(other.clone());
    let mut outcomes = Vec::new();
    for value in ["one", "two", "three"] {
        let (reply, outcome) = PublishReply::one();
        assert!(publisher.publish(Authorized::internal(to("orders", 0, value)), reply).is_none());
        outcomes.push(outcome);
    }
    assert!(publisher.hand_over().is_none());
    for (offset, outcome) in outcomes.into_iter().enumerate() {
        assert_eq!(outcome.await.unwrap().unwrap().offset, Offset::new(offset as u64));
    }
    cluster.stop().await;
}
