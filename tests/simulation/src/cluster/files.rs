//! The files of one directory in memory, and the ways in which a disk or a careless operator may harm them.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};

use liftbridge_commitlog::scan::{ScanItem, log_files, scan_file};
use liftbridge_commitlog::{Batch, MemoryVolume, Storage, Volume};
use liftbridge_dice::Dice;
use liftbridge_types::Offset;

/// A key file has its key at its start, and again from this byte to its end.
const SECOND_KEY_COPY_START: usize = 4096;

/// The content of each file, by its name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Files(BTreeMap<String, Vec<u8>>);

/// What happens to a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Harm {
    /// A file loses its end.
    Cut { name: String, bytes: usize },
    /// A file is gone.
    Delete { name: String },
    /// A file gets its content of some seconds ago.
    SetBack { name: String },
    /// All files are gone.
    DeleteAll,
    /// The whole directory is as it was some seconds ago. No file shows that.
    SetBackAll,
}

impl Harm {
    /// Some harm to one of these files. The newest log file is hit most often, because it has the most to lose.
    pub(super) fn to_one_of(files: &Files, dice: &mut Dice) -> Option<Self> {
        let names = Vec::from_iter(files.0.keys());
        let newest_log = names.iter().rfind(|name| name.strip_suffix(".log").is_some()).filter(|_| dice.percent(50));
        let name = (*newest_log.or_else(|| names.get(dice.index(names.len().max(1))))?).clone();
        Some(match dice.below(3) {
            0 => Self::Cut { bytes: dice.index(files.0[&name].len().max(1)), name },
            1 => Self::Delete { name },
            _ => Self::SetBack { name },
        })
    }

    /// The one file that it hits.
    pub(super) fn file(&self) -> Option<&str> {
        match self {
            Self::Cut { name, .. } | Self::Delete { name } | Self::SetBack { name } => Some(name),
            Self::DeleteAll | Self::SetBackAll => None,
        }
    }

    /// Its name in the summary.
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Cut { .. } => "files cut",
            Self::Delete { .. } => "files deleted",
            Self::SetBack { .. } => "files set back",
            Self::DeleteAll => "directories deleted",
            Self::SetBackAll => "directories set back",
        }
    }
}

impl Files {
    pub(super) fn read(storage: &dyn Storage) -> io::Result<Self> {
        let mut files = BTreeMap::new();
        for file in storage.list()? {
            let mut content = vec![0; usize::try_from(file.bytes).expect("it is small")];
            let bytes = storage.open(&file.name)?.read_at(&mut content, 0)?;
            content.truncate(bytes);
            files.insert(file.name, content);
        }
        Ok(Self(files))
    }

    /// Leaves out the log files that can no longer be decrypted. The first copy of a key is enough.
    pub(super) fn without_logs_that_lost_their_keys(&self, before: &Self) -> Self {
        let mut files = self.0.clone();
        for (name, whole) in &before.0 {
            if let Some(base) = name.strip_suffix(".key")
                && self.0.get(name).map_or(0, Vec::len) < whole.len() % SECOND_KEY_COPY_START
            {
                files.remove(&format!("{base}.log"));
            }
        }
        Self(files)
    }

    /// Replaces the files in `storage` with these, durably.
    pub(super) fn write(&self, storage: &dyn Storage) -> io::Result<()> {
        for file in storage.list()? {
            storage.remove(&file.name)?;
        }
        for (name, content) in &self.0 {
            let file = storage.create(name)?;
            file.append(0, &mut [IoSlice::new(content)])?;
            file.sync()?;
        }
        storage.sync_directory()
    }

    /// These files after some harm. `older` are the files of some seconds ago.
    pub(super) fn after(&self, harm: &Harm, older: &Self) -> Self {
        let mut files = self.0.clone();
        match harm {
            Harm::Cut { name, bytes } => files.entry(name.clone()).or_default().truncate(*bytes),
            Harm::Delete { name } => drop(files.remove(name)),
            Harm::SetBack { name } => drop(files.insert(name.clone(), older.0.get(name).cloned().unwrap_or_default())),
            Harm::DeleteAll => files.clear(),
            Harm::SetBackAll => files.clone_from(&older.0),
        }
        Self(files)
    }

    /// The last offset of each batch with records and of each transaction marker that the log files have. It is found
    /// without the log's recovery, which is under test.
    pub(super) fn last_offsets(&self) -> Vec<Offset> {
        self.last_offsets_of(&|batch| batch.header().record_count > 0 || batch.role().is_marker())
    }

    /// The same with the batches that compaction has left without records.
    pub(super) fn last_offsets_of_all_batches(&self) -> Vec<Offset> {
        self.last_offsets_of(&|_| true)
    }

    fn last_offsets_of(&self, counts: &dyn Fn(&Batch) -> bool) -> Vec<Offset> {
        let storage = MemoryVolume::new().directory("log");
        self.write(&*storage).expect("it is in memory");
        let mut offsets = Vec::new();
        for file in log_files(&*storage).expect("it is in memory") {
            let note = |item| {
                if let ScanItem::Batch { batch, .. } = item
                    && counts(&batch)
                {
                    offsets.extend(batch.header().end_offset().previous());
                }
                true
            };
            scan_file(&*storage, &file, note).expect("it is in memory");
        }
        offsets
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use liftbridge_commitlog::{CommitLog, LogOptions, ProducerStamp};
    use liftbridge_types::{LeaderEpoch, Timestamp};

    use super::*;

    #[test]
    fn a_log_with_only_a_transaction_marker_has_an_offset_to_lose() {
        let storage = MemoryVolume::new().directory("log");
        let (mut log, _) = CommitLog::open(Arc::clone(&storage), LogOptions::default()).unwrap();
        let producer = ProducerStamp { id: 1, epoch: 0, base_sequence: 0 };
        log.append_marker(producer, true, LeaderEpoch::new(1), Timestamp::EPOCH).unwrap();
        log.close().unwrap();
        assert_eq!(Files::read(&*storage).unwrap().last_offsets(), [Offset::ZERO]);
    }

    #[test]
    fn a_batch_without_records_counts_only_among_all_batches() {
        let storage = MemoryVolume::new().directory("log");
        let (mut log, _) = CommitLog::open(Arc::clone(&storage), LogOptions::default()).unwrap();
        log.give_up_end(Offset::ZERO..Offset::new(3), LeaderEpoch::new(1)).unwrap();
        log.close().unwrap();
        let files = Files::read(&*storage).unwrap();
        assert_eq!(files.last_offsets(), []);
        assert_eq!(files.last_offsets_of_all_batches(), [Offset::new(2)]);
    }
}
