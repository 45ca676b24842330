//! Brings replicas of paused partitions up to date if they were away. This file decides which partitions are opened
//! for that, and when. Clients do not notice that they are open.

use std::collections::BTreeSet;
use std::sync::Weak;
use std::time::Duration;

use liftbridge_metadata_raft::{ClusterState, IncompletePause, LogIndex};
use liftbridge_types::BrokerId;

use crate::streams::LocalReplicas;

/// How often to look for paused partitions with outdated replicas.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// The most partitions that begin to catch up in one look. Each is open for some seconds, and has a file open only if
/// it is written.
const AT_ONCE_MAX: usize = 512;
/// When to try again for partitions that have not finished. The obstacle, such as a full disk, may be gone by then.
const RETRY: Duration = Duration::from_mins(1);

/// The partitions for which one broker has begun this work.
#[derive(Debug, Default)]
pub(crate) struct PausedReplicas {
    begun: BTreeSet<IncompletePause>,
    /// When this list was started, in the clock's elapsed time.
    since: Duration,
}

impl PausedReplicas {
    /// The paused partitions led by `me` that are to bring their replicas up to date now; `None` = no partition needs
    /// it.
    pub(crate) fn next(&mut self, now: Duration, state: &ClusterState, me: &BrokerId) -> Option<Vec<IncompletePause>> {
        if now.saturating_sub(self.since) >= RETRY {
            (self.begun, self.since) = (BTreeSet::new(), now);
        }
        let mut incomplete = state.incomplete_pauses(me).peekable();
        incomplete.peek()?;
        let next: Vec<_> = incomplete.filter(|found| !self.begun.contains(found)).take(AT_ONCE_MAX).collect();
        self.begun.extend(&next);
        Some(next)
    }
}

/// Makes paused partitions that are led here bring their replicas up to date, until the node is gone.
pub(crate) async fn complete_paused(replicas: Weak<LocalReplicas>) {
    let Some(progress) = replicas.upgrade().map(|replicas| replicas.member.agreement.progress().clone()) else {
        return;
    };
    let (mut seen, mut paused) = (LogIndex::default(), PausedReplicas::default());
    while let Some(carried_out) = progress.beyond(seen).await {
        tokio::time::sleep(LOOK_INTERVAL).await;
        let Some(replicas) = replicas.upgrade().filter(|replicas| replicas.member.sends_heartbeats()) else { return };
        let next = paused.next(replicas.clock.elapsed(), &replicas.member.metadata.state(), &replicas.member.id);
        let Some(next) = next else {
            // No replica is outdated until another change is committed.
            seen = carried_out;
            continue;
        };
        for IncompletePause { stream, partition, .. } in next {
            if let Some(replica) = replicas.streams.replica(stream, partition) {
                // The partition catches up whether or not a task waits for it.
                drop(replica.catch_up());
            }
        }
    }
}
