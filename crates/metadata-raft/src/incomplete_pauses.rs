//! Finds paused partitions with replicas that could be in sync and are not.
//!
//! A replica that restarts leaves the in-sync replicas. It comes back when its leader finds that it has everything.
//! The leader of a paused partition does not check that by itself. So each restart would leave one in-sync replica
//! less, until no replica could lead.

use liftbridge_types::{BrokerId, PartitionEpoch, PartitionId, StreamId};

use crate::cluster_state::ClusterState;

/// A paused partition with replicas whose brokers send heartbeats, but which are not in sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct IncompletePause {
    /// The id of its stream.
    pub stream: StreamId,
    /// Its number.
    pub partition: PartitionId,
    /// The partition epoch that this describes.
    pub epoch: PartitionEpoch,
    /// How many replicas could be in sync and are not.
    pub missing_count: usize,
}

impl ClusterState {
    /// The incomplete paused partitions that this broker leads.
    pub fn incomplete_pauses(&self, leader: &BrokerId) -> impl Iterator<Item = IncompletePause> {
        let led = self.streams.iter().flat_map(|stream| {
            let numbered = stream.numbered_partitions().map(|(id, partition)| (stream.id, id, partition));
            numbered.filter(|(_, _, partition)| partition.paused && partition.leader.as_ref() == Some(leader))
        });
        led.filter_map(|(stream, id, partition)| {
            let is_missing = |replica: &&BrokerId| !partition.isr.contains(replica) && self.brokers.is_serving(replica);
            let missing_count = partition.replicas.iter().filter(is_missing).count();
            let incomplete = IncompletePause { stream, partition: id, epoch: partition.epoch, missing_count };
            (missing_count > 0).then_some(incomplete)
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::apply::testing::Cluster;
    use crate::command::Command;
    use crate::test_commands::{broker, pause};

    /// How many replicas each incomplete paused partition of broker 1 lacks.
    fn missing(cluster: &Cluster) -> Vec<usize> {
        cluster.state.incomplete_pauses(&broker("1")).map(|incomplete| incomplete.missing_count).collect()
    }

    #[test]
    fn a_replica_is_missed_by_the_leader_of_a_paused_partition_once_it_is_heard_of_and_until_it_is_in_sync() {
        let mut cluster = Cluster::of(3);
        cluster.create("s", 1, 3);
        cluster.fence("2");
        cluster.fence("3");
        cluster.unfence("3");
        assert_eq!(missing(&cluster), [0; 0], "one that is open is looked after by its leader");
        cluster.done(pause("s", &[], false, 1));
        assert_eq!(missing(&cluster), [1]);
        cluster.unfence("2");
        assert_eq!(missing(&cluster), [2]);
        assert_eq!(cluster.state.incomplete_pauses(&broker("2")).count(), 0, "it does not lead");
        cluster.done(Command::ChangeInSync(cluster.in_sync("s", 0, &["1", "2", "3"])));
        assert_eq!(missing(&cluster), [0; 0]);
    }
}
