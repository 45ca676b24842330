//! What a drain or a rebalance still has to reach, besides the end of its moves.

use liftbridge_auth::Authorized;
use liftbridge_metadata_raft::ClusterState;
use liftbridge_types::BrokerId;

use crate::broker::AdminCalls;

/// How far the drain of one server has come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DrainProgress {
    /// The drained server.
    pub server: BrokerId,
    /// The partitions that it still keeps, also paused ones.
    pub kept_count: u32,
    /// Those of them that no move takes away.
    pub staying_count: u32,
}

impl DrainProgress {
    pub(super) fn of(state: &ClusterState, server: &BrokerId) -> Self {
        let mut progress = Self { server: server.clone(), kept_count: 0, staying_count: 0 };
        for (stream, id, partition) in state.partitions_on(server) {
            let stays = match state.moves().get(stream.id, id) {
                Some(moved) => moved.to.contains(server),
                None => !partition.leaving.contains(server),
            };
            progress.kept_count += 1;
            progress.staying_count += u32::from(stays);
        }
        progress
    }
}

impl AdminCalls<'_> {
    /// One entry for each drained server.
    pub fn drains(self, _request: &Authorized<()>) -> Vec<DrainProgress> {
        let state = self.node.member.metadata.state();
        let drained = state.brokers().iter().filter(|(_, broker)| broker.drained);
        drained.map(|(id, _)| DrainProgress::of(&state, id)).collect()
    }

    /// The number of leaderships that are about to go to a better leader.
    pub fn leaderships_to_move_count(self, _request: &Authorized<()>) -> u64 {
        let metadata = &self.node.member.metadata;
        let servers: Vec<BrokerId> = metadata.state().brokers().iter().map(|(id, _)| id.clone()).collect();
        // The lock is taken for one server at a time, so that the count does not hold up changes of the metadata.
        servers.iter().map(|id| metadata.state().leaderships_to_move(id, usize::MAX).len() as u64).sum()
    }
}
