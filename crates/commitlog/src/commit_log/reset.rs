//! Empties a log and lets it continue at a later offset.
//!
//! The end of the log must never fall below what is committed: a replica that failed in between would give those
//! offsets again. So the records before the high watermark go as by retention. In a log that reaches the new start, all
//! records before that start do, because its high watermark may lag. The other records are cut off. Then a checkpoint
//! states that an empty log begins at the new start, and the empty file is removed.

use liftbridge_types::Offset;

use super::CommitLog;
use crate::checkpoint::Checkpoint;
use crate::error::AppendError;
use crate::file_names;
use crate::small_file;

impl CommitLog {
    /// Durably removes every record and continues at `start`. `start` must not be before the log start. The records
    /// in between were removed on the leader and will not follow.
    ///
    /// # Errors
    /// When the storage fails. Some or all records may then be gone, and the log may be read-only until it is opened
    /// again.
    pub fn reset(&mut self, start: Offset) -> Result<(), AppendError> {
        // After a trim, the log may start inside its first segment.
        let first = self.shared.segments().first().map_or(self.log_start(), |first| first.base());
        let cut = if self.log_end() >= start { start } else { self.high_watermark() };
        self.truncate(cut.max(first))?;
        let end = self.log_end();
        if end > first {
            self.remove_all_records()?;
        } else if start <= end {
            return Ok(());
        }
        let result = self.begin_at(start).and_then(|()| self.cut_transactions());
        result.map_err(|error| self.fail_if_storage(error))
    }

    /// Leaves one empty segment at the log end.
    fn remove_all_records(&mut self) -> Result<(), AppendError> {
        let end = self.log_end();
        self.trim(end, end)?;
        self.remove_released()?;
        // A full disk has room for the empty segment only now.
        if self.shared.segments().last().is_some_and(|newest| newest.base() < end) {
            self.roll()?;
        }
        self.let_go_before(end, end)?;
        Ok(self.remove_released().map(drop)?)
    }

    /// Writes the checkpoint of a log without segments that begins at `start`.
    pub(super) fn write_empty_checkpoint(&mut self, start: Offset) -> Result<(), AppendError> {
        let checkpoint = Checkpoint {
            segment: start,
            file_position: 0,
            recovery_offset: start,
            log_start: start,
            high_watermark: start,
            newest_time: self.newest_time,
            has_transactions: self.has_transactions(),
            has_producers: self.has_producers,
        };
        checkpoint.write(self.storage())?;
        self.checkpointed = None;
        Ok(())
    }

    fn begin_at(&mut self, start: Offset) -> Result<(), AppendError> {
        let emptied = self.shared.segments();
        self.active = None;
        self.truncation_count += 1;
        self.clear_tail();
        self.write_empty_checkpoint(start)?;
        self.sync_directory()?;
        self.shared.set_log_end(start);
        self.high_watermark = start;
        self.noted_high_watermark = start;
        self.noted_synced_end = start;
        self.shared.set_durable_end(start);
        self.shared.replace_segments(Vec::new());
        self.shared.set_log_start(start);
        for segment in emptied.iter().rev() {
            small_file::remove(self.storage(), &file_names::index(segment.base()))?;
            small_file::remove(self.storage(), &file_names::log(segment.base()))?;
            self.sync_directory()?;
            self.remove_key(segment)?;
        }
        self.epochs_dirty |= self.epochs.truncate(Offset::ZERO);
        self.store_epochs()
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_types::{LeaderEpoch, Offset, Timestamp};

    use crate::batch::BatchBuilder;
    use crate::storage::{FaultyVolume, MemoryVolume, Volume};
    use crate::{CommitLog, LogOptions};

    fn open(volume: &dyn Volume) -> CommitLog {
        CommitLog::open(volume.directory("log"), LogOptions::default()).unwrap().0
    }

    fn append(log: &mut CommitLog, value: &str, epoch: u64) -> Offset {
        let mut batch = BatchBuilder::new();
        batch.push(None, value.as_bytes(), &[]).unwrap();
        log.append(&mut batch, LeaderEpoch::new(epoch), Timestamp::from_nanos(1)).unwrap().offsets.start
    }

    #[track_caller]
    fn check(log: &CommitLog, start: u64, end: u64) {
        assert_eq!(
            (log.log_start(), log.log_end(), log.durable_end()),
            (Offset::new(start), Offset::new(end), log.log_end())
        );
    }

    #[test]
    fn a_log_goes_on_at_a_later_offset_and_stays_there() {
        let volume = MemoryVolume::new();
        let mut log = open(&volume);
        append(&mut log, "gone", 3);
        log.reset(Offset::new(100)).unwrap();
        check(&log, 100, 100);
        assert_eq!(log.leader_epochs(), []);
        drop(log);
        let mut log = open(&volume);
        check(&log, 100, 100);
        assert_eq!(append(&mut log, "next", 4), Offset::new(100));
        log.sync().unwrap();
        drop(log);
        let log = open(&volume);
        check(&log, 100, 101);
        assert_eq!(log.leader_epochs(), [(LeaderEpoch::new(4), Offset::new(100))]);
        let read = log.view().reader(Offset::ZERO).read(Offset::MAX, 1024).unwrap();
        assert_eq!(read[0].header().base_offset, Offset::new(100));
    }

    #[test]
    fn a_log_that_reaches_the_new_start_does_so_after_a_power_cut_at_any_operation() {
        for start in [2, 3].map(Offset::new) {
            for after in 0..100 {
                let volume = FaultyVolume::new(after);
                let mut log = open(&volume);
                for value in ["a", "b", "c"] {
                    append(&mut log, value, 3);
                }
                log.park(Offset::ZERO).unwrap();
                volume.cut_power(Some(after));
                let done = log.reset(start).is_ok();
                drop(log);
                volume.crash();
                let log = open(&volume);
                assert!(log.log_end() >= start, "after {after}: ends at {}", log.log_end());
                assert!(log.high_watermark() <= log.log_start(), "after {after}: a record counts as committed");
                if done {
                    check(&log, start.get(), start.get());
                }
            }
        }
    }

    #[test]
    fn an_empty_log_goes_on_at_a_later_offset() {
        let volume = MemoryVolume::new();
        let mut log = open(&volume);
        log.reset(Offset::new(7)).unwrap();
        log.reset(Offset::new(9)).unwrap();
        check(&log, 9, 9);
        drop(log);
        check(&open(&volume), 9, 9);
    }

    #[test]
    fn after_a_power_cut_at_any_operation_the_log_ends_at_its_high_watermark_or_at_the_new_start() {
        for after in 0..80 {
            let volume = FaultyVolume::new(after);
            let mut log = open(&volume);
            for value in ["a", "b", "c"] {
                append(&mut log, value, 3);
            }
            log.park(Offset::new(3)).unwrap();
            volume.cut_power(Some(after));
            let done = log.reset(Offset::new(100)).is_ok();
            drop(log);
            volume.crash();
            let log = open(&volume);
            let end = log.log_end().get();
            assert!(end == 3 || end == 100, "after {after}: ends at {end}");
            assert!(!done || (log.log_start(), end) == (Offset::new(100), 100), "after {after}");
        }
    }
}
