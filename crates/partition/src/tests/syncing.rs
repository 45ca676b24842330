//! Syncs beside the turns, and through the journal.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_commitlog::{FaultyVolume, JOURNAL_DIRECTORY, Volume};
use liftbridge_types::{AckPolicy, Offset};

use crate::errors::PublishError;
use crate::host_config::HostConfig;
use crate::testing::{GatedVolume, Node, PartitionTesting};
use crate::turn::{Duty, Event};

fn always_beside(config: &mut HostConfig) {
    config.syncs.journal.entry_bytes_max = 0;
}

fn always_journaled(config: &mut HostConfig) {
    config.syncs.journal.entry_bytes_max = u64::MAX;
}

fn journal_files(volume: &dyn Volume) -> usize {
    volume.directory(JOURNAL_DIRECTORY).list().unwrap().len()
}

#[tokio::test]
async fn a_partition_appends_while_its_sync_runs_and_acknowledges_only_what_is_synced() {
    let volume = GatedVolume::default();
    let node = Node::new(Arc::new(volume.clone()), always_beside);
    let partition = node.open(0);
    partition.publish_and_wait("first", AckPolicy::All).await.unwrap();
    let syncs_before = volume.log_syncs();
    volume.close_gate();
    let mut held = partition.post_publish("held", AckPolicy::All, -1);
    volume.wait_for_sync();
    let mut behind = partition.post_publish("behind", AckPolicy::All, -1);
    assert_eq!(partition.publish_and_wait("written", AckPolicy::Leader).await.unwrap().offset, Offset::new(3));
    assert!(held.try_recv().is_err() && behind.try_recv().is_err());
    assert_eq!(partition.status().high_watermark, Offset::new(1));
    volume.open_gate();
    assert_eq!([held.await.unwrap().unwrap().offset, behind.await.unwrap().unwrap().offset], [1, 2].map(Offset::new));
    assert_eq!(volume.log_syncs() - syncs_before, 2, "all that came during one sync shares the next");
}

#[tokio::test]
async fn a_stop_acknowledges_the_publishes_before_it_although_their_sync_has_not_ended() {
    let volume = GatedVolume::default();
    let node = Node::new(Arc::new(volume.clone()), always_beside);
    let partition = node.open(0);
    partition.publish_and_wait("first", AckPolicy::All).await.unwrap();
    volume.close_gate();
    let held = partition.post_publish("held", AckPolicy::All, -1);
    volume.wait_for_sync();
    let behind = partition.post_publish("behind", AckPolicy::All, -1);
    let stopped = partition.shutdown();
    volume.open_gate();
    stopped.await;
    assert!(held.await.unwrap().is_ok() && behind.await.unwrap().is_ok());
}

#[tokio::test]
async fn a_sync_that_fails_outside_of_the_turn_acknowledges_nothing() {
    for rules in [always_beside, always_journaled] {
        let volume = FaultyVolume::new(1);
        let node = Node::new(Arc::new(volume.clone()), rules);
        node.host.allow_journal();
        let partition = node.open(0);
        partition.publish_and_wait("first", AckPolicy::All).await.unwrap();
        volume.fail_syncs(Some(std::io::ErrorKind::Other));
        let outcome = partition.publish_and_wait("second", AckPolicy::All).await;
        assert!(matches!(outcome, Err(PublishError::WentOffline { .. })), "{outcome:?}");
        assert_eq!(partition.status().high_watermark, Offset::new(1));
    }
}

#[tokio::test]
async fn messages_that_only_the_journal_has_survive_a_power_cut() {
    for seed in 0..8 {
        let volume = FaultyVolume::new(seed);
        let node = Node::new(Arc::new(volume.clone()), always_journaled);
        node.host.allow_journal();
        let partitions = [0, 1, 2].map(|number| node.open(number));
        for answer in partitions.each_ref().map(|partition| partition.post_publish("kept", AckPolicy::All, -1)) {
            answer.await.unwrap().unwrap();
        }
        assert_eq!(journal_files(&volume), 1);
        node.host.stop(false);
        volume.crash();
        let node = Node::new(Arc::new(volume.clone()), |_| {});
        assert_eq!([0, 1, 2].map(|number| node.open(number).status().high_watermark), [Offset::new(1); 3]);
        assert_eq!(journal_files(&volume), 0);
    }
}

#[tokio::test]
async fn the_journal_is_not_used_before_it_is_allowed_and_is_empty_after_a_clean_stop() {
    let volume = FaultyVolume::new(1);
    let node = Node::new(Arc::new(volume.clone()), always_journaled);
    let partition = node.open(0);
    partition.publish_and_wait("own sync", AckPolicy::All).await.unwrap();
    assert_eq!(journal_files(&volume), 0);
    node.host.allow_journal();
    partition.publish_and_wait("shared sync", AckPolicy::All).await.unwrap();
    assert_eq!(journal_files(&volume), 1);
    partition.shutdown().await;
    node.host.stop(true);
    assert_eq!(journal_files(&volume), 0);
}

#[tokio::test]
async fn the_journal_keeps_no_file_of_an_idle_partition_open() {
    let volume = GatedVolume::default();
    let node = Node::new(Arc::new(volume.clone()), always_journaled);
    node.host.allow_journal();
    let partition = node.open(0);
    partition.publish_and_wait("shared sync", AckPolicy::All).await.unwrap();
    assert_eq!(volume.open_files(), 2);
    node.advance(Duration::from_secs(60));
    until("parking has the journal settled", || volume.open_files() == 0 && journal_files(&volume) == 0).await;
}

async fn until(what: &str, is_done: impl Fn() -> bool) {
    let done = async {
        let mut looks = tokio::time::interval(Duration::from_millis(1));
        while !is_done() {
            looks.tick().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), done).await.expect(what);
}

#[tokio::test]
async fn the_messages_of_a_deleted_partition_leave_the_spare_files_of_the_ring() {
    let volume = GatedVolume::default();
    let node = Node::new(Arc::new(volume.clone()), |config| config.syncs.ring_bytes_max = 32 * 1024);
    node.host.allow_journal();
    node.host.allow_journal_ring();
    let partition = node.open(0);
    for _ in 0..4 {
        partition.publish_and_wait("secret", AckPolicy::All).await.unwrap();
    }
    let files = || volume.directory(JOURNAL_DIRECTORY).list().unwrap();
    until("the ring is settled", || files().iter().any(|file| file.name.contains("spare"))).await;
    partition.delete().await;
    until("the ring is erased", || files().is_empty()).await;
}

#[tokio::test]
async fn entries_that_could_not_be_written_back_leave_the_journal_with_their_deleted_partition() {
    let volume = liftbridge_commitlog::FaultyVolume::new(1);
    let node = Node::new(Arc::new(volume.clone()), |_| {});
    node.host.allow_journal();
    let partition = node.open(0);
    partition.publish_and_wait("secret", AckPolicy::All).await.unwrap();
    volume.fail_syncs(Some(std::io::ErrorKind::Other));
    node.host.server.settler.erase_now();
    volume.fail_syncs(None);
    partition.delete().await;
    until("the journal is erased", || volume.directory(JOURNAL_DIRECTORY).list().unwrap().is_empty()).await;
}

#[tokio::test]
async fn the_partitions_of_one_request_share_one_round() {
    assert_eq!(rounds_for_four_partitions(u64::MAX).await, 1);
}

#[tokio::test]
async fn partitions_beyond_the_share_of_their_stream_are_acknowledged_after_later_rounds() {
    assert_eq!(rounds_for_four_partitions(1).await, 4);
}

async fn rounds_for_four_partitions(round_share_bytes: u64) -> u64 {
    let volume = GatedVolume::default();
    let node = Node::new(Arc::new(volume.clone()), |config| {
        config.log_workers = 1;
        config.syncs.journal.round_share_bytes = round_share_bytes;
    });
    let partitions = [0, 1, 2, 3].map(|number| node.open(number));
    // First records create files, each at its own pace.
    for partition in &partitions {
        partition.publish_and_wait("first", AckPolicy::All).await.unwrap();
        until("the turn is over", || partition.mailbox.lock().is_idle()).await;
    }
    node.host.allow_journal();
    node.host.allow_journal_ring();
    let request = async { partitions.each_ref().map(|partition| partition.post_publish("one", AckPolicy::All, -1)) };
    for answer in crate::hand_over_together(std::pin::pin!(request)).await {
        answer.await.unwrap().unwrap();
    }
    // The header and each round take one block.
    volume.directory(JOURNAL_DIRECTORY).list().unwrap()[0].bytes / 4096 - 1
}

#[tokio::test]
async fn a_message_is_acknowledged_if_a_checkpoint_syncs_it_between_two_rounds() {
    let volume = GatedVolume::default();
    let node = Node::new(Arc::new(volume.clone()), always_beside);
    let partition = node.open(0);
    partition.publish_and_wait("first", AckPolicy::All).await.unwrap();
    volume.close_gate();
    let _held = partition.post_publish("held", AckPolicy::All, -1);
    volume.wait_for_sync();
    let behind = partition.post_publish("behind", AckPolicy::All, -1);
    until("both are appended", || partition.mailbox.lock().is_idle()).await;
    {
        // One turn gets the end of the sync and a cleaning, which writes a checkpoint.
        let mut core = partition.core.lock();
        core.schedule.clean_due = None;
        volume.open_gate();
        while partition.mailbox.lock().is_idle() {
            std::thread::yield_now();
        }
        partition.post(Event::Duty(Duty::Clean));
    }
    tokio::time::timeout(Duration::from_secs(30), behind).await.unwrap().unwrap().unwrap();
}
