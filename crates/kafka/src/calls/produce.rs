//! `Produce`: checks batches, hands them to their partitions, and answers when they are stored.

use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_broker::{
    BatchOrder, BatchPublisher, CheckedBatch, KafkaRefusal, PublishError, PublishOutcome, Writer, hand_over_together,
};
use liftbridge_commitlog::kafka::{KafkaBatch, KafkaProducer, NO_TIME};
use liftbridge_commitlog::{BatchRole, EncodedBatch, kafka_offset, kafka_time};
use liftbridge_gate::{Delay, Protocol};
use liftbridge_kafka_codec::messages::produce::{
    BatchIndexAndErrorMessage, PartitionProduceResponse, Request, Response, TopicProduceResponse,
};
use liftbridge_kafka_codec::{COPY_EPOCH, ErrorCode, RequestHeader, Uuid};
use liftbridge_types::{Codec, Offset, Stamp};
use smallvec::SmallVec;
use tokio::task::consume_budget;
use tokio::time::Instant;

use super::Reply;
use super::produce_cost::{ProduceCost, count_refused, timed_out, until};
use super::produce_outcomes::AwaitedOutcomes;
use super::produce_targets::{ProduceOptions, Target};
use super::refusals::{Refusals, Sender};
use super::sequences::{Stored, TopicPartition};
use crate::failure::{BadRecord, Failure};
use crate::session::{Client, Closing};

/// Older producers cannot know whether their consumers read Zstandard.
const ZSTD_VERSION: i16 = 7;
/// The limits of the time for which a response waits for commits. Kafka's leader waits for no sync, so clients choose
/// short times, or 0.
const TIMEOUT_MS: (i32, i32) = (1000, 5 * 60 * 1000);
/// How many refusals of one response have a text. Otherwise a small request could ask for a huge response.
const EXPLAINED_MAX: usize = 16;

/// The batches for one partition, after their check.
#[derive(Debug)]
struct Checked {
    batches: SmallVec<liftbridge_broker::Checked<CheckedBatch>, 1>,
    /// What they count for the quota.
    bytes: usize,
}

/// The batches for one partition, after they were handed over.
#[derive(Debug)]
struct Submitted {
    /// Their numbers in the request's [`AwaitedOutcomes`].
    numbers: Range<usize>,
    stored: Option<Stored>,
    sender: Sender,
    role: BatchRole,
    append_time: Option<i64>,
    log_start: Option<Offset>,
}

/// One topic of a request, after its partitions were handed over or refused.
struct SubmittedTopic {
    name: String,
    topic_id: Uuid,
    partitions: Vec<SubmittedPartition>,
}

struct SubmittedPartition {
    index: i32,
    sender: Sender,
    handed: Result<Submitted, Failure>,
}

pub(super) async fn produce(client: &mut Client, request: Request, header: RequestHeader) -> Reply {
    hand_over_together(pin!(hand_over_all(client, request, header))).await
}

async fn hand_over_all(client: &mut Client, request: Request, header: RequestHeader) -> Reply {
    let timeout = Duration::from_millis(request.timeout_ms.clamp(TIMEOUT_MS.0, TIMEOUT_MS.1).unsigned_abs().into());
    let wants_response = request.acks != 0;
    let mut topics = Vec::with_capacity(request.topic_data.len());
    let mut cost = ProduceCost::new(timeout, wants_response);
    let (mut partition_count, mut refused_count) = (0, 0);
    let options = &ProduceOptions::of(client, &request, header.version);
    let mut joined = options.joined_targets(client, &request, &mut cost).await.into_iter();
    let mut awaited = AwaitedOutcomes::default();
    for topic in request.topic_data {
        consume_budget().await;
        let mut partitions = Vec::with_capacity(topic.partition_data.len());
        // After a refusal or a wait, the topic is admitted again, because the client may have lost its right.
        let mut previous: Option<Target> = None;
        for partition in topic.partition_data {
            let records = partition.records.into_bytes();
            let topic_partition =
                TopicPartition { topic: &topic.name, topic_id: topic.topic_id, partition: partition.index };
            let handing = async {
                let target = match (joined.next(), previous.take()) {
                    (Some(target), _) => target?,
                    (None, Some(previous)) => previous.for_partition(partition.index)?,
                    (None, None) => options.target(client, topic_partition, &mut cost).await?,
                };
                let submitted =
                    hand_over(client, topic_partition, &target, records.clone(), options, &mut cost, &mut awaited)
                        .await?;
                previous = Some(target);
                Ok(submitted)
            };
            let handed = handing.await.map_err(|failure| options.refusal(failure));
            let sender = match &handed {
                Ok(Submitted { sender, .. }) => *sender,
                Err(_) => note_refused(client, topic_partition, records),
            };
            refused_count += usize::from(handed.is_err());
            let shortened =
                |failure: Failure| if refused_count > EXPLAINED_MAX { failure.code.into() } else { failure };
            partitions.push(SubmittedPartition { index: partition.index, sender, handed: handed.map_err(shortened) });
            if cost.maybe_yield().await {
                previous = None;
            }
        }
        partition_count += partitions.len();
        topics.push(SubmittedTopic { name: topic.name, topic_id: topic.topic_id, partitions });
    }
    let delays = [client.produced.settle(), client.requests.spend(1)];
    let throttle_time_ms = client.throttle(delays.into_iter().flatten().max_by_key(Delay::expected));
    let end = cost.end;
    let memory_bytes = partition_count * size_of::<SubmittedPartition>() + awaited.memory_bytes();
    let refusals = Arc::clone(&client.refusals);
    let caller = client.caller.clone();
    let response = async move {
        if !wants_response {
            return close_if_refused(topics, awaited, end).await.map(|()| None);
        }
        let mut outcomes = awaited.wait(end).await;
        let responses =
            Vec::from_iter(topics.into_iter().map(|topic| topic.into_response(&mut outcomes, &mut refusals.lock())));
        let mut partitions = responses.iter().flat_map(|topic| &topic.partition_responses);
        if let Some(refused) = partitions.find(|partition| partition.error_code != ErrorCode::NONE) {
            let text = refused.error_message.as_deref().unwrap_or("a batch was not stored");
            caller.note_refusal(&format_args!("{:?}: {text}", refused.error_code));
        }
        Ok(Some(header.response::<Request>(&Response { responses, throttle_time_ms })))
    };
    Reply::Later(Box::pin(response), memory_bytes)
}

impl SubmittedTopic {
    fn into_response(self, outcomes: &mut [Option<PublishOutcome>], refusals: &mut Refusals) -> TopicProduceResponse {
        let Self { name, topic_id, partitions } = self;
        let answer = |SubmittedPartition { index, sender, handed }| {
            let topic_partition = TopicPartition { topic: &name, topic_id, partition: index };
            match refusals.answer(topic_partition, sender, acknowledged(handed, outcomes)) {
                Ok(response) => PartitionProduceResponse { index, ..response },
                Err(failure) => refused(index, failure),
            }
        };
        let partition_responses = partitions.into_iter().map(answer).collect();
        TopicProduceResponse { name, topic_id, partition_responses }
    }
}

/// A closed connection is the only way to tell a producer with `acks=0` that it needs new metadata. So a refusal that
/// is known already waits for no other partition.
async fn close_if_refused(topics: Vec<SubmittedTopic>, awaited: AwaitedOutcomes, end: Instant) -> Result<(), Closing> {
    let closing = |failure: Failure| Closing::new("produce", format!("a batch with `acks=0` was refused: {failure}"));
    let partitions = topics.into_iter().flat_map(|topic| topic.partitions);
    let handed: Result<Vec<Submitted>, Failure> = partitions.map(|partition| partition.handed).collect();
    let submitted = handed.map_err(closing)?;
    let mut outcomes = awaited.wait(end).await;
    submitted.into_iter().try_for_each(|one| acknowledged(Ok(one), &mut outcomes).map(drop).map_err(closing))
}

async fn hand_over(
    client: &mut Client,
    topic_partition: TopicPartition<'_>,
    Target { topic, publisher }: &Target,
    records: Bytes,
    options: &ProduceOptions,
    cost: &mut ProduceCost,
    awaited: &mut AwaitedOutcomes,
) -> Result<Submitted, Failure> {
    let checker = BatchChecker { publisher, now: kafka_time(client.broker().kafka().now()), options };
    let Checked { batches, bytes } = until(cost.end, pin!(checker.check(client, records, cost))).await?;
    cost.wait_for_quota(client, topic.as_str(), bytes).await?;
    let mut handed = Submitted {
        numbers: awaited.next_number()..awaited.next_number() + batches.len(),
        stored: None,
        sender: Sender::Plain,
        role: BatchRole::Plain,
        append_time: publisher.policy().kafka_rules(Codec::None, checker.now).append_time,
        log_start: publisher.log_start(),
    };
    let order = (batches.len() > 1).then(BatchOrder::default);
    for batch in batches {
        let stamp = stamp_of(client, topic_partition, batch.get().encoded(), options, &mut handed)?;
        let role = batch.get().encoded().role();
        handed.role = role;
        let reply = awaited.next_reply();
        let publishing = pin!(async {
            let published = publisher.publish_with_reply(batch, stamp, order.as_ref(), reply).await;
            published.inspect_err(count_refused).map_err(|error| match error {
                PublishError::Mirrored { .. } => writer_has_changed(error, role),
                error => error.into(),
            })
        });
        until(cost.end, publishing).await?;
    }
    Ok(handed)
}

/// The topic took this producer when the batch was checked. Only the check knows whether a switch is the reason, so the
/// batch should come again. A transaction has to abort in any case.
fn writer_has_changed(error: PublishError, role: BatchRole) -> Failure {
    if role == BatchRole::Transactional { error.into() } else { Failure::new(ErrorCode::NOT_ENOUGH_REPLICAS, error) }
}

fn stamp_of(
    client: &mut Client,
    topic_partition: TopicPartition<'_>,
    batch: &EncodedBatch,
    options: &ProduceOptions,
    handed: &mut Submitted,
) -> Result<Option<Stamp>, Failure> {
    let Some(producer) = batch.producer() else { return Ok(None) };
    let first = producer.to_stamp(None, false).map_err(|error| Failure::new(ErrorCode::INVALID_RECORD, error))?;
    if matches!(handed.sender, Sender::Plain) {
        handed.sender = Sender::Idempotent(first);
    }
    // Its sequences begin at 0 in each transaction, and no partition forgets a producer during one.
    if batch.role() == BatchRole::Transactional && options.is_second_generation() {
        return Ok(Some(first));
    }
    let (stamp, stored) = client.sequences.stamp(topic_partition, first, batch.offset_count());
    handed.stored = Some(stored);
    Ok(Some(stamp))
}

/// The next batch of the producer may be on its way already. It must not be stored before this one.
fn note_refused(client: &mut Client, topic_partition: TopicPartition<'_>, mut records: Bytes) -> Sender {
    let Ok(batch) = KafkaBatch::take_from(&mut records) else { return Sender::Unknown };
    let Some(KafkaProducer { id, epoch, base_sequence }) = batch.head().producer else { return Sender::Plain };
    let numbers = (id.cast_unsigned(), i32::from(epoch).cast_unsigned(), base_sequence.cast_unsigned());
    let Ok(first) = Stamp::from_wire(numbers, None, false) else { return Sender::Plain };
    client.sequences.refused(topic_partition, first, batch.head().record_count);
    Sender::Idempotent(first)
}

/// What decides about the batches for one partition.
#[derive(Debug)]
struct BatchChecker<'a> {
    publisher: &'a BatchPublisher,
    /// In milliseconds since 1970.
    now: i64,
    options: &'a ProduceOptions,
}

impl BatchChecker<'_> {
    /// A producer sends exactly one batch for a partition, and the bridge sends several.
    async fn check(&self, client: &mut Client, mut records: Bytes, cost: &mut ProduceCost) -> Result<Checked, Failure> {
        let mut checked = Checked { batches: SmallVec::new(), bytes: 0 };
        loop {
            let batch = KafkaBatch::take_from(&mut records)?;
            // The batches of a partition pass together. The bridge would otherwise send the same ones for ever.
            if checked.batches.is_empty() {
                cost.allow(client, &batch)?;
            }
            if batch.head().is_transactional && !self.options.may_transact() {
                return Err(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED.into());
            }
            let writer = if batch.leader_epoch == COPY_EPOCH { Writer::Mirror } else { Writer::Client };
            let codec = batch.head().codec;
            if codec == Codec::Zstd && self.options.version < ZSTD_VERSION {
                return Err(ErrorCode::UNSUPPORTED_COMPRESSION_TYPE.into());
            }
            if writer == Writer::Client && !records.is_empty() {
                let text = "a request must have exactly one batch for each partition";
                return Err(Failure::new(ErrorCode::INVALID_RECORD, text));
            }
            let accepted = self.publisher.check_kafka(&batch, writer, self.now).await.inspect_err(|refusal| {
                if let KafkaRefusal::Schema(refused) = refusal {
                    refused.first().inspect(|first| count_refused(&first.refusal));
                }
                if !matches!(
                    refusal,
                    KafkaRefusal::Writer(_) | KafkaRefusal::Switch | KafkaRefusal::BatchTooLarge { .. }
                ) {
                    cost.note_refused(
                        client,
                        &batch,
                        self.publisher.policy().kafka_rules(codec, self.now).plain_bytes_max(),
                    );
                }
            })?;
            checked.bytes += cost.note_accepted(&batch, accepted.get().encoded().payload_bytes());
            checked.batches.push(accepted);
            if records.is_empty() {
                return Ok(checked);
            }
            cost.maybe_yield().await;
        }
    }
}

fn acknowledged(
    handed: Result<Submitted, Failure>,
    outcomes: &mut [Option<PublishOutcome>],
) -> Result<PartitionProduceResponse, Failure> {
    let Submitted { numbers, stored, role, append_time, log_start, .. } = handed?;
    let mut first = None;
    for outcome in &mut outcomes[numbers] {
        let acked = outcome.take().ok_or_else(timed_out)?.inspect_err(count_refused).map_err(|error| match error {
            PublishError::Readonly { .. } => writer_has_changed(error, role),
            error => error.into(),
        })?;
        Protocol::Kafka.publishes().count_ok(1);
        first.get_or_insert(acked.offset);
    }
    stored.inspect(Stored::confirm);
    Ok(PartitionProduceResponse {
        base_offset: first.map_or(-1, kafka_offset),
        log_append_time_ms: append_time.unwrap_or(NO_TIME),
        log_start_offset: log_start.map_or(-1, kafka_offset),
        ..PartitionProduceResponse::default()
    })
}

fn refused(index: i32, Failure { code, text, records }: Failure) -> PartitionProduceResponse {
    let named = |BadRecord { index, text }| BatchIndexAndErrorMessage {
        batch_index: index.cast_signed(),
        batch_index_error_message: Some(text),
    };
    let record_errors = records.into_iter().map(named).collect();
    PartitionProduceResponse {
        index,
        error_code: code,
        base_offset: -1,
        record_errors,
        error_message: text,
        ..Default::default()
    }
}
