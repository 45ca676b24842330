//! What the test needs of a protocol. An input is JSON in each of them, so the same code makes all inputs large.

use std::collections::BTreeSet;
use std::fmt;

use serde_json::Value;

use super::site::Site;
use super::table::Row;

pub(super) trait Protocol {
    /// The heading of its rows in the table.
    const SECTION: &str;

    /// The names of all its calls. They come from the definitions that the server is built from.
    fn calls(&self) -> BTreeSet<String>;

    /// A small input, with one element in each list.
    fn sample(&self, site: &Site, row: &Row) -> Value;

    fn encode(&self, row: &Row, input: &Value) -> Vec<u8>;

    /// Sends a request on a new connection of the user without rights.
    async fn send(&self, site: &Site, row: &Row, request: Vec<u8>) -> Answer;
}

pub(super) struct Answer {
    /// The protocol's code for the whole request. `None` if the server has closed the connection instead.
    pub(super) status: Option<i32>,
    /// Whether the answer tells the client that it lacks a right.
    pub(super) is_denial: bool,
    pub(super) body: Vec<u8>,
}

impl Answer {
    pub(super) fn contains(&self, text: &str) -> bool {
        String::from_utf8_lossy(&self.body).contains(text)
    }
}

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.status {
            Some(status) => write!(f, "status {status}, `{}`", self.body[..self.body.len().min(200)].escape_ascii()),
            None => f.write_str("the connection was closed"),
        }
    }
}
