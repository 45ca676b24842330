//! What the listeners that speak HTTP share: gRPC, the HTTP API, and the wire between servers. It accepts connections,
//! encrypts them, bounds what they hold, and ends them in steps. It knows no request.
//!
//! | module | job |
//! |---|---|
//! | `listener`, `local_socket`, `tls` | from an address to an accepted connection |
//! | `connection`, `read_throttle`, `ping_watch` | when a connection is read, and when it counts as dead |
//! | `http2`, `counted_answer` | what the calls of a connection may hold |
//! | `deadline`, `trace_headers` | the headers that mean the same at every listener |
//! | `lifetime` | the steps of a stop |
//!
//! `read_throttle` reads a connection in steps, so the HTTP/2 library holds little that no claim counts.

mod connection;
mod counted_answer;
mod deadline;
mod http2;
mod lifetime;
mod listener;
mod local_socket;
mod metrics;
mod ping_watch;
mod read_throttle;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod tls;
mod trace_headers;
mod user_agent;

pub use connection::Connection;
pub use counted_answer::{CountedAnswer, Turn, WhenFull, call_bytes};
pub use deadline::deadline;
pub use http2::{CallExecutor, Http2Bounds, TrackedExecutor};
pub use lifetime::{FAREWELL_TIME_MAX, Lifetime, REFUSED_TIME};
pub use liftbridge_tls::Validity;
pub use listener::{BindError, Listener, ListenerConfig, Serve};
pub use local_socket::LocalSocket;
pub use metrics::{Counted, describe_metrics};
pub use ping_watch::{Backlog, PING_INTERVAL, PING_TIME_MAX};
pub use read_throttle::{Hold, ThrottleHandle};
pub use tls::{ClientAuthorities, Credentials, HttpFlavor, Tls, TlsError, TlsFiles, key_pair_error, verifier};
pub use trace_headers::{StoredContext, carried};
pub use user_agent::note_user_agent;
