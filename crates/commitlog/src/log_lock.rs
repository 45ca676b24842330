//! Ensures that only one appender uses the directory of a log, in this process and in others.
//!
//! The directory itself is locked with `flock`. No lock file has to be created, so the lock also works on a full
//! disk. On a network file system such as NFS, it only keeps out processes on the same machine. The directory also
//! counts as in use if another process, such as a server, holds the [`DirectoryLock`](crate::DirectoryLock) of the
//! directory or of one above it.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

use crate::directory_lock::{DirectoryLockError, is_held_by_another_process};
use crate::platform::{NO_LOCKS_ERRORS, file_id, has_code};

/// How often the directory is created again if another opening removes it.
const ATTEMPTS_MAX: usize = 100;

/// The exclusive use of the directory of a log while this value exists. It takes one file descriptor.
#[derive(Debug)]
pub struct LogLock {
    file: File,
    /// The directory, if it was created for this lock. It is removed with the lock if it is still empty.
    made: Option<PathBuf>,
}

impl LogLock {
    /// Locks `directory` without waiting. `make` creates the directory if it does not exist. Returns `None` if the
    /// file system has no locks.
    pub(crate) fn acquire(
        directory: &Path,
        make: impl Fn() -> io::Result<()>,
    ) -> Result<Option<Self>, DirectoryLockError> {
        let failed = |source| DirectoryLockError::Storage { directory: directory.to_owned(), source };
        let in_use = || DirectoryLockError::InUse { directory: directory.to_owned() };
        // Checked first, so that nothing is created or locked while a server uses the directory.
        if is_held_by_another_process(directory) {
            return Err(in_use());
        }
        for _ in 0..ATTEMPTS_MAX {
            let made = if directory.try_exists().map_err(failed)? { None } else { Some(directory.to_owned()) };
            if made.is_some() {
                make().map_err(failed)?;
            }
            let file = match File::open(directory) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                opened => opened.map_err(failed)?,
            };
            let lock = match is_locked(file.try_lock()) {
                Ok(is_locked) => is_locked.then_some(Self { file, made }),
                Err(TryLockError::WouldBlock) => return Err(in_use()),
                Err(error) => return Err(failed(error.into())),
            };
            if lock.as_ref().is_some_and(|lock| !lock.is_of(directory)) {
                continue;
            }
            // A server that locks the data directory after this check finds this lock when it opens the partition:
            // see `check_unlocked`.
            return if is_held_by_another_process(directory) { Err(in_use()) } else { Ok(lock) };
        }
        let reason = "the directory is not there after it was made; is it a link to a disk that is not mounted?";
        Err(failed(io::Error::new(io::ErrorKind::NotFound, reason)))
    }

    /// Whether the locked directory still has this path. Its last user may have removed it before it was locked.
    fn is_of(&self, directory: &Path) -> bool {
        let Ok(locked) = self.file.metadata().and_then(|metadata| file_id(&metadata)) else { return false };
        directory.metadata().and_then(|metadata| file_id(&metadata)).is_ok_and(|found| found == locked)
    }
}

/// Unlocks explicitly. A child process that is starting at this moment has a copy of the descriptor, so closing this
/// one alone would not release the lock.
impl Drop for LogLock {
    fn drop(&mut self) {
        // If another opening has created a directory of this name since, that directory is not ours.
        if let Some(directory) = self.made.as_ref().filter(|directory| self.is_of(directory)) {
            // Fails if the directory is not empty.
            let _ = fs::remove_dir(directory);
        }
        let _ = self.file.unlock();
    }
}

/// Checks that no log in `directory` is open, in this process or another one. Holds no lock afterwards. A directory
/// that is missing or unreadable has no open log.
pub(crate) fn check_unlocked(directory: &Path) -> Result<(), DirectoryLockError> {
    let failed = |source| DirectoryLockError::Storage { directory: directory.to_owned(), source };
    let file = match File::open(directory) {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied) => {
            return Ok(());
        }
        opened => opened.map_err(failed)?,
    };
    match is_locked(file.try_lock_shared()) {
        Ok(_) => {
            drop(LogLock { file, made: None });
            Ok(())
        }
        Err(TryLockError::WouldBlock) => Err(DirectoryLockError::InUse { directory: directory.to_owned() }),
        Err(error) => Err(failed(error.into())),
    }
}

/// Reads the outcome of an attempt to lock. Returns false if the file system has no locks.
fn is_locked(attempt: Result<(), TryLockError>) -> Result<bool, TryLockError> {
    match attempt {
        Err(TryLockError::Error(error)) if has_code(&error, NO_LOCKS_ERRORS) => Ok(false),
        locked => locked.map(|()| true),
    }
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;
    use crate::directory_lock::DirectoryLock;

    fn acquire(directory: &Path) -> Result<Option<LogLock>, DirectoryLockError> {
        LogLock::acquire(directory, || fs::create_dir(directory).or_else(is_there))
    }

    fn is_there(error: io::Error) -> io::Result<()> {
        if error.kind() == io::ErrorKind::AlreadyExists { Ok(()) } else { Err(error) }
    }

    #[track_caller]
    fn check_refused(directory: &Path) {
        match acquire(directory) {
            Err(DirectoryLockError::InUse { directory: named }) => assert_eq!(named, directory),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_directory_is_locked_once_and_free_again_at_once() {
        let directory = tempfile::tempdir().unwrap();
        for _ in 0..3 {
            let lock = acquire(directory.path()).unwrap();
            assert!(lock.is_some());
            check_refused(directory.path());
        }
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0, "no file is made");
    }

    #[test]
    fn looking_whether_a_log_is_open_makes_nothing_and_locks_nothing() {
        let parent = tempfile::tempdir().unwrap();
        let directory = parent.path().join("log");
        check_unlocked(&directory).unwrap();
        assert!(!directory.exists());
        let lock = acquire(&directory).unwrap();
        assert!(matches!(check_unlocked(&directory), Err(DirectoryLockError::InUse { .. })));
        drop(lock);
        fs::create_dir(&directory).unwrap();
        check_unlocked(&directory).unwrap();
        assert!(acquire(&directory).unwrap().is_some());
    }

    #[test]
    fn a_link_that_leads_nowhere_is_an_error_and_no_log_in_use() {
        let parent = tempfile::tempdir().unwrap();
        let directory = parent.path().join("log");
        std::os::unix::fs::symlink(parent.path().join("disk"), &directory).unwrap();
        assert!(matches!(acquire(&directory), Err(DirectoryLockError::Storage { .. })));
    }

    #[test]
    fn a_directory_that_stayed_empty_goes_with_its_lock_and_is_never_locked_twice() {
        let parent = tempfile::tempdir().unwrap();
        let directory = parent.path().join("log");
        let (users, taken) = (AtomicUsize::new(0), AtomicUsize::new(0));
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    for lock in (0..500).filter_map(|_| acquire(&directory).ok()) {
                        assert_eq!(users.fetch_add(1, Ordering::SeqCst), 0);
                        taken.fetch_add(1, Ordering::SeqCst);
                        users.fetch_sub(1, Ordering::SeqCst);
                        drop(lock);
                    }
                });
            }
        });
        assert!(taken.into_inner() > 0);
        let _ = fs::remove_dir(&directory);
        drop(acquire(&directory).unwrap());
        assert!(!directory.exists());
        let lock = acquire(&directory).unwrap();
        fs::write(directory.join("file"), "").unwrap();
        drop(lock);
        assert!(directory.exists());
    }

    #[test]
    fn the_directory_lock_of_this_process_is_no_hindrance_whichever_comes_first() {
        let data = tempfile::tempdir().unwrap();
        let log = data.path().join("streams/orders");
        std::fs::create_dir_all(&log).unwrap();
        for directory in [data.path(), &log] {
            let owner = DirectoryLock::acquire(directory).unwrap();
            let lock = acquire(&log).unwrap();
            drop(owner);
            DirectoryLock::acquire(directory).unwrap();
            check_refused(&log);
            drop(lock);
        }
    }

    /// The `flock` program of util-linux takes the lock like another process that uses [`DirectoryLock`].
    #[test]
    fn a_process_that_has_the_data_directory_has_its_logs_on_other_disks_too() {
        let (data, disk) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (log, linked, new) = (data.path().join("orders"), data.path().join("linked"), data.path().join("new"));
        fs::create_dir(&log).unwrap();
        std::os::unix::fs::symlink(disk.path(), &linked).unwrap();
        let holder = Command::new("flock")
            .arg(data.path().join("LOCK"))
            .args(["sh", "-c", "echo locked; read line"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn();
        let Ok(mut holder) = holder else { return };
        let mut line = String::new();
        io::BufRead::read_line(&mut io::BufReader::new(holder.stdout.take().unwrap()), &mut line).unwrap();
        assert_eq!(line, "locked\n");
        [&log, &linked, &new].into_iter().for_each(|directory| check_refused(directory));
        assert!(!new.exists(), "nothing is made beside a server");
        drop(holder.stdin.take());
        holder.wait().unwrap();
        [&log, &linked, &new].into_iter().for_each(|directory| assert!(acquire(directory).unwrap().is_some()));
    }
}
