//! Finds partitions whose leadership should go back to the preferred leader, the first replica, or leave a broker
//! that stops, is in maintenance, or has broken network links.
//!
//! Each leader gives back its own leaderships, because only the leader knows a moment when no write is under way. It
//! gives back a few at a time, so that a broker that comes back does not get all of them at once.

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_types::BrokerId;

use crate::cluster_state::ClusterState;
use crate::command::{MoveLeader, PartitionName};
use crate::state::{BrokenLink, Brokers, DiskSpeed, Partition, Stream, Streams};

/// The most leaderships that are given back at once. This happens once a second at most.
pub(crate) const MOVES_AT_ONCE_MAX: usize = 512;
/// The same for a leader whose partitions wait until they have moved.
const URGENT_MOVES_AT_ONCE_MAX: usize = 8192;
/// The most unclean elections that are held at once. Each is an entry of its own.
const ELECTIONS_AT_ONCE_MAX: usize = 32;

impl ClusterState {
    /// The next leaderships that this broker should give away. None if it is stopping, because a stop has its own
    /// pace. The `unsteady` brokers were fenced again and again, and get no leaderships back yet.
    pub fn strayed_leaderships(&self, leader: &BrokerId, unsteady: &BTreeSet<BrokerId>) -> Vec<MoveLeader> {
        let is_stopping = self.brokers.get(leader).is_some_and(|broker| broker.is_stopping);
        let count_max = if is_stopping {
            0
        } else if self.brokers.is_worst_linked(leader) {
            URGENT_MOVES_AT_ONCE_MAX
        } else {
            MOVES_AT_ONCE_MAX
        };
        Successors::new(self, unsteady).moves_from(leader, count_max)
    }

    /// The leaderships of this broker for which there is a better leader, `count_max` at most.
    pub fn leaderships_to_move(&self, leader: &BrokerId, count_max: usize) -> Vec<MoveLeader> {
        Successors::new(self, &BTreeSet::new()).moves_from(leader, count_max)
    }
}

/// Chooses better leaders. No choice is undone by another while the metadata stays the same, so no leadership goes
/// round in circles.
struct Successors<'a> {
    state: &'a ClusterState,
    broken_links: Vec<BrokenLink>,
    unsteady: &'a BTreeSet<BrokerId>,
    /// The leaderships that each broker is about to get.
    given: BTreeMap<&'a BrokerId, u32>,
}

impl<'a> Successors<'a> {
    fn new(state: &'a ClusterState, unsteady: &'a BTreeSet<BrokerId>) -> Self {
        Self { state, broken_links: state.brokers.broken_links(), unsteady, given: BTreeMap::new() }
    }

    fn moves_from(mut self, leader: &'a BrokerId, count_max: usize) -> Vec<MoveLeader> {
        let state = self.state;
        let led = state.partitions_on(leader).filter(|(_, _, partition)| partition.leader.as_ref() == Some(leader));
        let moves = led.filter_map(|(stream, id, partition)| {
            let to = self.better_leader(stream, partition, leader)?;
            *self.given.entry(to).or_default() += 1;
            let name = PartitionName { stream: stream.name.clone(), stream_id: stream.id, partition: id };
            // Commits would wait for a former leader that its successor cannot reach.
            let leaves = !state.brokers.are_linked(leader, to);
            Some(MoveLeader { partition: name, epoch: partition.epoch, to: to.clone(), leaves })
        });
        moves.take(count_max).collect()
    }

    /// The first of these that applies:
    ///
    /// 1. For a leader that lacks followers because of broken links, an in-sync or eligible replica that has enough.
    /// 2. The preferred leader, unless it has more broken links than the leader. Here a link to a fenced broker counts
    ///    too. Otherwise the leadership would come and go with that broker.
    /// 3. For a leader that is spared, any other in-sync replica. A stopping leader takes one in maintenance as its
    ///    last choice.
    /// 4. An in-sync replica with fewer broken links, because servers forward their clients' requests to the leader.
    fn better_leader(&self, stream: &Stream, partition: &'a Partition, leader: &BrokerId) -> Option<&'a BrokerId> {
        let brokers = &self.state.brokers;
        let lacks_followers = |id| !self.broken_links.is_empty() && brokers.lacks_followers(stream, partition, id);
        let others =
            || partition.replicas.iter().filter(|id| *id != leader && brokers.is_serving(id) && !lacks_followers(id));
        if lacks_followers(leader) {
            return self.best_of(others().filter(|id| partition.isr.contains(id) || partition.eligible.contains(id)));
        }

        let in_sync = || others().filter(|id| partition.isr.contains(id));
        let is_welcome = |id: &BrokerId| !brokers.is_spared(id) && !self.unsteady.contains(id);
        let own_broken_count = self.broken_count_at(leader);
        if let Some(preferred) = in_sync().find(|id| partition.replicas.first() == Some(*id))
            && is_welcome(preferred)
            && self.broken_count_at(preferred) <= own_broken_count
            && self.missed_fenced_count_at(preferred) <= self.missed_fenced_count_at(leader)
        {
            return Some(preferred);
        }

        let is_stopping = |id| brokers.get(id).is_some_and(|broker| broker.is_stopping);
        let is_willing = |id| {
            !brokers.is_spared(id)
                || is_stopping(leader) && !is_stopping(id)
                || must_lead_without_kafka(partition, brokers, id)
        };
        let is_slow = |id| brokers.get(id).is_some_and(|broker| broker.disk.speed == DiskSpeed::Slow);
        // A move cannot end while a leaving replica leads.
        let ends_move = |id| {
            partition.leaving.contains(leader)
                && !partition.leaving.contains(id)
                && partition.staying().all(|it| partition.isr.contains(it) || is_slow(it))
        };
        let is_needed = |id| (brokers.is_spared(leader) || ends_move(id)) && is_willing(id);
        let is_better_linked =
            |id| self.broken_count_at(id) < own_broken_count && is_welcome(id) && !partition.leaving.contains(id);
        self.best_of(in_sync().filter(|id| is_needed(id) || is_better_linked(id)))
    }

    fn best_of(&self, candidates: impl Iterator<Item = &'a BrokerId>) -> Option<&'a BrokerId> {
        let brokers = &self.state.brokers;
        let led_count = |id| brokers.led_by(id) + self.given.get(id).copied().unwrap_or(0);
        candidates.min_by_key(|id| (brokers.is_spared(id), self.broken_count_at(id), led_count(id)))
    }

    fn broken_count_at(&self, id: &BrokerId) -> usize {
        self.broken_links.iter().filter(|link| link.ends_at(id)).count()
    }

    /// How many fenced brokers this one reports as unreachable. A dead broker counts alike for all.
    fn missed_fenced_count_at(&self, id: &BrokerId) -> usize {
        let brokers = &self.state.brokers;
        let is_fenced = |missed: &&BrokerId| brokers.get(missed).is_some_and(|broker| broker.fenced);
        brokers.get(id).map_or(0, |broker| broker.unreachable.iter().filter(is_fenced).count())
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
        let moves = cluster.state.strayed_leaderships(&BrokerId::new("2").unwrap(), &[].into());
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

    /// Moves leaderships until none has a better leader. Returns how many have moved.
    fn settle(cluster: &mut Cluster) -> usize {
        let mut count = 0;
        loop {
            let leader = cluster.partition("s", 0).leader.clone().unwrap();
            let Some(one) = cluster.state.leaderships_to_move(&leader, 1).pop() else { return count };
            cluster.done(Command::MoveLeader(one));
            count += 1;
            assert!(count < 5, "it goes round in circles");
        }
    }

    #[test]
    fn a_leader_that_reaches_no_follower_gives_way_to_an_eligible_one_until_its_links_work() {
        let mut cluster = Cluster::with_links(3);
        cluster.create("s", 1, 3);
        cluster.done(Command::ChangeInSync(cluster.in_sync("s", 0, &["1", "3"])));
        cluster.done(Command::ChangeInSync(cluster.in_sync("s", 0, &["1"])));
        cluster.report_unreachable("1", &["2", "3"]);
        assert_eq!(settle(&mut cluster), 1);
        cluster.check("s", "3: 1 2 3 / 3 + 1");
        cluster.done(Command::ChangeInSync(cluster.in_sync("s", 0, &["1", "2", "3"])));
        assert_eq!(settle(&mut cluster), 0);
        cluster.report_unreachable("1", &[]);
        assert_eq!(settle(&mut cluster), 1);
        cluster.check("s", "1: 1 2 3 / 1 2 3");
    }

    #[test]
    fn a_leader_that_may_commit_alone_still_gives_way_to_two_that_reach_each_other() {
        let mut cluster = Cluster::with_links(3);
        cluster.create_committing_alone("s", 3);
        cluster.report_unreachable("1", &["2", "3"]);
        assert_eq!(settle(&mut cluster), 1);
        cluster.check("s", "2: 1 2 3 / 2 3");
    }

    #[test]
    fn the_ends_of_a_broken_link_leave_the_leadership_to_a_server_that_both_reach() {
        let mut cluster = Cluster::with_links(3);
        cluster.create("s", 1, 3);
        cluster.report_unreachable("2", &["1"]);
        assert_eq!(settle(&mut cluster), 1);
        cluster.check("s", "3: 1 2 3 / 1 2 3");
    }

    #[test]
    fn a_leadership_does_not_come_and_go_with_a_server_that_only_its_leader_reaches() {
        let mut cluster = Cluster::with_links(4);
        cluster.create("s", 1, 3);
        cluster.report_unreachable("1", &["4"]);
        cluster.report_unreachable("2", &["4"]);
        assert_eq!(settle(&mut cluster), 1);
        cluster.fence("4");
        assert_eq!(settle(&mut cluster), 0);
        cluster.report_unreachable("3", &["4"]);
        assert_eq!(settle(&mut cluster), 1, "a server that is dead for all keeps no leadership away");
        cluster.check("s", "1: 1 2 3 / 1 2 3");
    }

    #[test]
    fn no_set_of_broken_links_and_spared_servers_makes_a_leadership_go_round_in_circles() {
        const PAIRS: [(&str, &str); 6] = [("1", "2"), ("1", "3"), ("1", "4"), ("2", "3"), ("2", "4"), ("3", "4")];
        for broken in 0..1 << PAIRS.len() {
            for spared in ["1", "2", "4"] {
                let mut cluster = Cluster::with_links(4);
                cluster.create("s", 1, 3);
                cluster.state.brokers.get_mut(&BrokerId::new(spared).unwrap()).unwrap().is_in_maintenance = true;
                for id in ["1", "2", "3"] {
                    let own = PAIRS.iter().zip(0..).filter(|((one, _), bit)| *one == id && broken >> bit & 1 == 1);
                    cluster.report_unreachable(id, &Vec::from_iter(own.map(|((_, other), _)| *other)));
                }
                settle(&mut cluster);
            }
        }
    }

    #[test]
    fn an_unsteady_server_gets_no_leadership_back() {
        let mut cluster = Cluster::of(2);
        cluster.create("s", 1, 2);
        cluster.fence("1");
        cluster.unfence("1");
        cluster.done(Command::ChangeInSync(cluster.in_sync("s", 0, &["1", "2"])));
        let [one, two] = ["1", "2"].map(|id| BrokerId::new(id).unwrap());
        assert_eq!(cluster.state.strayed_leaderships(&two, &[one].into()), []);
        assert_eq!(moves(&cluster).len(), 1);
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
        let [back] = &cluster.state.strayed_leaderships(&first, &[].into())[..] else {
            panic!("one is to be given to {other}")
        };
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
