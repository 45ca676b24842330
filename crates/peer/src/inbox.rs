//! Passes the messages and calls of other servers to the broker, once there is one. Before that, this module answers
//! them.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, OnceLock};

use liftbridge_broker::{
    FetchError, FrameInbox, HeartbeatAnswer, Join, JoinAnswer, PeerInbox, ProposeAnswer, Publish, PublishError,
    PublishReply, StoredPosition,
};
use liftbridge_proto::v1;
use liftbridge_types::{BrokerId, GroupId, PartitionId, StreamId};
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

    /// What this server decides access by. `None` while it has no broker.
    pub(crate) async fn access_standing(&self, version_min: u64) -> Option<v1::AccessStanding> {
        let standing = self.broker.get()?.access_standing(version_min).await;
        let liftbridge_broker::AccessStanding { version, policy_file, audit_trouble } = standing;
        Some(v1::AccessStanding { version, policy_file, audit_trouble })
    }

    /// This server's report. `None` while it starts or stops.
    pub(crate) async fn report(&self, with_use: bool) -> Option<v1::ServerReport> {
        self.broker.get()?.report(with_use).await.map(super::convert::wire_report)
    }

    /// Handles the heartbeat of a broker.
    pub(crate) async fn heartbeat(&self, from: &BrokerId, request: &v1::HeartbeatRequest) -> v1::HeartbeatAnswer {
        let answer = match (self.broker.get(), convert::heartbeat(from, request)) {
            (Some(inbox), Ok(heartbeat)) => inbox.heartbeat(heartbeat).await,
            (None, _) | (_, Err(_)) => HeartbeatAnswer::NotController,
        };
        convert::wire_heartbeat_answer(answer)
    }

    /// Tells another server the committed messages of partitions.
    pub(crate) fn committed(&self, request: v1::CommittedRequest) -> v1::CommittedAnswer {
        let partitions = request.partitions.into_iter().filter_map(convert::asked).collect();
        convert::wire_committed(self.broker.get().map(|inbox| inbox.committed(partitions)).unwrap_or_default())
    }

    /// Tells another server in which streams this one keeps positions of groups.
    pub(crate) async fn group_streams(&self) -> v1::GroupStreamsAnswer {
        match self.broker.get() {
            Some(inbox) => convert::wire_group_streams(inbox.group_streams().await),
            None => v1::GroupStreamsAnswer::default(),
        }
    }

    /// Changes offsets of Kafka's groups for another server. An empty answer means that it has to ask again.
    pub(crate) async fn change_kafka_offsets(&self, request: v1::KafkaOffsetChanges) -> v1::KafkaOffsetChangesAnswer {
        match self.broker.get() {
            Some(inbox) => {
                convert::wire_offsets_changed(inbox.change_kafka_offsets(convert::offset_changes(request)).await)
            }
            None => v1::KafkaOffsetChangesAnswer::default(),
        }
    }

    /// Tells another server the extent of a partition.
    pub(crate) fn log_end(&self, request: &v1::LogEndRequest) -> v1::LogEndAnswer {
        let (stream, group) = (StreamId::new(request.stream_id), GroupId::new(&request.group).ok());
        let led = self.broker.get().zip(PartitionId::new(request.partition));
        let extent = led.and_then(|(inbox, partition)| inbox.extent((stream, partition), group.as_ref()));
        convert::wire_extent(extent.as_ref())
    }

    /// Corrects the position of a consumer group for another server.
    pub(crate) async fn correct_position(&self, request: v1::CorrectPositionRequest) -> v1::CorrectPositionAnswer {
        let answer = match (self.broker.get(), convert::position_correction(&request)) {
            (Some(inbox), Ok(correction)) => inbox.correct_position(correction).await,
            (None, _) | (_, Err(_)) => StoredPosition::Unknown,
        };
        convert::wire_stored_position(answer)
    }

    /// Sets a cursor for a client of another server. An empty answer means that nothing was done.
    pub(crate) async fn set_cursor(&self, request: v1::ForwardedSetCursor) -> v1::SetCursorAnswer {
        match (self.broker.get(), convert::set_cursor(request)) {
            (Some(inbox), Ok((set, known))) => convert::wire_set_cursor_answer(inbox.set_cursor(set, known).await),
            (None, _) | (_, Err(_)) => v1::SetCursorAnswer::default(),
        }
    }

    /// Fetches a cursor for a client of another server.
    pub(crate) async fn fetch_cursor(&self, request: v1::ForwardedFetchCursor) -> v1::FetchCursorAnswer {
        match (self.broker.get(), convert::fetch_cursor(request)) {
            (Some(inbox), Ok((fetch, known))) => {
                convert::wire_fetch_cursor_answer(inbox.fetch_cursor(fetch, known).await)
            }
            (None, _) | (_, Err(_)) => v1::FetchCursorAnswer::default(),
        }
    }

    /// Reads a partition for a client of another server.
    pub(crate) async fn fetch(&self, request: &v1::FetchRequest) -> v1::FetchAnswer {
        convert::wire_fetch_answer(match (self.broker.get(), convert::fetch(request)) {
            (Some(inbox), Ok(fetch)) => inbox.fetch(fetch).await,
            (None, _) => Err(FetchError::unavailable(&"its leader is starting")),
            (_, Err(malformed)) => Err(FetchError::unavailable(&malformed)),
        })
    }

    /// Receives a report about partitions that no member of a group reads. The other server leads these partitions,
    /// and this server coordinates the group.
    pub(crate) fn on_unread(&self, request: &v1::UnreadPartitions) {
        // Ignore an invalid report.
        if let (Some(inbox), Ok(unread)) = (self.broker.get(), convert::unread(request)) {
            inbox.on_unread(unread);
        }
    }

    /// Proposes a metadata change for another server.
    pub(crate) async fn propose(&self, request: v1::ProposeRequest) -> v1::ProposeAnswer {
        let answer = match (self.broker.get(), liftbridge_broker::Command::decode(&request.command)) {
            (None, _) => ProposeAnswer::NotController,
            (Some(inbox), Ok(command)) => inbox.propose(command).await,
            (Some(_), Err(error)) => ProposeAnswer::Refused { reason: error.to_string() },
        };
        convert::wire_propose_answer(answer)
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
