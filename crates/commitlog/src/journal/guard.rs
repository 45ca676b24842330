//! A log's directory that keeps the journal's entries true.
//!
//! After a crash, each entry is written to the file that has its name then. So the journal is settled before a file
//! with entries is cut, and before another file gets its name. A file may be removed at any time: if a log lacks
//! the file of an entry, the entry is left out.

use std::io::{self, IoSlice};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::directory_lock::DirectoryLockError;
use crate::file_names;
use crate::journal::Journal;
use crate::journal::covered_files::Need;
use crate::journal::paths::path_of;
use crate::log_lock::LogLock;
use crate::storage::{FileEntry, Storage, StorageFile};

#[derive(Debug)]
pub(super) struct GuardedDirectory {
    journal: Arc<Journal>,
    path: String,
    below: Arc<dyn Storage>,
}

impl GuardedDirectory {
    pub(super) fn new(journal: Arc<Journal>, path: &str) -> Self {
        Self { below: journal.volume.directory(path), journal, path: path.to_owned() }
    }

    /// The path of a file that can have entries.
    fn log_path(&self, name: &str) -> Option<String> {
        file_names::parse_log(name).map(|_| path_of(&self.path, name))
    }

    /// Runs `work`, which gives this name to another file.
    fn replacing<T>(&self, name: &str, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let Some(path) = self.log_path(name) else { return work() };
        // If the log was missing, it begins anew.
        self.journal.state.lock().covered.give_up_missing_in(&self.path);
        self.journal.make_way(|covered| covered.reaching(&path, 0))?;
        let done = work()?;
        debug_assert!(!self.journal.has_entries_from(&path, 0), "{path} was replaced while it had entries");
        self.journal.state.lock().covered.forget_failure(&path);
        Ok(done)
    }

    /// Notes that the file with this name is gone.
    fn on_removed(&self, name: &str) {
        if let Some(path) = self.log_path(name) {
            let mut state = self.journal.state.lock();
            state.must_settle |= state.covered.reaching(&path, 0).is_some();
        }
    }

    fn guarded(&self, name: &str, below: Arc<dyn StorageFile>) -> Arc<dyn StorageFile> {
        match self.log_path(name) {
            Some(path) => {
                Arc::new(GuardedFile { journal: Arc::downgrade(&self.journal), path, below, syncing: Mutex::default() })
            }
            None => below,
        }
    }
}

impl Storage for GuardedDirectory {
    fn create(&self, name: &str) -> io::Result<Arc<dyn StorageFile>> {
        Ok(self.guarded(name, self.replacing(name, || self.below.create(name))?))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn StorageFile>> {
        Ok(self.guarded(name, self.below.open(name)?))
    }

    fn open_medium(&self, name: &str) -> io::Result<Arc<dyn StorageFile>> {
        self.below.open_medium(name)
    }

    /// Every opening of a log begins with this. It must not judge a file that lacks the bytes of its entries.
    fn list(&self) -> io::Result<Vec<FileEntry>> {
        if self.journal.covers(&self.path) {
            for path in self.below.list()?.iter().filter_map(|file| self.log_path(&file.name)) {
                self.journal.state.lock().covered.note_present(&path);
            }
        }
        self.journal.make_way(|covered| {
            let mut files = covered.in_directory(&self.path);
            files.find(|(_, need)| matches!(need, Need::Rewrite)).map(|(path, _)| Arc::clone(path))
        })?;
        self.below.list()
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.replacing(to, || self.below.rename(from, to)).inspect(|()| self.on_removed(from))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.below.remove(name).inspect(|()| self.on_removed(name))
    }

    fn sync_directory(&self) -> io::Result<()> {
        self.below.sync_directory()
    }

    fn lock(&self) -> Result<Option<LogLock>, DirectoryLockError> {
        self.below.lock()
    }

    fn check_unlocked(&self) -> Result<(), DirectoryLockError> {
        self.below.check_unlocked()
    }
}

/// A log file.
#[derive(Debug)]
struct GuardedFile {
    /// Weak, because the journal holds the files that it has to sync. A log holds its directory, and so the journal.
    journal: Weak<Journal>,
    path: String,
    below: Arc<dyn StorageFile>,
    /// The journal and a log that was parked meanwhile may both sync this handle. If they did so at the same time, the
    /// system would report a failure to only one of them.
    syncing: Mutex<()>,
}

impl GuardedFile {
    fn journal(&self) -> io::Result<Arc<Journal>> {
        self.journal.upgrade().ok_or_else(|| io::Error::other("its journal is closed"))
    }

    fn has_entries_from(&self, position: u64) -> bool {
        self.journal.upgrade().is_some_and(|journal| journal.has_entries_from(&self.path, position))
    }
}

impl StorageFile for GuardedFile {
    fn append(&self, position: u64, buffers: &mut [IoSlice<'_>]) -> io::Result<()> {
        debug_assert!(!self.has_entries_from(position), "a write at {position} of {} changes an entry", self.path);
        self.below.append(position, buffers)
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.below.read_at(buffer, position)
    }

    fn read_if_cached(&self, buffer: &mut [u8], position: u64) -> bool {
        self.below.read_if_cached(buffer, position)
    }

    fn sync(&self) -> io::Result<()> {
        let journal = self.journal()?;
        let _syncing = self.syncing.lock();
        if let Some(failed) = journal.state.lock().covered.failure(&self.path) {
            return Err(failed.later_error());
        }
        self.below.sync().inspect_err(|error| journal.state.lock().covered.note_failed_sync(&self.path, error))
    }

    fn truncate(&self, bytes: u64) -> io::Result<()> {
        self.journal()?.make_way(|covered| covered.reaching(&self.path, bytes))?;
        self.below.truncate(bytes)?;
        debug_assert!(!self.has_entries_from(bytes), "{} was cut before the end of its entries", self.path);
        Ok(())
    }

    fn punch_hole(&self, bytes: u64) -> io::Result<()> {
        // After a crash, the entries would fill the hole again, and the disk may have no room for that.
        self.journal()?.make_way(|covered| covered.reaching(&self.path, 0))?;
        self.below.punch_hole(bytes)?;
        debug_assert!(!self.has_entries_from(0), "{} got a hole while it had entries", self.path);
        Ok(())
    }

    fn drop_cache(&self) -> io::Result<()> {
        let journal = self.journal()?;
        // The system may have failed to write the bytes of entries, and only a sync tells. Without the cache, the file
        // would lack them.
        journal.make_way(|covered| covered.reaching(&self.path, 0))?;
        self.below.drop_cache()?;
        journal.state.lock().covered.forget_failure(&self.path);
        Ok(())
    }

    fn bytes(&self) -> io::Result<u64> {
        self.below.bytes()
    }
}
