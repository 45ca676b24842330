//! What this broker needs from the links to the other servers of the cluster: the calls and their answers. An
//! implementation of [`Peers`] provides the sockets and the encoding.
//!
//! Calls of other servers reach the broker through the [`PeerInbox`] that it opens.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_auth::Owner;
use liftbridge_metadata_raft::{Command, Heartbeat, HeartbeatAnswer, LogIndex, Rejection};
use liftbridge_partition::{PartitionLinks, PartitionMessage, Publish, PublishError, PublishReply};
use liftbridge_types::{BrokerId, GroupId, Offset, PartitionId, StreamId};
use thiserror::Error;
use tokio::time::Instant;

use crate::access_follower::AccessStanding;
use crate::kafka_groups::{KafkaGroupsError, KafkaOffsetChanges};
use crate::read::{CursorError, Fetch, FetchCursor, FetchError, Fetched, FoundCursor, SetCursor};
use crate::reports::{CommittedRanges, GroupStream, ServerReport};

/// The future answer to a call to another server. Dropping it is always safe, but the other server may still do what
/// it was asked.
pub type PeerCall<'a, T> = Pin<Box<dyn Future<Output = Result<T, PeerError>> + Send + 'a>>;

/// The future answer of this broker to a call of another server. It is dropped when the caller stops waiting.
pub type PeerAnswer<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A call got no answer.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PeerError {
    /// The call was not sent. It is safe to try again.
    #[error("cannot reach `{peer}`: {reason}")]
    NotSent {
        /// The broker or address that was called.
        peer: String,
        /// The reason.
        reason: String,
    },
    /// The call was sent, and it is not known whether the other server carried it out.
    #[error("no answer from `{peer}`: {reason}")]
    Unknown {
        /// The broker or address that was called.
        peer: String,
        /// Why there is no answer.
        reason: String,
    },
}

/// A server asks to be let into the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Join {
    /// Its id.
    pub broker_id: BrokerId,
    /// The id of its data directory.
    pub directory_id: String,
    /// The address at which other servers reach it.
    pub peer_address: String,
    /// Its namespace, which must be that of the cluster.
    pub namespace: String,
    /// The cluster it belongs to, if it knows.
    pub cluster_id: Option<String>,
    /// Its id in the metadata's raft group, if a cluster gave it one.
    pub raft_id: Option<u64>,
    /// The feature levels it understands.
    pub feature_levels: RangeInclusive<u32>,
}

/// The answer to a server that asks to be let in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JoinAnswer {
    /// The server is a member.
    Accepted {
        /// Its id in the metadata's raft group.
        raft_id: u64,
        /// The id of the cluster.
        cluster_id: String,
        /// The other members that can be reached, with their addresses.
        peers: BTreeMap<BrokerId, String>,
    },
    /// The server is not let in. The reason says what to do.
    Refused {
        /// The reason.
        reason: String,
    },
    /// The server was a member and was removed.
    Removed,
    /// Another server is the controller and decides. Ask that one.
    AskController {
        /// The address of the controller.
        address: String,
    },
    /// There is no controller at the moment. Ask again later.
    NoController,
    /// The server that was asked is starting and is not a member itself.
    Starting,
}

/// The result of a command that another server proposed for this one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProposeAnswer {
    /// The command was committed at this index.
    Agreed(LogIndex),
    /// The command was committed, but the metadata rejected it.
    Rejected(Rejection),
    /// The server that was asked is not the controller. It proposed nothing.
    NotController,
    /// Nothing was proposed: too many proposals wait, the command is too large, or the metadata log failed.
    Refused {
        /// The reason.
        reason: String,
    },
    /// The command was proposed, and it is not known whether it was committed.
    Unknown,
}

/// The end of a partition's log, as its leader knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionExtent {
    /// The offset of the next message.
    pub log_end: Offset,
    /// The messages given to the member that currently reads the partition for a consumer group; `None` = no member
    /// reads it.
    pub given: Option<Range<Offset>>,
}

/// A consumer group begins to read a partition, or begins again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PositionCorrection {
    /// The group.
    pub group: GroupId,
    /// The stream's id. A new stream of the same name has another one.
    pub stream: StreamId,
    /// The partition.
    pub partition: PartitionId,
    /// The end of the partition's log, if the group's position is beyond it. Then a stored position beyond it is
    /// moved back.
    pub log_end: Option<Offset>,
    /// The message that the group processes next if its stored position was moved back, or if none is stored.
    pub goes_on_at: Offset,
    /// The owner of the position, if it is new.
    pub owner: Option<Owner>,
}

/// Partitions assigned to members of a consumer group that do not read them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnreadPartitions {
    /// The group.
    pub group: GroupId,
    /// The partitions, each with its stream's id.
    pub partitions: Vec<(StreamId, PartitionId)>,
}

/// The stored position of a consumer group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoredPosition {
    /// The group processes this message next.
    Next(Offset),
    /// No position is stored.
    Nowhere,
    /// The server that was asked does not keep the position, or could not store it.
    Unknown,
}

/// The other servers.
///
/// Only the calls that return a future wait. Links to other servers open and close by themselves. Each change is
/// reported to the broker through [`PeerInbox::on_link`].
pub trait Peers: PartitionLinks {
    /// Sets the id of this broker, and the id of its cluster as soon as it belongs to one. No server is called or
    /// answered before the first of these calls. Ids that were set once do not change.
    fn introduce(&self, id: &BrokerId, cluster_id: Option<&str>);

    /// From now on calls of other servers go to `inbox`. Before that, other servers are told to ask again.
    fn open(&self, inbox: Arc<dyn PeerInbox>);

    /// The servers that asked to be let into a cluster and belong to none. Empty if servers cannot ask this one.
    fn newcomers(&self) -> BTreeSet<BrokerId> {
        BTreeSet::new()
    }

    /// Sets the other servers and their addresses. Links are opened, moved and closed to match.
    fn set_peers(&self, peers: &BTreeMap<BrokerId, String>);

    /// Sends a message of the metadata's raft group, ahead of all other messages. It may be lost.
    fn send_metadata(&self, to: &BrokerId, message: Bytes);

    /// Asks the controller `to` to propose a command.
    fn propose(&self, to: &BrokerId, command: Command, patience: Duration) -> PeerCall<'_, ProposeAnswer>;

    /// Asks the server at `address` to be let into the cluster.
    fn join(&self, address: &str, request: Join) -> PeerCall<'_, JoinAnswer>;

    /// Sends a heartbeat to the controller `to`.
    fn heartbeat(&self, to: &BrokerId, heartbeat: Heartbeat) -> PeerCall<'_, HeartbeatAnswer>;

    /// Asks the partition's leader `to` for the log end, and for what the group was given. `None` if `to` does not
    /// lead the partition.
    fn extent(
        &self,
        to: &BrokerId,
        partition: (StreamId, PartitionId),
        group: Option<GroupId>,
    ) -> PeerCall<'_, Option<PartitionExtent>>;

    /// Asks `to`, which keeps a group's position, to store the position if there is none, and to correct an
    /// impossible one.
    fn correct_position(&self, to: &BrokerId, correction: PositionCorrection) -> PeerCall<'_, StoredPosition>;

    /// Asks `to`, which leads the cursor's partition, to set a cursor for a client of this server. `known` is the id
    /// of the stream that has the name now.
    fn set_cursor(
        &self,
        to: &BrokerId,
        set: SetCursor,
        known: Option<StreamId>,
        patience: Duration,
    ) -> PeerCall<'_, Result<(), CursorError>>;

    /// Asks `to`, which leads the cursor's partition, to look up a cursor for a client of this server.
    fn fetch_cursor(
        &self,
        to: &BrokerId,
        fetch: FetchCursor,
        known: Option<StreamId>,
        patience: Duration,
    ) -> PeerCall<'_, Result<FoundCursor, CursorError>>;

    /// Asks `to`, which leads the partition, to read it for a client of this server.
    fn fetch(
        &self,
        to: &BrokerId,
        owner: Option<Owner>,
        fetch: Fetch,
        patience: Duration,
    ) -> PeerCall<'_, Result<Fetched, FetchError>>;

    /// Tells `to`, which coordinates the group, which partitions led here are not read.
    fn tell_unread(&self, to: &BrokerId, unread: UnreadPartitions) -> PeerCall<'_, ()>;

    /// Asks `to` what it decides access by. It answers when it uses this version, or after a few seconds.
    fn access_standing(&self, to: &BrokerId, version_min: u64) -> PeerCall<'_, AccessStanding>;

    /// Asks `to` for its report. `None` = its release has no reports.
    fn report(&self, to: &BrokerId, with_use: bool) -> PeerCall<'_, Option<ServerReport>>;

    /// Asks `to` for the committed messages of those partitions that it leads.
    fn committed(&self, to: &BrokerId, partitions: Vec<(StreamId, PartitionId)>) -> PeerCall<'_, CommittedRanges>;

    /// Asks `to` in which streams it keeps positions of consumer groups. An older release names none.
    fn group_streams(&self, to: &BrokerId) -> PeerCall<'_, Vec<GroupStream>>;

    /// Asks `to`, which coordinates these groups of Kafka's clients, to change their offsets.
    fn change_kafka_offsets(
        &self,
        to: &BrokerId,
        changes: KafkaOffsetChanges,
    ) -> PeerCall<'_, Result<(), KafkaGroupsError>>;

    /// Forwards a message to the broker that leads its partition. If that broker cannot be reached, the reply is
    /// `NotLeader`.
    fn publish(&self, to: &BrokerId, request: Publish, reply: PublishReply);
}

/// Receives the calls and messages of other servers. Their identity is already verified.
pub trait PeerInbox: Send + Sync + 'static {
    /// A message about a partition. Must not block.
    fn on_partition_message(&self, from: &BrokerId, message: PartitionMessage);

    /// A message of the metadata's raft group. Must not block.
    fn on_metadata_message(&self, from: &BrokerId, message: Bytes);

    /// The link to a peer opened or closed. Messages sent before it opened may be lost. Calls with `true` and `false`
    /// alternate. Must not block.
    fn on_link(&self, peer: &BrokerId, is_up: bool);

    /// A server asks to be let into the cluster.
    fn join(&self, request: Join) -> PeerAnswer<'_, JoinAnswer>;

    /// A broker sends a heartbeat.
    fn heartbeat(&self, heartbeat: Heartbeat) -> PeerAnswer<'_, HeartbeatAnswer>;

    /// The log end of a partition that is led here; else `None`. Must not block.
    fn extent(&self, partition: (StreamId, PartitionId), group: Option<&GroupId>) -> Option<PartitionExtent>;

    /// A group whose position is kept here begins to read. The position may be missing or impossible.
    fn correct_position(&self, correction: PositionCorrection) -> PeerAnswer<'_, StoredPosition>;

    /// A client of another server sets a cursor. Refused if the cursor is not kept here. `known` is the id of the
    /// stream that has the name now.
    fn set_cursor(&self, set: SetCursor, known: Option<StreamId>) -> PeerAnswer<'_, Result<(), CursorError>>;

    /// A client of another server looks up a cursor. Refused if the cursor is not kept here.
    fn fetch_cursor(
        &self,
        fetch: FetchCursor,
        known: Option<StreamId>,
    ) -> PeerAnswer<'_, Result<FoundCursor, CursorError>>;

    /// A client of another server reads a partition. Refused if it is not led here.
    fn fetch(&self, fetch: Fetch) -> PeerAnswer<'_, Result<Fetched, FetchError>>;

    /// Members of a group that is coordinated here do not read partitions assigned to them. Must not block.
    fn on_unread(&self, unread: UnreadPartitions);

    /// Another server asks what this one decides access by, and waits for this version.
    fn access_standing(&self, version_min: u64) -> PeerAnswer<'_, AccessStanding>;

    /// Another server asks for this one's report. `None` = this server is stopping.
    fn report(&self, with_use: bool) -> PeerAnswer<'_, Option<ServerReport>>;

    /// The committed messages of those partitions that are led here. Must not block.
    fn committed(&self, partitions: Vec<(StreamId, PartitionId)>) -> CommittedRanges;

    /// The streams in which this server keeps positions of consumer groups.
    fn group_streams(&self) -> PeerAnswer<'_, Vec<GroupStream>>;

    /// Another server changes offsets of Kafka's groups. Refused if they are not coordinated here.
    fn change_kafka_offsets(&self, changes: KafkaOffsetChanges) -> PeerAnswer<'_, Result<(), KafkaGroupsError>>;

    /// Another server asks this one to propose a command.
    fn propose(&self, command: Command) -> PeerAnswer<'_, ProposeAnswer>;

    /// Another server forwards a message for a partition that is led here. It arrived `at`. It is never forwarded to
    /// a third server. Waits while the partition accepts nothing, and for a moment if this broker does not lead it
    /// yet.
    fn publish(&self, request: Publish, reply: PublishReply, at: Instant) -> PeerAnswer<'_, ()>;
}

/// No other servers: a cluster of one.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoPeers;

impl NoPeers {
    fn unreachable<T: Send + 'static>(peer: &str) -> PeerCall<'static, T> {
        let error = PeerError::NotSent { peer: peer.to_owned(), reason: "this server has no peers".to_owned() };
        Box::pin(std::future::ready(Err(error)))
    }
}

impl PartitionLinks for NoPeers {
    fn send(&self, _to: &BrokerId, _message: PartitionMessage) {}

    fn is_linked(&self, _to: &BrokerId) -> bool {
        false
    }
}

impl Peers for NoPeers {
    fn introduce(&self, _id: &BrokerId, _cluster_id: Option<&str>) {}

    fn open(&self, _inbox: Arc<dyn PeerInbox>) {}

    fn set_peers(&self, _peers: &BTreeMap<BrokerId, String>) {}

    fn send_metadata(&self, _to: &BrokerId, _message: Bytes) {}

    fn propose(&self, to: &BrokerId, _command: Command, _patience: Duration) -> PeerCall<'_, ProposeAnswer> {
        Self::unreachable(to.as_str())
    }

    fn join(&self, address: &str, _request: Join) -> PeerCall<'_, JoinAnswer> {
        Self::unreachable(address)
    }

    fn heartbeat(&self, to: &BrokerId, _heartbeat: Heartbeat) -> PeerCall<'_, HeartbeatAnswer> {
        Self::unreachable(to.as_str())
    }

    fn extent(
        &self,
        to: &BrokerId,
        _partition: (StreamId, PartitionId),
        _group: Option<GroupId>,
    ) -> PeerCall<'_, Option<PartitionExtent>> {
        Self::unreachable(to.as_str())
    }

    fn correct_position(&self, to: &BrokerId, _correction: PositionCorrection) -> PeerCall<'_, StoredPosition> {
        Self::unreachable(to.as_str())
    }

    fn set_cursor(
        &self,
        to: &BrokerId,
        _set: SetCursor,
        _known: Option<StreamId>,
        _patience: Duration,
    ) -> PeerCall<'_, Result<(), CursorError>> {
        Self::unreachable(to.as_str())
    }

    fn fetch_cursor(
        &self,
        to: &BrokerId,
        _fetch: FetchCursor,
        _known: Option<StreamId>,
        _patience: Duration,
    ) -> PeerCall<'_, Result<FoundCursor, CursorError>> {
        Self::unreachable(to.as_str())
    }

    fn fetch(
        &self,
        to: &BrokerId,
        _owner: Option<Owner>,
        _fetch: Fetch,
        _patience: Duration,
    ) -> PeerCall<'_, Result<Fetched, FetchError>> {
        Self::unreachable(to.as_str())
    }

    fn tell_unread(&self, to: &BrokerId, _unread: UnreadPartitions) -> PeerCall<'_, ()> {
        Self::unreachable(to.as_str())
    }

    fn access_standing(&self, to: &BrokerId, _version_min: u64) -> PeerCall<'_, AccessStanding> {
        Self::unreachable(to.as_str())
    }

    fn committed(&self, to: &BrokerId, _partitions: Vec<(StreamId, PartitionId)>) -> PeerCall<'_, CommittedRanges> {
        Self::unreachable(to.as_str())
    }

    fn group_streams(&self, to: &BrokerId) -> PeerCall<'_, Vec<GroupStream>> {
        Self::unreachable(to.as_str())
    }

    fn change_kafka_offsets(&self, to: &BrokerId, _: KafkaOffsetChanges) -> PeerCall<'_, Result<(), KafkaGroupsError>> {
        Self::unreachable(to.as_str())
    }

    fn report(&self, to: &BrokerId, _with_use: bool) -> PeerCall<'_, Option<ServerReport>> {
        Self::unreachable(to.as_str())
    }

    fn publish(&self, _to: &BrokerId, _request: Publish, reply: PublishReply) {
        reply.answer(Err(PublishError::NotLeader));
    }
}
