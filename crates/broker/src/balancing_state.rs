//! What a server keeps for balancing: its settings, and what it has seen of the other servers.

use std::sync::Arc;

use liftbridge_metadata_raft::{Breaches, LogIndex, PartitionSizes, VoterSettings};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::cluster_config::ClusterConfig;
use crate::rules::Healing;

/// The breaches in the metadata up to an index.
#[derive(Debug)]
pub(crate) struct KnownBreaches {
    pub(crate) index: LogIndex,
    pub(crate) breaches: Breaches,
}

#[derive(Debug)]
pub(crate) struct KnownSizes {
    pub(crate) measured_at: Instant,
    pub(crate) sizes: Arc<PartitionSizes>,
}

#[derive(Debug)]
pub(crate) struct BalancingState {
    pub(crate) disk_percent_max: u8,
    pub(crate) voters: VoterSettings,
    pub(crate) healing: Mutex<Healing>,
    /// Finding them takes a walk over all partitions, and health checks and metrics ask often.
    pub(crate) breaches: Mutex<Option<KnownBreaches>>,
    pub(crate) sizes: tokio::sync::Mutex<Option<KnownSizes>>,
    /// A plan takes a processor and memory for every partition, so a server makes one at a time.
    pub(crate) planning: Arc<tokio::sync::Mutex<()>>,
}

impl BalancingState {
    pub(crate) fn new(config: &ClusterConfig) -> Self {
        Self {
            disk_percent_max: config.disk_percent_max,
            voters: config.voter_settings(),
            healing: Mutex::new(Healing::new(config.balancing_delay)),
            breaches: Mutex::default(),
            sizes: Default::default(),
            planning: Default::default(),
        }
    }
}
