//! What the requests of the HTTP API share, and who sends each of them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use axum::http::request::Parts;
use liftbridge_auth::{Action, Authorized, Identity};
use liftbridge_broker::{Broker, StreamOutline};
use percent_encoding::percent_decode_str;
use tokio::sync::{Semaphore, SetOnce};

use super::body_room::BodyRoom;
use super::browsers::{Browsers, Origin};
use super::refusal::Refusal;
use crate::gate::{Gate, Governed};
use crate::lifetime::Lifetime;

/// How long a request waits for a broker that is starting, which usually takes milliseconds.
const STARTING_PATIENCE: Duration = Duration::from_secs(1);
/// How many readers may hold a whole read of the log, which has about 256 KiB. The others hold a few messages.
const WHOLE_READS_MAX: usize = 128;
/// Streams with the same hash share a counter of their turns.
const TURN_COUNTERS: usize = 251;

/// The settings of the HTTP API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpApiConfig {
    /// The web pages that may use it.
    pub origins: Vec<Origin>,
    /// The most bytes of request bodies that are held to be checked. At least 32 MiB.
    pub body_bytes_max: usize,
}

/// The broker, and the gate in front of it.
#[derive(Clone, Debug)]
pub(crate) struct Backend {
    pub(crate) broker: Broker,
    pub(crate) gate: Gate,
}

/// The state of the HTTP API.
#[derive(Debug)]
pub(crate) struct Api {
    backend: Arc<SetOnce<Backend>>,
    pub(super) lifetime: Lifetime,
    pub(super) browsers: Browsers,
    pub(super) message_bytes_max: usize,
    pub(super) body_room: BodyRoom,
    pub(super) whole_reads: Arc<Semaphore>,
    turns: [AtomicU32; TURN_COUNTERS],
}

impl Api {
    pub(crate) fn new(
        config: HttpApiConfig,
        message_bytes_max: usize,
        is_on_loopback: bool,
        backend: Arc<SetOnce<Backend>>,
        lifetime: Lifetime,
    ) -> Self {
        Self {
            backend,
            lifetime,
            message_bytes_max,
            body_room: BodyRoom::new(config.body_bytes_max),
            browsers: Browsers::new(config.origins, is_on_loopback),
            whole_reads: Arc::new(Semaphore::new(WHOLE_READS_MAX)),
            turns: std::array::from_fn(|_| AtomicU32::new(0)),
        }
    }

    /// The broker for a client with this identity.
    pub(super) async fn caller(&self, identity: Identity) -> Result<Caller, Refusal> {
        if self.lifetime.stopping.is_cancelled() {
            return Err(Refusal::stopping());
        }
        let started = tokio::time::timeout(STARTING_PATIENCE, self.backend.wait()).await;
        let Backend { broker, gate } = started.map_err(|_| Refusal::unavailable("the server is starting"))?.clone();
        Ok(Caller { broker, gate, identity })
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
    gate: Gate,
    identity: Identity,
}

impl Caller {
    pub(super) fn admit<T: Governed>(&self, request: T) -> Result<Authorized<T>, Refusal> {
        Ok(self.gate.admit(&self.identity, request)?)
    }

    /// Refuses to go on with a stream that was deleted. A new one of its name may have other partitions.
    pub(super) fn check_exists(&self, stream: &StreamOutline) -> Result<(), Refusal> {
        if self.broker.has_stream(stream) { Ok(()) } else { Err(Refusal::deleted()) }
    }

    /// The outline of a stream on which the client wants to do `action`.
    pub(super) async fn outline(&self, action: Action, name: &str) -> Result<StreamOutline, Refusal> {
        let question = self.gate.admit_question(&self.identity, action, name)?;
        self.broker.outline(&question, name).await.map_err(|error| Refusal::of_stream(name, &error))
    }
}

/// The identity that the request's connection has established.
pub(super) fn identity_of(request: &Parts) -> Identity {
    request.extensions.get::<Identity>().cloned().unwrap_or_default()
}

/// The name in a path that begins with `/v1/streams/{stream}`.
pub(super) fn stream_of(request: &Parts) -> String {
    percent_decode_str(request.uri.path().split('/').nth(3).unwrap_or_default()).decode_utf8_lossy().into_owned()
}
