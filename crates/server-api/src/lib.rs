//! The network side of the server: the Liftbridge API over gRPC, publishing, reading, health and metrics over HTTP,
//! and the connections between servers.
//!
//! This crate has the listeners, connections, TLS, and the conversion between wire and domain types. It passes requests
//! through the gate to the broker and returns the broker's answers. The broker stores messages
//! and commits metadata.

mod connection;
mod counted_answer;
mod diagnostics;
mod grpc;
mod http;
mod http2;
mod lifetime;
mod listener;
mod local_socket;
mod metrics;
mod metrics_page;
mod peer;
mod ping_watch;
mod server;
#[cfg(test)]
mod testing;
mod tls;
mod trace_headers;
mod valve;

pub use diagnostics::{Diagnostics, ShownSetting};
pub use grpc::activity_event;
pub use http::{ConsoleConfig, HttpApiConfig, HttpTls, InvalidOrigin, Origin};
pub use listener::BindError;
pub use metrics_page::{MetricsPage, RecorderInstalled};
pub use peer::{ClusterSecret, PeerConfig, PeerNetwork, PeerTls, PeerTlsFiles, SECRET_BYTES_MIN, ShortSecret};
pub use server::{Server, ServerConfig};
pub use tls::{ClientAuthorities, Tls, TlsError, TlsFiles};
