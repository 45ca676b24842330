//! `ShareFetch` and `ShareAcknowledge`. The acks of a request count at once. While they are being stored, it takes
//! records, and the response waits for both.

mod acks;
mod session;

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::OptionFuture;
use liftbridge_auth::{Action, Limit};
use liftbridge_commitlog::kafka_offset;
use liftbridge_gate::Need;
use liftbridge_kafka_codec::messages::share_acknowledge as acknowledge;
use liftbridge_kafka_codec::messages::share_fetch::{AcquiredRecords, PartitionData, Request, Response, TopicResponse};
use liftbridge_kafka_codec::{ErrorCode, Records, Uuid};
use liftbridge_queues::{Delivery, LeaveReason, QueueError, TakeLimits};
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::failure::Failure;
use crate::session::Client;
use session::{CLOSE_EPOCH, OPEN_EPOCH, SessionRequest};

/// About the most bytes of one response.
const RESPONSE_BYTES_MAX: usize = 8 * 1024 * 1024;
const WAIT_MAX: Duration = Duration::from_mins(5);
/// The longest wait of a response that has an error for a partition. Without any, the client would ask without a pause.
const ERROR_WAIT_MAX: Duration = Duration::from_millis(100);
/// In this mode, `MaxRecords` is exact.
const RECORD_LIMIT_MODE: i8 = 1;

/// A partition as requests name it.
type TopicIdPartition = (Uuid, i32);

pub(super) async fn acknowledge(
    client: &Client,
    request: acknowledge::Request,
    _version: i16,
) -> acknowledge::Response {
    let acknowledge::Request { group_id, member_id, share_session_epoch: epoch, is_renew_ack, topics } = request;
    let session = match epoch {
        OPEN_EPOCH => Err(ErrorCode::INVALID_SHARE_SESSION_EPOCH.into()),
        _ => SessionRequest::begin(client, group_id, member_id, epoch).await,
    };
    let (error_code, error_message) = Failure::fields(&session);
    let Ok(session) = session else { return acknowledge::Response { error_code, error_message, ..Default::default() } };
    let stored = acks::apply(client, &session, &topics, acks::Renewals::of(is_renew_ack));
    session.end(epoch);
    let partition = |partition_index, outcome| {
        let (error_code, error_message) = Failure::fields(&outcome);
        acknowledge::PartitionData { partition_index, error_code, error_message, ..Default::default() }
    };
    let responses =
        by_topic(stored.await, partition, |topic_id, partitions| acknowledge::TopicResponse { topic_id, partitions });
    acknowledge::Response { acquisition_lock_timeout_ms: session.lock_ms(), responses, ..Default::default() }
}

pub(super) async fn fetch(client: &mut Client, request: Request) -> Response {
    let fetched = acknowledge_and_take(client, request).await;
    let (error_code, error_message) = Failure::fields(&fetched);
    let delay = client.requests.spend(1);
    Response { error_code, error_message, throttle_time_ms: client.throttle(delay), ..fetched.unwrap_or_default() }
}

async fn acknowledge_and_take(client: &mut Client, mut request: Request) -> Result<Response, Failure> {
    let epoch = request.share_session_epoch;
    let mut partitions = BTreeMap::<TopicIdPartition, PartitionData>::new();
    let has_acks = request.topics.iter().any(acks::has_acks);
    let limits = [request.max_wait_ms, request.min_bytes, request.max_bytes, request.max_records];
    if epoch == OPEN_EPOCH && has_acks || request.is_renew_ack && limits != [0; 4] {
        let text = "a request that opens a session has no acks, and one that renews fetches nothing";
        return Err(Failure::new(ErrorCode::INVALID_REQUEST, text));
    }

    let session = SessionRequest::begin(client, request.group_id.take(), request.member_id.take(), epoch).await?;
    let stored = acks::apply(client, &session, &request.topics, acks::Renewals::of(request.is_renew_ack));
    session.end(epoch);
    let errors = if epoch == CLOSE_EPOCH { BTreeMap::new() } else { session.choose_partitions(client, &request)? };
    let wait = Duration::from_millis(request.max_wait_ms.try_into().unwrap_or(0));
    let deadline = Instant::now() + wait.min(if errors.is_empty() { WAIT_MAX } else { ERROR_WAIT_MAX });
    let deliveries = if epoch == CLOSE_EPOCH { Vec::new() } else { take(client, &session, &request, deadline).await? };
    for (named, outcome) in stored.await {
        let partition = partitions.entry(named).or_default();
        (partition.acknowledge_error_code, partition.acknowledge_error_message) = Failure::fields(&outcome);
    }

    for (named, code) in errors {
        partitions.entry(named).or_default().error_code = code;
    }
    for delivery in deliveries {
        let named = (
            client.context.topic_ids.of(delivery.stream_partition.stream),
            delivery.stream_partition.partition.to_wire(),
        );
        add(partitions.entry(named).or_default(), &delivery);
    }
    let partition = |partition_index, data| PartitionData { partition_index, ..data };
    let responses = by_topic(partitions, partition, |topic_id, partitions| TopicResponse { topic_id, partitions });
    Ok(Response { acquisition_lock_timeout_ms: session.lock_ms(), responses, ..Response::default() })
}

/// The records for the response, by partition and offset.
async fn take(
    client: &mut Client,
    session: &SessionRequest,
    request: &Request,
    deadline: Instant,
) -> Result<Vec<Delivery>, Failure> {
    let quota = client.caller.quota(Limit::Fetch).and_then(|bytes| usize::try_from(bytes).ok()).unwrap_or(usize::MAX);
    let bytes = usize::try_from(request.max_bytes).unwrap_or(0).min(quota).min(RESPONSE_BYTES_MAX);
    let takes_whole_batches = request.share_acquire_mode != RECORD_LIMIT_MODE;
    let want = TakeLimits { count: request.max_records.try_into().unwrap_or(0), bytes, takes_whole_batches };
    let debt = client.fetched.settle();
    let taking = async {
        // The locks begin after the delay of the quota. No delay goes into the response, where it would hold up acks.
        if want.count == 0 || want.bytes == 0 || timeout_at(deadline, OptionFuture::from(debt)).await.is_err() {
            sleep_until(deadline).await;
            return Ok(Vec::new());
        }
        session.worker.take(want, deadline.saturating_duration_since(Instant::now())).await
    };
    let mut deliveries = match client.context.stopping.run_until_cancelled(taking).await {
        Some(Err(error @ (QueueError::NotFound(_) | QueueError::Unavailable(_)))) => {
            session.close(LeaveReason::Closed);
            return Err(Failure::new(ErrorCode::SHARE_SESSION_NOT_FOUND, error));
        }
        taken => taken.transpose()?.unwrap_or_default(),
    };

    // The client may have lost a right while it waited. Its next request is told so.
    let may_have = |delivery: &Delivery| {
        client.caller.may(Need::on(Action::JoinConsumerGroup, session.queue.name.as_str()))
            && session
                .worker
                .route(delivery.stream_partition)
                .is_some_and(|route| client.caller.may(Need::on(Action::Subscribe, route.stream.as_str())))
    };

    // As with Kafka, the first response has one partition. So members that start together each get some records.
    let is_first_response = request.share_session_epoch == OPEN_EPOCH;
    let only = if is_first_response { deliveries.first().map(|first| first.stream_partition) } else { None };
    deliveries.sort_by_key(|delivery| (delivery.stream_partition, delivery.batch.header().base_offset));
    let mut kept = Vec::new();
    for delivery in deliveries {
        let is_chosen = only.is_none_or(|only| only == delivery.stream_partition);
        if is_chosen && may_have(&delivery) && kept.last().is_none_or(|before| follows(before, &delivery)) {
            kept.push(delivery);
        } else {
            session.worker.release(&[delivery]);
        }
    }
    client.fetched.owe(kept.iter().map(|delivery| delivery.uncompressed_bytes() as u64).sum());
    Ok(kept)
}

/// A delivery can lie in a hole of another one. Clients expect ascending offsets, and would acknowledge its records as
/// gaps without processing them.
fn follows(before: &Delivery, delivery: &Delivery) -> bool {
    before.stream_partition != delivery.stream_partition
        || before.batch.header().end_offset() <= delivery.batch.header().base_offset
}

/// Records that cannot be converted are left out. Their locks end, and they count as failed.
fn add(partition: &mut PartitionData, Delivery { batch, offsets, tries, .. }: &Delivery) {
    let Ok(mut converted) = batch.to_kafka() else { return };
    converted.retain(|batch| batch.head().record_count > 0);
    match &mut partition.records {
        Records::Batches(batches) => batches.extend(converted),
        records => *records = Records::Batches(converted),
    }
    partition.acquired_records.extend(offsets.iter().map(|offsets| AcquiredRecords {
        first_offset: kafka_offset(offsets.start),
        last_offset: kafka_offset(offsets.end) - 1,
        delivery_count: (*tries).try_into().unwrap_or(i16::MAX),
    }));
}

fn by_topic<V, P, T>(
    values: BTreeMap<TopicIdPartition, V>,
    partition: impl Fn(i32, V) -> P,
    topic: impl Fn(Uuid, Vec<P>) -> T,
) -> Vec<T> {
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    for ((id, index), value) in values {
        topics.entry(id).or_default().push(partition(index, value));
    }
    topics.into_iter().map(|(id, partitions)| topic(id, partitions)).collect()
}
