//! Moves leaderships away from a server whose disk is almost full, while it can still store new messages. So
//! publishers do not notice. Followers on such a server report the full disk to their leaders. What a partition does
//! once it cannot write any more is decided in `liftbridge-partition`.

use std::sync::{Arc, Weak};
use std::time::Duration;

use liftbridge_metadata_raft::{DiskSpace, MoveLeader, PartitionName};
use liftbridge_partition::{Partition, spawn_blocking};
use tokio::task::JoinSet;

use crate::broker::{Broker, LeadershipCalls};
use crate::node::Node;
use crate::streams::LocalReplicas;

/// How often the free space is checked.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// The most leaderships that are moved at the same time.
const MOVES_AT_ONCE_MAX: usize = 32;

/// Moves leaderships away whenever the disk is full, until the node is gone.
pub(crate) async fn make_way_when_full(node: Weak<Node>) {
    let mut is_known = false;
    // Each round skips the partitions that were already tried. Otherwise those that no other broker can lead would
    // block the rest.
    let mut skipped = 0;
    loop {
        tokio::time::sleep(LOOK_INTERVAL).await;
        let Some(node) = node.upgrade().filter(|node| node.member.sends_heartbeats()) else { return };
        let replicas = Arc::clone(&node.replicas);
        let is_alone = node.member.raft_status.borrow().alone;
        let full_disk = match is_alone {
            true => None,
            false => spawn_blocking(move || measure_space(&replicas)).await.unwrap_or_default(),
        };
        let Some(directory) = full_disk else {
            is_known = false;
            continue;
        };
        let streams = node.replicas.streams.all();
        if !std::mem::replace(&mut is_known, true) {
            tracing::error!(
                directory,
                "the disk is full: other servers take over this server's partitions if they have space"
            );
            let replicas = streams.iter().flat_map(|stream| stream.replicas());
            replicas.filter(|replica| replica.is_replicated()).for_each(|replica| drop(replica.note_full_disk()));
        }
        let led: Vec<(PartitionName, Arc<Partition>)> =
            streams.iter().flat_map(|stream| stream.led_with_others()).collect();
        skipped = if skipped < led.len() { skipped } else { 0 };
        let broker = Broker::of(node);
        let next = led.into_iter().skip(skipped).take(MOVES_AT_ONCE_MAX);
        let hand_on = |broker: Broker, name, replica| async move { broker.leaderships().hand_on(name, replica).await };
        let handing_on: JoinSet<()> = next.map(|(name, replica)| hand_on(broker.clone(), name, replica)).collect();
        skipped += handing_on.len();
        handing_on.join_all().await;
    }
}

/// Notes the space of the disk for the heartbeats. Returns the data directory if the disk is full. A hung disk may
/// block this call.
fn measure_space(replicas: &LocalReplicas) -> Option<String> {
    let full_disk = replicas.host.full_disk();
    let figures = replicas.volume.used_bytes().zip(replicas.volume.free_bytes());
    // Without the reserved space, the used share is the one that `df` shows.
    let space =
        figures.map(|(used_bytes, free)| DiskSpace { capacity_bytes: used_bytes.saturating_add(free), used_bytes });
    let mut report = replicas.member.disk.report.lock();
    report.is_full = full_disk.is_some();
    report.space = space.filter(|space| space.capacity_bytes > 0);
    full_disk
}

impl LeadershipCalls<'_> {
    /// Makes an in-sync replica the leader that has not reported a full disk, if there is one.
    async fn hand_on(self, name: PartitionName, replica: Arc<Partition>) {
        let Some(said) = replica.explain().await else { return };
        let agreed = self.broker.agreed(name.stream.as_str()).filter(|stream| stream.id == name.stream_id);
        let Some(partition) = agreed.as_ref().and_then(|stream| stream.partition(name.partition)) else { return };
        if let Some(to) = said.successor.filter(|to| partition.isr.contains(to)) {
            self.give_back(vec![MoveLeader { partition: name, epoch: partition.epoch, to, leaves: true }]).await;
        }
    }
}
