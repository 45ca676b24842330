//! Queues on real servers, through the Rust client and the command line.

mod cluster;
mod dead_letters;
mod delays;
mod jobs_at_stake;
mod order;
mod restarts;
mod retries;
mod watching;

use std::time::Duration;

use liftbridge_client::{Client, Job, Outgoing, Queue, QueuePartitionInfo, ReceivedMessage, Start, Subscribe};
use liftbridge_tests::admin::admin;
use liftbridge_tests::server::{Options, Server, next_check, within};
use tempfile::TempDir;

/// A server with the stream `orders`, and the queue `billing` on it.
struct Shop {
    server: Server,
    client: Client,
    directory: TempDir,
}

impl Shop {
    /// `flags` are those of `queues create`.
    async fn start(flags: &str) -> Self {
        let shop = Self::start_in(TempDir::new().unwrap()).await;
        shop.run("streams create --name orders").await;
        shop.run(&format!("queues create billing --streams orders {flags}")).await;
        shop
    }

    async fn start_in(directory: TempDir) -> Self {
        let server = Server::start_with(&directory.path().join("data"), &Options::default()).await;
        Self { client: client_of(&server).await, server, directory }
    }

    async fn killed_and_started(self) -> Self {
        self.server.kill().await;
        Self::start_in(self.directory).await
    }

    async fn run(&self, line: &str) -> String {
        run(&self.server, line).await
    }

    async fn publish(&self, values: impl IntoIterator<Item = impl ToString>) {
        for value in values {
            self.client.publish_acked("orders", Outgoing::new(value.to_string())).await.unwrap();
        }
    }

    async fn member(&self, at_once: usize) -> Queue {
        self.client.queue("billing").at_once(at_once).open().await.unwrap()
    }
}

async fn client_of(server: &Server) -> Client {
    Client::builder([server.grpc.to_string()]).connect().await.unwrap()
}

async fn run(server: &Server, line: &str) -> String {
    admin(server, &Vec::from_iter(line.split_whitespace())).await.succeeded()
}

async fn next(member: &mut Queue) -> Job {
    within("a job", member.next()).await.unwrap()
}

fn text(job: &Job) -> String {
    String::from_utf8(job.message().value.to_vec()).unwrap()
}

fn is_done(partition: &QueuePartitionInfo) -> bool {
    partition.backlog == Some(0) && partition.given + partition.waiting + partition.leaving == 0
}

/// Waits until each partition of the queue is as `wanted`.
async fn until(client: &Client, queue: &str, wanted: impl Fn(&QueuePartitionInfo) -> bool) -> Vec<QueuePartitionInfo> {
    within("a state of the queue", async {
        loop {
            match client.describe_queue(queue).await {
                Ok(info) if info.partitions.iter().all(&wanted) => return info.partitions,
                _ => next_check().await,
            }
        }
    })
    .await
}

/// All messages of the dead letter stream, once nothing is open in the queue.
async fn letters(client: &Client) -> Vec<ReceivedMessage> {
    use futures_util::TryStreamExt as _;
    until(client, "billing", is_done).await;
    let whole = Subscribe::new("billing.dead").start(Start::Earliest).stop(liftbridge_client::Stop::Latest);
    within("the dead letters", client.subscribe(whole).await.unwrap().try_collect()).await.unwrap()
}

fn header<'a>(message: &'a ReceivedMessage, name: &str) -> Option<&'a str> {
    message.headers.get(name).map(|value| str::from_utf8(value).unwrap())
}

/// Publishes the largest message that `orders` takes, and returns the bytes of its value.
async fn publish_largest(client: &Client) -> usize {
    let message = |bytes| Outgoing::new(vec![7; bytes]).id("order-1").time_to_live(Duration::from_hours(1));
    let mut bytes = 1024 * 1024;
    while client.publish_acked("orders", message(bytes)).await.is_err() {
        bytes -= 8;
    }
    bytes
}

/// There is one letter. It has that message, and an error that was too long.
fn assert_is_largest_letter(letters: Vec<ReceivedMessage>, bytes: usize) {
    let [letter] = letters.try_into().unwrap();
    assert_eq!(letter.value.len(), bytes);
    assert_eq!(header(&letter, "Liftbridge-Dead-Error").map(str::len), Some(1024));
    assert_eq!(header(&letter, "Original-Liftbridge-Message-Id"), Some("order-1"));
    assert!(header(&letter, "Original-Liftbridge-TTL").is_some() && header(&letter, "Liftbridge-TTL").is_none());
}
