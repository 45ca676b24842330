//! `Fetch`: reads batches, and waits until there are enough.
//!
//! There are no fetch sessions. Every response has the session id 0 and all requested partitions, which every client
//! accepts.

use std::collections::HashSet;
use std::time::Duration;

use futures_util::future::select_all;
use liftbridge_auth::Action;
use liftbridge_broker::{LedPartition, ReadBatches, ReadFailure, SubscribeError};
use liftbridge_commitlog::kafka::KafkaBatch;
use liftbridge_commitlog::kafka_offset;
use liftbridge_gate::{Delay, Need};
use liftbridge_kafka_codec::messages::fetch::{
    FetchPartition, FetchTopic, FetchableTopicResponse, PartitionData, Request, Response,
};
use liftbridge_kafka_codec::{ErrorCode, Records};
use liftbridge_types::{Codec, Offset};
use tokio::time::{Instant, timeout_at};

use super::list_offsets::led_under;
use crate::failure::Failure;
use crate::session::Client;

/// The most bytes of batches in one response, apart from a single larger batch. Most clients ask for as much.
const RESPONSE_BYTES_MAX: usize = 50 * 1024 * 1024;
/// The most bytes of one read.
const READ_BYTES_MAX: usize = 8 * 1024 * 1024;
const WAIT_MS_MAX: i32 = 5 * 60 * 1000;
/// From this version on, topics are named by their ids.
const IDS_VERSION: i16 = 13;
/// Older consumers cannot read Zstandard.
const ZSTD_VERSION: i16 = 10;

/// One partition of a request.
#[derive(Debug)]
struct Reading {
    index: i32,
    /// The position of its topic in the request.
    topic: usize,
    error: ErrorCode,
    next: Offset,
    /// How many more bytes it may add. 0 = it is complete.
    room: usize,
    batches: Vec<KafkaBatch>,
}

/// What the whole response has so far.
#[derive(Debug, Default)]
struct Gathered {
    bytes: usize,
    room: usize,
    reads: Vec<ReadBatches>,
}

pub(super) async fn fetch(client: &mut Client, request: Request, version: i16) -> (Response, Vec<ReadBatches>) {
    if request.session_epoch > 0 {
        return (Response { error_code: ErrorCode::FETCH_SESSION_ID_NOT_FOUND, ..Response::default() }, Vec::new());
    }
    let (mut names, mut readings, mut leaders) = (Vec::new(), Vec::new(), Vec::new());
    let mut named = HashSet::new();
    for (position, topic) in request.topics.iter().enumerate() {
        let admitted =
            name_of(client, topic, version).and_then(|name| Ok((client.ask(Action::Subscribe, &name)?, name)));
        for partition in &topic.partitions {
            let led = admitted.as_ref().map_err(|code| *code).and_then(|(admitted, name)| {
                let led = led_under(client, admitted, (name, partition.partition), partition.current_leader_epoch)?;
                named.insert(led.id()).then_some(led).ok_or(ErrorCode::INVALID_REQUEST)
            });
            readings.push(Reading::new(position, partition, &led));
            leaders.push(led.ok());
        }
        names.push(admitted.map(|(_, name)| name).unwrap_or_default());
    }
    let gathered = gather(client, &request, &names, (&mut readings, &leaders)).await;
    let topic = |topic: FetchTopic| FetchableTopicResponse {
        topic: topic.topic,
        topic_id: topic.topic_id,
        partitions: Vec::new(),
    };
    let mut responses = Vec::from_iter(request.topics.into_iter().map(topic));
    for (reading, led) in readings.into_iter().zip(&leaders) {
        if let Some(topic) = responses.get_mut(reading.topic) {
            topic.partitions.push(reading.into_data(led.as_ref(), version));
        }
    }
    let delays = [client.fetched.spend(gathered.bytes as u64), client.requests.spend(1)];
    let throttle_time_ms = client.throttle(delays.into_iter().flatten().max_by_key(Delay::expected));
    (Response { throttle_time_ms, responses, ..Response::default() }, gathered.reads)
}

fn name_of(client: &Client, topic: &FetchTopic, version: i16) -> Result<String, ErrorCode> {
    match version >= IDS_VERSION {
        true => client.topic_by_id(topic.topic_id).map(|stream| stream.name.as_str().to_owned()),
        false => Ok(topic.topic.clone()),
    }
}

/// Reads until there are `min_bytes`, a partition has an error, nothing more fits, or the time is over.
async fn gather(
    client: &Client,
    request: &Request,
    names: &[String],
    (readings, leaders): (&mut [Reading], &[Option<LedPartition>]),
) -> Gathered {
    let end = Instant::now() + Duration::from_millis(request.max_wait_ms.clamp(0, WAIT_MS_MAX).unsigned_abs().into());
    let mut gathered = Gathered { room: size(request.max_bytes).clamp(1, RESPONSE_BYTES_MAX), ..Gathered::default() };
    loop {
        // Made before the partitions are looked at, so that no commit in between is missed.
        let changes = Vec::from_iter(leaders.iter().flatten().map(|led| Box::pin(led.changed())));
        let bytes_before = gathered.bytes;
        for (reading, led) in readings.iter_mut().zip(leaders) {
            // The client may have lost its right while it waited.
            let may_read =
                || names.get(reading.topic).is_some_and(|name| client.caller.may(Need::on(Action::Subscribe, name)));
            if let (Some(led), ErrorCode::NONE) = (led, reading.error) {
                let is_allowed = led.status().high_watermark <= reading.next || may_read();
                let read = if is_allowed {
                    reading.read(led, &mut gathered).await
                } else {
                    Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED)
                };
                reading.error = ErrorCode::of(&read);
            }
        }
        let is_full = gathered.room == 0 || readings.iter().all(|reading| reading.room == 0);
        let has_error = readings.iter().any(|reading| reading.error != ErrorCode::NONE);
        if gathered.bytes >= size(request.min_bytes) || is_full || has_error || Instant::now() >= end {
            return gathered;
        }
        let waited = client.context.stopping.run_until_cancelled(timeout_at(end, select_all(changes)));
        if gathered.bytes == bytes_before && !matches!(waited.await, Some(Ok(_))) {
            return gathered;
        }
    }
}

fn size(bytes: i32) -> usize {
    bytes.try_into().unwrap_or_default()
}

impl Reading {
    fn new(topic: usize, partition: &FetchPartition, led: &Result<LedPartition, ErrorCode>) -> Self {
        // A negative offset lies beyond the end of every log.
        let next = Offset::new(partition.fetch_offset.cast_unsigned());
        let room = size(partition.partition_max_bytes).max(1);
        Self { index: partition.partition, topic, error: ErrorCode::of(led), next, room, batches: Vec::new() }
    }

    async fn read(&mut self, led: &LedPartition, gathered: &mut Gathered) -> Result<(), ErrorCode> {
        let status = led.status();
        // Only a leader that is certain of its log may say that an offset is not in it: the client then resets.
        if !led.is_still_led() {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        if !(status.log_start..=status.log_end).contains(&self.next) {
            return Err(ErrorCode::OFFSET_OUT_OF_RANGE);
        }
        if self.next >= status.high_watermark || self.room == 0 || gathered.room == 0 {
            return Ok(());
        }
        let mut read = match led.read(self.next, self.room.min(gathered.room).min(READ_BYTES_MAX)).await {
            Err(ReadFailure::Closed(SubscribeError::Paused)) => return Ok(()),
            // The client gets the batches before the damage, and the error with its next request.
            Err(_) if !self.batches.is_empty() => Default::default(),
            read => read.map_err(Failure::from)?,
        };
        let stored = std::mem::take(&mut read.batches);
        // Retention has removed the records meanwhile. The client must not skip them without a word.
        if self.next < led.status().log_start
            && stored.first().is_none_or(|first| first.header().base_offset > self.next)
        {
            return Err(ErrorCode::OFFSET_OUT_OF_RANGE);
        }
        for batch in stored {
            if self.room == 0 {
                break;
            }
            batch
                .to_kafka()
                .map_err(|_| ErrorCode::CORRUPT_MESSAGE)?
                .into_iter()
                .for_each(|batch| self.add(batch, gathered));
        }
        if !read.had_room() {
            gathered.room = 0;
        }
        gathered.reads.push(read);
        Ok(())
    }

    /// The first batch of a response is added whatever its size. Otherwise it would stop the consumer for ever.
    fn add(&mut self, batch: KafkaBatch, gathered: &mut Gathered) {
        let (bytes, end) = (batch.wire_bytes(), Offset::new(batch.end_offset().cast_unsigned()));
        if end <= self.next {
            return;
        }
        if gathered.bytes > 0 && bytes > self.room.min(gathered.room) {
            self.room = 0;
            return;
        }
        (self.next, self.room) = (end, self.room.saturating_sub(bytes));
        (gathered.bytes, gathered.room) = (gathered.bytes + bytes, gathered.room.saturating_sub(bytes));
        self.batches.push(batch);
    }

    fn into_data(self, led: Option<&LedPartition>, version: i16) -> PartitionData {
        let is_unreadable =
            version < ZSTD_VERSION && self.batches.iter().any(|batch| batch.head().codec == Codec::Zstd);
        let error_code = if is_unreadable { ErrorCode::UNSUPPORTED_COMPRESSION_TYPE } else { self.error };
        let data =
            PartitionData { partition_index: self.index, error_code, high_watermark: -1, ..PartitionData::default() };
        let Some(led) = led.filter(|_| error_code == ErrorCode::NONE) else { return data };
        let (status, batches) = (led.status(), self.batches);
        let messages = batches.iter().map(|batch| u64::from(batch.head().record_count)).sum();
        led.count_delivered(messages, batches.iter().map(|batch| batch.wire_bytes() as u64).sum());
        let high_watermark = kafka_offset(status.high_watermark);
        PartitionData {
            high_watermark,
            // Without transactions, everything that is committed is stable.
            last_stable_offset: high_watermark,
            log_start_offset: kafka_offset(status.log_start),
            records: Records::Batches(batches),
            ..data
        }
    }
}
