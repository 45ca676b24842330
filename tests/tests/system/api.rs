//! What a single node answers: codes, texts and contents, per operation (see `docs/reference/grpc.md`).

mod altering;
mod compaction;
mod concurrency;
mod cursors;
mod groups;
mod lifecycle;
mod metadata;
mod pause;
mod publish;
mod publish_async;
mod readonly;
mod streams;
mod subjects;
mod subscribe;
mod time_to_live;

use liftbridge_tests::api::{Client, connect};
use liftbridge_tests::server::{Options, Server};
use tempfile::TempDir;

/// A server of one test's own, with a client.
struct Fixture {
    client: Client,
    server: Server,
    _data: TempDir,
}

impl Fixture {
    async fn start() -> Self {
        Self::start_with(&Options::default()).await
    }

    async fn start_with(options: &Options) -> Self {
        let data = TempDir::new().expect("a temporary directory");
        let server = Server::start_with(&data.path().join("data"), options).await;
        Self { client: connect(&server).await, server, _data: data }
    }
}
