//! A replica gives up its log: because only other brokers keep the partition from now on, or because it has to copy the
//! leader's log anew. The files may have committed messages that the leader lacks, so they become a
//! [`KeptCopy`](crate::KeptCopy).

use liftbridge_commitlog::LogEnds;
use liftbridge_types::Damage;

use crate::errors::PublishError;
use crate::state::failure::{LogFailed, Until};
use crate::state::partition_core::State;
use crate::state::status::RunState;
use crate::turn::Turn;

const STALE_LOG: &str = "it may have messages that the leader has removed or given up";

impl Turn<'_> {
    /// Releases the partition's files if this broker is not among its replicas any more, and opens it if this broker
    /// is one again. Returns `true` if this broker does not keep the partition.
    pub(crate) fn follow_replica_set(&mut self) -> bool {
        let is_kept_here = self.core.metadata.assignment.replicas.iter().any(|life| life.id == self.context.broker_id);
        match (&self.core.state, is_kept_here) {
            (State::Deleted | State::Stopped, _) => {}
            (State::Released, true) => self.end_release(),
            (State::Released, false) | (_, true) => {}
            (_, false) => self.become_released(),
        }
        !is_kept_here
    }

    /// Notes whether this log ends before tombstones that the leader may have removed. It would keep their values for
    /// ever. That happens to a replica that was replaced while it was away, or whose files were set back. A new replica
    /// that restarts before it has caught up looks the same.
    pub(crate) fn look_for_missed_tombstones(&mut self) {
        let State::Open(replica) = &self.core.state else {
            // The next opening looks at the log.
            self.core.found_end = None;
            return;
        };
        let log = &replica.open.log;
        self.core.has_missed_tombstones =
            log.log_start() < log.log_end() && log.log_end() < self.core.metadata.assignment.tombstones_end;
    }

    /// Stops using a log that cannot follow its leader, and gives it up as soon as the cluster no longer counts on it.
    /// Returns whether it did either.
    pub(crate) fn gives_up_stale_log(&mut self) -> bool {
        // The log of a leader is the partition, whatever it has missed.
        let leader = self.core.metadata.assignment.leader.as_ref();
        let follows = leader.is_some_and(|leader| *leader != self.context.broker_id);
        match self.core.state {
            State::Open(_) if follows && self.core.has_missed_tombstones => {
                self.become_offline(LogFailed { reason: STALE_LOG.to_owned(), until: Until::NewLog });
            }
            State::Offline { until: Until::NewLog, .. } if self.may_begin_anew() => self.begin_anew(STALE_LOG),
            _ => return false,
        }
        true
    }

    /// Whether another replica leads, and the cluster counts on no record of this one.
    pub(crate) fn may_begin_anew(&self) -> bool {
        let assignment = &self.core.metadata.assignment;
        assignment.leader.is_some() && !assignment.has_all(&self.context.broker_id)
    }

    /// Releases the files, and goes on with an empty log.
    pub(crate) fn begin_anew(&mut self, reason: &str) {
        tracing::warn!(stream = %self.context.route.stream, partition = %self.context.route.partition,
            "this replica copies the leader's log anew, because {reason}");
        self.close_for_good();
        let released = self.context.release_files();
        self.go_on_without_files(released);
    }

    /// Deletes a log that is offline because it has committed messages that the leader lacks, and goes on with an empty
    /// one. Returns whether there was such a log.
    pub(crate) fn discard_diverged_log(&mut self) -> bool {
        if !matches!(self.core.state, State::Offline { until: Until::AnotherLeads(_), .. }) || !self.may_begin_anew() {
            return false;
        }
        self.close_for_good();
        let removed = self.context.remove_files();
        let is_removed = removed.is_ok();
        self.go_on_without_files(removed);
        is_removed
    }

    fn go_on_without_files(&mut self, outcome: std::io::Result<()>) {
        match outcome {
            Ok(()) => self.end_release(),
            Err(error) => {
                self.core.state = State::Paused;
                self.become_offline(self.context.in_place(&format_args!("cannot give up the old log: {error}")));
            }
        }
    }

    fn end_release(&mut self) {
        self.core.state = State::Paused;
        self.context.published_state.show_closed(RunState::Paused, false);
        if !self.core.metadata.is_paused {
            self.open_if_closed();
        }
    }

    fn become_released(&mut self) {
        tracing::info!(stream = %self.context.route.stream, partition = %self.context.route.partition,
            "this partition moved to other servers: its files here are removed once its leader has all their messages");
        self.close_for_good();
        if let Err(error) = self.context.release_files() {
            tracing::warn!(stream = %self.context.route.stream, partition = %self.context.route.partition, %error,
                "could not release the files of a partition that moved to other servers: the next start tries again");
        }
    }

    fn close_for_good(&mut self) {
        if let State::Open(replica) = &mut self.core.state {
            replica.resign(&PublishError::LeadershipMoved);
            // The journal will not find these files after a crash.
            if !replica.open.parked {
                replica.close_cleanly();
            }
            replica.open.log.mark_deleted();
        }
        self.core.found_end = None;
        self.context.server.known_logs.doubted().forget(self.context.log_key());
        // Files are closed before they are renamed.
        self.core.state = State::Released;
        self.context.published_state.show_leading(None);
        self.context.published_state.show_closed(RunState::Released, false);
        self.context.published_state.show_damage(&Damage::default());
        self.context.published_state.show_ends(&LogEnds::default(), Default::default());
    }
}
