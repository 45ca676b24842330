//! Transactions with the Rust client and the command line.

mod commands;
mod figures;
mod jobs;
mod outcomes;

use futures_util::TryStreamExt;
use liftbridge_client::{
    AbortCause, Client, Consumer, ConsumerOptions, Outgoing, PartitionId, Start, Stop, Subscribe, Transaction,
    TransactionError, TransactionalProducer,
};
use liftbridge_tests::admin::{Ran, admin};
use liftbridge_tests::server::{Options, Server, next_check, within};
use serde_json::Value;
use tempfile::TempDir;

/// A server with the streams `orders` and `invoices`, of two partitions each.
struct Site {
    server: Server,
    client: Client,
    directory: TempDir,
}

impl Site {
    async fn start() -> Self {
        Self::start_with(&Options::default(), "").await
    }

    async fn start_with(options: &Options, settings: &str) -> Self {
        let directory = TempDir::new().unwrap();
        let server = Server::start_with(&directory.path().join("data"), options).await;
        let client = Client::builder([server.grpc.to_string()]).connect().await.unwrap();
        for stream in ["orders", "invoices"] {
            run(&server, &format!("streams create --name {stream} --partitions 2 {settings}")).await.succeeded();
        }
        Self { server, client, directory }
    }

    async fn run(&self, line: &str) -> String {
        run(&self.server, line).await.succeeded()
    }

    async fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.run(&format!("--format json {line}")).await).unwrap()
    }

    /// The values of all partitions. Flags may follow the stream.
    async fn values(&self, stream: &str) -> Vec<String> {
        self.run(&format!("subscribe --values {stream}")).await.lines().map(str::to_owned).collect()
    }

    async fn producer(&self, name: &str) -> TransactionalProducer {
        self.client.transactional(name).open().await.unwrap()
    }

    /// Begins a transaction with one message for the first partition of `orders`, and waits until it is in the log.
    async fn written<'a>(&self, producer: &'a mut TransactionalProducer, value: &'static str) -> Transaction<'a> {
        let mut all = self.client.subscribe(Subscribe::new("orders").read_uncommitted()).await.unwrap();
        let mut transaction = producer.begin();
        transaction.publish("orders", Outgoing::new(value)).await.unwrap();
        assert_eq!(within("the open message", all.try_next()).await.unwrap().unwrap().value, value);
        transaction
    }

    /// Waits until all transactions have their markers.
    async fn settled(&self) {
        let any_age = Some(std::time::Duration::ZERO);
        until("the markers", async || self.client.list_transactions(any_age).await.unwrap().is_empty()).await;
    }

    /// Commits `a` at offset 0 and `b` at 4, and aborts `x` at 2 and `y` at 6.
    async fn fill(&self) -> TransactionalProducer {
        let mut producer = self.producer("billing").await;
        for (committed, aborted) in [("a", "x"), ("b", "y")] {
            self.written(&mut producer, committed).await.commit().await.unwrap();
            self.written(&mut producer, aborted).await.abort().await.unwrap();
        }
        self.settled().await;
        producer
    }
}

async fn run(server: &Server, line: &str) -> Ran {
    admin(server, &Vec::from_iter(["--timeout", "1min"].into_iter().chain(line.split_whitespace()))).await
}

async fn join(client: &Client, id: &str) -> Consumer {
    client.join_group("billing", ConsumerOptions::new(["orders"]).id(id).commit_on_request()).await.unwrap()
}

async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    within(what, async {
        while !holds().await {
            next_check().await;
        }
    })
    .await;
}
