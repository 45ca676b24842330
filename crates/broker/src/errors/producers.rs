//! Why a producer was not opened, or the producers of a partition were not described.

use liftbridge_metadata_raft::Rejection;
use liftbridge_partition::{MetadataUnavailable, classes};
use thiserror::Error;

use crate::errors::LevelNotReached;

/// A producer got no id.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum OpenProducerError {
    /// Some server is too old.
    #[error(transparent)]
    Level(#[from] LevelNotReached),
    /// The name belongs to another user.
    #[error(transparent)]
    OfAnother(Rejection),
    /// The cluster keeps no more names for this user.
    #[error(transparent)]
    TooManyNames(Rejection),
    /// The name went to another process before this one could use it.
    #[error("another process has opened this name at the same moment")]
    Overtaken,
    /// The cluster cannot decide at the moment.
    #[error(transparent)]
    Metadata(MetadataUnavailable),
}

classes!(OpenProducerError, metadata Metadata {
    Self::Level(level) if level.old_servers.is_empty() => Unavailable.because("feature-level"),
    Self::Level(_) => Unsupported.because("feature-level"),
    Self::OfAnother(_) => Denied.because("producer-of-another"),
    Self::TooManyNames(_) => Full.because("too-many-names"),
    Self::Overtaken => Fenced.because("overtaken"),
});

/// The producers of a partition were not described.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum DescribeProducersError {
    /// There is no such stream or partition.
    #[error("partition not found")]
    NotFound,
    /// This server does not lead the partition, or is not sure yet that it has every committed message.
    #[error("this server does not lead the partition: ask its leader")]
    NotLeader,
    /// The partition's files are closed.
    #[error("the partition is paused")]
    Paused,
}

classes!(DescribeProducersError {
    Self::NotFound => NotFound.because("no-partition"),
    Self::NotLeader => NotLeader.because("not-leader"),
    Self::Paused => WrongState.because("paused"),
});
