//! What a partition knows of its producers after its files were closed, or the file `producers` was harmed.

use std::io::{ErrorKind, IoSlice};
use std::sync::Arc;

use liftbridge_commitlog::{CommitLog, FaultyVolume, LogOptions, MemoryVolume, Volume};
use liftbridge_types::{AckPolicy, Offset, Stamp};

use crate::errors::PublishError;
use crate::partition::Partition;
use crate::requests::{Duplicate, Publish};
use crate::testing::{Node, PartitionTesting, request, spec};

/// Returns the offset of the message, and whether it was stored before.
async fn publish(partition: &Arc<Partition>, sequence: u32) -> Result<(u64, bool), PublishError> {
    let stamp = Stamp::from_wire((7, 0, sequence), None, false).ok();
    let message = Publish { stamp, ack_policy: AckPolicy::All, ..request(b"value") };
    let acked = partition.post_all(vec![message]).remove(0).await.unwrap()?;
    Ok((acked.offset.get(), acked.duplicate == Some(Duplicate::Stamp)))
}

#[tokio::test]
async fn a_damaged_file_of_producers_is_replaced_by_what_the_log_says() {
    let volume = Arc::new(MemoryVolume::new());
    let node = Node::new(Arc::clone(&volume) as Arc<dyn Volume>, |_| {});
    let partition = node.open(0);
    assert_eq!(publish(&partition, 0).await, Ok((0, false)));
    assert_eq!(publish(&partition, 1).await, Ok((1, false)));
    partition.pause().await;
    let file = volume.directory(&spec(0).directory).open("producers").unwrap();
    file.truncate(9).unwrap();
    file.append(9, &mut [IoSlice::new(b"these bytes are no state")]).unwrap();
    partition.resume().await;
    assert_eq!(publish(&partition, 0).await, Ok((0, true)));
    assert_eq!(publish(&partition, 2).await, Ok((2, false)));
}

#[tokio::test]
async fn a_deleted_file_of_producers_is_replaced_by_what_the_log_says() {
    let volume = Arc::new(MemoryVolume::new());
    let node = Node::new(Arc::clone(&volume) as Arc<dyn Volume>, |_| {});
    let partition = node.open(0);
    assert_eq!(publish(&partition, 0).await, Ok((0, false)));
    assert_eq!(publish(&partition, 1).await, Ok((1, false)));
    // First only the checkpoint shows that there was such a file, and then only the batches do.
    for names in [&["producers"][..], &["producers", "checkpoint", "00000000000000000000.index"]] {
        partition.pause().await;
        let storage = volume.directory(&spec(0).directory);
        for file in storage.list().unwrap().iter().filter(|file| names.contains(&file.name.as_str())) {
            storage.remove(&file.name).unwrap();
        }
        partition.resume().await;
        assert_eq!(publish(&partition, 0).await, Ok((0, true)), "{names:?}");
    }
    assert_eq!(publish(&partition, 2).await, Ok((2, false)));
}

#[tokio::test]
async fn the_file_of_producers_is_written_although_a_read_error_has_hidden_its_absence() {
    let mut stored_count = 0;
    // Each operation of the opening fails in turn. One of them looks for the file.
    for after in 0.. {
        let disk = FaultyVolume::new(1);
        let node = Node::new(Arc::new(disk.clone()), |_| {});
        let partition = node.open(0);
        partition.publish_and_wait("plain", AckPolicy::All).await.unwrap();
        partition.pause().await;
        let failing = disk.operation_count() + after;
        disk.fail_operation(after, ErrorKind::Other);
        partition.resume().await;
        if disk.operation_count() <= failing {
            break;
        }
        // Other failures may take the partition offline.
        let Ok((offset, _)) = publish(&partition, 0).await else { continue };
        stored_count += 1;
        partition.pause().await;
        partition.resume().await;
        assert_eq!(publish(&partition, 0).await, Ok((offset, true)), "operation {after}");
    }
    assert!(stored_count > 0, "a failed look for the file leaves the partition open");
}

#[tokio::test]
async fn a_producer_whose_messages_are_removed_is_still_known_after_one_read_error() {
    let disk = FaultyVolume::new(1);
    let node = Node::new(Arc::new(disk.clone()), |_| {});
    let partition = node.open(0);
    assert_eq!(publish(&partition, 0).await, Ok((0, false)));
    partition.publish_and_wait("plain", AckPolicy::All).await.unwrap();
    let mut assignment = spec(0).assignment;
    assignment.trimmed_to = Offset::new(1);
    partition.set_assignment(assignment, None).await;
    assert_eq!(partition.status().log_start, Offset::new(1));
    // The first stamp after a pause has the file opened, measured and read.
    for after in 0..3 {
        partition.pause().await;
        partition.resume().await;
        let failing = disk.operation_count() + after;
        disk.fail_operation(after, ErrorKind::Other);
        assert_eq!(publish(&partition, 0).await, Ok((0, true)), "operation {after}");
        assert!(disk.operation_count() > failing, "operation {after} was reached");
    }
}

#[tokio::test]
async fn a_log_without_stamps_and_ids_has_no_file_of_producers() {
    let volume = Arc::new(MemoryVolume::new());
    let node = Node::new(Arc::clone(&volume) as Arc<dyn Volume>, |_| {});
    let partition = node.open(0);
    partition.publish_and_wait("plain", AckPolicy::All).await.unwrap();
    assert_eq!(publish(&partition, 5).await, Err(PublishError::UnknownProducer));
    partition.pause().await;
    let files = volume.directory(&spec(0).directory).list().unwrap();
    assert!(files.iter().all(|file| file.name != "producers"), "{files:?}");
}

#[tokio::test]
async fn a_repetition_is_refused_if_its_first_copy_was_removed_without_being_read() {
    let volume = Arc::new(MemoryVolume::new());
    let storage = volume.directory(&spec(0).directory);
    let node = Node::new(Arc::clone(&volume) as Arc<dyn Volume>, |_| {});
    let partition = node.open(0);
    assert_eq!(publish(&partition, 0).await, Ok((0, false)));
    partition.publish_and_wait("plain", AckPolicy::All).await.unwrap();
    partition.pause().await;
    // On a full disk, messages are removed although the file `producers` does not have their stamps yet.
    let (mut log, _) = CommitLog::open(storage, LogOptions::default()).unwrap();
    assert_eq!(log.producers_end().unwrap(), Some(Offset::ZERO));
    log.trim(Offset::new(1), log.high_watermark()).unwrap();
    log.park(log.high_watermark()).unwrap();
    drop(log);
    partition.resume().await;
    assert!(matches!(publish(&partition, 0).await, Err(PublishError::StampsLost)));
    partition.publish_and_wait("plain", AckPolicy::All).await.unwrap();
}
