//! What the misbehaving clients at one listener do, as data.

use bytes::Bytes;

use super::requests::messages_path;
use super::site::WIDE;

const MIB: usize = 1024 * 1024;

/// How much the misbehaving clients do at each listener.
#[derive(Clone, Copy, Debug)]
pub struct Scale {
    /// More connections than a listener takes.
    pub connections_beyond_limit: usize,
    /// The connections of a row that is not about their number.
    pub connections: usize,
    /// More calls than the server takes.
    pub calls: usize,
    /// More subscriptions than the server takes.
    pub subscriptions: usize,
    /// More bytes than the server holds.
    pub bytes: usize,
    /// The names in one request.
    pub names: usize,
    /// The bytes that a reader finds in the log.
    pub backlog_bytes: usize,
    /// The size of a costly schema and of a costly value. The work for them grows with its square.
    pub schema_items: usize,
    /// The tiny messages in the log that decode to megabytes.
    pub expanding_messages: usize,
}

impl Scale {
    /// For a server with the default limits.
    pub fn full() -> Self {
        // A listener takes at most a quarter of the open files, and the server inherits this process's limit.
        let files = rustix::process::getrlimit(rustix::process::Resource::Nofile).maximum;
        let quarter = files.and_then(|files| usize::try_from(files / 4).ok()).unwrap_or(usize::MAX);
        Self {
            connections_beyond_limit: quarter.min(10_000) + 100,
            connections: 300,
            calls: 280_000,
            subscriptions: 70_000,
            bytes: 1024 * MIB,
            names: 400_000,
            backlog_bytes: 64 * MIB,
            schema_items: 50_000,
            expanding_messages: 1000,
        }
    }
}

/// The bytes of a request. In HTTP/2 the head is a block of headers, and the body goes into `DATA` frames.
#[derive(Clone, Debug, Default)]
pub(super) struct Request {
    pub(super) head: Bytes,
    pub(super) body: Bytes,
    /// Whether the client ends the stream of HTTP/2 after the body.
    pub(super) ends: bool,
}

/// How far a client goes before its requests.
#[derive(Clone, Debug)]
pub(super) enum Opening {
    /// Only TCP.
    Nothing,
    /// Only TLS, if the server has it.
    Tls,
    /// TLS, and the greeting and the login of the protocol. A WebSocket has this path and query.
    Complete(String),
}

/// How a client treats its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Manner {
    /// It sends as fast as it can, and reads all answers.
    Brisk,
    /// It reads no answer. In HTTP/2 it answers pings, but gives no window.
    Deaf,
    /// It sends its bodies byte by byte.
    Slow,
}

/// Each connection sends one request again and again. Then it stays open until the server closes it.
#[derive(Clone, Debug)]
pub(super) struct Script {
    pub(super) connections: usize,
    pub(super) opening: Opening,
    /// The connections take these in turn.
    pub(super) requests: Vec<Request>,
    pub(super) repeats: usize,
    pub(super) manner: Manner,
}

impl Script {
    /// Connections that each send one of these requests once.
    pub(super) fn new(connections: usize, requests: impl Into<Vec<Request>>) -> Self {
        let opening = Opening::Complete(messages_path(WIDE, "partition=0&credit=0"));
        Self { connections, opening, requests: requests.into(), repeats: 1, manner: Manner::Brisk }
    }

    /// The same, with `count` requests over all connections.
    pub(super) fn in_all(self, count: usize) -> Self {
        Self { repeats: count.div_ceil(self.connections), ..self }
    }

    pub(super) fn deaf(self) -> Self {
        Self { manner: Manner::Deaf, ..self }
    }
}
