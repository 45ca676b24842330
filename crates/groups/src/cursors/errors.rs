//! Why a cursor was not set or not found.

use std::ops::Range;

use liftbridge_coordinator::CoordinatorError;
use liftbridge_metadata_raft::LogIndex;
use liftbridge_partition::{ErrorClass, ErrorKind, MetadataUnavailable, PublishError, classes};
use liftbridge_types::{ConsumerId, Offset, PartitionId};
use thiserror::Error;

/// Why a cursor was not set or not found.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CursorError {
    /// The server keeps no cursors, or has not created their stream yet.
    #[error("Cursors stream does not exist")]
    NoStream,
    /// Another broker leads the partition that keeps the cursor.
    #[error("Server not leader for cursors partition {partition}")]
    NotLeader {
        /// The partition.
        partition: PartitionId,
    },
    /// The partition's records were not committed in time, or could not be read in time. Or the cursor waits for a
    /// transaction.
    #[error("cursors partition {partition} has not committed all its records: try again")]
    Late {
        /// The partition.
        partition: PartitionId,
    },
    /// The server that leads the partition did not answer. It may have set the cursor. Setting it again does no
    /// harm.
    #[error("the server that keeps cursors partition {partition} did not answer: try again")]
    NoAnswer {
        /// The partition.
        partition: PartitionId,
    },
    /// The partition is paused and could not be resumed.
    #[error("Failed to resume stream: {0}")]
    Resume(MetadataUnavailable),
    /// The partition cannot be read.
    #[error("cursors partition {partition} cannot be read: {reason}")]
    Unreadable {
        /// The partition.
        partition: PartitionId,
        /// The error of the storage.
        reason: String,
    },
    /// The cursor may be among messages that are damaged on disk.
    #[error("the cursor may be among damaged messages of cursors partition {partition}: set it anew")]
    DataLoss {
        /// The partition.
        partition: PartitionId,
    },
    /// The position is in a partition that does not exist.
    #[error("stream `{}` has no partition {partition}", .stream.escape_debug())]
    NoPartition {
        /// The name of the stream.
        stream: String,
        /// The number in the request.
        partition: i32,
    },
    /// The partition has no room for another cursor of this owner.
    #[error(
        "cursors partition {partition} keeps as many cursors as it may for this user, whose share of 256 MiB is half at \
         most: delete some by setting them to -1"
    )]
    Full {
        /// The partition.
        partition: PartitionId,
    },
    /// A consumer group that has members cannot be moved: the members would not notice.
    #[error("consumer group `{group}` has members: it can be moved when they have left")]
    GroupHasMembers {
        /// The id of the group.
        group: String,
    },
    /// A commit would change the position of a consumer group while none of its members reads the partition.
    #[error(
        "consumer group `{group}` stays where it is, which only its members change: `liftbridge-admin groups seek` moves it, or set its \
         cursor to -1 first"
    )]
    GroupStays {
        /// The id of the group.
        group: String,
    },
    /// The position committed for a consumer group is not among the messages given to the member that reads the
    /// partition now.
    #[error(
        "consumer group `{group}` does not go on at offset {next}: the member that reads the partition was given \
         offsets from {} to before {}; `liftbridge-admin groups seek` moves a group without members", .given.start, .given.end
    )]
    NotGiven {
        /// The id of the group.
        group: String,
        /// The message that the group would process next.
        next: Offset,
        /// The messages given to the member.
        given: Range<Offset>,
    },
    /// The client that commits a position of a group has not asked for the position since the group was moved.
    #[error(
        "consumer group `{group}` was moved: earlier progress does not count, and its position has not been fetched on \
         this connection since"
    )]
    FromBeforeMove {
        /// The id of the group.
        group: String,
    },
    /// The consumer that commits a position is not a member of the group, or no longer: it was silent for too long,
    /// and other members read its partitions now.
    #[error("consumer `{consumer}` has left consumer group `{group}` or was put out of it: its commits do not count")]
    NotInGroup {
        /// The consumer that commits.
        consumer: ConsumerId,
        /// The group whose position it is.
        group: String,
    },
    /// The request refers to a change of the metadata that this server does not know yet.
    #[error("this server has applied the metadata up to index {agreed}, and the request needs {named}: try again")]
    Behind {
        /// The index of that change.
        named: LogIndex,
        /// The index up to which this server has applied the metadata.
        agreed: LogIndex,
    },
    /// A position is at or beyond the end of the partition.
    #[error("there is no message at offset {offset}: the partition ends at {log_end}")]
    BeyondEnd {
        /// The offset of the position.
        offset: Offset,
        /// The end of the partition.
        log_end: Offset,
    },
    /// The cursor's record was not stored.
    #[error(transparent)]
    Publish(#[from] PublishError),
    /// The server is stopping.
    #[error("server is shutting down")]
    ShuttingDown,
}

classes!(CursorError, metadata Resume {
    Self::NoStream => Internal.because("no-cursors"),
    Self::NotLeader { .. } => NotLeader.because("not-leader"),
    Self::Late { .. } | Self::NoAnswer { .. } | Self::Behind { .. } => Unavailable.because("late"),
    Self::Unreadable { .. } => Internal.because("unreadable"),
    Self::DataLoss { .. } => Damaged.because("data-loss"),
    Self::NoPartition { .. } => NotFound.because("no-partition"),
    Self::Full { .. } => Full.because("too-many-cursors"),
    Self::GroupHasMembers { .. } => WrongState.because("has-members"),
    // After another kind, the Go client would try again for a while.
    Self::GroupStays { .. } => Exists.because("group-stays"),
    Self::FromBeforeMove { .. } => Exists.because("group-moved"),
    Self::NotGiven { .. } => OutOfRange.because("not-given"),
    Self::NotInGroup { .. } => WrongState.because("not-in-group"),
    Self::BeyondEnd { .. } => OutOfRange.because("beyond-end"),
    Self::Publish(PublishError::Transaction(cause)) if !cause.class().kind.passes() => cause.class(),
    Self::Publish(cause) => of_record(cause.class()),
    Self::ShuttingDown => Unavailable.because("shutting-down"),
});

/// The class of a cursor whose record was not acknowledged. Setting a cursor again does no harm.
fn of_record(ErrorClass { kind, reason, may_be_stored }: ErrorClass) -> ErrorClass {
    let kind = match kind {
        ErrorKind::NotLeader | ErrorKind::Readonly if !may_be_stored => kind,
        _ if kind.passes() => ErrorKind::Unavailable,
        _ => ErrorKind::Internal,
    };
    kind.because(reason)
}

impl CursorError {
    /// The error for a cursor in this partition of `__cursors` whose coordinator has not answered.
    pub fn of_coordinator(error: CoordinatorError, partition: PartitionId) -> Self {
        match error {
            CoordinatorError::NotLeader => Self::NotLeader { partition },
            CoordinatorError::Loading | CoordinatorError::Late => Self::Late { partition },
            CoordinatorError::Write(PublishError::Resume(cause)) => Self::Resume(cause),
            CoordinatorError::Write(refusal) => Self::Publish(refusal),
            CoordinatorError::Unreadable(reason) => Self::Unreadable { partition, reason },
        }
    }
}
