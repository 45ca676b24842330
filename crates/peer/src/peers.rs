//! The broker's interface to the other servers: sends its messages and calls.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_auth::Owner;
use liftbridge_broker::{
    ACCESS_PATIENCE, AccessStanding, Command, CommittedRanges, CursorError, Fetch, FetchCursor, FetchError, Fetched,
    FoundCursor, FrameInbox, GroupStream, Heartbeat, HeartbeatAnswer, Join, JoinAnswer, KafkaGroupsError,
    KafkaOffsetChanges, PartitionExtent, PartitionLinks, PartitionMessage, PeerCall, PeerError, PeerFrames, PeerInbox,
    Peers, PositionCorrection, ProposeAnswer, Publish, PublishError, PublishReply, ReplicaMessageBody as Body,
    ServerReport, SetCursor, StoredPosition, UnreadPartitions,
};
use liftbridge_proto::v1;
use liftbridge_proto::v1::link_message::Message;
use liftbridge_types::{BrokerId, GroupId, PartitionId, StreamId};
use tonic::{Code, Request, Status};

use crate::MESSAGE_BYTES_MAX;
use crate::convert::{self, Malformed};
use crate::dial::{DialError, PeerConnection};
use crate::inbox::Inbox;
use crate::links::Links;
use crate::local::LocalPeer;
use crate::outbox::Lane;

/// How long to wait for an answer if the broker does not say. Joining needs a commit in the metadata log, a heartbeat
/// does not.
const JOIN_PATIENCE: Duration = Duration::from_secs(10);
const HEARTBEAT_PATIENCE: Duration = Duration::from_secs(1);
/// The same for the end of a log, which the other server has in memory.
const LOG_END_PATIENCE: Duration = Duration::from_millis(500);
/// The same for a report about partitions that no member of a group reads.
const UNREAD_PATIENCE: Duration = Duration::from_millis(500);
/// The same for a report, for which the other server may measure the lag of groups.
const REPORT_PATIENCE: Duration = Duration::from_secs(3);
/// The same for a correction of a position, which has to be stored.
const CORRECTION_PATIENCE: Duration = Duration::from_secs(5);
/// The same for offsets of Kafka's groups, which are loaded first and then committed.
const OFFSETS_PATIENCE: Duration = Duration::from_secs(8);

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
        let lane = lane(&message.message.body);
        let wire = convert::wire_partition_message(message);
        self.links.send(to, lane, v1::LinkMessage { message: Some(Message::Replication(wire)) });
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
        self.links.send(to, Lane::Raft, v1::LinkMessage { message: Some(Message::Raft(message)) });
    }

    fn propose(&self, to: &BrokerId, command: Command, patience: Duration) -> PeerCall<'_, ProposeAnswer> {
        let connection = self.connection(to);
        Box::pin(async move {
            let connection = connection?;
            let mut client = connection.client.clone();
            let request = v1::ProposeRequest { command: command.encode().into() };
            let answered = client.propose(patient(request, patience));
            let answer = within(patience, connection.id.as_str(), answered).await?;
            Ok(convert::propose_answer(answer.into_inner()))
        })
    }

    fn join(&self, address: &str, request: Join) -> PeerCall<'_, JoinAnswer> {
        let address = address.to_owned();
        Box::pin(async move {
            let dialed = self.links.dialer.dial(&address, None).await;
            let not_sent = |error: DialError| PeerError::NotSent { peer: address.clone(), reason: error.to_string() };
            let mut client = dialed.map_err(not_sent)?.client;
            let answered = client.join(patient(convert::wire_join(request), JOIN_PATIENCE));
            let answer = within(JOIN_PATIENCE, &address, answered).await?;
            convert::join_answer(answer.into_inner()).map_err(|malformed| odd(&address, malformed))
        })
    }

    fn heartbeat(&self, to: &BrokerId, heartbeat: Heartbeat) -> PeerCall<'_, HeartbeatAnswer> {
        let connection = self.connection(to);
        Box::pin(async move {
            let connection = connection?;
            let mut client = connection.client.clone();
            let request = convert::wire_heartbeat(&heartbeat);
            let answered = client.heartbeat(patient(request, HEARTBEAT_PATIENCE));
            let answer = within(HEARTBEAT_PATIENCE, connection.id.as_str(), answered).await?;
            convert::heartbeat_answer(&answer.into_inner()).map_err(|malformed| odd(connection.id.as_str(), malformed))
        })
    }

    fn extent(
        &self,
        to: &BrokerId,
        (stream, partition): (StreamId, PartitionId),
        group: Option<GroupId>,
    ) -> PeerCall<'_, Option<PartitionExtent>> {
        let connection = self.connection(to);
        Box::pin(async move {
            let connection = connection?;
            let mut client = connection.client.clone();
            let group = group.map(|group| group.as_str().to_owned()).unwrap_or_default();
            let request = v1::LogEndRequest { stream_id: stream.get(), partition: partition.get(), group };
            let answered = client.log_end(patient(request, LOG_END_PATIENCE));
            let answer = within(LOG_END_PATIENCE, connection.id.as_str(), answered).await?;
            Ok(convert::extent(&answer.into_inner()))
        })
    }

    fn correct_position(&self, to: &BrokerId, correction: PositionCorrection) -> PeerCall<'_, StoredPosition> {
        let connection = self.connection(to);
        Box::pin(async move {
            let connection = connection?;
            let mut client = connection.client.clone();
            let request = convert::wire_position_correction(&correction);
            let answered = client.correct_position(patient(request, CORRECTION_PATIENCE));
            let answer = within(CORRECTION_PATIENCE, connection.id.as_str(), answered).await?;
            Ok(convert::stored_position(&answer.into_inner()))
        })
    }

    fn set_cursor(
        &self,
        to: &BrokerId,
        set: SetCursor,
        known: Option<StreamId>,
        patience: Duration,
    ) -> PeerCall<'_, Result<(), CursorError>> {
        let connection = self.connection(to);
        Box::pin(async move {
            let connection = connection?;
            let request = patient(convert::wire_set_cursor(set, known), patience);
            let answered = async {
                let _room = connection.clients_calls.acquire().await;
                connection.client.clone().set_cursor(request).await
            };
            let answer = within(patience, connection.id.as_str(), answered).await?;
            convert::set_cursor_answer(answer.into_inner()).map_err(|malformed| odd(connection.id.as_str(), malformed))
        })
    }

    fn fetch_cursor(
        &self,
        to: &BrokerId,
        fetch: FetchCursor,
        known: Option<StreamId>,
        patience: Duration,
    ) -> PeerCall<'_, Result<FoundCursor, CursorError>> {
        let connection = self.connection(to);
        Box::pin(async move {
            let connection = connection?;
            let request = patient(convert::wire_fetch_cursor(fetch, known), patience);
            let answered = async {
                let _room = connection.clients_calls.acquire().await;
                connection.client.clone().fetch_cursor(request).await
            };
            let answer = within(patience, connection.id.as_str(), answered).await?;
            convert::fetch_cursor_answer(answer.into_inner())
                .map_err(|malformed| odd(connection.id.as_str(), malformed))
        })
    }

    fn fetch(
        &self,
        to: &BrokerId,
        owner: Option<Owner>,
        fetch: Fetch,
        patience: Duration,
    ) -> PeerCall<'_, Result<Fetched, FetchError>> {
        let connection = self.connection(to);
        Box::pin(async move {
            let connection = connection?;
            let Some(_room) = connection.clients_reads.try_take(owner.as_ref(), 1) else {
                return Ok(Err(FetchError::unavailable(&connection.clients_reads.refuse(owner.as_ref()))));
            };
            let mut client = connection.client.clone().max_decoding_message_size(MESSAGE_BYTES_MAX);
            let answered = client.fetch(patient(convert::wire_fetch(&fetch), patience));
            Ok(convert::fetch_answer(within(patience, connection.id.as_str(), answered).await?.into_inner()))
        })
    }

    fn tell_unread(&self, to: &BrokerId, unread: UnreadPartitions) -> PeerCall<'_, ()> {
        let connection = self.connection(to);
        Box::pin(async move {
            let connection = connection?;
            let mut client = connection.client.clone();
            let told = client.tell_unread(patient(convert::wire_unread(&unread), UNREAD_PATIENCE));
            within(UNREAD_PATIENCE, connection.id.as_str(), told).await?;
            Ok(())
        })
    }

    fn access_standing(&self, to: &BrokerId, version_min: u64) -> PeerCall<'_, AccessStanding> {
        let connection = self.connection(to);
        Box::pin(async move {
            let connection = connection?;
            let mut client = connection.client.clone();
            let asked =
                client.fetch_access_standing(patient(v1::AccessStandingRequest { version_min }, ACCESS_PATIENCE));
            let answer = within(ACCESS_PATIENCE, connection.id.as_str(), asked).await?;
            let v1::AccessStanding { version, policy_file, audit_trouble } = answer.into_inner();
            Ok(AccessStanding { version, policy_file, audit_trouble })
        })
    }

    fn committed(&self, to: &BrokerId, partitions: Vec<(StreamId, PartitionId)>) -> PeerCall<'_, CommittedRanges> {
        let connection = self.connection(to);
        Box::pin(async move {
            let connection = connection?;
            let mut client = connection.client.clone();
            let request =
                v1::CommittedRequest { partitions: partitions.into_iter().map(convert::wire_asked).collect() };
            let answered = client.fetch_committed(patient(request, REPORT_PATIENCE));
            Ok(convert::committed(within(REPORT_PATIENCE, connection.id.as_str(), answered).await?.into_inner()))
        })
    }

    fn group_streams(&self, to: &BrokerId) -> PeerCall<'_, Vec<GroupStream>> {
        let connection = self.connection(to);
        Box::pin(async move {
            let connection = connection?;
            let mut client = connection.client.clone().max_decoding_message_size(MESSAGE_BYTES_MAX);
            let asked = async {
                match client.fetch_group_streams(patient(v1::GroupStreamsRequest {}, REPORT_PATIENCE)).await {
                    Err(status) if status.code() == Code::Unimplemented => Ok(Vec::new()),
                    answer => Ok(convert::group_streams(answer?.into_inner())),
                }
            };
            within(REPORT_PATIENCE, connection.id.as_str(), asked).await
        })
    }

    fn change_kafka_offsets(
        &self,
        to: &BrokerId,
        changes: KafkaOffsetChanges,
    ) -> PeerCall<'_, Result<(), KafkaGroupsError>> {
        let connection = self.connection(to);
        Box::pin(async move {
            let connection = connection?;
            let mut client = connection.client.clone();
            let asked = async {
                match client
                    .change_kafka_offsets(patient(convert::wire_offset_changes(changes), OFFSETS_PATIENCE))
                    .await
                {
                    Err(status) if status.code() == Code::Unimplemented => Ok(Err(KafkaGroupsError::OldCoordinator)),
                    answer => Ok(convert::offsets_changed(answer?.into_inner())),
                }
            };
            within(OFFSETS_PATIENCE, connection.id.as_str(), asked).await
        })
    }

    fn report(&self, to: &BrokerId, with_use: bool) -> PeerCall<'_, Option<ServerReport>> {
        let connection = self.connection(to);
        Box::pin(async move {
            let connection = connection?;
            let mut client = connection.client.clone().max_decoding_message_size(super::MESSAGE_BYTES_MAX);
            let asked = async {
                match client.report(patient(v1::ReportRequest { with_use }, REPORT_PATIENCE)).await {
                    Err(status) if status.code() == Code::Unimplemented => Ok(None),
                    answer => Ok(Some(convert::report(answer?.into_inner()))),
                }
            };
            within(REPORT_PATIENCE, connection.id.as_str(), asked).await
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
        self.links.send(to, Lane::Frames, v1::LinkMessage { message: Some(Message::Endpoint(frame)) })
    }
}

/// The lane of a replication message. Messages of a follower go before the batches of a leader. Each server is one of
/// the two in a partition, so its messages keep their order.
fn lane(body: &Body) -> Lane {
    match body {
        Body::Position { .. } | Body::Progress { .. } | Body::Fenced | Body::Damaged { .. } => Lane::Answers,
        Body::Begin
        | Body::EpochEnd { .. }
        | Body::Reset { .. }
        | Body::Append { .. }
        | Body::Trimmed { .. }
        | Body::Repair { .. } => Lane::Batches,
    }
}

/// A request that tells the other server how long this one waits for the answer.
fn patient<T>(message: T, patience: Duration) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(patience);
    request
}

/// Waits for the answer to a call that was sent or handed to a connection. Without an answer the outcome is unknown,
/// unless the peer does not know the call.
async fn within<T>(
    patience: Duration,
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
    match tokio::time::timeout(patience, call).await {
        Ok(answered) => answered.map_err(unanswered),
        Err(_) => Err(unknown(format!("there was none within {patience:?}"))),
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
