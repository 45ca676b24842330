//! The settings of a broker as a member of a cluster. The defaults are those of a server that is alone.

use std::collections::BTreeSet;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_metadata_raft::{CLUSTER_LEVEL, FEATURE_LEVEL, SESSION_TIMEOUT_MAX, VoterSettings};
use liftbridge_types::BrokerId;

use crate::peers::{NoPeers, Peers};

/// What discovery found out about a cluster whose members are not configured.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    /// A cluster exists. These are the addresses of members that can be asked; empty if its members accept no links
    /// from other servers.
    Members(Vec<String>),
    /// No member of a cluster answered.
    NoCluster,
    /// The search itself failed, so it is not known whether a cluster exists.
    Unknown {
        /// Why not.
        reason: String,
    },
}

/// Finds members of the cluster of this namespace.
pub trait Discovery: fmt::Debug + Send + Sync + 'static {
    /// Looks once, for a few seconds at most.
    fn find(&self) -> Pin<Box<dyn Future<Output = Found> + Send + '_>>;
}

/// The settings of a broker as a member of a cluster.
#[derive(Clone, Debug)]
pub struct ClusterConfig {
    /// The links to the other servers.
    pub peers: Arc<dyn Peers>,
    /// The address at which other servers reach this one; `None` if it accepts no links.
    pub peer_address: Option<String>,
    /// The name of the cluster, which its operators choose.
    pub namespace: String,
    /// The servers that a server with an empty data directory asks to let it in. If this is empty and there is no
    /// `discovery`, the server founds a cluster.
    pub join: Vec<String>,
    /// Finds servers to ask if `join` is empty.
    pub discovery: Option<Arc<dyn Discovery>>,
    /// Whether a server with an empty data directory founds the cluster if the servers it asks know of none.
    pub founds: bool,
    /// The servers that found the cluster together, including this one; empty if they are not configured.
    pub founders: BTreeSet<BrokerId>,
    /// The rack or zone whose failure also takes down this server, if it is known.
    pub rack: Option<String>,
    /// How long the controller waits for a heartbeat of this broker before it fences it, at most
    /// [`SESSION_TIMEOUT_MAX`]. Each broker has its own timeout.
    pub session_timeout: Duration,
    /// The most servers that vote on the metadata; `None` = no limit.
    pub voters_max: Option<usize>,
    /// How many servers should vote; `None` = as many as the limit, or else five in a new cluster.
    pub voters: Option<usize>,
    /// How long a write or sync may take before the disk counts as hung; zero = the disk is not watched.
    pub disk_timeout: Duration,
    /// How long a server must be down before automatic balancing replaces its replicas.
    pub balancing_delay: Duration,
    /// Replicas leave a disk of which more than this share is in use.
    pub disk_percent_max: u8,
    /// How long a replica may lag behind and still count as in sync.
    pub replica_lag_max: Duration,
    /// Whether a partition that lost all in-sync replicas gets a leader that may lack committed records.
    pub unclean_elections: bool,
    /// Whether this server keeps the cluster's feature level from rising, so that the release before can run again.
    pub holds_feature_level: bool,
}

impl ClusterConfig {
    pub(crate) fn voter_settings(&self) -> VoterSettings {
        VoterSettings { wanted: self.voters, max: self.voters_max }
    }

    /// How long this broker relies on an answered heartbeat: never longer than the controller waits for a new one.
    pub(crate) fn session_timeout(&self) -> Duration {
        self.session_timeout.min(SESSION_TIMEOUT_MAX)
    }

    /// The feature level that this server offers to a cluster that has `reached` this one. The cluster rises to the
    /// lowest offer. So one server can hold the level, whichever server is the controller.
    pub(crate) fn feature_level_offered(&self, reached: u32) -> u32 {
        if self.holds_feature_level { reached.max(CLUSTER_LEVEL) } else { FEATURE_LEVEL }
    }
}

impl Default for ClusterConfig {
    fn default() -> Self {
        Self {
            peers: Arc::new(NoPeers),
            peer_address: None,
            namespace: "liftbridge-default".to_owned(),
            join: Vec::new(),
            discovery: None,
            founds: false,
            founders: BTreeSet::new(),
            rack: None,
            session_timeout: Duration::from_secs(2),
            voters_max: None,
            voters: None,
            disk_timeout: Duration::from_secs(5),
            balancing_delay: Duration::from_secs(15 * 60),
            disk_percent_max: 85,
            replica_lag_max: Duration::from_secs(15),
            unclean_elections: false,
            holds_feature_level: false,
        }
    }
}
