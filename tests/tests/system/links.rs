//! Links between real clusters, through the command line. A proxy on loopback cuts and slows them.

mod answers;
mod applications;
mod check;
mod clusters;
mod competing_sources;
mod dead_letters;
mod failover;
mod fitness;
mod jobs_in_every_state;
mod losses;
mod merges;
mod mirrors;
mod moved_queues;
mod outputs;
mod patterns;
mod proxy;
mod queues;
mod random_applications;
mod registries;
mod restores;
mod stray_schemas;
mod strays;

use std::fmt::Debug;
use std::net::SocketAddr;

use futures_util::TryStreamExt as _;
use liftbridge_client::{
    AckPolicy, Client, LinkedStream, Outgoing, QueuePartitionInfo, ReceivedMessage, Start, Stop, Subscribe,
};
use liftbridge_tests::admin::{Ran, admin};
use liftbridge_tests::server::{Options, Server, next_check, within};
use serde_json::{Value, json};
use tempfile::TempDir;

use self::proxy::Proxy;
use crate::http::client::post;

/// A cluster of one server. Other clusters reach it through its proxy.
struct Site {
    server: Server,
    client: Client,
    proxy: Proxy,
    options: Options,
    directory: TempDir,
}

impl Site {
    async fn start() -> Self {
        Self::start_with(Options::default()).await
    }

    async fn start_with(options: Options) -> Self {
        Self::start_in(TempDir::new().unwrap(), options).await
    }

    async fn start_in(directory: TempDir, options: Options) -> Self {
        let server = Server::start_with(&directory.path().join("data"), &options).await;
        Self { client: client_of([server.grpc]).await, proxy: Proxy::to(server.grpc).await, server, options, directory }
    }

    async fn killed_and_started(self) -> Self {
        let Self { server, proxy, options, directory, .. } = self;
        server.kill().await;
        let server = Server::start_with(&directory.path().join("data"), &options).await;
        proxy.set_target(server.grpc);
        Self { client: client_of([server.grpc]).await, server, proxy, options, directory }
    }

    async fn run(&self, line: &str) -> String {
        run(&self.server, line).await
    }

    async fn try_run(&self, line: &str) -> Ran {
        admin(&self.server, &Vec::from_iter(line.split_whitespace())).await
    }

    /// Takes jobs over HTTP, and waits up to a second for the first.
    async fn take(&self, queue: &str, limit: usize) -> Vec<Value> {
        let path = format!("/v1/queues/{queue}/take?limit={limit}&wait=1");
        serde_json::from_value(post(&self.server, &path, "").send().await.json(200)["messages"].take()).unwrap()
    }

    /// Gives a job its outcome, and returns the result.
    async fn settle(&self, queue: &str, job: &Value, mut outcome: Value) -> Value {
        outcome["ticket"] = job["ticket"].clone();
        let answer = post(&self.server, &format!("/v1/queues/{queue}/settle"), json!([outcome]).to_string()).send();
        answer.await.json(200)["results"][0].take()
    }

    /// Acks jobs until the queue has none, and returns their values.
    async fn drain(&self, queue: &str) -> Vec<String> {
        let mut values = Vec::new();
        let is_empty = |it: &QueuePartitionInfo| {
            it.backlog == Some(0) && it.given + it.waiting + it.leaving + it.blocked + it.delayed == 0
        };
        let work = async {
            while !self.client.describe_queue(queue).await.is_ok_and(|it| it.partitions.iter().all(is_empty)) {
                for job in self.take(queue, 100).await {
                    values.push(job["value"].as_str().unwrap().to_owned());
                    self.settle(queue, &job, json!({ "outcome": "ack" })).await;
                }
            }
        };
        within(&format!("the last job of `{queue}`"), work).await;
        values
    }

    /// Registers a schema. `flags` are those of `schemas put`.
    async fn put_schema(&self, subject: &str, file_name: &str, text: &str, flags: &str) {
        let file = self.directory.path().join(file_name);
        std::fs::write(&file, text).unwrap();
        self.run(&format!("schemas put {subject} {} {flags}", file.display())).await;
    }

    async fn assert_refuses(&self, line: &str, text: &str) {
        let ran = self.try_run(line).await;
        assert!(ran.code == 1 && ran.stderr.contains(text), "{line}: {ran:?}");
    }

    async fn link(&self, name: &str, other: &Self) {
        self.run(&format!("links add {name} --servers {}", other.proxy.address)).await;
    }

    /// A value with a `=` has the text before it as its key.
    async fn publish(&self, stream: &str, values: &str) {
        for value in values.split_whitespace() {
            let message = Outgoing::new(value.to_owned()).ack(AckPolicy::All);
            let message = value.split_once('=').into_iter().fold(message, |it, (key, _)| it.key(key.to_owned()));
            self.client.publish_acked(stream, message).await.unwrap();
        }
    }

    async fn until_values(&self, stream: &str, wanted: &str) {
        until(async || values(&messages(&self.client, stream).await), |found| found == wanted).await;
    }

    /// Waits until a command succeeds with this text in its output. Several blanks count as one.
    async fn until_output(&self, line: &str, text: &str) {
        let words = Vec::from_iter(line.split_whitespace());
        let output = async || Vec::from_iter(admin(&self.server, &words).await.stdout.split_whitespace()).join(" ");
        until(output, |found| found.contains(text)).await;
    }

    async fn until_state(&self, stream: &str, state: &str) -> LinkedStream {
        until_state(&self.client, stream, state).await
    }
}

/// `us` mirrors `orders` of `eu`, and has a link named `eu`. `flags` are those of `streams create`.
async fn mirrored(flags: &str) -> (Site, Site) {
    let (eu, us) = tokio::join!(Site::start(), Site::start());
    eu.run(&format!("streams create orders {flags}")).await;
    us.link("eu", &eu).await;
    us.run("links mirror eu orders").await;
    us.until_state("orders", "copying").await;
    (eu, us)
}

async fn client_of(addresses: impl IntoIterator<Item = SocketAddr>) -> Client {
    Client::builder(addresses.into_iter().map(|it| it.to_string())).connect().await.unwrap()
}

async fn run(server: &Server, line: &str) -> String {
    admin(server, &Vec::from_iter(line.split_whitespace())).await.succeeded()
}

/// Looks until it finds what is wanted. A failing test shows each new finding.
pub(crate) async fn until<T: Debug>(look: impl AsyncFn() -> T, is_wanted: impl Fn(&T) -> bool) -> T {
    let mut shown = String::new();
    within("the wanted state", async {
        loop {
            let found = look().await;
            if is_wanted(&found) {
                return found;
            }
            if std::mem::replace(&mut shown, format!("{found:?}")) != shown {
                eprintln!("{shown:.400}");
            }
            next_check().await;
        }
    })
    .await
}

async fn until_state(client: &Client, stream: &str, state: &str) -> LinkedStream {
    let row = async || client.links().status().await.ok()?.into_iter().find(|row| row.stream == stream);
    until(row, |row| row.as_ref().is_some_and(|row| row.state == state)).await.unwrap()
}

/// Those of partition 0. There are none while the stream cannot be read.
async fn messages(client: &Client, stream: &str) -> Vec<ReceivedMessage> {
    let Ok(all) = client.subscribe(Subscribe::new(stream).start(Start::Earliest).stop(Stop::Latest)).await else {
        return Vec::new();
    };
    all.try_collect().await.unwrap_or_default()
}

fn values(messages: &[ReceivedMessage]) -> String {
    Vec::from_iter(messages.iter().map(|it| String::from_utf8_lossy(&it.value))).join(" ")
}
