//! Makes appended records durable, and tells the replica's role how far they are.
//!
//! | how a log is synced | when | why |
//! |---|---|---|
//! | by the journal | few bytes | one sync serves all partitions |
//! | by a syncer's thread | many bytes, or a full journal | writing them twice would cost more than a sync |
//! | in the turn | the journal or a thread is not available | |
//!
//! The outcome of a sync outside of the turn comes back as an event, and the partition goes on appending meanwhile.
//! Each log has at most one such sync at a time. The next one covers all that came meanwhile.

use std::sync::Arc;

use liftbridge_commitlog::AppendError;

use crate::replica::Replica;
use crate::state::SyncUnderWay;
use crate::turn::event::Event;
use crate::turn::journal_commit::Member;
use crate::turn::task::{NextSync, Turn};
use crate::write::{SyncJob, SyncOutcome, Synced};

/// Publishes of this size are batches. Their publishers keep several in flight, so a wait for them only idles the disk.
const GATHERED_BYTES_MAX: u64 = 8 * 1024;

impl Turn<'_> {
    pub(super) fn is_sync_deferred(&mut self) -> bool {
        self.core.state.replica().is_some_and(|replica| replica.open.is_sync_deferred)
    }

    /// Begins to sync the appended records, if the sync policy asks for that.
    pub(crate) fn make_durable(&mut self) {
        let partition = self.partition;
        let host = &partition.host;
        let server = &host.server;
        self.with_durable(|Replica { open, .. }| {
            open.is_sync_deferred = false;
            if open.sync_under_way.is_some() || !open.awaits_sync() {
                return Ok(());
            }
            let Some(sync) = open.log.prepare_sync()?.map(Arc::new) else { return Ok(()) };
            let asked_at = server.clock.elapsed();
            let is_large = sync.bytes() > server.sync_rules.journal.entry_bytes_max;
            let has_journal = server.settler.is_journal_usable(asked_at);
            if !is_large
                && has_journal
                && let Some(journaled) = server.settler.journal().add(&partition.context.directory, &sync)
            {
                open.has_journaled = true;
                host.journal_commit.join(Member {
                    partition: Arc::clone(partition),
                    sync: Arc::clone(&sync),
                    journaled,
                });
            } else if (is_large || has_journal) && host.syncers.can_run() {
                let partition = Arc::clone(partition);
                host.syncers
                    .queue(SyncJob::new(Arc::clone(&sync), move |synced| partition.post(Event::Synced(synced))));
            } else {
                return host.workers.blocking(|| open.sync()).map(drop);
            }
            open.sync_under_way = Some(SyncUnderWay { sync, asked_at });
            Ok(())
        });
    }

    /// Takes the outcome of a sync that ran outside of the turn.
    pub(super) fn on_synced(&mut self, Synced { sync, outcome }: Synced) -> NextSync {
        let partition = self.partition;
        let Some(Replica { open, .. }) = self.core.state.replica() else { return NextSync::Now };
        // The log may have been closed and opened again since.
        let Some(own) = open.sync_under_way.take_if(|own| Arc::ptr_eq(&own.sync, &sync)) else { return NextSync::Now };
        let took = self.context.server.clock.elapsed().saturating_sub(own.asked_at);
        let pending_before = open.pending.len();
        // Where other partitions keep the journal busy, or followers decide when to answer, a wait gains nothing.
        let is_alone = matches!(outcome, SyncOutcome::Journaled { log_count: 1 }) && !partition.is_replicated();
        self.with_durable(|Replica { open, .. }| {
            let outcome = match outcome {
                SyncOutcome::OfOwnFile(outcome) => outcome,
                SyncOutcome::Journaled { .. } => Ok(()),
                SyncOutcome::JournalFailed => return partition.host.workers.blocking(|| open.sync()).map(drop),
            };
            open.note_sync_time(took);
            open.log.finish_sync(&sync, outcome)?;
            open.is_sync_deferred = open.awaits_sync();
            Ok(())
        });
        self.follow_append();

        let Some(Replica { open, .. }) = self.core.state.replica().filter(|_| is_alone) else { return NextSync::Now };
        let answered = pending_before.saturating_sub(open.pending.len());
        let are_small = sync.bytes() < GATHERED_BYTES_MAX.saturating_mul(answered as u64);
        open.batch_wait.on_synced(if are_small { answered } else { 0 }, 0, took);
        NextSync::AfterGathering
    }

    /// Syncs in the turn what a sync outside of it has not made durable yet. So the publishes before a command have
    /// their outcome from this replica when the command is carried out.
    pub(crate) fn catch_up_with_sync(&mut self) {
        if self.is_sync_deferred()
            || self.core.state.replica().is_some_and(|replica| replica.open.sync_under_way.is_some())
        {
            self.with_durable(
                |replica| if replica.open.awaits_sync() { replica.open.sync().map(drop) } else { Ok(()) },
            );
        }
    }

    /// Runs `sync` and tells the role what is durable. A failure takes the partition offline: the records since the
    /// last successful sync may or may not be on the medium, and a second try proves nothing.
    fn with_durable(&mut self, sync: impl FnOnce(&mut Replica) -> Result<(), AppendError>) {
        let Some(replica) = self.core.state.replica() else { return };
        let reported =
            sync(replica).map_err(|error| replica.sync_failure(error)).and_then(|()| replica.report_durable());
        if let Err(failure) = reported {
            self.become_offline(failure);
        }
    }
}
