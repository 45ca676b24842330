//! Why a partition refuses a message or a subscription, and why a subscription ends.

mod jetstream;
mod publish;
mod transaction;

use liftbridge_types::{Offset, PartitionId};
use thiserror::Error;

use crate::classes;

pub use jetstream::JetStreamRefusal;
pub use liftbridge_errors::{Classified, ErrorClass, ErrorKind, MetadataUnavailable, NoMajority};
pub use publish::{AckRefusal, PublishError};
pub use transaction::TransactionError;

/// Why a subscription did not begin.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SubscribeError {
    /// No such stream or partition.
    #[error("No such partition")]
    NotFound,
    /// Another broker leads the partition.
    #[error("Server not partition leader")]
    NotLeader,
    /// The partition is paused and the request does not resume it.
    #[error("commit log was closed")]
    Paused,
    /// Resuming the paused partition failed.
    #[error("Failed to resume stream: {0}")]
    Resume(MetadataUnavailable),
    /// The start timestamp or stop timestamp could not be looked up.
    #[error("Failed to lookup offset for timestamp: {reason}")]
    TimestampLookup {
        /// What went wrong.
        reason: String,
    },
    /// The stop timestamp is before the first record.
    #[error("Failed to lookup offset for timestamp: timestamp is before the beginning of the log")]
    BeforeBeginning,
    /// The partition has no records, so no timestamp can be looked up.
    #[error("Failed to lookup offset for timestamp: EOF")]
    NoTimes,
    /// `STOP_LATEST` on a partition without records.
    #[error("Stream is empty")]
    Empty,
    /// The subscription would end before it begins.
    #[error("Stop offset is before start offset: {stop} < {start}")]
    StopBeforeStart {
        /// Where it would end.
        stop: i64,
        /// Where it would begin.
        start: i64,
    },
    /// The same for a reverse subscription, which runs from newest to oldest.
    #[error("Stop offset is after start offset of a reverse subscription: {stop} > {start}")]
    StopAfterStart {
        /// Where it would end.
        stop: i64,
        /// Where it would begin.
        start: i64,
    },
    /// A reverse subscription has a negative stop offset, which no record can have. Only -1 is allowed: it means no
    /// stop.
    #[error("Stop offset is before the beginning of the log: {stop}")]
    StopNegative {
        /// Where it would end.
        stop: i64,
    },
    /// The consumer is not a member of the group, the partition belongs to another member, or a member that knows a
    /// later epoch reads it.
    #[error("Consumer is not currently assigned this partition")]
    NotAssigned,
    /// The start position of the group could not be saved, or it is beyond the end of the partition and could not
    /// be corrected.
    #[error("the position at which the consumer group begins could not be written down: try again")]
    PositionNotKept,
    /// Consumer groups read from the leader only.
    #[error("Consumer groups not compatible with ReadISRReplica")]
    GroupOnReplica,
    /// The server already has as many subscriptions as it allows.
    #[error("server has {limit} subscriptions already")]
    TooManySubscriptions {
        /// The limit.
        limit: usize,
    },
    /// A time has to be looked up in the archive, and the store does not answer.
    #[error("{reason}")]
    Archive {
        /// Names the store and the cause.
        reason: String,
    },
    /// The partition's files cannot be read.
    #[error("Failed to create stream reader: {reason}")]
    Reader {
        /// The storage's error text.
        reason: String,
    },
    /// The server is stopping.
    #[error("server is shutting down")]
    ShuttingDown,
}

classes!(SubscribeError, metadata Resume {
    Self::NotFound => NotFound.because("no-partition"),
    Self::NotLeader => NotLeader.because("not-leader"),
    Self::Paused => WrongState.because("paused"),
    Self::TimestampLookup { .. } | Self::Reader { .. } => Internal.because("unreadable"),
    Self::BeforeBeginning | Self::NoTimes | Self::Empty => End.because("nothing-to-read"),
    Self::StopBeforeStart { .. } | Self::StopAfterStart { .. } => Invalid.because("nothing-to-read"),
    Self::StopNegative { .. } => Invalid.because("negative-stop"),
    Self::NotAssigned => WrongState.because("not-assigned"),
    Self::PositionNotKept => Unavailable.because("position-not-kept"),
    Self::GroupOnReplica => Invalid.because("group-on-replica"),
    Self::TooManySubscriptions { .. } => Unavailable.because("too-many-subscriptions"),
    Self::Archive { .. } => Unavailable.because("archive-unavailable"),
    Self::ShuttingDown => Unavailable.because("shutting-down"),
});

/// Why a running subscription ended.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SubscriptionEnd {
    /// The last record asked for was delivered. Without a stop, a reverse subscription ends with the oldest record.
    #[error("Stop offset reached")]
    StopReached,
    /// All committed records were delivered, and a read-only partition gets no new ones.
    #[error("End of readonly partition")]
    ReadonlyEnd,
    /// The stream was deleted.
    #[error("commit log was deleted")]
    Deleted,
    /// The partition was paused.
    #[error("commit log was closed")]
    Paused,
    /// Another member of the same consumer group reads the partition now.
    #[error("another member of the consumer group reads the partition")]
    Superseded,
    /// The consumer left its group or was removed from it, or the partition now belongs to another member.
    #[error("the partition is not assigned to this consumer any more")]
    NotAssigned,
    /// The partition paused itself while a consumer group read it. Members that subscribe
    /// again resume it, unless a client asked for the pause.
    #[error("the partition was paused: subscribe again to go on")]
    PausedItself,
    /// A consumer group reads from the leader, and another broker leads.
    #[error("the partition's leadership moved: subscribe to its leader to go on")]
    LeadershipMoved,
    /// Stored bytes do not match their checksum. All other records can still be read: subscribe again as `go_on`
    /// says.
    #[error("data loss in stream `{stream}` partition {partition}: offsets {start} to {last} are {tier}; {go_on}")]
    DataLoss {
        /// The stream.
        stream: String,
        /// The partition.
        partition: PartitionId,
        /// The first damaged offset.
        start: Offset,
        /// The last damaged offset.
        last: Offset,
        /// Where they are damaged.
        tier: DamagedTier,
        /// How to read the records behind the damage.
        go_on: GoOn,
    },
    /// The next records are in the archive, and the store does not answer. A later subscription can go on there.
    #[error("{reason}")]
    Archive {
        /// Names the store and the cause.
        reason: String,
    },
    /// The partition's files could not be read.
    #[error("failed to read the log: {reason}")]
    Storage {
        /// The storage's error text.
        reason: String,
    },
    /// The server is stopping.
    #[error("server is shutting down")]
    ShuttingDown,
}

classes!(SubscriptionEnd {
    Self::StopReached => End.because("stop-reached"),
    Self::ReadonlyEnd => End.because("readonly"),
    Self::Deleted => NotFound.because("deleted"),
    Self::Paused => WrongState.because("paused"),
    Self::Superseded => WrongState.because("superseded"),
    Self::NotAssigned => WrongState.because("not-assigned"),
    Self::PausedItself => Unavailable.because("paused-itself"),
    Self::LeadershipMoved => Unavailable.because("leadership-moved"),
    Self::DataLoss { .. } => Damaged.because("data-loss"),
    Self::Archive { .. } => Unavailable.because("archive-unavailable"),
    Self::Storage { .. } => Internal.because("unreadable"),
    Self::ShuttingDown => Unavailable.because("shutting-down"),
});

/// Where a subscription met damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum DamagedTier {
    /// In the files of this server.
    #[error("damaged on disk")]
    Disk,
    /// In the object store.
    #[error("missing or damaged in the archive (see `liftbridge-admin archive verify --read`)")]
    Archive,
}

/// How to go on after a subscription met damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum GoOn {
    /// The first offset above the damage.
    #[error("subscribe from offset {0} to go on")]
    Upward(Offset),
    /// The first offset below it.
    #[error("subscribe in reverse from offset {0} to go on")]
    Downward(Offset),
    /// Nothing that the subscription asked for lies below the damage.
    #[error("nothing is left to read below them")]
    Nowhere,
}
