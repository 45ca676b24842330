//! The HTTP listener: health, readiness and metrics, the API for publishing, reading and administration, the REST API
//! of schemas, Iceberg's REST catalog, and the web console.
//!
//! It answers while the broker is still starting. So a slow start can be distinguished from a dead process.
//!
//! # One HTTP request
//!
//! `http/api` has the table of routes. `browsers` refuses foreign web pages before any other step.
//!
//! - **Publishing.** `publish/plan` reads the head of the request. `publish/held` holds the first 16 MiB of the body,
//!   and a body that ends there is checked whole. Then `ingest-formats` makes rows of it, and `publish/storing` hands
//!   them to the broker's `Publisher`. From there on each row is a publish like any other. `influx` is another head and
//!   another answer for the same way.
//! - **Reading.** `read/reader` reads the partitions in turns, and `page`, `events` and `socket` only frame its items.
//!   Each read is one `broker/read/fetch`, which the partition's leader answers, here or over the link between servers.
//!   The position is a text that the client keeps, so a reader can go on at any server.
//!
//! `docs/http.md` is the manual.
//!
//! The console's search (`http/read/merged`) merges partitions by time. It reads a few messages of each, and more only
//! of those that come next. So a page of 1,000 partitions holds little memory.

mod admin;
mod api;
mod browsers;
mod console;
mod context;
mod health;
mod iceberg;
mod influx;
mod listener;
mod login;
mod metric_names;
mod metrics;
mod mqtt_socket;
mod outage;
mod own_hosts;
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
mod websocket_bytes;

pub use browsers::{InvalidOrigin, Origin};
pub use console::ConsoleConfig;
pub use context::HttpApiConfig;
pub use listener::{HttpConfig, HttpListener, counts_as_loopback};
pub use metric_names::describe_metrics;
pub use mqtt_socket::ServeMqtt;
pub use serve::HttpTls;
