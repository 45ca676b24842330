//! The errors of requests from a cluster's operators.

use liftbridge_metadata_raft::Rejection;
use liftbridge_partition::{MetadataUnavailable, SubscribeError, classes};
use liftbridge_types::{BrokerId, Offset};
use thiserror::Error;

use super::seek::SeekError;
use crate::errors::NotAgreed;
use crate::errors::{LevelNotReached, MinimumAboveReplicas};

/// Why a stream did not get more partitions.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum AddPartitionsError {
    /// The stream belongs to the servers. The number of its partitions decides where each record is.
    #[error("stream is reserved: the servers rely on the number of its partitions")]
    Reserved,
    /// There is no such stream.
    #[error("stream not found")]
    NotFound,
    /// The link would take further partitions for strays, and stop.
    #[error("the stream is a mirror, and gets the partitions of its source: add them there")]
    Mirror,
    /// Its sequences are the offsets of one partition.
    #[error("the stream belongs to JetStream's API, and has exactly one partition")]
    OfJetStream,
    /// The number is too small or too large.
    #[error(transparent)]
    Count(Rejection),
    /// Some server is too old.
    #[error(transparent)]
    Level(#[from] LevelNotReached),
    /// This server has no room for new logs.
    #[error("the disk with {place} is full: make room before you add partitions")]
    DiskFull {
        /// The data directory.
        place: String,
    },
    /// The cluster cannot decide at the moment.
    #[error(transparent)]
    Metadata(MetadataUnavailable),
}

classes!(AddPartitionsError, metadata Metadata {
    Self::Reserved => BadName.because("reserved"),
    Self::NotFound => NotFound.because("no-stream"),
    Self::Mirror => WrongState.because("readonly"),
    Self::OfJetStream => Invalid.because("jetstream"),
    Self::Count(_) => Invalid.because("partition-count"),
    Self::Level(_) => WrongState.because("feature-level"),
    Self::DiskFull { .. } => Full.because("disk-full"),
});

/// A member was not removed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RemoveMemberError {
    /// No such member.
    #[error("no member `{id}`")]
    NotFound {
        /// The requested id.
        id: String,
    },
    /// The cluster rejected the removal.
    #[error(transparent)]
    Refused(Rejection),
    /// The change was not committed, or it is not known whether it was.
    #[error("{0}")]
    Metadata(MetadataUnavailable),
}

classes!(RemoveMemberError, metadata Metadata {
    Self::NotFound { .. } => NotFound.because("no-server"),
    Self::Refused(_) => WrongState.because("rejected"),
});

/// A partition could not be explained.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ExplainError {
    /// No such stream or partition.
    #[error("partition not found")]
    NotFound,
    /// Another broker leads the partition.
    #[error("partition is led by `{leader}`{}: ask there", at(address.as_deref()))]
    NotLeader {
        /// The leader.
        leader: BrokerId,
        /// The address at which clients reach it, if it is known.
        address: Option<String>,
    },
}

classes!(ExplainError {
    Self::NotFound => NotFound.because("no-partition"),
    Self::NotLeader { .. } => NotLeader.because("not-leader"),
});

/// The beginning of a partition was not removed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum TrimError {
    /// A failover would open the mirror without these messages.
    #[error("{TRIM_OF_MIRROR}")]
    Mirror,
    /// The stream is reserved for the server.
    #[error("stream is reserved: the servers need its messages")]
    Reserved,
    /// No such stream or partition.
    #[error("partition not found")]
    NotFound,
    /// The partition has no leader, so it is not known what is committed.
    #[error("the partition has no leader: try again when it has one")]
    NoLeader,
    /// Another broker leads the partition.
    #[error("partition is led by `{leader}`{}: ask there", at(address.as_deref()))]
    NotLeader {
        /// The leader.
        leader: BrokerId,
        /// The address at which clients reach it, if it is known.
        address: Option<String>,
    },
    /// Some records before the offset are not committed.
    #[error("offset {start} is beyond the high watermark, {high_watermark}: only what is committed can be removed")]
    NotCommitted {
        /// The requested offset.
        start: Offset,
        /// The end of the committed records.
        high_watermark: Offset,
    },
    /// Some records before the offset are in an open transaction, or behind one.
    #[error(
        "{} is open from offset {decided_end}: remove less, or wait for its end",
        name.as_ref().map_or("a transaction".to_owned(), |name| format!("the transaction `{}`", name.escape_debug()))
    )]
    NotDecided {
        /// The first offset of the oldest open transaction.
        decided_end: Offset,
        /// Its name, if its coordinator has answered.
        name: Option<String>,
    },
    /// The time could not be turned into an offset.
    #[error("cannot find the first message of that time: {0}")]
    Lookup(SubscribeError),
    /// The change was not committed, or it is not known whether it was.
    #[error(transparent)]
    Metadata(MetadataUnavailable),
}

const TRIM_OF_MIRROR: &str = "the stream is a mirror, and keeps the messages of its source: remove them there, and see \
                              `links mirror --follow-deletes`";

classes!(TrimError, metadata Metadata {
    // Clients take the code of a wrong state for "not the leader" in this call, and would try again.
    Self::Mirror => Invalid.because("readonly"),
    Self::Reserved => BadName.because("reserved"),
    Self::NotFound => NotFound.because("no-partition"),
    Self::NoLeader => Unavailable.because("no-leader"),
    Self::NotLeader { .. } => NotLeader.because("not-leader"),
    Self::NotCommitted { .. } => Invalid.because("beyond-end"),
    Self::NotDecided { .. } => Invalid.because("transaction-open"),
    Self::Lookup(cause) => cause.class(),
});

/// A replica was not made the preferred leader.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PreferLeaderError {
    /// No such stream or partition.
    #[error("partition not found")]
    NotFound,
    /// The server keeps no replica of the partition, so it cannot lead it.
    #[error("`{leader}` keeps no replica of the partition: choose one of {}", listed(replicas))]
    NoReplica {
        /// The requested server.
        leader: String,
        /// The servers that keep a replica.
        replicas: Vec<BrokerId>,
    },
    /// The change was not committed, or it is not known whether it was.
    #[error(transparent)]
    Metadata(MetadataUnavailable),
}

classes!(PreferLeaderError, metadata Metadata {
    Self::NotFound => NotFound.because("no-partition"),
    Self::NoReplica { .. } => WrongState.because("no-replica"),
});

/// No copies were discarded, or not all.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum DiscardCopiesError {
    /// No such stream or partition.
    #[error("partition not found")]
    NotFound,
    /// The cluster has no server with this id.
    #[error("server not found: `liftbridge-admin cluster members` lists the ids")]
    NoServer,
    /// There is nothing to discard.
    #[error("`{server}` keeps no messages of this partition that the leader lacks")]
    NoCopy {
        /// The requested server.
        server: BrokerId,
    },
    /// The server did not answer, or could not delete the files.
    #[error("the files may still be there: {reason}")]
    Failed {
        /// What went wrong.
        reason: String,
    },
}

classes!(DiscardCopiesError {
    Self::NotFound => NotFound.because("no-partition"),
    Self::NoServer => NotFound.because("no-server"),
    Self::NoCopy { .. } => WrongState.because("no-copy"),
    Self::Failed { .. } => Unavailable.because("not-discarded"),
});

/// Replicas were not moved.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum MoveReplicasError {
    /// No such stream or partition.
    #[error("partition not found")]
    NotFound,
    /// The stream does not exist, and the request was for all its partitions.
    #[error("no stream `{stream}`")]
    NoStream {
        /// The requested name.
        stream: String,
    },
    /// No such server.
    #[error("no server `{id}`")]
    NoServer {
        /// The requested id.
        id: String,
    },
    /// The request names a server twice, but one server cannot keep two replicas of a partition.
    #[error("server `{id}` is named twice")]
    NamedTwice {
        /// The id of that server.
        id: BrokerId,
    },
    /// The stream would refuse every message under `ALL`.
    #[error(transparent)]
    Minimum(MinimumAboveReplicas),
    /// The cluster would stop together with the drained servers.
    #[error(
        "without `{id}` too few servers would be left for a majority: first add a server, or remove \
         those that are drained or down"
    )]
    NoMajorityLeft {
        /// The server to drain.
        id: BrokerId,
    },
    /// The new replicas would fill a disk.
    #[error(
        "the new replicas on `{}` need {} MiB, and its disk has about {} MiB free: add space, move fewer \
         replicas, or wait for the moves that are under way",
        .0.server,
        .0.needed_bytes.div_ceil(1 << 20),
        .0.free_bytes >> 20
    )]
    NoSpace(liftbridge_metadata_raft::SpaceShortage),
    /// This is not possible before the upgrade is finished.
    #[error(transparent)]
    Level(LevelNotReached),
    /// The cluster rejected the move.
    #[error(transparent)]
    Refused(Rejection),
    /// The change was not committed, or it is not known whether it was.
    #[error(transparent)]
    Metadata(MetadataUnavailable),
}

classes!(MoveReplicasError, metadata Metadata {
    Self::NotFound => NotFound.because("no-partition"),
    Self::NoStream { .. } => NotFound.because("no-stream"),
    Self::NoServer { .. } => NotFound.because("no-server"),
    Self::NamedTwice { .. } => Invalid.because("named-twice"),
    Self::Minimum(_) => Invalid.because("minimum-above-replicas"),
    Self::Level(_) => WrongState.because("feature-level"),
    Self::NoMajorityLeft { .. } | Self::NoSpace(_) | Self::Refused(_) => WrongState.because("rejected"),
});

impl From<NotAgreed> for MoveReplicasError {
    fn from(error: NotAgreed) -> Self {
        match error {
            NotAgreed::Unavailable(reason) => Self::Metadata(reason),
            NotAgreed::Rejected(rejection) => Self::Refused(rejection),
        }
    }
}

/// No leader was elected.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ElectLeaderError {
    /// No such stream or partition.
    #[error("partition not found")]
    NotFound,
    /// The partition has a leader, which has every committed record. Another leader could lack some of them.
    #[error("the partition has a leader: no election is needed")]
    HasLeader,
    /// The server keeps no replica of the partition, so it cannot lead it.
    #[error("`{leader}` keeps no replica of the partition: choose one of {}", listed(replicas))]
    NoReplica {
        /// The requested server.
        leader: String,
        /// The servers that keep a replica.
        replicas: Vec<BrokerId>,
    },
    /// The requested replica cannot lead now, because the controller does not hear from it.
    #[error("`{leader}` is not live: start it, or choose another replica")]
    NotHeardOf {
        /// The id of its server.
        leader: BrokerId,
    },
    /// No replica can lead now, because the controller hears from none of them.
    #[error("no replica of the partition is live: start one of {}", listed(replicas))]
    NoLiveReplica {
        /// The servers that keep a replica.
        replicas: Vec<BrokerId>,
    },
    /// The change was not committed, or it is not known whether it was.
    #[error(transparent)]
    Metadata(MetadataUnavailable),
}

classes!(ElectLeaderError, metadata Metadata {
    Self::NotFound => NotFound.because("no-partition"),
    Self::HasLeader => WrongState.because("has-leader"),
    Self::NoReplica { .. } => WrongState.because("no-replica"),
    Self::NotHeardOf { .. } | Self::NoLiveReplica { .. } => WrongState.because("not-live"),
});

fn listed(ids: &[BrokerId]) -> String {
    let ids: Vec<String> = ids.iter().map(|id| format!("`{id}`")).collect();
    ids.join(", ")
}

fn at(address: Option<&str>) -> String {
    address.map(|address| format!(" at {address}")).unwrap_or_default()
}

/// The oldest messages of a stream were not removed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum TrimStreamError {
    /// A failover would open the mirror without these messages.
    #[error("{TRIM_OF_MIRROR}")]
    Mirror,
    /// The position was not found.
    #[error("nothing was removed: {0}")]
    Position(#[from] SeekError),
    /// The servers keep their own state in it.
    #[error("this stream belongs to the servers")]
    Reserved,

    /// A transaction that commits later must still have all its messages.
    #[error("partition {partition} has an open transaction, so nothing was removed: wait for its end, or abort it")]
    NotDecided {
        /// The first such partition.
        partition: liftbridge_types::PartitionId,
    },
    /// The cluster cannot decide at the moment. Some partitions may be empty.
    #[error(transparent)]
    Metadata(MetadataUnavailable),
}

classes!(TrimStreamError, metadata Metadata {
    Self::Mirror => WrongState.because("readonly"),
    Self::Position(error) => error.class(),
    Self::Reserved => Invalid.because("reserved"),
    Self::NotDecided { .. } => WrongState.because("transaction-open"),
});
