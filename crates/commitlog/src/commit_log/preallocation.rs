//! Writes zeros ahead of the appends, so that small syncs take less time.
//!
//! A sync of a file that has grown also writes the file system's own journal. That is about half of its time. Appends
//! that overwrite zeros do not grow the file. Reserving blocks with `fallocate` would not help: the first write to such
//! a block changes metadata, too.
//!
//! Invariant: only the active segment has zeros after its last batch. After a crash, recovery cuts them off (`A4`).

use std::io::IoSlice;
use std::ops::Range;

use super::CommitLog;
use super::durability::sync_unless_failed;
use crate::error::{AppendError, LogError};
use crate::storage::BLOCK_BYTES;

/// For larger syncs, writing their bytes twice would cost more than it saves.
const SYNC_BYTES_MAX: u64 = 128 * 1024;
/// From how many syncs the usual size is judged. A log that is rarely written gets no zeros.
const SYNCS_JUDGED_MIN: u64 = 8;
/// For how many syncs zeros are written at once.
const SYNCS_AHEAD: u64 = 32;
/// More zeros at once would delay their sync for too long.
const AHEAD_BYTES_MAX: u64 = 1024 * 1024;
/// The most zeros after the last batch.
pub(crate) const ZEROS_BYTES_MAX: u64 = AHEAD_BYTES_MAX + BLOCK_BYTES as u64;

/// The zeros of the active segment, or of the journal's newest file.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Preallocation {
    /// The file position up to which zeros were written.
    end: u64,
    /// The syncs since the last judgement, and the file position at which the first of them began.
    sync_count: u64,
    counted_from: u64,
}

impl Preallocation {
    /// For a file that is overwritten from its start, and already has this length.
    pub(crate) fn up_to(end: u64) -> Self {
        Self { end, ..Self::default() }
    }

    /// The zeros to write before a sync of these bytes. No zeros go beyond `file_bytes_max`.
    pub(crate) fn before_sync(&mut self, unsynced: Range<u64>, file_bytes_max: u64) -> Option<Range<u64>> {
        if self.sync_count == 0 {
            self.counted_from = unsynced.start;
        }
        self.sync_count += u64::from(!unsynced.is_empty());
        if unsynced.end <= self.end || self.sync_count < SYNCS_JUDGED_MIN {
            return None;
        }
        // This includes the bytes of syncs that the caller has not announced.
        let usual_bytes = (unsynced.end - self.counted_from) / std::mem::take(&mut self.sync_count);
        if usual_bytes > SYNC_BYTES_MAX {
            return None;
        }
        let ahead = AHEAD_BYTES_MAX.min(usual_bytes * SYNCS_AHEAD);
        self.end = (unsynced.end + ahead).next_multiple_of(BLOCK_BYTES as u64).min(file_bytes_max);
        Some(unsynced.end..self.end).filter(|zeros| !zeros.is_empty())
    }
}

impl CommitLog {
    /// Makes the next small syncs faster, for a caller that syncs after every few records. Call this before each
    /// [`CommitLog::sync`]. From time to time it writes up to 1 MiB of zeros after the last batch, which later appends
    /// overwrite. So the storage must allow [appends](crate::StorageFile::append) before the end of a file.
    ///
    /// [`CommitLog::park`] removes the zeros. If the log is dropped without that, the next opening cuts them off.
    ///
    /// # Errors
    /// When the storage fails. The log is then read-only until it is opened again. A full disk is no error.
    pub fn preallocate(&mut self) -> Result<(), AppendError> {
        self.check_usable()?;
        let Some(active) = &mut self.active else { return Ok(()) };
        let unsynced = active.durable_bytes..active.segment.log_bytes();
        let Some(zeros) = active.preallocation.before_sync(unsynced, self.options.segment_bytes_max) else {
            return Ok(());
        };
        let zeros = vec![0; usize::try_from(zeros.end - zeros.start).unwrap_or_default()];
        match self.write(&mut [IoSlice::new(&zeros)]) {
            // The log stays usable only if the disk is full.
            Err(error) if self.failed.is_some() => Err(error),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Makes all records durable, and durably cuts off the zeros after them.
    pub(super) fn sync_and_trim(&mut self) -> Result<(), AppendError> {
        self.sync()?;
        let Some(active) = &mut self.active else { return Ok(()) };
        let end = active.segment.log_bytes();
        if std::mem::take(&mut active.preallocation).end <= end {
            return Ok(());
        }
        let trimmed = active.file.truncate(end).and_then(|()| sync_unless_failed(&*active.file, &active.sync_failed));
        trimmed.map_err(|error| LogError::new("truncate", active.segment.log_name(), error)).map_err(|e| self.fail(e))
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_types::Offset;

    use super::*;
    use crate::options::LogOptions;
    use crate::scan::log_files;
    use crate::storage::{FaultyVolume, Volume};
    use crate::testing::{append, survey};

    fn open(volume: &FaultyVolume, segment_bytes_max: u64) -> (CommitLog, crate::RecoveryReport) {
        CommitLog::open(volume.directory("log"), LogOptions { segment_bytes_max, ..LogOptions::default() }).unwrap()
    }

    fn append_and_sync(log: &mut CommitLog, count: u64) {
        for _ in 0..count {
            append(log, 1);
            log.preallocate().unwrap();
            log.sync().unwrap();
        }
    }

    fn file_bytes(volume: &FaultyVolume) -> u64 {
        log_files(&*volume.directory("log")).unwrap().iter().map(|file| file.bytes).sum()
    }

    #[test]
    fn few_of_many_small_syncs_grow_the_file() {
        let volume = FaultyVolume::new(1);
        let (mut log, _) = open(&volume, u64::MAX);
        append_and_sync(&mut log, SYNCS_JUDGED_MIN - 1);
        assert_eq!(file_bytes(&volume), log.size_bytes(), "a log that is rarely written has no zeros");
        let mut lengths: Vec<u64> = (0..320).map(|_| (append_and_sync(&mut log, 1), file_bytes(&volume)).1).collect();
        lengths.dedup();
        assert!(lengths.len() <= 11, "{lengths:?}");
    }

    #[test]
    fn syncs_get_zeros_only_if_they_are_small_on_average() {
        let zeros = |every: u64| {
            let mut preallocation = Preallocation::default();
            (0..100).find_map(|sync| preallocation.before_sync(sync * every..sync * every + 100, u64::MAX))
        };
        assert_eq!(zeros(100), Some(800..4096));
        assert!(zeros(SYNC_BYTES_MAX).is_some_and(|zeros| zeros.end - zeros.start <= ZEROS_BYTES_MAX));
        assert_eq!(zeros(2 * SYNC_BYTES_MAX), None, "large syncs ran between the small ones");
    }

    #[test]
    fn parked_cut_and_sealed_files_have_no_zeros_even_after_a_crash() {
        type Change = fn(&mut CommitLog) -> Result<(), AppendError>;
        let changes: [Change; 3] = [|log| log.park(Offset::ZERO), |log| log.truncate(Offset::new(15)), CommitLog::roll];
        for (seed, change) in (0..30).zip(changes.iter().cycle()) {
            let volume = FaultyVolume::new(seed);
            let (mut log, _) = open(&volume, u64::MAX);
            append_and_sync(&mut log, 20);
            assert!(file_bytes(&volume) > log.size_bytes());
            change(&mut log).unwrap();
            volume.crash();
            assert_eq!(file_bytes(&volume), log.size_bytes());
        }
    }

    #[test]
    fn after_a_crash_the_zeros_are_cut_off_and_every_record_is_there() {
        let volume = FaultyVolume::new(1);
        let (mut log, _) = open(&volume, 5000);
        append_and_sync(&mut log, 120);
        let zeros = file_bytes(&volume) - log.size_bytes();
        drop(log);
        volume.crash();
        let (log, report) = open(&volume, 5000);
        assert!(zeros > 0);
        assert_eq!((report.bytes_cut, survey(&log)), (zeros, ((0..120).collect(), vec![])));
    }

    #[test]
    fn a_disk_without_room_for_zeros_still_takes_records() {
        let volume = FaultyVolume::new(1);
        let (mut log, _) = open(&volume, u64::MAX);
        append_and_sync(&mut log, SYNCS_JUDGED_MIN - 1);
        volume.limit_free_bytes(Some(1000));
        append_and_sync(&mut log, 4);
        assert_eq!((log.durable_end(), file_bytes(&volume)), (Offset::new(11), log.size_bytes()));
    }
}
