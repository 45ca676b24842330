//! Network links of one server break, in a cluster that works otherwise. Rules: where a majority of the voters and
//! enough replicas of a partition reach each other, that partition takes messages within a bound. And the leaderships
//! come to rest, also if the links come and go.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use liftbridge_metadata_raft::{ClusterState, Partition, Stream};
use liftbridge_types::BrokerId;

use super::World;
use crate::cluster::checkers::Verdict;
use crate::cluster::fault::ClusterFault;
use crate::cluster::network::Weather;
use crate::cluster::process::Process;
use crate::cluster::replica::Replica;
use crate::cluster::server::Server;
use crate::cluster::words::{PartitionKey, broker, server};

/// The longest time without an acknowledgement.
const STANDSTILL_MAX: Duration = Duration::from_secs(15);
/// How long leaderships may move if the links come and go. They count as broken from their second outage on.
const FLAPPING_SETTLED: Duration = Duration::from_secs(30);
/// How long the leaderships must then stay.
const REST: Duration = Duration::from_secs(8);
const PUBLISH_INTERVAL: Duration = Duration::from_secs(1);

/// The links between one server and some others.
#[derive(Debug)]
struct Outage {
    server: u64,
    others: BTreeSet<u64>,
    direction: Direction,
    flapping: Option<Flapping>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Direction {
    Outgoing,
    Incoming,
    Both,
}

#[derive(Clone, Copy, Debug)]
struct Flapping {
    down_seconds: u64,
    up_seconds: u64,
}

/// What has become of the leaderships since the last look.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Leaders {
    Unchanged,
    /// A preferred leader has got its leadership back.
    Returned,
}

impl Outage {
    fn is_down(&self, age: Duration) -> bool {
        self.flapping.is_none_or(|it| age.as_secs() % (it.down_seconds + it.up_seconds) < it.down_seconds)
    }

    /// Whether some servers that all reach each other have a majority of the votes, and enough of these replicas.
    fn spares(&self, state: &ClusterState, stream: &Stream, partition: &Partition) -> bool {
        let voters = Vec::from_iter(voters(state));
        let minimum = partition.minimum_in_sync(stream.overrides.min_isr);
        [&BTreeSet::from([self.server]), &self.others].into_iter().any(|left_out| {
            let is_member = |id: &BrokerId| !left_out.contains(&server(id));
            let has_majority = 2 * voters.iter().filter(|id| is_member(id)).count() > voters.len();
            has_majority && partition.replicas.iter().filter(|id| is_member(id)).count() >= minimum
        })
    }
}

impl World {
    /// Returns `false` if this world does not allow the test.
    pub(super) fn try_broken_links(&mut self) -> Result<bool, String> {
        // A replica with a damaged disk may be unable to take over.
        let is_whole = self.rotten.is_none() && self.given_up.is_empty();
        if !is_whole || self.fault != Some(ClusterFault::UnreportedLinks) && self.dice.percent(50) {
            return Ok(false);
        }
        self.network.weather = Weather::IN_ORDER;
        self.await_all_in_sync()?;
        let outage = self.roll_outage();
        self.trace.tell(format!("{:?} links break: {outage:?}", self.now));
        let state = self.agreed()?;
        let is_spared = |key: &PartitionKey| {
            partitions(&state).any(|(it, stream, agreed)| it == *key && outage.spares(&state, stream, agreed))
        };
        let spared = Vec::from_iter(self.client_partitions().into_iter().filter(is_spared));

        let began = self.now;
        let settling_time = if outage.flapping.is_some() { FLAPPING_SETTLED } else { STANDSTILL_MAX };
        let mut settled_at = began + settling_time;
        let mut has_vote_moved = false;
        let mut leaders = BTreeMap::new();
        let mut watched_until = settled_at + REST;
        while self.now < watched_until {
            self.set_links(&outage, outage.is_down(self.now - began));
            self.publish_to_leaders(&spared)?;
            self.hold_for(PUBLISH_INTERVAL, |world, _| world.check_progress(&spared, &outage, began))?;
            let present = self.agreed()?;
            // Healing gives the vote of a fenced server to another one. That may be a better controller, which reaches
            // the fenced server. So the leaderships may move once more.
            if !has_vote_moved && voters(&present).any(|id| !voters(&state).any(|former| former == id)) {
                has_vote_moved = true;
                settled_at = self.now + settling_time;
                watched_until = settled_at + REST;
                leaders.clear();
            }
            if self.now >= settled_at && check_rest(&state, &present, &mut leaders)? == Leaders::Returned {
                watched_until = self.now + REST;
            }
        }
        self.count(if outage.flapping.is_some() { "links that came and went" } else { "links that stayed broken" });
        self.trace.tell(format!("{:?} the links are mended", self.now));
        self.network.mend();
        self.network.weather = Weather::FAIR;
        Ok(true)
    }

    fn roll_outage(&mut self) -> Outage {
        let is_controller = |server: &Server| server.process.as_ref().is_some_and(Process::controls);
        let controller = self.one_of(is_controller).filter(|_| self.dice.percent(30));
        let server = controller.or_else(|| self.one_of(|_| true)).expect("a world has servers");
        let mut others = self.numbers(|other| other.number != server);
        for _ in 0..self.dice.index(others.len()) {
            others.swap_remove(self.dice.index(others.len()));
        }
        let direction = [Direction::Outgoing, Direction::Incoming, Direction::Both][self.dice.index(3)];
        let flapping = Flapping { down_seconds: 3 + self.dice.below(3), up_seconds: 1 + self.dice.below(5) };
        Outage {
            server,
            others: BTreeSet::from_iter(others),
            direction,
            flapping: self.dice.percent(30).then_some(flapping),
        }
    }

    fn set_links(&mut self, outage: &Outage, is_down: bool) {
        self.network.mend();
        for other in outage.others.iter().filter(|_| is_down) {
            if outage.direction != Direction::Incoming {
                self.network.cut(outage.server, *other);
            }
            if outage.direction != Direction::Outgoing {
                self.network.cut(*other, outage.server);
            }
        }
    }

    fn client_partitions(&self) -> Vec<PartitionKey> {
        let Some(state) = self.furthest_state() else { return Vec::new() };
        partitions(&state).map(|(key, ..)| key).filter(|key| !self.reserved.contains(&key.stream)).collect()
    }

    fn publish_to_leaders(&mut self, keys: &[PartitionKey]) -> Verdict {
        let state = self.agreed()?;
        for (key, _, agreed) in partitions(&state).filter(|(key, ..)| keys.contains(key)) {
            if let Some(leader) = &agreed.leader {
                self.publish_to(server(leader), key, false)?;
            }
        }
        Ok(())
    }

    fn check_progress(&self, keys: &[PartitionKey], outage: &Outage, began: Duration) -> Verdict {
        let standstill = |key: &PartitionKey| self.now - self.acked_at.get(key).map_or(began, |at| began.max(*at));
        match keys.iter().find(|key| standstill(key) > STANDSTILL_MAX && !self.awaits_longer_log(**key, outage)) {
            Some(key) => Err(format!("{key} takes nothing beside broken links: {}", self.shown(*key))),
            None => Ok(()),
        }
    }

    /// A restarted leader with too few replicas in sync must not go on while another replica says that it has more
    /// records. Over a one-way link, it hears that, but cannot get them. `docs/internals/failures.md` has this limit.
    fn awaits_longer_log(&self, key: PartitionKey, outage: &Outage) -> bool {
        let Some(state) = self.furthest_state() else { return false };
        let Some((_, stream, agreed)) = partitions(&state).find(|(it, ..)| *it == key) else { return false };
        let end_on = |number: u64| self.replica(number, key).map(Replica::log_end);
        let mut others = agreed.replicas.iter().map(server).filter(|number| *number != outage.server);
        outage.direction != Direction::Both
            && agreed.isr.len() < agreed.minimum_in_sync(stream.overrides.min_isr)
            && others.all(|number| end_on(number) < end_on(outage.server))
    }
}

fn voters(state: &ClusterState) -> impl Iterator<Item = &BrokerId> {
    state.nodes().iter().filter(|(_, node)| node.voter).map(|(_, node)| &node.broker)
}

fn partitions(state: &ClusterState) -> impl Iterator<Item = (PartitionKey, &Stream, &Partition)> {
    state.streams().iter().flat_map(|stream| {
        let key = |partition| PartitionKey { stream: stream.id, partition };
        stream.numbered_partitions().map(move |(id, agreed)| (key(id), &**stream, agreed))
    })
}

/// Checks that each partition has the leader that `leaders` has from an earlier look, or none. A partition whose
/// replicas have changed since `before` is left out, because healing and balancing move leaderships too. The preferred
/// leader may get its leadership back, because it has to be steady for a while first. Then it must keep it.
fn check_rest(
    before: &ClusterState,
    now: &ClusterState,
    leaders: &mut BTreeMap<PartitionKey, u64>,
) -> Result<Leaders, String> {
    let mut found = Leaders::Unchanged;
    let replicas_before = BTreeMap::from_iter(partitions(before).map(|(key, _, agreed)| (key, &agreed.replicas)));
    for (key, _, agreed) in partitions(now).filter(|(key, _, it)| replicas_before.get(key) == Some(&&it.replicas)) {
        let Some(leader) = &agreed.leader else { continue };
        let earlier = broker(leaders.insert(key, server(leader)).unwrap_or(server(leader)));
        if earlier == *leader {
            continue;
        }
        if agreed.replicas.first() != Some(leader) {
            return Err(format!("the leadership of {key} still moves, from server {earlier}: {agreed:?}"));
        }
        found = Leaders::Returned;
    }
    Ok(found)
}
