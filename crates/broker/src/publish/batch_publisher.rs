//! The way of whole batches into one partition. A client has encoded them, and the log stores them as they are.
//!
//! Batches are not forwarded to another broker: the client sends them to the leader. What else listens on the subject
//! of the partition gets the messages one by one, as with messages that are published one by one.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use liftbridge_auth::{Authorized, Owner};
use liftbridge_boxed::boxed;
use liftbridge_commitlog::kafka::KafkaBatch;
use liftbridge_commitlog::{BatchRole, EncodedBatch, buffers};
use liftbridge_partition::{
    BatchOrder, BatchRefusal, CheckedBatch, Handover, IfBadDelay, KafkaRefusal, Producer, Publish, PublishBatch,
    PublishError, PublishOutcome, PublishReply, StreamPolicy, Writer, cost_bytes,
};
use liftbridge_transactions::Grants;
use liftbridge_types::{AckPolicy, Codec, Header, Message, Offset, Stamp};
use tokio::sync::oneshot;

use crate::broker::{Broker, PublishCalls};
use crate::publish::sent_stamp::SentStamp;
use crate::requests::AppendBatches;
use crate::schemas::{CheckProgress, Checked, SchemaChecker};
use crate::streams::{Purpose, Target};

/// How many times its own size a compressed batch is taken to have.
const USUAL_EXPANSION: usize = 8;

/// Publishes the batches of one client to one partition, in their order. Once one of them is not stored, later ones are
/// refused.
#[derive(Debug)]
pub struct BatchPublisher {
    broker: Broker,
    target: Target,
    ack_policy: AckPolicy,
    /// `None` for the server's own batches.
    sender: Option<Owner>,
    /// The order of [`Self::publish`], from its first call on.
    order: OnceLock<BatchOrder>,
    tells_others: bool,
    /// See [`Self::only_in_added_partitions`].
    only_checks: bool,
    /// See [`Self::with_grants`].
    grants: Option<Grants>,
    /// See [`Self::unanswered`].
    if_bad_delay: IfBadDelay,
}

/// A batch that its partition has.
#[derive(Debug)]
pub struct PublishedBatch {
    /// Gets the outcome, after those of all earlier batches. If it is closed instead, the outcome is unknown.
    pub outcome: oneshot::Receiver<PublishOutcome>,
    /// The messages, if anything else listens on the subject of the partition. See [`BatchPublisher::tell_others`].
    /// They stay compressed while they wait, because the limits on memory count compressed bytes.
    pub for_others: Option<EncodedBatch>,
}

impl PublishCalls<'_> {
    /// Begins to publish batches to a partition.
    ///
    /// # Errors
    /// When there is no such partition.
    pub async fn append_batches(self, request: Authorized<AppendBatches>) -> Result<BatchPublisher, PublishError> {
        let sender = request.owner().cloned();
        let AppendBatches { stream, partition, ack_policy } = request.into_request();
        let target = self.awaited_target(&stream, partition).await?;
        Ok(BatchPublisher {
            broker: self.broker.clone(),
            target,
            ack_policy,
            sender,
            order: OnceLock::new(),
            tells_others: true,
            only_checks: false,
            grants: None,
            if_bad_delay: IfBadDelay::Refuse,
        })
    }
}

impl BatchPublisher {
    /// Checks a batch in the log's own format for [`Self::publish`].
    ///
    /// # Errors
    /// See [`BatchRefusal`].
    pub async fn check(&self, batch: Bytes, expected: Option<Offset>) -> Result<Checked<CheckedBatch>, BatchRefusal> {
        let policy = self.policy();
        let delays = self.broker.publishing().delay_rules(&policy);
        let Some(checker) = self.checker() else {
            return policy.check_batch(buffers::copy_of(&batch), expected, delays, |_, _| {}).map(Checked::exempt);
        };
        let bytes = EncodedBatch::bytes_to_check(&batch);
        let read = move |checker: &mut SchemaChecker, progress: &mut CheckProgress| {
            policy.check_batch(buffers::copy_of(&batch), expected, delays, |index, content| {
                checker.check_message(progress, index, content)
            })
        };
        checker.check_batch(bytes, read, |mut refused| refused.swap_remove(0).into()).await
    }

    /// The same for Kafka's format. `now` is in milliseconds since 1970.
    ///
    /// # Errors
    /// See [`KafkaRefusal`].
    pub async fn check_kafka(
        &self,
        batch: &KafkaBatch,
        writer: Writer,
        now: i64,
    ) -> Result<Checked<CheckedBatch>, KafkaRefusal> {
        let policy = self.policy();
        let delays = self.broker.publishing().delay_rules(&policy);
        let if_bad_delay = self.if_bad_delay;
        let Some(checker) = self.checker() else {
            return policy.check_kafka(batch, writer, now, delays, if_bad_delay, |_, _| {}).map(Checked::exempt);
        };
        // A compressed batch does not say how large it is.
        let bytes = batch.wire_bytes() * if batch.head().codec == Codec::None { 1 } else { USUAL_EXPANSION };
        let batch = batch.clone();
        let read = move |checker: &mut SchemaChecker, progress: &mut CheckProgress| {
            policy.check_kafka(&batch, writer, now, delays, if_bad_delay, |index, content| {
                checker.check_message(progress, index, content)
            })
        };
        checker.check_batch(bytes, read, KafkaRefusal::Schema).await
    }

    fn checker(&self) -> Option<SchemaChecker> {
        SchemaChecker::of(
            &self.broker,
            &*self.broker.node.replicas.streams.get_by_id(self.target.stream.id)?,
            self.sender.as_ref(),
        )
    }

    /// What the stream accepts now.
    pub fn policy(&self) -> StreamPolicy {
        let Self { broker, target, .. } = self;
        broker.node.replicas.streams.get_by_id(target.stream.id).map_or(target.stream.policy, |stream| stream.policy)
    }

    /// The first offset that the partition keeps on this server.
    pub fn log_start(&self) -> Option<Offset> {
        self.target.partition.replica().map(|replica| replica.status().log_start)
    }

    /// The same publisher for another partition of its stream. The right to publish covers the whole stream.
    ///
    /// # Errors
    /// When there is no such partition.
    pub fn for_partition(self, partition: i32) -> Result<Self, PublishError> {
        let target = self.broker.publishing().target(self.target.stream.name.as_str(), partition)?;
        // The stream was deleted, and another one has its name.
        if target.stream.id != self.target.stream.id {
            return Err(PublishError::NotLeader);
        }
        Ok(Self { target, order: OnceLock::new(), ..self })
    }

    /// The same publisher for batches that go to no other receiver on the subject.
    #[must_use]
    pub fn without_others(self) -> Self {
        Self { tells_others: false, ..self }
    }

    /// The same publisher for a Kafka client that gets no answers. Its bad delays are ignored instead of refused.
    #[must_use]
    pub fn unanswered(self) -> Self {
        Self { if_bad_delay: IfBadDelay::Ignore, ..self }
    }

    /// The same publisher for a client that adds each partition to its transaction before it writes there.
    #[must_use]
    pub fn only_in_added_partitions(self) -> Self {
        Self { only_checks: true, ..self }
    }

    /// The same publisher for a request that has a transactional name, with what the gate has granted for that name.
    #[must_use]
    pub fn with_grants(self, grants: Grants) -> Self {
        Self { grants: Some(grants), ..self }
    }

    /// Has the partition join a transaction. [`Self::publish`] does that too, but partitions that join at the same time
    /// share one write of the coordinator.
    ///
    /// # Errors
    /// When the client may not write in that transaction now.
    pub async fn join(&self, producer: Producer) -> Result<(), PublishError> {
        self.broker
            .publishing()
            .join(&self.target, producer, self.sender.as_ref(), self.grants.as_ref(), self.only_checks)
            .await
    }

    /// Hands a batch to the partition. Waits while the server has no room for it, or while the partition is being
    /// resumed.
    ///
    /// # Errors
    /// When the partition does not accept batches here. The batch was not stored, and no later one will be.
    pub async fn publish(
        &self,
        checked: Checked<CheckedBatch>,
        stamp: Option<Stamp>,
    ) -> Result<PublishedBatch, PublishError> {
        let (reply, outcome) = PublishReply::one();
        let order = self.order.get_or_init(BatchOrder::default);
        let for_others = self.publish_with_reply(checked, stamp, Some(order), reply).await?;
        Ok(PublishedBatch { outcome, for_others })
    }

    /// Like [`Self::publish`], for a caller that has its own reply and order. Returns [`PublishedBatch::for_others`].
    ///
    /// # Errors
    /// As [`Self::publish`]. The reply gets an error, too.
    pub async fn publish_with_reply(
        &self,
        checked: Checked<CheckedBatch>,
        stamp: Option<Stamp>,
        order: Option<&BatchOrder>,
        reply: PublishReply,
    ) -> Result<Option<EncodedBatch>, PublishError> {
        let checked = checked.into_inner();
        let Self { broker, target, ack_policy, sender, tells_others, .. } = self;
        // If the stream was deleted since the last batch, the client looks up its name again: there may be a new one.
        let stream = broker.node.replicas.streams.get_by_id(target.stream.id).ok_or(PublishError::NotLeader)?;
        let target = &Target { stream, ..target.clone() };
        let batch = checked.encoded();
        let is_transactional = batch.role() == BatchRole::Transactional;
        if let Some(stamp) = stamp.filter(|_| is_transactional) {
            broker
                .publishing()
                .join(target, stamp.into(), sender.as_ref(), self.grants.as_ref(), self.only_checks)
                .await?;
        } else if let Some((stamp, sender)) = stamp.zip(sender.as_ref()) {
            broker.node.await_stamp(SentStamp { stamp, sender, is_kafka: batch.is_verbatim() }).await?;
        }
        if checked.writer() == Writer::Client && !is_transactional {
            target.stream.policy.check_not_switching()?;
        }
        target.admits(checked.writer(), *ack_policy)?;
        // Other producers number their messages anew after a takeover, and a transaction must have all of its own.
        let is_idempotent_kafka = batch.is_verbatim() && stamp.is_some() && !is_transactional;
        let taken_over_at = if is_idempotent_kafka { self.taken_over_at() } else { None };
        broker.streams().resume_all(&target.stream).await;
        let for_others =
            (*tells_others && !is_transactional && !broker.node.others(target).are_none()).then(|| batch.clone());
        let permit =
            broker.node.replicas.host.admission().acquire_cost(sender.as_ref(), cost_bytes(batch.bytes())).await;
        let reply = match order {
            Some(order) => order.watch(reply),
            None => reply,
        };
        let partition = &target.partition;
        let owner = stamp.and_then(|_| self.sender.clone());
        broker.publishing().count_ignored_delays(checked.ignored_delay_count());
        let batch = PublishBatch {
            batch: checked,
            ack_policy: *ack_policy,
            stamp,
            owner,
            taken_over_at,
            order: order.cloned(),
        };
        let handover =
            partition.enter().replica(Purpose::Publish, &broker.node.member)?.publish_batch(batch, reply, permit);
        if handover == Handover::Held {
            broker.publishing().resume_for_held(Arc::clone(partition)).await;
        }
        Ok(for_others)
    }

    fn taken_over_at(&self) -> Option<Offset> {
        let state = self.broker.node.member.metadata.state();
        state.links().gaps(self.target.stream.name.as_str(), self.target.id).last().map(|gap| gap.end)
    }

    /// Hands the messages of a stored batch to everything else that listens on the subject of the partition. Call this
    /// in the order of the batches, before the client hears of them. A batch that was refused goes nowhere, because the
    /// client sends it again.
    #[boxed]
    pub async fn tell_others(&self, batch: &EncodedBatch, stamp: Option<Stamp>) {
        let (batch, stream) = (batch.open(), Arc::<str>::from(self.target.stream.name.as_str()));
        for (record, index) in (&batch).into_iter().zip(0..) {
            let headers =
                record.headers().map(|(name, value)| Header { name: batch.share(name), value: batch.share(value) });
            let message = Message {
                key: record.key().map(|key| batch.share(key)),
                value: batch.share(record.value()),
                headers: headers.collect(),
            };
            let mut single = Publish::new(Arc::clone(&stream), self.target.id.to_wire(), message, self.ack_policy);
            single.stamp = stamp.map(|first| first.plus(index));
            self.broker.publishing().relay(self.sender.as_ref(), &self.target, &single, None).await;
        }
    }
}
