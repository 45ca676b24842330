//! The commands for moves of replicas, automatic balancing and disks, and the one that changes many partitions.

use std::num::NonZero;

use liftbridge_types::{BrokerId, StreamId};

use super::{BrokerLife, ChangeInSync, Command, GiveWay, MoveLeader, PartitionName};
use crate::state::{Disk, Move, MoveOrigin, MoveStage};

/// The feature level from which moves are queued, votes can move, and the cluster knows its disks.
pub const BALANCING_LEVEL: u32 = 21;

/// Half of what an entry may have.
const MOVES_BYTES_MAX: usize = 64 * 1024;
/// More than a move needs in an entry besides its names, and more than a name needs besides its text.
const MOVE_OVERHEAD_BYTES: usize = 48;
const NAME_OVERHEAD_BYTES: usize = 3;

/// A change that the leader of a partition asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PartitionChange {
    /// See [`Command::ChangeInSync`].
    InSync(ChangeInSync),
    /// See [`Command::MoveLeader`].
    Leader(MoveLeader),
    /// See [`Command::GiveWay`].
    GiveWay(GiveWay),
}

impl PartitionChange {
    /// The partition that it changes.
    pub fn partition(&self) -> &PartitionName {
        match self {
            Self::InSync(change) => &change.partition,
            Self::Leader(change) => &change.partition,
            Self::GiveWay(change) => &change.partition,
        }
    }
}

/// The moves to cancel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MoveSelection {
    /// All that an operator can cancel.
    All,
    /// Those of them that belong to a stream.
    OfStream(StreamId),
    /// The one of them that belongs to a partition.
    OfPartition(PartitionName),
    /// All that give this broker a replica.
    ToBroker(BrokerId),
    /// All that automatic balancing has planned and that have not started.
    QueuedAutomatic,
}

impl MoveSelection {
    /// Whether the move is selected.
    pub fn has(&self, one: &Move) -> bool {
        match self {
            Self::All => one.can_be_cancelled(),
            Self::OfStream(id) => one.can_be_cancelled() && one.partition.stream_id == *id,
            Self::OfPartition(name) => one.can_be_cancelled() && one.partition == *name,
            Self::ToBroker(id) => one.arriving().any(|arriving| arriving == id),
            Self::QueuedAutomatic => one.stage == MoveStage::Queued && one.origin == MoveOrigin::Balancer,
        }
    }
}

/// Changes the settings of balancing. `None` leaves a setting as it is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SetBalancing {
    /// Whether the cluster plans moves without an operator.
    pub is_on: Option<bool>,
    /// The most that each server sends or receives for moves. 0 = no limit.
    pub bytes_per_second: Option<u64>,
    /// The most partitions that each server sends or receives at once.
    pub moves_per_server: Option<NonZero<u32>>,
}

/// The disk of a broker has changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetDisk {
    /// The incarnation that has reported it.
    pub broker: BrokerLife,
    /// The disk as it is now.
    pub disk: Disk,
}

impl Command {
    /// The commands that queue these moves. Each fits into one entry.
    pub fn queueing(moves: Vec<Move>) -> Vec<Self> {
        let mut entries: Vec<Vec<Move>> = Vec::new();
        let mut bytes_left = 0;
        for one in moves {
            let names = one.from.iter().chain(&*one.to).map(BrokerId::as_str).chain([one.partition.stream.as_str()]);
            let bytes = MOVE_OVERHEAD_BYTES + names.map(|name| name.len() + NAME_OVERHEAD_BYTES).sum::<usize>();
            match entries.last_mut() {
                Some(last) if bytes <= bytes_left => last.push(one),
                _ => {
                    entries.push(vec![one]);
                    bytes_left = MOVES_BYTES_MAX;
                }
            }
            bytes_left = bytes_left.saturating_sub(bytes);
        }
        entries.into_iter().map(Self::QueueMoves).collect()
    }
}
