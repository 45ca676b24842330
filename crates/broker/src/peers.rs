//! What this broker needs from the links to the other servers of the cluster: the calls and their answers. An
//! implementation of [`Peers`] provides the sockets and the encoding.
//!
//! Calls of other servers reach the broker through the [`PeerInbox`] that it opens.

pub mod calls;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use liftbridge_partition::{PartitionLinks, PartitionMessage, Publish, PublishError, PublishReply};
use liftbridge_types::BrokerId;
use thiserror::Error;
use tokio::time::Instant;

use calls::{Answer, Call, PeerCall};

/// The future answer of another server. Dropping it is always safe, but that server may still do what it was asked.
pub type PeerFuture<'a, T> = BoxFuture<'a, Result<T, PeerError>>;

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

    /// Asks the server at `address` to be let into the cluster.
    fn join(&self, address: &str, request: Join) -> PeerFuture<'_, JoinAnswer>;

    /// Makes a call, and waits for as long as [`Call::timeout`] says. The broker uses `ask`, which knows the type of
    /// the answer.
    fn call(&self, to: &BrokerId, call: Call) -> PeerFuture<'_, Answer>;

    /// Forwards a message to the broker that leads its partition. If that broker cannot be reached, the reply is
    /// `NotLeader`.
    fn publish(&self, to: &BrokerId, request: Publish, reply: PublishReply);
}

impl dyn Peers {
    /// Makes a call to another server.
    ///
    /// # Errors
    /// When no answer came.
    pub async fn ask<C: PeerCall>(&self, to: &BrokerId, call: C) -> Result<C::Answer, PeerError> {
        let odd = || PeerError::Unknown { peer: to.to_string(), reason: "it has answered another call".to_owned() };
        C::answer_in(self.call(to, call.into()).await?).ok_or_else(odd)
    }
}

/// Receives the calls and messages of other servers. Their identity is already verified.
pub trait PeerInbox: std::fmt::Debug + Send + Sync + 'static {
    /// A message about a partition. Must not block.
    fn on_partition_message(&self, from: &BrokerId, message: PartitionMessage);

    /// A message of the metadata's raft group. Must not block.
    fn on_metadata_message(&self, from: &BrokerId, message: Bytes);

    /// The link to a peer opened or closed. Messages sent before it opened may be lost. Calls with `true` and `false`
    /// alternate. Must not block.
    fn on_link(&self, peer: &BrokerId, is_up: bool);

    /// A server asks to be let into the cluster.
    fn join(&self, request: Join) -> BoxFuture<'_, JoinAnswer>;

    /// Answers a call. `None` = the broker is gone, and has done nothing. The future is dropped when the caller stops
    /// waiting.
    fn answer(&self, call: Call) -> BoxFuture<'_, Option<Answer>>;

    /// Another server forwards a message for a partition that is led here. It arrived `at`. It is never forwarded to
    /// a third server. Waits while the partition accepts nothing, and for a moment if this broker does not lead it
    /// yet.
    fn publish(&self, request: Publish, reply: PublishReply, at: Instant) -> BoxFuture<'_, ()>;
}

/// No other servers: a cluster of one.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoPeers;

impl NoPeers {
    fn unreachable<T: Send + 'static>(peer: &str) -> PeerFuture<'static, T> {
        let error = PeerError::NotSent { peer: peer.to_owned(), reason: "this server has no peers".to_owned() };
        std::future::ready(Err(error)).boxed()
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

    fn join(&self, address: &str, _request: Join) -> PeerFuture<'_, JoinAnswer> {
        Self::unreachable(address)
    }

    fn call(&self, to: &BrokerId, _call: Call) -> PeerFuture<'_, Answer> {
        Self::unreachable(to.as_str())
    }

    fn publish(&self, _to: &BrokerId, _request: Publish, reply: PublishReply) {
        reply.answer(Err(PublishError::NotLeader));
    }
}
