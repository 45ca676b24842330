//! Errors of cursors.

use thiserror::Error;

use crate::error::{CallError, RouteError};

/// A cursor could not be stored or read.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CursorError {
    /// The cluster keeps no cursors: its servers are configured with `cursors.stream.partitions: 0`.
    #[error("the cluster keeps no cursors")]
    NotKept,
    /// The client does not know which broker to ask.
    #[error(transparent)]
    Route(#[from] RouteError),
    /// The broker refused, or could not be reached.
    #[error(transparent)]
    Call(#[from] CallError),
}

impl CursorError {
    /// Whether the same request may succeed a little later. Setting a cursor twice does no harm.
    pub fn retryable(&self) -> bool {
        match self {
            Self::NotKept => false,
            Self::Route(error) => error.retryable(),
            Self::Call(error) => error.retryable() || error.is_elsewhere(),
        }
    }
}
