//! Finds in the metadata which servers copy partitions to which others, and tells the throttle of this server.

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_metadata_raft::{ClusterState, DiskSpeed};
use liftbridge_partition::{AgreedCopies, NewReplica};
use liftbridge_types::BrokerId;

use crate::node::Node;
use crate::streams::LocalReplicas;

impl Node {
    /// Must be called before the leaders here learn of a new replica, or they would send to it without a limit.
    pub(crate) fn tell_of_moves(&self) {
        let agreed = copies_sent_by(&self.member.metadata.state(), &self.replicas);
        self.replicas.host.set_agreed_copies(agreed);
    }
}

fn copies_sent_by(state: &ClusterState, local: &LocalReplicas) -> AgreedCopies {
    let me = &local.member.id;
    let mut replicas = Vec::new();
    let mut senders: BTreeMap<&BrokerId, BTreeSet<&BrokerId>> = BTreeMap::new();
    // These servers get their copies however slow they are, because a partition acknowledges nothing without them.
    let mut needed = BTreeSet::new();
    for running in state.moves().running() {
        let name = &running.partition;
        let Some(stream) = state.streams().get(name.stream.as_str()) else { continue };
        let Some(partition) = stream.partition(name.partition) else { continue };
        let Some(leader) = &partition.leader else { continue };
        for server in running.arriving().filter(|id| !partition.isr.contains(id)) {
            if partition.isr.len() < partition.minimum_in_sync(local.min_isr(stream, partition)) {
                needed.insert(server);
            }
            senders.entry(server).or_default().insert(leader);
            if leader == me {
                replicas.push(NewReplica { stream: name.stream_id, partition: name.partition, server: server.clone() });
            }
        }
    }
    senders.retain(|_, leaders| leaders.contains(me));
    let is_slow = |id: &&BrokerId| state.brokers().get(id).is_some_and(|broker| broker.disk.speed != DiskSpeed::Normal);
    let slow_receivers = senders.keys().copied().filter(is_slow).filter(|id| !needed.contains(id)).cloned().collect();
    let sender_counts = senders.into_iter().map(|(server, leaders)| (server.clone(), leaders.len() as u64)).collect();
    AgreedCopies { bytes_per_second: state.balancing().bytes_per_second, replicas, sender_counts, slow_receivers }
}
