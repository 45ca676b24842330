//! Why a tool cannot work on a log.

use std::io;
use std::path::PathBuf;

use liftbridge_commitlog::{AppendError, DirectoryLockError, KeyFileError, LogError, OpenError, ReadError};
use thiserror::Error;

/// Why a tool cannot work on a log.
#[derive(Debug, Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum ToolError {
    #[error("cannot read `{}`: {source}", path.display())]
    ReadFile { path: PathBuf, source: io::Error },
    #[error(
        "`{}` is damaged, and a repair would hide that from the server: start and stop the server once, and then repair",
        .0.display()
    )]
    DamagedJournal(PathBuf),
    #[error("`{}` holds no log files; name the directory of one partition, such as DATA/streams/7-orders/0", .0.display())]
    NoLogFiles(PathBuf),
    #[error("{}: it has no such partition; `log stats` shows the names of its streams", .0.display())]
    NoSuchPartition(PathBuf),
    #[error(
        "{}: this belongs to a Liftbridge server written in Go, or to Kafka, whose files these commands cannot read; \
         nothing in it was changed",
        .0.display()
    )]
    ForeignDirectory(PathBuf),
    #[error(
        "{}: this is no log file of a Liftbridge server, or all of it is damaged: nothing in it can be read, and \
         nothing was changed. Move it to another directory if the rest is to be looked at",
        .0.display()
    )]
    ForeignFile(PathBuf),
    #[error("{place}: {reason}")]
    InvalidKey { place: String, reason: String },
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Write(#[from] AppendError),
    #[error(transparent)]
    KeyFile(#[from] KeyFileError),
    #[error(transparent)]
    Lock(#[from] DirectoryLockError),
}

impl ToolError {
    /// Whether the log is encrypted, and none of the given master keys opens it.
    pub fn lacks_key(&self) -> bool {
        matches!(self, Self::Open(OpenError::Key(_)) | Self::KeyFile(KeyFileError::Key { .. }))
    }

    /// Whether a server is using the data directory.
    pub fn is_in_use(&self) -> bool {
        matches!(self, Self::Lock(DirectoryLockError::InUse { .. }))
    }
}
