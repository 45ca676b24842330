//! Errors of creating, changing and describing streams.

use thiserror::Error;

use crate::error::{CallError, PartitionName};

/// A stream was not created.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CreateStreamError {
    /// A stream with this name exists.
    #[error("stream `{name}` already exists")]
    Exists {
        /// The name.
        name: String,
    },
    /// The cluster refused, or no broker could be asked.
    #[error(transparent)]
    Call(#[from] CallError),
}

impl CreateStreamError {
    /// Whether the same request may succeed a little later.
    pub fn retryable(&self) -> bool {
        matches!(self, Self::Call(error) if error.retryable())
    }
}

/// An existing stream could not be deleted, paused or switched between read-only and writable.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ChangeStreamError {
    /// There is no such stream.
    #[error("stream `{name}` does not exist")]
    StreamNotFound {
        /// Its name.
        name: String,
    },
    /// There is no such stream, or it lacks one of the given partitions.
    #[error("cannot change stream `{name}`: {reason}")]
    NotFound {
        /// The stream's name.
        name: String,
        /// The reason, as the server says it.
        reason: String,
    },
    /// The cluster refused, or no broker could be asked.
    #[error(transparent)]
    Call(#[from] CallError),
}

impl ChangeStreamError {
    /// Whether the same request may succeed a little later.
    pub fn retryable(&self) -> bool {
        matches!(self, Self::Call(error) if error.retryable())
    }
}

/// The client does not know which broker to ask.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RouteError {
    /// The cluster has no stream with this name.
    #[error("no known stream `{stream}`")]
    UnknownStream {
        /// The name.
        stream: String,
    },
    /// The stream has no partition with this number.
    #[error("no known {0}")]
    UnknownPartition(PartitionName),
    /// The partition has no leader at the moment, or the address of its leader is not known.
    #[error("no known leader for {0}")]
    NoLeader(PartitionName),
    /// No broker could be asked.
    #[error(transparent)]
    Call(#[from] CallError),
}

impl RouteError {
    /// Whether asking again may help.
    pub fn retryable(&self) -> bool {
        match self {
            Self::UnknownStream { .. } | Self::UnknownPartition(_) => false,
            Self::NoLeader(_) => true,
            Self::Call(error) => error.retryable(),
        }
    }
}

/// The leader of a partition did not describe it.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PartitionInfoError {
    /// The client does not know which broker to ask.
    #[error(transparent)]
    Route(#[from] RouteError),
    /// There is no such stream or partition.
    #[error("there is no {0}")]
    NotFound(PartitionName),
    /// The broker that was asked does not lead the partition. Another broker may lead it now, or it is paused.
    #[error("{0} is not being led, it may be paused")]
    NotLeader(PartitionName),
    /// The answer is invalid.
    #[error("broker `{address}` sent an answer without partition metadata")]
    Malformed {
        /// The broker that sent it.
        address: String,
    },
    /// The broker refused, or could not be reached.
    #[error(transparent)]
    Call(CallError),
}

impl PartitionInfoError {
    /// Whether the same request may succeed a little later.
    pub fn retryable(&self) -> bool {
        match self {
            Self::Route(error) => error.retryable(),
            Self::NotFound(_) | Self::Malformed { .. } => false,
            Self::NotLeader(_) => true,
            Self::Call(error) => error.retryable(),
        }
    }
}
