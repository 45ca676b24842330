//! The server deletes nothing by mistake, and does delete what must go.

mod agreed_settings;
mod clocks;
mod kept_copies;
mod size_limits;
mod tombstones;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use futures_util::TryStreamExt as _;
use liftbridge_client::{Client, ReceivedMessage, Start, Stop, Subscribe, SubscribeError};
use liftbridge_tests::admin::{Ran, admin};
use liftbridge_tests::kafka::KAFKA_LISTENER;
use liftbridge_tests::server::{Options, Server};
use serde_json::Value;

use crate::links::until;

/// A server with a Kafka listener that cleans its logs every second.
fn options() -> Options {
    Options::default().with_config(KAFKA_LISTENER).with_config("streams.cleaner.interval: 1s")
}

/// A name that no other stream has.
fn witness_name() -> String {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    format!("witness-{}", COUNT.fetch_add(1, Ordering::Relaxed))
}

async fn try_run(server: &Server, line: &str) -> Ran {
    admin(server, &Vec::from_iter(["--timeout", "1min"].into_iter().chain(line.split_whitespace()))).await
}

async fn run(server: &Server, line: &str) -> String {
    try_run(server, line).await.succeeded()
}

async fn json(server: &Server, line: &str) -> Value {
    serde_json::from_str(&run(server, &format!("--format json {line}")).await).unwrap()
}

async fn client_of(server: &Server) -> Client {
    Client::builder([server.grpc.to_string()]).connect().await.unwrap()
}

/// All messages of partition 0, from its leader.
async fn messages(server: &Server, stream: &str) -> Vec<ReceivedMessage> {
    let client = client_of(server).await;
    let all = Subscribe::new(stream).start(Start::Earliest).stop(Stop::Latest);
    let read = async || match client.subscribe(all.clone()).await {
        Err(SubscribeError::NothingToRead { .. }) => Ok(Vec::new()),
        subscription => subscription?.try_collect().await,
    };
    // A read can fail if retention overtakes it, or if the leader changes.
    until(read, Result::is_ok).await.unwrap()
}

async fn values(server: &Server, stream: &str) -> Vec<String> {
    messages(server, stream).await.iter().map(|it| String::from_utf8_lossy(&it.value).into_owned()).collect()
}

/// Waits until a new message has expired after two seconds. By then each log has had a cleaning that would have removed
/// what was due before this call.
async fn await_cleanings(server: &Server) {
    let witness = witness_name();
    run(server, &format!("streams create {witness} --retention-max-age 2s --segment-max-age 1s")).await;
    run(server, &format!("publish {witness} expires")).await;
    until(async || values(server, &witness).await, Vec::is_empty).await;
}

/// Waits until `cluster health` ends with this code, and has this text. Returns its output.
async fn until_health(server: &Server, code: i32, text: &str) -> String {
    let health = async || try_run(server, "cluster health").await;
    until(health, |health| health.code == code && health.stdout.contains(text)).await.stdout
}

/// The files below this directory that have the text.
fn files_with(directory: &Path, text: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    // A running server may remove a file at any time.
    for path in std::fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()) {
        if path.is_dir() {
            found.extend(files_with(&path, text));
        } else if std::fs::read(&path).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(text)) {
            found.push(path);
        }
    }
    found
}
