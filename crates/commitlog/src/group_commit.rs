//! A log shared by many threads. One thread syncs for all threads that wait.

#[cfg(test)]
mod tests;
mod upkeep;

use std::path::Path;
use std::time::Duration;

use liftbridge_types::{LeaderEpoch, Offset, Timestamp};
use parking_lot::{Condvar, Mutex};

use crate::batch::BatchBuilder;
use crate::commit_log::{AppendRecordError, Appended, CommitLog};
use crate::error::{AppendError, OpenError, ReadError};
use crate::log_records::LogRecords;
use crate::options::LogOptions;
use crate::reader::LogView;
use crate::record::Record;
use crate::recovery::RecoveryReport;
use crate::storage::{DiskVolume, Volume};

/// A log that many threads append to and read, for programs that do not replicate it. Each append returns when its
/// records are durable. Threads share the log by reference or in an `Arc`.
///
/// Appends that arrive while a sync runs share the next sync. With `n` threads, the log does about two syncs for
/// every `n` appends, however slow the medium is.
///
/// A reader that follows the log:
///
/// ```
/// use std::time::{Duration, SystemTime};
///
/// use liftbridge_commitlog::{GroupCommitLog, LogOptions, Offset};
///
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let directory = tempfile::tempdir()?;
/// # let directory = directory.path();
/// let (log, _) = GroupCommitLog::open(directory, LogOptions::default())?;
/// std::thread::scope(|threads| {
///     let reader = threads.spawn(|| {
///         let mut records = log.records(Offset::ZERO);
///         let mut count = 0;
///         // False when the log is closed, or after a minute without a record.
///         while log.wait_for(records.next_offset(), Duration::from_secs(60)) {
///             count += records.by_ref().filter_map(Result::ok).count();
///         }
///         count
///     });
///     for order in ["two apples", "a pear"] {
///         log.append_record(None, order, SystemTime::now())?;
///     }
///     log.close()?;
///     assert_eq!(reader.join().unwrap(), 2);
///     Ok(())
/// })
/// # }
/// ```
#[derive(Debug)]
pub struct GroupCommitLog {
    log: Mutex<CommitLog>,
    sync: Mutex<SyncState>,
    synced: Condvar,
}

#[derive(Debug, Default)]
struct SyncState {
    durable_end: Offset,
    running: bool,
    failed: Option<String>,
    is_closed: bool,
}

impl GroupCommitLog {
    /// Opens the log in `directory`, which is created if it does not exist. The report lists what was recovered after
    /// a crash.
    ///
    /// # Errors
    /// As [`CommitLog::open`].
    pub fn open(directory: impl AsRef<Path>, options: LogOptions) -> Result<(Self, RecoveryReport), OpenError> {
        let storage = DiskVolume::new(directory.as_ref()).directory("");
        let (log, report) = CommitLog::open(storage, options)?;
        Ok((Self::new(log), report))
    }

    /// Wraps `log` so that threads can share it.
    pub fn new(log: CommitLog) -> Self {
        let sync = SyncState { durable_end: log.durable_end(), ..SyncState::default() };
        Self { log: Mutex::new(log), sync: Mutex::new(sync), synced: Condvar::new() }
    }

    /// Appends the builder's records as one batch, empties the builder, and returns once the records are durable.
    ///
    /// # Errors
    /// When the records could not be appended or could not be made durable. In the second case the log is read-only
    /// until it is opened again.
    pub fn append(
        &self,
        builder: &mut BatchBuilder,
        epoch: LeaderEpoch,
        now: Timestamp,
    ) -> Result<Appended, AppendError> {
        let appended = self.log.lock().append(builder, epoch, now)?;
        self.wait_durable(appended.offsets.end)?;
        Ok(appended)
    }

    /// Appends one record and returns its offset once it is durable.
    ///
    /// # Errors
    /// When the record is too large. Otherwise as [`GroupCommitLog::append`].
    pub fn append_record(
        &self,
        key: Option<&[u8]>,
        value: impl AsRef<[u8]>,
        now: impl Into<Timestamp>,
    ) -> Result<Offset, AppendRecordError> {
        let offset = self.log.lock().append_record(key, value, now)?;
        self.wait_durable(offset.next())?;
        Ok(offset)
    }

    /// The record at `offset`. See [`LogView::get`].
    ///
    /// # Errors
    /// As [`LogView::get`].
    pub fn get(&self, offset: Offset) -> Result<Option<Record>, ReadError> {
        self.view().get(offset)
    }

    /// The durable records from `start` on. See [`LogView::records`], which also returns records that are not durable
    /// yet.
    pub fn records(&self, start: Offset) -> LogRecords {
        LogRecords::new(self.view(), start, true)
    }

    /// Waits up to `timeout` for a durable record at `offset` or later. Returns false if there is none because the
    /// time is over or the log was closed or failed.
    pub fn wait_for(&self, offset: Offset, timeout: Duration) -> bool {
        let mut state = self.sync.lock();
        let is_missing =
            |state: &mut SyncState| state.durable_end <= offset && !state.is_closed && state.failed.is_none();
        self.synced.wait_while_for(&mut state, is_missing, timeout);
        state.durable_end > offset
    }

    /// The reading side. It also shows records that are written but not durable yet.
    pub fn view(&self) -> LogView {
        self.log.lock().view()
    }

    /// Returns the log for use by one owner.
    pub fn into_inner(self) -> CommitLog {
        self.log.into_inner()
    }

    fn wait_durable(&self, end: Offset) -> Result<(), AppendError> {
        let mut state = self.sync.lock();
        loop {
            if state.durable_end >= end {
                return Ok(());
            }
            if let Some(reason) = &state.failed {
                return Err(AppendError::Failed { reason: reason.clone(), shortage: None });
            }
            if state.running {
                self.synced.wait(&mut state);
                continue;
            }
            state.running = true;
            drop(state);
            let outcome = self.sync_once();
            state = self.sync.lock();
            state.running = false;
            match outcome {
                Ok(durable_end) => state.durable_end = state.durable_end.max(durable_end),
                Err(error) => state.failed = Some(error.to_string()),
            }
            self.synced.notify_all();
        }
    }

    /// Syncs everything appended so far. Other threads can append meanwhile.
    fn sync_once(&self) -> Result<Offset, AppendError> {
        let pending = {
            let log = self.log.lock();
            // Closing the log syncs it, too. After that, no further sync is possible.
            if log.durable_end() == log.log_end() {
                return Ok(log.durable_end());
            }
            log.prepare_sync()?
        };
        let Some(pending) = pending else { return Ok(self.log.lock().durable_end()) };
        let outcome = pending.run();
        let mut log = self.log.lock();
        // The log may have been closed meanwhile. It has synced these records then, and takes no outcome any more.
        if outcome.is_ok() && log.durable_end() == log.log_end() {
            return Ok(log.durable_end());
        }
        let durable_end = log.finish_sync(&pending, outcome)?;
        // Durable records stay durable even if the checkpoint fails. If the failure is serious, the next append
        // reports it.
        let high_watermark = log.high_watermark();
        let _ = log.maybe_checkpoint(high_watermark);
        Ok(durable_end)
    }
}
