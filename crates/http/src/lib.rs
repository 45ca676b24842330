//! The HTTP listener: health, readiness and metrics, the API for publishing, reading and administration, the REST API
//! of schemas, and the web console.
//!
//! It answers while the broker is still starting. So a slow start can be distinguished from a dead process.

mod admin;
mod api;
mod browsers;
mod console;
mod context;
mod health;
mod influx;
mod listener;
mod login;
mod metric_names;
mod metrics;
mod parameters;
mod publish;
mod queues;
mod read;
mod refusal;
mod registry;
mod serve;
#[cfg(test)]
mod tests;
mod under_way;

pub use browsers::{InvalidOrigin, Origin};
pub use console::ConsoleConfig;
pub use context::HttpApiConfig;
pub use listener::{HttpConfig, HttpListener};
pub use metric_names::describe_metrics;
pub use serve::HttpTls;
