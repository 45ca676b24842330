//! When the leader asks the controller to change the set of in-sync replicas. The controller decides.
//!
//! - A replica that has lacked records for longer than the allowed lag leaves the set. Publishers under `ALL`
//!   then no longer wait for it.
//! - A replica joins the set once it has every record before the high watermark and before the offset at which
//!   this leadership began. The second condition is necessary because a new leader may know a lower high
//!   watermark than its predecessor had reached. Only the log end at which the new leader began is certain to
//!   lie above everything committed by then (Kafka, KAFKA-7128).
//! - A replica joins in the incarnation in which the leader heard from it. If its broker has restarted without
//!   its data since, the controller refuses the change (KIP-903).
//! - The leader does not ask for a replica whose broker is fenced, or whose disk hangs.
//! - A replica with a slow or hung disk, or behind a broken network link, leaves at once and stays out, as long as
//!   enough others are in sync.
//! - The request also names the replicas that reported damaged records, so that they do not count as eligible
//!   to lead.
//! - While the controller has not answered a change, both the old and the new set decide what is committed,
//!   because either may elect the next leader. If no answer comes, the leader asks again, perhaps for another
//!   set. All these requests follow the same version of the partition, so the controller agrees to one of them
//!   at most, and the next version settles which (KIP-497).

use std::time::Duration;

use liftbridge_types::{BrokerId, Timestamp};

use super::Leader;
use crate::assignment::{Assignment, BrokerLife};
use crate::effect::{Effect, InSyncChange};
use crate::impairment::{Impairment, Impairments};

/// How long the leader waits for the controller's answer before it asks again.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(1);
/// A slow disk still keeps a copy. So it stays in sync if the leader would have the only one, whatever the minimum is.
const COPIES_WITHOUT_SLOW_MIN: usize = 2;

impl Leader {
    pub(super) fn on_impaired(&mut self, impairments: Impairments, effects: &mut Vec<Effect>) {
        let before = std::mem::replace(&mut self.impairments, impairments);
        if before != self.impairments {
            self.maybe_propose_in_sync(effects);
        }
    }

    /// The controller has agreed on another version of the partition, within this leadership.
    pub(super) fn on_assigned(&mut self, now: Timestamp, assignment: Assignment, effects: &mut Vec<Effect>) {
        if !self.replicas.agree(assignment, self.elapsed) {
            return;
        }
        if self.replicas.followers().is_empty() {
            // No other replica is left that could lead, or that the log could be compared with.
            self.lapsed = false;
            if self.is_comparing() {
                self.go_on(effects);
            }
        }
        self.maybe_commit(now, effects);
        self.maybe_propose_in_sync(effects);
    }

    /// Asks for another in-sync set if the agreed one is not the right one, or if the controller has not
    /// answered the last request in time.
    pub(super) fn maybe_propose_in_sync(&mut self, effects: &mut Vec<Effect>) {
        if self.replicas.followers().is_empty() || !self.leading || !self.is_sure() {
            return;
        }
        let (in_sync, damaged) = (self.wanted_in_sync(), self.damaged());
        match self.replicas.proposed() {
            Some(proposed) if self.elapsed < proposed.retry_at => return,
            // The leader asks even if it wants the set that is already agreed: the request creates a new
            // version, and that makes every earlier request invalid.
            Some(_) => {}
            None if self.is_agreed(&in_sync, &damaged) => return,
            None => {}
        }
        self.replicas.propose(&in_sync, self.elapsed.saturating_add(PROPOSAL_TIMEOUT));
        let Assignment { leader_epoch, epoch, .. } = *self.replicas.assignment();
        effects.push(Effect::ProposeInSync(Box::new(InSyncChange { leader_epoch, epoch, in_sync, damaged })));
    }

    /// When the leader will have to ask for another set if no event happens. `None` if never.
    pub(super) fn propose_at(&self) -> Option<Duration> {
        if self.replicas.followers().is_empty() || !self.leading || !self.is_sure() {
            return None;
        }
        let retry_at = self.replicas.proposed().map(|proposed| proposed.retry_at);
        let assignment = self.replicas.assignment();
        let in_sync = self.replicas.followers().iter().filter(|follower| assignment.is_in_sync(&follower.id));
        let lagging_at = in_sync.filter_map(|follower| follower.lagging_at(self.log_end(), self.options.lag_max)).min();
        // The leader asks for nothing else while it waits for an answer.
        retry_at.or(lagging_at)
    }

    fn wanted_in_sync(&self) -> Vec<BrokerLife> {
        let assignment = self.replicas.assignment();
        let needed = self.high_watermark().max(self.began_at);
        let (log_end, now, lag_max) = (self.log_end(), self.elapsed, self.options.lag_max);
        let followers = self.replicas.followers().iter().filter(|follower| match assignment.is_in_sync(&follower.id) {
            true => !follower.is_lagging(log_end, now, lag_max),
            false => follower.is_eligible(needed) && self.may_join(&follower.id),
        });
        let me = self.replicas.me().clone();
        let mut wanted =
            std::iter::once(me).chain(followers.map(|follower| self.replicas.life_of(&follower.id))).collect();
        let minimum = assignment.minimum_for_all();
        self.leave_out(&mut wanted, Impairment::HungDisk, minimum);
        self.leave_out_unreachable(&mut wanted, minimum);
        // Commits wait for the leader's own disk in any case.
        if !self.impairments.contains_key(&self.replicas.me().id) {
            self.leave_out(&mut wanted, Impairment::SlowDisk, minimum.max(COPIES_WITHOUT_SLOW_MIN));
        }
        wanted
    }

    fn may_join(&self, id: &BrokerId) -> bool {
        !matches!(self.impairments.get(id), Some(Impairment::Fenced | Impairment::HungDisk))
    }

    /// Removes followers with this impairment while more than `minimum` replicas are left. Those that are in sync go
    /// last, so that two of them do not take turns.
    fn leave_out(&self, wanted: &mut Vec<BrokerLife>, impairment: Impairment, minimum: usize) {
        let has_it = |id: &BrokerId| self.impairments.get(id) == Some(&impairment) && *id != self.replicas.me().id;
        while wanted.len() > minimum {
            let impaired = wanted.iter().enumerate().filter(|(_, life)| has_it(&life.id));
            let first = impaired.min_by_key(|(_, life)| self.replicas.assignment().is_in_sync(&life.id));
            let Some((at, _)) = first else { return };
            wanted.remove(at);
        }
    }

    /// Removes all followers behind broken links, or none. A leader that needs one of them is about to give way, and
    /// its successor needs them in sync. So is one that would have the only copy, if there are two others.
    fn leave_out_unreachable(&self, wanted: &mut Vec<BrokerLife>, minimum: usize) {
        let is_reached = |life: &BrokerLife| self.impairments.get(&life.id) != Some(&Impairment::Unreachable);
        let needed = if wanted.len() > 2 { minimum.max(2) } else { minimum };
        if wanted.iter().filter(|life| is_reached(life)).count() >= needed {
            wanted.retain(is_reached);
        }
    }

    /// The followers that have damaged records.
    fn damaged(&self) -> Vec<BrokerId> {
        let damaged = self.replicas.followers().iter().filter(|follower| follower.is_damaged());
        damaged.map(|follower| follower.id.clone()).collect()
    }

    fn is_agreed(&self, in_sync: &[BrokerLife], damaged: &[BrokerId]) -> bool {
        let Assignment { in_sync: agreed, eligible, .. } = self.replicas.assignment();
        let is_same_set = agreed.len() == in_sync.len() && in_sync.iter().all(|life| agreed.contains(&life.id));
        is_same_set && !damaged.iter().any(|id| eligible.contains(id))
    }
}
