use std::sync::Arc;
use std::time::Duration;

use liftbridge_commitlog::{BatchBuilder, CommitLog, LogOptions, MemoryVolume, SyncPolicy, Volume};
use liftbridge_types::{AckPolicy, LeaderEpoch, Offset, StreamSettings, Timestamp};

use crate::replica::MetadataChange;
use crate::requests::{StartPosition, StopPosition};
use crate::testing::{Answer, GatedVolume, Node, PartitionTesting, spec};

#[tokio::test]
async fn thousands_of_idle_partitions_hold_no_file() {
    let volume = GatedVolume::default();
    let node = Node::new(Arc::new(volume.clone()), |config| config.park_after = Duration::from_secs(10));
    let partitions: Vec<_> = (0..1000).map(|number| node.open(number)).collect();
    for partition in &partitions {
        partition.publish_and_wait("a", AckPolicy::All).await.unwrap();
    }
    assert!(volume.open_files() >= 1000);
    node.advance(Duration::from_secs(9));
    partitions[3].publish_and_wait("b", AckPolicy::All).await.unwrap();
    node.advance(Duration::from_secs(2));
    for partition in &partitions {
        partition.settle().await;
    }
    assert_eq!(volume.open_files(), 2, "only the log file and `committed-end` of the one that was used lately");
    node.advance(Duration::from_secs(20));
    partitions[3].settle().await;
    assert_eq!(volume.open_files(), 0);
    assert_eq!(partitions[3].publish_and_wait("c", AckPolicy::All).await.unwrap().offset, Offset::new(2));
    assert_eq!(volume.open_files(), 1);
    node.advance(Duration::from_secs(20));
    partitions[3].settle().await;
    assert_eq!(volume.open_files(), 0, "it is parked again and again");
}

#[tokio::test]
async fn a_parked_log_needs_no_recovery_and_no_open_file_when_it_is_opened() {
    let volume = GatedVolume::default();
    let node = Node::new(Arc::new(volume.clone()), |_| {});
    let partition = node.open(0);
    partition.publish_and_wait("a", AckPolicy::All).await.unwrap();
    partition.shutdown().await;
    drop(partition);
    let reopened = Node::new(Arc::new(volume.clone()), |_| {}).open(0);
    assert_eq!(reopened.status().high_watermark, Offset::new(1));
    assert_eq!(volume.open_files(), 0);
}

#[tokio::test]
async fn under_an_interval_what_is_written_is_committed_and_synced_later() {
    let volume = GatedVolume::default();
    let interval = Duration::from_secs(1);
    let node = Node::new(Arc::new(volume.clone()), |_| {});
    let partition = node.open_with(0, |spec| spec.settings.sync = SyncPolicy::Interval(interval));
    let before = volume.log_syncs();
    for _ in 0..5 {
        partition.publish_and_wait("a", AckPolicy::All).await.unwrap();
    }
    assert_eq!(partition.status().high_watermark, Offset::new(5));
    assert_eq!(volume.log_syncs(), before);
    node.advance(interval);
    partition.settle().await;
    assert_eq!(volume.log_syncs(), before + 1);
    node.advance(interval);
    partition.settle().await;
    assert_eq!(volume.log_syncs(), before + 1, "nothing was written since");
}

#[tokio::test]
async fn records_that_only_recovery_has_synced_are_noted_as_synced_without_another_request() {
    let volume = Arc::new(MemoryVolume::new());
    let storage = volume.directory(&spec(0).directory);
    let (mut log, _) = CommitLog::open(Arc::clone(&storage), LogOptions::default()).unwrap();
    let mut batch = BatchBuilder::new();
    batch.push(None, b"written, and killed before the sync", &[]).unwrap();
    log.append(&mut batch, LeaderEpoch::new(1), Timestamp::from_nanos(1)).unwrap();
    drop(log);

    let node = Node::new(volume, |_| {});
    let partition = node.open(0);
    node.advance(Duration::from_secs(1));
    partition.settle().await;
    let files = storage.list().unwrap();
    assert!(files.iter().any(|file| file.name == "committed-end"), "a later cut would go unnoticed: {files:?}");
}

#[tokio::test]
async fn without_syncs_what_is_written_is_committed() {
    let volume = GatedVolume::default();
    let node = Node::new(Arc::new(volume.clone()), |_| {});
    let partition = node.open_with(0, |spec| spec.settings.sync = SyncPolicy::Never);
    partition.publish_and_wait("a", AckPolicy::All).await.unwrap();
    assert_eq!((partition.status().high_watermark, volume.log_syncs()), (Offset::new(1), 0));
    partition.set_settings(StreamSettings::default()).await;
    assert_eq!(volume.log_syncs(), 1, "from now on nothing is committed that is not synced");
    partition.publish_and_wait("b", AckPolicy::All).await.unwrap();
    assert_eq!((partition.status().high_watermark, volume.log_syncs()), (Offset::new(2), 2));
}

#[tokio::test]
async fn retention_is_enforced_at_the_interval_and_by_age_without_another_append() {
    let node = Node::in_memory();
    let interval = Duration::from_secs(60);
    let partition = node.open_with(0, |spec| {
        spec.settings.segment_max_bytes = 1;
        spec.settings.retention_max_messages = Some(3);
        spec.settings.retention_max_age = Some(Duration::from_secs(100));
        spec.settings.cleaner_interval = interval;
    });
    for _ in 0..10 {
        partition.publish_and_wait("a", AckPolicy::All).await.unwrap();
    }
    assert_eq!(partition.status().log_start, Offset::ZERO);
    node.advance(interval);
    partition.settle().await;
    assert_eq!(partition.status().log_start, Offset::new(7), "by number");
    // One cleaning may roll the segment by age, and another one remove it.
    for _ in 0..3 {
        node.advance(interval);
        partition.settle().await;
    }
    assert_eq!(partition.status().log_start, Offset::new(10), "by age");
    assert_eq!(partition.publish_and_wait("b", AckPolicy::All).await.unwrap().offset, Offset::new(10));
}

#[tokio::test]
async fn a_roll_by_age_of_an_idle_log_leaves_no_file_open() {
    let volume = GatedVolume::default();
    let node = Node::new(Arc::new(volume.clone()), |_| {});
    let partition = node.open_with(0, |spec| spec.settings.segment_max_age = Some(Duration::from_secs(1)));
    partition.publish_and_wait("a", AckPolicy::All).await.unwrap();
    node.advance(Duration::from_secs(60));
    partition.settle().await;
    let before = volume.created_files();
    node.advance(Duration::from_secs(300));
    partition.settle().await;
    assert!(volume.created_files() > before, "it rolled");
    assert_eq!(volume.open_files(), 0);
}

#[tokio::test]
async fn a_slow_subscriber_whose_records_went_goes_on_at_the_oldest() {
    let node = Node::in_memory();
    let partition = node.open_with(0, |spec| {
        spec.settings.segment_max_bytes = 1;
        spec.settings.retention_max_messages = Some(2);
        spec.settings.cleaner_interval = Duration::from_secs(60);
    });
    let mut subscription = partition.read(StartPosition::Earliest, StopPosition::OnCancel).await;
    partition.publish_and_wait("a", AckPolicy::All).await.unwrap();
    assert_eq!(subscription.next().await.unwrap()[0].offset, Offset::ZERO);
    for _ in 0..9 {
        partition.publish_and_wait("a", AckPolicy::All).await.unwrap();
    }
    // The partition is parked first, so that nothing is in memory, and then cleaned.
    node.advance(Duration::from_secs(60));
    partition.settle().await;
    node.advance(Duration::from_secs(60));
    partition.settle().await;
    assert_eq!(partition.status().log_start, Offset::new(8));
    let mut offsets = Vec::new();
    while offsets.len() < 2 {
        offsets.extend(subscription.next().await.unwrap().iter().map(|record| record.offset.get()));
    }
    assert_eq!(offsets, [8, 9]);
}

#[tokio::test]
async fn a_subscriber_whose_every_record_went_waits_for_the_next_one() {
    let node = Node::in_memory();
    let partition = node.open_with(0, |spec| {
        spec.settings.retention_max_age = Some(Duration::from_secs(1));
        spec.settings.cleaner_interval = Duration::from_secs(60);
    });
    let mut forward = partition.read(StartPosition::Earliest, StopPosition::OnCancel).await;
    for _ in 0..5 {
        partition.publish_and_wait("a", AckPolicy::All).await.unwrap();
    }
    let mut reverse = partition.subscribe(StartPosition::Latest, StopPosition::OnCancel, true).await.unwrap();
    for _ in 0..3 {
        node.advance(Duration::from_secs(60));
        partition.settle().await;
    }
    assert_eq!(partition.status().log_start, Offset::new(5));
    assert_eq!(reverse.next().await, Err(crate::errors::SubscriptionEnd::StopReached));
    // This gives the reader time to find nothing left. If the time is too short, the test only proves less.
    assert!(tokio::time::timeout(Duration::from_millis(50), forward.next()).await.is_err());
    partition.publish_and_wait("b", AckPolicy::All).await.unwrap();
    assert_eq!(forward.next().await.unwrap()[0].offset, Offset::new(5));
}

#[tokio::test]
async fn a_batch_waits_for_more_messages_until_its_time_is_over_or_it_is_full() {
    let volume = GatedVolume::default();
    let linger = Duration::from_millis(50);
    let node = Node::new(Arc::new(volume.clone()), |config| {
        config.batch_time_max = linger;
        config.batch_messages_max = 4;
    });
    let partition = node.open(0);
    let syncs = |volume: &GatedVolume| volume.log_syncs();

    let full: Vec<Answer> = (0..4).map(|_| partition.post_publish("a", AckPolicy::All, -1)).collect();
    for answer in full {
        answer.await.unwrap().unwrap();
    }
    let after_full = syncs(&volume);
    node.advance(linger);

    let mut waiting: Vec<Answer> = (0..3).map(|_| partition.post_publish("b", AckPolicy::All, -1)).collect();
    assert!(waiting[0].try_recv().is_err());
    assert_eq!(partition.status().log_end, Offset::new(4), "they wait");
    node.advance(linger);
    for answer in waiting {
        answer.await.unwrap().unwrap();
    }
    assert_eq!(syncs(&volume), after_full + 1);
}

#[tokio::test]
async fn the_timer_of_a_running_node_does_what_is_due() {
    let clock: Arc<dyn crate::clock::Clock> = Arc::new(crate::clock::SystemClock::new());
    let _id = liftbridge_types::BrokerId::new("a").unwrap();
    let mut config = crate::host_config::HostConfig::new(Arc::new(MemoryVolume::new()));
    config.batch_time_max = Duration::from_millis(1);
    let host = crate::host::PartitionHost::start(&config, crate::testing::shared_files(&config), clock);
    let partition = host.open(crate::testing::spec(0));
    partition.publish_and_wait("a", AckPolicy::All).await.unwrap();
    partition.shutdown().await;
    host.stop(true);
}

#[tokio::test]
async fn a_partition_without_publishers_asks_to_be_paused_if_its_stream_is_set_to_that() {
    let node = Node::in_memory();
    let mut requests = node.host.take_requests().unwrap();
    let mut pauses_requested = || {
        let request = requests.take(usize::MAX).into_iter().map(|request| request.change);
        request.inspect(|change| assert!(matches!(change, MetadataChange::Pause { .. }), "{change:?}")).count()
    };
    let mut settings = StreamSettings::default();
    let partition = node.open_with(0, |spec| {
        spec.settings.auto_pause_time = Some(Duration::from_secs(10));
        spec.settings.auto_pause_disable_if_subscribers = true;
        settings = spec.settings.clone();
    });
    node.open(1);
    node.advance(Duration::from_secs(6));
    partition.publish_and_wait("a", AckPolicy::All).await.unwrap();
    node.advance(Duration::from_secs(6));
    partition.settle().await;
    assert_eq!(pauses_requested(), 0, "it was used");

    let subscription = partition.read(StartPosition::Earliest, StopPosition::OnCancel).await;
    node.advance(Duration::from_secs(10));
    partition.settle().await;
    assert_eq!(pauses_requested(), 0, "it is read");
    drop(subscription);
    for _ in 0..2 {
        node.advance(Duration::from_secs(10));
        partition.settle().await;
        assert_eq!(pauses_requested(), 1, "again, should that have got lost");
    }

    partition.set_settings(StreamSettings { auto_pause_disable_if_subscribers: false, ..settings }).await;
    let _subscription = partition.read(StartPosition::Earliest, StopPosition::OnCancel).await;
    node.advance(Duration::from_secs(10));
    partition.settle().await;
    assert_eq!(pauses_requested(), 1, "its stream does not ask who reads it");
    partition.published_state().count_group_reader(true);
    node.advance(Duration::from_secs(10));
    partition.settle().await;
    assert_eq!(pauses_requested(), 0, "a consumer group reads it");

    partition.pause().await;
    node.advance(Duration::from_secs(20));
    partition.settle().await;
    assert_eq!(pauses_requested(), 0, "it is paused");
    partition.published_state().count_group_reader(false);
    partition.resume().await;
    node.advance(Duration::from_secs(9));
    partition.settle().await;
    assert_eq!(pauses_requested(), 0);
    node.advance(Duration::from_secs(1));
    partition.settle().await;
    assert_eq!(pauses_requested(), 1);
}

/// Checks what docs/retention.md promises, with one message a second.
#[tokio::test]
async fn no_message_goes_before_its_age_and_none_stays_longer_than_is_documented() {
    let node = Node::in_memory();
    let (age, segment_age, interval) = (100, 40, 10);
    let partition = node.open_with(0, |spec| {
        spec.settings.retention_max_age = Some(Duration::from_secs(age));
        spec.settings.segment_max_age = Some(Duration::from_secs(segment_age));
        spec.settings.cleaner_interval = Duration::from_secs(interval);
    });
    for published in 1..=400_u64 {
        partition.publish_and_wait("a", AckPolicy::All).await.unwrap();
        node.advance(Duration::from_secs(1));
        partition.settle().await;
        let oldest_age = published - partition.status().log_start.get();
        assert!(oldest_age + 1 >= age.min(published), "{published}: one of {oldest_age} s is the oldest");
        assert!(oldest_age <= age + segment_age + 2 * interval, "{published}: one of {oldest_age} s is still there");
    }
}

/// The same for retention by number and by size: after a cleaning, no more than the limit is left, apart from the
/// newest file.
#[tokio::test]
async fn after_a_cleaning_no_more_is_kept_than_was_set_in_whole_files() {
    let interval = Duration::from_secs(10);
    for by_bytes in [false, true] {
        let node = Node::in_memory();
        let partition = node.open_with(0, |spec| {
            // Ten messages to a file.
            spec.settings.segment_max_bytes = 1000;
            spec.settings.cleaner_interval = interval;
            spec.settings.retention_max_messages = (!by_bytes).then_some(35);
            spec.settings.retention_max_bytes = by_bytes.then_some(3600);
        });
        for published in 1..=100_u64 {
            partition.publish_and_wait(&"v".repeat(20), AckPolicy::All).await.unwrap();
            node.advance(interval);
            partition.settle().await;
            let kept = published - partition.status().log_start.get();
            assert!(kept <= 36 && kept >= published.min(25), "{kept} of {published} by {by_bytes}");
        }
    }
}
