//! What the requests of the HTTP API share, and who sends each of them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use axum::http::request::Parts;
use liftbridge_auth::{Action, Limit};
use liftbridge_broker::{Broker, StreamOutline};
use liftbridge_gate::Need;
use liftbridge_listener::Lifetime;
use liftbridge_pool::{Pool, Purpose};
use percent_encoding::percent_decode_str;
use tokio::sync::SetOnce;

use super::browsers::{Browsers, Origin};
use super::iceberg::TableFiles;
use super::login::Requester;
use super::outage::Outages;
use super::refusal::Refusal;

/// How long a request waits for a broker that is starting, which usually takes milliseconds.
const STARTING_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a quota may delay a request. After that it gets a 503, which senders repeat.
pub(super) const DELAY_MAX: Duration = Duration::from_secs(1);
/// How many readers may hold a whole read of the log, which has about 256 KiB. The others hold a few messages.
const WHOLE_READS_MAX: usize = 128;
const WHOLE_READS: Purpose = Purpose { label: "http_reads", refusal: "too many readers hold a whole read" };
/// Streams with the same hash share a counter of their turns.
const TURN_COUNTERS: usize = 251;

const BODIES: Purpose =
    Purpose { label: "http_bodies", refusal: "the bodies of other requests fill `limits.http.bytes`" };

/// The settings of the HTTP API.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HttpApiConfig {
    /// The web pages that may use it.
    pub origins: Vec<Origin>,
    /// The name at which clients are told to reach this server, if it is set.
    pub host: Option<String>,
    /// The most bytes of request bodies that are held to be checked. At least 32 MiB.
    pub body_bytes_max: usize,
}

/// The state of the HTTP API.
#[derive(Debug)]
pub(crate) struct Api {
    backend: Arc<SetOnce<Broker>>,
    pub(super) outages: Outages,
    pub(super) lifetime: Lifetime,
    pub(super) browsers: Browsers,
    pub(super) is_on_loopback: bool,
    pub(super) message_bytes_max: usize,
    pub(super) bodies: Pool,
    pub(super) whole_reads: Pool,
    pub(super) table_files: TableFiles,
    turns: [AtomicU32; TURN_COUNTERS],
}

impl Api {
    pub(crate) fn new(
        config: HttpApiConfig,
        message_bytes_max: usize,
        is_on_loopback: bool,
        backend: Arc<SetOnce<Broker>>,
        lifetime: Lifetime,
    ) -> Self {
        Self {
            outages: Outages::of(&backend),
            backend,
            lifetime,
            is_on_loopback,
            message_bytes_max,
            bodies: Pool::of_bytes(BODIES, config.body_bytes_max),
            browsers: Browsers::new(config.origins, config.host, is_on_loopback),
            whole_reads: Pool::of_places(WHOLE_READS, WHOLE_READS_MAX),
            table_files: TableFiles::default(),
            turns: std::array::from_fn(|_| AtomicU32::new(0)),
        }
    }

    /// The broker, once it takes requests.
    pub(super) async fn started(&self) -> Result<&Broker, Refusal> {
        if self.lifetime.stopping.is_cancelled() {
            return Err(Refusal::stopping());
        }
        let started = tokio::time::timeout(STARTING_TIMEOUT, self.backend.wait()).await;
        started.map_err(|_| Refusal::unavailable("the server is starting"))
    }

    /// The broker for the client of a request, after its login.
    pub(super) async fn caller(&self, requester: &Requester) -> Result<Caller, Refusal> {
        let caller = Caller { broker: self.started().await?.clone(), gate: requester.log_in().await? };
        caller.gate.wait_for_turn(Limit::Requests, 1, Some(DELAY_MAX)).await?;
        Ok(caller)
    }

    /// The partition whose turn it is to get messages without a key. Read-only partitions have no turn.
    pub(super) fn next_partition(&self, stream: &StreamOutline) -> u32 {
        let counter = &self.turns[crc32fast::hash(stream.name.as_str().as_bytes()) as usize % TURN_COUNTERS];
        let writable = || (0..stream.partition_count).filter(|partition| !stream.is_readonly(*partition));
        let count = (stream.partition_count as usize - stream.readonly_partitions.len()).max(1);
        writable().nth(counter.fetch_add(1, Ordering::Relaxed) as usize % count).unwrap_or_default()
    }
}

/// The broker as one client may use it.
#[derive(Clone, Debug)]
pub(super) struct Caller {
    pub(super) broker: Broker,
    pub(super) gate: liftbridge_gate::Caller,
}

impl Caller {
    /// Waits until the client has no debt of this rate.
    pub(super) async fn wait_for_turn(&self, limit: Limit) -> Result<(), Refusal> {
        Ok(self.gate.wait_for_turn(limit, 0, Some(DELAY_MAX)).await.map(drop)?)
    }

    /// Refuses to go on with a stream that was deleted. A new one of its name may have other partitions.
    pub(super) fn check_exists(&self, stream: &StreamOutline) -> Result<(), Refusal> {
        if self.broker.reading().has_stream(stream) { Ok(()) } else { Err(Refusal::deleted()) }
    }

    /// The outline of a stream on which the client wants to do `action`.
    pub(super) async fn outline(&self, action: Action, name: &str) -> Result<StreamOutline, Refusal> {
        let question = self.gate.ask(Need::on(action, name))?;
        self.broker.reading().outline(&question, name).await.map_err(|error| Refusal::of_stream(name, &error))
    }
}

/// The name in a path that begins with `/v1/streams/{stream}` or `/v1/queues/{queue}`.
pub(super) fn name_in(request: &Parts) -> String {
    percent_decode_str(request.uri.path().split('/').nth(3).unwrap_or_default()).decode_utf8_lossy().into_owned()
}
