//! Functions for programs that do not replicate the log. They choose the leader epoch and the high watermark
//! themselves: every durable record counts as committed.

use liftbridge_types::{LeaderEpoch, Offset, Timestamp};
use thiserror::Error;

use super::CommitLog;
use crate::batch::BatchBuilder;
use crate::error::AppendError;
use crate::record::RecordTooLarge;

/// The epoch of the first record in a log.
const FIRST_EPOCH: LeaderEpoch = LeaderEpoch::new(1);

/// The error message for appends to a closed log.
const CLOSED: &str = "the log was closed";

/// A record was not appended.
#[derive(Debug, Error)]
pub enum AppendRecordError {
    /// The record does not fit into a batch.
    #[error(transparent)]
    TooLarge(#[from] RecordTooLarge),
    /// The log refused the record.
    #[error(transparent)]
    Append(#[from] AppendError),
}

impl CommitLog {
    /// Appends one record and returns its offset. The record is written when this returns; [`CommitLog::sync`] makes
    /// it durable. Many records are stored faster as one batch, with [`CommitLog::append`].
    ///
    /// # Errors
    /// When the record is too large or the storage fails. Nothing was appended then.
    pub fn append_record(
        &mut self,
        key: Option<&[u8]>,
        value: impl AsRef<[u8]>,
        now: impl Into<Timestamp>,
    ) -> Result<Offset, AppendRecordError> {
        let mut builder = BatchBuilder::new();
        builder.push(key, value.as_ref(), &[])?;
        self.note_high_watermark(self.durable_end());
        Ok(self.append(&mut builder, self.newest_epoch(), now.into())?.offsets.start)
    }

    /// The leader epoch for a log without replicas: that of the newest record, or 1.
    pub(crate) fn newest_epoch(&self) -> LeaderEpoch {
        self.epochs.newest().unwrap_or(FIRST_EPOCH)
    }

    /// Closes the log. Everything in it is then durable and committed, and the next opening has nothing to recover.
    /// Readers can continue. To append again, open the log again. A log that is dropped without this call loses
    /// nothing that was synced.
    ///
    /// If the log has replicas, close it with [`CommitLog::park`] and pass the high watermark.
    ///
    /// # Errors
    /// When the storage fails. The log is then still open, or read-only until it is opened again.
    pub fn close(&mut self) -> Result<(), AppendError> {
        if self.failed.as_deref() == Some(CLOSED) {
            return Ok(());
        }
        self.end_compaction();
        self.park(self.log_end())?;
        self.remove_released()?;
        self.end(CLOSED.to_owned());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::error::OpenError;
    use crate::options::LogOptions;
    use crate::storage::{DiskVolume, Storage, Volume};

    #[test]
    fn a_closed_log_is_opened_clean_and_takes_no_more_until_then() {
        let directory = tempfile::tempdir().unwrap();
        let storage: Arc<dyn Storage> = DiskVolume::new(directory.path()).directory("log");
        for round in 0..3 {
            let (mut log, report) = CommitLog::open(Arc::clone(&storage), LogOptions::default()).unwrap();
            assert!(report.rebuilt.is_empty() && (report.clean || round == 0), "{report:?}");
            assert_eq!(log.high_watermark(), Offset::new(round));
            assert_eq!(log.append_record(None, "value", Timestamp::EPOCH).unwrap(), Offset::new(round));
            log.close().unwrap();
            log.close().unwrap();
            assert!(log.append_record(None, "value", Timestamp::EPOCH).is_err());
            assert_eq!(log.view().get(Offset::new(round)).unwrap().unwrap().value, "value");
        }
    }

    #[test]
    fn a_log_that_failed_can_be_opened_again_and_changes_nothing_any_more() {
        let directory = tempfile::tempdir().unwrap();
        let open = || CommitLog::open(DiskVolume::new(directory.path()).directory("log"), LogOptions::default());
        let mut log = open().unwrap().0;
        log.append_record(None, "durable", Timestamp::EPOCH).unwrap();
        log.sync().unwrap();
        log.append_record(None, "lost", Timestamp::EPOCH).unwrap();
        let pending = log.prepare_sync().unwrap().unwrap();
        let failure = || Err(std::io::Error::other("the disk is broken"));
        log.finish_sync(&pending, failure()).unwrap_err();
        log.close().unwrap_err();

        let mut next = open().unwrap().0;
        assert_eq!(next.append_record(None, "next", Timestamp::EPOCH).unwrap(), Offset::new(1));
        log.finish_sync(&pending, failure()).unwrap_err();
        log = next;
        log.close().unwrap();
        log = open().unwrap().0;
        assert_eq!(log.view().get(Offset::new(1)).unwrap().unwrap().value, "next");
        assert!(matches!(open(), Err(OpenError::InUse { .. })));
    }

    #[test]
    fn a_log_is_opened_once_until_it_is_closed_dropped_or_deleted() {
        let directory = tempfile::tempdir().unwrap();
        let volume = DiskVolume::new(directory.path());
        let open = || CommitLog::open(volume.directory("a/log"), LogOptions::default()).map(|(log, _)| log);
        let mut log = open().unwrap();
        let check_refused = || match open() {
            Err(OpenError::InUse { directory: named }) => assert_eq!(named, directory.path().join("a/log")),
            other => panic!("{other:?}"),
        };
        check_refused();
        log.append_record(None, "value", Timestamp::EPOCH).unwrap();
        log.park(Offset::new(1)).unwrap();
        check_refused();
        log.close().unwrap();
        let mut log = open().unwrap();
        log.mark_deleted();
        drop(open().unwrap());
        drop(open().unwrap());
        CommitLog::open(volume.directory("a/other"), LogOptions::default()).unwrap();
    }
}
