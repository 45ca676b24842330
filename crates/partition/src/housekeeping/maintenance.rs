//! Regular work on an open log: sync, checkpoints, cleaning and parking. Compaction takes longer than a turn may, and
//! is in `compacting`.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_commitlog::{AppendError, Cleaning, SyncPolicy, Timestamp};
use liftbridge_types::{Offset, StreamSettings};

use crate::housekeeping::begin_at::unless_short;
use crate::housekeeping::local_retention::removable_end;
use crate::partition::Partition;
use crate::replica::{Replica, RoleHere};
use crate::state::{Core, Schedule, State};
use crate::turn::Duty;

/// How long the log may lack the latest high watermark. Batches that follow within this time note it at no cost.
const NOTE_DELAY: Duration = Duration::from_millis(250);

/// The regular work on an open log. The methods tolerate a shortage of space or files, after which the work is tried
/// again later. After any other error the log must not be written any more.
#[derive(Debug)]
pub(crate) struct LogMaintenance<'a> {
    pub(super) partition: &'a Arc<Partition>,
    pub(super) replica: &'a mut Replica,
    pub(super) settings: &'a StreamSettings,
    /// Compaction may remove the tombstones before this offset.
    pub(super) tombstones_end: Offset,
    schedule: &'a mut Schedule,
}

/// When the files go that a cleaning releases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileRemoval {
    /// Within seconds, if publishers need the disk.
    Paced,
    /// The caller looks at the free space next.
    AtOnce,
}

impl<'a> LogMaintenance<'a> {
    /// The work on this partition's log; `None` if the log is not open.
    pub(crate) fn new(partition: &'a Arc<Partition>, core: &'a mut Core) -> Option<Self> {
        let Core { state: State::Open(replica), metadata, schedule, .. } = core else { return None };
        let tombstones_end = metadata.assignment.tombstones_end;
        Some(Self { partition, replica, settings: &metadata.settings, tombstones_end, schedule })
    }

    /// Does and schedules the work that an append makes necessary.
    pub(crate) fn follow_append(&mut self) {
        let open = &mut self.replica.open;
        if let SyncPolicy::Interval(interval) = open.log.sync_policy()
            && open.has_unsynced()
            && !self.schedule.sync_scheduled
        {
            self.schedule.sync_scheduled = true;
            self.partition.remind(interval, Duty::Sync);
        }
        if !open.tail.resize(open.log.tail_bytes()) {
            open.log.clear_tail();
            open.tail.resize(0);
        }
        self.maybe_checkpoint();
        self.plan_cleaning();
    }

    /// Writes a checkpoint if it is time, which bounds what the next open has to scan after a crash. If this fails
    /// after the sync, that open only takes longer. A serious fault also shows at the next append.
    fn maybe_checkpoint(&mut self) {
        let (open, high_watermark) = (&mut self.replica.open, self.replica.role.high_watermark());
        let written = open.log.maybe_checkpoint(high_watermark).and_then(|()| match open.producers.is_save_due() {
            true => open.save_producers(high_watermark),
            false => Ok(()),
        });
        if let Err(error) = written.and_then(|()| open.maybe_save_index(high_watermark)) {
            let route = self.partition.route();
            tracing::warn!(stream = %route.stream, partition = %route.partition, %error,
                "could not write a checkpoint: trying again with the next append");
            self.replica.open.sync_or_doubt();
        }
    }

    /// Schedules a cleaning after the interval, if the log has any records.
    pub(crate) fn plan_cleaning(&mut self) {
        let interval = self.settings.cleaner_interval;
        let due = self.partition.context.server.clock.elapsed().saturating_add(interval);
        let log = &self.replica.open.log;
        if log.log_start() < log.log_end()
            // With a shorter interval than before, the cleaning is due earlier.
            && self.schedule.clean_due.is_none_or(|planned| due < planned)
        {
            self.schedule.clean_due = Some(due);
            let duty = if self.settings.compact_lag_max.is_some() { Duty::CleanAtOnce } else { Duty::Clean };
            self.partition.remind(interval, duty);
        }
    }

    /// Forces the records to the medium that were written since the last sync.
    pub(crate) fn sync_written(&mut self) -> Result<(), AppendError> {
        if self.replica.open.has_unsynced() { self.replica.open.sync().map(drop) } else { Ok(()) }
    }

    /// Schedules a note of the high watermark, unless the log already has it. Without it, readers would miss
    /// messages after a crash that they have seen before, until the other replicas are back.
    pub(crate) fn plan_note(&mut self) {
        if !self.schedule.note_scheduled && self.replica.open.log.is_behind(self.replica.role.high_watermark()) {
            self.schedule.note_scheduled = true;
            self.partition.remind(NOTE_DELAY, Duty::Note);
        }
    }

    /// Notes the high watermark in the log.
    pub(crate) fn note_committed(&mut self) {
        let high_watermark = self.replica.role.high_watermark();
        let log = &mut self.replica.open.log;
        let noted = if self.partition.host.active.has_spare_files() {
            log.note_committed_and_keep_open(high_watermark)
        } else {
            log.note_committed(high_watermark)
        };
        if let Err(error) = noted {
            let route = self.partition.route();
            tracing::debug!(stream = %route.stream, partition = %route.partition, %error,
                "could not note what is committed");
        }
    }

    /// Rolls segments that are due by age, removes records before `trimmed_to` and beyond the retention limits, and
    /// has the rest compacted.
    ///
    /// Schedules the next cleaning only if more records can become removable by time alone. Otherwise the next
    /// append schedules it.
    pub(crate) fn clean(&mut self, trimmed_to: Offset, removal: FileRemoval) -> Result<(), AppendError> {
        let context = &self.partition.context;
        let high_watermark = self.replica.role.high_watermark();
        unless_short(self.replica.open.save_producers(high_watermark))?;
        let log = &mut self.replica.open.log;
        context.compare_clock(log);
        log.set_removal_rules(context.server.removal_rules(self.settings));
        let clock = &context.server.clock;
        let mut cleaning = Cleaning::new(clock.is_confirmed().then(|| clock.now()), high_watermark);
        cleaning.needs_room = context.server.needs_room();
        // Remove records that an earlier trim could not remove.
        let trimmed = log.trim(trimmed_to, high_watermark);
        let cleaned = trimmed.and_then(|()| log.clean_as(cleaning));
        let cleaned = cleaned.and_then(|_| {
            if !self.settings.leaves_local_disks() {
                return Ok(());
            }
            let archived_end = context.published_state.archived_end().min(high_watermark);
            let end = removable_end(
                &log.view().segments(),
                archived_end,
                self.settings,
                cleaning.now.unwrap_or(Timestamp::MIN),
            );
            log.trim(end, high_watermark)
        });
        if removal == FileRemoval::Paced && context.server.remover.is_wanted() {
            context.server.remover.remove_files(&context.directory, log.take_released());
        }
        self.replica.follow_log_start();
        let open = &mut self.replica.open;
        let recorded = match (open.parked, open.log.is_parked()) {
            (true, true) => Ok(()),
            // Rolling a segment opened a file. Only parking closes it.
            (true, false) => open.log.park(high_watermark),
            (false, _) => open.log.checkpoint(high_watermark),
        };
        self.tolerate_shortage(cleaned.and(recorded))?;
        self.maybe_compact()?;
        // A full disk takes no append that would schedule the next one.
        if self.settings.is_cleaned_by_time() || cleaning.needs_room || cleaning.now.is_none() {
            self.plan_cleaning();
        }
        Ok(())
    }

    /// Closes files and caches and frees memory, until the partition is used again.
    pub(crate) fn park(&mut self) -> Result<(), AppendError> {
        let Replica { open, role } = &mut *self.replica;
        if let RoleHere::Leading(leader) = role {
            leader.shrink();
        }
        open.pending.shrink();
        let parked = open.log.park(role.high_watermark());
        open.tail.resize(open.log.tail_bytes());
        open.parked = parked.is_ok();
        if open.has_journaled {
            open.context.server.settler.on_parked(&open.context.directory);
        }
        let rested = parked.and_then(|()| open.rest(role.high_watermark()));
        self.tolerate_shortage(rested)
    }

    /// Writes damaged key files again, from the keys in memory. The key files of a closed log are checked when it
    /// is opened.
    pub(crate) fn mend_keys(&mut self) {
        let route = self.partition.route();
        match self.replica.open.log.mend_keys() {
            Ok(0) => {}
            Ok(count) => {
                self.partition.context.server.metrics.repaired.increment(1);
                tracing::info!(stream = %route.stream, partition = %route.partition, count,
                    "damaged key files were made anew");
            }
            Err(error) => tracing::error!(stream = %route.stream, partition = %route.partition, %error,
                "damaged key files could not be rewritten: the messages that they encrypt are lost if the server stops \
                 now"),
        }
    }

    /// Tolerates a shortage, after which the work is tried again later.
    pub(super) fn tolerate_shortage(&self, result: Result<(), AppendError>) -> Result<(), AppendError> {
        match result {
            Err(AppendError::Storage(error)) if error.shortage().is_some() => {
                let route = self.partition.route();
                tracing::warn!(stream = %route.stream, partition = %route.partition, %error,
                    "log maintenance failed: trying again later");
                Ok(())
            }
            other => other,
        }
    }
}
