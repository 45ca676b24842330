//! The states of a partition: open, paused, offline, released, deleted and stopped. This file makes the changes of
//! state and says what each leaves behind. The changes to and from offline and released are in `offline` and
//! `released`.
//!
//! ```text
//!            resume            storage failure
//!   paused ---------> open -----------------------> offline
//!     ^                | |                             |
//!     '----------------' '---------> deleted <---------'   (from every state; so is stopped)
//!            pause
//! ```
//!
//! A partition that is paused in the metadata log may still open its log for a while, so that its replicas can
//! catch up. Clients see it as paused: it refuses publishes and reads. It closes again when nothing has happened
//! for a while.

use liftbridge_commitlog::Damage;
use liftbridge_replication::Event;
use liftbridge_types::StreamSettings;

use crate::errors::PublishError;
use crate::state::failure::{LogFailed, Until};
use crate::state::index_file::IndexFile;
use crate::state::opening::{LogOpening, NotOpened};
use crate::state::partition_core::State;
use crate::state::status::RunState;
use crate::turn::Turn;

impl Turn<'_> {
    /// The partition is now paused in the metadata log. While publishers wait for followers to store their
    /// messages, the log stays open for the followers.
    pub(crate) fn begin_pause(&mut self) {
        if !is_owing(&self.core.state) {
            return self.become_paused();
        }
        self.core.metadata.is_paused = true;
        self.partition.touch();
        self.context.published_state.show_closed(RunState::Paused, false);
    }

    /// Paused becomes open for clients, or offline if the log cannot be opened.
    pub(crate) fn end_pause(&mut self) {
        if self.core.metadata.is_paused
            && is_owing(&self.core.state)
            && let State::Open(replica) = &mut self.core.state
        {
            // Publishers have waited since before the pause, and go on waiting.
            self.context.published_state.show_open(&mut replica.open.log, replica.role.high_watermark());
            self.core.metadata.is_paused = false;
            return self.begin_idling();
        }
        if self.core.metadata.is_paused {
            // The log was open only for its replicas. No client has seen it, so it is closed and opened again.
            self.become_paused();
            self.core.metadata.is_paused = false;
        }
        self.open_if_closed();
    }

    /// Opens a paused partition for its replicas only, until nothing has happened for a while.
    pub(crate) fn catch_up_paused(&mut self) {
        if self.core.metadata.is_paused {
            self.partition.touch();
            self.open_if_closed();
        }
    }

    /// Paused or new becomes open, or offline if the log cannot be opened. If the partition stays paused, the log
    /// opens only for its replicas.
    pub(crate) fn open_if_closed(&mut self) {
        if !matches!(self.core.state, State::Paused) {
            return;
        }
        let opening = LogOpening { context: self.context, metadata: &self.core.metadata };
        match opening.open() {
            Ok(mut replica) => {
                if self.core.metadata.is_paused {
                    self.context.published_state.show_touched();
                } else {
                    self.context.published_state.show_open(&mut replica.open.log, replica.role.high_watermark());
                    replica.open.index_file =
                        IndexFile::restore(self.context, &replica.open.log, &replica.open.damaged);
                }
                replica.open.show_damage();
                let is_first_opening = self.core.found_end.is_none();
                self.core.found_end.get_or_insert_with(|| replica.open.log.log_end());
                self.core.state = State::Open(Box::new(replica));
                if is_first_opening {
                    self.look_for_missed_tombstones();
                }
                if !self.gives_up_stale_log() {
                    self.enter_role();
                    self.plan_cleaning();
                }
            }
            Err(NotOpened::Passing(reason)) => self.open_later(reason),
            Err(NotOpened::Locked(reason)) => self.become_offline(LogFailed { reason, until: Until::MasterKeys }),
            Err(NotOpened::Failed(reason)) => self.become_offline(reason),
        }
    }

    /// Removes the records before the committed start from a log that is not open. A paused log is opened for a
    /// moment, so that the disk space is freed and offline tools do not find the records.
    pub(crate) fn trim_closed(&self) {
        let (context, metadata) = (self.context, &self.core.metadata);
        context.published_state.show_trimmed(metadata.assignment.trimmed_to);
        if matches!(self.core.state, State::Paused)
            && context.server.known_logs.has(context.log_key())
            && let Err(NotOpened::Passing(reason) | NotOpened::Locked(reason) | NotOpened::Failed(reason)) =
                (LogOpening { context, metadata }).ends()
        {
            tracing::warn!(stream = %context.route.stream, partition = %context.route.partition, %reason,
                "truncated messages stay in the files until the partition is resumed");
        }
    }

    /// Open becomes paused: closes the files and ends the subscriptions. Publishes queued behind the pause stay in
    /// the mailbox.
    pub(crate) fn become_paused(&mut self) {
        self.core.metadata.is_paused = true;
        if let State::Open(replica) = &mut self.core.state {
            replica.resign(&PublishError::Closed);
            replica.close_cleanly();
        } else if !matches!(self.core.state, State::Offline { until: Until::Resources | Until::MasterKeys, .. }) {
            return;
        }
        self.core.state = State::Paused;
        self.context.published_state.show_closed(RunState::Paused, false);
        self.note_doubt_again();
    }

    /// Any state becomes deleted: ends the subscriptions and removes the files. Files that cannot be removed now, or
    /// whose removal would hold up publishers, go with the directory of the stream. The broker tries to remove that
    /// directory until it succeeds.
    pub(crate) fn become_deleted(&mut self) {
        if let State::Open(replica) = &mut self.core.state {
            replica.resign(&PublishError::Closed);
            replica.open.log.mark_deleted();
        }
        // Files are closed before they are removed.
        self.core.state = State::Deleted;
        self.context.traffic.end();
        self.context.server.known_logs.doubted().forget(self.context.log_key());
        self.context.published_state.show_closed(RunState::Deleted, false);
        self.context.published_state.show_damage(&Damage::default());
        if !self.context.server.remover.is_wanted()
            && let Err(error) = self.context.remove_files()
        {
            tracing::warn!(stream = %self.context.route.stream, partition = %self.context.route.partition, %error,
                "could not remove the files of a deleted partition");
        }
    }

    /// Any state but deleted becomes stopped. The files are closed cleanly.
    pub(crate) fn become_stopped(&mut self) {
        if let State::Open(replica) = &mut self.core.state {
            replica.resign(&PublishError::Stopped);
            if replica.open.parked {
                replica.open.rest_index();
            } else {
                replica.close_cleanly();
            }
        }
        self.stop_at_once();
    }

    /// Any state but deleted becomes stopped. The files are not closed cleanly: the next open recovers them.
    pub(crate) fn stop_at_once(&mut self) {
        if let State::Open(replica) = &mut self.core.state {
            replica.resign(&PublishError::Stopped);
        }
        if !matches!(self.core.state, State::Deleted) {
            self.core.state = State::Stopped;
            self.context.published_state.show_closed(RunState::Stopped, false);
        }
    }

    /// Refuses publishes, or accepts them again.
    pub(crate) fn apply_readonly(&mut self, readonly: bool) {
        self.core.metadata.readonly = readonly;
        if let State::Open(replica) = &mut self.core.state {
            replica.step_leader(Event::SetReadonly(readonly));
        }
        self.context.published_state.show_readonly(readonly);
    }

    /// Applies new stream settings. Stored records stay as they are until the next cleaning.
    pub(crate) fn apply_settings(&mut self, settings: StreamSettings) {
        // Records that are committed from now on may follow records that were never synced. Sync those first, and
        // under the old policy: it says whether a failure loses confirmed records.
        self.sync_written();
        self.core.metadata.settings = settings;
        let options = self.context.server.log_options(&self.core.metadata.settings);
        let assigned = Event::Assigned(Box::new(self.core.metadata.assignment_as_set()));
        if let State::Open(replica) = &mut self.core.state {
            replica.open.log.set_options(options);
            replica.open.log.set_removal_rules(self.context.server.removal_rules(&self.core.metadata.settings));
            replica.open.producers.set_window(self.core.metadata.settings.duplicate_window);
            replica.step_leader(assigned);
        }
        self.begin_idling();
        self.plan_cleaning();
        // An operator who shortens the retention on a full disk waits for the room.
        if self.context.server.needs_room() {
            self.catch_up_paused();
            self.clean_now();
        }
    }
}

/// Whether publishers still wait for an answer about appended messages.
fn is_owing(state: &State) -> bool {
    matches!(state, State::Open(replica) if replica.open.pending.len() > 0)
}
