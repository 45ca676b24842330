//! Errors of transactions.

use liftbridge_proto::{FENCED, REASON, v1};
use thiserror::Error;
use tonic::{Code, Status};

use crate::error::{CallError, ConsumerError, PartitionName, PublishError};

/// A transaction was not committed, or it is unknown whether it was.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum TransactionError {
    /// The cluster has aborted it.
    #[error("the transaction is aborted: {0}")]
    Aborted(AbortCause),
    /// One of its messages was not stored.
    #[error("the transaction is aborted: {0}")]
    Publish(PublishError),
    /// A position of the consumer was not stored.
    #[error("the transaction is aborted: {0}")]
    Position(ConsumerError),
    /// The consumer has delivered messages of a partition that went to another member.
    #[error("the transaction is aborted: the consumer has lost {0}")]
    Revoked(PartitionName),
    /// The consumer's positions would pass messages whose results were in an aborted transaction.
    #[error("the transaction is aborted: the consumer has to deliver the messages of an earlier aborted one again")]
    AfterAbort,
    /// The consumer was not set up for transactions. Nothing is committed.
    #[error("a consumer in a transaction needs `ConsumerOptions::commit_on_request`")]
    CommitsByItself,
    /// Another process has opened the name, and this producer cannot go on. The transaction is aborted, unless its
    /// commit had reached the cluster before.
    #[error("the producer is fenced: another process has opened its transactional name")]
    Fenced,
    /// The cluster refuses the producer, for example because its name was deleted. A commit may have come before that.
    #[error(transparent)]
    Refused(CallError),
}

/// Why the cluster has aborted a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum AbortCause {
    /// Its producer has asked for that, or has dropped it.
    #[error("its producer has asked for that")]
    Asked,
    /// It was open for longer than its time-out.
    #[error("it was open for longer than its time-out")]
    TimedOut,
    /// Another process has opened its name.
    #[error("another process has opened its name")]
    Replaced,
    /// See [`Client::abort_transaction`](crate::Client::abort_transaction).
    #[error("an operator has asked for that")]
    Operator,
    /// A leader has voted against the commit.
    #[error("a partition lacks some of its messages, or was deleted")]
    Incomplete,
}

impl TransactionError {
    /// Whether nothing of the transaction counts, and the producer can go on with the next one.
    pub fn is_aborted(&self) -> bool {
        !matches!(self, Self::CommitsByItself | Self::Fenced | Self::Refused(_))
    }

    /// Whether it is aborted, and the same work may succeed in the next transaction. That is not so after a message
    /// that is too large, for example, or without the right to a stream.
    pub fn retryable(&self) -> bool {
        match self {
            Self::Publish(error) => error.retryable(),
            Self::Position(error) => error.retryable() || error.was_put_out(),
            _ => self.is_aborted(),
        }
    }

    /// The error of a call whose status has passed [`final_if_over`].
    pub(crate) fn refused(error: CallError) -> Self {
        if error.code == Code::AlreadyExists { Self::Fenced } else { Self::Refused(error) }
    }
}

impl AbortCause {
    pub(crate) fn of(cause: v1::AbortCause) -> Self {
        match cause {
            v1::AbortCause::Asked => Self::Asked,
            v1::AbortCause::TimedOut => Self::TimedOut,
            v1::AbortCause::Replaced => Self::Replaced,
            v1::AbortCause::Operator => Self::Operator,
            v1::AbortCause::Incomplete => Self::Incomplete,
        }
    }
}

/// Gives the final refusals of a transactional producer other codes. With their own, the client would ask again.
pub(crate) fn final_if_over(status: Status) -> Status {
    match status.metadata().get(REASON).and_then(|reason| reason.to_str().ok()) {
        Some(FENCED) => Status::already_exists(status.message()),
        Some("unknown-transactional-producer" | "transaction-over") => Status::not_found(status.message()),
        _ => status,
    }
}
