//! A broker's disk becomes full, slow or well again.

use std::sync::Arc;

use liftbridge_types::{BrokerId, minimum_in_sync};

use crate::cluster_event::ClusterEvent;
use crate::cluster_state::ClusterState;
use crate::command::{MoveSelection, SetDisk};
use crate::failover::ReplicaRoles;
use crate::log_index::LogIndex;
use crate::rejection::Rejection;
use crate::state::{DiskSpeed, Move};

impl ClusterState {
    pub(crate) fn set_disk(&mut self, index: LogIndex, command: &SetDisk) -> Result<Vec<ClusterEvent>, Rejection> {
        let SetDisk { broker: life, disk } = command;
        let broker = self.brokers.get_mut(&life.id).filter(|broker| broker.incarnation == life.incarnation);
        broker.ok_or(Rejection::Stale)?.disk = *disk;
        // Moves to a slow disk stay, because their copies may be what slows it down.
        Ok(if disk.is_full { self.cancel_moves(index, &MoveSelection::ToBroker(life.id.clone())) } else { Vec::new() })
    }

    /// Completes the moves that wait only for a staying replica on a slow disk. Its leader keeps it out of sync.
    pub(crate) fn complete_moves_beside_slow_disks(&mut self, index: LogIndex) -> Vec<ClusterEvent> {
        let completed = |one: &Move| Some((one.partition.clone(), self.roles_after_move(one)?));
        let mut events = Vec::new();
        for (name, roles) in Vec::from_iter(self.moves().running().filter_map(completed)) {
            self.placement.moves.remove(name.key());
            events.extend(self.seat_one(index, &name, roles).unwrap_or_default());
        }
        events
    }

    /// The roles without the leaving replicas, if these can go. Every arriving replica must be in sync, so that the
    /// move trades no whole copy for a partial one.
    fn roles_after_move(&self, one: &Move) -> Option<ReplicaRoles> {
        let partition = self.partition(&one.partition).ok().filter(|partition| partition.loss.is_none())?;
        let is_slow = |id| self.brokers.get(id).is_some_and(|it| !it.fenced && it.disk.speed == DiskSpeed::Slow);
        if !partition.staying().all(|id| partition.isr.contains(id) || one.from.contains(id) && is_slow(id)) {
            return None;
        }
        let replicas: Arc<[BrokerId]> = partition.staying().cloned().collect();
        let isr: Arc<[BrokerId]> = replicas.iter().filter(|id| partition.isr.contains(id)).cloned().collect();
        let leader = self.brokers.get(partition.leader.as_ref().filter(|id| isr.contains(id))?)?;
        let overrides = &self.streams.get(one.partition.stream.as_str())?.overrides;
        let minimum = minimum_in_sync(replicas.len(), overrides.min_isr.or(self.brokers.in_sync_min_under(leader)));
        let roles = ReplicaRoles { leaving: Arc::default(), eligible: Arc::default(), ..ReplicaRoles::of(partition) };
        (isr.len() >= minimum).then_some(ReplicaRoles { replicas, isr, ..roles })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apply::testing::Cluster;
    use crate::command::{BALANCING_LEVEL, Command};
    use crate::state::{Disk, MoveOrigin, MoveReason, MoveStage};
    use crate::test_commands::broker;

    /// A partition on `1 2 3` begins to move, and then the disk of `slow` is marked.
    fn moving(to: [&str; 3], slow: &str) -> Cluster {
        let mut cluster = Cluster::of(4);
        cluster.create("s", 1, 3);
        cluster.state.feature_level = BALANCING_LEVEL;
        cluster.done(Command::QueueMoves(vec![Move {
            partition: cluster.in_sync("s", 0, &[]).partition,
            from: ["1", "2", "3"].map(broker).into(),
            to: to.map(broker).into(),
            reason: MoveReason::Requested,
            origin: MoveOrigin::Operator,
            stage: MoveStage::Queued,
        }]));
        assert_eq!(cluster.state.moves().running().count(), 1);
        let disk = Disk { speed: DiskSpeed::Slow, ..Disk::default() };
        cluster.done(Command::SetDisk(SetDisk { broker: cluster.life(slow), disk }));
        cluster
    }

    #[test]
    fn a_move_ends_without_a_slow_replica_that_stays_even_if_that_is_the_preferred_leader() {
        let mut cluster = moving(["2", "3", "4"], "2");
        cluster.done(Command::ChangeInSync(cluster.in_sync("s", 0, &["1", "3"])));
        assert_eq!(cluster.state.moves().len(), 1, "the new replica has not arrived");
        cluster.done(Command::ChangeInSync(cluster.in_sync("s", 0, &["1", "3", "4"])));
        cluster.done(Command::MoveLeaders(cluster.state.strayed_leaderships(&broker("1"), &[].into())));
        cluster.check("s", "3: 2 3 4 / 3 4");
        assert!(cluster.state.moves().is_empty());
    }

    #[test]
    fn a_move_to_a_slow_disk_keeps_what_it_has_copied() {
        let cluster = moving(["1", "2", "4"], "4");
        cluster.check("s", "1: 1 2 4 3 / 1 2 3");
    }
}
