//! Manages the temporary file of a compaction and decides whether the compaction may continue.
//!
//! A compaction runs on its own thread. Meanwhile the log may be closed, deleted and opened again. Once its owner
//! gives up the log, the compaction must not create or remove files any more, because the next user of the directory
//! could be affected.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use liftbridge_types::Offset;
use parking_lot::Mutex;

use crate::compaction::CompactionError;
use crate::error::LogError;
use crate::file_names;
use crate::small_file;
use crate::storage::{Storage, StorageFile};

/// Shared by a log and its running compaction.
#[derive(Debug, Default)]
pub(crate) struct Workbench {
    is_closed: AtomicBool,
    /// The temporary file, if it may exist.
    file: Mutex<Option<String>>,
}

impl Workbench {
    /// Returns an error if the compaction must stop.
    pub(crate) fn check_open(&self) -> Result<(), CompactionError> {
        if self.is_closed.load(Ordering::Acquire) { Err(CompactionError::Stopped) } else { Ok(()) }
    }

    /// Creates the file that will replace the segment at `base`. Replaces an earlier temporary file.
    pub(crate) fn create(&self, storage: &dyn Storage, base: Offset) -> Result<Arc<dyn StorageFile>, CompactionError> {
        let mut file = self.file.lock();
        self.check_open()?;
        let name = file_names::compacted(base);
        small_file::remove(storage, &name)?;
        let created = storage.create(&name).map_err(|e| LogError::new("create", &name, e))?;
        *file = Some(name);
        Ok(created)
    }

    /// Removes the temporary file, if there is one. If that fails, the next opening of the log removes it.
    pub(crate) fn discard(&self, storage: &dyn Storage) {
        if let Some(name) = self.file.lock().take() {
            drop(storage.remove(&name));
        }
    }

    /// The temporary file now belongs to the log.
    pub(crate) fn hand_over(&self) {
        *self.file.lock() = None;
    }

    /// Ends the compaction. When this returns, its file is removed, and it cannot create another one.
    pub(crate) fn close(&self, storage: &dyn Storage) {
        let mut file = self.file.lock();
        self.is_closed.store(true, Ordering::Release);
        if let Some(name) = file.take() {
            drop(storage.remove(&name));
        }
    }
}
