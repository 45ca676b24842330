//! The metrics of the listener. Messages and bytes are counted by their partitions, as for every other listener.

use liftbridge_auth::Owner;
use liftbridge_kafka_codec::APIS;
use liftbridge_listener_core::LogThrottle;
use metrics::{Counter, Gauge, counter, describe_counter, describe_gauge, gauge};
use tracing::warn;

const CONNECTIONS: &str = "liftbridge_kafka_connections";
const REQUESTS: &str = "liftbridge_kafka_requests_total";
const CLOSED: &str = "liftbridge_kafka_connections_closed_total";
const UNCHECKED: &str = "liftbridge_kafka_unchecked_batches_total";
/// A client that is refused connects again at once, so not every time is logged.
const LOG_PAUSE_SECONDS: u64 = 1;

#[derive(Debug)]
pub(crate) struct Metrics {
    pub(crate) connections: Gauge,
    /// In the order of [`APIS`].
    requests: Vec<Counter>,
    log_throttle: LogThrottle<LOG_PAUSE_SECONDS>,
}

impl Metrics {
    pub(crate) fn new() -> Self {
        describe_gauge!(CONNECTIONS, "Connections of Kafka's clients.");
        describe_counter!(REQUESTS, "Requests of Kafka's clients, by their name in Kafka.");
        describe_counter!(CLOSED, "Connections of Kafka's clients that the server has closed, by reason.");
        describe_counter!(UNCHECKED, "Batches that were refused because their request had decompressed too much.");
        let requests = APIS.iter().map(|api| counter!(REQUESTS, "api" => api.name)).collect();
        Self { connections: gauge!(CONNECTIONS), requests, log_throttle: LogThrottle::default() }
    }

    /// Counts a request of the kind at this position of [`APIS`].
    pub(crate) fn count_request(&self, position: usize) {
        self.requests.get(position).inspect(|counter| counter.increment(1));
    }

    /// Counts a connection that the server closes. Returns whether to log it.
    pub(crate) fn count_closed(&self, reason: &'static str) -> bool {
        counter!(CLOSED, "reason" => reason).increment(1);
        self.log_throttle.is_due()
    }

    /// Counts a batch that is refused because its request has reached this limit of decompression.
    pub(crate) fn count_unchecked(&self, owner: &Owner, limit: &str) {
        counter!(UNCHECKED).increment(1);
        if self.log_throttle.is_due() {
            warn!(%owner, "batches of a Kafka request are refused: one request decompresses at most {limit}");
        }
    }
}
