//! Changes the leader, the replicas and the in-sync replicas of partitions: of one by a command, or of all when
//! brokers come and go.

use std::sync::Arc;

use liftbridge_types::{BrokerId, LeaderEpoch, Offset, PartitionEpoch, PartitionId, StreamName};

use crate::cluster_event::{ClusterEvent, ReassignedPartitions};
use crate::cluster_state::ClusterState;
use crate::command::{
    BrokerLife, ChangeInSync, ElectUnclean, GiveWay, MoveLeader, PartitionChange, PartitionName, PreferLeader,
    REPAIRS_LEVEL, ReportLoss, TrimPartition,
};
use crate::failover::{ReplicaRoles, led_uncleanly, reporter_of_loss, unclean_leader, with_serving_leader};
use crate::log_index::LogIndex;
use crate::rejection::Rejection;
use crate::state::{Brokers, Loss, Partition, Stream};

impl ClusterState {
    /// Tells whether a change would be applied now.
    ///
    /// # Errors
    /// With the rejection that it would get.
    pub fn check_change(&self, change: &PartitionChange) -> Result<(), Rejection> {
        self.roles_after(change).map(drop)
    }

    pub(crate) fn change_partition(
        &mut self,
        index: LogIndex,
        change: &PartitionChange,
    ) -> Result<Vec<ClusterEvent>, Rejection> {
        let roles = self.roles_after(change)?;
        self.seat_one(index, change.partition(), roles)
    }

    /// Applies those of the changes that are still possible.
    pub(crate) fn change_partitions(
        &mut self,
        index: LogIndex,
        changes: impl IntoIterator<Item = PartitionChange>,
    ) -> Vec<ClusterEvent> {
        changes.into_iter().filter_map(|change| self.change_partition(index, &change).ok()).flatten().collect()
    }

    fn roles_after(&self, change: &PartitionChange) -> Result<ReplicaRoles, Rejection> {
        match change {
            PartitionChange::InSync(command) => self.with_other_in_sync(command),
            PartitionChange::Leader(command) => self.with_other_leader(command),
            PartitionChange::GiveWay(command) => self.after_giving_way(command),
        }
    }

    /// Sets the in-sync replicas. The proposer must know the present ones. Every new one must send heartbeats and
    /// still be in the incarnation that the proposer names.
    fn with_other_in_sync(&self, command: &ChangeInSync) -> Result<ReplicaRoles, Rejection> {
        let ChangeInSync { partition: name, leader_epoch, epoch, in_sync, damaged } = command;
        let partition = self.partition(name)?;
        let leader = partition.leader.as_ref().ok_or(Rejection::Stale)?;
        if partition.leader_epoch != *leader_epoch || partition.epoch != *epoch {
            return Err(Rejection::Stale);
        }
        for life in in_sync {
            if !self.brokers.is_serving(&life.id) || !is_in_life(partition, life, &self.brokers) {
                return Err(Rejection::NotEligible { id: life.id.clone() });
            }
        }
        let is_in_sync = |id: &BrokerId| in_sync.iter().any(|life| life.id == *id);
        if !is_in_sync(leader) || damaged.contains(leader) {
            return Err(Rejection::NotEligible { id: leader.clone() });
        }
        let roles = ReplicaRoles::of(partition).with_in_sync(is_in_sync);
        Ok(damaged.iter().fold(roles, ReplicaRoles::lose))
    }

    /// Gives the leadership to another replica that has every committed record.
    fn with_other_leader(&self, command: &MoveLeader) -> Result<ReplicaRoles, Rejection> {
        let MoveLeader { partition: name, epoch, to, leaves } = command;
        let partition = self.partition(name)?;
        if partition.epoch != *epoch || partition.leader.as_ref() == Some(to) {
            return Err(Rejection::Stale);
        }
        let has_all = partition.isr.contains(to) || partition.eligible.contains(to);
        if !has_all || !self.brokers.is_serving(to) {
            return Err(Rejection::NotEligible { id: to.clone() });
        }
        Ok(led_by(partition, to, *leaves))
    }

    /// Gives the leadership to a replica whose log is longer than the leader's.
    fn after_giving_way(&self, command: &GiveWay) -> Result<ReplicaRoles, Rejection> {
        let GiveWay { partition: name, epoch, to } = command;
        let partition = self.partition(name)?;
        if partition.epoch != *epoch || partition.leader.as_ref() == Some(&to.id) {
            return Err(Rejection::Stale);
        }
        if !self.brokers.is_serving(&to.id) || !is_in_life(partition, to, &self.brokers) {
            return Err(Rejection::NotEligible { id: to.id.clone() });
        }
        Ok(led_by(partition, &to.id, true))
    }

    /// Ends the leadership of a replica that has lost committed records. Another replica that has them all leads, now
    /// or when it returns.
    pub(crate) fn report_loss(&mut self, index: LogIndex, command: ReportLoss) -> Result<Vec<ClusterEvent>, Rejection> {
        let ReportLoss { partition: name, epoch, offsets } = command;
        let partition = self.partition(&name)?;
        if partition.epoch != epoch || partition.replicas.len() == 1 {
            return Err(Rejection::Stale);
        }
        let id = partition.leader.clone().ok_or(Rejection::Stale)?;
        let mut roles = ReplicaRoles::of(partition).lose(&id);
        roles.loss = Some(Arc::new(Loss { replica: id, offsets }));
        let roles = with_serving_leader(roles, &self.brokers);
        self.seat_one(index, &name, roles)
    }

    /// Gives the leadership to a replica that may lack committed records, because no replica that has them all is
    /// left.
    pub(crate) fn elect_unclean(
        &mut self,
        index: LogIndex,
        command: &ElectUnclean,
    ) -> Result<Vec<ClusterEvent>, Rejection> {
        let partition = self.partition(&command.partition)?;
        if partition.leader.is_some() {
            return Err(Rejection::HasLeader);
        }
        let roles = ReplicaRoles::of(partition);
        // The replica that has reported a loss knows which offsets were given out, and gives none of them again.
        let wanted = command.to.clone().or_else(|| reporter_of_loss(&roles, &self.brokers));
        let leader = unclean_leader(&partition.replicas, wanted.as_ref(), &self.brokers);
        let leader = leader.ok_or(Rejection::NoCandidate)?;
        let roles = ReplicaRoles { is_unclean: self.feature_level >= REPAIRS_LEVEL, ..led_uncleanly(roles, leader) };
        self.prefer_archive(&command.partition);
        self.seat_one(index, &command.partition, roles)
    }

    /// Puts the preferred leader first among the replicas. The present leader gives the leadership to it later, when
    /// it returns leaderships.
    pub(crate) fn prefer_leader(
        &mut self,
        index: LogIndex,
        command: &PreferLeader,
    ) -> Result<Vec<ClusterEvent>, Rejection> {
        let PreferLeader { partition: name, leader } = command;
        let partition = self.partition(name)?;
        if !partition.staying().any(|id| id == leader) {
            return Err(Rejection::NotEligible { id: leader.clone() });
        }
        self.pin_leader(name, leader);
        let partition = self.partition(name)?;
        if partition.replicas.first() == Some(leader) {
            return Ok(Vec::new());
        }
        let others = partition.replicas.iter().filter(|id| *id != leader);
        let replicas = std::iter::once(leader).chain(others).cloned().collect();
        let in_sync = partition.isr.clone();
        let roles = ReplicaRoles { replicas, ..ReplicaRoles::of(partition) }.with_in_sync(|id| in_sync.contains(id));
        self.seat_one(index, name, roles)
    }

    /// Makes a partition start at a later offset. An earlier offset changes nothing, because removed records do not
    /// come back.
    pub(crate) fn trim_partition(&mut self, command: &TrimPartition) -> Result<Vec<ClusterEvent>, Rejection> {
        let TrimPartition { partition: name, start, leader_epoch } = command;
        let present = self.partition(name)?;
        if present.trimmed_to >= *start {
            return Ok(Vec::new());
        }
        if leader_epoch.is_some_and(|epoch| epoch != present.leader_epoch) {
            return Err(Rejection::Stale);
        }
        let stream = self.streams.get_mut(&name.stream).ok_or(Rejection::StreamNotFound)?;
        let partition = stream.partition_mut(name.partition).ok_or(Rejection::PartitionNotFound)?;
        partition.trimmed_to = *start;
        let partitions = vec![(name.partition, partition.clone())];
        Ok(vec![ClusterEvent::PartitionTrimmed(ReassignedPartitions::new(stream, partitions))])
    }

    /// Gives all partitions the roles that `roles` returns. Each decision sees the loads that the earlier ones left.
    pub(crate) fn seat_all(
        &mut self,
        index: LogIndex,
        mut roles: impl FnMut(&Stream, PartitionId, &Partition, &Brokers) -> ReplicaRoles,
    ) -> Vec<ClusterEvent> {
        let brokers = &mut self.brokers;
        let reassigned =
            self.streams.iter_mut().filter_map(|stream| seat_stream(index, stream, all_numbers(), brokers, &mut roles));
        reassigned.collect()
    }

    /// Does the same for the partitions of which this broker has a replica. Below feature level 21 it asks about all
    /// partitions, as the servers of earlier releases do.
    pub(crate) fn seat_on(
        &mut self,
        index: LogIndex,
        id: &BrokerId,
        mut roles: impl FnMut(&Stream, PartitionId, &Partition, &Brokers) -> ReplicaRoles,
    ) -> Vec<ClusterEvent> {
        if !self.queues_moves() {
            return self.seat_all(index, roles);
        }
        let kept = Vec::from_iter(self.brokers.replicas.of(id).map(|(name, numbers)| (name.clone(), numbers.clone())));
        let reassigned = kept.into_iter().filter_map(|(name, numbers)| {
            seat_stream(index, self.streams.get_shared_mut(&name)?, numbers, &mut self.brokers, &mut roles)
        });
        reassigned.collect()
    }

    /// Does the same for the partitions of one stream. Unchanged partitions are settled, too: after a change of
    /// settings the in-sync replicas may suffice to commit, and then no other replica stays eligible.
    pub(crate) fn seat_named(
        &mut self,
        index: LogIndex,
        name: &StreamName,
        mut roles: impl FnMut(&Stream, &Partition, &Brokers) -> ReplicaRoles,
    ) -> Vec<ClusterEvent> {
        let Some(stream) = self.streams.get_shared_mut(name) else { return Vec::new() };
        let mut roles =
            |stream: &Stream, _, partition: &Partition, brokers: &Brokers| roles(stream, partition, brokers);
        seat_stream(index, stream, all_numbers(), &mut self.brokers, &mut roles).into_iter().collect()
    }

    pub(crate) fn partition(&self, name: &PartitionName) -> Result<&Partition, Rejection> {
        let stream = self.streams.get(name.stream.as_str()).filter(|stream| stream.id == name.stream_id);
        stream.ok_or(Rejection::StreamNotFound)?.partition(name.partition).ok_or(Rejection::PartitionNotFound)
    }

    pub(super) fn seat_one(
        &mut self,
        index: LogIndex,
        name: &PartitionName,
        roles: ReplicaRoles,
    ) -> Result<Vec<ClusterEvent>, Rejection> {
        let stream = self.streams.get_mut(&name.stream).ok_or(Rejection::StreamNotFound)?;
        let roles = roles.settled(&stream.overrides, &self.brokers);
        let partition = stream.partition_mut(name.partition).ok_or(Rejection::PartitionNotFound)?;
        self.brokers.replicas.replace(&name.stream, name.partition, &partition.replicas, &roles.replicas);
        seat(index, partition, roles, &mut self.brokers);
        let partitions = vec![(name.partition, partition.clone())];
        Ok(vec![ClusterEvent::PartitionsReassigned(ReassignedPartitions::new(stream, partitions))])
    }
}

fn all_numbers() -> impl Iterator<Item = PartitionId> {
    (0..).map_while(PartitionId::new)
}

/// Does the work of [`ClusterState::seat_all`] for one stream, up to the first number that it does not have.
fn seat_stream(
    index: LogIndex,
    stream: &mut Arc<Stream>,
    numbers: impl IntoIterator<Item = PartitionId>,
    brokers: &mut Brokers,
    roles: &mut impl FnMut(&Stream, PartitionId, &Partition, &Brokers) -> ReplicaRoles,
) -> Option<ClusterEvent> {
    let mut changed = Vec::new();
    for number in numbers {
        let Some(partition) = stream.partition(number) else { break };
        let wanted = roles(stream, number, partition, brokers).settled(&stream.overrides, brokers);
        if wanted == ReplicaRoles::of(partition) {
            continue;
        }
        brokers.replicas.replace(&stream.name, number, &partition.replicas, &wanted.replicas);
        // A stream is copied only if it changes, and only if a reader shares it.
        let Some(partition) = Arc::make_mut(stream).partition_mut(number) else { break };
        seat(index, partition, wanted, brokers);
        changed.push((number, partition.clone()));
    }
    (!changed.is_empty()).then(|| ClusterEvent::PartitionsReassigned(ReassignedPartitions::new(stream, changed)))
}

/// Whether this is the present incarnation of a replica: neither has its broker restarted since, nor was the replica
/// added anew.
fn is_in_life(partition: &Partition, life: &BrokerLife, brokers: &Brokers) -> bool {
    let present = brokers.get(&life.id).map(|broker| partition.life_of(&life.id, broker.incarnation));
    partition.replicas.contains(&life.id) && present == Some(life.incarnation)
}

/// The roles with `to` as the leader, which is in sync from then on. `leaves` tells whether the old leader leaves the
/// in-sync replicas.
fn led_by(partition: &Partition, to: &BrokerId, leaves: bool) -> ReplicaRoles {
    let leaver = partition.leader.as_ref().filter(|_| leaves);
    let stays = |id: &BrokerId| partition.isr.contains(id) && Some(id) != leaver;
    let roles = ReplicaRoles::of(partition).with_in_sync(|id| stays(id) || id == to);
    ReplicaRoles { leader: Some(to.clone()), ..roles }
}

/// Sets new roles. Every change starts a new partition epoch. Every change of the leader starts a new leader epoch,
/// also when no leader is left. There is one more case: a sole replica keeps its leader epoch when it restarts. When
/// other replicas join it, a new leader epoch starts, because among several replicas a leader must not use the leader
/// epoch of an earlier incarnation.
fn seat(index: LogIndex, partition: &mut Partition, roles: ReplicaRoles, brokers: &mut Brokers) {
    if !partition.paused {
        brokers.count_closed(partition);
    }
    partition.given_up_end = given_up_end(partition, &roles);
    let life = roles.leader.as_ref().and_then(|leader| brokers.get(leader)).map(|leader| leader.incarnation);
    let is_outlived = roles.replicas.len() > 1 && life.is_some_and(|life| life.get() >= partition.leader_epoch.get());
    if partition.leader != roles.leader || is_outlived || roles.begins_epoch {
        partition.leader_epoch = LeaderEpoch::new(index.get());
    }
    if roles.is_unclean {
        partition.unclean_epoch = Some(partition.leader_epoch);
    }
    partition.epoch = PartitionEpoch::new(index.get());
    if roles.replicas != partition.replicas {
        partition.joined = joined(partition, &roles.replicas);
    }
    let ReplicaRoles { leader, replicas, isr, eligible, leaving, majority_of, loss, .. } = roles;
    partition.loss = loss;
    (partition.leader, partition.replicas, partition.leaving) = (leader, replicas, leaving);
    (partition.isr, partition.eligible, partition.majority_of) = (isr, eligible, majority_of);
    if !partition.paused {
        brokers.count_open(partition);
    }
}

/// See [`Partition::given_up_end`].
fn given_up_end(partition: &Partition, roles: &ReplicaRoles) -> Offset {
    let has_follower_joined = roles.leader == partition.leader && roles.isr.len() > partition.isr.len().max(1);
    let ends_wait = partition.loss.is_some() && roles.loss.is_none();
    let is_complete = |leader: &BrokerId| ReplicaRoles::of(partition).complete().any(|id| id == leader);
    if has_follower_joined {
        Offset::ZERO
    } else if ends_wait && !roles.leader.as_ref().is_some_and(is_complete) {
        partition.given_up_end.max(partition.lost_end())
    } else {
        partition.given_up_end
    }
}

/// The replicas that were added after the partition was created, with the epoch of each. Includes those added now.
fn joined(partition: &Partition, replicas: &[BrokerId]) -> Arc<[(BrokerId, PartitionEpoch)]> {
    let since = |id: &BrokerId| match partition.replicas.contains(id) {
        true => partition.joined.iter().find(|(of, _)| of == id).map(|(_, version)| *version),
        false => Some(partition.epoch),
    };
    replicas.iter().filter_map(|id| Some((id.clone(), since(id)?))).collect()
}

#[cfg(test)]
mod tests;
