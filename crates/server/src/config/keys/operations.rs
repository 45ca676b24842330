//! The settings of the stop, of tracing and of the web console.

use super::declaration::{unset, works};
use crate::config::key::{Key, Kind};

pub(super) const KEYS: &[Key] = &[
    works(
        "shutdown.graceful",
        Kind::Flag,
        "true",
        "Whether a stop hands leaderships over and finishes accepted work. `false` stops at once, like a second signal.",
    ),
    works(
        "shutdown.timeout",
        Kind::Duration,
        "30s",
        "The process ends within this time after the signal, at least 1s. At most half of it is for leaderships.",
    ),
    works(
        "shutdown.leadership.transfer.batch",
        Kind::Integer(1, 1000),
        "10",
        "Leaderships that move in one step of a stop. The server takes more if the time would not suffice.",
    ),
    works("shutdown.leadership.transfer.delay", Kind::Duration, "100ms", "The pause between two such steps."),
    unset(
        "tracing.endpoint",
        Kind::Text,
        "Address of an OpenTelemetry collector, such as `http://127.0.0.1:4317`. Unset = `OTEL_EXPORTER_OTLP_ENDPOINT`, \
         and without that no tracing.",
    ),
    works(
        "tracing.protocol",
        Kind::OneOf(&["grpc", "http"]),
        "grpc",
        "How spans are sent: usually `grpc` to port 4317, `http` to 4318.",
    ),
    works(
        "tracing.ratio",
        Kind::Text,
        "0",
        "The share of messages without a trace context that begin a trace, from 0 to 1.",
    ),
    works(
        "tracing.spans.per.second",
        Kind::Integer(1, 10_000),
        "1000",
        "Most spans in one second; more are dropped and counted.",
    ),
    works(
        "tracing.store.context",
        Kind::Flag,
        "true",
        "Whether a message without `traceparent` gets that of its sampled `Publish` call or HTTP request as a header.",
    ),
    unset(
        "console.enabled",
        Kind::Flag,
        "Whether the HTTP listener serves the web console. Unset = on if `http.listen` is a loopback address, unless \
         `http.api` is off. On other addresses it needs a login, unless `http.loopback` is set.",
    ),
    unset(
        "console.hosts",
        Kind::List,
        "Names by which browsers reach the console, besides `localhost`, `host` and IP addresses.",
    ),
];
