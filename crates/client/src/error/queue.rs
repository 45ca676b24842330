//! Why a call about a queue has failed.

use thiserror::Error;

use super::CallError;

/// Why a call about a queue has failed, or the outcome of a job does not count.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum QueueError {
    /// The job's lock was over and the message was redelivered, or the leader of its partition has crashed.
    #[error("the ticket of the message is over, so the message may come again")]
    TicketOver,
    /// The server has not confirmed the outcome.
    #[error("the outcome was not confirmed, so the message may come again")]
    InDoubt,
    /// The server has sent something that this client cannot read.
    #[error("the server has sent a message or a setting that cannot be read")]
    Malformed,
    /// A broker has refused, or none has answered. A queue that does not exist has the code `NotFound`.
    #[error(transparent)]
    Call(#[from] CallError),
}
