//! The names, meanings and labels of all metrics of this crate.

use liftbridge_listener::Counted;
use metrics::{Unit, describe_counter, describe_gauge, gauge};

/// Rows of HTTP requests. Labels: `format`; `outcome`, which is `published`, `bad`, or `failed` for a good row that was
/// not acknowledged.
pub(crate) const HTTP_ROWS: &str = "liftbridge_http_rows_total";
/// Bytes of the bodies of HTTP requests. Label: `stage`, `received` or `decompressed`.
pub(crate) const HTTP_BODY_BYTES: &str = "liftbridge_http_body_bytes_total";
pub(crate) const HTTP_EXPANDED: &str = "liftbridge_http_expansion_refused_total";
/// Open event streams and WebSockets. Label: `kind`, `events` or `websocket`.
pub(crate) const HTTP_READERS: &str = "liftbridge_http_readers";
/// Labels: `call`; `code`, which is 200 or the `error_code`.
pub(crate) const SCHEMA_REQUESTS: &str = "liftbridge_schema_requests_total";

/// Registers a description of each metric.
pub fn describe_metrics() {
    describe_counter!(HTTP_ROWS, "Rows of HTTP requests, by format and outcome.");
    describe_counter!(HTTP_EXPANDED, "HTTP bodies that were refused because they expand too far.");
    describe_counter!(HTTP_BODY_BYTES, Unit::Bytes, "Bytes of HTTP request bodies, before and after decompression.");
    describe_counter!(SCHEMA_REQUESTS, "Requests to the REST API of schemas, by call and code.");
    describe_gauge!(HTTP_READERS, "Open event streams and WebSockets.");
}

/// Counts an open event stream or WebSocket.
pub(crate) fn count_reader(kind: &'static str) -> Counted {
    Counted::new(gauge!(HTTP_READERS, "kind" => kind))
}
