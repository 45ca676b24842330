//! The broker's interface to the other servers: sends its messages and calls.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_broker::calls::{Answer, Call};
use liftbridge_broker::{
    FrameInbox, Join, JoinAnswer, PartitionLinks, PartitionMessage, PeerError, PeerFrames, PeerFuture, PeerInbox,
    Peers, Publish, PublishError, PublishReply, ReplicaMessageBody as Body,
};
use liftbridge_proto::v1;
use liftbridge_proto::v1::link_message::Message;
use liftbridge_types::BrokerId;
use tonic::{Code, Request, Response, Status};

use crate::MESSAGE_BYTES_MAX;
use crate::convert::{self, Malformed};
use crate::dial::{DialError, PeerConnection};
use crate::inbox::Inbox;
use crate::links::Links;
use crate::local::LocalPeer;
use crate::outbox::Priority;
use crate::wire_calls::{Share, WireCall, rpcs};

/// Joining needs a commit in the metadata log.
const JOIN_TIMEOUT: Duration = Duration::from_secs(10);

/// The other servers and the links to them. Cheap to clone; all clones share them.
#[derive(Clone, Debug)]
pub(crate) struct LinkedPeers {
    pub(crate) local: Arc<LocalPeer>,
    pub(crate) inbox: Inbox,
    pub(crate) links: Arc<Links>,
}

impl LinkedPeers {
    fn connection(&self, to: &BrokerId) -> Result<Arc<PeerConnection>, PeerError> {
        let not_sent =
            || PeerError::NotSent { peer: to.as_str().to_owned(), reason: "there is no connection".to_owned() };
        self.links.connection(to).ok_or_else(not_sent)
    }
}

impl PartitionLinks for LinkedPeers {
    fn send(&self, to: &BrokerId, message: PartitionMessage) {
        let priority = priority(&message.message.body);
        let wire = convert::wire_partition_message(message);
        self.links.send(to, priority, v1::LinkMessage { message: Some(Message::Replication(wire)) });
    }

    fn is_linked(&self, to: &BrokerId) -> bool {
        self.links.connection(to).is_some()
    }
}

impl Peers for LinkedPeers {
    fn introduce(&self, id: &BrokerId, cluster_id: Option<&str>) {
        self.local.introduce(id.clone());
        if let Some(cluster_id) = cluster_id {
            self.local.belongs_to(cluster_id.to_owned());
        }
    }

    fn open(&self, inbox: Arc<dyn PeerInbox>) {
        self.inbox.open(inbox);
    }

    fn newcomers(&self) -> BTreeSet<BrokerId> {
        self.inbox.newcomers()
    }

    fn set_peers(&self, peers: &BTreeMap<BrokerId, String>) {
        self.links.set_peers(peers);
    }

    fn send_metadata(&self, to: &BrokerId, message: Bytes) {
        self.links.send(to, Priority::Raft, v1::LinkMessage { message: Some(Message::Raft(message)) });
    }

    fn join(&self, address: &str, request: Join) -> PeerFuture<'_, JoinAnswer> {
        let address = address.to_owned();
        Box::pin(async move {
            let dialed = self.links.dialer.dial(&address, None).await;
            let not_sent = |error: DialError| PeerError::NotSent { peer: address.clone(), reason: error.to_string() };
            let mut client = dialed.map_err(not_sent)?.client;
            let answered = client.join(patient(convert::wire_join(request), JOIN_TIMEOUT));
            let answer = within(JOIN_TIMEOUT, &address, answered).await?;
            convert::join_answer(answer.into_inner()).map_err(|malformed| odd(&address, malformed))
        })
    }

    fn call(&self, to: &BrokerId, call: Call) -> PeerFuture<'_, Answer> {
        let connection = self.connection(to);
        let timeout = call.timeout();
        Box::pin(async move {
            let connection = connection?;
            let mut client = connection.client.clone().max_decoding_message_size(MESSAGE_BYTES_MAX);
            macro_rules! send {
                ($($name:ident $rpc:ident: $call:ty;)*) => {
                    match call {
                        $(Call::$name(call) => {
                            let sending = send(&connection, call, |request| client.$rpc(patient(request, timeout)));
                            within(timeout, connection.id.as_str(), sending).await.map(Answer::$name)
                        })*
                    }
                };
            }
            rpcs!(send)
        })
    }

    fn publish(&self, to: &BrokerId, request: Publish, reply: PublishReply) {
        match self.links.get(to) {
            Some(link) => link.forwarder.publish(request, reply),
            None => reply.answer(Err(PublishError::NotLeader)),
        }
    }
}

impl PeerFrames for LinkedPeers {
    fn open(&self, inbox: Arc<dyn FrameInbox>) {
        self.inbox.open_frames(inbox);
    }

    fn send(&self, to: &BrokerId, frame: Bytes) -> bool {
        self.links.send(to, Priority::Frames, v1::LinkMessage { message: Some(Message::Endpoint(frame)) })
    }
}

/// The priority of a replication message. Messages of a follower go before the batches of a leader. Each server is one
/// of the two in a partition, so its messages keep their order.
fn priority(body: &Body) -> Priority {
    match body {
        Body::Position { .. } | Body::Progress { .. } | Body::Fenced | Body::Damaged { .. } => Priority::Answers,
        Body::Begin
        | Body::EpochEnd { .. }
        | Body::Reset { .. }
        | Body::Append { .. }
        | Body::Trimmed { .. }
        | Body::Repair { .. } => Priority::Batches,
    }
}

/// Takes the call's share of the connection, and makes it with `rpc`.
async fn send<C: WireCall, F: Future<Output = Result<Response<C::Response>, Status>>>(
    connection: &PeerConnection,
    call: C,
    rpc: impl FnOnce(C::Request) -> F,
) -> Result<C::Answer, Status> {
    let (_turn, _read);
    match call.share() {
        Share::Cluster => {}
        Share::Clients(queue) => _turn = connection.clients_calls[queue as usize].acquire().await,
        Share::Reads(owner, refused) => match connection.clients_reads.try_take(owner, 1) {
            Some(read) => _read = read,
            None => return Ok(refused(&connection.clients_reads.refuse(owner))),
        },
    }
    match rpc(call.to_wire()).await {
        Err(status) if status.code() == Code::Unimplemented => C::of_older_server().ok_or(status),
        answered => C::answer(answered?.into_inner()).map_err(|malformed| Status::internal(malformed.to_string())),
    }
}

/// A request that tells the other server how long this one waits for the answer.
fn patient<T>(message: T, timeout: Duration) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(timeout);
    request
}

/// Waits for the answer to a call that was sent or handed to a connection. Without an answer the outcome is unknown,
/// unless the peer does not know the call.
async fn within<T>(
    timeout: Duration,
    peer: &str,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, PeerError> {
    let unknown = |reason: String| PeerError::Unknown { peer: peer.to_owned(), reason };
    let unanswered = |status: Status| match status.code() {
        Code::Unimplemented => {
            let reason = "it is of an earlier version and does not know this call".to_owned();
            PeerError::NotSent { peer: peer.to_owned(), reason }
        }
        _ => unknown(status.message().to_owned()),
    };
    match tokio::time::timeout(timeout, call).await {
        Ok(answered) => answered.map_err(unanswered),
        Err(_) => Err(unknown(format!("there was none within {timeout:?}"))),
    }
}

fn odd(peer: &str, malformed: Malformed) -> PeerError {
    PeerError::Unknown { peer: peer.to_owned(), reason: malformed.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_call_that_a_peer_does_not_know_has_done_nothing() {
        let call = async |status: Status| within(Duration::from_secs(1), "b", async { Err::<(), _>(status) }).await;
        let earlier = call(Status::unimplemented("")).await;
        assert!(matches!(earlier, Err(PeerError::NotSent { .. })), "{earlier:?}");
        let broken = call(Status::unavailable("")).await;
        assert!(matches!(broken, Err(PeerError::Unknown { .. })), "{broken:?}");
    }
}
