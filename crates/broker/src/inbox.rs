//! Passes the calls of other servers on to the broker. Translates between the types of these calls and those of the
//! metadata.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use liftbridge_metadata_raft as metadata;
use liftbridge_metadata_raft::{Command, DirectoryId, ProposalReply, ProposeError, Unavailable};
use liftbridge_partition::{PartitionMessage, Publish, PublishError, PublishReply};
use liftbridge_types::BrokerId;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::broker::Broker;
use crate::cluster::{CATCHING_UP_TIMEOUT, Question, answered, ask};
use crate::node::Node;
use crate::peers::calls::{Answer, Call, ProposeAnswer};
use crate::peers::{Join, JoinAnswer, PeerInbox};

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
            node.member.contact.on_link(peer, is_up);
            node.replicas.on_link(peer, is_up);
        }
    }

    fn join(&self, request: Join) -> BoxFuture<'_, JoinAnswer> {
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

    fn answer(&self, call: Call) -> BoxFuture<'_, Option<Answer>> {
        Box::pin(async move {
            let broker = Broker::of(self.node.upgrade()?);
            let (node, cursors, transactions) = (&broker.node, broker.cursors(), broker.transactions());
            Some(match call {
                Call::Propose(call) => Answer::Propose(propose(node, call.command).await),
                Call::Heartbeat(beat) => {
                    Answer::Heartbeat(answered(|reply| node.member.metadata.heartbeat(beat, reply)).await)
                }
                Call::Extent(it) => Answer::Extent(node.led_extent((it.stream, it.partition), it.group.as_ref())),
                Call::CorrectPosition(it) => Answer::CorrectPosition(cursors.correct_position_here(it).await),
                Call::SetCursor(it) => Answer::SetCursor(cursors.set_cursor_for_another(it.request, it.known).await),
                Call::FetchCursor(it) => {
                    Answer::FetchCursor(cursors.fetch_cursor_for_another(it.request, it.known).await)
                }
                Call::Fetch(it) => Answer::Fetch(broker.reading().fetch_here(None, it.fetch).await),
                Call::Unread(unread) => {
                    node.member_sessions.hear_of_unread(unread);
                    Answer::Unread(())
                }
                Call::AccessStatus(it) => Answer::AccessStatus(node.access_status(it.version_min).await),
                Call::Report(it) => Answer::Report(Some(Box::new(broker.admin().report(it).await))),
                Call::CloseClient(it) => Answer::CloseClient(broker.admin().close_client_here(&it)),
                Call::Committed(it) => Answer::Committed(node.led_committed(it).await),
                Call::GroupStreams(_) => Answer::GroupStreams(broker.admin().kept_group_streams().await),
                Call::KafkaOffsets(it) => Answer::KafkaOffsets(broker.kafka().change_offsets_here(it).await),
                Call::OpenName(it) => Answer::OpenName(transactions.open_here(it).await),
                Call::JoinTransaction(it) => Answer::JoinTransaction(transactions.join_here(it).await),
                Call::EndTransaction(it) => Answer::EndTransaction(transactions.end_here(it).await),
                Call::TransactionOutcome(it) => Answer::TransactionOutcome(transactions.outcome_here(it).await),
                Call::ListNames(it) => Answer::ListNames(transactions.list_here(it).await),
                Call::ChangeName(it) => Answer::ChangeName(transactions.change_here(it).await),
                Call::Prepare(it) => Answer::Prepare(transactions.prepare_here(it).await),
                Call::WriteMarkers(it) => Answer::WriteMarkers(transactions.write_markers_here(it).await),
                Call::QueueStore(it) => Answer::QueueStore(broker.queues().store_here(it).await),
                Call::Take(it) => Answer::Take(broker.queues().take_here(it).await),
                Call::Settle(it) => Answer::Settle(broker.queues().settle_here(it).await),
                Call::Time(_) => Answer::Time(node.server_time()),
                Call::Compacted(it) => Answer::Compacted(node.compacted_ends(&it)),
                Call::EpochEnd(it) => Answer::EpochEnd(node.led_epoch_end(it).await),
                Call::Discard(it) => Answer::Discard(node.discard_copies(it.partition).await),
                Call::Links(it) => Answer::Links(broker.links().answer_here(it.0).await),
                Call::JetStream(it) => Answer::JetStream(broker.jetstream().answer_here(it.0).await),
                Call::Mqtt(it) => Answer::Mqtt(broker.mqtt().answer_here(it).await),
                Call::QueueProgress(it) => Answer::QueueProgress(broker.queues().progress_here(it).await),
                Call::ChangeQueuePartition(it) => {
                    Answer::ChangeQueuePartition(broker.queues().change_partition_here(it).await)
                }
            })
        })
    }

    fn publish(&self, request: Publish, reply: PublishReply, at: Instant) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let Some(node) = self.node.upgrade() else { return reply.answer(Err(PublishError::ShuttingDown)) };
            let permit = node.replicas.host.forwarded_admission().acquire(request.payload_bytes()).await;
            // The server that forwards the message has already checked whether its client may publish it.
            Broker::of(node).publishing().publish_here(request, reply, permit, at + CATCHING_UP_TIMEOUT).await;
        })
    }
}

async fn propose(node: &Node, command: Command) -> ProposeAnswer {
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
