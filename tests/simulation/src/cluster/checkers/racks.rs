//! Rule: at rest, the replicas of each partition are in as many racks as possible, and so are the votes.

use std::collections::BTreeSet;

use liftbridge_metadata_raft::ClusterState;
use liftbridge_types::BrokerId;

use super::Verdict;

/// The number of racks that these servers are in.
pub(in crate::cluster) fn rack_count(state: &ClusterState, servers: &[BrokerId]) -> usize {
    BTreeSet::from_iter(servers.iter().filter_map(|id| state.brokers().get(id)?.rack.as_ref())).len()
}

/// Checks a cluster in which every server may keep replicas and vote.
pub(in crate::cluster) fn check_racks(state: &ClusterState) -> Verdict {
    let available = rack_count(state, &Vec::from_iter(state.brokers().iter().map(|(id, _)| id.clone())));
    let is_crowded = |servers: &[BrokerId]| rack_count(state, servers) < available.min(servers.len());
    for stream in state.streams().iter() {
        if let Some(agreed) = stream.partitions.iter().find(|agreed| is_crowded(&agreed.replicas)) {
            return Err(format!("replicas of `{}` share a rack while another has none: {agreed:?}", stream.name));
        }
    }
    let voting = state.nodes().iter().filter(|(_, node)| node.voter);
    let voters = Vec::from_iter(voting.map(|(_, node)| node.broker.clone()));
    if is_crowded(&voters) { Err(format!("voters share a rack while another has none: {voters:?}")) } else { Ok(()) }
}
