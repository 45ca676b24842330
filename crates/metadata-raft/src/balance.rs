//! Finds partitions whose leadership should go back to the preferred leader, the first replica, or leave a broker
//! that stops or is in maintenance.
//!
//! Each leader gives back its own leaderships, because only the leader knows a moment when no write is under way. It
//! gives back a few at a time, so that a broker that comes back does not get all of them at once.

use std::collections::BTreeMap;

use liftbridge_types::BrokerId;

use crate::cluster_state::ClusterState;
use crate::command::{MoveLeader, PartitionName};
use crate::state::{Brokers, DiskSpeed, Partition, Stream, Streams};

/// The most leaderships that are given back at once. This happens once a second at most.
pub(crate) const MOVES_AT_ONCE_MAX: usize = 512;
/// The most unclean elections that are held at once. Each is an entry of its own.
const ELECTIONS_AT_ONCE_MAX: usize = 32;

impl ClusterState {
    /// The next leaderships that this broker should give away, 512 at most. None if it is stopping, because a stop has
    /// its own pace.
    pub fn strayed_leaderships(&self, leader: &BrokerId) -> Vec<MoveLeader> {
        let is_stopping = self.brokers.get(leader).is_some_and(|broker| broker.is_stopping);
        self.leaderships_to_move(leader, if is_stopping { 0 } else { MOVES_AT_ONCE_MAX })
    }

    /// The leaderships of this broker for which there is a better leader, `count_max` at most.
    pub fn leaderships_to_move(&self, leader: &BrokerId, count_max: usize) -> Vec<MoveLeader> {
        let led = self.partitions_on(leader).filter(|(_, _, partition)| partition.leader.as_ref() == Some(leader));
        let mut given = BTreeMap::new();
        let moves = led.filter_map(|(stream, id, partition)| {
            let to = better_leader(partition, &self.brokers, &given)?;
            *given.entry(to).or_default() += 1;
            let name = PartitionName { stream: stream.name.clone(), stream_id: stream.id, partition: id };
            Some(MoveLeader { partition: name, epoch: partition.epoch, to: to.clone(), leaves: false })
        });
        moves.take(count_max).collect()
    }
}

/// The partitions without a leader for which an unclean election would find one, as many as are decided at once.
pub(crate) fn leaderless<'a>(streams: &'a Streams, brokers: &'a Brokers) -> impl Iterator<Item = PartitionName> + 'a {
    let named = move |stream: &'a std::sync::Arc<Stream>| {
        stream.numbered_partitions().filter_map(move |(id, partition)| {
            let any_serving = partition.replicas.iter().any(|replica| brokers.is_serving(replica));
            let name = || PartitionName { stream: stream.name.clone(), stream_id: stream.id, partition: id };
            (partition.leader.is_none() && any_serving).then(name)
        })
    };
    streams.iter().flat_map(named).take(ELECTIONS_AT_ONCE_MAX)
}

/// The preferred leader, if another replica leads and the preferred one can. For a leader that is spared, any other
/// replica that can. A stopping leader takes one in maintenance as its last choice. `given` counts the leaderships that
/// each broker is about to get.
fn better_leader<'a>(
    partition: &'a Partition,
    brokers: &Brokers,
    given: &BTreeMap<&BrokerId, u32>,
) -> Option<&'a BrokerId> {
    let leader = partition.leader.as_ref()?;
    let is_stopping = |id| brokers.get(id).is_some_and(|broker| broker.is_stopping);
    let can = |id: &&'a BrokerId| {
        let is_willing = !brokers.is_spared(id)
            || is_stopping(leader) && !is_stopping(id)
            || must_lead_without_kafka(partition, brokers, id);
        *id != leader && partition.isr.contains(id) && brokers.is_serving(id) && is_willing
    };
    partition.replicas.first().filter(|id| can(id) && !brokers.is_spared(id)).or_else(|| {
        let is_slow = |id| brokers.get(id).is_some_and(|broker| broker.disk.speed == DiskSpeed::Slow);
        // A move cannot end while a leaving replica leads.
        let ends_move = |id| {
            partition.leaving.contains(leader)
                && !partition.leaving.contains(id)
                && partition.staying().all(|it| partition.isr.contains(it) || is_slow(it))
        };
        let others = partition.replicas.iter().filter(|id| brokers.is_spared(leader) || ends_move(id)).filter(can);
        others.min_by_key(|id| (brokers.is_spared(id), brokers.led_by(id) + given.get(id).copied().unwrap_or(0)))
    })
}

/// Whether a move can end only if a broker without a Kafka listener leads, and `id` can end it now. Unlike the other
/// reasons to spare a broker, this one does not pass. All staying replicas must be in sync: otherwise the leaving ones
/// would remain, and get the leadership back.
fn must_lead_without_kafka(partition: &Partition, brokers: &Brokers, id: &BrokerId) -> bool {
    partition.leader.as_ref().is_some_and(|leader| partition.leaving.contains(leader))
        && !partition.leaving.contains(id)
        && !brokers.is_impaired(id)
        && partition.staying().all(|it| partition.isr.contains(it) && brokers.lacks_kafka_listener(it))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apply::testing::Cluster;
    use crate::command::{Command, PreferLeader};
    use crate::rejection::Rejection;

    /// The leaderships that broker 2 should give back.
    fn moves(cluster: &Cluster) -> Vec<Command> {
        let moves = cluster.state.strayed_leaderships(&BrokerId::new("2").unwrap());
        moves.into_iter().map(Command::MoveLeader).collect()
    }

    #[test]
    fn a_preferred_leader_gets_its_leadership_back_when_it_is_in_sync_again() {
        let mut cluster = Cluster::of(2);
        cluster.create("s", 1, 2);
        cluster.fence("1");
        assert_eq!(moves(&cluster), []);
        cluster.unfence("1");
        assert_eq!(moves(&cluster), [], "it is not in sync yet");
        cluster.done(Command::ChangeInSync(cluster.in_sync("s", 0, &["1", "2"])));
        for command in moves(&cluster) {
            cluster.done(command);
        }
        cluster.check("s", "1: 1 2 / 1 2");
        assert_eq!(moves(&cluster), []);
    }

    #[test]
    fn the_preferred_leader_can_be_another_replica() {
        let mut cluster = Cluster::of(3);
        cluster.create("s", 1, 2);
        let first = cluster.partition("s", 0).leader.clone().unwrap();
        let other = cluster.partition("s", 0).replicas[1].clone();
        let prefer = |cluster: &mut Cluster, leader: &BrokerId| {
            let partition = cluster.in_sync("s", 0, &[]).partition;
            cluster.apply(Command::PreferLeader(PreferLeader { partition, leader: leader.clone() }))
        };
        assert_eq!(prefer(&mut cluster, &first), Ok(Vec::new()), "it is so already");
        prefer(&mut cluster, &other).unwrap();
        cluster.check("s", &format!("{first}: {other} {first} / {other} {first}"));
        let [back] = &cluster.state.strayed_leaderships(&first)[..] else { panic!("one is to be given to {other}") };
        cluster.done(Command::MoveLeader(back.clone()));
        cluster.check("s", &format!("{other}: {other} {first} / {other} {first}"));
        let stranger = BrokerId::new("9").unwrap();
        assert_eq!(prefer(&mut cluster, &stranger), Err(Rejection::NotEligible { id: stranger }));
    }

    #[test]
    fn a_leader_that_stepped_aside_is_not_given_the_leadership_back_before_it_is_in_sync() {
        let mut cluster = Cluster::of(2);
        cluster.create("s", 1, 2);
        let (partition, epoch) = (cluster.in_sync("s", 0, &[]).partition, cluster.partition("s", 0).epoch);
        let to = liftbridge_types::BrokerId::new("2").unwrap();
        cluster.done(Command::MoveLeader(MoveLeader { partition, epoch, to, leaves: true }));
        cluster.check("s", "2: 1 2 / 2 + 1");
        assert_eq!(moves(&cluster), []);
        cluster.done(Command::ChangeInSync(cluster.in_sync("s", 0, &["1", "2"])));
        assert_eq!(moves(&cluster).len(), 1);
    }

    #[test]
    fn a_bounded_number_of_leaderships_is_given_back_at_once() {
        let mut cluster = Cluster::of(2);
        cluster.create("s", 1100, 2);
        cluster.fence("1");
        cluster.unfence("1");
        for number in 0..1100 {
            cluster.done(Command::ChangeInSync(cluster.in_sync("s", number, &["1", "2"])));
        }
        assert_eq!(moves(&cluster).len(), MOVES_AT_ONCE_MAX);
    }

    #[test]
    fn a_partition_without_a_leader_is_found_when_a_replica_is_heard_of() {
        let mut cluster = Cluster::of(3);
        cluster.create_committing_alone("s", 2);
        cluster.fence("1");
        cluster.fence("2");
        let found = |cluster: &Cluster| leaderless(&cluster.state.streams, &cluster.state.brokers).count();
        assert_eq!(found(&cluster), 0);
        cluster.unfence("1");
        assert_eq!(found(&cluster), 1);
    }
}
