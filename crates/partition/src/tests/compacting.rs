use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_commitlog::MemoryVolume;
use liftbridge_types::{AckPolicy, ArchivePointer, Header, Offset, TIME_TO_LIVE_HEADER};

use crate::errors::SubscriptionEnd;
use crate::partition::Partition;
use crate::partition_spec::PartitionSpec;
use crate::read::Subscription;
use crate::requests::{StartPosition, StopPosition};
use crate::testing::{Node, PartitionTesting, request};

/// How often a test asks an idle partition to settle. By then, a compaction pass beside its turns must have ended.
const TIMEOUT: usize = 1_000_000;

/// Settings for a compacted log with one segment for each batch.
pub(crate) fn compacted(spec: &mut PartitionSpec) {
    spec.settings.segment_max_bytes = 1;
    spec.settings.compact_enabled = true;
}

/// Publishes a message for each letter, one by one; `-` has no key.
pub(crate) async fn publish_keys(partition: &Arc<Partition>, keys: &str) {
    for key in keys.split_whitespace() {
        let mut message = request(key.as_bytes());
        message.message.key = Some(message.message.value.clone()).filter(|key| key != "-");
        message.ack_policy = AckPolicy::All;
        partition.post_all(vec![message]).remove(0).await.unwrap().unwrap();
    }
}

/// Deletes `key` with a tombstone. Readers have a minute to see it.
pub(crate) async fn publish_tombstone(partition: &Arc<Partition>, key: &str) {
    let mut tombstone = request(b"");
    tombstone.message.key = Some(key.to_owned().into());
    tombstone.message.headers.push(Header { name: TIME_TO_LIVE_HEADER.into(), value: "60".into() });
    partition.post_all(vec![tombstone]).remove(0).await.unwrap().unwrap();
}

/// The offsets that a reader from the beginning gets.
pub(crate) async fn seen(partition: &Arc<Partition>) -> Vec<u64> {
    drain(partition.read(StartPosition::Earliest, StopPosition::Latest).await).await.0
}

/// The offsets that hold a record.
pub(crate) fn left(partition: &Partition) -> BTreeSet<u64> {
    let (seen, view) = partition.published_state().view();
    let mut reader = view.unwrap().reader(Offset::ZERO);
    let mut offsets = BTreeSet::new();
    while reader.next_offset() < seen.log_end {
        let batches = reader.read(Offset::MAX, 100).unwrap();
        offsets.extend(batches.iter().flat_map(|batch| batch.records()).map(|record| record.unwrap().offset.get()));
    }
    offsets
}

/// Waits until only these offsets are left.
pub(crate) async fn settle_to(partition: &Arc<Partition>, expected: &[u64]) {
    let expected: BTreeSet<u64> = expected.iter().copied().collect();
    for _ in 0..TIMEOUT {
        partition.settle().await;
        if left(partition) == expected {
            return;
        }
    }
    panic!("{:?} are left, and not {expected:?}", left(partition));
}

async fn drain(mut subscription: Subscription) -> (Vec<u64>, SubscriptionEnd) {
    let mut offsets = Vec::new();
    loop {
        match subscription.next().await {
            Ok(records) => offsets.extend(records.iter().map(|record| record.offset.get())),
            Err(end) => return (offsets, end),
        }
    }
}

#[tokio::test]
async fn of_each_key_the_newest_message_stays_and_readers_do_not_notice() {
    let node = Node::in_memory();
    let partition = node.open_with(0, compacted);
    publish_keys(&partition, "a b - a b c a b d").await;
    let mut early = partition.read(StartPosition::Earliest, StopPosition::Offset(7)).await;
    assert_eq!(early.next().await.unwrap()[0].offset, Offset::ZERO);
    node.advance(Duration::from_secs(600));
    settle_to(&partition, &[2, 5, 6, 7, 8]).await;

    let stopped = SubscriptionEnd::StopReached;
    assert_eq!(drain(early).await.1, stopped);
    for (start, stop, expected) in
        [(0, 8, vec![2, 5, 6, 7, 8]), (3, 6, vec![5, 6]), (0, 4, vec![2]), (3, 4, vec![]), (8, 8, vec![8])]
    {
        let (start, stop) = (StartPosition::Offset(start), StopPosition::Offset(stop));
        assert_eq!(drain(partition.read(start, stop).await).await, (expected.clone(), stopped.clone()), "{start:?}");
    }
    let downward = partition.subscribe(StartPosition::Latest, StopPosition::Offset(0), true).await.unwrap();
    assert_eq!(drain(downward).await, (vec![8, 7, 6, 5, 2], stopped.clone()));

    publish_keys(&partition, "e").await;
    let all = partition.read(StartPosition::Earliest, StopPosition::Latest).await;
    assert_eq!(drain(all).await, (vec![2, 5, 6, 7, 8, 9], stopped));
}

#[tokio::test]
async fn a_tombstone_is_shown_until_what_it_replaced_is_gone() {
    let node = Node::in_memory();
    let partition = node.open_with(0, compacted);
    publish_keys(&partition, "a b").await;
    publish_tombstone(&partition, "a").await;
    publish_keys(&partition, "c").await;
    assert_eq!(seen(&partition).await, [0, 1, 2, 3]);
    node.advance(Duration::from_secs(61));
    partition.settle().await;
    assert_eq!(seen(&partition).await, [0, 1, 2, 3], "a subscriber that reads 0 has to read 2");
    node.advance(Duration::from_secs(600));
    settle_to_seen(&partition, &[1, 3], 2).await;
}

#[tokio::test]
async fn a_tombstone_stays_in_a_log_that_is_not_compacted() {
    let node = Node::in_memory();
    let partition = node.open_with(0, |_| {});
    publish_keys(&partition, "a").await;
    publish_tombstone(&partition, "a").await;
    publish_keys(&partition, "b").await;
    node.advance(Duration::from_secs(600));
    partition.settle().await;
    assert_eq!(seen(&partition).await, [0, 1, 2]);
}

#[tokio::test]
async fn a_subscription_that_has_read_a_value_gets_its_tombstone_after_compaction() {
    let node = Node::in_memory();
    let partition = node.open_with(0, compacted);
    publish_keys(&partition, "a").await;
    let mut slow = partition.read(StartPosition::Earliest, StopPosition::Offset(2)).await;
    assert_eq!(slow.next().await.unwrap().len(), 1);
    publish_tombstone(&partition, "a").await;
    publish_keys(&partition, "b").await;
    node.advance(Duration::from_secs(600));
    settle_to_seen(&partition, &[2], 1).await;
    assert_eq!(drain(slow).await.0, [1, 2]);
}

#[tokio::test]
async fn a_tombstone_is_shown_while_the_archive_stands_in_for_damaged_files() {
    let node = Node::in_memory();
    let partition = node.open_with(0, compacted);
    publish_keys(&partition, "a").await;
    publish_tombstone(&partition, "a").await;
    publish_keys(&partition, "b").await;
    let pointer = ArchivePointer { end: Offset::new(1), ..ArchivePointer::default() };
    partition.published_state().show_archived(Some(Arc::new(pointer)));
    node.advance(Duration::from_secs(600));
    settle_to_seen(&partition, &[2], 1).await;
    partition.published_state().add_damage(Offset::ZERO..Offset::new(1));
    let batches = partition
        .read_batches(Offset::new(1), 1, crate::ReadClient::Unnamed, None, Default::default())
        .await
        .unwrap()
        .batches;
    assert_eq!(batches[0].header().record_count, 1);
}

/// Waits until readers get only these offsets. Until then they must also get `tombstone`. Only a read that overlaps
/// with the last compaction may get the old message without it.
pub(crate) async fn settle_to_seen(partition: &Arc<Partition>, expected: &[u64], tombstone: u64) {
    for _ in 0..TIMEOUT {
        partition.settle().await;
        let mut offsets = seen(partition).await;
        if !offsets.contains(&tombstone) {
            offsets = seen(partition).await;
        }
        if offsets == expected {
            return;
        }
        assert!(offsets.contains(&tombstone), "the deleted message is shown without its tombstone: {offsets:?}");
    }
    panic!("the tombstone is still shown");
}

#[tokio::test]
async fn a_log_that_is_closed_while_it_is_compacted_is_compacted_after_it_was_opened() {
    let node = Node::new(Arc::new(MemoryVolume::new()), |_| {});
    let partition = node.open_with(0, compacted);
    for round in 0..20_u64 {
        publish_keys(&partition, "a b c").await;
        node.advance(Duration::from_secs(600));
        partition.pause().await;
        partition.resume().await;
        assert!(left(&partition).len() as u64 >= 3, "round {round}");
    }
    node.advance(Duration::from_secs(600));
    settle_to(&partition, &[57, 58, 59]).await;
}

#[tokio::test]
async fn a_partition_that_is_deleted_while_it_is_compacted_leaves_nothing() {
    let volume = Arc::new(MemoryVolume::new());
    let node = Node::new(Arc::clone(&volume) as Arc<dyn liftbridge_commitlog::Volume>, |_| {});
    for number in 0..20 {
        let partition = node.open_with(number, compacted);
        publish_keys(&partition, "a b a b a b c").await;
        node.advance(Duration::from_secs(600));
        partition.delete().await;
    }
    node.host.stop(true);
    let left = liftbridge_commitlog::Volume::list_directories(&*volume, "streams/orders").unwrap();
    assert_eq!(left, Vec::<String>::new());
}
