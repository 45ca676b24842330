//! Opens the log of a partition: recovers it, brings everything in it to the medium, and gives this broker its role.

use std::sync::Arc;

use liftbridge_commitlog::{
    AppendError, CommitLog, Damage, DecidedEnds, LogEnds, OpenError, RecoveryReport, SyncPolicy,
};
use liftbridge_replication::Role;

use crate::context::PartitionContext;
use crate::housekeeping::begin_at;
use crate::replica::{Replica, RoleHere};
use crate::requests::PartitionRoute;
use crate::state::index_file;
use crate::state::log_producers::LogProducers;
use crate::state::metadata::PartitionMetadata;
use crate::state::open_log::OpenLog;

/// A log of at least this size is closed cleanly right after a recovery. A smaller one is scanned again after a
/// second crash.
const RESCAN_BYTES_MAX: u64 = 1024 * 1024;
/// The files that a log lacks until its first checkpoint. After a crash, that can be true of all logs of a server.
const LACKING_IN_NEW_LOGS: [&str; 2] = ["checkpoint", "leader-epochs"];

/// Why a log could not be opened, with the storage's error text.
pub(crate) enum NotOpened {
    /// There was no file descriptor or no space for it, or another program has it open.
    Passing(String),
    /// Its master key is missing, or the server has a different one.
    Locked(String),
    /// The log itself is damaged, or is in doubt, or has a format that this version cannot read.
    Failed(String),
}

/// The opening of a partition's log, as the metadata log wants it.
#[derive(Debug)]
pub(crate) struct LogOpening<'a> {
    pub(crate) context: &'a Arc<PartitionContext>,
    pub(crate) metadata: &'a PartitionMetadata,
}

impl LogOpening<'_> {
    /// Opens the log and begins this broker's role in it.
    pub(crate) fn open(&self) -> Result<Replica, NotOpened> {
        let (mut log, producers, report) = self.recover()?;
        // Records that were shown as committed before a pause still are. A log that could not be closed cleanly may
        // not say so.
        let high_watermark =
            log.high_watermark().max(self.context.published_state.seen().high_watermark).min(log.log_end());
        let damaged: Damage = report.damaged.into_iter().collect();
        let role = RoleHere::new(self.context, self.metadata, &log, &damaged, high_watermark, false);
        // A second crash must not cost a second scan of a long log. A short log is scanned faster than it is
        // closed, and one start may open thousands of them.
        if !report.clean && log.size_bytes() >= RESCAN_BYTES_MAX {
            self.tolerate_shortage(log.park(role.high_watermark()))?;
        }
        Ok(Replica { open: OpenLog::new(Arc::clone(self.context), log, producers, damaged), role })
    }

    /// Finds out how far the log goes. One start may have thousands of paused partitions, so a log is only opened
    /// if its files do not tell, or if records before the committed start have to be removed.
    pub(crate) fn ends(&self) -> Result<(LogEnds, DecidedEnds), NotOpened> {
        match LogEnds::of_parked_with_cleanup(&*self.context.storage()) {
            Ok(Some(ends)) if ends.log_start >= self.metadata.assignment.trimmed_to => {
                let decided = DecidedEnds::at(ends.high_watermark);
                return Ok((ends, decided));
            }
            Ok(_) => {}
            Err(error) => return Err(NotOpened::Failed(self.context.in_place(&error))),
        }
        let (mut log, _, report) = self.recover()?;
        let found = log.high_watermark();
        let damaged: Damage = report.damaged.into_iter().collect();
        let high_watermark = match self.metadata.role_of(&self.context.broker_id) {
            // A leader may know a later high watermark. It sends no messages when it begins.
            Role::Leader => RoleHere::new(self.context, self.metadata, &log, &damaged, found, false).high_watermark(),
            Role::Follower { .. } | Role::Waiting => found,
        };
        self.tolerate_shortage(log.park(high_watermark))?;
        let ends = LogEnds { log_start: log.log_start(), log_end: log.log_end(), high_watermark, damaged };
        Ok((ends, log.decided_ends(high_watermark)))
    }

    /// Opens the log and brings everything in it to the medium.
    fn recover(&self) -> Result<(CommitLog, LogProducers, RecoveryReport), NotOpened> {
        let (context, server) = (self.context, &self.context.server);
        // The cluster may still count on the lost records, and could elect this replica. Only a registration ends
        // that for certain.
        if self.metadata.is_replicated() && server.known_logs.doubted().has(context.log_key()) {
            return Err(NotOpened::Failed(context.in_place(&"a failed sync may have lost acknowledged messages")));
        }
        let storage = server.known_logs.watched(context.log_key(), context.storage());
        let options = server.log_options(&self.metadata.settings);
        let opened = CommitLog::open_with_keys(storage, options, Some(context.log_keys()));
        if let Err(OpenError::Storage(error)) = &opened {
            server.note_shortage(error);
            // A process that was killed has left its confirmed records to this sync.
            if self.metadata.settings.sync != SyncPolicy::Commit
                && error.operation == "sync"
                && CommitLog::is_shown_by(&error.file)
            {
                context.doubt_log();
            }
        }
        let (mut log, mut report) = opened.map_err(|error| match &error {
            OpenError::Storage(storage) if storage.shortage().is_some() => {
                NotOpened::Passing(self.context.in_place(&error))
            }
            // Another program opened the log before this server started, and will close it.
            OpenError::InUse { .. } => NotOpened::Passing(error.to_string()),
            OpenError::Key(_) => NotOpened::Locked(error.to_string()),
            OpenError::Storage(_) | OpenError::NewerFormat { .. } | OpenError::EndDamaged { .. } => {
                NotOpened::Failed(self.context.in_place(&error))
            }
        })?;
        // Another replica may have the records that an operator has set aside here. So they count as damaged.
        if self.metadata.is_replicated() {
            log.miss_set_aside();
            report.damaged.extend_from_slice(log.what_is_set_aside().ranges());
        }
        self.log_recovery(&report);
        log.claim_only_committed();
        log.set_removal_rules(server.removal_rules(&self.metadata.settings));
        context.compare_clock(&mut log);
        // This replica keeps whatever recovery kept. Records on the medium may count as committed.
        if log.durable_end() < log.log_end() {
            self.tolerate_shortage(log.sync().map(drop))?;
        }
        // Damage that this finds is found again when the state is needed.
        let mut damaged = Damage::default();
        let mut producers = self.open_producers(&mut log, &mut damaged)?;
        if !self.metadata.is_replicated() {
            if !log.what_is_set_aside().is_empty() {
                index_file::remove(context);
            }
            self.tolerate_shortage(give_up_set_aside(&mut log, &mut producers, &mut damaged))?;
        }
        let start = self.metadata.start_min(context, log.log_end());
        self.tolerate_shortage(begin_at(&mut log, (&mut producers, &mut damaged), start))?;
        Ok((log, producers, report))
    }

    /// The log may have lost its end, and then it must not be appended to before its producers have lost theirs.
    fn open_producers(&self, log: &mut CommitLog, damaged: &mut Damage) -> Result<LogProducers, NotOpened> {
        let opened = LogProducers::open(self.context, log, self.metadata.settings.duplicate_window);
        let followed = opened.map_err(AppendError::from).and_then(|mut producers| {
            producers.follow_log_end(log, damaged)?;
            Ok(producers)
        });
        followed.map_err(|error| match &error {
            AppendError::Storage(storage) if storage.shortage().is_some() => {
                NotOpened::Passing(self.context.in_place(&error))
            }
            _ => NotOpened::Failed(self.context.in_place(&error)),
        })
    }

    /// A shortage that keeps a log from storing records must not keep it from being read.
    fn tolerate_shortage(&self, result: Result<(), AppendError>) -> Result<(), NotOpened> {
        match result {
            Err(AppendError::Storage(error)) if error.shortage().is_some() => {
                let route = &self.context.route;
                tracing::warn!(stream = %route.stream, partition = %route.partition, %error,
                    "the log is open, but was not checkpointed");
                Ok(())
            }
            other => other.map_err(|error| NotOpened::Failed(error.to_string())),
        }
    }

    fn log_recovery(&self, report: &RecoveryReport) {
        let PartitionRoute { stream, partition, .. } = self.context.route.as_ref();
        if report.bytes_cut == 0 && report.rebuilt == LACKING_IN_NEW_LOGS {
            tracing::debug!(%stream, %partition, "new log recovered after an unclean stop");
        } else if report.bytes_cut > 0 || !report.rebuilt.is_empty() {
            tracing::info!(%stream, %partition, bytes_cut = report.bytes_cut, rebuilt = ?report.rebuilt,
                "log recovered after an unclean stop");
        }
        for damaged in &report.damaged {
            tracing::error!(%stream, %partition, start = %damaged.start, end = %damaged.end,
                "stored messages are damaged: these offsets cannot be read, everything else is served");
        }
    }
}

/// Gives up the damaged records that an operator has set aside in the files of a partition's only replica.
fn give_up_set_aside(
    log: &mut CommitLog,
    producers: &mut LogProducers,
    damaged: &mut Damage,
) -> Result<(), AppendError> {
    producers.forget_lost_ids(&log.what_is_set_aside().clone(), log, damaged)?;
    Ok(log.forget_set_aside()?)
}
