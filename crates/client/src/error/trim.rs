//! Errors of removing the oldest messages of a partition.

use thiserror::Error;

use crate::error::{CallError, PartitionName, RouteError};

/// The oldest messages of a partition were not removed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum TrimError {
    /// The client does not know which broker to ask.
    #[error(transparent)]
    Route(#[from] RouteError),
    /// There is no such stream or partition.
    #[error("there is no {0}")]
    NotFound(PartitionName),
    /// The broker that was asked does not lead the partition any more.
    #[error("{0} is led by another broker by now")]
    NotLeader(PartitionName),
    /// Not all messages before the offset are committed, or the stream is one that the servers use themselves.
    #[error("cannot truncate {partition}: {reason}")]
    Refused {
        /// The partition.
        partition: PartitionName,
        /// The reason, as the server says it.
        reason: String,
    },
    /// The broker refused, or could not be reached.
    #[error(transparent)]
    Call(CallError),
}

impl TrimError {
    /// Whether the same request may succeed a little later.
    pub fn retryable(&self) -> bool {
        match self {
            Self::Route(error) => error.retryable(),
            Self::NotFound(_) | Self::Refused { .. } => false,
            Self::NotLeader(_) => true,
            Self::Call(error) => error.retryable(),
        }
    }
}
