//! Finds the placements that cost safety although the cluster has a better one.

use std::collections::BTreeMap;

use liftbridge_types::BrokerId;

use super::DISK_MARGIN_PERCENT;
use super::servers::{ServerNumber, Servers};
use super::votes::rack_with_too_many_votes;
use crate::cluster_state::ClusterState;

/// Where a cluster misses the goals that protect it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Breaches {
    /// How many partitions have more replicas in one rack than is necessary.
    pub crowded_count: u64,

    /// A rack whose loss would leave no majority of the votes, in a cluster with at least three racks.
    pub voting_rack: Option<String>,
    /// The servers whose disks are beyond the limit while another disk has room.
    pub filling_disks: Vec<BrokerId>,
}

impl Breaches {
    /// Looks at the whole cluster.
    pub fn of(state: &ClusterState, disk_percent_max: u8) -> Self {
        let servers = Servers::new(&state.brokers);
        let mut breaches = Self { voting_rack: rack_with_too_many_votes(state), ..Self::default() };
        let roomy_percent = disk_percent_max.saturating_sub(DISK_MARGIN_PERCENT);
        if servers.takers().any(|it| servers[it].disk.space.is_some() && servers[it].stays_within(roomy_percent, 0)) {
            let filling =
                servers.all().filter(|it| !servers[*it].is_fenced && !servers[*it].stays_within(disk_percent_max, 0));
            breaches.filling_disks = filling.map(|it| servers[it].id.clone()).collect();
        }
        let racks = servers.one_taker_of_each_rack();
        if racks.len() == servers.all().len() {
            return breaches;
        }
        for stream in state.streams.iter() {
            for (number, partition) in stream.numbered_partitions() {
                // A new replica protects nothing before it has caught up.
                let replicas = match state.moves().get(stream.id, number) {
                    Some(one) if one.can_be_cancelled() => servers.numbers(&*one.from),
                    _ => servers.numbers(partition.staying()),
                };
                if servers.is_crowded(&replicas, &racks) {
                    breaches.crowded_count += 1;
                }
            }
        }
        breaches
    }
}

impl Servers {
    pub(super) fn one_taker_of_each_rack(&self) -> Vec<ServerNumber> {
        BTreeMap::from_iter(self.takers().map(|it| (self[it].rack, it))).into_values().collect()
    }

    /// Whether one of the replicas could go to a rack where it has fewer of the others beside it.
    pub(super) fn is_crowded(&self, replicas: &[ServerNumber], racks: &[ServerNumber]) -> bool {
        let most = replicas.iter().map(|it| self.neighbours(*it, replicas)).max().unwrap_or_default();
        let is_better = |rack: usize| {
            replicas.iter().filter(|it| self[**it].rack == rack).count() < most
                && self.takers().any(|it| self[it].rack == rack && !replicas.contains(&it))
        };
        most > 0 && racks.iter().any(|it| is_better(self[*it].rack))
    }
}
