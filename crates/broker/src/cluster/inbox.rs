//! Passes the calls of other servers on to the broker. Translates between the types of these calls and those of the
//! metadata.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use liftbridge_metadata_raft as metadata;
use liftbridge_metadata_raft::{
    CallReply, Command, DirectoryId, Heartbeat, HeartbeatAnswer, ProposalReply, ProposeError, Unanswered, Unavailable,
};
use liftbridge_partition::{PartitionMessage, Publish, PublishError, PublishReply};
use liftbridge_types::{BrokerId, GroupId, PartitionId, StreamId};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::access_follower::AccessStanding;
use crate::broker::Broker;
use crate::cluster::removal::{Question, ask};
use crate::kafka_groups::{KafkaGroupsError, KafkaOffsetChanges};
use crate::node::Node;
use crate::peers::{
    Join, JoinAnswer, PartitionExtent, PeerAnswer, PeerInbox, PositionCorrection, ProposeAnswer, StoredPosition,
    UnreadPartitions,
};
use crate::publish::CATCHING_UP_PATIENCE;
use crate::read::{CursorError, Fetch, FetchCursor, FetchError, Fetched, FoundCursor, SetCursor};
use crate::reports::{CommittedRanges, GroupStream, ServerReport};

/// Receives the calls of other servers.
#[derive(Debug)]
pub(crate) struct Inbox {
    /// A weak reference, because the links outlive the broker for a moment.
    node: Weak<Node>,
    /// The question for servers that have moved. It tells them this server's address, which they may not know either.
    question: Question,
}

impl Inbox {
    pub(crate) fn new(node: &Arc<Node>, question: Question) -> Arc<Self> {
        Arc::new(Self { node: Arc::downgrade(node), question })
    }
}

impl PeerInbox for Inbox {
    fn on_partition_message(&self, from: &BrokerId, message: PartitionMessage) {
        if let Some(node) = self.node.upgrade() {
            node.replicas.on_partition_message(from, message);
        }
    }

    fn on_metadata_message(&self, from: &BrokerId, message: Bytes) {
        if let Some(node) = self.node.upgrade() {
            node.member.metadata.receive(from.clone(), message);
        }
    }

    fn on_link(&self, peer: &BrokerId, is_up: bool) {
        if let Some(node) = self.node.upgrade() {
            node.replicas.on_link(peer, is_up);
        }
    }

    fn join(&self, request: Join) -> PeerAnswer<'_, JoinAnswer> {
        Box::pin(async move {
            let Join { broker_id, directory_id, peer_address, namespace, cluster_id, raft_id, feature_levels } =
                request;
            if namespace != self.question.namespace() {
                let reason =
                    format!("this is namespace `{}`: set `clustering.namespace` to it", self.question.namespace());
                return JoinAnswer::Refused { reason };
            }
            let directory = match DirectoryId::new(&directory_id) {
                Ok(directory) => directory,
                Err(error) => return JoinAnswer::Refused { reason: error.to_string() },
            };
            let raft_id = raft_id.and_then(metadata::RaftId::new);
            let broker = broker_id;
            let join = metadata::Join { broker, directory, peer_address, cluster_id, raft_id, feature_levels };
            let Some(node) = self.node.upgrade() else { return JoinAnswer::NoController };
            let metadata::Join { broker, directory, peer_address, .. } = &join;
            if node.member.moved_servers.note(&node.member.metadata.state(), broker, directory, peer_address) {
                tracing::info!(server = %broker, address = peer_address, "another server has moved");
                node.member.tell_peers();
                let (node, question, there) = (Arc::clone(&node), self.question.clone(), peer_address.clone());
                tokio::spawn(async move { ask(&node.member, &question, BTreeSet::from([there])).await });
            }
            answered(|reply| node.member.metadata.join(join, reply)).await.into()
        })
    }

    fn heartbeat(&self, heartbeat: Heartbeat) -> PeerAnswer<'_, HeartbeatAnswer> {
        Box::pin(async move {
            let Some(node) = self.node.upgrade() else { return HeartbeatAnswer::NotController };
            answered(|reply| node.member.metadata.heartbeat(heartbeat, reply)).await
        })
    }

    fn extent(&self, partition: (StreamId, PartitionId), group: Option<&GroupId>) -> Option<PartitionExtent> {
        self.node.upgrade()?.led_extent(partition, group)
    }

    fn access_standing(&self, version_min: u64) -> PeerAnswer<'_, AccessStanding> {
        Box::pin(async move {
            match self.node.upgrade() {
                Some(node) => node.access_standing(version_min).await,
                None => AccessStanding::default(),
            }
        })
    }

    fn committed(&self, partitions: Vec<(StreamId, PartitionId)>) -> CommittedRanges {
        self.node.upgrade().map(|node| node.led_committed(partitions)).unwrap_or_default()
    }

    fn group_streams(&self) -> PeerAnswer<'_, Vec<GroupStream>> {
        Box::pin(async move {
            match self.node.upgrade() {
                Some(node) => Broker::of(node).kept_group_streams().await,
                None => Vec::new(),
            }
        })
    }

    fn change_kafka_offsets(&self, changes: KafkaOffsetChanges) -> PeerAnswer<'_, Result<(), KafkaGroupsError>> {
        Box::pin(async move {
            let node = self.node.upgrade().ok_or(KafkaGroupsError::NotLeader)?;
            Broker::of(node).kafka().change_offsets_here(changes).await
        })
    }

    fn report(&self, with_use: bool) -> PeerAnswer<'_, Option<ServerReport>> {
        Box::pin(async move { Some(Broker::of(self.node.upgrade()?).report(with_use).await) })
    }

    fn correct_position(&self, correction: PositionCorrection) -> PeerAnswer<'_, StoredPosition> {
        Box::pin(async move {
            match self.node.upgrade() {
                Some(node) => Broker::of(node).cursors().correct_position_here(correction).await,
                None => StoredPosition::Unknown,
            }
        })
    }

    // The server that forwards a cursor has already checked whether its client may set or read it.
    fn set_cursor(&self, set: SetCursor, known: Option<StreamId>) -> PeerAnswer<'_, Result<(), CursorError>> {
        Box::pin(async move {
            let node = self.node.upgrade().ok_or(CursorError::ShuttingDown)?;
            Broker::of(node).cursors().set_cursor_for_another(set, known).await
        })
    }

    fn fetch_cursor(
        &self,
        fetch: FetchCursor,
        known: Option<StreamId>,
    ) -> PeerAnswer<'_, Result<FoundCursor, CursorError>> {
        Box::pin(async move {
            let node = self.node.upgrade().ok_or(CursorError::ShuttingDown)?;
            Broker::of(node).cursors().fetch_cursor_for_another(fetch, known).await
        })
    }

    // The other server has already checked whether its client may read the partition.
    fn fetch(&self, fetch: Fetch) -> PeerAnswer<'_, Result<Fetched, FetchError>> {
        Box::pin(async move {
            let node = self.node.upgrade().ok_or_else(|| FetchError::unavailable(&PublishError::ShuttingDown))?;
            Broker::of(node).fetch_here(None, fetch).await
        })
    }

    fn on_unread(&self, unread: UnreadPartitions) {
        if let Some(node) = self.node.upgrade() {
            node.coordinator.hear_of_unread(unread);
        }
    }

    fn propose(&self, command: Command) -> PeerAnswer<'_, ProposeAnswer> {
        Box::pin(async move {
            let Some(node) = self.node.upgrade() else { return ProposeAnswer::NotController };
            let (sender, receiver) = oneshot::channel();
            node.member.metadata.propose(command, ProposalReply::new(move |outcome| drop(sender.send(outcome))));
            match receiver.await {
                Ok(Ok(index)) => ProposeAnswer::Agreed(index),
                Ok(Err(ProposeError::Rejected(rejection))) => ProposeAnswer::Rejected(rejection),
                Ok(Err(ProposeError::Unavailable(reason))) => match reason {
                    Unavailable::NotController { .. } => ProposeAnswer::NotController,
                    Unavailable::Busy | Unavailable::TooLarge { .. } | Unavailable::LogFailed { .. } => {
                        ProposeAnswer::Refused { reason: reason.to_string() }
                    }
                    Unavailable::LeadershipLost | Unavailable::Closed => ProposeAnswer::Unknown,
                },
                Err(_dropped) => ProposeAnswer::Unknown,
            }
        })
    }

    fn publish(&self, request: Publish, reply: PublishReply, at: Instant) -> PeerAnswer<'_, ()> {
        Box::pin(async move {
            let Some(node) = self.node.upgrade() else { return reply.answer(Err(PublishError::ShuttingDown)) };
            let permit = node.replicas.host.forwarded_admission().acquire(request.payload_bytes()).await;
            // The server that forwards the message has already checked whether its client may publish it.
            Broker::of(node).publish_here(request, reply, permit, at + CATCHING_UP_PATIENCE).await;
        })
    }
}

impl From<metadata::JoinAnswer> for JoinAnswer {
    fn from(answer: metadata::JoinAnswer) -> Self {
        match answer {
            metadata::JoinAnswer::Admitted(admitted) => Self::Accepted {
                raft_id: admitted.raft_id.get(),
                cluster_id: admitted.cluster_id,
                peers: admitted.peers.into_iter().collect(),
            },
            metadata::JoinAnswer::Refused(refusal) => Self::Refused { reason: refusal.to_string() },
            metadata::JoinAnswer::Removed => Self::Removed,
            metadata::JoinAnswer::NotController(controller) => match controller.peer_address {
                Some(address) => Self::AskController { address },
                None => Self::NoController,
            },
            metadata::JoinAnswer::Later => Self::NoController,
        }
    }
}

/// Makes a call that answers through a reply, and waits for the answer.
pub(crate) async fn answered<T: Unanswered + Send + 'static>(call: impl FnOnce(CallReply<T>)) -> T {
    let (sender, receiver) = oneshot::channel();
    call(CallReply::new(move |answer| drop(sender.send(answer))));
    // The reply answers even when it is dropped.
    receiver.await.unwrap_or_else(|_| T::unanswered())
}
