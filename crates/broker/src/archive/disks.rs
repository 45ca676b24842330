//! Measures the bytes that wait for their upload. When the disk fills up, removes archived files before their time.

use std::cmp::Reverse;
use std::sync::{Arc, Weak};
use std::time::Duration;

use liftbridge_partition::{Partition, as_gauge};
use liftbridge_tiered_storage::{Size, metrics as names};
use liftbridge_types::{Offset, Timestamp, readable_size};
use tokio::time::Instant;

use super::jobs::led_here;
use crate::archive_access::Task;
use crate::node::Node;

const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// A disk with less than this percentage free needs room.
const FREE_PERCENT_MIN: u64 = 15;
/// The uploads are behind if bytes wait for so many intervals, and at least for [`LAG_MIN`].
const LAG_INTERVALS: u32 = 3;
const LAG_MIN: Duration = Duration::from_mins(1);

/// Watches until the node stops.
pub(super) async fn watch_disk(node: Weak<Node>) {
    while let Some(node) = Node::after(&node, LOOK_INTERVAL).await {
        measure(&node);
        if is_tight(&node) {
            make_room(&node).await;
        }
    }
}

fn is_tight(node: &Node) -> bool {
    let volume = &node.replicas.volume;
    let has_little = |(free, size): (u64, u64)| free < size / 100 * FREE_PERCENT_MIN;
    // On a tiny disk, that percentage is less than publishers need.
    volume.free_bytes().zip(volume.size_bytes()).is_some_and(has_little) || node.replicas.host.full_disk().is_some()
}

/// Renews the backlog, its metrics and its trouble.
pub(super) fn measure(node: &Node) {
    let (mut stored_bytes, mut waiting) = (0, Vec::new());
    for led in led_here(node) {
        let published = led.replica.published_state();
        let (archived, (seen, view)) = (published.archived(), published.view());
        stored_bytes += archived.as_ref().map_or(0, |pointer| pointer.bytes);
        let end = archived.map_or(Offset::ZERO, |pointer| pointer.end);
        let Some(view) = view.filter(|_| led.stream.settings.tiered && seen.high_watermark > end) else { continue };
        let segments = view.segments();
        let [all, later] = [end, led.regular_goal(node, &segments)].map(|from| Size::after(&segments, from).bytes);
        if all > later {
            waiting.push((all - later, led.stream.name.clone(), led.replica.route().partition));
        }
    }
    waiting.sort_unstable_by_key(|(bytes, ..)| Reverse(*bytes));
    let (access, bytes) = (&node.replicas.archive, waiting.iter().map(|(bytes, ..)| bytes).sum::<u64>());
    let is_disk_tight = is_tight(node);
    let mut backlog = access.backlog.lock();
    backlog.since = (bytes > 0).then(|| backlog.since.unwrap_or_else(Instant::now));
    (backlog.stored_bytes, backlog.waiting, backlog.is_disk_tight) = (stored_bytes, waiting, is_disk_tight);
    let lag = backlog.since.map_or(Duration::ZERO, |since| since.elapsed());
    drop(backlog);
    let (is_late, size) = (lag > LAG_MIN.max(access.config.interval * LAG_INTERVALS), readable_size(bytes));
    let trouble = if is_disk_tight && bytes > 0 && (is_late || access.has_trouble(Task::Upload)) {
        Some(format!(
            "the disk fills up, because files with {size} are not uploaded yet. Repair the store, add disk, or shorten \
             retention"
        ))
    } else {
        is_late.then(|| {
            format!(
                "uploads are behind, and {size} cannot leave the disk. Repair the store, or raise \
                 `storage.tiered.upload.rate`"
            )
        })
    };
    access.note(Task::Lag, trouble);
    metrics::gauge!(names::STORED_BYTES).set(stored_bytes as f64);
    metrics::gauge!(names::LAG_BYTES).set(bytes as f64);
    metrics::gauge!(names::LAG_SECONDS).set(lag);
    metrics::gauge!(names::TROUBLES).set(as_gauge(access.troubles().len() as u64));
}

/// Removes archived files, the oldest of all partitions first, until the disk has room.
async fn make_room(node: &Node) {
    let mut files: Vec<(Option<Timestamp>, Offset, Arc<Partition>)> = Vec::new();
    for stream in node.replicas.streams.all().iter().filter(|stream| stream.settings.leaves_local_disks()) {
        for replica in stream.replicas() {
            let (end, view) = (replica.published_state().archived_end(), replica.published_state().view().1);
            let segments = view.map(|view| view.segments()).unwrap_or_default();
            // The newest file is small, or its partition is busy.
            let archived = segments.iter().rev().skip(1).filter(|segment| segment.offsets.end <= end);
            files.extend(archived.map(|it| (it.times.map(|(_, newest)| newest), it.offsets.end, Arc::clone(replica))));
        }
    }
    files.sort_unstable_by_key(|(time, end, _)| (*time, *end));
    for (_, end, replica) in files {
        if !is_tight(node) {
            return;
        }
        replica.shed_archived(end).await;
    }
}
