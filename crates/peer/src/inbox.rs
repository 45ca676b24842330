//! Passes the messages and calls of other servers to the broker, once there is one. Before that, this module answers
//! them.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, OnceLock};

use liftbridge_broker::calls::PeerCall;
use liftbridge_broker::{FrameInbox, Join, JoinAnswer, PeerInbox, Publish, PublishError, PublishReply};
use liftbridge_proto::v1;
use liftbridge_types::BrokerId;
use metrics::counter;
use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::debug;

use crate::convert::{self, Malformed};
use crate::metrics::PEER_MESSAGES_MALFORMED;
use crate::pairs::LinkEvent;

/// How many servers that asked to join are remembered. This is more than any cluster has founders.
const NEWCOMERS_MAX: usize = 1000;

/// The inboxes of the broker and of the NATS endpoint beside it, as far as they are open. Cheap to clone; all clones
/// share them.
#[derive(Clone, Default)]
pub(crate) struct Inbox {
    broker: Arc<OnceLock<Arc<dyn PeerInbox>>>,
    frames: Arc<OnceLock<Arc<dyn FrameInbox>>>,
    newcomers: Arc<Mutex<BTreeSet<BrokerId>>>,
}

impl Inbox {
    /// Passes everything to this inbox from now on. Has no effect if an inbox is open already.
    pub(crate) fn open(&self, inbox: Arc<dyn PeerInbox>) {
        self.broker.get_or_init(|| inbox);
    }

    /// Passes frames to this inbox from now on. Has no effect if an inbox is open already.
    pub(crate) fn open_frames(&self, inbox: Arc<dyn FrameInbox>) {
        self.frames.get_or_init(|| inbox);
    }

    /// The servers that have asked to join a cluster while this server had no broker yet, and that belong to no
    /// cluster.
    pub(crate) fn newcomers(&self) -> BTreeSet<BrokerId> {
        self.newcomers.lock().clone()
    }

    fn note_newcomer(&self, join: Join) {
        let mut newcomers = self.newcomers.lock();
        if join.cluster_id.is_none() && newcomers.len() < NEWCOMERS_MAX {
            newcomers.insert(join.broker_id);
        }
    }

    /// Handles a message from a link. If the message is invalid or there is no inbox for it, it is lost, like a
    /// message that the network loses.
    pub(crate) fn on_message(&self, from: &BrokerId, message: v1::LinkMessage) {
        use v1::link_message::Message;
        let malformed = match (message.message, self.broker.get()) {
            (Some(Message::Endpoint(frame)), _) => {
                return self.frames.get().map_or((), |inbox| inbox.on_frame(from, frame));
            }
            (_, None) => return,
            (Some(Message::Raft(bytes)), Some(inbox)) => return inbox.on_metadata_message(from, bytes),
            (Some(Message::Replication(message)), Some(inbox)) => match convert::partition_message(message) {
                Ok(message) => return inbox.on_partition_message(from, message),
                Err(malformed) => malformed,
            },
            (None, Some(_)) => Malformed { field: "message" },
        };
        counter!(PEER_MESSAGES_MALFORMED).increment(1);
        debug!(%from, %malformed, "a message of another server makes no sense");
    }

    /// Reports whether messages get through to a peer and back.
    pub(crate) fn on_link(&self, peer: &BrokerId, event: LinkEvent) {
        if let Some(inbox) = self.broker.get() {
            inbox.on_link(peer, event == LinkEvent::Up);
        }
        if let Some(inbox) = self.frames.get() {
            inbox.on_link(peer, event == LinkEvent::Up);
        }
    }

    /// Handles a server's request to join the cluster.
    pub(crate) async fn join(&self, from: &BrokerId, request: v1::JoinRequest) -> v1::JoinAnswer {
        let answer = match (self.broker.get(), convert::join(from, request)) {
            (None, Ok(join)) => {
                self.note_newcomer(join);
                JoinAnswer::Starting
            }
            (None, Err(_)) => JoinAnswer::Starting,
            (Some(inbox), Ok(join)) => inbox.join(join).await,
            (Some(_), Err(malformed)) => JoinAnswer::Refused { reason: malformed.to_string() },
        };
        convert::wire_join_answer(answer)
    }

    /// The broker's answer to a call. `None` while there is no broker.
    pub(crate) async fn answer<C: PeerCall>(&self, call: C) -> Option<C::Answer> {
        C::answer_in(self.broker.get()?.answer(call.into()).await?)
    }

    /// Accepts a message that another server forwards. `at` is when it arrived.
    pub(crate) async fn publish(&self, request: Publish, reply: PublishReply, at: Instant) {
        match self.broker.get() {
            Some(inbox) => inbox.publish(request, reply, at).await,
            None => reply.answer(Err(PublishError::NotLeader)),
        }
    }
}

impl fmt::Debug for Inbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Inbox").field("open", &self.broker.get().is_some()).finish()
    }
}
