//! `ListOffsets` and `OffsetForLeaderEpoch`: where a consumer begins, and whether its position still exists.

use std::cmp::Ordering;

use futures_util::stream::{self, StreamExt};
use liftbridge_auth::Action;
use liftbridge_broker::{Isolation, LedPartition, NotLed};
use liftbridge_commitlog::{TimeGoal, TimedOffset, kafka_epoch, kafka_offset};
use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsTopicResponse, Request, Response,
};
use liftbridge_kafka_codec::messages::offset_for_leader_epoch::{
    self, EpochEndOffset, OffsetForLeaderPartition, OffsetForLeaderTopicResult,
};
use liftbridge_types::{LeaderEpoch, Offset};
use tokio::task::consume_budget;

use crate::failure::Failure;
use crate::gaps::shown_end;
use crate::session::Client;

// The times with a special meaning. The others ask about tiered storage, and get no offset.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
/// Older clients do not know `OFFSET_NOT_AVAILABLE`.
const NOT_AVAILABLE_VERSION: i16 = 5;
/// How long a lookup by time may read. The client then asks again, and the lookup goes on where it was.
const LOOKUP_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(10);
/// How many partitions of a topic are looked up at once. A lookup by time may wait for the archive.
const LOOKUPS_AT_ONCE: usize = 16;

/// The partition for a consumer with this `isolation_level`.
pub(super) fn isolated(mut led: LedPartition, level: i8) -> LedPartition {
    led.isolation = if level == 0 { Isolation::ReadUncommitted } else { Isolation::ReadCommitted };
    led
}

/// The partition, if it was found under the epoch that the client knows. -1 = the client knows none.
pub(super) fn under_epoch(
    client: &Client,
    found: Result<LedPartition, NotLed>,
    known_epoch: i32,
) -> Result<LedPartition, ErrorCode> {
    let led = found.map_err(Failure::from)?;
    let epoch = kafka_epoch(led.epoch);
    if known_epoch.min(epoch) < 0 || known_epoch == epoch || client.may_be_foreign_epoch(led.id().0, known_epoch) {
        return Ok(led);
    }
    Err(if known_epoch < epoch { ErrorCode::FENCED_LEADER_EPOCH } else { ErrorCode::UNKNOWN_LEADER_EPOCH })
}

fn led(client: &Client, place: (&str, i32), known_epoch: i32) -> Result<LedPartition, ErrorCode> {
    let source = client.source_of(Action::FetchPartitionMetadata, place.0)?;
    under_epoch(client, client.broker().reading().led(&source.admitted, &source.stream, place.1), known_epoch)
}

pub(super) async fn list_offsets(client: &Client, request: Request, version: i16) -> Response {
    let mut topics = Vec::new();
    let end = tokio::time::Instant::now() + LOOKUP_TIMEOUT;
    for topic in request.topics {
        consume_budget().await;
        let mut partitions = Vec::new();
        let lookups = topic.partitions.iter().map(|it| find(client, &topic.name, it, request.isolation_level));
        let lookups = lookups.map(|lookup| tokio::time::timeout_at(end, lookup));
        let answers: Vec<_> = stream::iter(Vec::from_iter(lookups)).buffered(LOOKUPS_AT_ONCE).collect().await;
        for (partition, found) in topic.partitions.iter().zip(answers) {
            let found = found.unwrap_or(Err(ErrorCode::OFFSET_NOT_AVAILABLE)).map_err(|code| match code {
                ErrorCode::OFFSET_NOT_AVAILABLE if version < NOT_AVAILABLE_VERSION => ErrorCode::LEADER_NOT_AVAILABLE,
                code => code,
            });
            let (partition_index, error_code) = (partition.partition_index, ErrorCode::of(&found));
            let mut answer = ListOffsetsPartitionResponse { partition_index, error_code, ..found.unwrap_or_default() };
            if version == 0 && answer.offset >= 0 && partition.max_num_offsets > 0 {
                answer.old_style_offsets.push(answer.offset);
            }
            partitions.push(answer);
        }
        topics.push(ListOffsetsTopicResponse { name: topic.name, partitions });
    }
    Response { topics, ..Response::default() }
}

async fn find(
    client: &Client,
    topic: &str,
    asked: &ListOffsetsPartition,
    isolation_level: i8,
) -> Result<ListOffsetsPartitionResponse, ErrorCode> {
    let led = isolated(led(client, (topic, asked.partition_index), asked.current_leader_epoch)?, isolation_level);
    // The client would see the end of the partition go back.
    let caught_up = if led.has_caught_up() { Ok(()) } else { Err(ErrorCode::OFFSET_NOT_AVAILABLE) };
    let at = |offset, leader_epoch| ListOffsetsPartitionResponse {
        offset: kafka_offset(offset),
        leader_epoch,
        ..Default::default()
    };
    let told = |epoch| client.fixed_epoch_of(led.id().0).unwrap_or(kafka_epoch(epoch));
    let goal = match asked.timestamp {
        // The epoch of the first record is not at hand, and clients need none for it.
        EARLIEST | EARLIEST_LOCAL => return Ok(at(led.status().log_start, -1)),
        LATEST => {
            let end = led.readable_end().min(shown_end(client.broker(), &led).unwrap_or(Offset::MAX));
            return caught_up.map(|()| at(end, told(led.epoch)));
        }
        MAX_TIMESTAMP => TimeGoal::Latest,
        time @ 0.. => TimeGoal::AtOrAfter(time),
        _ => return Ok(Default::default()),
    };
    match led.find_by_time(goal).await.map_err(Failure::from)? {
        Some(TimedOffset { offset, time, leader_epoch }) => {
            Ok(ListOffsetsPartitionResponse { timestamp: time, ..at(offset, told(leader_epoch)) })
        }
        None => caught_up.map(|()| Default::default()),
    }
}

pub(super) async fn offset_for_leader_epoch(
    client: &Client,
    request: offset_for_leader_epoch::Request,
    _version: i16,
) -> offset_for_leader_epoch::Response {
    let mut topics = Vec::new();
    for topic in request.topics {
        consume_budget().await;
        let mut partitions = Vec::new();
        for asked in &topic.partitions {
            let found = end_of_epoch(client, &topic.topic, asked).await;
            let (leader_epoch, end_offset) = found.unwrap_or((-1, -1));
            partitions.push(EpochEndOffset {
                error_code: ErrorCode::of(&found),
                partition: asked.partition,
                leader_epoch,
                end_offset,
            });
        }
        topics.push(OffsetForLeaderTopicResult { topic: topic.topic, partitions });
    }
    offset_for_leader_epoch::Response { topics, ..Default::default() }
}

/// A consumer whose position lies after the end of its epoch reports lost records. So the newest epoch ends at the end
/// of the log, not at the high watermark.
async fn end_of_epoch(client: &Client, topic: &str, asked: &OffsetForLeaderPartition) -> Result<(i32, i64), ErrorCode> {
    let led = led(client, (topic, asked.partition), asked.current_leader_epoch)?;
    let Ok(epoch) = u64::try_from(asked.leader_epoch).map(LeaderEpoch::new) else { return Ok((-1, -1)) };
    // An offset means the same in both clusters. The consumer keeps its own, even if a mirror has not got there yet.
    if client.may_be_foreign_epoch(led.id().0, asked.leader_epoch) {
        return Ok((asked.leader_epoch, i64::MAX));
    }
    match epoch.cmp(&led.epoch) {
        Ordering::Greater => Ok((-1, -1)),
        Ordering::Equal => Ok((asked.leader_epoch, kafka_offset(led.status().log_end))),
        Ordering::Less => {
            let (found, end) = led.end_of_epoch(epoch).await.map_err(Failure::from)?;
            Ok((found.map_or(asked.leader_epoch, kafka_epoch), kafka_offset(end)))
        }
    }
}
