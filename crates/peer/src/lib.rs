//! The connections between the servers of a cluster.
//!
//! This crate has the listener for other servers, the links to them, and the authentication of both ends.
//! `convert` translates incoming messages, and the broker handles them.
//!
//! `peer` implements the broker's port `Peers`. A server makes one connection to each other one, and makes it again
//! when it breaks. After a greeting it carries one call for everything that needs no answer (`outbox` has four
//! priorities: raft, followers' answers, batches, and the NATS endpoints), one for forwarded messages, and the typed
//! calls. `pairs` tells the broker when messages may have been lost, and the parts that relied on them begin again.
//! `docs/clustering.md` is how to run it.
//!
//! # Invariants
//!
//! - What servers say to each other stops in `peer/convert.rs`, and nothing but a greeting is answered on a connection
//!   before its other end is believed.
//! - Raft's messages never wait behind batches.

mod backoff;
mod convert;
mod dial;
mod forward;
mod forwarded;
mod greeting;
mod inbox;
mod lines;
mod link;
mod link_body;
mod links;
mod local;
mod metrics;
mod network;
mod outbox;
mod pairs;
mod peers;
mod secret;
mod serve;
mod service;
mod session;
mod strangers;
mod tls;
mod wire_calls;

use std::time::Duration;

use liftbridge_listener::Http2Bounds;

pub use metrics::describe_metrics;
pub use network::{PeerConfig, PeerNetwork};
pub use secret::{ClusterSecret, SECRET_BYTES_MIN, ShortSecret};
pub use tls::{PeerTls, PeerTlsFiles};

/// How many calls a connection between two servers carries at the same time, apart from reads.
const CALLS_MAX: u32 = 1024;
/// How many reads on behalf of clients it carries. Most of them wait for messages.
const CLIENTS_READS_MAX: u32 = 16_384;

/// The limits of a connection between two servers. There are few such connections and they carry everything, so the
/// windows are large. Each one is probed often: until a dead peer is noticed, an election or a change of the in-sync
/// replicas has to wait.
const BOUNDS: Http2Bounds = Http2Bounds {
    streams_max: CALLS_MAX + CLIENTS_READS_MAX,
    stream_window_bytes: 8 * 1024 * 1024,
    connection_window_bytes: 16 * 1024 * 1024,
    send_buffer_bytes_max: 1024 * 1024,
    keepalive_interval: Duration::from_secs(2),
    keepalive_timeout: Duration::from_secs(2),
};

/// The largest message: the largest batch that a log accepts, 128 MiB, and room for its envelope.
const MESSAGE_BYTES_MAX: usize = 129 * 1024 * 1024;

/// Allows one warning a minute, because a remote client can cause them as often as it wants.
type LogThrottle = liftbridge_listener_core::LogThrottle<60>;

#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
