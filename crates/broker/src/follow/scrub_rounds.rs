//! Scrubbing: reads all data on this server again and again to find damage, first the metadata and then one partition
//! after the other. This file decides the order and when a round begins.
//!
//! A round takes as long as the configured rate makes it take. A restart forgets how far a round had come. So the
//! first round after a start begins at a random partition, and a server that restarts often still reaches all of
//! them.

use std::sync::{Arc, Weak};
use std::time::Duration;

use liftbridge_partition::spawn_blocking;
use liftbridge_types::{PartitionId, StreamId};
use tokio::time::{Instant, sleep_until};

use crate::config::ScrubConfig;
use crate::streams::LocalReplicas;

/// The longest wait before the first round: a server that has just started has more urgent work.
const START_TIMEOUT: Duration = Duration::from_secs(300);

/// Scrubs in rounds until the node stops.
pub(crate) async fn scrub_in_rounds(replicas: Weak<LocalReplicas>, config: ScrubConfig) {
    let mut due = Instant::now() + config.interval.min(START_TIMEOUT);
    let mut partitions_skipped: usize = rand::random_range(0..=usize::MAX);
    while scrub_after(due, &replicas, config, partitions_skipped).await.is_some() {
        due = (due + config.interval).max(Instant::now());
        partitions_skipped = 0;
    }
}

/// Runs one round; `None` = the node stops.
async fn scrub_after(
    due: Instant,
    replicas: &Weak<LocalReplicas>,
    config: ScrubConfig,
    partitions_skipped: usize,
) -> Option<()> {
    sleep_until(due).await;
    scrub_metadata(replicas.upgrade()?, config.bytes_per_second).await;
    let mut partitions = partitions(&*replicas.upgrade()?);
    let first = partitions_skipped.checked_rem(partitions.len()).unwrap_or(0);
    partitions.rotate_left(first);
    for (stream, partition) in partitions {
        let replicas = replicas.upgrade().filter(|replicas| replicas.member.lifecycle.is_running())?;
        if let Some(replica) = replicas.streams.replica(stream, partition) {
            let over = replica.queue_scrub(config.bytes_per_second);
            drop((replicas, replica));
            // The result is always an error: the sender is dropped at the end of the pass, whatever its outcome.
            let _ = over.await;
        }
    }
    let replicas = replicas.upgrade().filter(|replicas| replicas.member.lifecycle.is_running())?;
    replicas.host.metrics().show_scrubbed(replicas.clock.now());
    Some(())
}

/// The metadata is in memory, so damaged files on the disk are rewritten from there at once.
async fn scrub_metadata(replicas: Arc<LocalReplicas>, bytes_per_second: u64) {
    let scrubbing = spawn_blocking(move || {
        let metrics = replicas.host.metrics();
        let mut pace = replicas.host.scrub_pace(bytes_per_second);
        let scrubbed = replicas.member.metadata.scrub(|bytes| {
            metrics.scrubbed_bytes.increment(bytes);
            pace.rest(bytes, || replicas.host.may_work())
        });
        match scrubbed {
            Ok(damaged) => {
                for file in damaged {
                    metrics.scrub_damage.increment(1);
                    tracing::error!(file, "scrubbing found damaged metadata: it is being written anew");
                }
            }
            Err(error) => tracing::error!(%error, "scrubbing could not read all of the metadata"),
        }
    });
    // A panic is logged where it happens. The partitions are scrubbed all the same.
    let _ = scrubbing.await;
}

/// The partitions on this server, in the order of their directories.
fn partitions(replicas: &LocalReplicas) -> Vec<(StreamId, PartitionId)> {
    let streams = replicas.streams.all();
    let kept =
        streams.iter().flat_map(|stream| stream.replicas().map(|replica| (stream.id, replica.route().partition)));
    let mut partitions: Vec<_> = kept.collect();
    partitions.sort_unstable();
    partitions
}
