//! Reads a copy of a partition from the server that keeps it. Of each message it keeps only what is needed for
//! comparisons.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_client::ReceivedMessage;
use tonic::{Code, Status};

use super::Failure;
use super::message_id::MessageId;
use super::view::client;
use crate::api::{subscribe, wire};

/// How long a server may take from one message to the next.
const MESSAGE_MAX: Duration = Duration::from_secs(20);
/// The text with which a server ends a subscription at its stop position.
const REACHED: &str = "Stop offset reached";
/// The text with which a server refuses to read an empty partition.
const EMPTY: &str = "Stream is empty";

/// A message that was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) offset: u64,
    /// The id of the message; `None` if no publisher wrote it like this.
    pub(super) id: Option<MessageId>,
    /// A hash of everything that a consumer sees of the message.
    pub(super) digest: u64,
}

impl Record {
    fn new<'a>(
        offset: u64,
        id: Option<MessageId>,
        time: i64,
        key: &[u8],
        value: &[u8],
        headers: impl Iterator<Item = (&'a String, &'a Bytes)>,
    ) -> Self {
        let mut hasher = DefaultHasher::new();
        let headers: BTreeMap<&String, &Bytes> = headers.collect();
        (offset, time, key, value, headers).hash(&mut hasher);
        Self { offset, id, digest: hasher.finish() }
    }
}

impl From<&ReceivedMessage> for Record {
    fn from(message: &ReceivedMessage) -> Self {
        let key = message.key.as_deref().unwrap_or_default();
        let time = message.time.as_nanos();
        let id = MessageId::of(key, &message.value);
        Self::new(message.offset.get(), id, time, key, &message.value, message.headers.iter())
    }
}

impl Record {
    /// A message of the API. `id` is the id that was found for it.
    fn of_wire(message: &wire::Message, id: Option<MessageId>) -> Self {
        // A negative offset is an error of the server. The checker finds it, because no message was acknowledged at
        // this offset.
        let offset = u64::try_from(message.offset).unwrap_or(u64::MAX);
        Self::new(offset, id, message.timestamp, &message.key, &message.value, message.headers.iter())
    }
}

/// Finds the id of a message from its contents.
pub(super) type Identify<'a> = dyn Fn(&wire::Message) -> Option<MessageId> + Sync + 'a;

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
    let mut is_first = true;
    loop {
        match tokio::time::timeout(MESSAGE_MAX, messages.message()).await.map_err(|_| in_time())? {
            // The first message is empty. It says that the subscription has begun.
            Ok(Some(_)) if is_first => is_first = false,
            Ok(Some(message)) => records.push(Record::of_wire(&message, identify(&message))),
            Ok(None) => return Ok(records),
            Err(end) if end.code() == Code::ResourceExhausted && end.message() == REACHED => return Ok(records),
            Err(end) => return Err(end),
        }
    }
}
