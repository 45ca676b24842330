use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use liftbridge_commitlog::{MemoryVolume, TimeGoal, TimedOffset, Volume as _};
use liftbridge_types::{ArchivePointer, LeaderEpoch, Offset, Timestamp};

use super::compacting::{publish_keys, settle_to};
use crate::archive_reads::{ArchiveFuture, ArchiveReads, ArchivedBlock, ComingBlock, ReturningReader};
use crate::pacing::Effort;
use crate::testing::Node;

/// An archive that only answers searches by Kafka's time, and not at once. It finds offset 1.
#[derive(Debug)]
struct Searched;

impl ArchiveReads for Searched {
    fn block(&self, _: Arc<ArchivePointer>, _: Offset, _: usize) -> ArchiveFuture<ArchivedBlock> {
        Box::pin(std::future::pending())
    }

    fn held_block(&self, _: Arc<ArchivePointer>, _: Offset, _: ReturningReader<'_>) -> ComingBlock {
        Box::pin(std::future::pending())
    }

    fn pass(&self, _: ReturningReader<'_>, _: Offset) {}

    fn outage(&self) -> Option<String> {
        None
    }

    fn find_time(&self, _: ArchivePointer, _: Timestamp) -> ArchiveFuture<Option<Offset>> {
        Box::pin(std::future::pending())
    }

    fn find_client_time(&self, pointer: ArchivePointer, _: TimeGoal) -> ArchiveFuture<Option<TimedOffset>> {
        Box::pin(async move {
            tokio::task::yield_now().await;
            let found = TimedOffset { offset: Offset::new(1), time: 0, leader_epoch: LeaderEpoch::new(1) };
            Ok(pointer.offsets().contains(&found.offset).then_some(found))
        })
    }
}

#[tokio::test]
async fn shed_files_are_gone_at_once_although_publishers_need_the_disk() {
    let volume = MemoryVolume::new();
    let node = Node::new(Arc::new(volume.clone()), |config| config.archive = Some(Arc::new(Searched)));
    let partition = node.open_with(0, |spec| (spec.settings.segment_max_bytes, spec.settings.tiered) = (1, true));
    publish_keys(&partition, "a b c d").await;
    let pointer = ArchivePointer { end: Offset::new(3), ..ArchivePointer::default() };
    partition.published_state().show_archived(Some(Arc::new(pointer)));
    node.host.server.pacer.time_round(|| ());
    let _other_work = node.host.server.pacer.step_at_once(Effort::Disk);
    partition.shed_archived(Offset::new(3)).await;
    let files = volume.directory(&partition.context.directory).list().unwrap();
    assert_eq!(files.iter().filter(|file| file.name.contains(".log")).count(), 1);
}

#[tokio::test]
async fn a_search_by_time_finds_a_message_that_leaves_the_disk_meanwhile() {
    let node = Node::new(Arc::new(MemoryVolume::new()), |config| config.archive = Some(Arc::new(Searched)));
    let partition = node.open_with(0, |spec| {
        (spec.settings.segment_max_bytes, spec.settings.tiered) = (1, true);
        spec.settings.local_retention = Some(Duration::from_secs(1));
    });
    let archive_and_clean = |end| {
        let pointer = ArchivePointer { end: Offset::new(end), ..ArchivePointer::default() };
        partition.published_state().show_archived(Some(Arc::new(pointer)));
        node.advance(Duration::from_secs(600));
    };
    publish_keys(&partition, "a b c d").await;
    archive_and_clean(1);
    settle_to(&partition, &[1, 2, 3]).await;

    let mut search = pin!(partition.find_by_client_time(TimeGoal::AtOrAfter(0)));
    assert!(search.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    archive_and_clean(3);
    settle_to(&partition, &[3]).await;
    assert_eq!(search.await.unwrap().unwrap().offset, Offset::new(1));
}
