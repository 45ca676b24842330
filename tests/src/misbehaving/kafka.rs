//! A small client of Kafka's protocol.

use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use futures_util::FutureExt as _;
use liftbridge_commitlog::kafka::{KafkaHead, KafkaWriter};
use liftbridge_kafka_codec::messages::{fetch, offset_commit, produce, sasl_authenticate, sasl_handshake};
use liftbridge_kafka_codec::{Call, Frame, Records, RequestHeader, decode_response};
use liftbridge_types::Header;
use tokio::io::AsyncReadExt as _;

use super::Failure;
use super::listeners::{Listeners, Login, Protocol, Socket, send};

/// Later versions of `Fetch` and of `OffsetCommit` name topics by their ids.
const VERSION_MAX: i16 = 11;
const COMMIT_VERSION_MAX: i16 = 9;

/// A connection to Kafka's listener.
pub struct KafkaLink {
    pub(super) socket: Socket,
}

impl KafkaLink {
    /// Connects, and logs in by PLAIN.
    pub async fn open(listeners: &Listeners, login: Option<Login>) -> Result<Self, Failure> {
        Self::over(listeners.connect(Protocol::Kafka).await?, login).await
    }

    pub(super) async fn over(socket: Socket, login: Option<Login>) -> Result<Self, Failure> {
        let mut link = Self { socket };
        if let Some(Login { name, password }) = login {
            link.call(&sasl_handshake::Request { mechanism: "PLAIN".to_owned() }).await?;
            let auth_bytes = format!("\0{name}\0{password}").into();
            let answer = link.call(&sasl_authenticate::Request { auth_bytes }).await?;
            answer.error_code.check().map_err(|code| format!("the login: {code}: {:?}", answer.error_message))?;
        }
        Ok(link)
    }

    /// The frame of a request that stores `count` times this value in partition 0.
    pub fn batch(topic: &str, value: &[u8], count: u32, acks: i16) -> Bytes {
        Self::batch_with_headers(topic, value, &[], count, acks)
    }

    /// The same with these headers in each record.
    pub fn batch_with_headers(topic: &str, value: &[u8], headers: &[Header], count: u32, acks: i16) -> Bytes {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("it is after 1970").as_millis();
        let (mut writer, now) = (KafkaWriter::default(), i64::try_from(now).expect("a time fits"));
        for index in 0..count {
            writer.push((index, now), (None, Some(value)), headers.iter().map(|it| (&*it.name, Some(&*it.value))));
        }
        let batch = writer.finish(0, -1, KafkaHead { last_offset_delta: count - 1, ..KafkaHead::default() });
        let partition_data = vec![produce::PartitionProduceData { index: 0, records: Records::Batches(vec![batch]) }];
        let topic_data =
            vec![produce::TopicProduceData { name: topic.to_owned(), partition_data, ..Default::default() }];
        frame(&produce::Request { transactional_id: None, acks, timeout_ms: 30_000, topic_data })
    }

    /// Sends a frame, and does not wait for its response.
    pub async fn send(&mut self, frame: &[u8]) -> Result<(), Failure> {
        send(&mut self.socket, frame).await
    }

    /// Waits for the response to a [`KafkaLink::batch`], and returns its first offset.
    pub async fn stored(&mut self) -> Result<i64, Failure> {
        let answer = self.receive::<produce::Request>().await?;
        let partition = answer.responses.first().and_then(|it| it.partition_responses.first()).ok_or("no partition")?;
        partition.error_code.check().map_err(|code| format!("`Produce`: {code}: {:?}", partition.error_message))?;
        Ok(partition.base_offset)
    }

    /// Sends a request, and waits for its response.
    pub async fn call<C: Call>(&mut self, request: &C) -> Result<C::Response, Failure> {
        self.send(&frame(request)).await?;
        self.receive::<C>().await
    }

    async fn receive<C: Call>(&mut self) -> Result<C::Response, Failure> {
        let lost = |error| format!("no response to `{}`: {error}", C::API.name);
        let mut body = vec![0; self.socket.read_u32().await.map_err(lost)? as usize];
        self.socket.read_exact(&mut body).await.map_err(lost)?;
        Ok(decode_response::<C>(&header::<C>(), body.into())?)
    }
}

fn header<C: Call>() -> RequestHeader {
    let highest = if C::API.key == offset_commit::Request::API.key { COMMIT_VERSION_MAX } else { VERSION_MAX };
    let version = highest.min(*C::API.versions.end());
    RequestHeader { key: C::API.key, version, correlation_id: 1, client_id: String::new() }
}

/// A request as it is on the wire.
pub(super) fn frame<C: Call>(request: &C) -> Bytes {
    let mut bytes = Vec::new();
    let written = Frame::write_all(&[header::<C>().request(request)], &mut bytes).now_or_never();
    written.expect("memory does not wait").expect("a request fits into a frame");
    bytes.into()
}

/// A request for as much as the server gives from this offset on. It names the partition `count` times.
pub(super) fn fetch_from(topic: &str, partition: i32, fetch_offset: i64, count: usize) -> fetch::Request {
    let named = fetch::FetchPartition { partition, fetch_offset, partition_max_bytes: i32::MAX, ..Default::default() };
    let topic = fetch::FetchTopic { topic: topic.to_owned(), partitions: vec![named; count], ..Default::default() };
    fetch::Request { max_wait_ms: 60_000, min_bytes: 1, topics: vec![topic], ..Default::default() }
}
