//! Finds the partitions of a `Produce` request, and has them join its transaction.

use futures_util::future::join_all;
use liftbridge_auth::Kind;
use liftbridge_broker::{AppendBatches, BatchPublisher};
use liftbridge_commitlog::kafka::KafkaBatch;
use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::produce::Request;
use liftbridge_transactions::{Grants, Producer};
use liftbridge_types::{AckPolicy, StreamName};

use super::produce_cost::{ProduceCost, count_refused, until};
use super::sequences::TopicPartition;
use super::transactions::{admit_name, producer_of};
use crate::failure::Failure;
use crate::session::Client;
use crate::topics::{check_not_reserved, topic_name};

/// Its producers add partitions by a request of their own, and know `TRANSACTION_ABORTABLE`.
const ABORTABLE_VERSION: i16 = 11;
/// From this version on, topics are named by their ids.
const IDS_VERSION: i16 = 13;
/// How many partitions of a request join at the same time. The others join one by one.
const JOINS_MAX: usize = 1024;

/// What holds for all partitions of a request.
#[derive(Debug)]
pub(super) struct ProduceOptions {
    pub(super) version: i16,
    acks: i16,
    /// `None` unless it has a transactional id that no ACL denies to the client.
    grants: Option<Grants>,
}

/// A partition to which the client may write.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) topic: StreamName,
    pub(super) publisher: BatchPublisher,
}

impl Target {
    /// Another partition of the same topic, which is not resolved and admitted again.
    pub(super) fn for_partition(self, partition: i32) -> Result<Self, Failure> {
        Ok(Self { publisher: self.publisher.for_partition(partition)?, ..self })
    }
}

impl ProduceOptions {
    pub(super) fn of(client: &Client, request: &Request, version: i16) -> Self {
        let grants = request.transactional_id.as_ref().and_then(|name| admit_name(client, name).ok());
        Self { version, acks: request.acks, grants }
    }

    /// Whether the request may have batches of a transaction.
    pub(super) fn may_transact(&self) -> bool {
        self.grants.is_some()
    }

    /// In Kafka's second generation of transactions, a batch adds its partition, and each transaction has an epoch.
    pub(super) fn is_second_generation(&self) -> bool {
        self.version > ABORTABLE_VERSION
    }

    /// The refusal of a batch that has not reached its partition, with the code for this version.
    pub(super) fn refusal(&self, failure: Failure) -> Failure {
        let is_abortable = self.version == ABORTABLE_VERSION && failure.code == ErrorCode::INVALID_TXN_STATE;
        if is_abortable { Failure { code: ErrorCode::TRANSACTION_ABORTABLE, ..failure } } else { failure }
    }

    pub(super) async fn target(
        &self,
        client: &mut Client,
        topic_partition: TopicPartition<'_>,
        cost: &mut ProduceCost,
    ) -> Result<Target, Failure> {
        if !(-1..=1).contains(&self.acks) {
            return Err(ErrorCode::INVALID_REQUIRED_ACKS.into());
        }
        let topic = match self.version >= IDS_VERSION {
            true => client.topic_by_id(topic_partition.topic_id)?.name.clone(),
            false => topic_name(topic_partition.topic)?,
        };
        check_not_reserved(topic.as_str())?;
        let ack_policy = if self.acks == -1 { AckPolicy::All } else { AckPolicy::Leader };
        let request =
            AppendBatches { stream: topic.as_str().to_owned(), partition: topic_partition.partition, ack_policy };
        let admitted = client.pass.admit(request).map_err(|refusal| Failure::refused(Kind::Stream, &refusal))?;
        if client.broker().is_servers_stream(topic.as_str()) {
            return Err(Failure::new(ErrorCode::INVALID_TOPIC_EXCEPTION, "the topic belongs to the servers"));
        }
        cost.begin(client, topic.as_str()).await?;
        let opening = async { Ok(client.broker().publishing().append_batches(admitted).await?) };
        let publisher =
            until(cost.end, opening).await?.without_others().with_grants(self.grants.clone().unwrap_or_default());
        let publisher = if self.is_second_generation() { publisher } else { publisher.only_in_added_partitions() };
        let publisher = if self.acks == 0 { publisher.unanswered() } else { publisher };
        Ok(Target { topic, publisher })
    }

    /// The targets of the first partitions, after they have joined the transaction. They share one write of its
    /// coordinator. Empty unless the request has a transaction and several partitions.
    pub(super) async fn joined_targets(
        &self,
        client: &mut Client,
        request: &Request,
        cost: &mut ProduceCost,
    ) -> Vec<Result<Target, Failure>> {
        let mut targets = Vec::new();
        let Some(producer) = self.may_transact().then(|| producer_of_several(request)).flatten() else {
            return targets;
        };
        for topic in &request.topic_data {
            for partition in topic.partition_data.iter().take(JOINS_MAX - targets.len()) {
                let topic_partition =
                    TopicPartition { topic: &topic.name, topic_id: topic.topic_id, partition: partition.index };
                targets.push(self.target(client, topic_partition, cost).await);
            }
        }
        let end = cost.end;
        join_all(targets.into_iter().map(|target| until(end, joined(target, producer)))).await
    }
}

async fn joined(target: Result<Target, Failure>, producer: Producer) -> Result<Target, Failure> {
    let target = target?;
    target.publisher.join(producer).await.inspect_err(count_refused)?;
    Ok(target)
}

/// The transactional producer of the first batch, if there is a second one. A request has one transactional id.
fn producer_of_several(request: &Request) -> Option<Producer> {
    let mut partitions = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    let (first, _) = partitions.next().zip(partitions.next())?;
    let head = *KafkaBatch::take_from(&mut first.records.clone().into_bytes()).ok()?.head();
    head.producer.filter(|_| head.is_transactional).and_then(|producer| producer_of(producer.id, producer.epoch).ok())
}
