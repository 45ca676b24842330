//! Decides when the controller gives way to a voter that reaches more servers.
//!
//! Example: only the link between the controller and `b` is down. So `b` is fenced, although it reaches `c`, and the
//! two are a majority. With `c` as the controller, all three send heartbeats again.
//!
//! This is a pure part of the controller.

use std::collections::BTreeSet;
use std::time::Duration;

use liftbridge_types::BrokerId;

use crate::cluster_state::ClusterState;
use crate::node_id::RaftId;

/// How long a voter must reach more. If a server is gone, the others notice that up to 4 s apart.
const CONFIRMATION: Duration = Duration::from_secs(5);

/// Since when another voter has reached more servers than the controller.
#[derive(Debug, Default)]
pub(crate) struct ControllerReach {
    outdone_since: Option<Duration>,
}

impl ControllerReach {
    /// The voter that should become the controller now. It reaches all servers that `own` does, and more. So it can win
    /// the election, and the role cannot go round in circles.
    pub(crate) fn successor(
        &mut self,
        now: Duration,
        state: &ClusterState,
        own: RaftId,
        has_caught_up: impl Fn(RaftId) -> bool,
    ) -> Option<RaftId> {
        let better = better_voter(state, own, has_caught_up);
        self.outdone_since = better.map(|_| self.outdone_since.unwrap_or(now));
        self.outdone_since.take_if(|since| now.saturating_sub(*since) >= CONFIRMATION).and(better)
    }
}

fn better_voter(state: &ClusterState, own: RaftId, has_caught_up: impl Fn(RaftId) -> bool) -> Option<RaftId> {
    let brokers = state.brokers();
    let missed_by = |id: &BrokerId| {
        BTreeSet::from_iter(brokers.iter().map(|(other, _)| other).filter(|other| !brokers.are_linked(id, other)))
    };
    let missed_here = missed_by(&state.nodes().get(own)?.broker);
    if missed_here.is_empty() {
        return None;
    }
    let is_fit = |id: &BrokerId| brokers.is_serving(id) && !brokers.is_impaired(id);
    let voters = state.nodes().iter().filter(|(id, node)| node.voter && is_fit(&node.broker) && has_caught_up(*id));
    let missed_there = voters.map(|(id, node)| (id, missed_by(&node.broker)));
    let better = missed_there.filter(|(_, missed)| missed.len() < missed_here.len() && missed.is_subset(&missed_here));
    better.min_by_key(|(_, missed)| missed.len()).map(|(id, _)| id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apply::MembershipChange;
    use crate::apply::testing::Cluster;
    use crate::test_commands::raft_id;

    /// Three voters. The controller `1` does not reach `2`, and has fenced it.
    fn cluster() -> Cluster {
        let mut cluster = Cluster::with_links(3);
        for number in [2, 3] {
            cluster.state.change_membership(MembershipChange::Promote(raft_id(number)));
        }
        cluster.fence("2");
        cluster.report_unreachable("1", &["2"]);
        cluster
    }

    fn successor(reach: &mut ControllerReach, cluster: &Cluster, second: u64) -> Option<RaftId> {
        reach.successor(Duration::from_secs(second), &cluster.state, raft_id(1), |_| true)
    }

    #[test]
    fn a_voter_that_reaches_a_fenced_server_becomes_the_controller() {
        let mut reach = ControllerReach::default();
        let successors = [1, 5, 6, 7].map(|second| successor(&mut reach, &cluster(), second));
        assert_eq!(successors, [None, None, Some(raft_id(3)), None]);
    }

    #[test]
    fn the_controller_stays_if_the_other_voter_only_notices_a_dead_server_later() {
        let mut reach = ControllerReach::default();
        let mut cluster = cluster();
        assert_eq!(successor(&mut reach, &cluster, 1), None);
        cluster.report_unreachable("3", &["2"]);
        assert_eq!(successor(&mut reach, &cluster, 60), None);
    }
}
