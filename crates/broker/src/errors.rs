//! The errors of the broker: one enum per operation.

use liftbridge_commitlog::InvalidMasterKey;
use liftbridge_partition::{MetadataUnavailable, classes};
use thiserror::Error;

mod administration;
mod archive;
mod links;
mod not_agreed;
mod producers;
mod seek;
mod start;
mod tables;

pub use administration::{
    AddPartitionsError, DiscardCopiesError, ElectLeaderError, ExplainError, MoveReplicasError, PreferLeaderError,
    RemoveMemberError, TrimError, TrimStreamError,
};
pub use archive::ArchiveCallError;
pub use links::{LinkError, LinkRefusal};
pub(crate) use not_agreed::NotAgreed;
pub use producers::{DescribeProducersError, OpenProducerError};
pub use seek::SeekError;
pub use start::StartError;
pub use tables::TableError;

/// The cluster has not reached the feature level that a request needs.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("this needs feature level {needed} on all servers: {}", level_advice(old_servers))]
pub struct LevelNotReached {
    /// The level.
    pub needed: u32,
    /// The servers that do not offer it. Empty: the controller is about to raise the level.
    pub old_servers: Vec<String>,
}

fn level_advice(old_servers: &[String]) -> String {
    match old_servers {
        [] => "try again in a moment".to_owned(),
        old => format!(
            "upgrade `{}`, if not done yet, and run `liftbridge-admin cluster upgrade finalize`",
            old.join("`, `")
        ),
    }
}

/// After this change a stream would need more in-sync replicas than it has replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("Invalid minIsr {minimum}, replicationFactor {replicas}")]
pub struct MinimumAboveReplicas {
    /// The requested minimum of in-sync replicas.
    pub minimum: u32,
    /// The number of replicas of each partition.
    pub replicas: u32,
}

/// A stream could not be created.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CreateStreamError {
    /// The name is reserved for the server's own streams.
    #[error("Stream is reserved")]
    Reserved,
    /// Another JetStream stream takes some of its subjects.
    #[error("subjects overlap with an existing stream")]
    SubjectsOverlap,
    /// A stream needs at least one partition.
    #[error("no partitions provided")]
    NoPartitions,
    /// More partitions than one stream may have.
    #[error("stream has {partitions} partitions, the limit is {limit}")]
    TooManyPartitions {
        /// The requested number of partitions.
        partitions: u32,
        /// The limit.
        limit: u32,
    },
    /// Fewer than one replica.
    #[error("Invalid replicationFactor {factor}")]
    NoReplicas {
        /// The requested number of replicas.
        factor: i64,
    },
    /// More replicas than brokers.
    #[error("Invalid replicationFactor {factor}, cluster size {brokers}")]
    TooManyReplicas {
        /// The requested number of replicas.
        factor: u32,
        /// The number of brokers.
        brokers: u32,
    },
    /// The name is taken.
    #[error("stream already exists")]
    Exists,
    /// The stream is to be encrypted, and this server has no master key.
    #[error("Failed on preconditions for stream's encryption handler: {0}; set `encryption.key.file` there")]
    NoMasterKey(InvalidMasterKey),
    /// Some server does not know one of the settings.
    #[error(transparent)]
    Level(#[from] LevelNotReached),
    /// The disk is almost full. The space that is left is reserved for deletions.
    #[error("there is no room for another stream in `{place}`: free some, or delete streams")]
    DiskFull {
        /// The data directory.
        place: String,
    },
    /// The change was not committed, or it is not known whether it was.
    #[error("Failed to replicate partition: {0}")]
    Metadata(MetadataUnavailable),
}

classes!(CreateStreamError, metadata Metadata {
    Self::Reserved => BadName.because("reserved"),
    Self::SubjectsOverlap => Invalid.because("subjects-overlap"),
    Self::NoPartitions => Invalid.because("no-partitions"),
    Self::TooManyPartitions { .. } => Invalid.because("too-many-partitions"),
    Self::NoReplicas { .. } => Invalid.because("no-replicas"),
    Self::TooManyReplicas { .. } => Invalid.because("too-many-replicas"),
    Self::Exists => Exists.because("exists"),
    Self::NoMasterKey(_) => WrongState.because("no-master-key"),
    Self::Level(_) => WrongState.because("feature-level"),
    Self::DiskFull { .. } => Full.because("disk-full"),
});

/// An operation on existing partitions (delete, pause, read-only) was not carried out.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ChangeStreamError {
    /// The name is reserved for the server's own streams.
    #[error("Stream is reserved")]
    Reserved,
    /// The settings of an internal stream were to be changed.
    #[error("Stream is reserved: the servers rely on its settings. Only its replicas can be changed")]
    ReservedSettings,
    /// Another JetStream stream takes some of its subjects.
    #[error("subjects overlap with an existing stream")]
    SubjectsOverlap,
    /// The settings follow from the configuration of a JetStream stream.
    #[error(
        "the stream belongs to JetStream's API: change its limits and its duplicate window with `nats stream edit`. It \
         always syncs, has no compaction or concurrency control, and cannot be paused"
    )]
    OfJetStream,
    /// The settings would make the stream an unfit copy of its source in another cluster.
    #[error("{0}")]
    Linked(String),
    /// The stream is to be encrypted, and this server has no master key.
    #[error("Failed on preconditions for stream's encryption handler: {0}; set `encryption.key.file` there")]
    NoMasterKey(InvalidMasterKey),
    /// Some server does not know one of the settings.
    #[error(transparent)]
    Level(#[from] LevelNotReached),
    /// The partitions would have fewer replicas than a commit needs.
    #[error(transparent)]
    Minimum(#[from] MinimumAboveReplicas),
    /// The stream does not exist, and the request was for all its partitions.
    #[error("stream not found")]
    NotFoundForAll,
    /// No such stream.
    #[error("stream does not exist")]
    StreamNotFound,
    /// No such partition.
    #[error("partition does not exist")]
    PartitionNotFound,
    /// The change was not committed, or it is not known whether it was. The gRPC server puts the operation's own
    /// prefix before it.
    #[error("{0}")]
    Metadata(MetadataUnavailable),
}

classes!(ChangeStreamError, metadata Metadata {
    Self::Reserved | Self::ReservedSettings => BadName.because("reserved"),
    Self::SubjectsOverlap => Invalid.because("subjects-overlap"),
    Self::OfJetStream => Invalid.because("jetstream"),
    Self::Linked(_) => WrongState.because("readonly"),
    Self::NoMasterKey(_) => WrongState.because("no-master-key"),
    Self::Level(_) => WrongState.because("feature-level"),
    Self::Minimum(_) => Invalid.because("minimum-above-replicas"),
    Self::NotFoundForAll | Self::StreamNotFound => NotFound.because("no-stream"),
    Self::PartitionNotFound => NotFound.because("no-partition"),
});

/// A partition could not be described.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum DescribeError {
    /// No such stream or partition.
    #[error("partition not found")]
    NotFound,
    /// This broker does not lead the partition.
    #[error("The request should be sent to partition leader")]
    NotLeader,
}

classes!(DescribeError {
    Self::NotFound => NotFound.because("no-partition"),
    Self::NotLeader => NotLeader.because("not-leader"),
});
