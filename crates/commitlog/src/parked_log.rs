//! Finds the ends of a cleanly closed log without opening it.

use liftbridge_types::{Damage, Offset};

use crate::checkpoint::Checkpoint;
use crate::error::LogError;
use crate::file_names;
use crate::known_damage::KNOWN_DAMAGE;
use crate::release::remove_found;
use crate::storage::{FileEntry, Storage};

/// The ends of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogEnds {
    /// The first offset that the log still keeps.
    pub log_start: Offset,
    /// The offset that the next record gets.
    pub log_end: Offset,
    /// Everything before this offset was known to be committed.
    pub high_watermark: Offset,
    /// The offsets that are noted as unreadable.
    pub damaged: Damage,
}

impl LogEnds {
    /// The ends of the log in `storage`, as opening it would find them.
    ///
    /// `None` if there is no log, or if it must be opened to find out. That is the case if the log was not parked,
    /// its files changed since, some records were set aside, it has transactions, or a later high watermark was noted.
    /// Unknown damage inside the log is not searched for. This reads one small file, and another one if damage is
    /// known.
    ///
    /// # Errors
    /// When the medium cannot be read.
    pub fn of_parked(storage: &dyn Storage) -> Result<Option<Self>, LogError> {
        Self::of_files(storage, &list(storage)?)
    }

    /// Like [`Self::of_parked`], for the owner of a log that stays closed. It also removes the files that retention had
    /// released before a crash. If that fails, it returns `None`, so that the log is opened and reports the error.
    ///
    /// # Errors
    /// As [`Self::of_parked`].
    pub fn of_parked_with_cleanup(storage: &dyn Storage) -> Result<Option<Self>, LogError> {
        let files = list(storage)?;
        let Some(ends) = Self::of_files(storage, &files)? else { return Ok(None) };
        let released = files.into_iter().map(|file| file.name).filter(|it| it.ends_with(file_names::RELEASED_SUFFIX));
        Ok(remove_found(storage, &Vec::from_iter(released)).is_ok().then_some(ends))
    }

    fn of_files(storage: &dyn Storage, files: &[FileEntry]) -> Result<Option<Self>, LogError> {
        let log_files = files.iter().filter_map(|file| Some((file_names::parse_log(&file.name)?, file.bytes)));
        let mut segments: Vec<(Offset, u64)> = log_files.collect();
        segments.sort_unstable();
        let Some(newest) = segments.last() else { return Ok(None) };
        let Some(checkpoint) = Checkpoint::load(storage)?.flatten() else { return Ok(None) };
        if *newest != (checkpoint.segment, checkpoint.file_position) {
            return Ok(None);
        }
        let has = |name: &str| files.iter().any(|file| file.name == name);
        let has_transactions = checkpoint.has_transactions || has(file_names::TRANSACTIONS);
        if has(file_names::SET_ASIDE) || has(file_names::COMMITTED_END) || has_transactions {
            return Ok(None);
        }
        let is_damaged = has(file_names::KNOWN_DAMAGE);
        let damaged = if is_damaged { KNOWN_DAMAGE.read(storage)? } else { Damage::default() };
        // Otherwise the oldest segments have vanished (`S4` of [`crate::recovery`]).
        let begins_there = segments.iter().any(|(base, _)| *base <= checkpoint.log_start);
        Ok(begins_there.then_some(Self {
            log_start: checkpoint.log_start,
            log_end: checkpoint.recovery_offset,
            high_watermark: checkpoint.high_watermark.min(checkpoint.recovery_offset),
            damaged,
        }))
    }
}

fn list(storage: &dyn Storage) -> Result<Vec<FileEntry>, LogError> {
    storage.list().map_err(|error| LogError::new("list", ".", error))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use liftbridge_types::{LeaderEpoch, Timestamp};

    use super::*;
    use crate::batch::BatchBuilder;
    use crate::commit_log::CommitLog;
    use crate::options::{LogOptions, RetentionLimits};
    use crate::storage::{FaultyVolume, Volume};

    /// Small segments, of which retention keeps the newest.
    fn options() -> LogOptions {
        let retention = RetentionLimits { messages: Some(20), ..RetentionLimits::default() };
        LogOptions { segment_bytes_max: 600, index_interval_bytes: 150, retention, ..LogOptions::default() }
    }

    fn open(storage: &Arc<dyn Storage>) -> CommitLog {
        CommitLog::open(Arc::clone(storage), options()).unwrap().0
    }

    fn append(log: &mut CommitLog, count: u64) {
        for _ in 0..count {
            let mut builder = BatchBuilder::new();
            builder.push(None, b"some value", &[]).unwrap();
            log.append(&mut builder, LeaderEpoch::new(1), Timestamp::EPOCH).unwrap();
        }
    }

    #[track_caller]
    fn check_as_opened(storage: &Arc<dyn Storage>) {
        let told = LogEnds::of_parked(&**storage).unwrap();
        let log = open(storage);
        let (log_start, log_end, high_watermark) = (log.log_start(), log.log_end(), log.high_watermark());
        assert_eq!(told, Some(LogEnds { log_start, log_end, high_watermark, damaged: Damage::default() }));
    }

    #[test]
    fn a_parked_log_is_told_as_it_is_opened() {
        let volume = FaultyVolume::new(1);
        let storage = volume.directory("log");
        let mut log = open(&storage);
        for (count, committed) in [(1, 0), (2, 3), (40, 30), (20, 63)] {
            append(&mut log, count);
            log.clean(Timestamp::EPOCH, Offset::new(committed)).unwrap();
            log.park(Offset::new(committed)).unwrap();
            check_as_opened(&storage);
        }
        assert!(log.log_start() > Offset::ZERO, "retention has let go of some");
        log.truncate(Offset::new(60)).unwrap();
        log.park(Offset::new(60)).unwrap();
        check_as_opened(&storage);
        drop(log);
        volume.crash();
        check_as_opened(&volume.directory("log"));
    }

    #[test]
    fn a_log_whose_retention_a_crash_undid_in_part_begins_where_its_checkpoint_says() {
        let volume = FaultyVolume::new(1);
        let storage = volume.directory("log");
        let mut log = open(&storage);
        append(&mut log, 60);
        log.clean(Timestamp::EPOCH, Offset::new(60)).unwrap();
        log.park(Offset::new(60)).unwrap();
        let released: Vec<String> = storage.list().unwrap().into_iter().map(|file| file.name).collect();
        for name in released.iter().filter_map(|name| name.strip_suffix(file_names::RELEASED_SUFFIX)) {
            storage.rename(&format!("{name}{}", file_names::RELEASED_SUFFIX), name).unwrap();
        }
        assert!(log.log_start() > Offset::ZERO);
        drop(log);
        check_as_opened(&storage);
    }

    #[test]
    fn the_ends_of_a_log_that_was_not_parked_are_not_told() {
        let volume = FaultyVolume::new(1);
        let storage = volume.directory("log");
        let told = || LogEnds::of_parked(&*storage).unwrap();
        assert_eq!(told(), None);
        let mut log = open(&storage);
        append(&mut log, 1);
        assert_eq!(told(), None, "there is no checkpoint");
        log.park(Offset::new(1)).unwrap();
        assert!(told().is_some());
        append(&mut log, 1);
        assert_eq!(told(), None, "more was appended");
        append(&mut log, 40);
        assert_eq!(told(), None, "other segments were begun");
        log.park(Offset::new(1)).unwrap();
        assert!(told().is_some());
        volume.flip_bit("log/checkpoint", 30, 1).unwrap();
        assert_eq!(told(), None, "the checkpoint is garbled");
    }

    #[test]
    fn looking_changes_nothing_and_costs_little_however_long_the_log_is() {
        let volume = FaultyVolume::new(1);
        let storage = volume.directory("log");
        let mut log =
            CommitLog::open(Arc::clone(&storage), LogOptions { segment_bytes_max: 1, ..options() }).unwrap().0;
        append(&mut log, 500);
        log.park(Offset::new(500)).unwrap();
        let before = (storage.list().unwrap(), volume.operation_count());
        assert_eq!(LogEnds::of_parked(&*storage).unwrap().map(|ends| ends.log_end), Some(Offset::new(500)));
        let operations = volume.operation_count() - before.1;
        assert!(operations <= 4, "{operations} operations");
        assert_eq!(storage.list().unwrap(), before.0);
    }
}
