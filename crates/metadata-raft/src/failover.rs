//! Elects leaders and sets the in-sync replicas when brokers come and go. All functions are pure: they decide about
//! one partition from the committed metadata only.
//!
//! - Only a replica that has every committed record and sends heartbeats is elected: an in-sync replica, or else an
//!   eligible one.
//! - An *eligible* replica left the in-sync replicas at a time when nothing could be committed without it any more:
//!   too few replicas were in sync to commit, or the partition had no leader (eligible leader replicas, Kafka
//!   KIP-966). Once a leader has enough in-sync replicas again, the eligible ones lose this status, because records
//!   are committed without them.
//! - The last in-sync replica stays in sync even when its broker is gone.
//! - A broker that comes back without its log has no records that the others lack. If it was the last in-sync
//!   replica, no replica is in sync any more. Then only an unclean election, which gives up records, finds a leader.
//! - A leader that reports lost records is neither in sync nor eligible any more. It knows best what is missing, so it
//!   is asked to compare its log again whenever another replica returns.
//!
//! Worked example: a partition has three replicas, 1, 2 and 3, and two must be in sync. All three lose power. Broker
//! 1 restarts first and leaves the in-sync replicas, so 2 and 3 remain. Then broker 2 restarts and leaves them, too.
//! Now only 3 is in sync, and 2 is eligible. If 3 comes back empty or never, 2 is elected, and it has every committed
//! record. If only the last in-sync replica could lead, one lost disk would destroy what two other replicas still
//! hold.

use std::sync::Arc;

use liftbridge_types::{BrokerId, SettingOverrides, minimum_in_sync};

use crate::state::{Brokers, Loss, Partition};

/// The role of each replica of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReplicaRoles {
    pub(crate) leader: Option<BrokerId>,
    pub(crate) replicas: Arc<[BrokerId]>,
    pub(crate) isr: Arc<[BrokerId]>,
    pub(crate) eligible: Arc<[BrokerId]>,
    pub(crate) leaving: Arc<[BrokerId]>,
    /// See [`Partition::majority_of`].
    pub(crate) majority_of: usize,
    /// Whether a new leader epoch begins, even if the leader stays.
    pub(crate) begins_epoch: bool,
    /// Whether the new leader is told that it was elected although it may lack committed records.
    pub(crate) is_unclean: bool,
    /// See [`Partition::loss`].
    pub(crate) loss: Option<Arc<Loss>>,
}

impl ReplicaRoles {
    /// The current roles.
    pub(crate) fn of(partition: &Partition) -> Self {
        Self {
            leader: partition.leader.clone(),
            replicas: partition.replicas.clone(),
            isr: partition.isr.clone(),
            eligible: partition.eligible.clone(),
            leaving: partition.leaving.clone(),
            majority_of: partition.majority_of,
            begins_epoch: false,
            is_unclean: false,
            loss: partition.loss.clone(),
        }
    }

    /// Places the replicas on `wanted`. The first of them is the preferred leader. Other replicas that have every
    /// committed record leave once the wanted ones are in sync. The rest leave at once, unless the partition has no
    /// leader or waits for lost records: then their records may be all that is left.
    pub(crate) fn kept_by(mut self, wanted: &[BrokerId]) -> Self {
        let has_all = |id: &BrokerId| self.isr.contains(id) || self.eligible.contains(id);
        let is_waiting = self.leader.is_none() || self.loss.is_some();
        let is_needed = |id: &&BrokerId| !wanted.contains(id) && (has_all(id) || is_waiting);
        self.leaving = self.replicas.iter().filter(is_needed).cloned().collect();
        self.replicas = wanted.iter().chain(self.leaving.iter()).cloned().collect();
        let in_sync = self.isr.clone();
        self.with_in_sync(|id| in_sync.contains(id))
    }

    /// The replicas that remain after the leaving ones are gone.
    pub(crate) fn staying(&self) -> Vec<BrokerId> {
        self.replicas.iter().filter(|id| !self.leaving.contains(id)).cloned().collect()
    }

    /// Removes the leaving replicas once the partition can do without them: all staying replicas are in sync and one
    /// of them leads. If no staying replica exists any more, or records are lost, the leaving ones stay.
    fn without_leavers(mut self) -> Self {
        if self.leaving.is_empty() {
            return self;
        }
        let staying = self.staying();
        if staying.is_empty() {
            self.leaving = Arc::default();
        }
        let is_led = self.leader.as_ref().is_some_and(|leader| staying.contains(leader));
        if !self.leaving.is_empty() && is_led && self.loss.is_none() && staying.iter().all(|id| self.isr.contains(id)) {
            (self.replicas, self.leaving, self.eligible) = (staying.into(), Arc::default(), Arc::default());
            self.isr = self.replicas.clone();
        }
        self
    }

    /// Sets the in-sync replicas, in the order of the partition's replicas. Replicas that were in sync before become
    /// eligible.
    pub(crate) fn with_in_sync(mut self, is_in_sync: impl Fn(&BrokerId) -> bool) -> Self {
        let had_all = |id: &BrokerId| self.isr.contains(id) || self.eligible.contains(id);
        let eligible = self.replicas.iter().filter(|id| had_all(id) && !is_in_sync(id)).cloned().collect();
        self.isr = self.replicas.iter().filter(|id| is_in_sync(id)).cloned().collect();
        self.eligible = eligible;
        self
    }

    /// Records that `gone` no longer has every committed record.
    pub(crate) fn lose(mut self, gone: &BrokerId) -> Self {
        self.isr = all_but(&self.isr, gone);
        self.eligible = all_but(&self.eligible, gone);
        self
    }

    /// The replicas that have every committed record. One with a loss is in sync only in name, while it compares.
    pub(crate) fn complete(&self) -> impl Iterator<Item = &BrokerId> {
        let has_no_loss = |id: &&BrokerId| self.loss.as_ref().is_none_or(|loss| loss.replica != **id);
        self.isr.iter().chain(self.eligible.iter()).filter(has_no_loss)
    }

    /// Whether `id` may have committed records that no other replica has.
    pub(crate) fn may_have_only_copy(&self, id: &BrokerId) -> bool {
        let is_awaited = self.loss.as_ref().is_some_and(|loss| loss.replica != *id) && self.replicas.contains(id);
        self.complete().all(|complete| complete == id) && (is_awaited || self.complete().next().is_some())
    }

    /// The wait goes on while the replica with the loss leads only to compare logs. No follower joins it meanwhile.
    fn waits_for_lost_records(&self) -> bool {
        let Some(loss) = &self.loss else { return false };
        let compares = self.isr.len() == 1 && self.replicas.len() > 1 && !self.is_unclean;
        self.leader.as_ref().is_none_or(|leader| *leader == loss.replica && compares)
    }

    /// Completes a change of roles. If a leader has enough in-sync replicas, no other replica stays eligible. Leaving
    /// replicas go if they can.
    pub(crate) fn settled(mut self, overrides: &SettingOverrides, brokers: &Brokers) -> Self {
        if !self.waits_for_lost_records() {
            self.loss = None;
        }
        let mut settled = self.without_leavers();
        // New replicas have no records yet. They count towards the majority only once they have caught up.
        let staying = || settled.replicas.iter().filter(|id| !settled.leaving.contains(id));
        let (staying_count, arrived_count) =
            (staying().count(), staying().filter(|id| settled.isr.contains(id)).count());
        settled.majority_of = settled.majority_of.clamp(arrived_count.max(staying_count.min(1)), staying_count);
        let leader = settled.leader.as_ref().and_then(|leader| brokers.get(leader));
        let minimum = leader.map(|leader| {
            let configured = overrides.min_isr.or(brokers.in_sync_min_under(leader));
            minimum_in_sync(settled.majority_of, configured)
        });
        let can_commit = settled.loss.is_none() && minimum.is_some_and(|minimum| settled.isr.len() >= minimum);
        if can_commit && !settled.eligible.is_empty() {
            settled.eligible = Arc::default();
        }
        settled
    }
}

/// The roles after `gone` stopped sending heartbeats. It is already fenced.
pub(crate) fn without(partition: &Partition, gone: &BrokerId, brokers: &Brokers) -> ReplicaRoles {
    let mut roles = ReplicaRoles::of(partition);
    if roles.isr.len() > 1 && roles.isr.contains(gone) {
        let left = all_but(&roles.isr, gone);
        roles = roles.with_in_sync(|id| left.contains(id));
    }
    with_serving_leader(roles, brokers)
}

/// The roles after `lost` came back without its log. It has no records that the others lack, and the records that
/// only it had are lost. A partition's only replica keeps its role, because no better one will ever come.
pub(crate) fn without_log_of(partition: &Partition, lost: &BrokerId, brokers: &Brokers) -> ReplicaRoles {
    let mut roles = ReplicaRoles::of(partition);
    if roles.replicas.len() > 1 {
        roles = roles.lose(lost);
    }
    with_serving_leader(roles, brokers)
}

/// Chooses a leader that has every committed record and sends heartbeats, if there is one. The present leader stays
/// if it qualifies. Otherwise the in-sync replicas are considered, then the eligible ones. The replica whose broker
/// leads the fewest partitions wins, and the earlier one in the list if they are equal.
pub(crate) fn with_serving_leader(mut roles: ReplicaRoles, brokers: &Brokers) -> ReplicaRoles {
    let can_lead = |id: &&BrokerId| roles.isr.contains(*id) && brokers.is_serving(id);
    if roles.leader.as_ref().filter(can_lead).is_some() {
        return roles;
    }
    roles.leader = least_leading(roles.replicas.iter().filter(can_lead), brokers);
    if roles.leader.is_some() {
        return roles;
    }
    let eligible = roles.replicas.iter().filter(|id| roles.eligible.contains(id) && brokers.is_serving(id));
    match least_leading(eligible, brokers) {
        Some(leader) => ReplicaRoles { leader: Some(leader.clone()), ..roles.with_in_sync(|id| *id == leader) },
        None => roles,
    }
}

/// The replica that has reported a loss, if it can lead.
pub(crate) fn reporter_of_loss(roles: &ReplicaRoles, brokers: &Brokers) -> Option<BrokerId> {
    let reporter = &roles.loss.as_ref()?.replica;
    (brokers.is_serving(reporter) && roles.replicas.contains(reporter)).then(|| reporter.clone())
}

/// Lets the replica that has reported a loss compare its log with that of `returned`, if no other replica can lead. It
/// serves no client meanwhile, and reports the loss again if `returned` lacks the records too.
pub(crate) fn with_comparing_leader(roles: ReplicaRoles, returned: &BrokerId, brokers: &Brokers) -> ReplicaRoles {
    let is_due = roles.leader.is_none() && roles.replicas.contains(returned);
    match reporter_of_loss(&roles, brokers).filter(|_| is_due) {
        Some(leader) => ReplicaRoles { leader: Some(leader.clone()), ..roles.with_in_sync(|id| *id == leader) },
        None => roles,
    }
}

/// Makes `leader` the leader though it may lack committed records. Records that only other replicas have are given
/// up.
pub(crate) fn led_uncleanly(roles: ReplicaRoles, leader: BrokerId) -> ReplicaRoles {
    ReplicaRoles { isr: [leader.clone()].into(), eligible: Arc::default(), leader: Some(leader), ..roles }
}

/// Chooses a leader that may lack committed records: `wanted`, or any replica that sends heartbeats.
pub(crate) fn unclean_leader(replicas: &[BrokerId], wanted: Option<&BrokerId>, brokers: &Brokers) -> Option<BrokerId> {
    let candidates = replicas.iter().filter(|id| wanted.is_none_or(|wanted| wanted == *id));
    least_leading(candidates.filter(|id| brokers.is_serving(id)), brokers)
}

/// The list without one broker.
pub(crate) fn all_but(brokers: &Arc<[BrokerId]>, without: &BrokerId) -> Arc<[BrokerId]> {
    match brokers.contains(without) {
        true => brokers.iter().filter(|id| *id != without).cloned().collect(),
        false => brokers.clone(),
    }
}

fn least_leading<'a>(candidates: impl Iterator<Item = &'a BrokerId>, brokers: &Brokers) -> Option<BrokerId> {
    candidates.min_by_key(|id| (brokers.is_spared(id), brokers.led_by(id))).cloned()
}
