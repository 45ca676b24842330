//! The names, meanings and labels of all metrics of this crate.

use std::time::Duration;

use metrics::{Histogram, Unit, describe_counter, describe_gauge, describe_histogram, gauge, histogram};
use tonic::Code;

/// The time from a request to its answer. For a subscription, the time until it has started. For `PublishAsync`, the
/// time from each message to its outcome; for `Append`, from each batch. Labels: `rpc` is the name of the call. `code`
/// is the name of the gRPC status code; for a message of `PublishAsync` it is the code that `Publish` would have
/// returned.
pub(crate) const REQUEST_LATENCY_SECONDS: &str = "liftbridge_request_latency_seconds";
/// The same in milliseconds.
pub(crate) const REQUEST_LATENCY_MS: &str = "liftbridge_request_latency_ms";
/// Connections that are open. Label: `listener`, `grpc`, `http` or `peer`.
pub(crate) const CONNECTIONS: &str = "liftbridge_connections";
/// Connections that were turned away. Labels: `listener`; `reason`, `limit`, `handshake_failed` or `handshake_timeout`.
pub(crate) const CONNECTIONS_REFUSED: &str = "liftbridge_connections_refused_total";
/// Open `PublishAsync` and `Append` calls.
pub(crate) const PUBLISH_STREAMS: &str = "liftbridge_publish_streams";

/// Rows of HTTP requests. Labels: `format`; `outcome`, which is `published`, `bad`, or `failed` for a good row that was
/// not acknowledged.
pub(crate) const HTTP_ROWS: &str = "liftbridge_http_rows_total";
/// Bytes of the bodies of HTTP requests. Label: `stage`, `received` or `decompressed`.
pub(crate) const HTTP_BODY_BYTES: &str = "liftbridge_http_body_bytes_total";
pub(crate) const HTTP_EXPANDED: &str = "liftbridge_http_expansion_refused_total";
/// Open event streams and WebSockets. Label: `kind`, `events` or `websocket`.
pub(crate) const HTTP_READERS: &str = "liftbridge_http_readers";

/// Messages to other servers that were dropped. Label: `reason`, which is `down` when there is no connection and
/// `full` when too much is waiting already.
pub(crate) const PEER_MESSAGES_DROPPED: &str = "liftbridge_peer_messages_dropped_total";
/// Invalid messages from other servers.
pub(crate) const PEER_MESSAGES_MALFORMED: &str = "liftbridge_peer_messages_malformed_total";
/// Failed authentications between servers, on either side. The other server had a wrong secret, a certificate for
/// another name, or a certificate that no authority of the cluster has signed.
pub(crate) const PEER_GREETINGS_REFUSED: &str = "liftbridge_peer_greetings_refused_total";

/// The label `rpc` for messages of `PublishAsync`.
pub(crate) const PUBLISH_ASYNC: &str = "PublishAsync";

/// Registers a description of each metric.
pub(crate) fn describe() {
    describe_histogram!(REQUEST_LATENCY_SECONDS, Unit::Seconds, "Time from a request to its answer.");
    describe_histogram!(REQUEST_LATENCY_MS, Unit::Milliseconds, "Time from a request to its answer, in milliseconds.");
    describe_gauge!(CONNECTIONS, "Open connections, by listener.");
    describe_counter!(CONNECTIONS_REFUSED, "Connections turned away, by listener and reason.");
    describe_gauge!(PUBLISH_STREAMS, "Open PublishAsync and Append calls.");
    describe_counter!(HTTP_ROWS, "Rows of HTTP requests, by format and outcome.");
    describe_counter!(HTTP_EXPANDED, "HTTP bodies that were refused because they expand too far.");
    describe_counter!(HTTP_BODY_BYTES, Unit::Bytes, "Bytes of HTTP request bodies, before and after decompression.");
    describe_gauge!(HTTP_READERS, "Open event streams and WebSockets.");
    describe_counter!(PEER_MESSAGES_DROPPED, "Messages to other servers that were dropped, by reason.");
    describe_counter!(PEER_MESSAGES_MALFORMED, "Messages of other servers that make no sense.");
    describe_counter!(PEER_GREETINGS_REFUSED, "Other servers that were not believed.");
}

/// Records the duration of a request.
pub(crate) fn request_finished(rpc: &'static str, code: Code, took: Duration) {
    let code = code_name(code);
    histogram!(REQUEST_LATENCY_SECONDS, "rpc" => rpc, "code" => code).record(took.as_secs_f64());
    histogram!(REQUEST_LATENCY_MS, "rpc" => rpc, "code" => code).record(took.as_secs_f64() * 1000.0);
}

/// Records how long it took to store the messages, or batches, of one call. Messages arrive and are answered in
/// bursts, so many messages in a row have the same duration. These are recorded together.
#[derive(Debug)]
pub(crate) struct StoredLatency {
    seconds: Histogram,
    milliseconds: Histogram,
    /// The duration of the last messages, and how many of them are not recorded yet.
    took: Duration,
    count: usize,
}

impl StoredLatency {
    /// Starts without any message. `rpc` is the name of the call.
    pub(crate) fn of(rpc: &'static str) -> Self {
        let code = code_name(Code::Ok);
        Self {
            seconds: histogram!(REQUEST_LATENCY_SECONDS, "rpc" => rpc, "code" => code),
            milliseconds: histogram!(REQUEST_LATENCY_MS, "rpc" => rpc, "code" => code),
            took: Duration::ZERO,
            count: 0,
        }
    }

    /// Adds a stored message.
    pub(crate) fn add(&mut self, took: Duration) {
        if took != self.took {
            self.record();
            self.took = took;
        }
        self.count += 1;
    }

    /// Records the added messages.
    pub(crate) fn record(&mut self) {
        if self.count > 0 {
            self.seconds.record_many(self.took.as_secs_f64(), self.count);
            self.milliseconds.record_many(self.took.as_secs_f64() * 1000.0, self.count);
            self.count = 0;
        }
    }
}

impl Drop for StoredLatency {
    fn drop(&mut self) {
        self.record();
    }
}

/// Increases a gauge by one until it is dropped.
#[derive(Debug)]
pub(crate) struct Counted(metrics::Gauge);

impl Counted {
    /// Counts an open connection of this listener.
    pub(crate) fn connection(listener: &'static str) -> Self {
        Self::new(gauge!(CONNECTIONS, "listener" => listener))
    }

    /// Counts an open `PublishAsync` or `Append` call.
    pub(crate) fn publish_stream() -> Self {
        Self::new(gauge!(PUBLISH_STREAMS))
    }

    /// Counts an open event stream or WebSocket.
    pub(crate) fn http_reader(kind: &'static str) -> Self {
        Self::new(gauge!(HTTP_READERS, "kind" => kind))
    }

    fn new(gauge: metrics::Gauge) -> Self {
        gauge.increment(1.0);
        Self(gauge)
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.decrement(1.0);
    }
}

/// The name of a status code, in lower case.
pub(crate) fn code_name(code: Code) -> &'static str {
    match code {
        Code::Ok => "ok",
        Code::Cancelled => "cancelled",
        Code::Unknown => "unknown",
        Code::InvalidArgument => "invalid_argument",
        Code::DeadlineExceeded => "deadline_exceeded",
        Code::NotFound => "not_found",
        Code::AlreadyExists => "already_exists",
        Code::PermissionDenied => "permission_denied",
        Code::ResourceExhausted => "resource_exhausted",
        Code::FailedPrecondition => "failed_precondition",
        Code::Aborted => "aborted",
        Code::OutOfRange => "out_of_range",
        Code::Unimplemented => "unimplemented",
        Code::Internal => "internal",
        Code::Unavailable => "unavailable",
        Code::DataLoss => "data_loss",
        Code::Unauthenticated => "unauthenticated",
    }
}
