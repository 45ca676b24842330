//! The interface between a log and the medium that stores its bytes. The traits define what every storage must
//! guarantee.

#[cfg(test)]
mod conformance;
mod disk;
mod durable_parents;
mod faulty;
mod medium_file;
mod memory;
mod overlay;
mod path;

use std::fmt;
use std::io::{self, IoSlice};
use std::sync::Arc;

pub use disk::DiskVolume;
pub use faulty::FaultyVolume;
pub use memory::MemoryVolume;
pub(crate) use overlay::OverlayDirectory;

use crate::directory_lock::DirectoryLockError;
use crate::log_lock::LogLock;

/// The largest unit that a medium reads or loses as a whole. Reads that bypass the cache need buffers, positions and
/// lengths that are multiples of it.
pub(crate) const BLOCK_BYTES: usize = 4096;

/// A file in the listing of a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileEntry {
    /// The name of the file, without the directory.
    pub name: String,
    /// The length of the file in bytes.
    pub bytes: u64,
}

/// A tree of directories on one medium. It is cheap to share, and any thread may call its methods.
pub trait Volume: Send + Sync + fmt::Debug {
    /// The directory at `path` (relative, separated by `/`). It is not created on the medium before its first file
    /// is.
    fn directory(&self, path: &str) -> Arc<dyn Storage>;

    /// The names of the directories directly below `path`. Empty when `path` does not exist.
    ///
    /// # Errors
    /// When the medium cannot be read.
    fn list_directories(&self, path: &str) -> io::Result<Vec<String>>;

    /// Renames a directory durably. Both paths are relative, as in [`Volume::directory`]. Does nothing when `from`
    /// does not exist.
    ///
    /// # Errors
    /// When the medium refuses.
    fn rename_directory(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes the directory at `path` and everything in it, durably. It is no error if `path` does not exist.
    ///
    /// # Errors
    /// When the medium refuses.
    fn remove_directory(&self, path: &str) -> io::Result<()>;

    /// How many bytes can still be written. `None` if the medium cannot tell.
    fn free_bytes(&self) -> Option<u64>;

    /// How many bytes the medium has in all. `None` if it cannot tell.
    fn size_bytes(&self) -> Option<u64> {
        None
    }

    /// How many bytes all files on the medium take. Reserved space is neither used nor free. `None` if the medium
    /// cannot tell.
    fn used_bytes(&self) -> Option<u64> {
        Some(self.size_bytes()?.saturating_sub(self.free_bytes()?))
    }

    /// How many files can still be created. `None` if the medium has no limit or cannot tell.
    fn free_files(&self) -> Option<u64> {
        None
    }

    /// The location of the volume, for messages to people. Empty if it has no name.
    fn place(&self) -> String {
        String::new()
    }
}

/// One directory of files.
///
/// # Durability
/// Bytes written by [`StorageFile::append`] survive a crash of the machine once [`StorageFile::sync`] has returned.
/// The creation, renaming or removal of a file survives once [`Storage::sync_directory`] has returned.
pub trait Storage: Send + Sync + fmt::Debug {
    /// Creates an empty file. Also creates the directory and its parents, durably, if they do not exist.
    ///
    /// # Errors
    /// `AlreadyExists` when a file has that name. Otherwise the error of the medium.
    fn create(&self, name: &str) -> io::Result<Arc<dyn StorageFile>>;

    /// Opens an existing file for reading and appending. On a read-only medium the file can be read, and writes to it
    /// fail.
    ///
    /// # Errors
    /// `NotFound` when the file does not exist. Otherwise the error of the medium.
    fn open(&self, name: &str) -> io::Result<Arc<dyn StorageFile>>;

    /// Opens an existing file to read the bytes on the medium once, in order. If the system allows it, the reads
    /// bypass its cache: they add nothing to the cache and evict nothing from it. Otherwise this is the same as
    /// [`Storage::open`].
    ///
    /// # Errors
    /// `NotFound` when the file does not exist. Otherwise the error of the medium.
    fn open_medium(&self, name: &str) -> io::Result<Arc<dyn StorageFile>> {
        self.open(name)
    }

    /// The files of the directory, in no particular order. Empty when the directory does not exist.
    ///
    /// # Errors
    /// When the medium cannot be read.
    fn list(&self) -> io::Result<Vec<FileEntry>>;

    /// Renames a file and replaces the target. Durable after [`Storage::sync_directory`].
    ///
    /// # Errors
    /// `NotFound` when `from` does not exist. Otherwise the error of the medium.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a file. Handles that are already open can still read it. Durable after [`Storage::sync_directory`].
    ///
    /// # Errors
    /// `NotFound` when the file does not exist. Otherwise the error of the medium.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Makes the creations, renames and removals in this directory durable.
    ///
    /// # Errors
    /// When the medium refuses.
    fn sync_directory(&self) -> io::Result<()>;

    /// Locks the directory for one log until the returned value is dropped. `None` if there is nothing to lock, as in
    /// memory, or if the caller already ensures that only one log uses the directory.
    ///
    /// # Errors
    /// [`DirectoryLockError::InUse`] when this process or another one holds the lock.
    fn lock(&self) -> Result<Option<LogLock>, DirectoryLockError> {
        Ok(None)
    }

    /// Checks that no log has locked the directory, without locking it. For a caller whose own
    /// [`DirectoryLock`](crate::DirectoryLock) keeps out later users.
    ///
    /// # Errors
    /// [`DirectoryLockError::InUse`] when this process or another one holds the lock.
    fn check_unlocked(&self) -> Result<(), DirectoryLockError> {
        Ok(())
    }
}

/// One file. The readers and the single appender may use it at the same time.
pub trait StorageFile: Send + Sync + fmt::Debug {
    /// Appends all of `buffers` at `position`. `position` must be the end of the file, which the single appender
    /// tracks. Two callers also write at earlier positions. A [`Journal`](crate::Journal) writes bytes that were
    /// appended there before. It overwrites its own zeros, and so does a log that
    /// [preallocates](crate::CommitLog::preallocate).
    ///
    /// # Errors
    /// The error of the medium. The bytes from `position` on are then undefined, and the caller must truncate the
    /// file to `position`.
    fn append(&self, position: u64, buffers: &mut [IoSlice<'_>]) -> io::Result<()>;

    /// Reads up to `buffer.len()` bytes from `position`. Returns fewer only at the end of the file.
    ///
    /// # Errors
    /// The error of the medium.
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize>;

    /// Fills `buffer` from `position` if that needs no wait for the medium, because the bytes are cached. Returns
    /// whether it has.
    fn read_if_cached(&self, buffer: &mut [u8], position: u64) -> bool {
        let _ = (buffer, position);
        false
    }

    /// Makes everything appended so far durable. After an error, the state of all bytes appended since the last
    /// successful sync is unknown. A later success proves nothing about them, because the kernel may have dropped
    /// their pages.
    ///
    /// # Errors
    /// The error of the medium.
    fn sync(&self) -> io::Result<()>;

    /// Cuts the file to `bytes`. Durable after [`StorageFile::sync`].
    ///
    /// # Errors
    /// The error of the medium.
    fn truncate(&self, bytes: u64) -> io::Result<()>;

    /// Gives the space of the first `bytes` bytes back to the file system. They read as zeros afterwards, and the file
    /// keeps its length. A medium that cannot do that leaves the file as it is.
    ///
    /// # Errors
    /// The error of the medium.
    fn punch_hole(&self, bytes: u64) -> io::Result<()> {
        let _ = bytes;
        Ok(())
    }

    /// Drops the cached content of the file, so that later reads come from the medium. Bytes that still wait to be
    /// written stay cached. This is needed after a failed sync: the operating system may keep showing bytes that
    /// never reach the medium. Best effort.
    ///
    /// # Errors
    /// The error of the medium.
    fn drop_cache(&self) -> io::Result<()>;

    /// The length of the file in bytes.
    ///
    /// # Errors
    /// The error of the medium.
    fn bytes(&self) -> io::Result<u64>;
}
