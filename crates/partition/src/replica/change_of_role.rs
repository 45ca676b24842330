//! Applies a new assignment from the metadata log. Every change of this broker's role is in this file.

use liftbridge_commitlog::Shortage;
use liftbridge_replication::{Assignment, BrokerLife, Event, Role};
use liftbridge_types::BrokerIncarnation;

use crate::errors::PublishError;
use crate::housekeeping::begin_at;
use crate::replica::role::{Replica, RoleHere};
use crate::state::{Core, OpenLog, State, joined};
use crate::turn::Turn;
use crate::write::CommitTimes;

impl Turn<'_> {
    /// Applies a newer version of the partition from the metadata log, or the incarnation that this broker was
    /// given.
    pub(crate) fn apply_assignment(&mut self, assignment: Assignment, incarnation: Option<BrokerIncarnation>) {
        let context = self.context;
        let broker = &context.broker_id;
        if assignment.epoch < self.core.metadata.assignment.epoch {
            return;
        }
        self.context.published_state.show_replicated(assignment.replicas.len() > 1);
        let before = std::mem::replace(&mut self.core.metadata.assignment, assignment);
        self.core.metadata.assignment.trimmed_to = self.core.metadata.assignment.trimmed_to.max(before.trimmed_to);
        self.core.metadata.incarnation = incarnation.or(self.core.metadata.incarnation);
        if self.follow_replica_set() {
            return;
        }
        let has_stayed = joined(&before, broker) == joined(&self.core.metadata.assignment, broker);
        self.context.published_state.show_tombstones_end(self.core.metadata.assignment.tombstones_end);
        let has_end_fallen = self.core.metadata.assignment.tombstones_end < before.tombstones_end;
        // A leader has either gone on with its own log, or has given way to a replica with a longer one.
        let has_led = before.leader.as_ref() == Some(broker);
        if !has_stayed || (has_end_fallen || has_led) && self.core.has_missed_tombstones {
            self.look_for_missed_tombstones();
        }
        if self.gives_up_stale_log() {
            return;
        }
        if before.tombstones_end < self.core.metadata.assignment.tombstones_end {
            self.plan_cleaning();
        }
        let role = self.core.metadata.role_of(broker);
        self.open_under_another();
        self.hand_on_again();
        let reaches_start = before.trimmed_to == self.core.metadata.assignment.trimmed_to || self.trim();
        let assigned = Event::Assigned(Box::new(self.core.metadata.assignment_as_set()));
        let Core { state: State::Open(replica), metadata, .. } = &mut *self.core else { return };
        let assignment = &metadata.assignment;
        let goes_on = reaches_start
            && has_stayed
            && replica.role.leader_epoch() == Some(assignment.leader_epoch)
            && replica.role.leads() == (role == Role::Leader);
        if goes_on {
            replica.step_leader(Event::Impaired(context.server.impairments()));
            replica.step_leader(assigned);
            let is_new = |life: &&BrokerLife| before.replicas.iter().all(|known| known.id != life.id);
            replica.tell_links(assignment.replicas.iter().filter(is_new));
            self.plan_tick();
        } else {
            self.change_role();
        }
    }

    /// Ends the present role and begins the one that the metadata log gives.
    fn change_role(&mut self) {
        let follows = matches!(self.core.metadata.role_of(&self.context.broker_id), Role::Follower { .. });
        let State::Open(replica) = &mut self.core.state else { return };
        replica.resign(&PublishError::LeadershipMoved);
        let high_watermark = replica.role.high_watermark();
        replica.role = RoleHere::Waiting { high_watermark };
        // Another leader may commit these batches. Their times would include the time in which this broker did not
        // lead.
        replica.open.commit_times = CommitTimes::default();
        self.context.published_state.show_leading(None);
        if replica.open.has_unsynced()
            && let Err(error) = replica.open.sync()
        {
            return self.become_offline(error.to_string());
        }
        replica.open.log.restore_claims();
        let OpenLog { log, producers, damaged, .. } = &mut replica.open;
        let start = self.core.metadata.start_min(self.context, log.log_end());
        if let Err(error) = begin_at(log, (producers, damaged), start) {
            return self.become_offline(error.to_string());
        }
        self.context.published_state.show_log_end(replica.open.log.log_end());
        replica.follow_log_start();
        if follows && !self.context.server.has_room() {
            replica.open.expect_shortage(Shortage::Space);
        }
        let State::Open(replica) = &self.core.state else { return };
        let high_watermark = high_watermark.max(replica.open.log.high_watermark());
        let OpenLog { log, damaged, .. } = &replica.open;
        let is_full = replica.open.shortage().is_some();
        let role = RoleHere::new(self.context, &self.core.metadata, log, damaged, high_watermark, is_full);
        if let State::Open(replica) = &mut self.core.state {
            replica.role = role;
        }
        self.enter_role();
    }

    /// Shows that this broker leads for as long as it is certain that it should.
    pub(crate) fn show_certainty(&self, replica: &Replica) {
        if self.context.published_state.leads() != replica.leads_for_certain() {
            let from = replica.leading_from(self.core.metadata.assignment.leader_epoch, self.core.found_end);
            self.context.published_state.show_leading(from);
        }
    }

    /// Shows the role that has just begun, and sends its first messages.
    pub(crate) fn enter_role(&mut self) {
        self.begin_idling();
        let State::Open(replica) = &mut self.core.state else { return };
        let leads = replica.role.leads();
        self.context.published_state.show_committed(&mut replica.open.log, replica.role.high_watermark());
        let assignment = &self.core.metadata.assignment;
        self.context.published_state.show_leading(replica.leading_from(assignment.leader_epoch, self.core.found_end));
        self.context.joins.lock().clear();
        replica.step_leader(Event::Began);
        if assignment.replicas.len() == 1 {
            return;
        }
        // The broker logs one summary for all partitions of a metadata entry.
        tracing::debug!(stream = %self.context.route.stream, partition = %self.context.route.partition, leads,
            leader = assignment.leader.as_ref().map(tracing::field::display),
            leader_epoch = %assignment.leader_epoch, "partition changes hands");
        if leads {
            if self.context.server.is_session_lapsed() {
                replica.step_leader(Event::Lapsed);
            }
            replica.tell_links(assignment.replicas.iter());
            replica.step_leader(Event::Impaired(self.context.server.impairments()));
        }
        replica.report_damage();
        self.plan_tick();
    }
}
