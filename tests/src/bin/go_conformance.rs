//! Starts servers for the Go programs in `conformance/go`, which do the actual checks. `cargo xtask conformance` builds
//! and starts this program.
//!
//! The programs run the unchanged Go client against a new server, against a cluster that is just starting, and with its
//! consumer groups against a cluster of three. The Go client of NATS meets two servers: one with the embedded endpoint,
//! and one that is connected to a NATS server. One more program uses the calls that take FlatBuffers.

use std::net::TcpListener;
use std::path::Path;

use liftbridge_client::{CheckChanges, Client, NewSchema, NewStream, SchemaCheck, SchemaDefinition, SchemaType};
use liftbridge_tests::cluster::Cluster;
use liftbridge_tests::nats::NatsServer;
use liftbridge_tests::server::{Options, Server, command};
use tempfile::TempDir;
use tokio::process::Command;

/// The timeout between members of a consumer group and their coordinator. It is so short that the tests can lose
/// several of them within a minute.
const GROUP_TIMEOUT: &str = "6s";

/// The number of subscriptions that a server allows. One connection opens all of them at once, which is more than
/// gRPC servers usually allow.
const SUBSCRIPTIONS_MAX: &str = "8300";

#[tokio::main]
async fn main() {
    let nats = NatsServer::start(&[]).await.expect("NATS clients cannot be tested: install `nats-server`");
    let folder = TempDir::with_prefix("liftbridge-conformance-").expect("a temporary directory");
    let options = Options::default()
        .with_config("nats.listen: 127.0.0.1:0")
        .with_config(format!("groups.consumer.timeout: {GROUP_TIMEOUT}"))
        .with_config(format!("groups.coordinator.timeout: {GROUP_TIMEOUT}"))
        .with_config(format!("limits.subscriptions: {SUBSCRIPTIONS_MAX}"));
    for (name, package) in [("alone", "."), ("flatbuffers", "./flatbuffers")] {
        let server = Server::start_with(&folder.path().join(name), &options).await;
        if name == "flatbuffers" {
            create_checked_stream(&server).await;
        }
        run(go(package).env("LIFTBRIDGE_ADDRESS", server.grpc.to_string())).await;
    }
    from_the_first_moment(folder.path()).await;
    consumer_groups(&options).await;
    let endpoint = options.clone().with_argument("--embedded-nats");
    let attached = options.with_argument(format!("--nats-servers=nats://{}", nats.address));
    for (name, options) in [("endpoint", endpoint), ("attached", attached)] {
        let server = Server::start_with(&folder.path().join(name), &options).await;
        let address = server.nats.map_or_else(|| nats.address.clone(), |own| own.to_string());
        run(go("./nats").env("LIFTBRIDGE_ADDRESS", server.grpc.to_string()).env("NATS_ADDRESS", address)).await;
    }
}

/// The Go client has no call for this.
async fn create_checked_stream(server: &Server) {
    let text = r#"{"type": "record", "name": "Order", "fields": [
        {"name": "zip", "type": "string"}, {"name": "count", "type": "int"}]}"#;
    let client = Client::builder([server.grpc.to_string()]).connect().await.expect("the server is ready");
    let schema = NewSchema::new("checked-value", SchemaDefinition::new(SchemaType::Avro, text));
    client.register_schema(schema).await.expect("the schema is valid");
    let checks = CheckChanges::new().check(SchemaCheck::Full);
    client.create_checked_stream(NewStream::new("checked"), checks).await.expect("the name is free");
}

/// The Go program kills the servers itself.
async fn consumer_groups(options: &Options) {
    let cluster = Cluster::start(3, options).await;
    let servers = cluster.members.iter().map(|member| {
        let server = member.running();
        format!("{}={}={}", member.id, server.grpc, server.process_id())
    });
    run(go("./cluster").env("LIFTBRIDGE_SERVERS", servers.collect::<Vec<_>>().join(","))).await;
}

/// Starts three servers at the same time, as `docs/clustering.md` describes, and uses them before they are ready.
async fn from_the_first_moment(folder: &Path) {
    // All listeners are open at the same time, so that their ports differ.
    let listeners = [(); 6].map(|()| TcpListener::bind("127.0.0.1:0").expect("a free port"));
    let addresses = listeners.map(|listener| listener.local_addr().expect("it is bound").to_string());
    let (clients, peers) = addresses.split_at(3);
    let start = |number: usize| {
        let mut server = command(&folder.join(format!("founding-{number}")), &Options::default());
        server.args(["--http-listen", "off", "--id", &format!("server-{number}"), "--listen", &clients[number]]);
        server.args(["--cluster-listen", &peers[number]]);
        // The first server creates the cluster, after it has asked the second one whether there already is one. The
        // others join through the first.
        match number {
            0 => server.args(["--raft-bootstrap-seed", "--join", &peers[1]]),
            _ => server.args(["--join", &peers[0]]),
        };
        server.kill_on_drop(true).spawn().expect("liftbridged can be run")
    };
    let _servers = [0, 1, 2].map(start);
    run(go("./founding").env("LIFTBRIDGE_ADDRESSES", clients.join(","))).await;
}

fn go(package: &str) -> Command {
    let mut program = Command::new("go");
    program.args(["run", package]).current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../conformance/go"));
    program.env("LIFTBRIDGE_LIMITS_SUBSCRIPTIONS", SUBSCRIPTIONS_MAX);
    program
}

/// It panics if the program fails, because that makes the servers show their logs.
async fn run(program: &mut Command) {
    let status = program.status().await.expect("the Go client cannot be tested: install Go");
    assert!(status.success(), "the Go program has ended with {status}");
}
