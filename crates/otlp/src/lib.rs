//! Sends the server's spans to an OpenTelemetry collector, by gRPC or HTTP.
//!
//! One task takes the finished spans once a second. Requests never wait for it: if the collector is slow or away, spans
//! are dropped and counted.

mod collector;
mod encode;
mod exporter;
mod send;

pub use collector::{Collector, InvalidCollector, Protocol, pairs};
pub use exporter::{Exporter, Tracing};
