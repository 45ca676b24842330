//! Why a request about a transaction, or a message of one, is refused.

use thiserror::Error;

/// Why a request about a transaction is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[allow(missing_docs, reason = "each text says it")]
pub enum TransactionError {
    #[error("transactions need feature level 11: upgrade all servers, and see `liftbridge-admin cluster upgrade`")]
    LevelNotReached,
    #[error(
        "a user's stream has the name `__transactions`: delete it to use transactions. But if it was the \
         internal stream until its replicas were changed, keep it and finalize the upgrade"
    )]
    StreamTaken,
    #[error("a transactional name has 1 to 1024 bytes")]
    BadName,
    #[error("the time-out of a transaction must be above 0, and at most `transactions.timeout.max`")]
    BadTimeout,
    #[error(
        "the transactional name belongs to another user: choose another one, or have an operator delete it. An ACL \
         can allow it, too"
    )]
    OfAnother,
    #[error("there is no such transactional name")]
    UnknownName,
    #[error("the id is not that of this transactional name, or the name has expired: open it again")]
    UnknownProducer,
    #[error("the producer is fenced: another process has opened its transactional name")]
    Fenced,
    #[error("the transaction is over: it has ended, has timed out, or an operator has aborted it")]
    Over,
    #[error("no transaction is open")]
    NothingOpen,
    #[error("the partition was not added to the transaction")]
    NotAdded,
    #[error("the producer has an open transaction: end it first")]
    StillOpen,
    #[error(
        "mirrors, streams with concurrency control and the servers' own streams take no transactions, and neither do \
         JetStream streams"
    )]
    Unsupported,
    #[error("the transaction has too many partitions: commit it, and go on in the next one")]
    TooManyPartitions,
    #[error("the memory for transactional names is full: use fewer names, or see `transactions delete`")]
    Full,
    #[error("the transaction before this one is not complete yet: try again")]
    Ending,
    #[error("the partition's leader has not joined the transaction yet: try again")]
    NotJoined,
    #[error("the coordinator or a partition of the transaction does not answer at the moment: try again")]
    Unavailable,
}

impl TransactionError {
    /// Each of them. Servers tell each other an error by its reason.
    pub const ALL: [Self; 18] = [
        Self::LevelNotReached,
        Self::StreamTaken,
        Self::BadName,
        Self::BadTimeout,
        Self::OfAnother,
        Self::UnknownName,
        Self::UnknownProducer,
        Self::Fenced,
        Self::Over,
        Self::NothingOpen,
        Self::NotAdded,
        Self::StillOpen,
        Self::Unsupported,
        Self::TooManyPartitions,
        Self::Full,
        Self::Ending,
        Self::NotJoined,
        Self::Unavailable,
    ];
}

crate::classes!(TransactionError {
    Self::LevelNotReached => Unsupported.because("level-not-reached"),
    Self::StreamTaken => WrongState.because("transactions-taken"),
    Self::BadName => BadName.because("bad-name"),
    Self::BadTimeout => Invalid.because("bad-timeout"),
    Self::OfAnother => Denied.because("producer-of-another"),
    Self::UnknownName => NotFound.because("no-transactional-name"),
    Self::UnknownProducer => Fenced.because("unknown-transactional-producer"),
    Self::Fenced => Fenced.because("fenced"),
    Self::Over => WrongState.because("transaction-over"),
    Self::NothingOpen => WrongState.because("no-transaction"),
    Self::NotAdded => WrongState.because("not-in-transaction"),
    Self::StillOpen => WrongState.because("transaction-open"),
    Self::Unsupported => Invalid.because("takes-no-transactions"),
    Self::TooManyPartitions => Invalid.because("too-many-partitions"),
    Self::Full => Full.because("too-many-transactional-names"),
    Self::Ending => Busy.because("transaction-ending"),
    Self::NotJoined => Busy.because("not-joined"),
    Self::Unavailable => Busy.because("no-coordinator"),
});
