//! Errors of a member of a consumer group.

use thiserror::Error;

use crate::error::{CallError, CursorError, PartitionName, SubscribeError};

/// A consumer could not join or leave its group, or could not read or commit.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ConsumerError {
    /// It could not join the group, or is not allowed to stay in it.
    #[error("cannot join the consumer group: {0}")]
    Join(CallError),
    /// It could not leave the group. The group removes it after it has been silent for a while.
    #[error("cannot leave the consumer group: {0}")]
    Leave(CallError),
    /// Messages of a partition cannot be read. The consumer goes on with the other partitions and retries this one.
    #[error("cannot read {partition}: {error}")]
    Read {
        /// The partition.
        partition: PartitionName,
        /// The reason.
        error: SubscribeError,
    },
    /// The position in a partition was not stored. The next commit includes it.
    #[error("cannot commit the position in {partition}: {error}")]
    Commit {
        /// The partition.
        partition: PartitionName,
        /// The reason.
        error: CursorError,
    },
}

impl ConsumerError {
    /// Whether the commit failed because the group has removed this consumer, which was silent for too long. The
    /// consumer joins again by itself and continues at the group's position. Other members may process messages again
    /// that this consumer has read.
    pub fn was_put_out(&self) -> bool {
        matches!(self, Self::Commit { error: CursorError::Call(error), .. } if error.not_in_group)
    }

    /// Whether the same operation may succeed a little later.
    pub fn retryable(&self) -> bool {
        match self {
            Self::Join(error) | Self::Leave(error) => error.retryable(),
            Self::Read { error, .. } => error.retryable(),
            Self::Commit { error, .. } => error.retryable(),
        }
    }
}
