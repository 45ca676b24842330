//! New settings on a full disk, where the first partitions of a stream make room before the others have their turn.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_commitlog::FaultyVolume;
use liftbridge_types::{AckPolicy, StreamSettings, TopicConfigs};

use crate::partition::Partition;
use crate::testing::{Node, PartitionTesting};

const MESSAGE_COUNT: u64 = 10;
/// Half of the messages of one partition are enough room for a server.
const MESSAGE_BYTES: usize = 900_000;

/// Two partitions without a checkpoint, on a disk that is full.
async fn on_full_disk(settings: &StreamSettings) -> (FaultyVolume, Node, [Arc<Partition>; 2]) {
    let volume = FaultyVolume::new(1);
    let node = Node::new(Arc::new(volume.clone()), |_| {});
    let partitions = [0, 1].map(|number| node.open_with(number, |spec| spec.settings = settings.clone()));
    let large = "x".repeat(MESSAGE_BYTES);
    for partition in &partitions {
        for _ in 0..MESSAGE_COUNT {
            partition.publish_and_wait(&large, AckPolicy::All).await.unwrap();
        }
    }
    volume.limit_free_bytes(Some(0));
    (volume, node, partitions)
}

/// The log start of the partition after it has got these settings.
async fn start_with(partition: &Arc<Partition>, settings: &StreamSettings) -> u64 {
    partition.set_settings(settings.clone()).await;
    partition.view_for_upload().await.unwrap().log_start().get()
}

#[tokio::test]
async fn a_limit_frees_all_paused_partitions_although_the_first_one_makes_room() {
    let settings = StreamSettings { segment_max_bytes: 1, ..StreamSettings::default() };
    let (_volume, node, [first, second]) = on_full_disk(&settings).await;
    first.pause().await;
    second.pause().await;
    let limited = StreamSettings { retention_max_messages: Some(2), ..settings };
    assert_eq!(start_with(&first, &limited).await, MESSAGE_COUNT - 2);
    assert_eq!(node.host.full_disk(), None);
    assert_eq!(start_with(&second, &limited).await, MESSAGE_COUNT - 2);
}

#[tokio::test]
async fn a_limit_cuts_into_the_segments_of_all_partitions_although_there_is_room_after_the_first() {
    let (volume, _node, [first, second]) = on_full_disk(&StreamSettings::default()).await;
    let mut limited = StreamSettings { retention_max_messages: Some(2), ..StreamSettings::default() };
    limited.topic_configs.set(TopicConfigs::MESSAGES_RULE, TopicConfigs::AT_LEAST);
    assert_eq!(start_with(&first, &limited).await, MESSAGE_COUNT - 2);
    // A hole frees nothing on this volume.
    volume.limit_free_bytes(None);
    assert_eq!(start_with(&second, &limited).await, MESSAGE_COUNT - 2);
}

#[tokio::test]
async fn a_paused_partition_removes_nothing_once_the_disk_has_had_room_for_a_while() {
    let settings = StreamSettings { segment_max_bytes: 1, ..StreamSettings::default() };
    let (volume, node, [partition, _]) = on_full_disk(&settings).await;
    partition.pause().await;
    assert!(node.host.full_disk().is_some());
    volume.limit_free_bytes(None);
    node.advance(Duration::from_mins(1));
    assert_eq!(start_with(&partition, &StreamSettings { retention_max_messages: Some(2), ..settings }).await, 0);
}
