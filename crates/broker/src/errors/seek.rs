//! Why a position was not found, or a group was not moved there.

use liftbridge_groups::cursors::CursorError;
use liftbridge_groups::kafka::KafkaGroupsError;
use liftbridge_partition::{ErrorClass, ErrorKind, classes};
use liftbridge_types::{Offset, PartitionId, StreamName};
use thiserror::Error;

/// Why a position was not found, or a group was not moved there.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SeekError {
    /// There is no stream with this name.
    #[error("there is no stream `{}`", .0.escape_debug())]
    NoStream(String),
    /// The stream has fewer partitions.
    #[error("there is no partition {partition} of stream `{stream}`: it has {count}, from 0")]
    NoPartition {
        /// The stream.
        stream: StreamName,
        /// The number in the request.
        partition: u32,
        /// The number of its partitions.
        count: usize,
    },
    /// The offset is probably mistyped. Taking the end for it would skip every message.
    #[error(
        "partition {partition} of stream `{stream}` ends at offset {end}: there is no message {offset} yet. \
         `end` names the end, and a Unix time needs `time:` in front"
    )]
    BeyondEnd {
        /// The stream.
        stream: StreamName,
        /// The first such partition.
        partition: PartitionId,
        /// The offset in the request.
        offset: Offset,
        /// The high watermark of the partition.
        end: Offset,
    },
    /// A dry run would have to resume this stream.
    #[error("the stream `{0}` is paused, so a dry run cannot look up a time: a read or the move itself resumes it")]
    Paused(StreamName),
    /// The ends of a partition are not known.
    #[error("partition {partition} of stream `{stream}` has no leader that answers")]
    NoLeader {
        /// The stream.
        stream: StreamName,
        /// The first such partition.
        partition: PartitionId,
    },
    /// The leader could not look the position up.
    #[error("the position cannot be looked up in partition {partition}: {reason}")]
    Lookup {
        /// The partition.
        partition: PartitionId,
        /// What the leader has said.
        reason: String,
    },
    /// So many members would not notice the move, and would commit their old positions.
    #[error("the group has members: stop them first, {0} in all")]
    HasMembers(usize),
    /// The present positions are not known.
    #[error("a coordinator of the group does not answer, so nothing was changed: see `cluster health`")]
    NoCoordinator,
    /// The request is wrong.
    #[error("{0}")]
    Invalid(String),
    /// Some server may have an older release.
    #[error("this needs feature level 16 on all servers: see `liftbridge-admin cluster upgrade status`")]
    LevelNotReached,
    /// The coordinator of one of Liftbridge's groups has refused.
    #[error(transparent)]
    Cursor(#[from] CursorError),
    /// The coordinator of a Kafka group has refused.
    #[error(transparent)]
    Kafka(#[from] KafkaGroupsError),
}

classes!(SeekError {
    Self::NoStream(_) => NotFound.because("no-stream"),
    Self::NoPartition { .. } => NotFound.because("no-partition"),
    Self::BeyondEnd { .. } => OutOfRange.because("beyond-end"),
    Self::Paused(_) => WrongState.because("paused"),
    Self::NoLeader { .. } => Unavailable.because("no-leader"),
    Self::Lookup { .. } => Unavailable.because("lookup-failed"),
    Self::HasMembers(_) => WrongState.because("has-members"),
    Self::NoCoordinator => Unavailable.because("no-coordinator"),
    Self::Invalid(_) => Invalid.because("invalid"),
    Self::LevelNotReached => Unsupported.because("feature-level"),
    Self::Cursor(error) => of_coordinator(error.class()),
    Self::Kafka(error) => of_coordinator(error.class()),
});

/// This server finds the coordinator for the client. So a client has no other server to go to, and only tries again.
fn of_coordinator(class: ErrorClass) -> ErrorClass {
    if class.kind.passes() { ErrorKind::Unavailable.because(class.reason) } else { class }
}
