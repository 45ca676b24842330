//! Servers of a cluster in one process, with real sockets. Their handlers only record what they receive.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use liftbridge_broker::calls::{Answer, AskCommitted, AskExtent, Call, Committed, ForCoordinator, PeerCall, Propose};
use liftbridge_broker::{
    Command, CursorError, FoundCursor, HeartbeatAnswer, Join, JoinAnswer, PartitionExtent, PartitionMessage, PeerError,
    PeerInbox, Peers, ProposeAnswer, Publish, PublishError, PublishReply, Rejection, StoredPosition,
};
use liftbridge_proto::v1;
use liftbridge_types::{BrokerId, Offset};
use tokio::sync::{Mutex, mpsc};
use tokio::time::Instant;

use crate::convert;
use crate::outbox::Priority;
use crate::pairs::LinkEvent;
use crate::peers::LinkedPeers;
use crate::{ClusterSecret, PeerConfig, PeerNetwork, PeerTls};

/// Longer than any step of a test takes, and short enough to wait for.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Waits for something that must happen.
pub(crate) async fn within<T>(what: &str, future: impl Future<Output = T>) -> T {
    match tokio::time::timeout(TIMEOUT, future).await {
        Ok(value) => value,
        Err(_) => panic!("{what} did not happen within {TIMEOUT:?}"),
    }
}

pub(crate) fn id(text: &str) -> BrokerId {
    BrokerId::new(text).unwrap()
}

/// A raft message.
pub(crate) fn raft(bytes: impl Into<Bytes>) -> v1::LinkMessage {
    v1::LinkMessage { message: Some(v1::link_message::Message::Raft(bytes.into())) }
}

/// A message with batches from a leader.
pub(crate) fn append(batches: Vec<Bytes>) -> v1::LinkMessage {
    let body = v1::replication_message::Body::Append(v1::ReplicationAppend {
        previous: Some(v1::LogTail::default()),
        batches,
        ..Default::default()
    });
    replication(v1::ReplicationMessage { body: Some(body), ..Default::default() })
}

fn replication(message: v1::ReplicationMessage) -> v1::LinkMessage {
    v1::LinkMessage { message: Some(v1::link_message::Message::Replication(message)) }
}

/// What a server received.
#[derive(Debug)]
pub(crate) enum Got {
    Message(BrokerId, v1::LinkMessage),
    Link(BrokerId, LinkEvent),
}

#[derive(Debug)]
struct Notebook {
    got: mpsc::UnboundedSender<Got>,
    unanswered: parking_lot::Mutex<Vec<PublishReply>>,
}

impl PeerInbox for Notebook {
    fn on_partition_message(&self, from: &BrokerId, message: PartitionMessage) {
        let _ = self.got.send(Got::Message(from.clone(), replication(convert::wire_partition_message(message))));
    }

    fn on_metadata_message(&self, from: &BrokerId, message: Bytes) {
        let _ = self.got.send(Got::Message(from.clone(), raft(message)));
    }

    fn on_link(&self, peer: &BrokerId, is_up: bool) {
        let event = if is_up { LinkEvent::Up } else { LinkEvent::Down };
        let _ = self.got.send(Got::Link(peer.clone(), event));
    }

    fn join(&self, request: Join) -> BoxFuture<'_, JoinAnswer> {
        let reason = format!("no, {}", request.broker_id);
        Box::pin(std::future::ready(JoinAnswer::Refused { reason }))
    }

    fn answer(&self, call: Call) -> BoxFuture<'_, Option<Answer>> {
        Box::pin(std::future::ready(Some(match call {
            Call::Propose(Propose { command: Command::SetFeatureLevel(_), .. }) => {
                return Box::pin(std::future::pending());
            }
            Call::Propose(_) => Answer::Propose(ProposeAnswer::Rejected(Rejection::StreamExists)),
            Call::Heartbeat(_) => Answer::Heartbeat(HeartbeatAnswer::Alive),
            // This server leads the partitions of streams with an odd id. Their log ends at that number. Any group was
            // given the first message.
            Call::Extent(AskExtent { stream, group, .. }) => {
                let log_end = Some(Offset::new(stream.get())).filter(|end| end.get() % 2 == 1);
                let given = group.map(|_| Offset::ZERO..Offset::new(1));
                Answer::Extent(log_end.map(|log_end| PartitionExtent { log_end, given }))
            }
            Call::CorrectPosition(correction) => Answer::CorrectPosition(StoredPosition::Next(correction.goes_on_at)),
            Call::SetCursor(_) => Answer::SetCursor(Err(CursorError::NoStream)),
            // Every cursor is at the number of its partition, in the known stream.
            Call::FetchCursor(ForCoordinator { request, known, .. }) => {
                Answer::FetchCursor(Ok(FoundCursor { position: request.name.partition.into(), stream: known }))
            }
            // Each partition has as many messages as its stream's id says.
            Call::Committed(AskCommitted { partitions, .. }) => {
                let ranges = partitions.into_iter().map(|key| (key, offsets_up_to(key.0.get()))).collect();
                Answer::Committed(Committed { ranges, oldest: Vec::new() })
            }
            Call::JoinTransaction(_) => return Box::pin(std::future::pending()),
            Call::WriteMarkers(call) => Answer::WriteMarkers(call.participants),
            Call::Unread(_) => Answer::Unread(()),
            _ => return Box::pin(std::future::ready(None)),
        })))
    }

    /// Refuses a message with the message's own text. Never answers messages without a text. Messages for partition 1
    /// wait.
    fn publish(&self, request: Publish, reply: PublishReply, _at: Instant) -> BoxFuture<'_, ()> {
        if request.partition == 1 {
            self.unanswered.lock().push(reply);
            return Box::pin(std::future::pending());
        }
        match String::from_utf8(request.message.value.to_vec()).unwrap() {
            silence if silence.is_empty() => self.unanswered.lock().push(reply),
            reason => reply.answer(Err(PublishError::Offline { reason })),
        }
        Box::pin(std::future::ready(()))
    }
}

/// How the servers of a test authenticate.
#[derive(Clone, Debug, Default)]
pub(crate) struct Means {
    pub(crate) secret: Option<ClusterSecret>,
    pub(crate) tls: Option<Arc<PeerTls>>,
}

impl Means {
    pub(crate) fn secret(text: &str) -> Self {
        Self { secret: Some(ClusterSecret::new(text).unwrap()), tls: None }
    }
}

/// One server.
pub(crate) struct Node {
    pub(crate) network: PeerNetwork,
    pub(crate) peers: LinkedPeers,
    got: Mutex<mpsc::UnboundedReceiver<Got>>,
}

impl Node {
    pub(crate) async fn start(name: &str, means: Means) -> Self {
        Self::start_at("127.0.0.1:0", name, means).await
    }

    pub(crate) async fn start_at(address: &str, name: &str, means: Means) -> Self {
        let config = PeerConfig {
            connections_max: 16,
            address: address.to_owned(),
            namespace: "namespace".to_owned(),
            secret: means.secret,
            tls: means.tls,
        };
        let network = PeerNetwork::bind(config).await.unwrap();
        let peers = network.peers.clone();
        peers.introduce(&id(name), None);
        let (sender, receiver) = mpsc::unbounded_channel();
        peers.open(Arc::new(Notebook { got: sender, unanswered: Default::default() }));
        Self { network, peers, got: Mutex::new(receiver) }
    }

    /// A network without a broker.
    pub(crate) async fn unready() -> PeerNetwork {
        let (address, namespace) = ("127.0.0.1:0".to_owned(), "namespace".to_owned());
        PeerNetwork::bind(PeerConfig { address, connections_max: 16, namespace, secret: None, tls: None })
            .await
            .unwrap()
    }

    /// Makes a call to the server `b`.
    pub(crate) fn ask<C: PeerCall>(&self, call: C) -> impl Future<Output = Result<C::Answer, PeerError>> + use<C> {
        let peers = self.network.peers();
        async move { peers.ask(&id("b"), call).await }
    }

    pub(crate) fn address(&self) -> String {
        self.network.address().to_string()
    }

    /// Sets the peers of this server.
    pub(crate) fn know(&self, peers: &[(&str, &Node)]) {
        let peers = peers.iter().map(|(name, node)| (id(name), node.address()));
        self.peers.set_peers(&peers.collect::<BTreeMap<_, _>>());
    }

    pub(crate) fn send(&self, to: &str, priority: Priority, message: v1::LinkMessage) {
        self.peers.links.send(&id(to), priority, message);
    }

    /// The next thing that it receives.
    pub(crate) async fn next(&self) -> Got {
        within("something to get", async { self.got.lock().await.recv().await }).await.unwrap()
    }

    /// The next message that it receives.
    pub(crate) async fn next_message(&self) -> v1::LinkMessage {
        loop {
            if let Got::Message(_, message) = self.next().await {
                return message;
            }
        }
    }

    /// Waits for this event between the server and a peer.
    pub(crate) async fn until(&self, peer: &str, event: LinkEvent) {
        loop {
            if matches!(self.next().await, Got::Link(of, happened) if of == id(peer) && happened == event) {
                return;
            }
        }
    }

    /// Stops at once. To other servers this looks like a killed process.
    pub(crate) async fn stop(self) {
        within("the end of a network", self.network.stop(Duration::ZERO)).await;
    }
}

/// Two servers that are linked to each other.
pub(crate) async fn pair(means: Means) -> (Node, Node) {
    let (a, b) = (Node::start("a", means.clone()).await, Node::start("b", means).await);
    a.know(&[("b", &b)]);
    b.know(&[("a", &a)]);
    a.until("b", LinkEvent::Up).await;
    b.until("a", LinkEvent::Up).await;
    (a, b)
}

/// The offsets of a partition with messages from 1 up to `end`, and with an open transaction after them.
pub(crate) fn offsets_up_to(end: u64) -> liftbridge_broker::CommittedOffsets {
    liftbridge_broker::CommittedOffsets {
        start: Offset::new(1),
        visible_end: Offset::new(end),
        decided_end: Offset::new(end + 1),
        message_end: Offset::new(end + 2),
        high_watermark: Offset::new(end + 3),
    }
}
