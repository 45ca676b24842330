//! Why a request about a queue has failed.

use liftbridge_partition::{MetadataUnavailable, classes};
use liftbridge_types::InvalidQueueSetting;
use thiserror::Error;

/// Why a request about a queue has failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum QueueError {
    /// Some server is too old.
    #[error("queues need feature level 13: upgrade every server first, see `cluster upgrade`")]
    LevelNotReached,
    /// No queue has this name.
    #[error("there is no queue `{}`", .0.escape_debug())]
    NotFound(String),
    /// No stream has this name.
    #[error("there is no stream `{}`", .0.escape_debug())]
    NoStream(String),
    /// The name is taken.
    #[error("the queue `{}` exists: change it with `queues alter`", .0.escape_debug())]
    Exists(String),
    /// The request is wrong.
    #[error("{0}")]
    Invalid(String),
    /// The request needs a queue without workers.
    #[error("the queue has workers: stop them first")]
    HasWorkers,
    /// A move names an offset that a partition has not reached.
    #[error("{0}")]
    BeyondEnd(String),
    /// A limit is reached.
    #[error("{0}")]
    Full(String),
    /// The same request may succeed later.
    #[error("{0}")]
    Unavailable(String),
    /// The cluster could not commit a change.
    #[error(transparent)]
    Metadata(MetadataUnavailable),
}

classes!(QueueError, metadata Metadata {
    Self::LevelNotReached => Unsupported.because("feature-level"),
    Self::NotFound(_) => NotFound.because("no-queue"),
    Self::NoStream(_) => NotFound.because("no-stream"),
    Self::Exists(_) => Exists.because("queue-exists"),
    Self::Invalid(_) => Invalid.because("invalid"),
    Self::HasWorkers => WrongState.because("queue-has-members"),
    Self::BeyondEnd(_) => OutOfRange.because("beyond-end"),
    Self::Full(_) => Full.because("queue-full"),
    Self::Unavailable(_) => Unavailable.because("queue-unavailable"),
});

impl QueueError {
    /// The request may succeed later, and has failed for this reason.
    pub fn unavailable(reason: impl ToString) -> Self {
        Self::Unavailable(reason.to_string())
    }
}

impl From<InvalidQueueSetting> for QueueError {
    fn from(error: InvalidQueueSetting) -> Self {
        Self::Invalid(error.to_string())
    }
}
