//! The command that moves the start of a partition.

use liftbridge_types::{LeaderEpoch, Offset};

use super::PartitionName;

/// Removes all records before an offset, on every replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TrimPartition {
    /// The partition.
    pub partition: PartitionName,
    /// The first offset to keep. Everything before it was committed when the client asked for this.
    pub start: Offset,
    /// Set if a leader asks by itself. The command is then refused under any other leadership, because an unclean
    /// election gives the same offsets to other records.
    pub leader_epoch: Option<LeaderEpoch>,
}

impl TrimPartition {
    /// A trim that holds whichever replica leads.
    pub fn new(partition: PartitionName, start: Offset) -> Self {
        Self { partition, start, leader_epoch: None }
    }
}
