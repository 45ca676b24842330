//! Consumers join and leave groups, and groups get coordinators. Groups are updated when streams and brokers come and
//! go.

use std::collections::BTreeMap;
use std::sync::Arc;

use liftbridge_types::{BrokerId, GroupEpoch, StreamName};

use crate::assignment::{Assignment, assign};
use crate::cluster_event::ClusterEvent;
use crate::cluster_state::ClusterState;
use crate::command::{GROUP_SIZE_MAX, JoinGroup, LeaveGroup, ReportCoordinator};
use crate::log_index::LogIndex;
use crate::rejection::Rejection;
use crate::state::{Brokers, CoordinatorReports, Group, GroupMember, Streams};

impl ClusterState {
    /// Adds a consumer to a group. The first consumer creates the group.
    pub(crate) fn join_group(&mut self, index: LogIndex, command: JoinGroup) -> Result<Vec<ClusterEvent>, Rejection> {
        let JoinGroup { group: id, consumer, streams, timeout, replaces } = command;
        let known = self.groups.get(id.as_str());
        let former = known.and_then(|group| group.members.get(&consumer)).map(|member| &member.streams);
        if former.is_some() && !replaces {
            return Err(Rejection::AlreadyInGroup);
        }
        // A consumer that joins again may name the streams it read before, even if they are deleted. They may be
        // created again.
        let before = former.or(self.groups.put_out(&id, &consumer).map(|join| &join.streams));
        let can_be_read = |stream: &StreamName| {
            self.streams.get(stream.as_str()).is_some() || before.is_some_and(|before| before.contains(stream))
        };
        if !streams.iter().all(can_be_read) {
            return Err(Rejection::StreamNotFound);
        }
        let others =
            known.map_or(0, |group| group.size()).saturating_sub(former.map_or(0, |streams| streams.len() + 1));
        let size = others.saturating_add(streams.len()).saturating_add(1);
        if size > GROUP_SIZE_MAX {
            let number = |size| u32::try_from(size).unwrap_or(u32::MAX);
            return Err(Rejection::GroupTooLarge { size: number(size), limit: number(GROUP_SIZE_MAX) });
        }
        let is_new = known.is_none();
        self.groups.forget_put_out(&id, &consumer);
        if is_new {
            self.groups.insert(Arc::new(Group {
                id: id.clone(),
                epoch: GroupEpoch::default(),
                coordinator: least_coordinating(&self.brokers, &self.groups.coordinated(), None),
                coordinated_since: GroupEpoch::new(index.get()),
                members: BTreeMap::new(),
                assignment: Assignment::default(),
                reports: CoordinatorReports::default(),
            }));
        }
        if let Some(group) = self.groups.get_mut(&id) {
            group.epoch = GroupEpoch::new(index.get());
            group.reports.by.remove(&consumer);
            group.members.insert(consumer, GroupMember { streams, joined_at: group.epoch, timeout });
            group.assignment = assigned(group, &self.streams);
        }
        Ok(vec![ClusterEvent::GroupChanged(id)])
    }

    /// Removes a consumer from its group. The group ends with its last member. A consumer that was removed because it
    /// was silent may join again.
    pub(crate) fn leave_group(
        &mut self,
        index: LogIndex,
        command: &LeaveGroup,
    ) -> Result<Vec<ClusterEvent>, Rejection> {
        let LeaveGroup { group: id, consumer, silent_at, joined_at } = command;
        // A consumer that sends `joined_at` does not wait until the server lets it join again. The remembered request
        // may belong to a later consumer with the same id, so it is kept.
        if silent_at.is_none() && joined_at.is_none() && self.groups.forget_put_out(id, consumer) {
            return Ok(Vec::new());
        }
        let group = self.groups.get(id.as_str()).ok_or(Rejection::GroupNotFound)?;
        let member = group.members.get(consumer).ok_or(Rejection::NotInGroup)?;
        if joined_at.is_some_and(|joined_at| joined_at < member.joined_at) {
            return Err(Rejection::NotInGroup);
        }
        if silent_at.is_some_and(|epoch| epoch < member.joined_at.max(group.coordinated_since)) {
            return Err(Rejection::Stale);
        }
        let comeback = silent_at.map(|_| JoinGroup {
            group: id.clone(),
            consumer: consumer.clone(),
            streams: member.streams.clone(),
            timeout: member.timeout,
            replaces: false,
        });
        if group.members.len() == 1 {
            self.groups.remove(id);
        } else if let Some(group) = self.groups.get_mut(id) {
            group.members.remove(consumer);
            group.reports.by.remove(consumer);
            group.assignment = assigned(group, &self.streams);
            group.epoch = GroupEpoch::new(index.get());
        }
        if let Some(comeback) = comeback {
            self.groups.remember_put_out(comeback);
        }
        Ok(vec![ClusterEvent::GroupChanged(id.clone())])
    }

    /// Notes that a member cannot reach its coordinator. When more than half of the members report this, another
    /// broker becomes coordinator.
    pub(crate) fn report_coordinator(
        &mut self,
        index: LogIndex,
        command: ReportCoordinator,
    ) -> Result<Vec<ClusterEvent>, Rejection> {
        let ReportCoordinator { group: id, consumer, coordinator, epoch, at, lifetime } = command;
        let group = self.groups.get(id.as_str()).ok_or(Rejection::GroupNotFound)?;
        if group.coordinator.as_ref() != Some(&coordinator) || group.epoch != epoch {
            return Err(Rejection::OtherCoordinator { coordinator: group.coordinator.clone(), epoch: group.epoch });
        }
        if !group.members.contains_key(&consumer) {
            return Err(Rejection::NotInGroup);
        }
        let mut reports = group.reports.clone();
        if at.since(reports.latest) > lifetime {
            reports.by.clear();
        }
        reports.by.insert(consumer);
        reports.latest = at;
        let is_enough = reports.by.len() > group.members.len() / 2;
        let successor = least_coordinating(&self.brokers, &self.groups.coordinated(), Some(&coordinator));
        if is_enough && successor.is_none() {
            return Err(Rejection::NoCoordinator);
        }
        let Some(group) = self.groups.get_mut(&id) else { return Ok(Vec::new()) };
        if !is_enough {
            group.reports = reports;
            return Ok(Vec::new());
        }
        coordinate(group, successor, index);
        Ok(vec![ClusterEvent::GroupChanged(id)])
    }

    /// Updates the assignments of all groups that read a stream, after the stream was created, deleted or got other
    /// partitions.
    pub(crate) fn rebalance_readers(&mut self, index: LogIndex, stream: &StreamName) -> Vec<ClusterEvent> {
        let mut events = Vec::new();
        for group in self.groups.iter_mut().filter(|group| group.reads(stream)) {
            let assignment = assigned(group, &self.streams);
            if assignment != group.assignment {
                let group = Arc::make_mut(group);
                group.assignment = assignment;
                group.epoch = GroupEpoch::new(index.get());
                events.push(ClusterEvent::GroupChanged(group.id.clone()));
            }
        }
        events
    }

    /// Gives another coordinator to each group whose coordinator sends no heartbeats, after brokers have come or
    /// gone.
    pub(crate) fn replace_coordinators(&mut self, index: LogIndex) -> Vec<ClusterEvent> {
        let mut counts = self.groups.coordinated();
        let mut events = Vec::new();
        for group in self.groups.iter_mut() {
            if group.coordinator.as_ref().is_some_and(|coordinator| self.brokers.is_serving(coordinator)) {
                continue;
            }
            let successor = least_coordinating(&self.brokers, &counts, None);
            if successor == group.coordinator {
                continue;
            }
            if let Some(successor) = &successor {
                *counts.entry(successor.clone()).or_default() += 1;
            }
            coordinate(Arc::make_mut(group), successor, index);
            events.push(ClusterEvent::GroupChanged(group.id.clone()));
        }
        events
    }
}

fn coordinate(group: &mut Group, coordinator: Option<BrokerId>, index: LogIndex) {
    group.coordinator = coordinator;
    group.epoch = GroupEpoch::new(index.get());
    group.coordinated_since = group.epoch;
    group.reports = CoordinatorReports::default();
}

fn assigned(group: &Group, streams: &Streams) -> Assignment {
    let partition_count = |name: &StreamName| {
        streams.get(name.as_str()).map_or(0, |stream| u32::try_from(stream.partitions.len()).unwrap_or(u32::MAX))
    };
    assign(group.readers(), partition_count, &group.assignment)
}

/// The broker that coordinates the fewest groups among those that send heartbeats. If several are equal, the first by
/// id.
fn least_coordinating(
    brokers: &Brokers,
    coordinated: &BTreeMap<BrokerId, usize>,
    without: Option<&BrokerId>,
) -> Option<BrokerId> {
    let candidates = brokers.iter().filter(|(id, broker)| !broker.fenced && Some(*id) != without);
    candidates.map(|(id, _)| id).min_by_key(|id| coordinated.get(*id).copied().unwrap_or(0)).cloned()
}

#[cfg(test)]
mod tests;
