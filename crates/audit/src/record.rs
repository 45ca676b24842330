//! A line, read back.

use serde::Deserialize;

use crate::chain::seq_of;

/// The fields of a line. Those of later versions are ignored.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Record {
    /// Its number on its server, from 1.
    pub seq: u64,
    /// The SHA-256 of the line before, in hexadecimal.
    pub prev: String,
    /// When it happened, in RFC 3339.
    pub time: String,
    /// The id of the server that wrote it.
    pub server: String,
    /// The name of its [`Class`](crate::Class).
    pub class: String,
    /// The call or action.
    pub call: String,
    /// How the call ended.
    pub outcome: String,
    /// The client's name.
    pub user: Option<String>,
    /// What vouches for the name.
    pub by: Option<String>,
    /// The client's address. Merged records have no port.
    pub from: Option<String>,
    /// The client's protocol.
    #[serde(rename = "door")]
    pub protocol: Option<String>,
    /// Whether the connection has TLS.
    pub tls: Option<bool>,
    /// What the call acts on, such as `stream:orders`.
    pub on: Option<String>,
    /// Why it ended so.
    pub reason: Option<String>,
    /// The rule that decided.
    pub rule: Option<String>,
    /// The state before a change.
    pub before: Option<String>,
    /// The state after a change.
    pub after: Option<String>,
    /// The id of a token.
    pub token_id: Option<String>,
    /// The number of events that it stands for.
    pub count: u64,
}

impl Record {
    /// Reads a line without its line end. `None` if it is no record.
    pub fn parse(line: &[u8]) -> Option<Self> {
        seq_of(line).and_then(|_| serde_json::from_slice(line).ok())
    }
}
