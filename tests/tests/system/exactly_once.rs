//! A message that is sent again is stored once: by its stamp, by its id, or as part of an atomic batch.

mod atomic;
mod cluster;
mod ids;
mod stamps;
pub(crate) mod transactions;

use liftbridge_proto::v1;
use liftbridge_proto::v1::producers_client::ProducersClient;
use liftbridge_tests::admin::admin;
use liftbridge_tests::api::{Pipeline, connect, publish, read_committed, values, wire};
use liftbridge_tests::server::{Options, Server};
use tempfile::TempDir;
use tonic::transport::Channel;
use wire::publish_async_error::Code as ErrorCode;

const STREAM: &str = "orders";

/// The id and the epoch of a producer.
type Identity = (u64, u32);

/// What a server has answered to one message.
#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    Stored(i64),
    /// An ack with `duplicate`, and whether the error `DUPLICATE` came with it.
    Duplicate(i64, bool),
    /// The code, and the producer's last sequence.
    Refused(ErrorCode, Option<u32>),
}

impl Outcome {
    fn of(ack: Option<wire::Ack>, error: Option<wire::PublishAsyncError>) -> Self {
        match (ack, error) {
            (Some(ack), error) if ack.duplicate => {
                Self::Duplicate(ack.offset, error.is_some_and(|error| error.code() == ErrorCode::Duplicate))
            }
            (_, Some(error)) => Self::Refused(error.code(), error.last_sequence),
            (ack, None) => Self::Stored(ack.unwrap().offset),
        }
    }
}

/// A server that has the stream, with these further arguments of `streams create`.
async fn serving(options: &Options, settings: &str) -> (Server, TempDir) {
    let directory = TempDir::new().unwrap();
    let server = Server::start_with(&directory.path().join("data"), options).await;
    run(&server, &format!("streams create --name {STREAM} {settings}")).await;
    (server, directory)
}

async fn killed_and_started(server: Server, directory: &TempDir, options: &Options) -> Server {
    server.kill().await;
    Server::start_with(&directory.path().join("data"), options).await
}

async fn run(server: &Server, line: &str) -> String {
    admin(server, &line.split_whitespace().collect::<Vec<_>>()).await.succeeded()
}

async fn producers(server: &Server) -> ProducersClient<Channel> {
    ProducersClient::connect(format!("http://{}", server.grpc)).await.unwrap()
}

async fn open(server: &Server, name: &str) -> Identity {
    let opened = producers(server).await.open_producer(v1::OpenProducerRequest { name: name.into() }).await;
    opened.map(|answer| (answer.get_ref().id, answer.get_ref().epoch)).unwrap()
}

fn stamp((id, epoch): Identity, sequence: u32) -> Option<wire::ProducerStamp> {
    Some(wire::ProducerStamp { id, epoch, sequence, after: None, first: false, transactional: false })
}

/// A message whose value is its sequence.
fn stamped(producer: Identity, sequence: u32) -> wire::PublishRequest {
    wire::PublishRequest { producer: stamp(producer, sequence), ..publish(STREAM, 0, &sequence.to_string()) }
}

/// A message whose value is its id.
fn with_id(id: &str) -> wire::PublishRequest {
    let headers = [("Liftbridge-Message-Id".to_owned(), id.to_owned().into())].into();
    wire::PublishRequest { headers, ..publish(STREAM, 0, id) }
}

/// Sends the messages through one `PublishAsync` call, without waiting between them.
async fn send_all(server: &Server, requests: impl IntoIterator<Item = wire::PublishRequest>) -> Vec<Outcome> {
    let (mut pipeline, mut ids) = (Pipeline::open(&mut connect(server).await).await, Vec::new());
    for request in requests {
        ids.push(pipeline.send(request).await.unwrap());
    }
    let mut outcomes = Vec::new();
    for id in ids {
        let answer = pipeline.answer(&id).await.unwrap();
        outcomes.push(Outcome::of(answer.ack, answer.async_error));
    }
    outcomes
}

async fn send(server: &Server, request: wire::PublishRequest) -> Outcome {
    send_all(server, [request]).await.remove(0)
}

async fn stored(server: &Server) -> Vec<String> {
    values(&read_committed(&mut connect(server).await, STREAM, 0).await)
}
