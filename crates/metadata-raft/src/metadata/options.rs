//! The settings with which the metadata is opened.

use std::time::Duration;

use liftbridge_commitlog::Volume;

use crate::cluster_state::{ClusterState, FEATURE_LEVEL};
use crate::controller::ControllerOptions;
use crate::encryption_at_rest::EncryptionAtRest;
use crate::planner::VoterSettings;
use crate::raft_node::NodeOptions;
use crate::raft_storage::{OpenMetadataError, OpenedStorage, RaftStorage};

/// The settings of the metadata.
#[derive(Clone, Debug)]
pub struct MetadataOptions {
    /// The number of commands after which a snapshot is taken, at least 1.
    pub snapshot_threshold: u64,
    /// The number of snapshots to keep, at least 1.
    pub snapshot_retain: usize,
    /// The id of the cluster if it has to be founded.
    pub new_cluster_id: String,
    /// The feature level of the cluster if it has to be founded.
    pub new_feature_level: u32,
    /// Whether the cluster may be founded. It must not be where there is data already, because a new cluster would
    /// not know of it.
    pub may_found: bool,
    /// How long a broker may send no heartbeat before it is fenced.
    pub session_timeout: Duration,
    /// How many servers vote.
    pub voters: VoterSettings,
    /// Whether a partition that lost all in-sync replicas gets a leader that may lack committed records.
    pub unclean_elections: bool,
    /// The seed for election timeouts. It must differ on every server and after every start.
    pub seed: u64,
    /// Whether the metadata is encrypted on the medium, and with which keys.
    pub at_rest: EncryptionAtRest,
}

impl MetadataOptions {
    /// The defaults. If the cluster has to be founded, it gets this id.
    pub fn new(new_cluster_id: String) -> Self {
        Self {
            snapshot_threshold: 8192,
            snapshot_retain: 2,
            new_cluster_id,
            new_feature_level: FEATURE_LEVEL,
            may_found: true,
            session_timeout: Duration::from_secs(2),
            voters: VoterSettings::default(),
            unclean_elections: false,
            seed: 0,
            at_rest: EncryptionAtRest::default(),
        }
    }

    pub(crate) fn open_storage(&self, volume: &dyn Volume) -> Result<OpenedStorage, OpenMetadataError> {
        let founding = ClusterState::founded_at(self.new_cluster_id.clone(), self.new_feature_level);
        RaftStorage::open(volume, self.snapshot_retain, self.may_found.then_some(&founding), &self.at_rest)
    }

    pub(crate) fn of_node(&self) -> NodeOptions {
        NodeOptions {
            snapshot_threshold: self.snapshot_threshold,
            controller: ControllerOptions {
                session_timeout: self.session_timeout,
                voters: self.voters,
                unclean_elections: self.unclean_elections,
            },
            seed: self.seed,
        }
    }
}
