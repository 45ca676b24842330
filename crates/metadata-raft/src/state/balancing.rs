//! The settings of balancing, and what else the cluster remembers about the placement of replicas and votes.

use std::collections::BTreeSet;
use std::num::NonZero;

use crate::log_index::LogIndex;
use crate::state::{Moves, PartitionKey};

const MOVES_PER_SERVER_DEFAULT: NonZero<u32> = NonZero::new(8).expect("it is not zero");

/// The settings of balancing. They hold for the whole cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Balancing {
    /// Whether the cluster plans moves without an operator.
    pub is_on: bool,
    /// The most that each server sends for moves, and the most that it receives. `None` = no limit.
    pub bytes_per_second: Option<NonZero<u64>>,
    /// The most partitions that each server sends at once, and the most that it receives.
    pub moves_per_server: NonZero<u32>,
}

impl Default for Balancing {
    /// The settings of a cluster that an earlier release has founded.
    fn default() -> Self {
        Self { is_on: false, bytes_per_second: None, moves_per_server: MOVES_PER_SERVER_DEFAULT }
    }
}

/// Everything in it has its default below feature level 21.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PlacementState {
    pub(crate) balancing: Balancing,
    pub(crate) moves: Moves,
    /// The partitions whose replicas or preferred leader an operator has chosen. Automatic balancing moves them only
    /// for safety.
    pub(crate) pinned: BTreeSet<PartitionKey>,
    /// When an operator last cancelled moves.
    pub(crate) cancelled_at: LogIndex,
    /// Whether only a few servers vote unless the configuration names a number.
    pub(crate) has_few_voters: bool,
}
