//! Reads a copy of a partition from the server that keeps it. Of each message it keeps only what is needed for
//! comparisons.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_client::ReceivedMessage;
use liftbridge_commitlog::kafka::KafkaRecord;
use tonic::{Code, Status};

use super::Failure;
use super::checker::Copy;
use super::message_id::MessageId;
use super::nodes::Nodes;
use super::view::{client, view};
use crate::api::{subscribe, wire};

/// How long a server may take from one message to the next.
const MESSAGE_MAX: Duration = Duration::from_secs(20);
/// The text with which a server ends a subscription at its stop position.
const REACHED: &str = "Stop offset reached";
/// The text with which a server refuses to read an empty partition.
const EMPTY: &str = "Stream is empty";

/// The header in which readers of the API get the time of Kafka's producer.
const KAFKA_TIME: &str = "Kafka-Timestamp";
/// The headers that only readers of the API get.
const API_HEADERS: [&str; 3] = [KAFKA_TIME, "subject", "reply"];
const NANOS_PER_MILLI: i64 = 1_000_000;

/// A message that was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) offset: u64,
    /// The id of the message; `None` if no publisher wrote it like this.
    pub(super) id: Option<MessageId>,
    /// A hash of everything that a consumer sees of the message.
    pub(super) digest: u64,
    /// A hash of everything that Kafka's consumers see of it.
    pub(super) kafka_digest: u64,
}

/// The time of a message, and that of its batch, in nanoseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Times {
    own: i64,
    /// Kafka's consumers see this one. It can be in an earlier millisecond.
    of_batch: i64,
}

impl Times {
    /// Those of the next message. Within a batch, each message is a nanosecond later than the one before.
    fn next(self, own: i64) -> Self {
        Self { own, of_batch: if own == self.own + 1 { self.of_batch } else { own } }
    }
}

impl Record {
    fn new<'a>(
        offset: u64,
        id: Option<MessageId>,
        times: Times,
        key: &[u8],
        value: &[u8],
        headers: impl Iterator<Item = (&'a String, &'a Bytes)>,
    ) -> Self {
        let headers: BTreeMap<&String, &Bytes> = headers.collect();
        let producers_time = headers.iter().find(|(name, _)| **name == KAFKA_TIME);
        let producers_time = producers_time.and_then(|(_, text)| std::str::from_utf8(text).ok()?.parse().ok());
        let shared = headers.iter().filter(|(name, _)| !API_HEADERS.contains(&name.as_str()));
        let shared: BTreeMap<&[u8], &[u8]> = shared.map(|(name, value)| (name.as_bytes(), &value[..])).collect();
        let kafka_digest =
            digest((offset, producers_time.unwrap_or(times.of_batch / NANOS_PER_MILLI), key, value, shared));
        Self { offset, id, digest: digest((offset, times.own, key, value, headers)), kafka_digest }
    }

    /// A record of a Kafka batch that begins at `base_offset`.
    pub(super) fn of_kafka(base_offset: i64, record: &KafkaRecord<'_>) -> Self {
        let offset = (base_offset + i64::from(record.offset_delta)).cast_unsigned();
        let (key, value) = (record.key.unwrap_or_default(), record.value.unwrap_or_default());
        let headers: BTreeMap<&[u8], &[u8]> =
            record.headers().map(|(name, value)| (name, value.unwrap_or_default())).collect();
        let digest = digest((offset, record.time, key, value, headers));
        Self { offset, id: MessageId::of(key, value), digest, kafka_digest: digest }
    }
}

fn digest(parts: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    parts.hash(&mut hasher);
    hasher.finish()
}

impl From<&ReceivedMessage> for Record {
    fn from(message: &ReceivedMessage) -> Self {
        let key = message.key.as_deref().unwrap_or_default();
        let times = Times::default().next(message.time.as_nanos());
        let id = MessageId::of(key, &message.value);
        Self::new(message.offset.get(), id, times, key, &message.value, message.headers.iter())
    }
}

impl Record {
    /// A message of the API. `id` is the id that was found for it.
    fn of_wire(message: &wire::Message, id: Option<MessageId>, times: Times) -> Self {
        // A negative offset is an error of the server. The checker finds it, because no message was acknowledged at
        // this offset.
        let offset = u64::try_from(message.offset).unwrap_or(u64::MAX);
        Self::new(offset, id, times, &message.key, &message.value, message.headers.iter())
    }
}

/// Finds the id of a message from its contents.
pub(super) type Identify<'a> = dyn Fn(&wire::Message) -> Option<MessageId> + Sync + 'a;

/// Reads all replicas of a stream, by partition.
pub(super) async fn read_copies(
    nodes: &Nodes,
    stream: &str,
    identify: &Identify<'_>,
) -> Result<Vec<Vec<Copy>>, Failure> {
    let mut copies = Vec::new();
    for node in &nodes.all {
        let view = view(node.addresses.api, stream).await.ok_or_else(|| Failure::new(&node.id, "no answer"))?;
        copies.resize(view.len().max(copies.len()), Vec::new());
        for partition in (0..view.len()).filter(|&partition| view[partition].replicas.contains(&node.id)) {
            let records = read_back(node.addresses.api, stream, partition, identify).await?;
            copies[partition].push(Copy { node: node.id.clone(), records });
        }
    }
    Ok(copies)
}

/// Reads all committed records of a partition from the server at `address`.
pub(super) async fn read_back(
    address: SocketAddr,
    stream: &str,
    partition: usize,
    identify: &Identify<'_>,
) -> Result<Vec<Record>, Failure> {
    let number = i32::try_from(partition).expect("there are few partitions");
    let request = wire::SubscribeRequest { read_isr_replica: true, ..subscribe(stream, number) };
    match read(address, request, identify).await {
        Ok(records) => Ok(records),
        Err(status) if status.message() == EMPTY => Ok(Vec::new()),
        Err(status) => Err(Failure::new(format!("partition {partition} cannot be read from {address}"), status)),
    }
}

async fn read(
    address: SocketAddr,
    request: wire::SubscribeRequest,
    identify: &Identify<'_>,
) -> Result<Vec<Record>, Status> {
    let in_time = || Status::deadline_exceeded("nothing came in time");
    let mut client = client(address);
    let answer = tokio::time::timeout(MESSAGE_MAX, client.subscribe(request)).await.map_err(|_| in_time())?;
    let mut messages = answer?.into_inner();
    let mut records = Vec::new();
    let (mut is_first, mut times) = (true, Times::default());
    loop {
        match tokio::time::timeout(MESSAGE_MAX, messages.message()).await.map_err(|_| in_time())? {
            // The first message is empty. It says that the subscription has begun.
            Ok(Some(_)) if is_first => is_first = false,
            Ok(Some(message)) => {
                times = times.next(message.timestamp);
                records.push(Record::of_wire(&message, identify(&message), times));
            }
            Ok(None) => return Ok(records),
            Err(end) if end.code() == Code::ResourceExhausted && end.message() == REACHED => return Ok(records),
            Err(end) => return Err(end),
        }
    }
}
