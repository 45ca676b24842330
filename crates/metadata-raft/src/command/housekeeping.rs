//! The commands by which servers agree on what they may delete.

use liftbridge_types::PartitionEpoch;

use super::{BrokerLife, PartitionName};
use crate::state::{RankedSettings, Tombstones};

/// The feature level from which servers agree on their defaults, compaction removes tombstones, and log files may have
/// holes.
pub const HOUSEKEEPING_LEVEL: u32 = 23;

/// A broker tells how it is configured. That holds until it tells otherwise, also through a restart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeclareSettings {
    /// The broker.
    pub broker: BrokerLife,
    /// Its settings.
    pub settings: RankedSettings,
}

/// A leader changes which tombstones of its partition may be removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TombstonesUpdate {
    /// The partition.
    pub partition: PartitionName,
    /// The partition epoch this change is based on. So it counts only for the replicas that the leader has asked.
    pub epoch: PartitionEpoch,
    /// The new state.
    pub tombstones: Tombstones,
}
