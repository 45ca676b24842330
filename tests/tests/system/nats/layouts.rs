//! Clusters whose servers have NATS in different ways. Each partition has each message once, whichever server leads it
//! and whichever way the message came.

use std::collections::BTreeSet;
use std::time::Duration;

use async_nats::Client as NatsClient;
use liftbridge_tests::api::{Client, connect, message, metadata, open, publish, stream, subscribe, values, wire};
use liftbridge_tests::cluster::Cluster;
use liftbridge_tests::nats::{NatsServer, client};
use liftbridge_tests::server::{Options, next_check, within};
use rustix::process::Signal;

use super::{attached_to, header};

const SUBJECT: &str = "news.eu";
/// Streams of one load-balance group.
const GROUP: [&str; 3] = ["worker-0", "worker-1", "worker-2"];

fn embedded() -> Options {
    Options::default().with_config("nats: {embedded: true, listen: \"127.0.0.1:0\"}")
}

/// A cluster with streams that store the messages on [`SUBJECT`]. Each server leads some of them.
struct Layout {
    cluster: Cluster,
    streams: Vec<String>,
    /// The texts published so far.
    published: Vec<String>,
}

impl Layout {
    /// Creates the streams through this server, which waits until they get the messages published at the NATS that it
    /// is attached to.
    async fn new(cluster: Cluster, creator: usize) -> Self {
        let mut layout = Self { cluster, streams: Vec::new(), published: Vec::new() };
        let count = layout.cluster.members.len();
        let mut api = connect(layout.cluster.members[creator].running()).await;
        for name in GROUP {
            let (subject, group) = (SUBJECT.to_owned(), "workers".to_owned());
            let replication_factor = i32::try_from(count).unwrap();
            let request = wire::CreateStreamRequest { subject, group, replication_factor, ..stream(name) };
            within("a stream", api.create_stream(request)).await.unwrap();
        }
        while layout.leaders(creator).await.len() < count {
            let number = layout.streams.len();
            let name = format!("stream-{number}");
            let subject = if number.is_multiple_of(2) { SUBJECT } else { "news.*" }.to_owned();
            let replication_factor = i32::try_from(count).unwrap();
            let request = wire::CreateStreamRequest { subject, replication_factor, ..stream(&name) };
            within("a stream", api.create_stream(request)).await.unwrap();
            layout.streams.push(name);
        }
        layout
    }

    /// The servers that lead a stream, as this one knows it.
    async fn leaders(&self, asked: usize) -> BTreeSet<String> {
        let told = metadata(&mut connect(self.cluster.members[asked].running()).await).await.unwrap();
        let streams = told.stream_metadata.into_iter().filter(|stream| self.streams.contains(&stream.name));
        streams.flat_map(|stream| stream.partitions.into_values()).map(|partition| partition.leader).collect()
    }

    /// Publishes a message that every stream is to have once.
    async fn publish_over(&mut self, nats: &NatsClient) {
        let text = self.next_text();
        let asking = nats.request_with_headers(SUBJECT, header("Liftbridge-Ack", "all"), text.into());
        let answer = within("an ack", asking).await.unwrap().payload;
        assert!(String::from_utf8_lossy(&answer).contains("offset"), "{answer:?}");
    }

    /// The same through the API of each server that runs, by the name of a stream and by its subject.
    async fn publish_over_api(&mut self, servers: impl IntoIterator<Item = usize>) {
        for server in servers {
            let mut api = connect(self.cluster.members[server].running()).await;
            let text = self.next_text();
            let mut request = tonic::Request::new(publish("stream-0", 0, &text));
            request.set_timeout(Duration::from_secs(60));
            within("an ack", api.publish(request)).await.unwrap();
            self.publish_to_subject(server).await;
        }
    }

    async fn publish_to_subject(&mut self, server: usize) {
        let text = self.next_text();
        let mut api = connect(self.cluster.members[server].running()).await;
        let asking = api.publish_to_subject(message(SUBJECT, &text, Duration::from_secs(60)));
        within("an ack", asking).await.unwrap();
    }

    fn next_text(&mut self) -> String {
        let text = self.published.len().to_string();
        self.published.push(text.clone());
        text
    }

    /// Every stream has every message once. One more is published behind them: a second copy of another would be before
    /// it.
    async fn check(&mut self, nats: &NatsClient, asked: usize) {
        let mut api = connect(self.cluster.members[asked].running()).await;
        for name in &self.streams {
            kept(&mut api, name, self.published.len()).await;
        }
        self.publish_over(nats).await;
        for name in &self.streams {
            let mut found = values(&kept(&mut api, name, self.published.len()).await);
            assert_eq!(found.last(), self.published.last(), "{name}: {found:?}");
            found.sort_by_key(|text| text.parse::<usize>().unwrap());
            assert_eq!(found, self.published, "{name}");
        }
        let all_shared = async {
            loop {
                let mut found = Vec::new();
                for name in GROUP {
                    let request = wire::SubscribeRequest { read_isr_replica: true, ..subscribe(name, 0) };
                    found.extend(values(&open(&mut api, request).await.unwrap().to_end().await.0));
                }
                found.sort_by_key(|text| text.parse::<usize>().unwrap());
                if found.len() >= self.published.len() {
                    return found;
                }
            }
        };
        assert_eq!(within("each message in a stream of the group", all_shared).await, self.published);
    }
}

/// So many messages of a stream from the first, as soon as they are there. Any replica has them.
async fn kept(api: &mut Client, name: &str, count: usize) -> Vec<wire::Message> {
    let forever = wire::StopPosition::StopOnCancel.into();
    let request = wire::SubscribeRequest { stop_position: forever, read_isr_replica: true, ..subscribe(name, 0) };
    open(api, request).await.expect("the partition can be read").take(count).await
}

#[tokio::test]
async fn servers_that_are_attached_to_one_of_them_store_each_message_once() {
    let mut cluster = Cluster::start(1, &embedded()).await;
    let address = cluster.members[0].running().nats.unwrap().to_string();
    for _ in 0..2 {
        cluster.grow(&attached_to(&address.replace("127.0.0.1", "localhost"))).await;
    }
    let mut layout = Layout::new(cluster, 0).await;
    let nats = client(&address).await;
    for _ in 0..10 {
        layout.publish_over(&nats).await;
    }
    layout.publish_over_api(0..3).await;
    layout.check(&nats, 0).await;

    layout.cluster.member("node-2").kill().await;
    within("leaders that run", async { while layout.leaders(0).await.contains("node-2") {} }).await;
    layout.publish_over(&nats).await;
    layout.publish_over_api(0..2).await;
    layout.check(&nats, 0).await;
}

#[tokio::test]
async fn a_cluster_of_which_some_servers_are_attached_stores_each_message_once() {
    let Some(nats_server) = NatsServer::start(&[]).await else { return };
    let mut cluster = Cluster::start(1, &embedded()).await;
    let endpoint = cluster.members[0].running().nats.unwrap().to_string();
    for options in [attached_to(&nats_server.address), attached_to(&nats_server.address), Options::default()] {
        cluster.grow(&options).await;
    }
    let mut layout = Layout::new(cluster, 1).await;
    let (inside, outside) = (client(&endpoint).await, client(&nats_server.address).await);
    for _ in 0..10 {
        layout.publish_over(&inside).await;
        layout.publish_over(&outside).await;
    }
    layout.publish_over_api(0..3).await;
    // A server without NATS stores a message for one stream in that stream alone.
    layout.publish_to_subject(3).await;
    layout.check(&outside, 0).await;

    layout.cluster.member("node-1").kill().await;
    within("leaders that run", async { while layout.leaders(0).await.contains("node-1") {} }).await;
    // From here on the others have their messages through the second attached server: it creates a stream when each
    // leader is reached.
    let mut api = connect(layout.cluster.members[2].running()).await;
    let request = wire::CreateStreamRequest { partitions: 3, ..stream("led-by-all") };
    within("a stream", api.create_stream(request)).await.unwrap();
    layout.publish_over(&inside).await;
    layout.publish_over(&outside).await;
    layout.publish_over_api([0, 2]).await;
    layout.publish_to_subject(3).await;
    layout.check(&outside, 0).await;
}

#[tokio::test]
async fn a_server_finds_its_cluster_through_the_endpoint_of_the_founder() {
    let directory = tempfile::TempDir::new().unwrap();
    let member = |options: Options, id: &str| {
        options.with_argument("--id").with_argument(id).with_argument("--cluster-listen").with_argument("127.0.0.1:0")
    };
    let start = async |options: Options, id: &str| {
        liftbridge_tests::server::Server::start_with(&directory.path().join(id), &member(options, id)).await
    };
    let founder = start(embedded().with_argument("--raft-bootstrap-seed"), "a").await;
    let second = start(attached_to(&founder.nats.unwrap().to_string()), "b").await;
    // The stream is reached at once, so that no caller waits for a NATS server that says nothing.
    for (number, server) in [&second, &founder, &second].into_iter().enumerate() {
        let mut request = tonic::Request::new(stream(&format!("stream-{number}")));
        request.set_timeout(Duration::from_secs(60));
        within("a stream", connect(server).await.create_stream(request)).await.unwrap();
    }
    assert_eq!(metadata(&mut connect(&second).await).await.unwrap().brokers.len(), 2);
    let told = second.stderr().so_far();
    assert!(!told.contains("may not reach it yet"), "{told}");
}

#[tokio::test]
async fn a_leader_that_has_lost_its_cluster_leaves_its_group_until_the_cluster_is_back() {
    let Some(nats_server) = NatsServer::start(&[]).await else { return };
    let cluster = Cluster::start(3, &attached_to(&nats_server.address)).await;
    let request = wire::CreateStreamRequest {
        subject: "jobs".to_owned(),
        group: "workers".to_owned(),
        replication_factor: 3,
        ..stream("jobs")
    };
    connect(cluster.members[0].running()).await.create_stream(request).await.unwrap();
    let leader = cluster.until("all replicas", "node-0", "jobs", |it| it.isr.len() == 3).await.leader;
    let nats = client(&nats_server.address).await;
    let publish = async || {
        let request = async_nats::Request::new().headers(header("Liftbridge-Ack", "all"));
        let answer = nats.send_request("jobs", request.timeout(Some(Duration::from_millis(300)))).await;
        answer.map(drop).map_err(|error| error.kind())
    };
    let until = async |what, wanted| {
        let asking = async {
            while publish().await != wanted {
                next_check().await;
            }
        };
        within(what, asking).await;
    };
    let signal_others = |signal| {
        cluster.members.iter().filter(|it| it.id != leader).for_each(|other| other.running().signal(signal));
    };
    until("an ack", Ok(())).await;
    signal_others(Signal::STOP);
    until("the end of the subscription", Err(async_nats::RequestErrorKind::NoResponders)).await;
    signal_others(Signal::CONT);
    until("an ack after the outage", Ok(())).await;
}
