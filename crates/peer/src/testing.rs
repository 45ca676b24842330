//! Servers of a cluster in one process, with real sockets. Their handlers only record what they receive.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_broker::{
    Command, CursorError, Fetch, FetchCursor, FetchError, Fetched, FoundCursor, Heartbeat, HeartbeatAnswer, Join,
    JoinAnswer, PartitionExtent, PartitionMessage, PeerAnswer, PeerInbox, Peers, PositionCorrection, ProposeAnswer,
    Publish, PublishError, PublishReply, Rejection, SetCursor, StoredPosition, UnreadPartitions,
};
use liftbridge_proto::v1;
use liftbridge_types::{BrokerId, GroupId, Offset, PartitionId, StreamId};
use tokio::sync::{Mutex, mpsc};
use tokio::time::Instant;

use crate::convert;
use crate::outbox::Lane;
use crate::pairs::LinkEvent;
use crate::peers::LinkedPeers;
use crate::{ClusterSecret, PeerConfig, PeerNetwork, PeerTls};

/// Longer than any step of a test takes, and short enough to wait for.
const PATIENCE: Duration = Duration::from_secs(30);

/// Waits for something that must happen.
pub(crate) async fn within<T>(what: &str, future: impl Future<Output = T>) -> T {
    match tokio::time::timeout(PATIENCE, future).await {
        Ok(value) => value,
        Err(_) => panic!("{what} did not happen within {PATIENCE:?}"),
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

    fn join(&self, request: Join) -> PeerAnswer<'_, JoinAnswer> {
        let reason = format!("no, {}", request.broker_id);
        Box::pin(std::future::ready(JoinAnswer::Refused { reason }))
    }

    fn heartbeat(&self, _: Heartbeat) -> PeerAnswer<'_, HeartbeatAnswer> {
        Box::pin(std::future::ready(HeartbeatAnswer::Alive))
    }

    /// This server leads the partitions of streams with an odd id. Their log ends at that number. Any group was given
    /// the first message.
    fn extent(&self, (stream, _): (StreamId, PartitionId), group: Option<&GroupId>) -> Option<PartitionExtent> {
        let log_end = Some(Offset::new(stream.get())).filter(|end| end.get() % 2 == 1)?;
        Some(PartitionExtent { log_end, given: group.map(|_| Offset::ZERO..Offset::new(1)) })
    }

    /// Accepts every correction.
    fn correct_position(&self, correction: PositionCorrection) -> PeerAnswer<'_, StoredPosition> {
        Box::pin(std::future::ready(StoredPosition::Next(correction.goes_on_at)))
    }

    /// Keeps no cursors.
    fn set_cursor(&self, _: SetCursor, _: Option<StreamId>) -> PeerAnswer<'_, Result<(), CursorError>> {
        Box::pin(std::future::ready(Err(CursorError::NoStream)))
    }

    /// Every cursor is at the number of its partition, in the known stream.
    fn fetch_cursor(
        &self,
        fetch: FetchCursor,
        stream: Option<StreamId>,
    ) -> PeerAnswer<'_, Result<FoundCursor, CursorError>> {
        Box::pin(std::future::ready(Ok(FoundCursor { position: fetch.name.partition.into(), stream })))
    }

    /// Leads no partition.
    fn fetch(&self, _: Fetch) -> PeerAnswer<'_, Result<Fetched, FetchError>> {
        Box::pin(std::future::ready(Err(FetchError::NotFound)))
    }

    /// Each partition has as many messages as its stream's id says.
    fn committed(&self, partitions: Vec<(StreamId, PartitionId)>) -> liftbridge_broker::CommittedRanges {
        partitions.into_iter().map(|key| (key, Offset::new(1)..Offset::new(key.0.get()))).collect()
    }

    fn group_streams(&self) -> PeerAnswer<'_, Vec<liftbridge_broker::GroupStream>> {
        Box::pin(std::future::ready(Vec::new()))
    }

    fn change_kafka_offsets(
        &self,
        _: liftbridge_broker::KafkaOffsetChanges,
    ) -> PeerAnswer<'_, Result<(), liftbridge_broker::KafkaGroupsError>> {
        Box::pin(std::future::ready(Err(liftbridge_broker::KafkaGroupsError::NotLeader)))
    }

    fn report(&self, _with_use: bool) -> PeerAnswer<'_, Option<liftbridge_broker::ServerReport>> {
        Box::pin(std::future::ready(None))
    }

    fn access_standing(&self, version: u64) -> PeerAnswer<'_, liftbridge_broker::AccessStanding> {
        Box::pin(std::future::ready(liftbridge_broker::AccessStanding { version, ..Default::default() }))
    }

    fn on_unread(&self, _: UnreadPartitions) {}

    /// Never answers proposals about feature levels, and answers all others at once.
    fn propose(&self, command: Command) -> PeerAnswer<'_, ProposeAnswer> {
        match command {
            Command::SetFeatureLevel(_) => Box::pin(std::future::pending()),
            _ => Box::pin(std::future::ready(ProposeAnswer::Rejected(Rejection::StreamExists))),
        }
    }

    /// Refuses a message with the message's own text. Never answers messages without a text. Messages for partition 1
    /// wait.
    fn publish(&self, request: Publish, reply: PublishReply, _at: Instant) -> PeerAnswer<'_, ()> {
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

    pub(crate) fn address(&self) -> String {
        self.network.address().to_string()
    }

    /// Sets the peers of this server.
    pub(crate) fn know(&self, peers: &[(&str, &Node)]) {
        let peers = peers.iter().map(|(name, node)| (id(name), node.address()));
        self.peers.set_peers(&peers.collect::<BTreeMap<_, _>>());
    }

    pub(crate) fn send(&self, to: &str, lane: Lane, message: v1::LinkMessage) {
        self.peers.links.send(&id(to), lane, message);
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
