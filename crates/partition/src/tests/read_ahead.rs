//! Batches that are read before their client asks for them.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_commitlog::MemoryVolume;
use liftbridge_types::{AckPolicy, Offset};

use crate::testing::{Node, PartitionTesting};
use crate::{Isolation, ReadAhead};

#[tokio::test]
async fn batches_are_delivered_only_at_their_offset_from_the_same_log_and_for_a_second() {
    let node = Node::new(Arc::new(MemoryVolume::new()), |config| config.log_options.tail_bytes_max = 0);
    let partition = node.open(0);
    for value in ["a", "b", "c"] {
        partition.publish_and_wait(value, AckPolicy::All).await.unwrap();
    }
    let ahead = ReadAhead::default();
    let begin = || ahead.begin(partition.plan_read(Offset::new(1), 4096, None, Isolation::default()).into_iter(), 4096);
    let take = async |start| {
        let read = ahead.take(&partition, Offset::new(start), Isolation::default()).await?;
        Some(Vec::from_iter(read.batches.iter().map(|batch| batch.header().base_offset.get())))
    };
    begin();
    assert_eq!(take(1).await, Some(vec![1, 2]));
    begin();
    assert_eq!(take(0).await, None);
    begin();
    partition.pause().await;
    partition.resume().await;
    assert_eq!(take(1).await, None);

    tokio::time::pause();
    begin();
    tokio::time::advance(Duration::from_secs(2)).await;
    tokio::task::yield_now().await;
    assert_eq!(take(1).await, None);
}
