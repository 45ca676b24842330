//! Takes the votes to the servers that the planner has chosen, one safe step at a time.
//!
//! A vote moves in two steps: the new voter is promoted, and then the old one is demoted. A dead voter can be
//! demoted first, so that the majority does not depend on its successor.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::cluster_state::ClusterState;
use crate::node_id::RaftId;
use crate::planner::{Availability, VoterSettings, choose_voters};
use crate::state::Node;

/// A fenced voter keeps its vote this long, so that a restart moves no vote.
const ABSENCE_MAX: Duration = Duration::from_secs(10);
/// The controller takes no proposals while it hands its role over. So it pauses after an attempt that has failed.
const RESIGNATION_INTERVAL: Duration = Duration::from_secs(5);

/// One step towards the chosen voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum VoteChange {
    Promote(RaftId),
    Demote(RaftId),
    /// The controller must lose its vote, and only another controller can take it away.
    Resign,
}

/// What the controller remembers between the steps.
#[derive(Debug, Default)]
pub(crate) struct VoteChanges {
    fenced_since: BTreeMap<RaftId, Duration>,
    resigned_at: Option<Duration>,
}

impl VoteChanges {
    /// The next step for the controller `own`, if the voters are not the chosen ones.
    pub(crate) fn next(
        &mut self,
        now: Duration,
        state: &ClusterState,
        settings: VoterSettings,
        own: RaftId,
        has_caught_up: impl Fn(RaftId) -> bool,
    ) -> Option<VoteChange> {
        let fenced = state.nodes.iter().filter(|(_, node)| !state.brokers.is_serving(&node.broker));
        self.fenced_since = fenced.map(|(id, _)| (id, self.fenced_since.get(&id).copied().unwrap_or(now))).collect();
        let availability = |id, node: &Node| match self.fenced_since.get(&id) {
            None if id == own => Availability::Controller,
            None if node.voter || has_caught_up(id) => Availability::Live,
            Some(since) if node.voter && now.saturating_sub(*since) < ABSENCE_MAX => Availability::BrieflyAway,
            _ => Availability::Away,
        };
        let chosen = choose_voters(state, settings, availability);
        let voters = Vec::from_iter(state.nodes.iter().filter(|(_, node)| node.voter).map(|(id, _)| id));
        let can_demote = state.queues_moves();
        let newcomer = chosen.iter().find(|id| !voters.contains(id)).map(|id| VoteChange::Promote(*id));
        if !can_demote {
            return newcomer.filter(|_| voters.len() < chosen.len());
        }
        if chosen.is_empty() {
            return None;
        }
        let is_live = |id: &RaftId| !self.fenced_since.contains_key(id) && (*id == own || has_caught_up(*id));
        let can_spare = |spared: &RaftId| {
            let live_count = voters.iter().filter(|id| *id != spared && is_live(id)).count();
            live_count * 2 > voters.len() - 1
        };
        if newcomer.is_some() {
            // Example: one of three voters is dead. A fourth one would raise the majority to three, and the cluster
            // would stop if it died too. Without the dead one the majority stays at two.
            let raises_majority = voters.len() % 2 == 1;
            let is_replaced = |id: &&RaftId| **id != own && !chosen.contains(id) && self.fenced_since.contains_key(id);
            return match voters.iter().filter(is_replaced).find(|id| raises_majority && !has_caught_up(**id)) {
                Some(dead) => can_spare(dead).then_some(VoteChange::Demote(*dead)),
                None => newcomer,
            };
        }
        let unwanted = voters.iter().filter(|id| !chosen.contains(id) && can_spare(id));
        match unwanted.min_by_key(|id| (**id == own, is_live(id))) {
            Some(id) if *id != own => Some(VoteChange::Demote(*id)),
            None if voters.contains(&own) => None,
            _ => self.resign(now),
        }
    }

    fn resign(&mut self, now: Duration) -> Option<VoteChange> {
        if self.resigned_at.is_some_and(|then| now.saturating_sub(then) < RESIGNATION_INTERVAL) {
            return None;
        }
        self.resigned_at = Some(now);
        Some(VoteChange::Resign)
    }
}

#[cfg(test)]
mod tests;
