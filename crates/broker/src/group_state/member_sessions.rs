//! The coordinator's part in consumer groups: it takes the members' signs of life, and tells them which partitions to
//! read. `liveness` decides which members are silent.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use liftbridge_groups::members::{
    FetchAssignments, FetchAssignmentsError, GroupAssignment, Liveness, Silent, UnreadPartitions,
};
use liftbridge_metadata_raft::{ClusterState, Group, LeaveGroup};
use liftbridge_types::{BrokerId, ConsumerId, GroupEpoch, GroupId, PartitionId, StreamId};
use parking_lot::Mutex;
use tokio::sync::watch;

/// How many times in a timeout the coordinator looks for silent members.
const LOOKS_PER_TIMEOUT: u32 = 10;
/// The shortest and the longest time between two looks.
const LOOK_INTERVAL_MIN: Duration = Duration::from_millis(10);
const LOOK_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// The state of the groups that this broker coordinates. It has no clock: `now` is counted from any fixed moment.
#[derive(Debug)]
pub(crate) struct MemberSessions {
    me: BrokerId,
    interval: Duration,
    liveness: Mutex<Liveness>,
    unread: Mutex<BTreeMap<GroupId, LeftOut>>,
    /// Whether this broker coordinates any group.
    pub(crate) is_needed: watch::Sender<bool>,
}

/// Partitions that their members do not read. They are left out of the next answer to the member.
#[derive(Debug, Default)]
struct LeftOut {
    /// The epoch of the group in which the partitions are not read. In a new epoch, members begin to read all their
    /// partitions anew.
    epoch: GroupEpoch,
    partitions: BTreeSet<(StreamId, PartitionId)>,
}

impl MemberSessions {
    /// The coordinator of a broker without groups. Consumers may be silent for `consumer_timeout`.
    pub(crate) fn new(me: BrokerId, consumer_timeout: Duration) -> Self {
        let interval = (consumer_timeout / LOOKS_PER_TIMEOUT).clamp(LOOK_INTERVAL_MIN, LOOK_INTERVAL_MAX);
        let liveness = Mutex::new(Liveness::new(consumer_timeout));
        Self { me, interval, liveness, unread: Mutex::default(), is_needed: watch::Sender::new(false) }
    }

    /// Applies a change of a group. The group may also be deleted.
    pub(crate) fn follow(&self, now: Duration, id: &GroupId, state: &ClusterState) {
        let mut liveness = self.liveness.lock();
        match state.groups().get(id.as_str()).filter(|group| self.coordinates(group)) {
            Some(group) => liveness.follow(now, group),
            None => {
                liveness.forget(id);
                self.unread.lock().remove(id);
            }
        }
        self.tell_whether_needed(&liveness);
    }

    /// Applies changes of any groups.
    pub(crate) fn follow_all(&self, now: Duration, state: &ClusterState) {
        let mut liveness = self.liveness.lock();
        let is_kept = |id: &GroupId| state.groups().get(id.as_str()).is_some_and(|group| self.coordinates(group));
        liveness.retain(is_kept);
        self.unread.lock().retain(|id, _| is_kept(id));
        for group in state.groups().iter().filter(|group| self.coordinates(group)) {
            liveness.follow(now, group);
        }
        self.tell_whether_needed(&liveness);
    }

    /// Tells a member which partitions to read, if this broker coordinates its group and both know the same epoch
    /// of it. `is_lapsed` = this broker has not heard from the controller for too long, so another one may be the
    /// coordinator.
    ///
    /// # Errors
    /// See [`FetchAssignmentsError`].
    pub(crate) fn answer(
        &self,
        now: Duration,
        state: &ClusterState,
        is_lapsed: bool,
        FetchAssignments { group: id, consumer, epoch, joined_at, .. }: &FetchAssignments,
    ) -> Result<GroupAssignment, FetchAssignmentsError> {
        let group = state.groups().get(id.as_str()).ok_or(FetchAssignmentsError::GroupNotFound)?;
        let member = group.members.get(consumer);
        if member.zip(*joined_at).is_some_and(|(member, joined_at)| member.joined_at > joined_at) {
            return Err(FetchAssignmentsError::NotInGroup);
        }
        // The request is a sign of life even if it is refused. In a group that changes faster than its members ask,
        // no member ever knows the current epoch.
        self.liveness.lock().hear(now, id, consumer);
        if !self.coordinates(group) || is_lapsed {
            return Err(FetchAssignmentsError::NotCoordinator);
        }
        if group.epoch != *epoch {
            return Err(FetchAssignmentsError::OtherEpoch);
        }
        if member.is_none() {
            return Err(FetchAssignmentsError::NotInGroup);
        }
        let mut partitions = Vec::new();
        let mut unread = self.unread.lock();
        let mut left_out = unread.get_mut(id).filter(|left_out| left_out.epoch == *epoch);
        for (name, mut assigned) in group.assignment.of(consumer) {
            if let Some((left_out, stream)) = left_out.as_mut().zip(state.streams().get(name.as_str())) {
                assigned.retain(|partition| !left_out.partitions.remove(&(stream.id, *partition)));
            }
            if !assigned.is_empty() {
                partitions.push((name.clone(), assigned));
            }
        }
        Ok(GroupAssignment { epoch: *epoch, partitions })
    }

    /// Notes partitions that are not read by the members they are assigned to. Each is left out of one answer, so
    /// that the member gives it up and then begins to read it anew.
    pub(crate) fn hear_of_unread(&self, UnreadPartitions { group, partitions }: UnreadPartitions) {
        let Some(epoch) = self.liveness.lock().epoch_of(&group) else { return };
        let mut unread = self.unread.lock();
        let left_out = unread.entry(group).or_default();
        if left_out.epoch != epoch {
            *left_out = LeftOut { epoch, partitions: BTreeSet::new() };
        }
        left_out.partitions.extend(partitions);
    }

    /// The commands that remove members which were silent for too long. Call it every [`interval`](Self::interval)
    /// while this broker coordinates groups.
    pub(crate) fn silent(&self, now: Duration, state: &ClusterState) -> Vec<LeaveGroup> {
        let mut liveness = self.liveness.lock();
        if state.brokers().iter().any(|(_, broker)| broker.fenced) {
            liveness.miss_server(now);
        }
        let unread = self.unread.lock();
        let silent = liveness.silent(now, self.interval, |group, consumer| {
            let group = state.groups().get(group.as_str());
            group.is_some_and(|group| reads(state, group, consumer, unread.get(&group.id)))
        });
        let leaving =
            |Silent { group, consumer, epoch }| LeaveGroup { group, consumer, silent_at: Some(epoch), joined_at: None };
        silent.into_iter().map(leaving).collect()
    }

    /// How often to look for silent members.
    pub(crate) fn interval(&self) -> Duration {
        self.interval
    }

    fn coordinates(&self, group: &Group) -> bool {
        group.coordinator.as_ref() == Some(&self.me)
    }

    fn tell_whether_needed(&self, liveness: &Liveness) {
        let is_needed = !liveness.is_idle();
        self.is_needed.send_if_modified(|known| std::mem::replace(known, is_needed) != is_needed);
    }
}

/// Whether a member reads any of its partitions, as far as the leaders of the partitions have reported.
fn reads(state: &ClusterState, group: &Group, consumer: &ConsumerId, left_out: Option<&LeftOut>) -> bool {
    let left_out = left_out.filter(|left_out| left_out.epoch == group.epoch);
    group.assignment.of(consumer).any(|(name, partitions)| {
        let stream = state.streams().get(name.as_str()).map(|stream| stream.id);
        partitions.into_iter().any(|partition| {
            stream.is_some_and(|id| left_out.is_none_or(|left_out| !left_out.partitions.contains(&(id, partition))))
        })
    })
}
