//! The consumer groups of the cluster: their members and coordinators. The coordinator itself keeps track of which
//! consumers are alive, and cursors hold how far they have read.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use liftbridge_types::{BrokerId, ConsumerId, GroupEpoch, GroupId, StreamName, Timestamp};

use crate::assignment::Assignment;
use crate::command::JoinGroup;

/// How many removed consumers are remembered. Each counts as one plus the number of streams it reads.
const PUT_OUT_SIZE_MAX: usize = 10_000;

/// The committed state of one consumer group.
///
/// Invariant: it has at least one member, and its assignment is even over the existing streams.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// Its id.
    pub id: GroupId,
    /// Its version. Every change of the group sets a new one.
    pub epoch: GroupEpoch,
    /// The broker that receives the members' heartbeats. `None` while no broker can.
    pub coordinator: Option<BrokerId>,
    /// The epoch at which this broker became coordinator.
    pub coordinated_since: GroupEpoch,
    /// The members.
    pub members: BTreeMap<ConsumerId, GroupMember>,
    /// Which member reads which partition.
    pub assignment: Assignment,
    /// The members that reported that they cannot reach the coordinator.
    pub reports: CoordinatorReports,
}

/// One consumer of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMember {
    /// The streams it reads. A stream may be deleted, and may be created again later.
    pub streams: BTreeSet<StreamName>,
    /// The group's epoch at which it joined.
    pub joined_at: GroupEpoch,
    /// How long it may be silent, as the server told it when it joined. `None` = as long as its coordinator's
    /// configuration says.
    pub timeout: Option<Duration>,
}

impl Group {
    /// The size of the group: its members, plus the streams each of them reads.
    pub(crate) fn size(&self) -> usize {
        self.members.values().map(|member| member.streams.len().saturating_add(1)).sum()
    }

    /// Whether any member reads the stream.
    pub(crate) fn reads(&self, stream: &StreamName) -> bool {
        self.members.values().any(|member| member.streams.contains(stream))
    }

    /// The members with the streams they read, as input for the assignment.
    pub(crate) fn readers(&self) -> impl Iterator<Item = (&ConsumerId, &BTreeSet<StreamName>)> {
        self.members.iter().map(|(id, member)| (id, &member.streams))
    }
}

/// The members that cannot reach their coordinator. Reports add up until the coordinator changes or no new report
/// comes for a while.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CoordinatorReports {
    /// The members that reported it.
    pub by: BTreeSet<ConsumerId>,
    /// The time of the latest report.
    pub latest: Timestamp,
}

/// Every consumer group, by id.
///
/// Readers share a group instead of copying it. Changing a shared group copies that one group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Groups {
    by_id: BTreeMap<GroupId, Arc<Group>>,
    /// The join requests with which removed consumers can join again, the latest last. None of these consumers is a
    /// member.
    put_out: VecDeque<Arc<JoinGroup>>,
}

impl Groups {
    /// The group with this id.
    pub fn get(&self, id: &str) -> Option<&Arc<Group>> {
        self.by_id.get(id)
    }

    /// Every group, by id.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Arc<Group>> {
        self.by_id.values()
    }

    /// The request with which a consumer can join again after it was removed because it was silent. `None` if it was
    /// not removed, or if that was too long ago to be remembered. Existing clients do not join again by themselves.
    pub fn put_out(&self, group: &GroupId, consumer: &ConsumerId) -> Option<&Arc<JoinGroup>> {
        self.put_out.iter().find(|join| (&join.group, &join.consumer) == (group, consumer))
    }

    /// All removed consumers that are remembered, the latest last.
    pub(crate) fn all_put_out(&self) -> impl Iterator<Item = &Arc<JoinGroup>> {
        self.put_out.iter()
    }

    /// Remembers how a removed consumer can join again. The oldest entries are dropped to make room.
    pub(crate) fn remember_put_out(&mut self, join: JoinGroup) {
        self.put_out.push_back(Arc::new(join));
        let mut size: usize = self.put_out.iter().map(|join| join.streams.len().saturating_add(1)).sum();
        while size > PUT_OUT_SIZE_MAX && self.put_out.len() > 1 {
            let forgotten = self.put_out.pop_front();
            size = size.saturating_sub(forgotten.map_or(0, |join| join.streams.len().saturating_add(1)));
        }
    }

    /// Forgets a removed consumer, because it has joined again or will not. Returns whether it was remembered.
    pub(crate) fn forget_put_out(&mut self, group: &GroupId, consumer: &ConsumerId) -> bool {
        let known = self.put_out.len();
        self.put_out.retain(|join| (&join.group, &join.consumer) != (group, consumer));
        self.put_out.len() < known
    }

    /// The number of groups each broker coordinates. Brokers without a group are not included.
    pub(crate) fn coordinated(&self) -> BTreeMap<BrokerId, usize> {
        let mut counts = BTreeMap::new();
        for coordinator in self.iter().filter_map(|group| group.coordinator.clone()) {
            *counts.entry(coordinator).or_default() += 1;
        }
        counts
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Arc<Group>> {
        self.by_id.values_mut()
    }

    pub(crate) fn get_mut(&mut self, id: &GroupId) -> Option<&mut Group> {
        self.by_id.get_mut(id).map(Arc::make_mut)
    }

    pub(crate) fn insert(&mut self, group: Arc<Group>) {
        self.by_id.insert(group.id.clone(), group);
    }

    pub(crate) fn remove(&mut self, id: &GroupId) -> Option<Arc<Group>> {
        self.by_id.remove(id)
    }
}
