//! Agrees on the servers' settings, and on the tombstones that may be removed.

use std::sync::Arc;

use crate::cluster_event::{ClusterEvent, ReassignedPartitions};
use crate::cluster_state::ClusterState;
use crate::command::{DeclareSettings, TombstonesUpdate};
use crate::failover::ReplicaRoles;
use crate::log_index::LogIndex;
use crate::rejection::Rejection;
use crate::state::{AgreedSettings, Tombstones};

impl ClusterState {
    pub(crate) fn declare_settings(
        &mut self,
        index: LogIndex,
        command: DeclareSettings,
    ) -> Result<Vec<ClusterEvent>, Rejection> {
        self.brokers.in_life(&command.broker).ok_or(Rejection::Stale)?;
        self.brokers.get_mut(&command.broker.id).ok_or(Rejection::Stale)?.settings = Some(Arc::new(command.settings));
        Ok(self.agree_on_settings(index))
    }

    /// Follows the declarations of the present brokers. The first agreement waits for all of them.
    pub(crate) fn agree_on_settings(&mut self, index: LogIndex) -> Vec<ClusterEvent> {
        let declared = Vec::from_iter(self.brokers.iter().filter_map(|(_, broker)| broker.settings.as_deref()));
        let before = self.brokers.agreed_settings.as_deref();
        let agreed = match before {
            Some(before) => before.clone().following(&declared),
            None if !declared.is_empty() && declared.len() == self.brokers.iter().len() => {
                AgreedSettings::first(index, &declared)
            }
            None => return Vec::new(),
        };
        if before == Some(&agreed) {
            return Vec::new();
        }
        let agreed = Arc::new(agreed);
        self.brokers.agreed_settings = Some(Arc::clone(&agreed));
        // With a lower minimum, the in-sync replicas may suffice to commit. Then no other replica stays eligible.
        let settled = self.seat_all(index, |_, _, partition, _| ReplicaRoles::of(partition));
        [ClusterEvent::SettingsAgreed(agreed)].into_iter().chain(settled).collect()
    }

    /// Applies those of the updates that are based on the present state.
    pub(crate) fn update_tombstones(&mut self, index: LogIndex, updates: Vec<TombstonesUpdate>) -> Vec<ClusterEvent> {
        updates.into_iter().filter_map(|update| self.apply_tombstones_update(index, update)).collect()
    }

    fn apply_tombstones_update(&mut self, index: LogIndex, update: TombstonesUpdate) -> Option<ClusterEvent> {
        let TombstonesUpdate { partition: name, epoch, tombstones } = update;
        let before = self.partition(&name).ok()?;
        let version = before.tombstones.as_ref().map(|it| it.version).unwrap_or_default();
        if before.epoch != epoch || version != tombstones.version {
            return None;
        }
        let concerns_replicas = before.tombstones_end() != tombstones.removable_end;
        let stream = self.streams.get_mut(&name.stream)?;
        let partition = stream.partition_mut(name.partition)?;
        partition.tombstones = Some(Arc::new(Tombstones { version: index, ..tombstones }));
        let partitions = vec![(name.partition, partition.clone())];
        concerns_replicas.then(|| ClusterEvent::PartitionTrimmed(ReassignedPartitions::new(stream, partitions)))
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_types::{Offset, StreamId};

    use super::*;
    use crate::apply::testing::Cluster;
    use crate::command::{AssignReplicas, Command, DeleteStream, HOUSEKEEPING_LEVEL, RemoveBroker};
    use crate::planner::{PlanOptions, plan};
    use crate::state::{KAFKA_LISTENER_SETTING, RankedSettings};
    use crate::test_commands::{broker, name};

    fn cluster_of(servers: u64) -> Cluster {
        let mut cluster = Cluster::of(servers);
        cluster.state.feature_level = HOUSEKEEPING_LEVEL;
        cluster
    }

    /// Returns the agreed rank afterwards.
    fn declare(cluster: &mut Cluster, server: &str, setting: &str, rank: u64) -> Option<u64> {
        let settings = RankedSettings::from([(setting.to_owned(), rank)]);
        cluster.done(Command::DeclareSettings(DeclareSettings { broker: cluster.life(server), settings }));
        cluster.state.agreed_settings()?.rank_of(setting)
    }

    #[test]
    fn the_first_agreement_waits_for_every_server_and_a_removed_one_stops_counting() {
        let mut cluster = cluster_of(3);
        assert_eq!(declare(&mut cluster, "1", "age", 7), None);
        assert_eq!(declare(&mut cluster, "2", "age", 7), None);
        assert_eq!(declare(&mut cluster, "3", "age", 30), Some(30));
        cluster.fence("3");
        assert_eq!(cluster.state.agreed_settings().unwrap().rank_of("age"), Some(30));
        cluster.done(Command::RemoveBroker(RemoveBroker { id: broker("3"), forced: false }));
        assert_eq!(cluster.state.agreed_settings().unwrap().rank_of("age"), Some(7));
    }

    #[test]
    fn a_server_without_the_kafka_listener_of_the_others_is_planned_to_lead_nothing() {
        let mut cluster = cluster_of(3);
        cluster.create("s", 6, 3);
        for (server, rank) in [("1", 1), ("2", 1), ("3", 0)] {
            declare(&mut cluster, server, KAFKA_LISTENER_SETTING, rank);
        }
        cluster.carry_out(plan(&cluster.state, &PlanOptions::default()));
        let preferred = |number| cluster.partition("s", number).replicas[0].clone();
        assert!((0..6).all(|number| preferred(number) != broker("3")));
        assert_eq!(plan(&cluster.state, &PlanOptions::default()), []);
    }

    #[test]
    fn a_move_ends_even_if_its_only_target_lacks_the_kafka_listener() {
        let mut cluster = cluster_of(3);
        cluster.create("s", 1, 1);
        let source = cluster.partition("s", 0).replicas[0].clone();
        let target = if source == broker("3") { "2" } else { "3" };
        for server in ["1", "2", "3"] {
            declare(&mut cluster, server, KAFKA_LISTENER_SETTING, u64::from(server != target));
        }
        let partition = cluster.in_sync("s", 0, &[]).partition;
        cluster.done(Command::AssignReplicas(AssignReplicas { partition, replicas: vec![broker(target)] }));
        assert!(cluster.state.strayed_leaderships(&source, &[].into()).is_empty(), "the target is not in sync yet");
        cluster.done(Command::ChangeInSync(cluster.in_sync("s", 0, &[target, source.as_str()])));
        cluster.done(Command::MoveLeaders(cluster.state.strayed_leaderships(&source, &[].into())));
        cluster.check("s", &format!("{target}: {target} / {target}"));
        assert!(cluster.state.moves().is_empty());
    }

    #[test]
    fn tombstones_are_given_up_only_on_the_state_that_the_leader_has_seen() {
        let mut cluster = cluster_of(3);
        cluster.create("s", 1, 3);
        let update = |cluster: &Cluster, end| {
            let seen = cluster.in_sync("s", 0, &[]);
            let before = cluster.partition("s", 0).tombstones.as_deref().cloned().unwrap_or_default();
            let tombstones = Tombstones { removable_end: Offset::new(end), ..before };
            Command::UpdateTombstones(vec![TombstonesUpdate {
                partition: seen.partition,
                epoch: seen.epoch,
                tombstones,
            }])
        };
        let [first, of_the_same_version] = [5, 9].map(|end| update(&cluster, end));
        cluster.done(first);
        cluster.done(of_the_same_version);
        let of_other_replicas = update(&cluster, 9);
        cluster.fence("2");
        cluster.done(of_other_replicas);
        assert_eq!(cluster.partition("s", 0).tombstones_end(), Offset::new(5));
    }

    #[test]
    fn the_deletion_of_one_stream_spares_a_newer_one_of_its_name() {
        let mut cluster = cluster_of(1);
        cluster.create("s", 1, 1);
        let delete =
            |id| Command::DeleteStream(DeleteStream::exactly(name("s"), StreamId::new(id), HOUSEKEEPING_LEVEL));
        let id = cluster.index;
        assert_eq!(cluster.apply(delete(id - 1)), Err(Rejection::StreamNotFound));
        cluster.done(delete(id));
    }
}
