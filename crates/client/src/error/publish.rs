//! Errors of publishing.

use std::time::Duration;

use liftbridge_proto::MAY_BE_STORED;
use liftbridge_types::{Offset, Sequence};
use thiserror::Error;
use tracing::debug;

use crate::error::CallError;
use crate::error::reason::{BEHIND_REFUSED, Reason, may_be_stored};

/// A message was not stored, or it is unknown whether it was.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PublishError {
    /// No ack came in time. The message may have been stored, or may still be stored later.
    #[error("no ack within {after:?}, the message may have been stored")]
    AckTimeout {
        /// How long the client waited.
        after: Duration,
    },
    /// The connection broke while the client waited for the ack, or an earlier message got no ack in time. The
    /// message may have been stored.
    #[error("no ack came, the message may have been stored: {cause}")]
    OutcomeUnknown {
        /// The failure of the connection.
        cause: CallError,
    },
    /// There was no connection. The message was certainly not stored.
    #[error("message was not sent: {cause}")]
    NotSent {
        /// The reason.
        cause: CallError,
    },
    /// There is no such stream or partition.
    #[error("{message}")]
    NotFound {
        /// The reason, as the server says it.
        message: String,
    },
    /// The partition refuses publishes.
    #[error("{message}")]
    Readonly {
        /// The reason, as the server says it.
        message: String,
    },
    /// The message would not have got the offset that the publisher expects.
    #[error("incorrect expected offset")]
    IncorrectOffset,
    /// The server can never store this message, for example because it is too large.
    #[error("{message}")]
    BadRequest {
        /// The reason, as the server says it.
        message: String,
    },
    /// The publisher is not allowed to publish here.
    #[error("{message}")]
    PermissionDenied {
        /// The reason, as the server says it.
        message: String,
    },
    /// The server could not encrypt the message.
    #[error("{message}")]
    EncryptionFailed {
        /// The reason, as the server says it.
        message: String,
    },
    /// The server failed to store the message.
    #[error("{message}")]
    Internal {
        /// The reason, as the server says it.
        message: String,
    },
    /// The partition has a message with the same id, and the publisher asked for an error
    /// ([`Outgoing::refuse_duplicate`](crate::Outgoing::refuse_duplicate)).
    #[error("a message with this id is stored at offset {offset}")]
    Duplicate {
        /// The offset of that message.
        offset: Offset,
    },
    /// This process has not stored the message, because its [sequence](crate::Outgoing::sequence) is not after the
    /// producer's last one. The former process with the name may have stored a message with this sequence.
    #[error("the producer has reached sequence {last} in this partition, and the message is not after that")]
    OutOfSequence {
        /// The sequence of the producer's last message in the partition.
        last: Sequence,
    },
    /// A later process has opened the name of the producer. This producer cannot store messages any more.
    #[error("a later process has opened the producer's name")]
    Fenced,
    /// The broker refused the call as a whole.
    #[error(transparent)]
    Refused(CallError),
    /// The client was closed.
    #[error("the client is closed")]
    Closed,
}

impl PublishError {
    /// The error of a message that was not sent to any broker.
    pub(crate) fn unsent(cause: CallError) -> Self {
        if cause.retryable() { Self::NotSent { cause } } else { Self::Refused(cause) }
    }

    /// The error for a stream that no broker knows, in the words of the servers.
    pub(crate) fn no_stream(stream: &str) -> Self {
        Self::NotFound { message: format!("no such stream: {stream}") }
    }

    /// The error of an idempotent message that is not sent again after the refusal of an earlier one.
    pub(crate) fn behind_refused() -> Self {
        Self::Internal { message: BEHIND_REFUSED.to_owned() }
    }

    /// The error of a message whose sequence is older than all that the partition remembers of its producer.
    pub(crate) fn too_old_to_recognise() -> Self {
        Self::Internal { message: format!("the partition does not remember the message's sequence{MAY_BE_STORED}") }
    }

    /// Whether the message was certainly not stored, for a reason that will be over in a moment.
    pub(crate) fn is_passing(&self) -> bool {
        let is_behind_refused = self.internal_reason() == Some(Reason::AfterRefused);
        matches!(self, Self::NotSent { .. }) || self.is_of_another_leader() || is_behind_refused
    }

    /// Why the message was refused, if the client knows that reason. `None` if the message may have been stored.
    pub fn reason(&self) -> Option<Reason> {
        match self {
            Self::IncorrectOffset => Some(Reason::WrongOffset),
            Self::NotSent { cause } | Self::Refused(cause) => cause.reason(),
            Self::PermissionDenied { message } => Reason::of(message),
            _ => self.internal_reason(),
        }
    }

    fn internal_reason(&self) -> Option<Reason> {
        if let Self::Internal { message } = self { Reason::of(message) } else { None }
    }

    /// Whether publishing the same message again may succeed. If [`PublishError::outcome_unknown`] is true as well,
    /// the message may then be stored twice.
    pub fn retryable(&self) -> bool {
        match self {
            Self::AckTimeout { .. } | Self::OutcomeUnknown { .. } | Self::NotSent { .. } | Self::Internal { .. } => {
                true
            }
            Self::Refused(cause) => cause.retryable(),
            Self::NotFound { .. }
            | Self::Readonly { .. }
            | Self::IncorrectOffset
            | Self::BadRequest { .. }
            | Self::PermissionDenied { .. }
            | Self::EncryptionFailed { .. }
            | Self::Duplicate { .. }
            | Self::OutOfSequence { .. }
            | Self::Fenced
            | Self::Closed => false,
        }
    }

    /// Whether the broker refused the message because another broker leads the partition, or will lead it soon. The
    /// message was certainly not stored.
    pub(crate) fn is_of_another_leader(&self) -> bool {
        matches!(self.internal_reason(), Some(Reason::NotLeader | Reason::ShuttingDown))
    }

    /// Whether the leader refused the message because too few replicas are in sync. The message was certainly not
    /// stored, and a replica that has restarted is back within moments.
    pub(crate) fn waits_for_replicas(&self) -> bool {
        self.internal_reason() == Some(Reason::TooFewInSync)
    }

    /// The final error of a message that was sent more than once. A refusal only concerns the last attempt. `doubt`
    /// is the error of an earlier attempt that may have stored the message, if there is one.
    pub(crate) fn or_doubt(self, doubt: Option<Self>) -> Self {
        match doubt {
            Some(doubt) if !self.outcome_unknown() => {
                debug!(refusal = %self, "the message was refused when it was sent again");
                doubt
            }
            _ => self,
        }
    }

    /// Whether the message may have been stored although there was an error.
    pub fn outcome_unknown(&self) -> bool {
        match self {
            Self::AckTimeout { .. } | Self::OutcomeUnknown { .. } => true,
            Self::Internal { message } => may_be_stored(message),
            Self::Refused(cause) => may_be_stored(&cause.message),
            _ => false,
        }
    }
}
