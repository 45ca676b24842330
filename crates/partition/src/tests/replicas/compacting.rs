//! Replicas that compact their logs independently of each other.

use super::super::compacting::{compacted, left, publish_keys, publish_tombstone, seen, settle_to, settle_to_seen};
use super::*;
use crate::partition::Partition;

/// Publishes through the leader. The followers get the messages when they can.
async fn publish_by_key(replicas: &Replicas, keys: &str) {
    let leader = Arc::clone(replicas.partition(0));
    for key in keys.split_whitespace().map(str::to_owned) {
        let leader = Arc::clone(&leader);
        settle_until(replicas, async move { publish_keys(&leader, &key).await }).await;
    }
}

/// Delivers messages until `publishing` is done.
async fn settle_until(replicas: &Replicas, publishing: impl Future<Output = ()> + Send + 'static) {
    let publishing = tokio::spawn(publishing);
    while !publishing.is_finished() {
        replicas.settle().await;
        tokio::task::yield_now().await;
    }
    publishing.await.unwrap();
}

/// Whether a batch of the log begins before `offset` and ends after it.
fn is_amid_a_batch(partition: &Partition, offset: u64) -> bool {
    let (_, view) = partition.published_state().view();
    let batches = view.unwrap().reader(Offset::new(offset)).read(Offset::MAX, 1).unwrap();
    batches[0].header().base_offset < Offset::new(offset)
}

#[tokio::test]
async fn a_follower_that_was_away_goes_on_amid_what_its_leader_has_compacted() {
    let mut amid_count = 0;
    for away_after in ["a", "a b", "a b a", "a b a b"] {
        let several_to_a_segment = |_: &mut HostConfig, spec: &mut PartitionSpec| {
            compacted(spec);
            spec.settings.segment_max_bytes = 150;
        };
        let mut replicas = replicas_with(3, several_to_a_segment).await;
        publish_by_key(&replicas, away_after).await;
        replicas.advance(A_MOMENT).await;
        replicas.cut_off(2, true).await;
        replicas.advance(LONG).await;
        replicas.agree(|agreed| agreed.in_sync = vec![broker(0), broker(1)], &[0, 1]).await;
        publish_by_key(&replicas, "a b a b c").await;
        let end = replicas.ends(0).1;
        replicas.advance(Duration::from_secs(600)).await;
        settle_to(replicas.partition(0), &[end - 3, end - 2, end - 1]).await;
        amid_count += u64::from(is_amid_a_batch(replicas.partition(0), replicas.ends(2).1));

        replicas.cut_off(2, false).await;
        replicas.agree(|agreed| agreed.in_sync.push(broker(2)), &[0, 1, 2]).await;
        replicas.advance(A_MOMENT).await;
        assert_eq!(replicas.ends(2), (end, end), "away after `{away_after}`");
        assert!(left(replicas.partition(2)).is_superset(&left(replicas.partition(0))));

        // Replica 2 leads. Its log differs from the others', but all replicas have the same end.
        replicas.elect(2, &[0, 1, 2], &[0, 1, 2]).await;
        publish(&replicas, 2, &["d"]).await;
        replicas.advance(A_MOMENT).await;
        for number in 0..3 {
            assert_eq!(replicas.ends(number), (end + 1, end + 1), "replica {number}, away after `{away_after}`");
        }
    }
    assert!(amid_count > 0, "the leader has one batch where a follower has part of the offsets");
}

/// The other replicas have compacted the deleted message away. The replica that was away still has it.
#[tokio::test]
async fn a_replica_that_was_away_while_a_key_was_deleted_shows_the_tombstone_as_leader() {
    let mut replicas = replicas_with(3, |_, spec| compacted(spec)).await;
    publish_by_key(&replicas, "a b").await;
    replicas.advance(A_MOMENT).await;
    replicas.cut_off(2, true).await;
    replicas.advance(LONG).await;
    replicas.agree(|agreed| agreed.in_sync = vec![broker(0), broker(1)], &[0, 1]).await;
    let leader = Arc::clone(replicas.partition(0));
    settle_until(&replicas, async move { publish_tombstone(&leader, "a").await }).await;
    publish_by_key(&replicas, "c").await;
    replicas.advance(Duration::from_secs(600)).await;
    settle_to_seen(replicas.partition(0), &[1, 3], 2).await;

    replicas.cut_off(2, false).await;
    replicas.agree(|agreed| agreed.in_sync.push(broker(2)), &[0, 1, 2]).await;
    replicas.advance(A_MOMENT).await;
    replicas.elect(2, &[0, 1, 2], &[0, 1, 2]).await;
    assert_eq!(seen(replicas.partition(2)).await, [0, 1, 2, 3]);
    replicas.advance(Duration::from_secs(600)).await;
    settle_to_seen(replicas.partition(2), &[1, 3], 2).await;
}
