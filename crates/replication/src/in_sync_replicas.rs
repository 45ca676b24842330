//! The replicas of a partition as its leader sees them: the agreed in-sync set, the proposed sets, and the
//! progress of each follower.

use std::collections::BTreeSet;
use std::time::Duration;

use liftbridge_types::{BrokerId, BrokerIncarnation, Offset, PartitionEpoch};

use crate::assignment::{Assignment, BrokerLife};
use crate::follower_progress::FollowerProgress;
use crate::high_watermark::{DurableEnds, committed_end};

/// In-sync sets that the leader proposed and the controller may still agree to. All of them follow the same
/// version of the partition, so the controller agrees to one of them at most.
#[derive(Debug)]
pub(crate) struct Proposed {
    /// Every replica that is in any of the proposed sets.
    union: Vec<BrokerId>,
    /// The number of proposals that the controller has not refused.
    unanswered: u32,
    /// When to ask the controller again.
    pub(crate) retry_at: Duration,
}

/// The replicas of a partition as its leader sees them.
///
/// Invariant: within one leadership and one incarnation of a replica, its durable end never goes back. Reports
/// that arrive late change nothing.
#[derive(Debug)]
pub(crate) struct InSyncReplicas {
    me: BrokerLife,
    durable_end: Offset,
    assignment: Assignment,
    proposed: Option<Proposed>,
    followers: Vec<FollowerProgress>,
    /// The brokers that can be reached. The driver may report a connection before the broker becomes a replica.
    linked: BTreeSet<BrokerId>,
}

impl InSyncReplicas {
    /// The assigned replicas. Only the durable end of `me` is known yet.
    pub(crate) fn new(me: BrokerLife, assignment: Assignment, durable_end: Offset, elapsed: Duration) -> Self {
        let mut replicas =
            Self { me, durable_end, assignment, proposed: None, followers: Vec::new(), linked: BTreeSet::new() };
        replicas.adopt_followers(elapsed);
        replicas
    }

    /// The agreed state of the partition.
    pub(crate) fn assignment(&self) -> &Assignment {
        &self.assignment
    }

    /// This broker.
    pub(crate) fn me(&self) -> &BrokerLife {
        &self.me
    }

    /// The other replicas.
    pub(crate) fn followers(&self) -> &[FollowerProgress] {
        &self.followers
    }

    /// The other replicas.
    pub(crate) fn followers_mut(&mut self) -> &mut [FollowerProgress] {
        &mut self.followers
    }

    /// The follower with this id. `None` if the broker does not keep the partition.
    pub(crate) fn follower_mut(&mut self, id: &BrokerId) -> Option<&mut FollowerProgress> {
        self.followers.iter_mut().find(|follower| follower.id == *id)
    }

    /// The end of this replica's own records on stable storage.
    pub(crate) fn own_durable_end(&self) -> Offset {
        self.durable_end
    }

    /// The connection to a broker opened or closed. The broker need not be a replica of the partition.
    pub(crate) fn set_link(&mut self, to: &BrokerId, up: bool, log_end: Offset, elapsed: Duration) {
        if up {
            self.linked.insert(to.clone());
        } else {
            self.linked.remove(to);
        }
        if let Some(follower) = self.follower_mut(to) {
            follower.on_link(up, log_end, elapsed);
        }
    }

    /// This replica has every record before `end` on its own stable storage.
    pub(crate) fn report_own(&mut self, end: Offset) {
        self.durable_end = self.durable_end.max(end);
    }

    /// The controller agreed on a version of the partition within the same leadership. Returns whether the
    /// leader accepted it. A newer version makes every proposal against the earlier one invalid.
    pub(crate) fn agree(&mut self, assignment: Assignment, elapsed: Duration) -> bool {
        if assignment.epoch < self.assignment.epoch || assignment.leader_epoch != self.assignment.leader_epoch {
            return false;
        }
        if assignment.epoch > self.assignment.epoch {
            self.proposed = None;
        }
        self.assignment = assignment;
        self.adopt_followers(elapsed);
        true
    }

    /// The proposed sets that the controller may still agree to.
    pub(crate) fn proposed(&self) -> Option<&Proposed> {
        self.proposed.as_ref()
    }

    /// The leader asks the controller for this set.
    pub(crate) fn propose(&mut self, in_sync: &[BrokerLife], retry_at: Duration) {
        let proposed = self.proposed.get_or_insert(Proposed { union: Vec::new(), unanswered: 0, retry_at });
        proposed.unanswered = proposed.unanswered.saturating_add(1);
        proposed.retry_at = retry_at;
        for life in in_sync {
            if !proposed.union.contains(&life.id) {
                proposed.union.push(life.id.clone());
            }
        }
    }

    /// The controller has refused one of the proposed sets for good. It may still agree to others that it has
    /// not answered. The leader waits before it asks again, because the reason for the refusal may persist.
    pub(crate) fn refuse(&mut self, epoch: PartitionEpoch) {
        if epoch == self.assignment.epoch
            && let Some(proposed) = &mut self.proposed
        {
            proposed.unanswered = proposed.unanswered.saturating_sub(1);
            if proposed.unanswered == 0 {
                proposed.union.clear();
            }
        }
    }

    /// Every replica in a proposed set that the controller has not answered.
    pub(crate) fn proposed_ids(&self) -> &[BrokerId] {
        self.proposed.as_ref().map_or(&[][..], |proposed| &proposed.union)
    }

    /// Whether `id` is in a proposed set that the controller has not answered.
    pub(crate) fn is_proposed(&self, id: &BrokerId) -> bool {
        self.proposed_ids().contains(id)
    }

    /// The end of the records that every deciding replica has. `None` while one of them has not reported, or
    /// while they are too few.
    pub(crate) fn committed_end(&self) -> Option<Offset> {
        committed_end(&self.assignment.in_sync, self.proposed_ids(), self.assignment.minimum_to_commit(), self)
    }

    /// The incarnation in which `id` would become an in-sync replica: the one that its progress was reported
    /// in, or else the agreed one.
    pub(crate) fn life_of(&self, id: &BrokerId) -> BrokerLife {
        let registered = self.assignment.replicas.iter().find(|life| life.id == *id);
        let agreed = registered.map_or(BrokerIncarnation::default(), |life| life.incarnation);
        let heard = self.followers.iter().find(|follower| follower.id == *id).and_then(|found| found.incarnation());
        BrokerLife { id: id.clone(), incarnation: heard.unwrap_or(agreed) }
    }

    fn adopt_followers(&mut self, elapsed: Duration) {
        let mut known = std::mem::take(&mut self.followers);
        let others = self.assignment.replicas.iter().filter(|life| life.id != self.me.id);
        let joined =
            |id: &BrokerId| self.assignment.joined.iter().find(|life| life.id == *id).map(|life| life.incarnation);
        self.followers = others
            .map(|life| {
                let joined = joined(&life.id);
                let is_same = |known: &FollowerProgress| known.id == life.id && known.joined == joined;
                let mut follower = match known.iter().position(is_same) {
                    Some(index) => known.swap_remove(index),
                    None => FollowerProgress::new(life.id.clone(), joined, self.linked.contains(&life.id), elapsed),
                };
                follower.on_registered(life.incarnation, elapsed);
                follower
            })
            .collect();
    }
}

impl DurableEnds for InSyncReplicas {
    fn durable_end(&self, replica: &BrokerId) -> Option<Offset> {
        if *replica == self.me.id {
            return Some(self.durable_end);
        }
        self.followers.iter().find(|follower| follower.id == *replica).and_then(FollowerProgress::durable_end)
    }
}
