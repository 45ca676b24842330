//! How replicas move below feature level 21. Every server must get the same result from the same entry, including
//! servers of earlier releases and a server that replays an old log. So these rules never change, even where the
//! planner does better.

mod preferred_leaders;
mod stream_counts;

use liftbridge_types::{BrokerId, StreamName};

use crate::cluster_event::ClusterEvent;
use crate::cluster_state::ClusterState;
use crate::failover::{ReplicaRoles, with_comparing_leader, with_serving_leader};
use crate::log_index::LogIndex;
use crate::state::{Brokers, Partition, Stream};
use preferred_leaders::PreferredLeaders;
use stream_counts::StreamCounts;

impl ClusterState {
    pub(super) fn legacy_resize(&mut self, index: LogIndex, name: &StreamName) -> Vec<ClusterEvent> {
        let mut preferred = PreferredLeaders::default();
        self.seat_named(index, name, |stream, partition, brokers| {
            resized(stream, partition, stream.replica_count as usize, brokers, &mut preferred)
        })
    }

    pub(super) fn legacy_drain(&mut self, index: LogIndex, id: &BrokerId) -> Vec<ClusterEvent> {
        self.seat_all(index, |_, _, partition, brokers| relieved_of(partition, id, brokers))
    }

    pub(super) fn legacy_unfence(&mut self, index: LogIndex, id: &BrokerId) -> Vec<ClusterEvent> {
        let mut preferred = PreferredLeaders::default();
        let is_drained = self.brokers.get(id).is_some_and(|broker| broker.drained);
        self.seat_all(index, |stream, _, partition, brokers| {
            let roles = match is_drained {
                true => ReplicaRoles::of(partition),
                false => filled_up(stream, partition, id, &mut preferred),
            };
            with_comparing_leader(with_serving_leader(roles, brokers), id, brokers)
        })
    }

    /// Moves replicas from brokers that keep more to brokers that keep fewer, first within each stream, then over all
    /// streams.
    pub(crate) fn legacy_rebalance(&mut self, index: LogIndex) -> Vec<ClusterEvent> {
        // The level has risen since the command was proposed, and these moves would bypass the queue.
        if self.queues_moves() {
            return Vec::new();
        }
        let mut preferred = PreferredLeaders::default();
        let mut kept = StreamCounts::default();
        self.seat_all(index, |stream, _, partition, brokers| {
            kept.turn_to(stream, Partition::staying);
            let roles = ReplicaRoles::of(partition);
            let staying = roles.staying();
            // One move of a partition must end before the next begins.
            let is_still = partition.leaving.is_empty() && !partition.paused && partition.leader.is_some();
            if !is_still {
                return roles;
            }
            let Some((from, to)) = relief(brokers, &staying, |id| kept.of(id)) else { return roles };
            kept.transfer(&from, &to);
            roles.kept_by(&preferred.with_instead(stream, &staying, &from, to))
        })
    }
}

/// Changes the number of staying replicas to `wanted`. The leader is kept first, then in-sync replicas, then replicas
/// that share their rack with the fewest others.
fn resized(
    stream: &Stream,
    partition: &Partition,
    wanted: usize,
    brokers: &Brokers,
    preferred: &mut PreferredLeaders,
) -> ReplicaRoles {
    let roles = ReplicaRoles::of(partition);
    let mut staying = roles.staying();
    while staying.len() > wanted {
        let dispensable = |id: &BrokerId| {
            (partition.leader.as_ref() != Some(id), !partition.isr.contains(id), neighbours(brokers, id, &staying))
        };
        let Some((at, _)) = staying.iter().enumerate().max_by_key(|(_, id)| dispensable(id)) else { break };
        staying.remove(at);
    }
    while staying.len() < wanted {
        // A replica that was about to leave has most of the records already.
        let returning = partition.leaving.iter().find(|id| !staying.contains(id)).cloned();
        let Some(next) = returning.or_else(|| replacement(brokers, &staying)) else { break };
        staying = preferred.with_another(stream, &staying, next);
    }
    roles.kept_by(&staying)
}

/// Replaces `id` by another broker, if there is one.
fn relieved_of(partition: &Partition, id: &BrokerId, brokers: &Brokers) -> ReplicaRoles {
    let roles = ReplicaRoles::of(partition);
    let mut staying = roles.staying();
    let Some(place) = staying.iter_mut().find(|staying| *staying == id) else { return roles };
    let Some(instead) = replacement(brokers, &partition.replicas) else { return roles };
    *place = instead;
    roles.kept_by(&staying)
}

/// Adds `id` to the replicas if the partition has fewer than its stream should have.
fn filled_up(stream: &Stream, partition: &Partition, id: &BrokerId, preferred: &mut PreferredLeaders) -> ReplicaRoles {
    let mut roles = ReplicaRoles::of(partition);
    let count = roles.replicas.len() - roles.leaving.len();
    let wanted = usize::try_from(stream.replica_count).unwrap_or(usize::MAX);
    if count < wanted && !roles.replicas.contains(id) {
        roles.replicas = preferred.with_another(stream, &roles.replicas, id.clone()).into();
    }
    roles
}

/// A broker that sends heartbeats and could take over a replica. It is on another rack than `others` if possible, and
/// keeps the fewest partitions among the equal ones.
pub(crate) fn replacement(brokers: &Brokers, others: &[BrokerId]) -> Option<BrokerId> {
    let free = brokers.iter().filter(|(id, broker)| !broker.fenced && !broker.drained && !others.contains(id));
    let best = free.min_by_key(|(id, broker)| {
        (brokers.is_spared(id) && others.is_empty(), neighbours(brokers, id, others), broker.load.hosted)
    });
    best.map(|(id, _)| id.clone())
}

/// Finds a replica that should move to another broker, and that broker. The best move leaves fewer replicas on one
/// rack. If the racks stay equally good, the new broker must keep at least two partitions of the stream less, or one
/// less of the stream and two less in total. So repeated moves come to an end.
pub(crate) fn relief(
    brokers: &Brokers,
    replicas: &[BrokerId],
    kept_of_stream: impl Fn(&BrokerId) -> u32,
) -> Option<(BrokerId, BrokerId)> {
    let load = |id: &BrokerId, hosted| (i64::from(kept_of_stream(id)), i64::from(hosted));
    let free = brokers.iter().filter(|(id, broker)| !broker.fenced && !broker.drained && !replicas.contains(id));
    let free: Vec<_> = free.map(|(id, broker)| (id, load(id, broker.load.hosted))).collect();
    let mut best: Option<((i64, i64, i64), &BrokerId, &BrokerId)> = None;
    for from in replicas {
        let others: Vec<BrokerId> = replicas.iter().filter(|id| *id != from).cloned().collect();
        let (theirs, theirs_at_all) = load(from, brokers.get(from).map_or(0, |broker| broker.load.hosted));
        let crowd = neighbours(brokers, from, &others);
        for (to, (own, own_at_all)) in &free {
            let change = (neighbours(brokers, to, &others) - crowd, own - theirs, own_at_all - theirs_at_all);
            let is_relief = match change {
                (crowd, ..) if crowd != 0 => crowd < 0,
                (_, of_stream, at_all) => of_stream < -1 || of_stream == -1 && at_all < -1,
            };
            if is_relief && best.is_none_or(|(known, ..)| change < known) {
                best = Some((change, from, to));
            }
        }
    }
    best.map(|(_, from, to)| (from.clone(), to.clone()))
}

/// How many of the others are on the broker's rack.
fn neighbours(brokers: &Brokers, id: &BrokerId, others: &[BrokerId]) -> i64 {
    let rack = |id| brokers.get(id).and_then(|broker| broker.rack.as_ref());
    let Some(own) = rack(id) else { return 0 };
    others.iter().filter(|other| *other != id && rack(other) == Some(own)).map(|_| 1).sum()
}

#[cfg(test)]
mod tests;
