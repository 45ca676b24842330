//! Why a request about the archive has failed.

use liftbridge_metadata_raft::ProposeError;
use liftbridge_partition::classes;
use liftbridge_tiered_storage::ArchiveError;
use thiserror::Error;

use crate::errors::LevelNotReached;

/// Why a backup, a restore, an import or other work on the archive has failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ArchiveCallError {
    /// The request cannot be carried out as it is.
    #[error("{0}")]
    Refused(String),
    /// The store or the cluster has failed. The same request may succeed later.
    #[error("{0}")]
    Unavailable(String),
}

classes!(ArchiveCallError {
    Self::Refused(_) => WrongState.because("rejected"),
    Self::Unavailable(_) => Unavailable.because("archive-unavailable"),
});

impl From<ArchiveError> for ArchiveCallError {
    fn from(error: ArchiveError) -> Self {
        match error {
            ArchiveError::Store(_) => Self::Unavailable(error.to_string()),
            _ => Self::Refused(error.to_string()),
        }
    }
}

impl From<ProposeError> for ArchiveCallError {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::Rejected(_) => Self::Refused(error.to_string()),
            ProposeError::Unavailable(_) => Self::Unavailable(error.to_string()),
        }
    }
}

impl From<LevelNotReached> for ArchiveCallError {
    fn from(error: LevelNotReached) -> Self {
        Self::Refused(error.to_string())
    }
}
