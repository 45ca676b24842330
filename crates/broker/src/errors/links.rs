//! Why a change of links has failed.

use liftbridge_metadata_raft::{ProposeError, Rejection};
use liftbridge_partition::classes;
use thiserror::Error;

use crate::errors::LevelNotReached;

/// Why a link or a linked stream was not changed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum LinkError {
    /// Another change came first.
    #[error("the link or its stream has changed meanwhile: try again")]
    Stale,
    /// The request cannot be carried out as it is.
    #[error("{0}")]
    Refused(String),
    /// This cluster or the other one does not answer. The same request may succeed later.
    #[error("{0}")]
    Unavailable(String),
}

classes!(LinkError {
    Self::Stale => Unavailable.because("stale"),
    Self::Refused(_) => WrongState.because("rejected"),
    Self::Unavailable(_) => Unavailable.because("link-unavailable"),
});

impl LinkError {
    /// See [`Self::Unavailable`].
    pub fn unavailable(reason: impl std::fmt::Display) -> Self {
        Self::Unavailable(reason.to_string())
    }
}

impl From<ProposeError> for LinkError {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::Rejected(Rejection::Stale) => Self::Stale,
            ProposeError::Rejected(_) => Self::Refused(error.to_string()),
            ProposeError::Unavailable(_) => Self::unavailable(error),
        }
    }
}

impl From<LevelNotReached> for LinkError {
    fn from(error: LevelNotReached) -> Self {
        Self::Refused(error.to_string())
    }
}
