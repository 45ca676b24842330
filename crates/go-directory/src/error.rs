//! Why a directory cannot be imported.

use std::io;
use std::path::{Path, PathBuf};

use thiserror::Error;

/// Why a directory cannot be imported.
#[derive(Debug, Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum GoError {
    #[error("cannot read `{}`: {source}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("`{}` is not the data directory of a Go server: it needs a folder `streams` and a file `liftbridge`", .0.display())]
    NoDataDirectory(PathBuf),
    #[error(
        "partition {partition} of stream `{stream}` is in none of the directories: add that of a server which has it, or \
         leave the stream out with --streams"
    )]
    NoPartition { stream: String, partition: u32 },
    #[error("`LIFTBRIDGE_ENCRYPTION_KEY` has {0} bytes, and the key of a Go server has 16 or 32")]
    KeyLength(usize),
    #[error("`{}` is encrypted: set `LIFTBRIDGE_ENCRYPTION_KEY` as it was for the Go server", .0.display())]
    NoKey(PathBuf),
    #[error("`LIFTBRIDGE_ENCRYPTION_KEY` does not open offset {offset} in `{}`", path.display())]
    WrongKey { path: PathBuf, offset: u64 },
    #[error("`{}` has no readable `replication-offset-checkpoint`: import it without --committed-only", .0.display())]
    NoCheckpoint(PathBuf),
    #[error("offset {offset} in `{}` cannot be stored: {reason}", path.display())]
    Unfit { path: PathBuf, offset: u64, reason: String },
    #[error("stream `{stream}`: {reason}; leave it out with --streams")]
    UnfitStream { stream: String, reason: String },
}

impl GoError {
    pub(crate) fn at(path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Read { path: path.to_owned(), source }
    }
}
