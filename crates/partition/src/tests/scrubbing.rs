use std::ops::Range;
use std::sync::Arc;

use liftbridge_commitlog::{FaultyVolume, Volume};
use liftbridge_types::{AckPolicy, Offset};

use crate::partition::Partition;
use crate::state::RunState;
use crate::testing::{GatedVolume, Node, PartitionTesting};

/// So fast that the scrub never rests, because the clock stands still.
const FAST: u64 = u64::MAX;

async fn scrub(partition: &Arc<Partition>) -> Vec<Range<Offset>> {
    // The sender is dropped when the scrub is over, which gives an error.
    let _ = partition.queue_scrub(FAST).await;
    partition.settle().await;
    partition.published_state().storage().1.ranges().to_vec()
}

#[tokio::test]
async fn rot_is_found_in_open_parked_and_paused_partitions_and_wakes_none() {
    let volume = FaultyVolume::new(1);
    let node = Node::new(Arc::new(volume.clone()), |_| {});
    let partition = node.open_with(0, |spec| spec.settings.segment_max_bytes = 300);
    for _ in 0..12 {
        partition.publish_and_wait("some value or other", AckPolicy::All).await.unwrap();
    }
    assert_eq!(scrub(&partition).await, []);
    let mut files: Vec<String> =
        volume.directory("streams/orders/0").list().unwrap().into_iter().map(|f| f.name).collect();
    files.retain(|name| name.ends_with(".log"));
    files.sort();
    let rot = |number: usize| volume.flip_bit(&format!("streams/orders/0/{}", files[number]), 60, 1).unwrap();
    rot(0);
    assert_eq!(scrub(&partition).await.len(), 1);
    node.advance(node.host.server.limits.park_after * 2);
    partition.settle().await;
    rot(1);
    assert_eq!(scrub(&partition).await.len(), 2);
    partition.pause().await;
    rot(2);
    assert_eq!(scrub(&partition).await.len(), 3);
    assert_eq!(partition.published_state().seen().state, RunState::Paused);
    partition.resume().await;
    assert_eq!(partition.published_state().storage().1.ranges().len(), 3, "it is known when the log is opened");
}

/// A log that was closed cleanly is not read when it is opened.
#[tokio::test]
async fn damage_that_was_found_is_known_after_a_restart_whether_or_not_it_was_a_clean_one() {
    for (begins_paused, crashes) in [(false, false), (false, true), (true, false), (true, true)] {
        let volume = FaultyVolume::new(1);
        let node = Node::new(Arc::new(volume.clone()), |_| {});
        let partition = node.open_with(0, |spec| spec.settings.segment_max_bytes = 300);
        for _ in 0..12 {
            partition.publish_and_wait("some value or other", AckPolicy::All).await.unwrap();
        }
        volume.flip_bit("streams/orders/0/00000000000000000000.log", 60, 1).unwrap();
        let found = scrub(&partition).await;
        assert_eq!(found.len(), 1);
        if crashes {
            volume.crash();
        } else {
            partition.shutdown().await;
        }
        drop((partition, node));
        let node = Node::new(Arc::new(volume.clone()), |_| {});
        let partition = node.open_with(0, |spec| spec.paused = begins_paused);
        assert_eq!(
            partition.published_state().storage().1.ranges(),
            found,
            "paused: {begins_paused}, crash: {crashes}"
        );
    }
}

#[tokio::test]
async fn after_a_scrub_no_file_stays_open() {
    let volume = GatedVolume::default();
    let node = Node::new(Arc::new(volume.clone()), |_| {});
    let partitions: Vec<_> = (0..100).map(|number| node.open(number)).collect();
    for partition in &partitions {
        partition.publish_and_wait("a", AckPolicy::All).await.unwrap();
    }
    node.advance(node.host.server.limits.park_after * 2);
    for partition in &partitions {
        partition.settle().await;
    }
    assert_eq!(volume.open_files(), 0);
    for partition in &partitions {
        assert_eq!(scrub(partition).await, []);
    }
    assert_eq!(volume.open_files(), 0);
}
