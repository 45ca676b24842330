//! Every server of a cluster answers, wherever the partitions are.

use std::ops::Range;

use axum::body::Body;
use hyper_util::rt::{TokioExecutor, TokioIo};
use liftbridge_tests::api::{connect, stream, wire};
use liftbridge_tests::cluster::Cluster;
use liftbridge_tests::server::{Options, Server, next_check, within};
use rustix::process::Signal;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tonic::Code;

use super::client::{Answer, get, post};
use super::readers::{Events, Socket};
use super::{MESSAGES, PUBLISH, STREAM, assert_has, lines, list, numbers};

/// Three servers that all know the stream, and the id of its leader.
async fn start(replication_factor: i32, options: &Options) -> (Cluster, String) {
    let cluster = Cluster::start(3, options).await;
    let request = wire::CreateStreamRequest { replication_factor, ..stream(STREAM) };
    let mut client = connect(cluster.members[0].running()).await;
    // On a busy machine, a new cluster can lose its controller during the request.
    within("a new stream", async {
        while client.create_stream(request.clone()).await.is_err_and(|it| it.code() != Code::AlreadyExists) {
            next_check().await;
        }
    })
    .await;
    let mut leader = String::new();
    for member in &cluster.members {
        let is_whole = |it: &wire::PartitionMetadata| !it.leader.is_empty() && it.isr.len() == it.replicas.len();
        leader = cluster.until("a leader", &member.id, STREAM, is_whole).await.leader;
    }
    (cluster, leader)
}

/// Options with which no server loses its leaderships only because the machine is busy.
fn patient() -> Options {
    Options::default().with_config("clustering.session.timeout: 60s")
}

/// Repeats a request while it gets a 503, as senders do.
async fn retried<F: Future<Output = Answer>>(send: impl Fn() -> F) -> Answer {
    within("an answer other than 503", async {
        loop {
            match send().await {
                Answer { status: 503, body, .. } => {
                    eprintln!("repeated after: {body}");
                    next_check().await;
                }
                answer => return answer,
            }
        }
    })
    .await
}

/// Publishes the numbers, and returns the offset of the last one.
async fn publish(server: &Server, numbers: Range<u64>) -> u64 {
    let answer = retried(|| post(server, &format!("{PUBLISH}/json"), lines(numbers.clone())).send()).await;
    answer.json(200)["partitions"][0]["last"].as_u64().unwrap()
}

#[tokio::test]
async fn a_server_without_a_replica_publishes_and_reads_until_the_leader_is_gone() {
    let (mut cluster, leader) = start(1, &patient()).await;
    let other = cluster.other_than(&leader);
    assert_eq!(retried(|| get(other, MESSAGES).send()).await.json(200)["messages"], json!([]));
    let (mut events, mut socket) = (Events::open(get(other, MESSAGES)).await, Socket::open(other, MESSAGES).await);
    // A leader that has only begun can refuse the first rows of a request and store the others.
    publish(other, 0..1).await;
    assert_eq!(publish(other, 1..500).await, 499);
    let all: Vec<u64> = (0..500).collect();
    assert_eq!(numbers(&events.messages(500).await), all);
    assert_eq!(numbers(&socket.messages(500).await), all);
    // A position from one server is valid on each.
    assert_eq!(publish(other, 500..503).await, 502);
    for member in &cluster.members {
        let read = |query: String| retried(move || get(member.running(), &format!("{MESSAGES}?{query}")).send());
        let page = read(format!("from={}", events.last_id)).await.json(200);
        assert_eq!(numbers(list(&page["messages"])), [500, 501, 502], "{}", member.id);
        assert_eq!(read("partition=0&from=504".to_owned()).await.refusal(416, "beyond_end")["end"], 503);
    }

    cluster.member(&leader).kill().await;
    let answer = post(cluster.other_than(&leader), &format!("{PUBLISH}/json?timeout=1"), "1").send().await;
    assert_eq!(
        (&answer.refusal(503, "unavailable")["published"], answer.header("retry-after")),
        (&json!(0), Some("1"))
    );
}

#[tokio::test]
async fn a_publish_without_its_acknowledgement_may_be_stored_and_is_not_read() {
    let (mut cluster, leader) = start(3, &patient().with_config("clustering.replica.max.lag.time: 5m")).await;
    publish(cluster.member(&leader).running(), 0..1).await;
    cluster.members.iter().filter(|it| it.id != leader).for_each(|follower| follower.running().signal(Signal::STOP));
    // A signal takes a moment, in which a follower can still acknowledge.
    let server = cluster.member(&leader).running();
    let mut acknowledged = 1;
    let answer = loop {
        match post(server, &format!("{PUBLISH}/json?timeout=1"), "1").send().await {
            Answer { status: 200, .. } => acknowledged += 1,
            answer => break answer,
        }
    };
    assert_has(&answer.json(503), json!({"published": 0, "stored": "unknown", "unknown_rows": [[1, 1]]}));
    assert_eq!(list(&get(server, MESSAGES).send().await.json(200)["messages"]).len(), acknowledged);
}

#[tokio::test]
async fn events_go_on_without_gap_or_repetition_when_the_leader_is_killed() {
    let (mut cluster, leader) = start(3, &Options::default()).await;
    let mut readers = Vec::new();
    // One of these two servers becomes the leader, and the other one reads from it.
    for member in cluster.members.iter().filter(|member| member.id != leader) {
        readers.push(Events::open(get(member.running(), &format!("{MESSAGES}?from=earliest"))).await);
    }
    publish(cluster.other_than(&leader), 0..200).await;
    cluster.member(&leader).kill().await;
    let last = publish(cluster.other_than(&leader), 200..400).await;
    for events in &mut readers {
        let messages = events.messages(usize::try_from(last).unwrap() + 1).await;
        assert!(messages.iter().map(|message| message["offset"].as_u64().unwrap()).eq(0..=last), "{messages:?}");
        let mut read = numbers(&messages);
        // A request that got a 503 may have left any of its rows in the log.
        if read.len() > 400 {
            read.sort_unstable();
            read.dedup();
        }
        assert_eq!(read, (0..400).collect::<Vec<_>>());
    }
}

/// Asks for `/health` on a connection that the client would keep, and returns when the server has closed it.
async fn until_closed_in_both_versions(server: &Server) -> String {
    let mut first = TcpStream::connect(server.http).await.unwrap();
    first.write_all(b"GET /health HTTP/1.1\r\nhost: localhost\r\n\r\n").await.unwrap();
    let second = TokioIo::new(TcpStream::connect(server.http).await.unwrap());
    let (mut sender, connection) = hyper::client::conn::http2::handshake(TokioExecutor::new(), second).await.unwrap();
    let connection = tokio::spawn(connection);
    let request = hyper::Request::get("http://localhost/health").body(Body::empty()).unwrap();
    assert_eq!(sender.send_request(request).await.unwrap().status(), 200);
    within("a GOAWAY", connection).await.unwrap().unwrap();
    let mut answer = String::new();
    within("the end of the connection", first.read_to_string(&mut answer)).await.unwrap();
    answer
}

#[tokio::test]
async fn a_server_that_has_lost_its_cluster_sends_its_clients_away() {
    let (cluster, leader) = start(3, &Options::default()).await;
    let server = cluster.members.iter().find(|it| it.id == leader).unwrap().running();
    publish(server, 0..1).await;
    let mut events = Events::open(get(server, MESSAGES)).await;
    let socket = Socket::open(server, MESSAGES).await;
    let without_credit = Socket::open(server, &format!("{MESSAGES}?credit=0")).await;
    cluster.members.iter().filter(|it| it.id != leader).for_each(|other| other.running().signal(Signal::STOP));
    let unacknowledged = async {
        loop {
            // A signal takes a moment, in which the followers can still acknowledge.
            let answer = post(server, &format!("{PUBLISH}/json?timeout=300"), "1").send().await;
            if answer.status != 200 {
                return answer;
            }
        }
    };
    let (answer, _) = tokio::join!(unacknowledged, until_closed_in_both_versions(server));
    answer.refusal(503, "unavailable");
    assert_eq!(answer.header("connection"), Some("close"));
    while events.next().await.is_some() {}
    assert_eq!([socket.rest().await.1, without_credit.rest().await.1], [1013; 2]);

    // A client that comes back is answered, and is not kept.
    assert!(until_closed_in_both_versions(server).await.contains("connection: close"));
    get(server, &format!("{MESSAGES}?from={}&wait=60", events.last_id)).send().await.refusal(503, "unavailable");
    assert_eq!(Events::open(get(server, MESSAGES)).await.next().await, None);
    let refused = post(server, &format!("{PUBLISH}/json"), "1").send().await;
    assert_eq!(refused.refusal(503, "unavailable")["stored"], "no");
}

#[tokio::test]
async fn a_server_that_has_lost_its_cluster_keeps_the_readers_of_a_stream_that_only_it_has() {
    let (cluster, leader) = start(1, &Options::default()).await;
    let server = cluster.members.iter().find(|it| it.id == leader).unwrap().running();
    let mut earlier = Events::open(get(server, MESSAGES)).await;
    cluster.members.iter().filter(|it| it.id != leader).for_each(|other| other.running().signal(Signal::STOP));
    until_closed_in_both_versions(server).await;
    let mut later = Socket::open(server, MESSAGES).await;
    publish(server, 7..8).await;
    assert_eq!([numbers(&earlier.messages(1).await), numbers(&later.messages(1).await)], [[7]; 2]);
}
