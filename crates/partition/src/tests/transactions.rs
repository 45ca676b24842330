//! What a leader takes in a transaction, and what its readers get.

use std::sync::Arc;

use liftbridge_commitlog::{BatchRole, MemoryVolume};
use liftbridge_types::{AckPolicy, Offset, Stamp};

use crate::Isolation::{ReadCommitted, ReadUncommitted};
use crate::Outcome::{Abort, Commit};
use crate::testing::{Node, PartitionTesting, request};
use crate::{
    Isolation, Marker, Outcome, Partition, Publish, PublishError, PublishReply, StartPosition, StopPosition,
    SubscriptionEnd, TransactionError,
};

/// The serial of each transaction is its epoch.
fn stamp(epoch: u32, sequence: u32) -> Stamp {
    Stamp::from_wire((7, epoch, sequence), None, false).unwrap()
}

fn join(partition: &Partition, epoch: u32) {
    let ticket = partition.joins().ticket();
    partition.joins().join(ticket, stamp(epoch, 0).into(), epoch.into(), None).unwrap();
}

async fn write(partition: &Arc<Partition>, stamp: Stamp, is_transactional: bool) -> Result<u64, PublishError> {
    let message = Publish { stamp: Some(stamp), is_transactional, ack_policy: AckPolicy::All, ..request(b"value") };
    Ok(partition.post_all(vec![message]).remove(0).await.unwrap()?.offset.get())
}

async fn end(partition: &Arc<Partition>, epoch: u32, outcome: Outcome) -> Result<u64, PublishError> {
    let (reply, acked) = PublishReply::one();
    partition.publish_marker(Marker { producer: stamp(epoch, 0).into(), serial: epoch.into(), outcome }, reply);
    Ok(acked.await.unwrap()?.offset.get())
}

/// The offsets up to the newest message, or down to the oldest.
async fn read(partition: &Arc<Partition>, start: StartPosition, reverse: bool, isolation: Isolation) -> Vec<u64> {
    let stop = if reverse { StopPosition::OnCancel } else { StopPosition::Latest };
    let mut subscription = partition.subscribe_for(None, start, stop, reverse, isolation).await.unwrap();
    let mut offsets = Vec::new();
    loop {
        match subscription.next().await {
            Ok(records) => offsets.extend(records.iter().map(|record| record.offset.get())),
            Err(SubscriptionEnd::StopReached) => return offsets,
            Err(end) => panic!("{end}"),
        }
    }
}

#[tokio::test]
async fn readers_get_committed_messages_up_to_an_open_transaction_from_memory_and_from_files() {
    let node = Node::new(Arc::new(MemoryVolume::new()), |_| {});
    let partition = node.open(0);
    for (epoch, outcome) in (1..).zip([Some(Commit), Some(Abort), Some(Commit), Some(Abort), None]) {
        join(&partition, epoch);
        write(&partition, stamp(epoch, 0), true).await.unwrap();
        match outcome {
            Some(outcome) => _ = end(&partition, epoch, outcome).await.unwrap(),
            None => _ = partition.publish_and_wait("plain", AckPolicy::All).await.unwrap(),
        }
    }
    for _ in 0..2 {
        assert_eq!(read(&partition, StartPosition::Earliest, false, ReadCommitted).await, [0, 4]);
        assert_eq!(read(&partition, StartPosition::Latest, false, ReadCommitted).await, [4]);
        assert_eq!(read(&partition, StartPosition::Latest, true, ReadCommitted).await, [4, 0]);
        assert_eq!(read(&partition, StartPosition::Earliest, false, ReadUncommitted).await, [0, 2, 4, 6, 8, 9]);
        let new_only = partition.subscribe(StartPosition::NewOnly, StopPosition::OnCancel, false).await.unwrap();
        assert_eq!((new_only.next_offset(), partition.status().newest_end()), (Some(Offset::new(8)), Offset::new(5)));
        assert_eq!(
            partition.find(StartPosition::Timestamp(liftbridge_types::Timestamp::MAX)).await,
            Ok(Offset::new(10))
        );
        let mut whole = partition.subscribe(StartPosition::Offset(1), StopPosition::OnCancel, false).await.unwrap();
        let batches = whole.next_batches().await.unwrap().batches;
        assert_eq!(
            Vec::from_iter(batches.iter().map(|it| (it.header().base_offset.get(), it.role()))),
            [(4, BatchRole::Plain)]
        );
        partition.pause().await;
        partition.resume().await;
    }
}

#[tokio::test]
async fn a_leader_takes_batches_only_between_join_and_marker_and_from_the_first_one_on() {
    let node = Node::new(Arc::new(MemoryVolume::new()), |_| {});
    let partition = node.open(0);
    assert_eq!(write(&partition, stamp(1, 0), true).await, Err(TransactionError::NotJoined.into()));
    join(&partition, 1);
    assert_eq!(write(&partition, stamp(1, 0), true).await, Ok(0));
    assert_eq!(write(&partition, stamp(1, 1), false).await, Err(TransactionError::StillOpen.into()));
    assert_eq!(end(&partition, 1, Commit).await, Ok(1));
    assert_eq!(write(&partition, stamp(1, 1), true).await, Err(TransactionError::NotJoined.into()));

    join(&partition, 2);
    assert!(matches!(write(&partition, stamp(2, 1), true).await, Err(PublishError::OutOfSequence { .. })));
    assert_eq!(write(&partition, stamp(2, 0), true).await, Ok(2));
    assert_eq!(end(&partition, 1, Commit).await, Err(TransactionError::Over.into()));
    partition.set_readonly(true).await;
    assert_eq!(end(&partition, 2, Abort).await, Ok(3));
}
