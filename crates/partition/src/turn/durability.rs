//! Makes appended records durable, and tells the replica's role how far they are.
//!
//! A sync may run outside of the turn, see `write::syncers`. Its outcome comes back as an event, and the partition goes
//! on appending meanwhile. Each log has at most one such sync at a time. The next one covers all that came meanwhile.

use std::sync::Arc;

use liftbridge_commitlog::AppendError;

use crate::replica::Replica;
use crate::turn::event::Event;
use crate::turn::task::Turn;
use crate::write::{Started, Synced};

impl Turn<'_> {
    /// Begins to sync the appended records, if the sync policy asks for that. `waiting_count` publishes wait for it.
    pub(crate) fn make_durable(&mut self, waiting_count: usize) {
        let partition = self.partition;
        self.with_durable(|replica| {
            let leads_alone = replica.leading().is_some_and(|leading| !leading.leader.is_replicated());
            let open = &mut replica.open;
            if open.sync_under_way.is_some() || !open.awaits_sync() {
                return Ok(());
            }
            let Some(sync) = open.log.prepare_sync()?.map(Arc::new) else { return Ok(()) };
            let (context, target) = (&partition.context, Arc::clone(partition));
            let is_crowded = context.server.syncers.is_crowded(partition.host.workers.queued());
            // Zeros make one sync faster, but give a busy disk more to write.
            if !is_crowded {
                open.log.preallocate()?;
            }
            let report = move |synced| target.post(Event::Synced(synced));
            match context.server.syncers.start((&context.directory, &sync), is_crowded, report) {
                Started::No => {
                    partition.host.workers.blocking(|| open.sync())?;
                    // With followers, publishers get their answers only when the followers have synced too, and send
                    // again after that.
                    let answered = if leads_alone { waiting_count } else { 0 };
                    open.batch_wait.on_synced(answered, partition.mailbox.lock().len(), open.sync_time);
                }
                started @ (Started::Beside | Started::ByJournal) => {
                    context.server.metrics.journaled_syncs.increment(u64::from(started == Started::ByJournal));
                    open.sync_under_way = Some(sync);
                }
            }
            Ok(())
        });
    }

    /// Takes the outcome of a sync that ran outside of the turn, and begins the next one.
    pub(crate) fn on_synced(&mut self, Synced { sync, outcome, took }: Synced) {
        // The log may have been closed and opened again since.
        let is_awaited = |replica: &mut Replica| replica.open.sync_under_way.take_if(|own| Arc::ptr_eq(own, &sync));
        if self.core.state.replica().and_then(is_awaited).is_none() {
            return;
        }
        self.with_durable(|replica| {
            replica.open.note_sync_time(took);
            replica.open.log.finish_sync(&sync, outcome).map(drop)
        });
        self.make_durable(0);
        self.follow_append();
    }

    /// Syncs in the turn what a sync outside of it has not made durable yet. So the publishes before a command have
    /// their outcome from this replica when the command is carried out.
    pub(crate) fn catch_up_with_sync(&mut self) {
        if self.core.state.replica().is_some_and(|replica| replica.open.sync_under_way.is_some()) {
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
