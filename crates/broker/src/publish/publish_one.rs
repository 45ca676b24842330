//! Publishes one message, to a partition or to a subject. The order of the checks here decides which refusal a
//! publisher gets. [`Partition`](liftbridge_partition::Partition) stores the message.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::{Authorized, Owner};
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::Rejection;
use liftbridge_partition::{AdmissionPermit, Handover, MetadataUnavailable, Publish, PublishError, PublishReply};
use liftbridge_types::{PartitionId, Subject};
use tokio::time::Instant;

use crate::broker::PublishCalls;
use crate::errors::NotAgreed;
use crate::external_subscribers::{AckInbox, OutboundMessage};
use crate::publish::burst::Burst;
use crate::publish::sent_stamp::{SentStamp, with_owner};
use crate::publish::subject_reply::SubjectReply;
use crate::requests::{PublishToSubject, SubjectMessage};
use crate::schemas::SchemaChecker;
use crate::streams::forwarding_queue::Origin;
use crate::streams::{LocalPartition, LocalStream, Purpose, Target};

/// The expected offset of a message published to a subject, for streams with optimistic concurrency control. The
/// API has no field for it there, and a missing number reads as 0.
const EXPECTED_OFFSET_OF_SUBJECT: i64 = 0;

/// How long a publisher can wait at most for an answer that never comes, whatever deadline the client sets.
const TIMEOUT_MAX: Duration = Duration::from_hours(1);

/// Who has put a message on a subject.
#[derive(Clone, Copy)]
pub(crate) enum Sender<'a> {
    /// A client that has published to the subject.
    Client(Option<&'a Owner>),
    /// The server, which copies what this client has published to a stream.
    CopyFor(Option<&'a Owner>),
}

impl PublishCalls<'_> {
    /// Hands a message to its partition, and resumes the partition if it is paused. Waits only while admission has
    /// no room. The outcome goes to `reply`, refusals included.
    pub async fn publish(self, request: Authorized<Publish>, reply: PublishReply) {
        self.publish_with_acks(request, reply, None).await;
    }

    /// Like [`publish`](Self::publish), and also sends the outcome of each partition that the message reaches to an
    /// inbox.
    pub async fn publish_with_acks(self, request: Authorized<Publish>, reply: PublishReply, inbox: Option<AckInbox>) {
        if let Some(sent) = SentStamp::of(&request).filter(|_| !request.request().is_transactional)
            && let Err(refusal) = self.node.await_stamp(sent).await
        {
            return reply.answer(Err(refusal));
        }
        let owner = request.owner().cloned();
        let mut request = with_owner(request);
        let target = match self.awaited_target(&request.stream, request.partition).await {
            Ok(target) => target,
            Err(refusal) => return reply.answer(Err(refusal)),
        };
        if let Err(refusal) = target.admits_message(&request) {
            return reply.answer(Err(refusal));
        }
        let acks = inbox.and_then(|inbox| self.acks_to(inbox));
        let reply = match &acks {
            Some(acks) => acks.beside(reply, target.partition.route()),
            None => reply,
        };
        // The burst would refuse it only after other streams on the subject have got it.
        if let Err(refusal) = self.check_delays(&mut request, &reply) {
            return reply.answer(Err(refusal));
        }
        let mut checker = SchemaChecker::of(self.broker, &target.stream, owner.as_ref());
        let checked = match SchemaChecker::check(checker.as_mut(), request, None).await {
            Ok(checked) => checked,
            Err(refusal) => return reply.answer(Err(refusal)),
        };
        drop(checker);
        let request = checked.get();
        self.broker.streams().resume_all(&target.stream).await;
        let reply = match request.stamp {
            // Other receivers on the subject get nothing, because they could not take it back.
            Some(stamp) if request.is_transactional => {
                match self.join(&target, stamp.into(), owner.as_ref(), None, false).await {
                    Ok(()) => reply,
                    Err(refusal) => return reply.answer(Err(refusal)),
                }
            }
            Some(_) if self.node.others(&target).are_none() => reply,
            Some(_) => self.relay_with_ack(owner.clone(), &target, request, acks, reply).await,
            None if self.relay(owner.as_ref(), &target, request, acks.as_ref()).await => {
                PublishReply::calling(|outcome| reply.answer(outcome.map_err(PublishError::after_others)))
            }
            None => reply,
        };
        Burst::of(owner.as_ref(), checked, reply).hand_over(self.broker, &target.partition, Origin::Publisher).await;
    }

    /// Publishes a message that another server forwards. This server does not forward it again. The other server
    /// may know a stream or its leader earlier than this one, so the message waits for that metadata until `end`.
    /// The caller waits for each message before it passes the next one of the same partition, so that none
    /// overtakes a waiting one. All of them share one `end`.
    pub(crate) async fn publish_here(
        self,
        request: Publish,
        reply: PublishReply,
        permit: AdmissionPermit,
        end: Instant,
    ) {
        let mut carried_out = self.node.member.agreement.carried_out();
        let mut has_led = self.node.member.is_leaving();
        loop {
            let mut opened = pin!(self.node.replicas.opened.notified());
            opened.as_mut().enable();
            let refusal = match self.target(&request.stream, request.partition) {
                // Even if this server leads again: it may have refused an earlier message in between.
                Ok(target) if request.forwarded_to.is_some_and(|epoch| epoch < target.partition.leader_epoch()) => {
                    return reply.answer(Err(PublishError::NotLeader));
                }
                // This server has not heard of that leadership yet.
                Ok(target) if request.forwarded_to > Some(target.partition.leader_epoch()) => PublishError::NotLeader,
                Ok(target) if target.partition.leading_replica().is_some() => {
                    let entering = target.partition.enter();
                    let replica = entering.replica(Purpose::PublishForwarded, &self.node.member);
                    match replica.and_then(|replica| target.admits_message(&request).map(|()| replica)) {
                        Ok(replica) => {
                            let handover = replica.publish(&mut [(request, reply)], &permit);
                            // The messages handed over hold their own part of the permit.
                            drop((permit, entering));
                            if handover == Handover::Held {
                                self.resume_for_held(target.partition).await;
                            }
                            return;
                        }
                        Err(PublishError::NotLeader) => has_led = true,
                        Err(refusal) => return reply.answer(Err(refusal)),
                    }
                    PublishError::NotLeader
                }
                // This server has given the leadership away, and will not get it back in a moment.
                Ok(_) if has_led => return reply.answer(Err(PublishError::NotLeader)),
                Ok(_) => PublishError::NotLeader,
                // The forwarding server knows the stream. This server may not have heard of it since its start.
                Err(PublishError::StreamNotFound { .. }) => PublishError::NotLeader,
                Err(refusal) => return reply.answer(Err(refusal)),
            };
            let news = async {
                tokio::select! {
                    index = self.node.member.agreement.carried_out_after(carried_out) => index,
                    () = opened => Some(carried_out),
                }
            };
            match tokio::time::timeout_at(end, news).await {
                Ok(Some(index)) => carried_out = index,
                Ok(None) | Err(_) => return reply.answer(Err(refusal)),
            }
        }
    }

    /// Hands a message to every partition that listens on the subject, is not paused and is writable. Of each
    /// load-balance group, one gets it. `reply` decides which outcome the publisher hears.
    ///
    /// If there is no such partition, this waits with `reply` unanswered for `timeout`, but for an hour at most,
    /// and then drops it. If the caller drops the future, `reply` is dropped at once.
    pub async fn publish_to_subject(
        self,
        request: Authorized<PublishToSubject>,
        reply: SubjectReply,
        timeout: Option<Duration>,
    ) {
        let (owner, PublishToSubject { subject, message, ack_policy }) = request.into_parts();
        if !self.node.member.lifecycle.is_running() {
            return reply.refuse(PublishError::ShuttingDown);
        }
        if !self.node.member.has_opened() {
            // Some partitions that listen on the subject are not open yet and would miss the message.
            return reply.refuse(self.node.member.no_leader_error());
        }
        let subject = match Subject::new(&subject) {
            Ok(subject) if !subject.has_wildcard() => subject,
            _ => return reply.refuse(PublishError::InvalidSubject),
        };
        let expected_offset = EXPECTED_OFFSET_OF_SUBJECT;
        if let Some(external) = self.node.external.get().filter(|external| external.is_listening(&subject)) {
            external.announce(&subject, OutboundMessage { stream: "", message: &message, ack_policy, expected_offset });
        }
        let partitions = self.node.replicas.subjects.route(&subject, |partition| partition.takes_from_subject());
        if partitions.is_empty() {
            return self.keep_unanswered(reply, timeout).await;
        }
        let message = SubjectMessage::new(subject.as_str(), message, ack_policy, expected_offset);
        let replies = reply.of_each(partitions.iter().map(|partition| partition.route()));
        self.publish_on(Sender::Client(owner.as_ref()), &subject, &partitions, message, replies).await;
    }

    /// Hands a message that was published on `subject` to each of these partitions. `replies` has one reply for
    /// each partition, in the same order.
    pub(crate) async fn publish_on(
        self,
        sender: Sender<'_>,
        subject: &Subject,
        partitions: &[Arc<LocalPartition>],
        message: SubjectMessage<'_>,
        replies: Vec<PublishReply>,
    ) {
        let (Sender::Client(client) | Sender::CopyFor(client)) = sender;
        let owner = match sender {
            Sender::Client(_) => client,
            // The publisher's next messages may hold all its share of admission while they wait for this copy.
            Sender::CopyFor(_) => None,
        };
        let mut holding = Vec::new();
        for (partition, reply) in partitions.iter().zip(replies) {
            let (route, arrived_on) = (partition.route(), (partition.subject() != subject).then(|| subject.clone()));
            let request = message.clone().into_publish(Arc::from(route.stream.as_str()), route.partition, arrived_on);
            let mut burst = match SchemaChecker::check(self.checker_of(partition, client).as_mut(), request, None).await
            {
                Ok(checked) => Burst::of(owner, checked, reply),
                Err(refusal) => {
                    reply.answer(Err(refusal));
                    continue;
                }
            };
            burst.admit(self.broker, partition, Origin::Publisher).await;
            if burst.is_held() {
                holding.push(Arc::clone(partition));
            }
        }
        for partition in holding {
            self.resume_for_held(partition).await;
        }
    }

    /// The checks for messages that reach a partition by its subject.
    pub(super) fn checker_of(self, partition: &LocalPartition, client: Option<&Owner>) -> Option<SchemaChecker> {
        SchemaChecker::by_subject(
            self.broker,
            &*self.node.replicas.streams.get(partition.route().stream.as_str())?,
            client,
        )
    }

    /// The partition that a client names. While this server is still opening its partitions, it cannot say whether
    /// a partition exists, or which others listen on its subject. Until then every request is refused.
    pub(crate) fn asked_target(self, stream: &str, partition: i32) -> Result<Target, PublishError> {
        if self.node.member.has_opened() {
            self.target(stream, partition)
        } else {
            Err(self.node.member.no_leader_error())
        }
    }

    /// Like [`asked_target`](Self::asked_target), but waits a moment for a stream that is not known here yet.
    pub(crate) async fn awaited_target(self, stream: &str, partition: i32) -> Result<Target, PublishError> {
        match self.asked_target(stream, partition) {
            Err(PublishError::StreamNotFound { .. }) => {}
            found => return found,
        }
        self.node.replicas.hear_of_stream(stream).await;
        self.asked_target(stream, partition)
    }

    /// The partition that a request names, whatever its state.
    pub(crate) fn target(self, name: &str, number: i32) -> Result<Target, PublishError> {
        if name.is_empty() {
            return Err(PublishError::NoStream);
        }
        if !self.node.member.lifecycle.is_running() {
            return Err(PublishError::ShuttingDown);
        }
        let not_found = || PublishError::StreamNotFound { stream: name.to_owned() };
        let stream = self.node.replicas.streams.get(name).ok_or_else(not_found)?;
        let no_partition = PublishError::PartitionNotFound { partition: number };
        let Some(id) = PartitionId::from_wire(number) else { return Err(no_partition) };
        let partition = Arc::clone(stream.partition(id).ok_or(no_partition)?);
        Ok(Target { stream, id, partition })
    }

    /// Resumes a partition that was paused while a publish was on its way to it. The partition holds the message
    /// until then.
    #[boxed]
    pub(crate) async fn resume_for_held(self, partition: Arc<LocalPartition>) {
        let broker = self.broker.clone();
        // A task, because the partition has the message: it must be stored or refused even if the publisher stops
        // waiting.
        let resuming = tokio::spawn(async move {
            if let Err(refusal) = broker.publishing().resume_again(&partition).await
                && let Some(replica) = partition.replica()
            {
                replica.refuse_held(&refusal);
            }
        });
        // The task fails only when its runtime shuts down. Then no publisher waits for an answer.
        let _ = resuming.await;
    }

    pub(super) async fn resume_again(self, partition: &Arc<LocalPartition>) -> Result<(), PublishError> {
        let route = partition.route();
        let stream = self.node.replicas.streams.get(route.stream.as_str());
        let is_its_own = |stream: &Arc<LocalStream>| stream.partition(route.partition) == Some(partition);
        match stream.filter(is_its_own) {
            Some(stream) => {
                let resumed = self.broker.streams().resume(&stream, route.partition).await;
                resumed.map_err(|error| resume_refused(error, &stream, route.partition.to_wire()))
            }
            None => Err(PublishError::StreamNotFound { stream: route.stream.as_str().to_owned() }),
        }
    }

    /// Holds back an answer that never comes, until the publisher stops waiting or the server stops. This runs in
    /// the publisher's own future. A task would outlive a publisher that disconnects.
    async fn keep_unanswered(self, reply: SubjectReply, timeout: Option<Duration>) {
        if let Some(timeout) = timeout {
            let stopped = tokio::time::timeout(timeout.min(TIMEOUT_MAX), self.node.member.lifecycle.stopping()).await;
            if stopped.is_ok() {
                return reply.refuse(PublishError::ShuttingDown);
            }
        }
        drop(reply);
    }
}

fn resume_refused(error: NotAgreed, stream: &LocalStream, partition: i32) -> PublishError {
    let unavailable = |reason| match reason {
        MetadataUnavailable::ShuttingDown => PublishError::ShuttingDown,
        other => PublishError::Resume(other),
    };
    error.translate(unavailable, |rejection| match rejection {
        Rejection::PartitionNotFound => Some(PublishError::PartitionNotFound { partition }),
        Rejection::StreamNotFound => Some(PublishError::StreamNotFound { stream: stream.name.as_str().to_owned() }),
        _ => None,
    })
}
