//! The offline state, in which a partition can store nothing. Another replica takes over its role, if one can. The
//! cause decides when the state ends:
//!
//! - The log cannot be written: when the server restarts.
//! - File descriptors or space were missing when the log was opened or cut: tried again every second until it
//!   works.
//! - The master key is missing: tried again when the keys were read again.
//! - The log has committed records that its leader lacks: it keeps them, and is opened again when another broker
//!   leads.
//! - The log has to be copied anew: when the cluster no longer counts on this replica, or has elected it.
//! - The log may have lost records that this replica has confirmed: when the server restarts, whatever the cause.

use liftbridge_replication::{Body, Message};
use liftbridge_types::Damage;

use crate::errors::PublishError;
use crate::replica::TROUBLE_RETRY;
use crate::state::failure::{LogFailed, Until};
use crate::state::partition_core::State;
use crate::state::status::RunState;
use crate::turn::{Duty, Turn};

impl Turn<'_> {
    /// Paused becomes offline until its files can be opened.
    pub(crate) fn open_later(&mut self, reason: String) {
        tracing::error!(stream = %self.context.route.stream, partition = %self.context.route.partition, %reason,
            "partition is offline until its files can be opened: trying again and again");
        self.context.published_state.show_closed(RunState::Offline { reason: reason.clone() }, false);
        self.core.state = State::Offline { reason, until: Until::Resources };
        if self.core.metadata.is_led_by(&self.context.broker_id) {
            self.context.request_another_leader(&self.core.metadata.assignment, true);
        }
        self.partition.remind(TROUBLE_RETRY, Duty::Tick);
    }

    /// Opens a partition again that was offline because it lacked `now_there`. It becomes open, or offline once
    /// more.
    pub(crate) fn maybe_open_again(&mut self, now_there: &Until) {
        if matches!(&self.core.state, State::Offline { until, .. } if until == now_there) {
            if *now_there == Until::Resources && !self.context.server.has_room() {
                return self.partition.remind(TROUBLE_RETRY, Duty::Tick);
            }
            self.end_offline();
        }
    }

    /// Opens a partition again that was offline because of its leader, once another broker leads or none does.
    /// A log that could not follow opens only to lead.
    pub(crate) fn open_under_another(&mut self) {
        let is_over = match &self.core.state {
            State::Offline { until: Until::AnotherLeads(than), .. } => !self.core.metadata.is_led_by(than),
            State::Offline { until: Until::NewLog, .. } => self.core.metadata.is_led_by(&self.context.broker_id),
            _ => false,
        };
        if is_over {
            self.end_offline();
        }
    }

    /// Offline becomes open, or paused if the partition is paused in the metadata log.
    fn end_offline(&mut self) {
        self.core.state = State::Paused;
        if self.core.metadata.is_paused {
            self.context.published_state.show_closed(RunState::Paused, false);
        } else {
            self.open_if_closed();
        }
    }

    /// Open becomes offline, for the reason given. Only this function logs the reason. Committed records can still
    /// be read.
    pub(crate) fn become_offline(&mut self, failure: impl Into<LogFailed>) {
        if matches!(self.core.state, State::Released | State::Deleted | State::Stopped) {
            return;
        }
        let LogFailed { reason, until } = failure.into();
        if until == Until::NewLog && self.may_begin_anew() {
            return self.begin_anew(&reason);
        }
        let end = match &until {
            Until::Restart => "the server restarts",
            Until::NewLog => "the cluster no longer counts on this replica",
            Until::Resources => "there is room for its files",
            Until::MasterKeys => "its master key is there",
            Until::AnotherLeads(_) => "another one leads",
        };
        tracing::error!(stream = %self.context.route.stream, partition = %self.context.route.partition, %reason,
            "partition is offline until {end}");
        self.context.server.metrics.partition_failures.increment(1);
        // Set the state first: then it holds even if a bug makes the rest panic.
        let before = std::mem::replace(&mut self.core.state, State::Offline { reason: reason.clone(), until });
        self.context.published_state.show_closed(RunState::Offline { reason: reason.clone() }, true);
        if let State::Open(mut replica) = before {
            replica.resign(&PublishError::WentOffline { reason });
            replica.hand_on();
            self.plan_retry();
            // This comes last, because a failing disk can take long.
            replica.open.sync_or_doubt();
        } else {
            self.hand_on_again();
            self.note_doubt_again();
        }
    }

    /// Notes a doubt about the log, if the disk has refused the note so far. Tries again until that works.
    pub(crate) fn note_doubt_again(&mut self) {
        let noted = self.context.server.known_logs.doubted().note_again(self.context.log_key());
        if noted.is_err() && self.core.schedule.tick_at.is_none() {
            self.plan_retry();
        }
    }

    /// Asks for another leader if this broker is offline but still leads according to the metadata log. It may have
    /// been offline since a start, or an earlier request was lost. Asks again until another broker leads.
    ///
    /// A follower that waits for a new log tells its leader that it cannot follow, until it is not counted on.
    pub(crate) fn hand_on_again(&mut self) {
        let metadata = &self.core.metadata;
        let own_id = &self.context.broker_id;
        let (State::Offline { until, .. }, Some(leader)) = (&self.core.state, &metadata.assignment.leader) else {
            return;
        };
        // A partition that only lacks resources has ticks of its own, which try to open it again.
        if *until == Until::Resources || self.core.schedule.tick_at.is_some() {
            return;
        }
        if leader == own_id {
            self.context.request_another_leader(&metadata.assignment, true);
        } else if *until == Until::NewLog {
            let incarnation = metadata.life_of(own_id).incarnation;
            let cannot_follow = Body::Damaged { incarnation, damaged: Damage::default() };
            self.context.send(leader, Message::new(metadata.assignment.leader_epoch, cannot_follow));
        } else {
            return;
        }
        self.plan_retry();
    }

    fn plan_retry(&mut self) {
        if self.core.metadata.is_replicated() {
            self.core.schedule.tick_at = Some(self.context.server.clock.elapsed().saturating_add(TROUBLE_RETRY));
            self.partition.remind(TROUBLE_RETRY, Duty::Tick);
        }
    }
}
