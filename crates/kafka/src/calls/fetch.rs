//! `Fetch`: reads batches, and waits until there are enough.

use std::collections::HashMap;
use std::time::Duration;

use futures_util::future::select_all;
use futures_util::stream::{FuturesUnordered, StreamExt};
use liftbridge_auth::{Action, Limit};
use liftbridge_broker::{Isolation, LedPartition, ReadBatches, ReadFailure, SubscribeError};
use liftbridge_commitlog::kafka::{KafkaBatch, KafkaHead, KafkaWriter};
use liftbridge_commitlog::{BATCH_BYTES_MAX, kafka_offset};
use liftbridge_gate::{Delay, Need};
use liftbridge_kafka_codec::messages::fetch::{
    FetchPartition, FetchTopic, FetchableTopicResponse, PartitionData, Request, Response,
};
use liftbridge_kafka_codec::{ErrorCode, Records};
use liftbridge_types::{Codec, Offset};
use tokio::task::consume_budget;
use tokio::time::{Instant, timeout_at};

use super::fetch_racks::Rack;
use super::list_offsets::{isolated, under_epoch};
use crate::epochs::NO_EPOCH;
use crate::failure::Failure;
use crate::gaps::{past_gaps, shown_end};
use crate::session::Client;
use crate::topic_ids::TopicRole;
use crate::topics::Source;

/// The most bytes of batches in one response, apart from a single larger batch. Most clients ask for as much.
const RESPONSE_BYTES_MAX: usize = 50 * 1024 * 1024;
/// The most bytes of one read.
const READ_BYTES_MAX: usize = 8 * 1024 * 1024;
/// A response that has this many times as many bytes as it has room left ends at the first batch that does not fit.
const NEARLY_FULL_FACTOR: usize = 8;
const WAIT_MS_MAX: i32 = 5 * 60 * 1000;
/// The longest wait of a response for the quota. Beyond it the response has no records, and says how long to wait.
const QUOTA_WAIT_MAX: Duration = Duration::from_secs(5);
/// How much longer a response with nothing but gaps waits. Clients round their time down to milliseconds.
const GAP_DELAY: Duration = Duration::from_millis(5);
/// From this version on, topics are named by their ids.
const IDS_VERSION: i16 = 13;
/// Older consumers cannot read Zstandard.
const ZSTD_VERSION: i16 = 10;

/// Consumers that ask in this version or a later one pass over markers. kafka-go does not, and asks in older ones.
const MARKED_GAPS_VERSION: i16 = 11;

/// One partition of a request.
#[derive(Debug)]
struct Reading {
    index: i32,
    /// The position of its topic in the request.
    topic: usize,
    error: ErrorCode,
    next: Offset,
    /// The most bytes that the client takes of it in one response.
    bytes_max: usize,
    /// How many more bytes it may add. 0 = it is complete.
    room: usize,
    /// Only batches with records. The marker of a transaction has one.
    batches: Vec<KafkaBatch>,
    /// The last batch, if it has no records. It leads the consumer over the offsets before its end. A consumer needs no
    /// other empty batch, and kafka-go crashes on two in a row.
    gap: Option<KafkaBatch>,
    /// Whether its next batches are on their way from the archive.
    waits_for_archive: bool,
    /// The server to which the consumer is sent, in place of batches.
    sent_to: Option<i32>,
    /// Whether it is a partition of `__consumer_offsets`. The rights are then checked for each record.
    is_view: bool,
}

/// What the whole response has so far.
#[derive(Debug, Default)]
struct Gathered {
    bytes: usize,
    room: usize,
    reads: Vec<ReadBatches>,
    /// The bytes of one second of the client's quota, if it has one. A response has about as many at most.
    quota: Option<usize>,
    /// The bytes without compression. They are counted only under a quota, because that takes a decompression.
    plain_bytes: usize,
}

pub(super) async fn fetch(client: &mut Client, mut request: Request, version: i16) -> (Response, Vec<ReadBatches>) {
    if let Err(error_code) = client.fetch_session.complete(&mut request) {
        return (Response { error_code, ..Response::default() }, Vec::new());
    }
    let (mut names, mut readings, mut leaders) = (Vec::new(), Vec::new(), Vec::new());
    merge_repeated(&mut request.topics);
    let rack = Rack::of(client, &request.rack_id);
    for (position, topic) in request.topics.iter().enumerate() {
        consume_budget().await;
        let source = name_of(client, topic, version).and_then(|name| Ok(client.source_of(Action::Subscribe, &name)?));
        for partition in &topic.partitions {
            let led = source.as_ref().map_err(|code| *code).and_then(|Source { admitted, stream: name, .. }| {
                let (reading, number) = (client.broker().reading(), partition.partition);
                let found = match rack.is_here {
                    true => reading.led_or_followed(admitted, name, number),
                    false => reading.led(admitted, name, number),
                };
                under_epoch(client, found, partition.current_leader_epoch)
            });
            let reading = Reading::new(position, partition, &led);
            let sent_to = led.as_ref().ok().and_then(|led| rack.follower(client, led, reading.next));
            readings.push(Reading { sent_to, is_view: source.as_ref().is_ok_and(|it| it.is_view), ..reading });
            leaders.push(led.ok().map(|led| isolated(led, request.isolation_level)));
        }
        names.push(source.map(|source| source.stream).unwrap_or_default());
    }
    let gathered = gather_within_quota(client, &request, &names, (&mut readings, &leaders)).await;
    let topic = |topic: FetchTopic| FetchableTopicResponse {
        topic: topic.topic,
        topic_id: topic.topic_id,
        partitions: Vec::new(),
    };
    let mut responses = Vec::from_iter(request.topics.into_iter().map(topic));
    for (mut reading, led) in readings.into_iter().zip(&leaders) {
        if reading.error == ErrorCode::NOT_LEADER_OR_FOLLOWER {
            reading.sent_to =
                names.get(reading.topic).and_then(|name| rack.leader_elsewhere(client, name, reading.index));
        }
        if let Some(topic) = responses.get_mut(reading.topic) {
            topic.partitions.push(reading.into_data(client, led.as_ref(), version));
        }
    }
    let delays = [client.fetched.settle(), client.requests.spend(1)];
    let throttle_time_ms = client.throttle(delays.into_iter().flatten().max_by_key(Delay::expected));
    let mut response = Response { throttle_time_ms, responses, ..Response::default() };
    client.fetch_session.shorten(&mut response);
    (response, gathered.reads)
}

/// Leaves one entry for each partition. As in Kafka, it has the place of the first entry and the values of the last.
fn merge_repeated(topics: &mut Vec<FetchTopic>) {
    let (mut topic_numbers, mut places) = (HashMap::new(), HashMap::new());
    for position in 0..topics.len() {
        let topic = &mut topics[position];
        let number = *topic_numbers.entry((topic.topic.clone(), topic.topic_id)).or_insert(position);
        for partition in std::mem::take(&mut topic.partitions) {
            let next = (position, topics[position].partitions.len());
            let (topic, index) = *places.entry((number, partition.partition)).or_insert(next);
            match topics[topic].partitions.get_mut(index) {
                Some(first) => *first = partition,
                None => topics[topic].partitions.push(partition),
            }
        }
    }
    topics.retain(|topic| !topic.partitions.is_empty());
}

fn name_of(client: &Client, topic: &FetchTopic, version: i16) -> Result<String, ErrorCode> {
    match version >= IDS_VERSION {
        true => client.topic_by_id(topic.topic_id).map(|stream| stream.name.as_str().to_owned()),
        false => Ok(topic.topic.clone()),
    }
}

/// Gathers batches, and waits for their turn in the quota. So fetches on many connections pass one by one.
async fn gather_within_quota(
    client: &mut Client,
    request: &Request,
    names: &[String],
    (readings, leaders): (&mut [Reading], &[Option<LedPartition>]),
) -> Gathered {
    if client.fetched.settle().is_some_and(|debt| debt.expected() > QUOTA_WAIT_MAX) {
        return Gathered::default();
    }
    let gathered = gather(client, request, names, (readings, leaders)).await;
    let bytes = gathered.plain_bytes.max(gathered.bytes);
    let is_in_turn = bytes == 0
        || tokio::select! {
            biased;
            turn = client.caller.wait_for_turn(Limit::Fetch, bytes as u64, Some(QUOTA_WAIT_MAX)) => turn.is_ok(),
            () = client.context.stopping.cancelled() => false,
        };
    if is_in_turn {
        // The client's next fetch finds its bytes ready. In that fetch, partitions without records here come first.
        let without_records = readings.iter().zip(leaders).filter(|(reading, _)| reading.batches.is_empty());
        let with_records = readings.iter().zip(leaders).filter(|(reading, _)| !reading.batches.is_empty());
        if gathered.bytes > 0 {
            begin_reads(client, without_records.chain(with_records), gathered.bytes + gathered.room);
        }
        return gathered;
    }
    for reading in readings {
        (reading.batches, reading.gap) = Default::default();
    }
    Gathered::default()
}

/// Reads about `bytes_max` bytes from the files of these partitions, in one job.
fn begin_reads<'a>(
    client: &Client,
    partitions: impl Iterator<Item = (&'a Reading, &'a Option<LedPartition>)>,
    bytes_max: usize,
) {
    let wanted = partitions.filter(|(reading, _)| reading.error == ErrorCode::NONE && reading.sent_to.is_none());
    let reads = wanted
        .filter_map(|(reading, led)| led.as_ref()?.plan_read(reading.next, reading.bytes_max.min(READ_BYTES_MAX)));
    client.read_ahead.begin(reads, bytes_max);
}

/// Reads until there are `min_bytes`, a partition has an error or is elsewhere, nothing more fits, or the time is over.
/// No read waits for the archive: all partitions wait together, for commits and for blocks alike.
async fn gather(
    client: &Client,
    request: &Request,
    names: &[String],
    (readings, leaders): (&mut [Reading], &[Option<LedPartition>]),
) -> Gathered {
    let end = Instant::now() + Duration::from_millis(request.max_wait_ms.clamp(0, WAIT_MS_MAX).unsigned_abs().into());
    let quota = client.caller.quota(Limit::Fetch).map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
    let room = size(request.max_bytes).min(quota.unwrap_or(usize::MAX)).clamp(1, RESPONSE_BYTES_MAX);
    let mut gathered = Gathered { room, quota, ..Gathered::default() };
    begin_reads(client, readings.iter().zip(leaders), room);
    loop {
        // Made before the partitions are looked at, so that no commit in between is missed.
        let changes = Vec::from_iter(leaders.iter().flatten().map(|led| Box::pin(led.changed())));
        let mut has_moved = false;
        for (reading, led) in readings.iter_mut().zip(leaders) {
            // The client may have lost its right while it waited.
            let may_read =
                || names.get(reading.topic).is_some_and(|name| client.caller.may(Need::on(Action::Subscribe, name)));
            if let (Some(led), ErrorCode::NONE, None) = (led, reading.error, reading.sent_to) {
                let is_allowed = led.readable_end() <= reading.next || reading.is_view || may_read();
                let before = reading.next;
                let read = if is_allowed {
                    reading.read(client, led, &mut gathered).await
                } else {
                    Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED)
                };
                reading.error = ErrorCode::of(&read);
                if reading.next > before {
                    led.pass_blocks(reading.next, client.number);
                    has_moved = true;
                }
            }
        }
        let is_full = gathered.room == 0 || readings.iter().all(|reading| reading.room == 0);
        let must_act = readings.iter().any(|reading| reading.error != ErrorCode::NONE || reading.sent_to.is_some());
        // kafka-go goes back to the start of the partition if it gets no record but a gap before its time is over.
        let has_only_gaps = gathered.bytes == 0 && readings.iter().any(|reading| reading.gap.is_some());
        let end = if has_only_gaps { end + GAP_DELAY } else { end };
        let is_enough = gathered.bytes >= size(request.min_bytes) && !has_only_gaps;
        if is_enough || is_full || must_act || Instant::now() >= end {
            return gathered;
        }
        if has_moved {
            // Reads from memory do not yield.
            tokio::task::consume_budget().await;
            continue;
        }
        let cold = readings.iter().zip(leaders).filter(|(reading, _)| reading.waits_for_archive);
        let cold = cold.filter_map(|(reading, led)| Some((reading.next, led.as_ref()?)));
        let mut blocks = FuturesUnordered::from_iter(cold.map(|(next, led)| led.wait_for_block(next, client.number)));
        let news = async move {
            tokio::select! {
                _ = select_all(changes) => {}
                Some(()) = blocks.next() => {}
            }
        };
        let waited = client.context.stopping.run_until_cancelled(timeout_at(end, news)).await;
        match waited {
            Some(Ok(())) => {}
            Some(Err(_)) => return gathered,
            None => {
                readings.iter_mut().for_each(|reading| reading.gap = None);
                return gathered;
            }
        }
    }
}

/// librdkafka takes an answer with nothing but an empty batch for a message that does not fit, and reports an error
/// after ten. A mirror has such a batch for each transaction. A marker leads over the same offsets without that.
fn marker_at_end_of(gap: &KafkaBatch) -> KafkaBatch {
    let mut writer = KafkaWriter::default();
    writer.push_marker(true, 0);
    writer.finish(gap.end_offset() - 1, gap.leader_epoch, KafkaHead { is_control: true, ..KafkaHead::default() })
}

/// A batch that leads a consumer to `end`.
fn empty_batch_before(end: Offset) -> KafkaBatch {
    KafkaBatch::gap(kafka_offset(end) - 1, NO_EPOCH, 0)
}

fn size(bytes: i32) -> usize {
    bytes.try_into().unwrap_or_default()
}

impl Reading {
    fn new(topic: usize, partition: &FetchPartition, led: &Result<LedPartition, ErrorCode>) -> Self {
        // A negative offset lies beyond the end of every log.
        let next = Offset::new(partition.fetch_offset.cast_unsigned());
        let room = size(partition.partition_max_bytes).max(1);
        Self {
            index: partition.partition,
            topic,
            error: ErrorCode::of(led),
            next,
            bytes_max: room,
            room,
            batches: Vec::new(),
            gap: None,
            waits_for_archive: false,
            sent_to: None,
            is_view: false,
        }
    }

    /// Whether there is anything to read. A consumer that has followed a failover is not out of range.
    async fn has_more(&mut self, client: &Client, led: &LedPartition) -> Result<bool, ReadFailure> {
        let (stream, partition) = led.id();
        let status = led.status();
        // The source may have given it what this mirror is yet to copy. After a takeover, it is in the gap.
        if self.next > status.log_end
            && client.context.topic_ids.role(stream) == TopicRole::Mirror
            && client.fetches_ahead.may_come_from_source(client.broker(), led, self.next)
        {
            return if led.is_still_led() { Ok(false) } else { Err(SubscribeError::NotLeader.into()) };
        }
        // It has missed no message if retention has only removed the gap at which it waited.
        if self.next < status.log_start
            && past_gaps(&client.broker().kafka().gaps(stream, partition), self.next) >= status.log_start
        {
            self.next = status.log_start;
            self.gap = Some(empty_batch_before(self.next));
        }
        led.has_more(self.next).await
    }

    async fn read(&mut self, client: &Client, led: &LedPartition, gathered: &mut Gathered) -> Result<(), ErrorCode> {
        self.waits_for_archive = false;
        if !self.has_more(client, led).await.map_err(Failure::from)? || self.room == 0 || gathered.room == 0 {
            return Ok(());
        }
        let end = shown_end(client.broker(), led).unwrap_or(Offset::MAX);
        if self.next >= end {
            return Ok(());
        }
        let read = match led.take_read(&client.read_ahead, self.next).await {
            Some(read) => Ok(read),
            None => led.read(self.next, self.room.min(gathered.room).min(READ_BYTES_MAX), client.number).await,
        };
        let mut read = match read {
            Err(ReadFailure::Closed(SubscribeError::Paused)) => return Ok(()),
            // The client gets the batches before the damage, and the error with its next request.
            Err(_) if !self.batches.is_empty() => Default::default(),
            read => read.map_err(Failure::from)?,
        };
        if read.is_on_its_way {
            self.waits_for_archive = true;
            return Ok(());
        }
        let (stored, bytes_before) = (std::mem::take(&mut read.batches), gathered.bytes);
        for batch in stored {
            if self.room == 0 {
                break;
            }
            for batch in batch.to_kafka().map_err(|_| ErrorCode::CORRUPT_MESSAGE)? {
                let batch = match self.is_view {
                    true => client.translated_offsets(&batch).map_err(|_| ErrorCode::CORRUPT_MESSAGE)?,
                    false => batch,
                };
                if batch.end_offset() <= kafka_offset(end) {
                    self.add(batch, gathered);
                } else if self.room > 0 {
                    // One empty batch may cover the hidden gap and offsets before it.
                    self.add(empty_batch_before(end), gathered);
                }
            }
        }
        if gathered.bytes > bytes_before {
            if !read.had_room() {
                gathered.room = 0;
            }
            gathered.reads.push(read);
        }
        Ok(())
    }

    /// The first batch of a response is added whatever its size. Otherwise it would stop the consumer for ever.
    fn add(&mut self, batch: KafkaBatch, gathered: &mut Gathered) {
        let (bytes, end) = (batch.wire_bytes(), Offset::new(batch.end_offset().cast_unsigned()));
        if end <= self.next {
            return;
        }
        if batch.head().record_count == 0 {
            (self.next, self.gap) = (end, Some(batch));
            return;
        }
        if gathered.bytes > 0 && bytes > self.room.min(gathered.room) {
            self.room = 0;
            // Otherwise each further partition would be read from its file, most of them in vain.
            if bytes > gathered.room && gathered.bytes >= NEARLY_FULL_FACTOR * gathered.room {
                gathered.room = 0;
            }
            return;
        }
        (self.next, self.room) = (end, self.room.saturating_sub(bytes));
        (gathered.bytes, gathered.room) = (gathered.bytes + bytes, gathered.room.saturating_sub(bytes));
        if let Some(quota) = gathered.quota {
            gathered.plain_bytes += batch.unpacked_bytes(BATCH_BYTES_MAX as usize).max(bytes);
            // The limit of a response also bounds the decompression under a large quota.
            gathered.room = gathered.room.min(quota.min(RESPONSE_BYTES_MAX).saturating_sub(gathered.plain_bytes));
        }
        self.batches.push(batch);
        self.gap = None;
    }

    fn into_data(mut self, client: &Client, led: Option<&LedPartition>, version: i16) -> PartitionData {
        let is_marked = self.batches.is_empty() && version >= MARKED_GAPS_VERSION;
        self.batches.extend(self.gap.take().map(|gap| if is_marked { marker_at_end_of(&gap) } else { gap }));
        // Reported only now: an error that ended the wait would make the client ask without a pause.
        if let Some(outage) =
            led.filter(|_| self.waits_for_archive && self.batches.is_empty()).and_then(LedPartition::archive_outage)
        {
            self.error = Failure::from(ReadFailure::Archive(outage)).into();
        }
        let is_unreadable =
            version < ZSTD_VERSION && self.batches.iter().any(|batch| batch.head().codec == Codec::Zstd);
        let error_code = if is_unreadable { ErrorCode::UNSUPPORTED_COMPRESSION_TYPE } else { self.error };
        let data = PartitionData {
            partition_index: self.index,
            error_code,
            high_watermark: -1,
            preferred_read_replica: self.sent_to.unwrap_or(-1),
            ..PartitionData::default()
        };
        let Some(led) = led.filter(|_| error_code == ErrorCode::NONE) else { return data };
        let status = led.status();
        // A consumer in a hidden gap is at the end too. Its own figure of lag must not be negative.
        let end = shown_end(client.broker(), led).map_or(Offset::MAX, |end| end.max(self.next));
        let mut batches = self.batches;
        if !batches.is_empty()
            && let Some(epoch) = client.fixed_epoch_of(led.id().0)
        {
            for batch in &mut batches {
                batch.leader_epoch = epoch;
            }
        }
        let heads = batches.iter().map(KafkaBatch::head).filter(|head| !head.is_control);
        let messages = heads.map(|head| u64::from(head.record_count)).sum();
        led.count_delivered(messages, batches.iter().map(|batch| batch.wire_bytes() as u64).sum());
        PartitionData {
            high_watermark: kafka_offset(status.high_watermark.min(end)),
            last_stable_offset: kafka_offset(status.decided.decided_end.min(end)),
            // The server has left their batches out.
            aborted_transactions: (led.isolation == Isolation::ReadCommitted).then(Vec::new),
            log_start_offset: kafka_offset(status.log_start),
            records: Records::Batches(batches),
            ..data
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_that_is_named_twice_is_read_once_at_its_last_offset() {
        let topic = |name: &str, partitions: &[(i32, i64)]| {
            let partition =
                |&(partition, fetch_offset): &_| FetchPartition { partition, fetch_offset, ..Default::default() };
            FetchTopic {
                topic: name.to_owned(),
                partitions: partitions.iter().map(partition).collect(),
                ..Default::default()
            }
        };
        let mut topics = vec![
            topic("a", &[(0, 1), (1, 2), (0, 3)]),
            topic("b", &[(0, 4)]),
            topic("a", &[(1, 5)]),
            topic("a", &[(2, 6)]),
        ];
        merge_repeated(&mut topics);
        assert_eq!(topics, [topic("a", &[(0, 3), (1, 5)]), topic("b", &[(0, 4)]), topic("a", &[(2, 6)])]);
    }

    #[test]
    fn a_batch_that_does_not_fit_ends_only_a_response_that_is_nearly_full() {
        let room_left_with = |bytes| {
            let partition = FetchPartition { partition_max_bytes: 1000, ..Default::default() };
            let mut gathered = Gathered { bytes, room: 50, ..Gathered::default() };
            let mut writer = KafkaWriter::default();
            writer.push((0, 0), (None, Some(b"value".as_slice())), std::iter::empty());
            Reading::new(0, &partition, &Err(ErrorCode::NONE))
                .add(writer.finish(0, 0, KafkaHead::default()), &mut gathered);
            gathered.room
        };
        assert_eq!([100, 10_000].map(room_left_with), [50, 0]);
    }

    #[test]
    fn only_the_last_batch_of_a_partition_may_be_empty() {
        let partition = FetchPartition { partition_max_bytes: 1000, ..Default::default() };
        let mut reading = Reading::new(0, &partition, &Err(ErrorCode::NONE));
        let mut gathered = Gathered { room: 1000, ..Gathered::default() };
        for offset in 0..9 {
            let mut writer = KafkaWriter::default();
            if offset == 2 || offset == 5 {
                writer.push((0, 0), (None, Some(b"value".as_slice())), std::iter::empty());
            }
            reading.add(writer.finish(offset, 0, KafkaHead::default()), &mut gathered);
        }
        assert_eq!(Vec::from_iter(reading.batches.iter().chain(&reading.gap).map(|it| it.base_offset)), [2, 5, 8]);
    }
}
