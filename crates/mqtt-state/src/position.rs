//! Places in the partitions that have topics.

pub(crate) mod stored;

use std::collections::BTreeMap;

use liftbridge_types::{LeaderEpoch, Offset, PartitionId, StreamId};
use serde::{Deserialize, Serialize};

/// A partition of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "stored::Partition", from = "stored::Partition")]
pub struct PartitionKey {
    /// The id of the stream.
    pub stream: StreamId,
    /// The number of the partition.
    pub partition: PartitionId,
}

/// Where a message is stored, or where a log ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "stored::Place", from = "stored::Place")]
pub struct PartitionOffset {
    /// The partition.
    pub partition: PartitionKey,
    /// The offset in it.
    pub offset: Offset,
}

/// An offset in the log of one leader. After an unclean election, a later leader may have another message there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "stored::OffsetInEpoch", from = "stored::OffsetInEpoch")]
pub struct EpochOffset {
    /// The epoch of that leader.
    pub epoch: LeaderEpoch,
    /// The offset.
    pub offset: Offset,
}

/// An offset in each of some partitions.
pub type Positions = BTreeMap<PartitionKey, Offset>;

/// A leader epoch for each of some partitions.
pub type Epochs = BTreeMap<PartitionKey, LeaderEpoch>;

#[cfg(test)]
pub(crate) fn partition(stream: u64, number: u32) -> PartitionKey {
    PartitionKey { stream: StreamId::new(stream), partition: PartitionId::new(number).unwrap() }
}
