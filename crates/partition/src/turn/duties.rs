//! The duties of a turn: work that was scheduled, or that an event makes necessary. A failure of the log takes the
//! partition offline.

use std::time::Duration;

use liftbridge_commitlog::{AppendError, Compaction, LogView};
use liftbridge_replication::Explanation;
use liftbridge_types::Offset;
use tokio::sync::oneshot;

use crate::housekeeping::{ChangeKeys, FileRemoval, KeysReply, LogMaintenance, look_at_keys};
use crate::producers::{ProducersQuery, ProducersReport};
use crate::replica::{Replica, RoleHere};
use crate::state::{State, Until};
use crate::turn::task::Turn;
use crate::turn::upkeep::Duty;

impl Turn<'_> {
    /// Does what is due.
    pub(crate) fn on_duty(&mut self, duty: Duty) {
        match duty {
            // This duty only has to cause a turn.
            Duty::Append => {}
            Duty::Sync => self.sync_written(),
            Duty::Note => {
                self.core.schedule.note_scheduled = false;
                if let Some(mut log) = self.maintenance() {
                    log.note_committed();
                }
            }
            Duty::Clean | Duty::CleanAtOnce => self.clean(),
            Duty::Tick => self.tick(),
            Duty::Park => self.maybe_park(),
            Duty::Pause => self.maybe_pause(),
            Duty::MendKeys => {
                if let Some(mut log) = self.maintenance() {
                    log.mend_keys();
                }
            }
        }
    }

    /// The regular work on the log; `None` if the log is not open.
    pub(crate) fn maintenance(&mut self) -> Option<LogMaintenance<'_>> {
        LogMaintenance::new(self.partition, self.core)
    }

    /// Works on the log, if it is open. If that fails, the partition goes offline.
    fn maintain(&mut self, work: impl FnOnce(&mut LogMaintenance<'_>) -> Result<(), AppendError>) {
        let worked = self.maintenance().map_or(Ok(()), |mut log| work(&mut log));
        // The work may have removed files that the journal keeps open.
        self.context.server.settler.run_if_due();
        if let Err(error) = worked {
            self.become_offline(error.to_string());
        }
    }

    /// Forces the records to the medium that were written since the last sync.
    pub(crate) fn sync_written(&mut self) {
        self.core.schedule.sync_scheduled = false;
        self.maintain(|log| log.sync_written());
    }

    /// Schedules a cleaning, if the log is open and has any records.
    pub(crate) fn plan_cleaning(&mut self) {
        if let Some(mut log) = self.maintenance() {
            log.plan_cleaning();
        }
    }

    fn clean(&mut self) {
        if self.core.schedule.clean_due.is_some_and(|due| self.context.server.clock.elapsed() < due) {
            // This reminder is left over from before the interval was changed. Another cleaning is scheduled.
            return;
        }
        self.core.schedule.clean_due = None;
        self.clean_now();
    }

    /// Removes what retention and truncation allow, and has the rest compacted.
    pub(crate) fn clean_now(&mut self) {
        let trimmed_to = self.core.metadata.assignment.trimmed_to;
        self.maintain(|log| log.clean(trimmed_to, FileRemoval::Paced));
    }

    /// Removes the archived records before `end`, to make room.
    pub(crate) fn shed_archived(&mut self, end: Offset) {
        let published = &self.context.published_state;
        let end = end.min(published.archived_end()).min(published.seen().high_watermark);
        let start = end.max(self.core.metadata.assignment.trimmed_to);
        self.maintain(|log| log.clean(start, FileRemoval::AtOnce));
    }

    /// Sends a view of the log, if it can be opened.
    pub(crate) fn answer_view(&mut self, reply: oneshot::Sender<LogView>) {
        self.catch_up_paused();
        if let Some(replica) = self.core.state.replica() {
            // The caller may have stopped waiting.
            let _ = reply.send(replica.open.log.view());
        }
    }

    /// Removes the records before the committed start from the log. Returns `false` if an open log ends before that
    /// start: then nothing of it is left, and the replica has to begin its role anew.
    pub(crate) fn trim(&mut self) -> bool {
        // A link that waits at the end of the log tells its mirror of the new start.
        self.context.published_state.wake();
        let start = self.core.metadata.assignment.trimmed_to;
        let Some(replica) = self.core.state.replica() else {
            self.trim_closed();
            return true;
        };
        if replica.open.log.log_end() < start {
            return false;
        }
        let has_copies_in_journal = replica.open.has_journaled && replica.open.log.log_start() < start;
        self.maintain(|log| log.trim(start));
        if has_copies_in_journal {
            self.context.server.settler.erase_within(Duration::ZERO);
        }
        true
    }

    /// Puts a compacted part of the log in its place.
    pub(crate) fn take_compacted(
        &mut self,
        compaction: Box<Compaction>,
        go_on: Option<oneshot::Sender<Box<Compaction>>>,
    ) {
        self.maintain(|log| log.take_compacted(compaction, go_on));
    }

    /// Parks the partition, unless it was used since this became due.
    fn maybe_park(&mut self) {
        // Reset the flag before the check. If the partition is used in between, that schedules the next reminder.
        self.partition.activity.end_wait();
        if self.partition.park_wait().is_some() {
            return self.partition.plan_parking();
        }
        self.partition.mailbox.lock().shrink();
        if self.core.metadata.is_paused {
            // The replicas have caught up as far as they could.
            return self.become_paused();
        }
        self.maintain(|log| log.park());
    }

    /// Sends an explanation of how the partition stands, if this broker leads it.
    pub(crate) fn answer_explain(&self, reply: oneshot::Sender<Explanation>) {
        if let State::Open(replica) = &self.core.state
            && let RoleHere::Leading(leader) = &replica.role
        {
            // The caller may have stopped waiting.
            let _ = reply.send(leader.explain(self.context.server.clock.elapsed()));
        }
    }

    /// Reports the producers and message ids, if the log is open.
    pub(crate) fn answer_producers(&mut self, query: ProducersQuery, reply: oneshot::Sender<ProducersReport>) {
        // The state may have to be read, and an idle partition drops it again.
        self.partition.touch();
        let Some(Replica { open, role }) = self.core.state.replica() else { return };
        let (server, window) = (&self.context.server, open.producers.window());
        let window = if server.agreed_producers.read().compares_ids { window } else { Duration::ZERO };
        let Ok(held) = open.producers.load(&open.log, &mut open.damaged) else { return };
        let is_authoritative = matches!(role, RoleHere::Leading(leader) if leader.may_judge());
        let report = held.with(|state| ProducersReport {
            is_authoritative: is_authoritative && !self.context.is_lapsed(),
            high_watermark: role.high_watermark(),
            producers: match query {
                ProducersQuery::One(id) => state.table.summary_of(id).into_iter().collect(),
                ProducersQuery::Latest(count) => {
                    state.table.summaries().filter(|it| !it.id.is_merge()).take(count).collect()
                }
            },
            producer_count: state.table.len(),
            id_count: state.ids.len(),
            window,
            kept_window: state.ids.kept_window(server.now(), window),
        });
        // The caller may have stopped waiting.
        let _ = reply.send(report);
    }

    /// Applies `change`, and reports the keys that the partition's files need, if there are files.
    pub(crate) fn answer_keys(&mut self, change: ChangeKeys, reply: KeysReply) {
        if change == ChangeKeys::ReadAgain {
            self.maybe_open_again(&Until::MasterKeys);
        }
        if !matches!(self.core.state, State::Released | State::Deleted | State::Stopped) {
            // The caller may have stopped waiting.
            let _ = reply.send(look_at_keys(self.context, change == ChangeKeys::Rewrap));
        }
    }
}
