//! Creates directories durably, with few syncs.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io;
use std::panic::RefUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

/// Directories whose names this volume has made durable, and which contain others. The first file of each log would
/// otherwise sync all of them again.
#[derive(Debug, Default)]
pub(super) struct DurableParents(Mutex<HashMap<PathBuf, Arc<SharedSyncs>>>);

// `DiskVolume` was released as unwind safe. A panic under one of these locks marks no directory as synced.
impl RefUnwindSafe for DurableParents {}

impl DurableParents {
    /// Creates `directory` and its parents if necessary, and makes them durable.
    ///
    /// Parents up to the root of the volume are synced once even if they exist, because the process that created them
    /// may not have synced them. The root and the directories above it are synced only when they are created.
    pub(super) fn create(&self, root: &Path, directory: &Path) -> io::Result<()> {
        let is_below_root = directory != root && directory.starts_with(root);
        if !directory.try_exists()? {
            // Before it exists again, so that no other thread takes the new one for durable.
            self.forget(directory);
        } else if !is_below_root || self.has(directory) {
            return Ok(());
        }
        let parent = parent(directory);
        self.create(root, parent)?;
        let syncs = Arc::clone(self.0.lock().entry(parent.to_owned()).or_default());
        let failure_count = syncs.failure_count.load(Ordering::SeqCst);
        match fs::create_dir(directory) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
            _ => syncs.run(Due { failure_count, after: syncs.begun_count.load(Ordering::SeqCst) }, parent),
        }
    }

    pub(super) fn has(&self, directory: &Path) -> bool {
        self.0.lock().contains_key(directory)
    }

    /// Forgets `directory` and those in it.
    pub(super) fn forget(&self, directory: &Path) {
        let mut known = self.0.lock();
        if known.contains_key(directory) {
            known.retain(|it, _| !it.starts_with(directory));
        }
    }
}

/// The syncs of one directory. Threads that come during one of them share the next.
#[derive(Debug, Default)]
struct SharedSyncs {
    begun_count: AtomicU64,
    failure_count: AtomicU64,
    /// Locked during a sync.
    outcomes: Mutex<Outcomes>,
}

#[derive(Debug, Default)]
struct Outcomes {
    /// The number of the last sync that has succeeded.
    succeeded: u64,
    /// Why the last one failed. A full disk must reach each caller as such.
    failure: Option<io::ErrorKind>,
}

/// What one change of a directory needs.
#[derive(Clone, Copy, Debug)]
struct Due {
    /// A sync with a higher number than this. Earlier ones began before the change was complete.
    after: u64,
    /// No more failed syncs than there were before the change. A failed sync may have dropped it.
    failure_count: u64,
}

impl SharedSyncs {
    fn run(&self, due: Due, directory: &Path) -> io::Result<()> {
        let mut outcomes = self.outcomes.lock();
        if let Some(kind) = outcomes.failure.filter(|_| self.failure_count.load(Ordering::SeqCst) > due.failure_count) {
            return Err(io::Error::new(kind, "a sync of the directory above has failed"));
        }
        if outcomes.succeeded <= due.after {
            let number = self.begun_count.fetch_add(1, Ordering::SeqCst) + 1;
            // Without a file descriptor nothing was tried, and each caller has to learn of that shortage itself.
            if let Err(error) = File::open(directory)?.sync_all() {
                outcomes.failure = Some(error.kind());
                self.failure_count.fetch_add(1, Ordering::SeqCst);
                return Err(error);
            }
            outcomes.succeeded = number;
        }
        Ok(())
    }
}

/// The directory that contains `path`.
pub(super) fn parent(path: &Path) -> &Path {
    non_empty(path.parent().unwrap_or(path))
}

/// The parent of a relative path can be the empty path, which system calls do not accept. Replaces it with `.`.
pub(super) fn non_empty(path: &Path) -> &Path {
    if path.as_os_str().is_empty() { Path::new(".") } else { path }
}

pub(super) fn sync_path(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_share_a_sync_that_began_after_them() {
        let (syncs, directory) = (SharedSyncs::default(), tempfile::tempdir().unwrap());
        let syncs_after = |after| {
            syncs.run(Due { after, failure_count: 0 }, directory.path()).unwrap();
            syncs.begun_count.load(Ordering::SeqCst)
        };
        assert_eq!([0, 0, 1, 1, 0].map(syncs_after), [1, 1, 2, 2, 2]);
    }

    /// Linux refuses to sync `/proc`.
    #[cfg(target_os = "linux")]
    #[test]
    fn a_failed_sync_fails_the_changes_before_it() {
        let (syncs, directory) = (SharedSyncs::default(), tempfile::tempdir().unwrap());
        let early = Due { after: 0, failure_count: 0 };
        assert!(syncs.run(early, &directory.path().join("missing")).is_err());
        assert_eq!(syncs.failure_count.load(Ordering::SeqCst), 0, "no sync was tried");
        let failure = syncs.run(early, Path::new("/proc")).unwrap_err();
        assert_eq!(syncs.run(early, directory.path()).unwrap_err().kind(), failure.kind());
        syncs.run(Due { after: 2, failure_count: 1 }, directory.path()).unwrap();
    }
}
