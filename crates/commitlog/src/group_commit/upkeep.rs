//! Regular maintenance and closing of a log that threads share. Compaction runs while other threads append. There are
//! no replicas, so every durable record counts as committed.

use std::ops::ControlFlow;

use liftbridge_types::{Offset, Timestamp};

use super::GroupCommitLog;
use crate::compaction::{CompactionError, CompactionTotals};
use crate::error::AppendError;

impl GroupCommitLog {
    /// Removes the oldest segments beyond the limits in [`LogOptions::retention`](crate::LogOptions::retention) and
    /// returns how many. Call it regularly.
    ///
    /// # Errors
    /// When the storage fails. The next call removes the rest.
    pub fn clean(&self, now: impl Into<Timestamp>) -> Result<usize, AppendError> {
        let mut log = self.log.lock();
        let durable_end = log.durable_end();
        let count = log.clean(now.into(), durable_end)?;
        log.remove_released()?;
        Ok(count)
    }

    /// Removes every record before `start`, but no record that is not durable yet.
    ///
    /// # Errors
    /// As [`CommitLog::trim`](crate::CommitLog::trim).
    pub fn trim(&self, start: Offset) -> Result<(), AppendError> {
        let mut log = self.log.lock();
        let durable_end = log.durable_end();
        log.trim(start.min(durable_end), durable_end)?;
        Ok(log.remove_released().map(drop)?)
    }

    /// Compacts the log according to [`LogOptions::compaction`](crate::LogOptions::compaction) if there is enough to
    /// do: only the newest record of each key stays. Other threads can append while it reads and writes segments.
    /// Call it regularly. If another thread is already compacting the log, the call returns at once.
    ///
    /// # Errors
    /// When the storage fails. Segments that were already compacted stay compacted.
    pub fn compact(&self, now: impl Into<Timestamp>) -> Result<CompactionTotals, AppendError> {
        let begun = {
            let mut log = self.log.lock();
            let durable_end = log.durable_end();
            log.begin_compaction(now.into(), durable_end)
        };
        let Some(mut compaction) = begun else { return Ok(CompactionTotals::default()) };
        loop {
            match compaction.run(|_| ControlFlow::Continue(())) {
                Ok(()) => {}
                Err(CompactionError::Stopped) => return Ok(compaction.totals()),
                Err(CompactionError::Storage(error)) => return Err(error.into()),
                Err(CompactionError::Key(error)) => return Err(AppendError::Key(error)),
            }
            let may_have_more = self.log.lock().take_compacted(&mut compaction)?;
            if !may_have_more {
                return Ok(compaction.totals());
            }
        }
    }

    /// Writes a checkpoint, so that opening the log after a crash scans less of it. Appends also write one after
    /// every [`LogOptions::checkpoint_interval_bytes`](crate::LogOptions::checkpoint_interval_bytes).
    ///
    /// # Errors
    /// When the storage fails.
    pub fn checkpoint(&self) -> Result<(), AppendError> {
        let mut log = self.log.lock();
        let log_end = log.log_end();
        log.checkpoint(log_end)
    }

    /// Closes the log for all threads, as [`CommitLog::close`](crate::CommitLog::close) does. Running appends either
    /// store their records or fail. Threads that wait for a record wake up.
    ///
    /// # Errors
    /// When the storage fails. The log is then still open.
    pub fn close(&self) -> Result<(), AppendError> {
        let log_end = {
            let mut log = self.log.lock();
            log.close()?;
            log.log_end()
        };
        let mut state = self.sync.lock();
        state.durable_end = state.durable_end.max(log_end);
        state.is_closed = true;
        self.synced.notify_all();
        Ok(())
    }
}
