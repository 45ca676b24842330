//! Shows what opening a log would find and do, without changing the medium. For offline tools. The rules are those of
//! [`crate::recovery`].
//!
//! A server may be using the directory. The result shows the log at one moment: later appends are missing, and a
//! batch that was just being written looks like a torn tail.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use liftbridge_types::{LeaderEpoch, Offset};

use crate::batch::{Batch, BatchError};
use crate::checkpoint::Checkpoint;
use crate::commit_log::ZEROS_BYTES_MAX;
use crate::encryption::{LogKeys, segment_key};
use crate::error::{KeyFileError, LogError, OpenError};
use crate::file_names;
use crate::foreign_files::begins_foreign;
use crate::options::LogOptions;
use crate::reader::LogView;
use crate::recovery::{Evidence, Recovered, RecoveryReport, recover};
use crate::scan::{LogFile, ScanItem, log_files, scan_file};
use crate::segment::Segment;
use crate::shared::Shared;
use crate::small_file;
use crate::storage::{OverlayDirectory, Storage};
use crate::transactions::loading::Loading;

/// How often the directory is read again if it changes meanwhile.
const ATTEMPTS_MAX: usize = 10;

/// An upper limit for the size of a checkpoint. A larger file is not a checkpoint and is not loaded.
const CHECKPOINT_BYTES_MAX: u64 = 4096;

/// The same for an index, which has an entry for every few KiB of at most 4 GiB.
const INDEX_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// A log as opening it would leave it. All changes stay in memory, and the directory is not changed.
#[derive(Debug)]
pub struct Rehearsal {
    storage: Arc<OverlayDirectory>,
    files: Vec<LogFile>,
    foreign_file: Option<LogFile>,
    recovered: Recovered,
}

impl Rehearsal {
    /// Opens the log in `storage` like [`CommitLog::open`](crate::CommitLog::open), but keeps all changes in memory.
    ///
    /// # Errors
    /// As [`CommitLog::open`](crate::CommitLog::open).
    pub fn of(storage: &Arc<dyn Storage>) -> Result<Self, OpenError> {
        let mut attempts = 1;
        loop {
            let evidence = Evidence::read(&**storage)?;
            match Self::on(as_of_now(storage)?, &evidence) {
                // A server may remove old files at any time.
                Err(OpenError::Storage(error)) if attempts < ATTEMPTS_MAX && is_gone(&error) => attempts += 1,
                rehearsed => return rehearsed,
            }
        }
    }

    fn on(storage: OverlayDirectory, evidence: &Evidence) -> Result<Self, OpenError> {
        let found = log_files(&storage)?;
        // Recovery truncates only the newest file.
        let foreign_file = match found.last() {
            Some(newest) if begins_foreign(&storage, newest)? => Some(newest.clone()),
            _ => None,
        };
        // No look-ups follow, so rebuilt indexes need no entries.
        let options = LogOptions { index_interval_bytes: u32::MAX, ..LogOptions::default() };
        let recovered = recover(&storage, &options, evidence)?;
        let mut files = log_files(&storage)?;
        files.retain(|file| found.iter().any(|known| known.base == file.base));
        let is_emptied = |file: &LogFile| files.iter().any(|left| left.base == file.base && left.bytes == 0);
        let foreign_file = foreign_file.filter(is_emptied);
        recovered.segments.iter().filter(|one| recovered.keys.contains_key(&one.base())).for_each(|one| one.lock());
        Ok(Self { storage: Arc::new(storage), files, foreign_file, recovered })
    }

    pub(crate) fn storage(&self) -> &dyn Storage {
        &*self.storage
    }

    /// The log files that would remain, ascending, with the lengths that they would have: without a torn tail.
    pub fn files(&self) -> &[LogFile] {
        &self.files
    }

    /// The log file that opening would empty although its content does not come from a torn write. Another program
    /// wrote it, or all of it is damaged.
    pub fn foreign_file(&self) -> Option<&LogFile> {
        self.foreign_file.as_ref()
    }

    /// The offsets that the log would cover.
    pub fn offsets(&self) -> Range<Offset> {
        self.recovered.log_start..self.recovered.log_end
    }

    /// The end of the records that the log knows to be committed.
    pub fn high_watermark(&self) -> Offset {
        self.recovered.high_watermark
    }

    /// Each leader epoch with the offset of its first record, ascending.
    pub fn leader_epochs(&self) -> &[(LeaderEpoch, Offset)] {
        self.recovered.epochs.entries()
    }

    /// What opening would find and repair.
    pub fn report(&self) -> &RecoveryReport {
        &self.recovered.report
    }

    /// Whether the log has data keys, so that some of it is or may be encrypted.
    pub fn is_encrypted(&self) -> bool {
        !self.recovered.keys.is_empty()
    }

    /// Makes encrypted batches readable with `keys` from now on.
    ///
    /// # Errors
    /// When a data key cannot be unwrapped: returns the first error. Segments with other keys are readable all the
    /// same.
    pub fn unlock(&self, keys: &LogKeys) -> Result<(), KeyFileError> {
        let mut unlocked = Ok(());
        for segment in &self.recovered.segments {
            let Some(wrapped) = self.recovered.keys.get(&segment.base()) else { continue };
            match segment_key::open(keys, segment.base(), wrapped) {
                Ok(key) => segment.set_key(key),
                Err(error) => unlocked = unlocked.and(Err(error)),
            }
        }
        unlocked
    }

    pub(crate) fn expects_producers(&self) -> bool {
        self.recovered.has_producers
    }

    /// The log as readers would find it. Batches without an available key count as damaged.
    pub fn view(&self) -> LogView {
        let Recovered { segments, log_start, log_end, .. } = &self.recovered;
        let storage = Arc::clone(&self.storage) as Arc<dyn Storage>;
        let view = LogView::new(Arc::new(Shared::new(storage, segments.clone(), *log_start, *log_end)));
        if self.recovered.has_transactions {
            // The stored high watermark may lag. A marker is written after its decision, so each one counts.
            let (high_watermark, set_aside) = (*log_end, &self.recovered.set_aside);
            // After a failure, transactional batches count as damaged.
            let _ = Loading { view: &view, high_watermark, set_aside }.load();
        }
        view
    }

    /// Scans one of [`Rehearsal::files`] as it would be after opening, like [`scan_file`]. Encrypted batches are
    /// decrypted if [`Rehearsal::unlock`] had their key. Batches whose key is lost are reported as damaged.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub fn scan(&self, file: &LogFile, mut visit: impl FnMut(ScanItem) -> bool) -> Result<(), LogError> {
        let segment = self.recovered.segments.iter().find(|segment| segment.base() == file.base);
        let unlocked = segment.filter(|segment| !segment.is_locked());
        scan_file(&*self.storage, file, |item| match (item, unlocked) {
            (ScanItem::Batch { file_position, batch }, Some(segment)) => visit(open(segment, file_position, batch)),
            // The log has freed the bytes before its start.
            (ScanItem::Damaged { first, resume: Some(resume), .. }, _)
                if first < resume && self.starts_at_or_after(resume) =>
            {
                true
            }
            (item, _) => visit(item),
        })
    }

    /// A running server may have moved the log start since the rehearsal. Its checkpoint says so.
    fn starts_at_or_after(&self, offset: Offset) -> bool {
        offset <= self.recovered.log_start
            || Checkpoint::load(self.storage.below()).ok().flatten().flatten().is_some_and(|it| offset <= it.log_start)
    }
}

/// The directory at one moment. If a checkpoint were written between listing and reading the files, it would not
/// match them, and they would seem damaged.
fn as_of_now(storage: &Arc<dyn Storage>) -> Result<OverlayDirectory, LogError> {
    let checkpoint = || small_file::read(&**storage, file_names::CHECKPOINT, CHECKPOINT_BYTES_MAX);
    let mut attempts = 1;
    loop {
        let before = checkpoint()?;
        let overlay = OverlayDirectory::new(Arc::clone(storage)).map_err(|error| LogError::new("list", ".", error))?;
        if let Some(newest) = log_files(&overlay)?.pop() {
            // Recovery reports a file that cannot be read.
            drop(keep_end(&overlay, &newest));
        }
        if checkpoint()? == before || attempts == ATTEMPTS_MAX {
            if let Some(content) = before {
                small_file::replace(&overlay, file_names::CHECKPOINT, &content)?;
            }
            return Ok(overlay);
        }
        attempts += 1;
    }
}

/// Hides the batches that a server writes over the zeros of the newest file from now on, and the index that it writes
/// for them.
fn keep_end(overlay: &OverlayDirectory, newest: &LogFile) -> Result<(), LogError> {
    let index = file_names::index(newest.base);
    if let Some(content) = small_file::read(overlay, &index, INDEX_BYTES_MAX)? {
        small_file::replace(overlay, &index, &content)?;
    }
    overlay.keep_last_zeros(&newest.name, ZEROS_BYTES_MAX).map_err(|error| LogError::new("read", &newest.name, error))
}

/// Decrypts a batch.
fn open(segment: &Segment, file_position: u64, batch: Batch) -> ScanItem {
    let header = *batch.header();
    match segment.open_batch(batch) {
        Ok(batch) => ScanItem::Batch { file_position, batch },
        Err(error) => {
            let error = if error == BatchError::Encrypted { BatchError::KeyLost } else { error };
            let (bytes, first, resume) = (u64::from(header.bytes), header.base_offset, Some(header.end_offset()));
            ScanItem::Damaged { file_position, bytes, first, resume, error }
        }
    }
}

fn is_gone(error: &LogError) -> bool {
    error.source.kind() == io::ErrorKind::NotFound
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commit_log::CommitLog;
    use crate::storage::{MemoryVolume, StorageFile, Volume};
    use crate::testing::{append, append_synced, options};

    /// Every file with its content.
    fn content(storage: &dyn Storage) -> Vec<(String, Vec<u8>)> {
        let mut names: Vec<String> = storage.list().unwrap().into_iter().map(|entry| entry.name).collect();
        names.sort();
        let read = |name: String| {
            let content = small_file::read(storage, &name, u64::MAX).unwrap().unwrap();
            (name, content)
        };
        names.into_iter().map(read).collect()
    }

    /// A log of 40 synced records, about 9 per segment, with a checkpoint.
    fn log() -> Arc<dyn Storage> {
        let storage = MemoryVolume::new().directory("log");
        let (mut log, _) = CommitLog::open(Arc::clone(&storage), options()).unwrap();
        append_synced(&mut log, 40);
        log.checkpoint(Offset::new(40)).unwrap();
        storage
    }

    fn newest(storage: &Arc<dyn Storage>) -> (String, Arc<dyn StorageFile>) {
        let name = log_files(&**storage).unwrap().pop().unwrap().name;
        let file = storage.open(&name).unwrap();
        (name, file)
    }

    #[test]
    fn batches_that_overwrite_zeros_after_the_listing_are_not_seen() {
        let storage = MemoryVolume::new().directory("log");
        let (mut log, _) = CommitLog::open(Arc::clone(&storage), LogOptions::default()).unwrap();
        for _ in 0..10 {
            append(&mut log, 1);
            log.preallocate().and_then(|()| log.sync()).unwrap();
        }
        log.checkpoint(Offset::ZERO).unwrap();
        let evidence = Evidence::read(&*storage).unwrap();
        let listed = as_of_now(&storage).unwrap();
        append_synced(&mut log, 3);
        log.checkpoint(Offset::ZERO).unwrap();
        let rehearsal = Rehearsal::on(listed, &evidence).unwrap();
        assert_eq!((rehearsal.offsets().end, &rehearsal.report().damaged), (Offset::new(10), &vec![]));
    }

    /// Checks that the rehearsal finds the same as opening the log, and changes nothing.
    #[track_caller]
    fn check(storage: &Arc<dyn Storage>) -> Rehearsal {
        let before = content(&**storage);
        let rehearsal = Rehearsal::of(storage).unwrap();
        assert_eq!(content(&**storage), before);
        let (log, report) = CommitLog::open(Arc::clone(storage), options()).unwrap();
        assert_eq!(rehearsal.report(), &report);
        assert_eq!(rehearsal.offsets(), log.log_start()..log.log_end());
        rehearsal
    }

    #[test]
    fn a_rehearsal_finds_what_opening_finds_and_changes_nothing() {
        check(&log());

        let torn = log();
        let (mut appended, _) = CommitLog::open(Arc::clone(&torn), options()).unwrap();
        append(&mut appended, 1);
        drop(appended);
        let (_, file) = newest(&torn);
        file.truncate(file.bytes().unwrap() - 1).unwrap();
        let rehearsal = check(&torn);
        assert!(rehearsal.report().bytes_cut > 0 && rehearsal.report().damaged.is_empty());

        let lost = log();
        newest(&lost).1.truncate(1).unwrap();
        assert!(!check(&lost).report().damaged.is_empty());

        let oldest_lost = log();
        oldest_lost.remove(&file_names::log(Offset::ZERO)).unwrap();
        assert!(!check(&oldest_lost).report().damaged.is_empty());

        let bare = log();
        for file in [file_names::CHECKPOINT, file_names::LEADER_EPOCHS, &file_names::index(Offset::ZERO)] {
            bare.remove(file).unwrap();
        }
        assert_eq!(check(&bare).report().rebuilt.len(), 3);
    }

    #[test]
    fn the_files_that_opening_would_leave_are_scanned_without_the_torn_tail() {
        let storage = log();
        let (name, file) = newest(&storage);
        let whole = file.bytes().unwrap();
        file.append(whole, &mut [io::IoSlice::new(&[0; 500])]).unwrap();
        let rehearsal = check(&storage);
        let last = rehearsal.files().last().unwrap();
        assert_eq!((&last.name, last.bytes), (&name, whole));
        let mut damaged = 0;
        rehearsal
            .scan(last, |item| {
                damaged += usize::from(matches!(item, ScanItem::Damaged { .. }));
                true
            })
            .unwrap();
        assert_eq!(damaged, 0);
    }

    /// Simulates a busy server: it appends, writes a checkpoint and removes old segments each time the directory is
    /// listed or a file is opened.
    #[derive(Debug)]
    struct Busy {
        storage: Arc<dyn Storage>,
        log: parking_lot::Mutex<(CommitLog, u32)>,
    }

    impl Busy {
        fn go_on(&self) {
            let (log, rounds_left) = &mut *self.log.lock();
            if *rounds_left > 0 {
                *rounds_left -= 1;
                append_synced(log, 10);
                log.checkpoint(log.log_end()).unwrap();
                log.clean(liftbridge_types::Timestamp::EPOCH, log.log_end()).unwrap();
            }
        }
    }

    impl Storage for Busy {
        fn create(&self, name: &str) -> io::Result<Arc<dyn StorageFile>> {
            panic!("`{name}` is created")
        }
        fn open(&self, name: &str) -> io::Result<Arc<dyn StorageFile>> {
            let opened = self.storage.open(name);
            self.go_on();
            opened
        }
        fn list(&self) -> io::Result<Vec<crate::storage::FileEntry>> {
            let listed = self.storage.list();
            self.go_on();
            listed
        }
        fn rename(&self, from: &str, _to: &str) -> io::Result<()> {
            panic!("`{from}` is renamed")
        }
        fn remove(&self, name: &str) -> io::Result<()> {
            panic!("`{name}` is removed")
        }
        fn sync_directory(&self) -> io::Result<()> {
            panic!("the directory is synced")
        }
    }

    #[test]
    fn a_log_in_use_is_judged_as_of_one_moment() {
        for rounds in 0..12 {
            let storage = MemoryVolume::new().directory("log");
            let retention = crate::options::RetentionLimits { messages: Some(20), ..Default::default() };
            let options = LogOptions { retention, ..options() };
            let (mut log, _) = CommitLog::open(Arc::clone(&storage), options).unwrap();
            append_synced(&mut log, 40);
            log.checkpoint(Offset::new(40)).unwrap();
            let busy: Arc<dyn Storage> = Arc::new(Busy { storage, log: (log, rounds).into() });
            let rehearsal = Rehearsal::of(&busy).unwrap();
            assert_eq!((&rehearsal.report().damaged, rehearsal.report().bytes_cut), (&vec![], 0), "{rounds} rounds");
        }
    }
}
