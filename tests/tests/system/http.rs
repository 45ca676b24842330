//! The HTTP API: its contract, and what it does when something goes wrong.

mod access;
mod browsers;
pub(crate) mod client;
mod cluster;
mod containers;
mod description;
mod events;
mod idempotency;
mod influxdb;
mod large_bodies;
mod listener;
mod pages;
mod publishing;
mod queue_administration;
mod queues;
mod readers;
mod refusals;
mod same_rows;
mod schema_backups;
mod schema_settings;
mod transactions;
mod websocket;

use liftbridge_tests::admin::admin;
use liftbridge_tests::api::{connect, create, read_committed, values, wire};
use liftbridge_tests::server::{Options, Server};
use serde_json::Value;
use tempfile::TempDir;

use client::{Request, get, post};

/// The stream of most tests, and its paths.
const STREAM: &str = "weather";
const PUBLISH: &str = "/v1/streams/weather/publish";
const MESSAGES: &str = "/v1/streams/weather/messages";

/// A server that has the stream.
struct Site {
    server: Server,
    directory: TempDir,
}

impl Site {
    async fn start(partitions: i32) -> Self {
        Self::start_with(partitions, &Options::default()).await
    }

    async fn start_with(partitions: i32, options: &Options) -> Self {
        let directory = TempDir::new().unwrap();
        let server = Server::start_with(&directory.path().join("data"), options).await;
        create(&mut connect(&server).await, STREAM, partitions).await;
        Self { server, directory }
    }

    /// A publish. `rest` follows `/publish` in the URL.
    fn publish(&self, rest: &str, body: impl Into<axum::body::Body>) -> Request {
        post(&self.server, &format!("{PUBLISH}{rest}"), body)
    }

    fn read(&self, query: &str) -> Request {
        get(&self.server, &format!("{MESSAGES}?{query}"))
    }

    /// Publishes the numbers as messages of their own.
    async fn fill(&self, partition: u32, numbers: std::ops::Range<u64>) {
        self.publish(&format!("/raw?lines=true&partition={partition}"), lines(numbers)).send().await.json(200);
    }

    /// The messages of a partition, as the gRPC API has them.
    async fn stored(&self, partition: i32) -> Vec<wire::Message> {
        read_committed(&mut connect(&self.server).await, STREAM, partition).await
    }

    async fn stored_values(&self) -> Vec<String> {
        values(&self.stored(0).await)
    }

    /// Runs `liftbridge-admin streams` with these words.
    async fn streams(&self, words: &str) {
        let arguments: Vec<&str> = ["--timeout", "2min", "streams"].into_iter().chain(words.split(' ')).collect();
        admin(&self.server, &arguments).await.succeeded();
    }

    async fn recreate(&self) {
        self.streams("delete weather").await;
        self.streams("create --name weather").await;
    }
}

fn lines(numbers: std::ops::Range<u64>) -> String {
    numbers.map(|number| format!("{number}\n")).collect()
}

/// The values of messages in JSON, which must be numbers.
fn numbers<'a>(messages: impl IntoIterator<Item = &'a Value>) -> Vec<u64> {
    messages.into_iter().map(|message| text(&message["value"]).parse().unwrap()).collect()
}

#[track_caller]
fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("`{value}` is no text"))
}

#[track_caller]
fn list(value: &Value) -> &[Value] {
    value.as_array().unwrap_or_else(|| panic!("`{value}` is no list"))
}

/// Asserts that an object has these members. It may have more.
#[track_caller]
fn assert_has(found: &Value, members: Value) {
    for (name, expected) in members.as_object().unwrap() {
        assert_eq!(&found[name], expected, "`{name}` of {found}");
    }
}

#[track_caller]
fn assert_says(refusal: &Value, part: &str) {
    assert!(text(&refusal["error"]).contains(part), "`{part}` is missing in {refusal}");
}
