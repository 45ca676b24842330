//! Chooses the servers that vote on the metadata: live ones that are not drained, spread over the racks.

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_types::BrokerId;

use crate::cluster_state::ClusterState;
use crate::node_id::RaftId;
use crate::state::Node;

/// The voters of a new cluster. Five survive the loss of two, and each further one slows every decision down.
const VOTERS_DEFAULT: usize = 5;
/// The fewest voters, or racks, of which one can be lost.
const FAULT_TOLERANT_COUNT: usize = 3;

/// The configured number of voters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct VoterSettings {
    /// How many servers should vote. Without either number, five do in a new cluster, and all in an upgraded one.
    pub wanted: Option<usize>,
    /// The most servers that may vote.
    pub max: Option<usize>,
}

/// Whether a server could vote now, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Availability {
    Controller,
    Live,
    /// It is a voter that is probably restarting.
    BrieflyAway,
    Away,
}

/// A server without a configured rack is a rack of its own.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rack<'a> {
    Named(&'a str),
    Own(RaftId),
}

struct Candidate<'a> {
    id: RaftId,
    node: &'a Node,
    rack: Rack<'a>,
    is_drained: bool,
}

fn candidates(state: &ClusterState) -> impl Iterator<Item = Candidate<'_>> {
    state.nodes.iter().filter(|(_, node)| !node.leaving).filter_map(|(id, node)| {
        let broker = state.brokers.get(&node.broker);
        let rack = broker.and_then(|broker| broker.rack.as_deref()).map_or(Rack::Own(id), Rack::Named);
        let is_drained = broker.is_some_and(|broker| broker.drained);
        // The rack of a server is unknown until it has registered.
        (broker.is_some() || node.voter).then_some(Candidate { id, node, rack, is_drained })
    })
}

/// The servers that should vote. A server that is away keeps its vote unless a live one can take it.
pub(crate) fn choose_voters(
    state: &ClusterState,
    settings: VoterSettings,
    availability: impl Fn(RaftId, &Node) -> Availability,
) -> BTreeSet<RaftId> {
    let is_away = |it: &Candidate<'_>| availability(it.id, it.node) == Availability::Away;
    let mut left = Vec::from_iter(candidates(state).filter(|it| it.node.voter || !is_away(it) && !it.is_drained));
    let count = match left.iter().filter(|it| !it.is_drained).count() {
        0 => left.len(),
        // Two voters need each other. A drained third one does no harm when it stops, and helps until then.
        2 => FAULT_TOLERANT_COUNT,
        // The only vote would put the whole cluster on one disk.
        1 if left.len() >= FAULT_TOLERANT_COUNT => FAULT_TOLERANT_COUNT,
        undrained => undrained,
    };
    let mut chosen = BTreeSet::new();
    let mut votes_of_rack: BTreeMap<Rack<'_>, usize> = BTreeMap::new();
    for _ in 0..count.min(voters_max(state, settings)) {
        let rank = |it: &Candidate<'_>| {
            let neighbours = votes_of_rack.get(&it.rack).copied();
            (it.is_drained, is_away(it), neighbours, !it.node.voter, availability(it.id, it.node))
        };
        let Some((position, _)) = left.iter().enumerate().min_by_key(|(_, it)| rank(it)) else { break };
        let best = left.remove(position);
        *votes_of_rack.entry(best.rack).or_default() += 1;
        chosen.insert(best.id);
    }
    chosen
}

/// The configured number, or fewer if that lets the cluster survive the loss of any rack. Example: of five servers in
/// the racks `a a a b c`, three vote.
fn voters_max(state: &ClusterState, settings: VoterSettings) -> usize {
    let configured = settings.wanted.into_iter().chain(settings.max).min();
    let Some(limit) = configured.or(state.placement.has_few_voters.then_some(VOTERS_DEFAULT)) else {
        return usize::MAX;
    };
    // Dead servers count, so that they never lower the number.
    let mut sizes: BTreeMap<Rack<'_>, usize> = BTreeMap::new();
    candidates(state).filter(|it| !it.is_drained).for_each(|it| *sizes.entry(it.rack).or_default() += 1);
    let survives_any_rack =
        |count: &usize| sizes.values().map(|size| *size.min(&((count - 1) / 2))).sum::<usize>() >= *count;
    (FAULT_TOLERANT_COUNT..=limit.min(sizes.values().sum())).rev().find(survives_any_rack).unwrap_or(limit)
}

/// See [`Breaches::voting_rack`](super::Breaches::voting_rack).
pub(super) fn rack_with_too_many_votes(state: &ClusterState) -> Option<String> {
    let usable = candidates(state).filter(|it| !it.is_drained && state.brokers.is_serving(&it.node.broker));
    let votes = Vec::from_iter(candidates(state).filter(|it| it.node.voter).map(|it| it.rack));
    if BTreeSet::from_iter(usable.map(|it| it.rack)).len() < FAULT_TOLERANT_COUNT || votes.len() < FAULT_TOLERANT_COUNT
    {
        return None;
    }
    votes.iter().find_map(|rack| match rack {
        Rack::Named(name) if votes.iter().filter(|it| *it == rack).count() * 2 >= votes.len() => {
            Some((*name).to_owned())
        }
        _ => None,
    })
}

impl ClusterState {
    /// The servers that vote once the votes have settled, if no server comes or goes meanwhile.
    pub fn future_voters(&self, settings: VoterSettings) -> BTreeSet<&BrokerId> {
        let availability = |_, node: &Node| {
            if self.brokers.is_serving(&node.broker) { Availability::Live } else { Availability::Away }
        };
        let chosen = choose_voters(self, settings, availability);
        chosen.into_iter().filter_map(|id| self.nodes.get(id)).map(|node| &node.broker).collect()
    }

    /// Whether the cluster would still have a majority of its future voters after the drained servers have stopped.
    pub fn has_majority_without_drained(&self, settings: VoterSettings) -> bool {
        let voters = self.future_voters(settings);
        let stays = |id: &&&BrokerId| self.brokers.get(id).is_some_and(|broker| !broker.fenced && !broker.drained);
        voters.iter().filter(stays).count() * 2 > voters.len()
    }
}
