//! Brings the cluster's feature level into this server's snapshots.
//!
//! An older release refuses a snapshot of a level that it does not know. But it applies the log entry that raises the
//! level, and it falls back to an older snapshot if the newest one is damaged. So the data directory keeps an older
//! release out only when every snapshot in it has the new level.

use std::time::Duration;

use super::{NodeFailure, RaftNode};
use crate::cluster_state::ClusterState;
use crate::log_index::LogIndex;

/// The shortest time between two attempts, for example on a full disk.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

/// The feature levels of the snapshots on the medium. 0 = there is none, or it is not known yet.
#[derive(Debug)]
pub(super) struct SnapshotLevels {
    newest: u32,
    lowest: u32,
    /// The earliest time of the next attempt to raise them.
    retry_at: Duration,
}

impl SnapshotLevels {
    /// The levels at a start. `state` is from the snapshot at `index`. A server that has just joined has no snapshot.
    pub(super) fn opened(index: LogIndex, state: &ClusterState) -> Self {
        let newest = if index == LogIndex::default() { 0 } else { state.feature_level };
        Self { newest, lowest: 0, retry_at: Duration::ZERO }
    }

    /// Notes that a snapshot of this level is durable.
    pub(super) fn on_written(&mut self, level: u32) {
        self.newest = level;
    }
}

impl RaftNode {
    /// The feature level that every snapshot of this server has.
    pub(crate) fn stored_feature_level(&self) -> u32 {
        self.snapshot_levels.lowest
    }

    /// Writes a snapshot if the feature level has risen, as soon as all events were carried out. Then removes the
    /// snapshots of lower levels.
    pub(crate) fn store_feature_level(&mut self, carried_out: LogIndex) -> Result<(), NodeFailure> {
        let level = self.state.read().feature_level;
        let SnapshotLevels { newest, lowest, retry_at } = self.snapshot_levels;
        if newest == 0 || lowest >= level || self.now < retry_at {
            return Ok(());
        }
        if newest < level {
            if self.applied > carried_out {
                return Ok(());
            }
            self.prepare_snapshot(self.applied, self.applied_term);
            self.maybe_write_snapshot(carried_out)?;
        }
        if self.snapshot_levels.newest == level {
            match self.raw.mut_store().remove_snapshots_below(level) {
                Ok(()) => self.snapshot_levels.lowest = level,
                Err(error) => tracing::warn!(%error, "metadata snapshots of a lower feature level were not removed"),
            }
        }
        if self.snapshot_levels.lowest < level {
            self.snapshot_levels.retry_at = self.now.saturating_add(RETRY_PAUSE);
        }
        Ok(())
    }
}
