//! Removes a broker that will never come back. Other brokers take over its replicas if there are others.

use std::sync::Arc;

use liftbridge_types::{BrokerId, minimum_in_sync};

use super::legacy_placement::replacement;
use crate::cluster_event::ClusterEvent;
use crate::cluster_state::ClusterState;
use crate::command::RemoveBroker;
use crate::failover::{
    ReplicaRoles, all_but, led_uncleanly, reporter_of_loss, unclean_leader, with_comparing_leader, with_serving_leader,
};
use crate::log_index::LogIndex;
use crate::planner::Replacements;
use crate::rejection::Rejection;
use crate::state::{Brokers, Move, MoveOrigin, MoveReason, MoveStage, Partition};

impl ClusterState {
    pub(crate) fn remove_broker(
        &mut self,
        index: LogIndex,
        command: RemoveBroker,
    ) -> Result<Vec<ClusterEvent>, Rejection> {
        let RemoveBroker { id, forced } = command;
        let Some(broker) = self.brokers.get(&id) else {
            // A server may have joined without ever registering its broker. It must be possible to remove it, too.
            return self.mark_leaving(&id).map(|event| vec![event]).ok_or(Rejection::BrokerNotFound);
        };
        if !broker.fenced {
            return Err(Rejection::BrokerRunning { id });
        }
        let kept = self.partitions_on(&id);
        let only_there = kept.filter(|(_, _, partition)| ReplicaRoles::of(partition).may_have_only_copy(&id)).count();
        if only_there > 0 && !forced {
            let partitions = u32::try_from(only_there).unwrap_or(u32::MAX);
            return Err(Rejection::LastInSync { id, partitions });
        }
        let mut events = vec![ClusterEvent::BrokerRemoved(id.clone())];
        events.extend(if self.queues_moves() {
            self.replace_replicas(index, &id)
        } else {
            self.seat_all(index, |_, _, partition, brokers| match partition.replicas.contains(&id) {
                true => replaced(partition, &id, replacement(brokers, &partition.replicas).as_ref(), brokers),
                false => ReplicaRoles::of(partition),
            })
        });
        self.brokers.remove(&id);
        self.brokers.forget_links_to(&id);
        events.extend(self.agree_on_settings(index));
        Arc::make_mut(&mut self.access).forget_server(index.get(), id.as_str());
        events.extend(self.mark_leaving(&id));
        Ok(events)
    }

    /// Takes `gone` out of all partitions and moves, and queues a move for each replica that is missing then.
    fn replace_replicas(&mut self, index: LogIndex, gone: &BrokerId) -> Vec<ClusterEvent> {
        let to_it = self.placement.moves.take(|one| one.arriving().any(|id| id == gone));
        let mut events = self.turn_back(index, to_it);
        // The other moves go on without it. Their partitions lack a copy now, so nothing may hold them back.
        for one in self.placement.moves.take(|one| one.from.contains(gone)) {
            self.placement.moves.insert(Move {
                from: all_but(&one.from, gone),
                to: all_but(&one.to, gone),
                reason: MoveReason::DeadServer,
                origin: MoveOrigin::Operator,
                ..one
            });
        }
        let mut replacements = Replacements::new(&self.brokers);
        let mut changed = Vec::new();
        events.extend(self.seat_on(index, gone, |stream, number, partition, brokers| {
            let can_wait = can_wait_for_replica(partition);
            let instead = if can_wait { None } else { replacements.next(partition, gone) };
            let roles = replaced(partition, gone, instead.as_ref(), brokers);
            if !can_wait {
                changed.push(Move {
                    partition: stream.name_of(number),
                    from: partition.staying().filter(|id| *id != gone).cloned().collect(),
                    to: roles.staying().into(),
                    reason: MoveReason::DeadServer,
                    stage: MoveStage::Running,
                    origin: MoveOrigin::Operator,
                });
            }
            roles
        }));
        for one in changed {
            let earlier = self.placement.moves.remove(one.partition.key());
            let from = earlier.map_or(one.from, |earlier| earlier.from);
            self.placement.moves.insert(Move { from, ..one });
        }
        events.extend(self.add_missing_replicas(index, |_| true));
        events
    }
}

/// Whether a partition can do with one replica less until its move has its turn. It cannot if it would then
/// acknowledge messages with fewer copies than before, or let a leaving replica go.
fn can_wait_for_replica(partition: &Partition) -> bool {
    let rest = partition.replicas.len().saturating_sub(1).min(partition.majority_of);
    let keeps_minimum = minimum_in_sync(rest, None) == partition.minimum_in_sync(None);
    keeps_minimum && partition.leader.is_some() && partition.loss.is_none() && partition.leaving.is_empty()
}

/// Replaces `gone` by `instead`. Without such a broker, a replica that was about to leave stays. If there is no such
/// replica either, the partition has one replica less. If only `gone` had every committed record, the records of the
/// other replicas are all that is left, so those become eligible. A replica without any records leads only if there is
/// no other.
fn replaced(partition: &Partition, gone: &BrokerId, instead: Option<&BrokerId>, brokers: &Brokers) -> ReplicaRoles {
    let was_leaving = partition.leaving.contains(gone);
    let added = instead.filter(|id| !was_leaving && !partition.leaving.contains(id));
    let has_all = |id: &&BrokerId| partition.isr.contains(id) || partition.eligible.contains(id);
    let returning = instead.or(partition.leaving.iter().find(has_all)).or(partition.leaving.first());
    let returning = returning.filter(|_| !was_leaving && added.is_none());
    let replicas = partition.replicas.iter().filter_map(|id| if id == gone { added } else { Some(id) });
    let roles = ReplicaRoles {
        replicas: replicas.cloned().collect(),
        leader: partition.leader.clone().filter(|leader| leader != gone),
        leaving: all_but(&partition.leaving, returning.unwrap_or(gone)),
        ..ReplicaRoles::of(partition).lose(gone)
    };
    let had_any = ReplicaRoles::of(partition).complete().next().is_some();
    if roles.complete().next().is_some() {
        return with_serving_leader(roles, brokers);
    }
    if let Some(reporter) = reporter_of_loss(&roles, brokers) {
        let may_others_have_all = !had_any && partition.replicas.iter().any(|id| id != gone && *id != reporter);
        return match may_others_have_all {
            true => with_comparing_leader(roles, &reporter, brokers),
            false => ReplicaRoles { is_unclean: true, begins_epoch: true, ..led_uncleanly(roles, reporter) },
        };
    }
    if !had_any {
        return with_serving_leader(roles, brokers);
    }
    let rest = all_but(&partition.replicas, gone);
    if !rest.is_empty() {
        return with_serving_leader(ReplicaRoles { eligible: rest, ..roles }, brokers);
    }
    match unclean_leader(&roles.replicas, None, brokers) {
        Some(leader) => led_uncleanly(roles, leader),
        None => roles,
    }
}
