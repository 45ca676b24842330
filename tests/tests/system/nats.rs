//! The NATS side of a server: what NATS clients publish is stored, and they hear what is published through the API.
//!
//! The cases in `cases` know only an address that serves NATS: that of a NATS server or of the embedded endpoint.

mod access;
mod admission;
mod cases;
mod discovery;
mod failover;
mod layouts;
mod odd_messages;
mod outage;
mod permissions;
mod refused;
mod tls_failover;

use async_nats::{Client as NatsClient, HeaderMap};
use liftbridge_tests::api::{Client, connect, open, stream, subscribe, wire};
use liftbridge_tests::nats::{NatsServer, client};
use liftbridge_tests::server::{Options, Server, next_check, within};
use tempfile::TempDir;

/// A server with streams, and a client of the NATS server through which they are reached.
struct Attached {
    api: Client,
    nats: NatsClient,
    server: Server,
    /// `None` = the server is one itself.
    nats_server: Option<NatsServer>,
    _data: TempDir,
}

impl Attached {
    /// A server that is attached to a NATS server of its own; `None` where there is none.
    async fn to_a_nats_server() -> Option<Self> {
        let nats_server = NatsServer::start(&[]).await?;
        let data = TempDir::new().unwrap();
        let options = attached_to(&nats_server.address);
        let server = Server::start_with(&data.path().join("data"), &options).await;
        let nats = client(&nats_server.address).await;
        Some(Self { api: connect(&server).await, nats, server, nats_server: Some(nats_server), _data: data })
    }

    /// A server that serves NATS clients itself.
    async fn to_its_own_endpoint() -> Option<Self> {
        let data = TempDir::new().unwrap();
        let options = Options::default().with_config("nats: {embedded: true, listen: \"127.0.0.1:0\"}");
        let server = Server::start_with(&data.path().join("data"), &options).await;
        let nats = client(&server.nats.expect("it serves NATS clients").to_string()).await;
        Some(Self { api: connect(&server).await, nats, server, nats_server: None, _data: data })
    }

    /// Creates a stream of its own name on a subject.
    async fn stream(&mut self, name: &str, subject: &str, group: &str) {
        create_on(&mut self.api, name, subject, group).await;
    }

    /// So many messages of a partition from the first, as soon as they are there.
    async fn stored(&mut self, name: &str, partition: i32, count: usize) -> Vec<wire::Message> {
        stored(&mut self.api, name, partition, count).await
    }
}

fn attached_to(address: &str) -> Options {
    Options::default().with_argument("--nats-servers").with_argument(format!("nats://{address}"))
}

async fn create_on(api: &mut Client, name: &str, subject: &str, group: &str) {
    let (subject, group) = (subject.to_owned(), group.to_owned());
    let request = wire::CreateStreamRequest { subject, group, ..stream(name) };
    within("a stream", api.create_stream(request)).await.expect("the stream can be created");
}

async fn stored(api: &mut Client, name: &str, partition: i32, count: usize) -> Vec<wire::Message> {
    let forever = wire::StopPosition::StopOnCancel.into();
    let request = wire::SubscribeRequest { stop_position: forever, ..subscribe(name, partition) };
    open(api, request).await.expect("the partition can be read").take(count).await
}

/// One header.
fn header(name: &str, value: &str) -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert(name, value);
    headers
}

/// Asks the server's metrics until a gauge has this value.
async fn until_gauge(server: &Server, name: &str, value: &str) {
    let wanted = format!("{name} {value}");
    let shown = async {
        while !server.http_get("/metrics").await.1.lines().any(|line| line == wanted) {
            next_check().await;
        }
    };
    within(&wanted, shown).await;
}
