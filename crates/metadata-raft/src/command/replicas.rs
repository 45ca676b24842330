//! The commands that choose which brokers keep which replicas.

use liftbridge_types::{BrokerId, StreamName};

use crate::command::PartitionName;

/// Chooses which brokers keep a partition. Replicas that leave do so only when all the new ones are in sync, so the
/// partition stays as safe as before in the meantime.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AssignReplicas {
    /// The partition.
    pub partition: PartitionName,
    /// The new replicas, as many as the stream has for each partition. The first one is the preferred leader.
    pub replicas: Vec<BrokerId>,
}

/// Changes the number of replicas of each partition of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetReplicaCount {
    /// The stream.
    pub name: StreamName,
    /// The new number, at most one for every broker.
    pub count: u32,
}

/// Places no more replicas on a broker, or allows it replicas again. The moves of its replicas follow in other
/// commands. Below feature level 21, this command begins them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DrainBroker {
    /// The broker.
    pub id: BrokerId,
    /// True to move its replicas away, false to allow it replicas again.
    pub drained: bool,
}
