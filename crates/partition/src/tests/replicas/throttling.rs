//! Which followers the limit of moves applies to.

use std::num::NonZero;

use super::*;
use crate::move_throttle::{AgreedCopies, NewReplica};

const STEP: Duration = Duration::from_millis(100);

/// Tells the leader that a move adds the replica with this number.
fn throttle(replicas: &Replicas, number: usize, bytes_per_second: u64) {
    let leader = replicas.partition(0);
    let replica =
        NewReplica { stream: leader.context.stream_id, partition: leader.route().partition, server: broker(number) };
    leader.host.set_agreed_copies(AgreedCopies {
        bytes_per_second: NonZero::new(bytes_per_second),
        replicas: vec![replica],
        sender_counts: [(broker(number), 1)].into(),
        ..AgreedCopies::default()
    });
}

/// Replica 2 is cut off, out of sync, and lacks 40 batches of a little more than 10,000 bytes.
async fn with_empty_replica() -> Replicas {
    let mut replicas = replicas(3).await;
    replicas.cut_off(2, true).await;
    replicas.agree(|agreed| agreed.in_sync = vec![broker(0), broker(1)], &[0, 1, 2]).await;
    for _ in 0..40 {
        publish(&replicas, 0, &[&"x".repeat(10_000)]).await;
    }
    replicas
}

async fn pass_seconds(replicas: &Replicas, seconds: u32) {
    for _ in 0..seconds * 10 {
        replicas.advance(STEP).await;
    }
}

#[tokio::test]
async fn a_new_replica_gets_its_records_at_the_limit_until_that_is_lifted() {
    let replicas = with_empty_replica().await;
    throttle(&replicas, 2, 20_000);
    replicas.cut_off(2, false).await;
    pass_seconds(&replicas, 10).await;
    assert_eq!(replicas.ends(2).1, 19);
    assert_eq!(replicas.partition(0).host.moved_bytes(), replicas.partition(2).published_state().stored_bytes());
    throttle(&replicas, 2, 0);
    replicas.advance(STEP).await;
    check_same(&replicas, 3, 40).await;
}

#[tokio::test]
async fn neither_an_in_sync_replica_nor_one_that_returns_is_throttled() {
    let replicas = with_empty_replica().await;
    throttle(&replicas, 1, 1);
    replicas.cut_off(2, false).await;
    publish(&replicas, 0, &["a"]).await;
    check_same(&replicas, 3, 41).await;
    assert_eq!(replicas.partition(0).host.moved_bytes(), 0);
}

#[tokio::test]
async fn a_replica_that_is_proposed_as_in_sync_is_not_throttled_because_commits_wait_for_it() {
    let mut replicas = with_empty_replica().await;
    replicas.cut_off(2, false).await;
    assert_eq!(replicas.asked_in_sync(0), Some(vec![0, 1, 2]));
    throttle(&replicas, 2, 1);
    drop(replicas.partition(0).post_publish("a", AckPolicy::All, -1));
    replicas.settle().await;
    assert_eq!(replicas.ends(0), (41, 41));
}

#[tokio::test]
async fn a_paused_partition_stays_open_while_its_copy_waits_for_long() {
    let replicas = with_empty_replica().await;
    for number in 0..3 {
        replicas.partition(number).pause().await;
    }
    throttle(&replicas, 2, 400);
    replicas.cut_off(2, false).await;
    replicas.partition(0).catch_up().await;
    pass_seconds(&replicas, 55).await;
    replicas.partition(2).resume().await;
    assert_eq!(replicas.ends(2).1, 2);
}

#[tokio::test]
async fn the_reminders_of_a_leader_do_not_multiply_while_its_copy_waits() {
    let replicas = with_empty_replica().await;
    throttle(&replicas, 2, 1);
    replicas.cut_off(2, false).await;
    for _ in 0..100 {
        publish(&replicas, 0, &["a"]).await;
        replicas.advance(A_MOMENT).await;
    }
    pass_seconds(&replicas, 1).await;
    // Each reminder holds a weak reference.
    let reminder_count = Arc::weak_count(replicas.partition(0));
    assert!(reminder_count < 10, "{reminder_count}");
}
