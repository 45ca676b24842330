//! Checks the speed of this server's disk regularly. Heartbeats report the result, and the controller decides what
//! follows from it.

use std::io::{self, IoSlice};
use std::sync::{Arc, Weak};
use std::time::Duration;

use liftbridge_commitlog::Storage;
use liftbridge_metadata_raft::{ClusterState, DiskSpeed, Part};
use liftbridge_partition::spawn_blocking;
use tokio::task::JoinHandle;

use crate::node::Node;
use crate::rules::{CHECKS_PER_TIMEOUT, DiskHistory};

/// The file that a probe writes. It exists only during the probe.
const PROBE_FILE: &str = "disk-probe";
/// Bounds the work that a tiny timeout causes.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(10);

/// Checks the disk until the node stops. A `timeout` of zero turns the checks off.
pub(crate) async fn check_disk_speed(node: Weak<Node>, timeout: Duration) {
    if timeout.is_zero() {
        return;
    }
    let Some(root) = node.upgrade().map(|node| node.replicas.volume.directory("")) else { return };
    let interval = (timeout / CHECKS_PER_TIMEOUT).max(CHECK_INTERVAL_MIN);
    let mut history = DiskHistory::default();
    let mut probing: Option<JoinHandle<()>> = None;
    while let Some(node) = Node::after(&node, interval).await {
        let member = &node.member;
        let check = member.disk.check();
        let speed = history.add(check);
        let before = std::mem::replace(&mut member.disk.report.lock().speed, speed);
        if speed != before {
            log_change(before, speed, &node.replicas.volume.place(), timeout);
        }
        if history.needs_probe(check) && probing.as_ref().is_none_or(JoinHandle::is_finished) {
            let root = Arc::clone(&root);
            probing = Some(spawn_blocking(move || probe(&*root)));
        }
        // Every change of the metadata would wait for this disk.
        let is_controller = member.raft_status.borrow().part == Part::Controller;
        if is_controller
            && speed != DiskSpeed::Normal
            && member.is_disk_marked()
            && has_normal_voter(&member.metadata.state())
        {
            member.metadata.resign();
        }
    }
}

/// Without such a voter, the role of the controller would go round in circles.
fn has_normal_voter(state: &ClusterState) -> bool {
    state.nodes().iter().any(|(_, node)| node.voter && state.brokers().has_normal_disk(&node.broker))
}

fn log_change(before: DiskSpeed, speed: DiskSpeed, directory: &str, timeout: Duration) {
    match speed {
        DiskSpeed::Normal => tracing::info!(directory, "the disk has its normal speed again"),
        DiskSpeed::Slow if before == DiskSpeed::Hung => {
            tracing::info!(directory, "the disk answers again: it counts as slow until it has been quick for a while");
        }
        DiskSpeed::Slow => tracing::warn!(
            directory,
            ?timeout,
            "the disk is slow: syncs take a fifth of `clustering.disk.timeout` or more. Check the disk and its load"
        ),
        DiskSpeed::Hung => tracing::warn!(
            directory,
            ?timeout,
            "the disk hangs: a write or sync has not returned within `clustering.disk.timeout`. Check the disk"
        ),
    }
}

/// Makes a sync for the watch to measure. Blocks on file I/O.
fn probe(root: &dyn Storage) {
    // A full disk takes no file, and must be able to recover too.
    if let Err(error) = sync_probe_file(root).or_else(|_| root.sync_directory()) {
        tracing::debug!(%error, "the disk could not be probed");
    }
    // This also removes the file that a crash has left.
    let _ = root.remove(PROBE_FILE);
}

fn sync_probe_file(root: &dyn Storage) -> io::Result<()> {
    let file = root.create(PROBE_FILE)?;
    // A sync without new bytes may never reach the disk.
    file.append(0, &mut [IoSlice::new(&[0])])?;
    file.sync()
}

#[cfg(test)]
mod tests {
    use liftbridge_commitlog::MemoryVolume;

    use super::*;
    use crate::disk_watch::DiskWatch;

    #[test]
    fn a_probe_gives_a_sample_and_leaves_no_file_even_after_a_crash() {
        let watch = Arc::<DiskWatch>::default();
        let root = watch.watch(Arc::new(MemoryVolume::new())).directory("");
        root.create(PROBE_FILE).unwrap();
        for _ in 0..2 {
            probe(&*root);
            assert_eq!(watch.check().sync_mean, Some(0));
            assert_eq!(root.list().unwrap(), []);
        }
    }
}
