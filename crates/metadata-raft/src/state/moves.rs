//! The partitions that move to other brokers, or wait for their turn.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use liftbridge_types::{BrokerId, PartitionId, StreamId};

use crate::command::PartitionName;

/// A plan fills the queue no further than this. Urgent and assigned moves are bounded by the number of partitions.
pub const MOVES_MAX: usize = 50_000;

/// Identifies a partition without the name of its stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PartitionKey {
    pub(crate) stream: StreamId,
    pub(crate) partition: PartitionId,
}

impl PartitionName {
    pub(crate) fn key(&self) -> PartitionKey {
        PartitionKey { stream: self.stream_id, partition: self.partition }
    }
}

/// Why a partition moves. Queued moves start in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MoveReason {
    /// It has a replica on a server that is dead or was removed.
    DeadServer,
    /// It has another number of replicas than its stream should have.
    ReplicaCount,
    /// An operator has chosen its replicas.
    Requested,
    /// It has a replica on a drained server.
    Drain,
    /// It has more replicas in one rack than is necessary.
    Racks,
    /// It has a replica on a disk that is filling up.
    DiskSpace,
    /// Some servers have more replicas, bytes or leaderships than others.
    Evenness,
}

impl MoveReason {
    /// Every reason.
    pub const ALL: [Self; 7] = [
        Self::DeadServer,
        Self::ReplicaCount,
        Self::Requested,
        Self::Drain,
        Self::Racks,
        Self::DiskSpace,
        Self::Evenness,
    ];

    /// The name for operators. It is stored too, so it never changes.
    pub fn name(self) -> &'static str {
        match self {
            Self::DeadServer => "dead-server",
            Self::ReplicaCount => "replica-count",
            Self::Requested => "requested",
            Self::Drain => "drain",
            Self::Racks => "racks",
            Self::DiskSpace => "disk-space",
            Self::Evenness => "evenness",
        }
    }

    /// Whether the move only improves a placement that works.
    pub(crate) fn can_wait(self) -> bool {
        matches!(self, Self::Racks | Self::DiskSpace | Self::Evenness)
    }

    /// Whether the partition lacks a copy until the move is complete.
    pub fn is_urgent(self) -> bool {
        matches!(self, Self::DeadServer | Self::ReplicaCount)
    }
}

/// How far a move has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MoveStage {
    /// The partition is still unchanged.
    Queued,
    /// The new replicas catch up beside the old ones.
    Running,
}

/// Who has asked for a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MoveOrigin {
    /// It follows from a command.
    Operator,
    /// Automatic balancing has planned it.
    Balancer,
}

/// A change of the brokers that keep a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// The partition.
    pub partition: PartitionName,
    /// Its replicas before the move.
    pub from: Arc<[BrokerId]>,
    /// Its replicas after the move. The first one is the preferred leader.
    pub to: Arc<[BrokerId]>,
    /// Why it moves.
    pub reason: MoveReason,
    /// How far the move has come.
    pub stage: MoveStage,
    /// Who has asked for it.
    pub origin: MoveOrigin,
}

impl Move {
    /// The brokers that get a replica.
    pub fn arriving(&self) -> impl Iterator<Item = &BrokerId> {
        self.to.iter().filter(|id| !self.from.contains(id))
    }

    /// The brokers that lose their replica.
    pub fn departing(&self) -> impl Iterator<Item = &BrokerId> {
        self.from.iter().filter(|id| !self.to.contains(id))
    }

    /// Whether an operator can cancel it. The number of replicas belongs to the stream, so a move that changes it has
    /// no way back.
    pub fn can_be_cancelled(&self) -> bool {
        self.from.len() == self.to.len()
    }
}

/// The moves that have not ended. A partition has one at most.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Moves {
    by_partition: BTreeMap<PartitionKey, Move>,
    running: BTreeSet<PartitionKey>,
}

impl Moves {
    /// The move of a partition.
    pub fn get(&self, stream: StreamId, partition: PartitionId) -> Option<&Move> {
        self.by_partition.get(&PartitionKey { stream, partition })
    }

    /// Every move, by the id of its stream and the number of its partition.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Move> + Clone {
        self.by_partition.values()
    }

    /// The running moves, without a look at the queued ones.
    pub fn running(&self) -> impl Iterator<Item = &Move> {
        self.running.iter().filter_map(|key| self.by_partition.get(key))
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.by_partition.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.by_partition.is_empty()
    }

    pub(crate) fn insert(&mut self, one: Move) {
        let key = one.partition.key();
        match one.stage {
            MoveStage::Running => self.running.insert(key),
            MoveStage::Queued => self.running.remove(&key),
        };
        self.by_partition.insert(key, one);
    }

    pub(crate) fn remove(&mut self, key: PartitionKey) -> Option<Move> {
        self.running.remove(&key);
        self.by_partition.remove(&key)
    }

    /// Removes the moves that match, and returns them.
    pub(crate) fn take(&mut self, matches: impl Fn(&Move) -> bool) -> Vec<Move> {
        let keys = Vec::from_iter(self.iter().filter(|one| matches(one)).map(|one| one.partition.key()));
        keys.into_iter().filter_map(|key| self.remove(key)).collect()
    }
}
