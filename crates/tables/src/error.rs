//! Why an export cannot go on.

use std::io;
use std::path::{Path, PathBuf};

use thiserror::Error;

/// The folder cannot be used, or a file cannot be written.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum TableError {
    /// The disk has refused.
    #[error("cannot use `{}`: {source}", path.display())]
    Io {
        /// The file or the folder.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// Another export has the folder.
    #[error("another export writes to `{}`: stop it first", .0.display())]
    Locked(PathBuf),
    /// The files are not those of this stream.
    #[error("`{}` has the export of {other}: choose an empty folder", folder.display())]
    OtherExport {
        /// The folder.
        folder: PathBuf,
        /// Whose export it has.
        other: String,
    },
    /// The description of the export cannot be read.
    #[error("`{}` is damaged, or from a newer release: {reason}. Export into an empty folder", path.display())]
    Unreadable {
        /// Its file.
        path: PathBuf,
        /// What is wrong.
        reason: String,
    },
}

impl TableError {
    pub(crate) fn at<E: Into<io::Error>>(path: &Path) -> impl Fn(E) -> Self {
        move |source| Self::Io { path: path.to_owned(), source: source.into() }
    }
}
