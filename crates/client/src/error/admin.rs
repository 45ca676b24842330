//! Errors of the requests of administrators.

use thiserror::Error;

use crate::error::{CallError, PartitionName, RouteError};

/// A member was not removed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RemoveMemberError {
    /// There is no such member.
    #[error("the cluster has no member `{id}`")]
    NotFound {
        /// Its id.
        id: String,
    },
    /// The member still runs, or only it has data that the cluster needs.
    #[error("cannot remove `{id}`: {reason}")]
    Refused {
        /// Its id.
        id: String,
        /// The reason and what to do about it, as the server says it.
        reason: String,
    },
    /// The cluster refused, or no broker could be asked.
    #[error(transparent)]
    Call(CallError),
}

impl RemoveMemberError {
    /// Whether the same request may succeed a little later.
    pub fn retryable(&self) -> bool {
        matches!(self, Self::Call(error) if error.retryable())
    }
}

/// A server was not made the preferred leader of a partition.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PreferLeaderError {
    /// There is no such stream or partition.
    #[error("there is no {0}")]
    NotFound(PartitionName),
    /// The server keeps no replica of the partition.
    #[error("cannot set the preferred leader of {partition}: {reason}")]
    Refused {
        /// The partition.
        partition: PartitionName,
        /// The reason, as the server says it.
        reason: String,
    },
    /// The cluster refused, or no broker could be asked.
    #[error(transparent)]
    Call(CallError),
}

impl PreferLeaderError {
    /// Whether the same request may succeed a little later.
    pub fn retryable(&self) -> bool {
        matches!(self, Self::Call(error) if error.retryable())
    }
}

/// No partition was moved.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum MoveReplicasError {
    /// There is no such stream, partition or server, or the change is impossible.
    #[error("cannot move replicas: {reason}")]
    Refused {
        /// The reason, as the server says it.
        reason: String,
    },
    /// The cluster refused, or no broker could be asked.
    #[error(transparent)]
    Call(CallError),
}

/// A partition got no new leader.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ElectLeaderError {
    /// There is no such stream or partition.
    #[error("there is no {0}")]
    NotFound(PartitionName),
    /// The partition has a leader, or the chosen replica cannot lead it.
    #[error("cannot elect a leader of {partition}: {reason}")]
    Refused {
        /// The partition.
        partition: PartitionName,
        /// The reason, as the server says it.
        reason: String,
    },
    /// The cluster refused, or no broker could be asked.
    #[error(transparent)]
    Call(CallError),
}

impl MoveReplicasError {
    /// Whether the same request may succeed a little later.
    pub fn retryable(&self) -> bool {
        matches!(self, Self::Call(error) if error.retryable())
    }
}

impl ElectLeaderError {
    /// Whether the same request may succeed a little later.
    pub fn retryable(&self) -> bool {
        matches!(self, Self::Call(error) if error.retryable())
    }
}

/// No server could explain the state of a partition.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ExplainError {
    /// There is no such stream or partition, or no broker could be asked.
    #[error(transparent)]
    Route(#[from] RouteError),
    /// There is no such stream or partition.
    #[error("there is no {0}")]
    NotFound(PartitionName),
    /// The answer is invalid.
    #[error("broker `{address}` sent an answer about no partition")]
    Malformed {
        /// The broker that sent it.
        address: String,
    },
    /// No broker answered, or the broker that answered refused.
    #[error(transparent)]
    Call(CallError),
}

impl ExplainError {
    /// Whether the same request may succeed a little later.
    pub fn retryable(&self) -> bool {
        match self {
            Self::Route(error) => error.retryable(),
            Self::NotFound(_) | Self::Malformed { .. } => false,
            Self::Call(error) => error.retryable(),
        }
    }
}
