//! This broker's replica of a partition: an open log, and the role that the broker has in it.
//!
//! When a role begins, everything in the log is on the medium. So what the replica reports about its log holds
//! after a crash. When a leadership ends, publishers get an answer for messages that were accepted and not
//! committed: this broker cannot know any more whether those stay.

use std::time::Duration;

use liftbridge_commitlog::{AppendError, CommitLog, Shortage};
use liftbridge_replication::{
    BrokerLife, Event, Follower, FollowerEvent, History, Leader, LeaderOptions, LogState, Role,
};
use liftbridge_types::{Damage, LeaderEpoch, Offset};

use crate::context::PartitionContext;
use crate::errors::PublishError;
use crate::replica::following::Following;
use crate::replica::leading::Leading;
use crate::state::{LogFailed, OpenLog, PartitionMetadata, stable_end};

/// An open log and this broker's role in it.
#[derive(Debug)]
pub(crate) struct Replica {
    pub(crate) open: OpenLog,
    pub(crate) role: RoleHere,
}

/// The role of this broker in a partition.
#[derive(Debug)]
pub(crate) enum RoleHere {
    /// It accepts publishes and brings the other replicas up to date.
    Leading(Box<Leader>),
    /// It does as the leader says.
    Following(Box<Follower>),
    /// It keeps its log as it is.
    Waiting {
        /// The high watermark, as far as this replica knows.
        high_watermark: Offset,
    },
}

impl RoleHere {
    /// Creates the role that the metadata log gives. Everything in the log must be on the medium, except for the
    /// `damaged` records. `full` says that there is no room for more.
    pub(crate) fn new(
        context: &PartitionContext,
        metadata: &PartitionMetadata,
        log: &CommitLog,
        damaged: &Damage,
        high_watermark: Offset,
        full: bool,
    ) -> Self {
        let state = LogState {
            high_watermark,
            durable_end: stable_end(log),
            history: History::new(log.leader_epochs(), log.log_start(), log.log_end()),
            damaged: damaged.clone(),
        };
        let me = metadata.life_of(&context.broker_id);
        match metadata.role_of(&context.broker_id) {
            Role::Waiting => Self::Waiting { high_watermark: high_watermark.min(log.log_end()) },
            Role::Leader => {
                let assignment = metadata.assignment_as_set();
                let limits = &context.server.limits;
                let options = LeaderOptions {
                    readonly: metadata.readonly,
                    lag_max: limits.replica_lag_max,
                    window_bytes: limits.replica_window_bytes,
                    may_be_set_back: metadata.incarnation.is_some_and(|life| life.get() > context.stream_id.get()),
                    archived_end: context.published_state.archived_end(),
                };
                let elapsed = context.server.clock.elapsed();
                Self::Leading(Box::new(Leader::new(me, assignment, state, options, elapsed)))
            }
            Role::Follower { leader } => {
                let mut effects = Vec::new();
                let leader_epoch = metadata.assignment.leader_epoch;
                let trimmed_to = metadata.assignment.trimmed_to;
                let follower = Follower::new(me, leader, leader_epoch, state, trimmed_to, full, &mut effects)
                    .after_unclean_election(metadata.assignment.unclean_epoch);
                // At first, a follower only reports where its log ends.
                context.send_messages(effects);
                Self::Following(Box::new(follower))
            }
        }
    }

    /// The high watermark, as far as this replica knows.
    pub(crate) fn high_watermark(&self) -> Offset {
        match self {
            Self::Leading(leader) => leader.high_watermark(),
            Self::Following(follower) => follower.high_watermark(),
            Self::Waiting { high_watermark } => *high_watermark,
        }
    }

    /// Whether this broker leads.
    pub(crate) fn leads(&self) -> bool {
        matches!(self, Self::Leading(_))
    }

    /// Since when an in-sync follower of this leader is behind; `None` = none is, or this broker does not lead.
    pub(crate) fn behind_since(&self) -> Option<Duration> {
        match self {
            Self::Leading(leader) => leader.behind_since(),
            Self::Following(_) | Self::Waiting { .. } => None,
        }
    }

    /// The epoch of the leadership that the role belongs to.
    pub(crate) fn leader_epoch(&self) -> Option<LeaderEpoch> {
        match self {
            Self::Leading(leader) => Some(leader.leader_epoch()),
            Self::Following(follower) => Some(follower.leader_epoch()),
            Self::Waiting { .. } => None,
        }
    }
}

impl Replica {
    /// This replica as a leader; `None` if it does not lead.
    pub(crate) fn leading(&mut self) -> Option<Leading<'_>> {
        let Self { open, role: RoleHere::Leading(leader) } = self else { return None };
        Some(Leading { leader, open })
    }

    /// This replica as a follower; `None` if it does not follow.
    pub(crate) fn following(&mut self) -> Option<Following<'_>> {
        let Self { open, role: RoleHere::Following(follower) } = self else { return None };
        Some(Following { follower, open })
    }

    /// Gives the leader, if this broker leads, an event that belongs to no cycle of publishes.
    pub(crate) fn step_leader(&mut self, event: Event) {
        if let Some(mut leading) = self.leading() {
            leading.step_alone(event, None);
        }
    }

    /// Tells the leader or the follower how far the log is durable, and carries out what follows.
    ///
    /// # Errors
    /// When the log cannot be written any more, or must not be.
    pub(crate) fn report_durable(&mut self) -> Result<(), LogFailed> {
        if let Some(mut leading) = self.leading() {
            leading.report_durable();
        }
        self.following().map_or(Ok(()), |mut following| following.report_durable())
    }

    /// What a failed sync means for this replica.
    pub(crate) fn sync_failure(&self, error: AppendError) -> LogFailed {
        if self.role.leads() { error.to_string().into() } else { LogFailed::of(error) }
    }

    /// Ends this broker's leadership, if it leads. Publishers that still wait get `cause` as their answer. Their
    /// messages are in the log and may stay there.
    pub(crate) fn resign(&mut self, cause: &PublishError) {
        if let Some(mut leading) = self.leading() {
            leading.step_alone(Event::Resigned, Some(cause));
        }
        self.open.waiting_for_room.refuse_all();
    }

    /// Hands this replica's role on: a leader asks for another one, and a follower tells its leader not to wait for
    /// it.
    pub(crate) fn hand_on(&mut self) {
        if let Some(leading) = self.leading() {
            leading.request_another_leader(true);
        } else if let Some(mut following) = self.following() {
            following.report(FollowerEvent::Damaged { damaged: &Damage::default() });
        }
    }

    /// Tells a leader which of these replicas it can reach. Otherwise it hears of a link only when that opens or
    /// closes.
    pub(crate) fn tell_links<'a>(&mut self, lives: impl Iterator<Item = &'a BrokerLife>) {
        for life in lives {
            if self.open.context.server.links.is_linked(&life.id) {
                self.step_leader(Event::Link { to: life.id.clone(), up: true });
            }
        }
    }

    /// Reports known damage where it can be repaired: a follower tells its leader, and a leader looks for a
    /// healthier replica.
    pub(crate) fn report_damage(&mut self) {
        if let Some(mut leading) = self.leading() {
            leading.handle_damage();
        } else if let Some(mut following) = self.following()
            && !following.open.damaged.is_empty()
        {
            following.report_damage();
        }
    }

    /// Has a follower without room tell its leader before it is sent any records. Returns whether that was
    /// necessary.
    pub(crate) fn expect_no_room(&mut self) -> bool {
        let Some(mut following) = self.following() else { return false };
        if following.open.shortage().is_some() {
            return false;
        }
        following.open.expect_shortage(Shortage::Space);
        following.report(FollowerEvent::Full);
        true
    }

    /// Notes that there is room again, and tells the leader.
    pub(crate) fn look_for_room(&mut self) {
        // Whether there are file descriptors shows only when one is needed.
        let is_over = match self.open.shortage() {
            None => false,
            Some(Shortage::Files) => true,
            Some(Shortage::Space) => self.open.context.server.has_room(),
        };
        if !is_over {
            return;
        }
        self.open.on_room();
        if let Some(mut following) = self.following() {
            following.report(FollowerEvent::DiskHasRoom);
        }
    }

    /// Removes the files that the log has released, and notes where the log starts now.
    pub(crate) fn follow_log_start(&mut self) {
        self.note_log_start();
        self.open.remove_released();
    }

    /// Tells the leader or follower where the log starts, so that it does not refer to removed records.
    fn note_log_start(&mut self) {
        let start = self.open.log.log_start();
        let was_damaged = !self.open.damaged.is_empty();
        self.open.damaged.trim(start);
        self.open.show_damage();
        let is_whole_again = was_damaged && self.open.damaged.is_empty();
        if let Some(mut leading) = self.leading() {
            leading.step_alone(Event::Trimmed { start }, None);
        } else if let Some(mut following) = self.following() {
            following.report(FollowerEvent::Trimmed { start });
            if is_whole_again {
                following.report_repaired();
            }
        }
    }

    /// Closes the files so that the next open has nothing to recover. If this fails after the sync, the next open
    /// only takes longer.
    pub(crate) fn close_cleanly(&mut self) {
        let high_watermark = self.role.high_watermark();
        if let Err(error) = self.open.log.park(high_watermark).and_then(|()| self.open.rest(high_watermark)) {
            let route = &self.open.context.route;
            tracing::warn!(stream = %route.stream, partition = %route.partition, %error,
                "could not close the log cleanly: it will be recovered when it is opened again");
            self.open.sync_or_doubt();
        }
    }

    /// Where this broker's leadership of `epoch` began. `None` if it does not lead, if it has heard of a later
    /// leadership, or if it still compares its log with those of other replicas. Readers would otherwise be told that
    /// the records missing here are gone. `found_end` is where the log ended when this process first opened it.
    pub(crate) fn leading_from(&self, epoch: LeaderEpoch, found_end: Option<Offset>) -> Option<Offset> {
        self.leads_for_certain().then(|| led_from(&self.open.log, epoch, found_end))
    }

    pub(crate) fn leads_for_certain(&self) -> bool {
        self.open.failure.is_none()
            && matches!(&self.role, RoleHere::Leading(leader) if !leader.is_comparing() && !leader.is_superseded())
    }
}

/// Where the log ended when the leadership of this epoch began, which may have been before a pause. The leadership
/// of a sole replica goes on over a restart, with the records that survived. For readers that have seen more than
/// these, it begins where the surviving records end.
fn led_from(log: &CommitLog, epoch: LeaderEpoch, found_end: Option<Offset>) -> Offset {
    let newest = log.leader_epochs().last().copied().filter(|(written_in, _)| *written_in == epoch);
    newest.map_or_else(|| log.log_end(), |(_, start)| start.max(found_end.unwrap_or(start)).min(log.log_end()))
}
