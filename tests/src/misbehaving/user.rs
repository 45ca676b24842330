//! The well-behaved user. It publishes a message and reads it back, at every listener. It repeats no request, so each
//! refusal and each closed connection is a failure.

mod grpc;
mod http;
mod nats;
mod websocket;

use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::join_all;
use liftbridge_commitlog::kafka::KafkaBatch;
use tokio::time::timeout;

use super::Failure;
use super::kafka::{KafkaLink, fetch_from};
use super::listeners::Protocol;
use super::mqtt::MqttLink;
use super::site::{ORDERS, Site};
use grpc::GrpcLink;
pub use http::HttpLink;
use nats::NatsLink;
use websocket::WebSocketLink;

/// The size of a small message.
pub const SMALL_BYTES: usize = 256;
/// The size of a message that no listener counts as small.
pub const LARGER_BYTES: usize = 200_000;
/// A request that takes longer has failed. This is less than any deadline of the server, so a request fails if it has
/// to wait until the server drops a misbehaving client.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(8);

/// A user with one connection to each listener. A connection is made when it is first needed, and after a failure.
pub struct User<'a> {
    site: &'a Site,
    links: Vec<Option<Link>>,
    /// The connection for the registry and the checked stream.
    schemas_link: Option<HttpLink>,
    message_count: u64,
}

enum Link {
    Grpc(GrpcLink),
    Http(HttpLink),
    WebSocket(Box<WebSocketLink>),
    Kafka(KafkaLink),
    Nats(NatsLink),
    Mqtt(MqttLink),
}

impl<'a> User<'a> {
    /// A user without connections.
    pub fn new(site: &'a Site) -> Self {
        Self { site, links: Protocol::ALL.iter().map(|_| None).collect(), schemas_link: None, message_count: 0 }
    }

    /// Publishes and reads a message of this size at all listeners at the same time. Returns for each listener how long
    /// that took, or what failed.
    pub async fn visit(&mut self, bytes: usize) -> Vec<Result<Duration, String>> {
        self.message_count += 1;
        let (site, number) = (self.site, self.message_count);
        let visits = Protocol::ALL.iter().zip(&mut self.links).map(|(protocol, link)| async move {
            let mut value = format!("{protocol:?} {number} ");
            value += &"x".repeat(bytes - value.len());
            let connection = if link.is_some() { "an old" } else { "a new" };
            let what = format!("a publish and a read of {bytes} bytes on {connection} connection at {protocol:?}");
            let start = Instant::now();
            match timeout(REQUEST_TIME_MAX, exchange(site, *protocol, link, &value)).await {
                Ok(Ok(())) => Ok(start.elapsed()),
                Ok(Err(error)) => Err(format!("{what} failed: {error:?}")),
                Err(_) => Err(format!("{what} did not happen within {REQUEST_TIME_MAX:?}")),
            }
        });
        join_all(visits).await
    }

    /// Uses the registry, publishes a row to a checked stream, and reads it decoded. Returns what failed.
    pub async fn use_schemas(&mut self) -> Result<(), String> {
        self.message_count += 1;
        let requests = async {
            let mut link = match self.schemas_link.take() {
                Some(link) => link,
                None => HttpLink::open(&self.site.listeners, Protocol::Http1, self.site.login).await?,
            };
            link.exchange_invoice(self.message_count).await?;
            self.schemas_link = Some(link);
            Ok::<(), Failure>(())
        };
        let what = "the use of the registry and of a checked stream";
        match timeout(REQUEST_TIME_MAX, requests).await {
            Ok(outcome) => outcome.map_err(|error| format!("{what} failed: {error:?}")),
            Err(_) => Err(format!("{what} did not happen within {REQUEST_TIME_MAX:?}")),
        }
    }
}

/// Leaves the connection in `kept` only if all went well.
async fn exchange(site: &Site, protocol: Protocol, kept: &mut Option<Link>, value: &str) -> Result<(), Failure> {
    let mut link = match kept.take() {
        Some(link) => link,
        None => open(site, protocol).await?,
    };
    let read = match &mut link {
        Link::Grpc(link) => link.exchange(value).await?,
        Link::Http(link) => link.exchange(value).await?,
        Link::WebSocket(link) => link.exchange(value).await?,
        Link::Kafka(link) => exchange_by_kafka(link, value).await?,
        Link::Nats(link) => link.exchange(value).await?,
        Link::Mqtt(link) => link.exchange(value).await?,
    };
    if read != value {
        return Err(format!("another message came back: {:?}", read.slice(..read.len().min(40))).into());
    }
    *kept = Some(link);
    Ok(())
}

async fn open(site: &Site, protocol: Protocol) -> Result<Link, Failure> {
    let listeners = &site.listeners;
    let login = site.login;
    Ok(match protocol {
        Protocol::Grpc => Link::Grpc(GrpcLink::open(listeners, login).await?),
        Protocol::Http1 | Protocol::Http2 => Link::Http(HttpLink::open(listeners, protocol, login).await?),
        Protocol::WebSocket => Link::WebSocket(Box::new(WebSocketLink::open(listeners, login).await?)),
        Protocol::Kafka => Link::Kafka(KafkaLink::open(listeners, login).await?),
        Protocol::Nats => Link::Nats(NatsLink::open(listeners, login).await?),
        Protocol::Mqtt => Link::Mqtt(MqttLink::open(listeners, login).await?),
    })
}

async fn exchange_by_kafka(link: &mut KafkaLink, value: &str) -> Result<Bytes, Failure> {
    link.send(&KafkaLink::batch(ORDERS, value.as_bytes(), 1, -1)).await?;
    let offset = link.stored().await?;
    let answer = link.call(&fetch_from(ORDERS, 0, offset, 1)).await?;
    let partition = answer.responses.into_iter().flat_map(|topic| topic.partitions).next().ok_or("no partition")?;
    partition.error_code.check().map_err(|code| format!("`Fetch`: {code}"))?;
    let batch = KafkaBatch::take_from(&mut partition.records.into_bytes())?;
    // The batch has one record. After its value comes one byte, the number of its headers.
    let section = batch.section();
    let start = section.len().checked_sub(value.len() + 1).ok_or("the batch is too short")?;
    Ok(section.slice(start..start + value.len()))
}
