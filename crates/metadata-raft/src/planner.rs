//! Decides where replicas, leaderships and votes belong. Everything here is a pure function of the cluster's state.
//!
//! The goals, in their order:
//!
//! 1. No replica is on a dead or drained server, and the replicas of a partition are in separate racks (`safety`).
//! 2. No disk is fuller than the limit (`safety`).
//! 3. The servers have even numbers of replicas (`even_replicas`) and even bytes (`even_bytes`).
//! 4. The servers lead even numbers of partitions (`even_leaders`).
//!
//! [`plan`] improves a copy of the placement, the `Layout`, until no rule finds a step. No step harms an earlier goal,
//! so the steps come to an end, and a second plan is empty. Only the difference to the beginning becomes moves, so a
//! partition moves once at most.
//!
//! `servers` has the one rule that chooses a server for a replica. `replica_counts` uses it while a command is applied,
//! for new partitions and missing replicas. All servers must agree on those results, so a change of either file needs
//! a feature level. The other files can change freely, because the log stores their results.

mod breaches;
mod disk_room;
mod even_bytes;
mod even_leaders;
mod even_replicas;
mod layout;
mod replica_counts;
mod safety;
mod servers;
mod votes;

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_types::{BrokerId, PartitionId, StreamId};

use crate::cluster_state::ClusterState;
use crate::state::{Move, PartitionKey};
pub use breaches::Breaches;
pub use disk_room::{SpaceShortage, postpone_moves_without_room, space_shortage};
use layout::Layout;
pub(crate) use replica_counts::{Placement, Replacements, missing_replicas, place, surplus_replicas};
pub use votes::VoterSettings;
pub(crate) use votes::{Availability, choose_voters};

/// A bound on the time of a plan. Most plans need three rounds.
const ROUNDS_MAX: usize = 50;
/// A disk is relieved until it is this far below the limit, and is filled no further. So it does not return at once.
const DISK_MARGIN_PERCENT: u8 = 5;

/// The bytes that one replica of each partition takes, as far as they are known.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionSizes {
    bytes: BTreeMap<PartitionKey, u64>,
}

impl PartitionSizes {
    /// Sets the size of a partition.
    pub fn insert(&mut self, stream: StreamId, partition: PartitionId, bytes: u64) {
        self.bytes.insert(PartitionKey { stream, partition }, bytes);
    }

    /// The size of a partition.
    pub fn get(&self, stream: StreamId, partition: PartitionId) -> Option<u64> {
        self.bytes.get(&PartitionKey { stream, partition }).copied()
    }

    /// The known bytes that a move copies to each new server.
    fn of_move(&self, one: &Move) -> u64 {
        self.bytes.get(&one.partition.key()).copied().unwrap_or_default()
    }
}

/// How far a plan goes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Goal {
    /// It only empties this drained server.
    Drain(BrokerId),
    /// It only adds replicas to the partitions that have too few.
    MissingReplicas,
    /// It also replaces the replicas of dead servers.
    Healing,
    /// It also empties drained servers, separates racks and relieves disks.
    Safety,
    /// It also makes the servers even, but leaves small differences of bytes and the choices of operators alone.
    Automatic,
    /// It has all goals for all partitions.
    Evenness,
}

/// What a plan needs besides the metadata.
#[derive(Clone, Debug)]
pub struct PlanOptions {
    /// A partition of unknown size counts as a replica, but adds no bytes.
    pub sizes: PartitionSizes,
    /// The fenced servers that are not expected back.
    pub dead: BTreeSet<BrokerId>,
    /// Replicas leave a disk of which more than this share is in use.
    pub disk_percent_max: u8,
    /// How far the plan goes.
    pub goal: Goal,
}

impl Default for PlanOptions {
    fn default() -> Self {
        Self { sizes: PartitionSizes::default(), dead: BTreeSet::new(), disk_percent_max: 85, goal: Goal::Evenness }
    }
}

/// The moves that reach the goal, the most important ones first. Moves that are queued or running count as done.
pub fn plan(state: &ClusterState, options: &PlanOptions) -> Vec<Move> {
    let mut layout = Layout::new(state, options);
    for _ in 0..ROUNDS_MAX {
        let steps_before = layout.step_count;
        safety::empty_servers(&mut layout);
        if !matches!(options.goal, Goal::Drain(_)) {
            safety::add_missing_replicas(&mut layout);
        }
        if matches!(options.goal, Goal::Safety | Goal::Automatic | Goal::Evenness) {
            safety::separate_racks(&mut layout);
            safety::relieve_disks(&mut layout);
        }
        if layout.wants_evenness() {
            even_replicas::even_out(&mut layout);
            even_bytes::even_out(&mut layout);
        }
        if layout.step_count == steps_before {
            break;
        }
    }
    even_leaders::even_out(&mut layout);
    layout.into_moves()
}

#[cfg(test)]
mod tests;
