//! Why a request about an Iceberg table has failed.

use liftbridge_partition::{Classified, MetadataUnavailable, classes};
use liftbridge_tiered_storage::ArchiveError;
use thiserror::Error;

use crate::errors::{LevelNotReached, SeekError};

/// Why a request about a table has failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum TableError {
    /// There is no table with this name.
    #[error("there is no table `{:.255}`", .0.escape_debug().to_string())]
    NotFound(String),
    /// A table has this name.
    #[error("there is a table `{0}` already: choose another name")]
    Exists(String),
    /// The request is wrong.
    #[error("{0}")]
    Invalid(String),
    /// The request does not fit the state of the cluster, the stream or the table.
    #[error("{0}")]
    Refused(String),
    /// The cluster has all the tables that it can have, or the client has its share of them.
    #[error(
        "there is no room for more tables: a cluster has at most 1,000, and one user at most half of the free ones"
    )]
    Full,
    /// The same request may succeed later.
    #[error("{0}")]
    Unavailable(String),
    /// Some server is too old.
    #[error(transparent)]
    Level(#[from] LevelNotReached),
    /// The stream or a position in it was not found.
    #[error(transparent)]
    Seek(#[from] SeekError),
    /// The cluster has not agreed on the change.
    #[error(transparent)]
    Metadata(MetadataUnavailable),
}

classes!(TableError, metadata Metadata {
    Self::NotFound(_) => NotFound.because("no-table"),
    Self::Exists(_) => Exists.because("table-exists"),
    Self::Invalid(_) => Invalid.because("invalid"),
    Self::Refused(_) => WrongState.because("rejected"),
    Self::Full => Full.because("too-many-tables"),
    Self::Unavailable(_) => Unavailable.because("table-unavailable"),
    Self::Level(_) => Unsupported.because("feature-level"),
    Self::Seek(error) => Classified::class(error),
});

impl From<ArchiveError> for TableError {
    fn from(error: ArchiveError) -> Self {
        Self::Unavailable(error.to_string())
    }
}
