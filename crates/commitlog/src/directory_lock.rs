//! Locks a data directory, so that only one program uses it at a time.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use thiserror::Error;

use crate::paths_to::paths_to;
use crate::platform::{self, FileId, file_id};

/// The lock file in the locked directory. It stays after the lock is released, except in the case of
/// [`DirectoryLock::acquire_on_trial`].
const LOCK_FILE: &str = "LOCK";

/// How often locking is retried while other processes only check the lock.
const ATTEMPTS_MAX: usize = 1000;

/// The lock files that this process has locked. The system does not tell which process holds a lock.
static OWN: Mutex<Vec<FileId>> = Mutex::new(Vec::new());

/// Why a directory could not be locked.
#[derive(Debug, Error)]
pub enum DirectoryLockError {
    /// Another process, or another part of this one, holds the lock.
    #[error("`{}` is in use by another process", directory.display())]
    InUse {
        /// The directory.
        directory: PathBuf,
    },
    /// The lock file could not be created or locked.
    #[error("cannot lock `{}`: {source}", directory.display())]
    Storage {
        /// The directory.
        directory: PathBuf,
        /// The error of the system.
        #[source]
        source: io::Error,
    },
}

/// The exclusive use of a directory while this value exists. If the process dies in any way, the lock is released.
///
/// The lock is advisory: it only keeps out programs that ask for it. On a network file system it may have no effect.
///
/// [`CommitLog::open`](crate::CommitLog::open) locks the directory of its log itself. Use this lock for a directory
/// with several logs: while a process holds it, other processes cannot open any of them.
#[derive(Debug)]
pub struct DirectoryLock {
    file: File,
    id: FileId,
    directory: PathBuf,
    /// The other files in the directory, if [`DirectoryLock::acquire_on_trial`] created the lock file.
    found: Option<BTreeSet<OsString>>,
}

impl DirectoryLock {
    /// Locks `directory`, which must exist. Does not wait.
    ///
    /// # Errors
    /// [`DirectoryLockError::InUse`] when another user holds the lock.
    pub fn acquire(directory: &Path) -> Result<Self, DirectoryLockError> {
        let owned = directory.to_owned();
        let mut own = OWN.lock();
        match open_and_lock(&directory.join(LOCK_FILE)) {
            Ok((file, id)) => {
                own.push(id);
                Ok(Self { file, id, directory: owned, found: None })
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                Err(DirectoryLockError::InUse { directory: owned })
            }
            Err(source) => Err(DirectoryLockError::Storage { directory: owned, source }),
        }
    }

    /// Locks `directory` for a program that may still decide not to use it. Until [`DirectoryLock::keep_file`] is
    /// called, dropping the lock also removes the lock file, so that the directory is unchanged. The lock file stays
    /// if it existed before, or if other files in the directory have changed.
    ///
    /// # Errors
    /// As [`DirectoryLock::acquire`].
    pub fn acquire_on_trial(directory: &Path) -> Result<Self, DirectoryLockError> {
        let found = if Self::is_asked_for(directory) { None } else { names_beside_lock(directory).ok() };
        let mut lock = Self::acquire(directory)?;
        lock.found = found;
        Ok(lock)
    }

    /// Keeps the lock file after the lock is dropped. Call it once the program has decided to use the directory.
    pub fn keep_file(&mut self) {
        self.found = None;
    }

    /// Whether `directory` has a lock file, which shows that a program has locked it before.
    pub fn is_asked_for(directory: &Path) -> bool {
        directory.join(LOCK_FILE).exists()
    }

    /// Whether a process holds the lock of `directory`. False if there is no lock file. The check takes a shared lock
    /// for a moment, which does not make [`DirectoryLock::acquire`] fail in another process.
    ///
    /// # Errors
    /// When the lock file cannot be read.
    pub fn is_held(directory: &Path) -> io::Result<bool> {
        let file = match File::open(directory.join(LOCK_FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            opened => opened?,
        };
        match file.try_lock_shared() {
            Err(TryLockError::WouldBlock) => Ok(true),
            taken => Ok(taken.map(|()| false)?),
        }
    }

    /// The locked directory.
    pub fn directory(&self) -> &Path {
        &self.directory
    }
}

/// Unlocks explicitly. A child process that is starting at this moment has a copy of the descriptor, so closing this
/// one alone would not release the lock.
impl Drop for DirectoryLock {
    fn drop(&mut self) {
        let mut own = OWN.lock();
        own.retain(|id| *id != self.id);
        if self.found.is_some() && names_beside_lock(&self.directory).ok() == self.found {
            let _ = fs::remove_file(self.directory.join(LOCK_FILE));
        }
        let _ = self.file.unlock();
    }
}

/// Whether another process holds the lock of `directory` or of a directory above it, by any path that leads there. If
/// this process itself holds one of these locks, the directories above that one are not checked.
pub(crate) fn is_held_by_another_process(directory: &Path) -> bool {
    let own = OWN.lock();
    paths_to(directory).iter().any(|path| is_held_above(path, &own))
}

fn is_held_above(path: &Path, own: &[FileId]) -> bool {
    for ancestor in path.ancestors() {
        // Other programs also use files of this name. Some kinds, such as pipes, block when they are opened.
        let lock_file = ancestor.join(LOCK_FILE).metadata().ok().filter(|metadata| metadata.is_file());
        let Some(lock_file) = lock_file else { continue };
        if file_id(&lock_file).is_ok_and(|id| own.contains(&id)) {
            return false;
        }
        if DirectoryLock::is_held(ancestor).unwrap_or(false) {
            return true;
        }
    }
    false
}

/// Opens and locks the lock file, and creates it if it does not exist. Tries again if another process removed the
/// file meanwhile, because a lock on a removed file has no effect.
fn open_and_lock(path: &Path) -> io::Result<(File, FileId)> {
    platform::check_supported()?;
    for _ in 0..ATTEMPTS_MAX {
        let file = OpenOptions::new().write(true).create(true).truncate(false).open(path)?;
        lock_exclusively(&file)?;
        let id = file_id(&file.metadata()?)?;
        match path.metadata() {
            Ok(there) if file_id(&there)? == id => return Ok((file, id)),
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    Err(io::ErrorKind::WouldBlock.into())
}

/// The names in a directory, without the lock file.
fn names_beside_lock(directory: &Path) -> io::Result<BTreeSet<OsString>> {
    let names = fs::read_dir(directory)?.map(|entry| entry.map(|entry| entry.file_name()));
    names.filter(|name| !matches!(name, Ok(name) if name == LOCK_FILE)).collect()
}

/// Locks `file` without waiting for a process that holds the lock. Retries if another process only checks the lock,
/// which takes a shared lock for a moment.
fn lock_exclusively(file: &File) -> io::Result<()> {
    for _ in 0..ATTEMPTS_MAX {
        match file.try_lock() {
            Err(TryLockError::WouldBlock) => file.try_lock_shared()?,
            taken => return Ok(taken?),
        }
        std::thread::yield_now();
    }
    Err(io::ErrorKind::WouldBlock.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_locked_directory_is_refused_by_name_until_let_go() {
        let directory = tempfile::tempdir().unwrap();
        let lock = DirectoryLock::acquire(directory.path()).unwrap();
        assert_eq!(lock.directory(), directory.path());

        let error = DirectoryLock::acquire(directory.path()).unwrap_err();
        assert!(matches!(&error, DirectoryLockError::InUse { directory: named } if named == directory.path()));
        assert!(error.to_string().contains(&directory.path().display().to_string()), "{error}");

        drop(lock);
        DirectoryLock::acquire(directory.path()).unwrap();
    }

    #[test]
    fn the_lock_file_goes_only_with_a_directory_that_was_refused_before_anything_was_made() {
        let check = |stays: bool, use_it: fn(&Path)| {
            let directory = tempfile::tempdir().unwrap();
            fs::write(directory.path().join("was there"), "").unwrap();
            use_it(directory.path());
            assert_eq!(DirectoryLock::is_asked_for(directory.path()), stays);
        };
        check(false, |directory| drop(DirectoryLock::acquire_on_trial(directory).unwrap()));
        check(true, |directory| drop(DirectoryLock::acquire(directory).unwrap()));
        check(true, |directory| DirectoryLock::acquire_on_trial(directory).unwrap().keep_file());
        check(true, |directory| {
            let _lock = DirectoryLock::acquire_on_trial(directory).unwrap();
            fs::write(directory.join("made"), "").unwrap();
        });
        check(true, |directory| {
            drop(DirectoryLock::acquire(directory).unwrap());
            drop(DirectoryLock::acquire_on_trial(directory).unwrap());
        });
    }

    #[test]
    fn looking_whether_a_directory_is_in_use_makes_nothing_and_holds_nothing() {
        let directory = tempfile::tempdir().unwrap();
        assert!(!DirectoryLock::is_held(directory.path()).unwrap());
        assert!(!DirectoryLock::is_asked_for(directory.path()));
        let lock = DirectoryLock::acquire(directory.path()).unwrap();
        assert!(DirectoryLock::is_held(directory.path()).unwrap());
        drop(lock);
        assert!(!DirectoryLock::is_held(directory.path()).unwrap());
        DirectoryLock::acquire(directory.path()).unwrap();
    }

    #[test]
    fn processes_that_look_keep_none_from_locking() {
        let directory = tempfile::tempdir().unwrap();
        drop(DirectoryLock::acquire(directory.path()).unwrap());
        std::thread::scope(|scope| {
            for _ in 0..2 {
                scope.spawn(|| (0..500).for_each(|_| assert!(DirectoryLock::is_held(directory.path()).is_ok())));
            }
            (0..500).for_each(|_| drop(DirectoryLock::acquire(directory.path()).unwrap()));
        });
    }

    #[test]
    fn a_missing_directory_is_not_made() {
        let directory = tempfile::tempdir().unwrap();
        let missing = directory.path().join("missing");
        let error = DirectoryLock::acquire(&missing).unwrap_err();
        assert!(
            matches!(error, DirectoryLockError::Storage { source, .. } if source.kind() == io::ErrorKind::NotFound)
        );
        assert!(!missing.exists());
    }
}
