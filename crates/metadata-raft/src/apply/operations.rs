//! Brokers are stopped, maintained and upgraded.

use liftbridge_types::BrokerId;

use crate::cluster_event::ClusterEvent;
use crate::cluster_state::ClusterState;
use crate::command::{BrokerLife, FinalizeUpgrade, SetMaintenance};
use crate::rejection::Rejection;

impl ClusterState {
    pub(crate) fn set_maintenance(&mut self, command: &SetMaintenance) -> Result<(), Rejection> {
        self.brokers.get_mut(&command.id).ok_or(Rejection::BrokerNotFound)?.is_in_maintenance = command.is_on;
        Ok(())
    }

    pub(crate) fn announce_stop(&mut self, life: &BrokerLife) -> Result<(), Rejection> {
        let broker = self.brokers.get_mut(&life.id).filter(|broker| broker.incarnation == life.incarnation);
        broker.ok_or(Rejection::Stale)?.is_stopping = true;
        Ok(())
    }

    /// Rejected if a server has joined or restarted since the servers were asked.
    pub(crate) fn finalize_upgrade(&mut self, command: &FinalizeUpgrade) -> Result<Vec<ClusterEvent>, Rejection> {
        let FinalizeUpgrade { level, brokers: asked } = command;
        let was_asked = |id: &BrokerId| asked.iter().any(|life| life.id == *id && self.brokers.in_life(life).is_some());
        let members = self.nodes.iter().filter(|(_, node)| !node.leaving).map(|(_, node)| &node.broker);
        if *level <= self.feature_level || !self.brokers.iter().map(|(id, _)| id).chain(members).all(was_asked) {
            return Err(Rejection::Stale);
        }
        for life in asked {
            if let Some(broker) = self.brokers.get_mut(&life.id) {
                broker.feature_level = broker.feature_level.max(*level);
            }
        }
        self.set_feature_level(*level)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apply::testing::Cluster;
    use crate::codec::{decode_command, encode_command};
    use crate::command::{Command, OPERATIONS_LEVEL};
    use crate::log_index::LogIndex;
    use crate::test_commands::broker;

    fn life(cluster: &Cluster, id: &str) -> BrokerLife {
        BrokerLife { id: broker(id), incarnation: cluster.state.brokers().get(&broker(id)).unwrap().incarnation }
    }

    fn finalize(cluster: &Cluster, ids: &[&str]) -> Command {
        let brokers = ids.iter().map(|id| life(cluster, id)).collect();
        Command::FinalizeUpgrade(FinalizeUpgrade { level: OPERATIONS_LEVEL, brokers })
    }

    /// Applies the command as a follower gets it.
    fn commit(cluster: &mut Cluster, command: Command) {
        assert_eq!(decode_command(&encode_command(command.clone())).unwrap(), command);
        cluster.done(command);
    }

    /// Three brokers, of which `1` leads the stream `s`.
    fn upgraded() -> Cluster {
        let mut cluster = Cluster::of(3);
        let command = finalize(&cluster, &["1", "2", "3"]);
        commit(&mut cluster, command);
        cluster.create_committing_alone("s", 3);
        assert_eq!(leader(&cluster), "1");
        cluster
    }

    fn leader(cluster: &Cluster) -> String {
        cluster.state.streams().get("s").unwrap().partitions[0].leader.as_ref().unwrap().to_string()
    }

    fn maintain(cluster: &mut Cluster, id: &str, is_on: bool) {
        commit(cluster, Command::SetMaintenance(SetMaintenance { id: broker(id), is_on }));
    }

    /// Carries out the moves that the leader wants, and returns the leader after them.
    fn settle(cluster: &mut Cluster) -> String {
        let moves = cluster.state.strayed_leaderships(&broker(&leader(cluster)), &[].into());
        commit(cluster, Command::MoveLeaders(moves));
        leader(cluster)
    }

    #[test]
    fn an_upgrade_is_final_only_if_every_present_incarnation_was_asked() {
        let cluster = Cluster::of(3);
        let refusal = |command| cluster.state.clone().apply(LogIndex::new(99), command).err();
        assert_eq!(refusal(finalize(&cluster, &["1", "2"])), Some(Rejection::Stale));
        let mut brokers = ["1", "2", "3"].map(|id| life(&cluster, id)).to_vec();
        brokers[2].incarnation = brokers[0].incarnation;
        let restarted = FinalizeUpgrade { level: OPERATIONS_LEVEL, brokers };
        assert_eq!(refusal(Command::FinalizeUpgrade(restarted)), Some(Rejection::Stale));
        assert_eq!(upgraded().state.feature_level(), OPERATIONS_LEVEL);
    }

    #[test]
    fn a_broker_in_maintenance_leads_only_if_no_other_can() {
        let mut cluster = upgraded();
        maintain(&mut cluster, "1", true);
        assert_eq!([settle(&mut cluster), settle(&mut cluster)], ["2", "2"]);
        cluster.fence("2");
        assert_eq!(leader(&cluster), "3");
        cluster.fence("3");
        assert_eq!(settle(&mut cluster), "1");
    }

    #[test]
    fn a_broker_in_maintenance_leads_no_new_partition() {
        let mut cluster = upgraded();
        maintain(&mut cluster, "2", true);
        for (name, replicas) in [("single", 1), ("replicated", 3)] {
            cluster.create(name, 6, replicas);
        }
        assert_eq!(cluster.state.brokers().led_by(&broker("2")), 0);
    }

    #[test]
    fn a_stopping_broker_hands_over_to_one_in_maintenance_if_it_must() {
        let mut cluster = upgraded();
        let stop = Command::AnnounceStop(life(&cluster, "1"));
        commit(&mut cluster, stop);
        let heirs = ["2", "3"].map(|id| {
            maintain(&mut cluster, id, true);
            cluster.state.leaderships_to_move(&broker("1"), 1)[0].to.to_string()
        });
        assert_eq!(heirs, ["3", "2"]);
    }

    #[test]
    fn the_end_of_maintenance_brings_the_leaderships_back() {
        let mut cluster = upgraded();
        maintain(&mut cluster, "1", true);
        settle(&mut cluster);
        maintain(&mut cluster, "1", false);
        assert_eq!(settle(&mut cluster), "1");
    }

    #[test]
    fn a_stopping_broker_gets_nothing_back_and_a_stale_move_is_left_out() {
        let mut cluster = upgraded();
        let stop = Command::AnnounceStop(life(&cluster, "1"));
        commit(&mut cluster, stop);
        assert_eq!(settle(&mut cluster), "1", "the stop sets the pace itself");
        let moves = cluster.state.leaderships_to_move(&broker("1"), 10);
        commit(&mut cluster, Command::MoveLeaders([moves.clone(), moves].concat()));
        assert_eq!(settle(&mut cluster), "2");
    }
}
