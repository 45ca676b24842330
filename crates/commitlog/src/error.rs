//! The errors of a log, one enum per operation.

use std::io;
use std::ops::Range;
use std::path::PathBuf;

use liftbridge_types::{LeaderEpoch, Offset};
use thiserror::Error;

use crate::batch::BatchError;
use crate::directory_lock::DirectoryLockError;
use crate::encryption::KeyError;
use crate::platform::{OUT_OF_DESCRIPTORS_ERRORS, has_code};

/// A storage operation failed.
#[derive(Debug, Error)]
#[error("cannot {operation} `{file}`: {source}")]
pub struct LogError {
    /// The operation, such as `open` or `sync`.
    pub operation: &'static str,
    /// The name of the file in the directory of the log.
    pub file: String,
    /// The error of the storage.
    #[source]
    pub source: io::Error,
}

impl LogError {
    pub(crate) fn new(operation: &'static str, file: &str, source: io::Error) -> Self {
        Self { operation, file: file.to_owned(), source }
    }

    /// Whether the medium is full or a quota is used up. Freeing space solves it.
    pub fn is_disk_full(&self) -> bool {
        self.shortage() == Some(Shortage::Space)
    }

    /// The resource that was missing, if a shortage is the only cause. Then nothing is broken, and the same operation
    /// succeeds once the resource is available.
    pub fn shortage(&self) -> Option<Shortage> {
        match self.source.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Some(Shortage::Space),
            // Other operations may fail halfway when memory runs out.
            io::ErrorKind::OutOfMemory if matches!(self.operation, "open" | "create") => Some(Shortage::Files),
            // Only an open reports these codes, and it did nothing then.
            _ => has_code(&self.source, OUT_OF_DESCRIPTORS_ERRORS).then_some(Shortage::Files),
        }
    }
}

/// A resource whose lack makes a storage operation fail although nothing is broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortage {
    /// Space on the medium, or in a quota.
    Space,
    /// File descriptors of this process or of the system, or memory for another one. No further file can be opened
    /// until some are closed.
    Files,
}

/// The data key of a segment is not available.
#[derive(Debug, Error)]
pub enum KeyFileError {
    /// The storage failed.
    #[error(transparent)]
    Storage(#[from] LogError),
    /// The key cannot be unwrapped, or a new key cannot be created.
    #[error("cannot use `{file}`: {source}")]
    Key {
        /// The key file.
        file: String,
        /// The cause.
        source: KeyError,
    },
}

/// A log could not be opened. Damaged contents do not cause this: recovery repairs them, or the log skips them when
/// reading.
#[derive(Debug, Error)]
pub enum OpenError {
    /// The storage failed.
    #[error(transparent)]
    Storage(#[from] LogError),
    /// The log is already in use. Two users of one log would destroy each other's records.
    #[error("the log in `{}` is in use: it is open in this process or another one, or a server has the directory", directory.display())]
    InUse {
        /// The directory of the log.
        directory: PathBuf,
    },
    /// The log is encrypted, or is to be encrypted, and the key is missing. The files are unchanged.
    #[error(transparent)]
    Key(KeyFileError),
    /// A newer version of this software wrote the files.
    #[error("`{file}` has format version {version}, this version reads up to {supported}: upgrade before starting")]
    NewerFormat {
        /// The file.
        file: String,
        /// The format version of the file.
        version: u8,
        /// The newest version that this software can read.
        supported: u8,
    },
    /// Durable records at the end of the log are unreadable, and
    /// [`LogOptions::refuse_damaged_end`](crate::LogOptions) is set. The log files are unchanged.
    #[error("the newest records are damaged or missing (offsets {start} to {end})")]
    EndDamaged {
        /// The first damaged offset.
        start: Offset,
        /// The offset after the last damaged one.
        end: Offset,
    },
}

impl From<DirectoryLockError> for OpenError {
    fn from(error: DirectoryLockError) -> Self {
        match error {
            DirectoryLockError::InUse { directory } => Self::InUse { directory },
            DirectoryLockError::Storage { source, .. } => Self::Storage(LogError::new("lock", ".", source)),
        }
    }
}

/// An append failed, and nothing was appended.
#[derive(Debug, Error)]
pub enum AppendError {
    /// The storage failed. After a [`LogError::shortage`] the log stays usable. After any other error it is read-only
    /// until it is opened again.
    #[error(transparent)]
    Storage(#[from] LogError),
    /// An earlier write or sync failed, so the state of the medium is unknown: open the log again. Also returned
    /// after the log was closed or deleted.
    #[error("log is read-only until it is opened again: {reason}")]
    Failed {
        /// The earlier failure, or that the log was closed or deleted.
        reason: String,
        /// The resource that was missing, if a shortage is the only cause. The log works again if it is reopened once
        /// the resource is available. Only the first error after the shortage carries it; later ones have `None`.
        shortage: Option<Shortage>,
    },
    /// The records cannot be encrypted.
    #[error("cannot encrypt: {0}")]
    Key(KeyError),
    /// A batch from another log does not start where this log ends.
    #[error("batch starts at offset {base}, the log ends at {end}")]
    NotContiguous {
        /// The offset where the batch starts.
        base: Offset,
        /// The offset where the log ends.
        end: Offset,
    },
    /// A batch from another log has an older leader epoch than the newest batch of this log.
    #[error("batch has leader epoch {epoch}, the log has seen {newest}")]
    StaleEpoch {
        /// The batch's epoch.
        epoch: LeaderEpoch,
        /// The newest epoch in the log.
        newest: LeaderEpoch,
    },
    /// The bytes passed in are not valid batches.
    #[error(transparent)]
    Malformed(BatchError),
}

impl From<KeyFileError> for AppendError {
    fn from(error: KeyFileError) -> Self {
        match error {
            KeyFileError::Storage(error) => Self::Storage(error),
            KeyFileError::Key { source, .. } => Self::Key(source),
        }
    }
}

/// A range of the log could not be read.
#[derive(Debug, Error)]
pub enum ReadError {
    /// The storage failed.
    #[error(transparent)]
    Storage(#[from] LogError),
    /// The stored bytes differ from what was written. Reading can continue at the end of the range.
    #[error("offsets {}..{} are damaged in `{file}` at byte {file_position}", offsets.start, offsets.end)]
    Damaged {
        /// The offsets that cannot be read.
        offsets: Range<Offset>,
        /// The damaged file.
        file: String,
        /// The position in the file where the damage starts.
        file_position: u64,
    },
    /// The log was deleted.
    #[error("log was deleted")]
    Deleted,
}

/// The look-up of an offset by time failed.
#[derive(Debug, Error)]
pub enum TimeLookupError {
    /// The log could not be read at that place.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// Every record is later than the requested time.
    #[error("timestamp is before the beginning of the log")]
    BeforeBeginning,
    /// The log has no records.
    #[error("log is empty")]
    Empty,
}
