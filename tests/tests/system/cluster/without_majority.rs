//! Two of three servers are down.

use std::time::{Duration, Instant};

use futures_util::StreamExt as _;
use liftbridge_tests::admin::{Ran, admin};
use liftbridge_tests::api::{
    assert_refused, connect, metadata, open, publish, read_committed, subscribe, values, wire,
};
use liftbridge_tests::cluster::Cluster;
use liftbridge_tests::server::{Options, Server, next_check, within};
use tonic::Code;
use tonic::transport::Endpoint;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use super::{STREAM, assert_kept, publish_through, replicated};

/// What a busy machine may need to start a command, besides the time that command is given.
const SLACK: Duration = Duration::from_secs(5);

/// A cluster of which only the leader of the stream's partition runs, the leader's id, and the acknowledged texts.
async fn left_alone() -> (Cluster, String, Vec<String>) {
    let mut cluster = Cluster::start(3, &Options::default()).await;
    connect(cluster.members[0].running()).await.create_stream(replicated()).await.expect("the stream is created");
    let acked = publish_through(&mut connect(cluster.members[0].running()).await, "before").await;
    let leader = cluster.until("a full set", "node-0", STREAM, |partition| partition.isr.len() == 3).await.leader;
    for member in cluster.members.iter_mut().filter(|member| member.id != leader) {
        member.kill().await;
    }
    (cluster, leader, acked)
}

/// Runs a command that has to fail, with this timeout.
async fn refused(server: &Server, seconds: u64, command: &[&str]) -> Ran {
    let timeout = format!("{seconds}s");
    let arguments: Vec<&str> = ["--timeout", &timeout].into_iter().chain(command.iter().copied()).collect();
    let began = Instant::now();
    let ran = admin(server, &arguments).await;
    let took = began.elapsed();
    assert_eq!(ran.code, 1, "{command:?}: {}", ran.stderr);
    assert!(took < Duration::from_secs(seconds) + SLACK, "{command:?} took {took:?}");
    ran
}

/// Asserts that clients are told of no server that is down: some connect to each that is listed, or not at all.
async fn assert_lists_only(alone: &str, server: &Server) {
    let told = metadata(&mut connect(server).await).await.expect("what is known");
    let listed: Vec<&str> = told.brokers.iter().map(|broker| broker.id.as_str()).collect();
    assert_eq!(listed, [alone]);
    for partition in told.stream_metadata.iter().flat_map(|stream| stream.partitions.values()) {
        assert!(partition.leader == alone || partition.leader.is_empty(), "{partition:?}");
        assert_eq!(partition.isr, [alone], "clients pick any of them");
    }
}

/// Asserts that what needs a majority is refused in time, and that the reason names the missing servers.
async fn assert_names_the_missing(cluster: &Cluster, alone: &str) {
    let server = cluster.members.iter().find(|member| member.id == alone).expect("a member of this id").running();
    let missing: Vec<&str> =
        cluster.members.iter().map(|member| member.id.as_str()).filter(|id| *id != alone).collect();
    let commands: [(u64, &[&str]); 4] = [
        (3, &["cluster", "remove", missing[0]]),
        (3, &["streams", "create", "--name", "new"]),
        (3, &["publish", STREAM, "lost"]),
        (3, &["subscribe", STREAM]),
    ];
    for (seconds, command) in commands {
        let said = refused(server, seconds, command).await.stderr;
        let why = format!("the cluster has no majority, `{}`, `{}` cannot be reached", missing[0], missing[1]);
        assert!(said.contains(&why), "{command:?}: {said}");
    }
}

#[tokio::test]
async fn what_needs_a_majority_is_refused_in_time_by_the_one_that_is_left() {
    let (mut cluster, alone, _) = left_alone().await;
    assert_names_the_missing(&cluster, &alone).await;
    assert_lists_only(&alone, cluster.member(&alone).running()).await;
}

/// What the health service says about this name, on a new connection.
async fn health_of(server: &Server, service: &str) -> Option<ServingStatus> {
    let channel = Endpoint::from_shared(format!("http://{}", server.grpc)).ok()?.connect().await.ok()?;
    let answer = HealthClient::new(channel).check(HealthCheckRequest { service: service.to_owned() }).await;
    Some(answer.ok()?.into_inner().status())
}

#[tokio::test]
async fn the_one_that_is_left_sends_clients_away_and_serves_those_that_insist() {
    let (mut cluster, alone, acked) = left_alone().await;
    let server = cluster.member(&alone).running();
    within("a lost cluster", async {
        while health_of(server, "proto.API").await != Some(ServingStatus::NotServing) {
            next_check().await;
        }
    })
    .await;
    assert_eq!(health_of(server, "").await, Some(ServingStatus::Serving));

    let leader_in = |told: &wire::FetchMetadataResponse| {
        let stream = told.stream_metadata.iter().find(|stream| stream.name == STREAM).expect("the stream");
        stream.partitions[&0].leader.clone()
    };
    let mut client = connect(server).await;
    let first = client.fetch_metadata(wire::FetchMetadataRequest::default()).await.expect("the first is answered");
    assert_eq!(first.metadata().get("liftbridge-cluster").expect("a mark"), "lost");
    assert_eq!(leader_in(first.get_ref()), "");
    let refusal = "this server has lost its cluster: ask another server, or keep asking this one";
    assert_refused(open(&mut client, subscribe(STREAM, 0)).await, Code::Unavailable, refusal);
    let insisted = within("an answer", async {
        loop {
            match metadata(&mut client).await {
                Ok(told) => break told,
                Err(_) => next_check().await,
            }
        }
    });
    assert_eq!(leader_in(&insisted.await), alone);
    open(&mut client, subscribe(STREAM, 0)).await.expect("the client has insisted");

    let rust_client = liftbridge_client::Client::builder([server.grpc.to_string()]).connect().await.expect("a client");
    let from_start = liftbridge_client::Subscribe::new(STREAM).start(liftbridge_client::Start::Earliest);
    let mut messages = rust_client.subscribe(from_start).await.expect("the Rust client insists");
    let oldest = within("a message", messages.next()).await.expect("no end").expect("no error");
    assert_eq!(oldest.value, acked[0]);

    let folder = tempfile::TempDir::new().expect("a folder");
    let mirror = Server::start(folder.path()).await;
    let said = refused(&mirror, 10, &["links", "add", "source", "--servers", &server.grpc.to_string()]).await.stderr;
    assert!(said.contains("the source's server has lost its cluster"), "a link never takes old metadata: {said}");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
async fn a_server_that_is_started_alone_answers_what_it_can_and_goes_on_when_others_come() {
    let (mut cluster, alone, acked) = left_alone().await;
    cluster.member(&alone).kill().await;
    cluster.member(&alone).restart_alone().await;
    let server = cluster.member(&alone).running();
    let (status, body) = server.http_get("/ready").await;
    assert!(status == 503 && body.contains("the cluster has no majority"), "{status}: {body}");
    assert_eq!(admin(server, &["cluster", "health"]).await.code, 2);
    assert!(admin(server, &["cluster", "status"]).await.succeeded().contains("this may be old"));
    assert!(admin(server, &["cluster", "members"]).await.succeeded().contains("node-2"));
    let explained = admin(server, &["partitions", "explain", STREAM, "0"]).await.succeeded();
    assert!(explained.contains("its leader is starting"), "{explained}");

    assert_lists_only(&alone, server).await;
    let mut client = connect(server).await;
    let known = metadata(&mut client).await.expect("what is known").stream_metadata;
    assert!(known.iter().any(|stream| stream.name == STREAM));
    let from_replica = wire::SubscribeRequest { read_isr_replica: true, ..subscribe(STREAM, 0) };
    assert_refused(open(&mut client, from_replica).await, Code::FailedPrecondition, "Server not partition leader");
    let refusal = client.publish(publish(STREAM, 0, "lost")).await.expect_err("no server can store it");
    assert_eq!(refusal.code(), Code::FailedPrecondition, "{refusal}");
    assert_names_the_missing(&cluster, &alone).await;

    cluster.restart_all().await;
    let server = cluster.member(&alone).running();
    within("a ready server", server.stdout().line_with("liftbridged ready: ")).await.expect("it goes on");
    assert_eq!(server.http_get("/ready").await.0, 200);
    let after = publish_through(&mut client, "after").await;
    let leader = cluster.until("a leader", &alone, STREAM, |partition| !partition.leader.is_empty()).await.leader;
    let kept = read_committed(&mut connect(cluster.member(&leader).running()).await, STREAM, 0).await;
    assert_kept(&values(&kept), &[acked, after]);
}
