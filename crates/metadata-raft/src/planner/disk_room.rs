//! Checks that new replicas fit on their disks while the old replicas are still there.
//!
//! Example: two disks are 70 % full, and are to swap replicas that take 40 % each. The result would fit, but both disks
//! would be full before either old replica is deleted.

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_types::BrokerId;

use super::PartitionSizes;
use super::layout::FILL_PERCENT_MAX;
use crate::cluster_state::ClusterState;
use crate::state::{DiskSpace, Move};

/// A server that would receive more than its disk has room for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SpaceShortage {
    /// The server.
    pub server: BrokerId,
    /// The size of its new replicas.
    pub needed_bytes: u64,
    /// The free space on its disk.
    pub free_bytes: u64,
}

/// The first server whose disk these moves would fill, together with the moves that are under way.
pub fn space_shortage(state: &ClusterState, sizes: &PartitionSizes, moves: &[Move]) -> Option<SpaceShortage> {
    let mut arrivals = Arrivals::under_way(state, sizes, moves);
    for one in moves {
        arrivals.add(receivers(state, one), sizes.of_move(one));
    }
    moves.iter().filter(|one| sizes.of_move(one) > 0).flat_map(|one| receivers(state, one)).find_map(|server| {
        let needed_bytes = arrivals.on(server);
        let free_bytes = space_of(state, server)?.free_bytes();
        (needed_bytes > free_bytes).then(|| SpaceShortage { server: server.clone(), needed_bytes, free_bytes })
    })
}

/// Leaves the moves for a later plan that fit only after other replicas have left, unless they cannot wait.
pub fn postpone_moves_without_room(state: &ClusterState, sizes: &PartitionSizes, planned: &mut Vec<Move>) {
    let mut arrivals = Arrivals::under_way(state, sizes, planned);
    planned.retain(|one| {
        let bytes = sizes.of_move(one);
        let has_room = |id| {
            space_of(state, id)
                .is_none_or(|space| !space.exceeds(FILL_PERCENT_MAX, arrivals.on(id).saturating_add(bytes)))
        };
        let is_kept = !one.reason.can_wait() || receivers(state, one).all(has_room);
        if is_kept {
            arrivals.add(receivers(state, one), bytes);
        }
        is_kept
    });
}

/// The bytes that each server is to receive.
#[derive(Default)]
struct Arrivals(BTreeMap<BrokerId, u64>);

impl Arrivals {
    /// Those of the moves that the `new` ones do not replace. The metadata has no progress, so each counts whole.
    fn under_way(state: &ClusterState, sizes: &PartitionSizes, new: &[Move]) -> Self {
        let replaced = BTreeSet::from_iter(new.iter().map(|one| one.partition.key()));
        let mut arrivals = Self::default();
        for one in state.moves().iter().filter(|one| !replaced.contains(&one.partition.key())) {
            arrivals.add(one.arriving(), sizes.of_move(one));
        }
        arrivals
    }

    fn on(&self, id: &BrokerId) -> u64 {
        self.0.get(id).copied().unwrap_or_default()
    }

    fn add<'a>(&mut self, servers: impl Iterator<Item = &'a BrokerId>, bytes: u64) {
        for id in servers {
            self.0.insert(id.clone(), self.on(id).saturating_add(bytes));
        }
    }
}

/// The new servers of a move that have no files of its partition yet.
fn receivers<'a>(state: &'a ClusterState, one: &'a Move) -> impl Iterator<Item = &'a BrokerId> {
    one.arriving().filter(|id| state.partition(&one.partition).is_ok_and(|partition| !partition.replicas.contains(id)))
}

fn space_of(state: &ClusterState, id: &BrokerId) -> Option<DiskSpace> {
    state.brokers.get(id)?.disk.space
}
