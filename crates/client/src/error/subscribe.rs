//! Errors of subscriptions.

use liftbridge_types::Offset;
use thiserror::Error;

use crate::error::{CallError, PartitionName, RouteError};

/// A subscription did not start, or ended before its stop position.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SubscribeError {
    /// The client does not know which broker to ask.
    #[error(transparent)]
    Route(#[from] RouteError),
    /// There is no such stream or partition.
    #[error("there is no {0}")]
    NotFound(PartitionName),
    /// The stream was deleted during the subscription.
    #[error("stream `{stream}` was deleted")]
    StreamDeleted {
        /// The stream's name.
        stream: String,
    },
    /// The partition is paused. A publish resumes it, and so does [`crate::Subscribe::resume`].
    #[error("{0} is paused")]
    Paused(PartitionName),
    /// There is no message between the start and the stop position, for example because the partition is empty.
    #[error("nothing to read: {message}")]
    NothingToRead {
        /// The reason, as the server says it.
        message: String,
    },
    /// Stored messages do not match their checksum. The text names the damaged offsets.
    #[error("{message}")]
    DataLoss {
        /// The reason, as the server says it.
        message: String,
        /// The offset for a new subscription in the same direction that skips the damage; `None` when no message is
        /// left there, or the server does not say.
        go_on: Option<Offset>,
    },
    /// The broker sent an invalid message.
    #[error("broker sent a malformed message: {what}")]
    Malformed {
        /// What is wrong with it.
        what: &'static str,
    },
    /// The broker refused, or could not be reached for too long.
    #[error(transparent)]
    Call(CallError),
}

impl SubscribeError {
    /// Whether subscribing again may succeed.
    pub fn retryable(&self) -> bool {
        match self {
            Self::Route(error) => error.retryable(),
            Self::Paused(_) => true,
            // The broker does not lead the partition: the leadership is moving.
            Self::Call(error) => error.retryable() || error.code == tonic::Code::FailedPrecondition,
            Self::NotFound(_)
            | Self::StreamDeleted { .. }
            | Self::NothingToRead { .. }
            | Self::DataLoss { .. }
            | Self::Malformed { .. } => false,
        }
    }
}
