//! JetStream's API on real servers. `conformance/jetstream` has the tests with its own clients.

use std::time::Duration;

use async_nats::{Client, HeaderMap, Message};
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use liftbridge_tests::admin::admin;
use liftbridge_tests::cluster::Cluster;
use liftbridge_tests::server::{Options, Server, next_check, within};
use liftbridge_tests::{damage, nats};
use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::time::timeout;

use crate::fixtures::directory_with;

const LISTEN: &str = "nats: {embedded: true, listen: \"127.0.0.1:0\"}";
/// A publish gets no answer if its leader dies while it is on its way.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

struct Api(Client);

impl Api {
    async fn of(server: &Server) -> Self {
        Self(nats::client(&server.nats.expect("it serves NATS clients").to_string()).await)
    }

    /// Repeats a request while it finds no leader or gets no answer, as JetStream's clients do.
    async fn ask(&self, subject: &str, headers: &HeaderMap, body: &str) -> Value {
        within(subject, async {
            loop {
                let answer = self.0.request_with_headers(subject.to_owned(), headers.clone(), body.to_owned().into());
                if let Ok(Ok(answer)) = timeout(ANSWER_TIMEOUT, answer).await {
                    let answer: Value = serde_json::from_slice(&answer.payload).unwrap();
                    if answer["error"]["err_code"] != 10008 {
                        return answer;
                    }
                }
                next_check().await;
            }
        })
        .await
    }

    async fn call(&self, call: &str, request: Value) -> Value {
        let answer = self.ask(&format!("$JS.API.{call}"), &HeaderMap::new(), &request.to_string()).await;
        assert_eq!(answer.get("error"), None, "{call}");
        answer
    }

    /// Publishes a text that is also its message id, and returns its sequence.
    async fn publish(&self, subject: &str, text: &str) -> u64 {
        let mut headers = HeaderMap::new();
        headers.insert("Nats-Msg-Id", text);
        let ack = self.ask(subject, &headers, text).await;
        assert_eq!(ack.get("error"), None, "{text}");
        ack["seq"].as_u64().unwrap()
    }

    async fn pull(&self, count: usize) -> Vec<Message> {
        let inbox = self.0.new_inbox();
        let messages = self.0.subscribe(inbox.clone()).await.unwrap();
        self.0.publish_with_reply("$JS.API.CONSUMER.MSG.NEXT.A.c", inbox, count.to_string().into()).await.unwrap();
        within("the pulled messages", messages.take(count).collect()).await
    }

    /// The first and the last sequence of the stream.
    async fn sequences(&self) -> [Value; 2] {
        let info = self.call("STREAM.INFO.A", json!({})).await;
        ["first_seq", "last_seq"].map(|field| info["state"][field].clone())
    }
}

fn texts(messages: &[Message]) -> Vec<&str> {
    messages.iter().map(|message| str::from_utf8(&message.payload).unwrap()).collect()
}

#[tokio::test]
async fn what_a_limit_has_removed_stays_away_and_its_id_is_remembered() {
    let data = TempDir::new().unwrap();
    let options = Options::default().with_config(LISTEN);
    let server = Server::start_with(&data.path().join("data"), &options).await;
    let api = Api::of(&server).await;
    api.call("STREAM.CREATE.A", json!({ "name": "A", "max_msgs": 2 })).await;
    for text in ["one", "two", "three"] {
        api.publish("A", text).await;
    }
    assert_eq!(api.sequences().await, [2, 3]);
    api.call("STREAM.UPDATE.A", json!({ "name": "A" })).await;
    assert_eq!(api.publish("A", "one").await, 1);
    server.stop().await;

    let server = Server::start_with(&data.path().join("data"), &options).await;
    let api = Api::of(&server).await;
    assert_eq!(api.sequences().await, [2, 3]);
    assert_eq!(api.publish("A", "one").await, 1);
    server.stop().await;
}

#[tokio::test]
async fn a_consumer_goes_on_at_another_server_when_its_leader_is_killed() {
    let mut cluster = Cluster::start(3, &Options::default().with_config(LISTEN)).await;
    let api = Api::of(cluster.members[0].running()).await;
    let created = api.call("STREAM.CREATE.A", json!({ "name": "A", "subjects": ["a.*"], "num_replicas": 3 })).await;
    let leader = created["cluster"]["leader"].as_str().unwrap();
    let api = Api::of(cluster.other_than(leader)).await;
    let config =
        json!({ "durable_name": "c", "ack_policy": "explicit", "filter_subject": "a.x", "ack_wait": 1_000_000_000 });
    api.call("CONSUMER.CREATE.A.c", json!({ "stream_name": "A", "config": config })).await;
    for (subject, text) in [("a.x", "done"), ("a.y", "other"), ("a.x", "open")] {
        api.publish(subject, text).await;
    }
    let pulled = api.pull(2).await;
    assert_eq!(texts(&pulled), ["done", "open"]);
    within("a confirmed ack", api.0.request(pulled[0].reply.clone().unwrap(), "+ACK".into())).await.unwrap();

    cluster.member(leader).kill().await;
    assert_eq!(api.publish("a.x", "open").await, 3);
    assert_eq!(texts(&api.pull(1).await), ["open"]);
    assert_eq!(api.publish("a.x", "later").await, 4);
}

#[tokio::test]
async fn the_streams_and_consumers_of_level_27_can_be_read_and_their_indexes_are_rebuilt() {
    let directory = directory_with("jetstream-v27");
    let data = directory.path().join("data");
    assert!(damage::partition_directories(&data).iter().any(|partition| partition.join("subjects").exists()));
    let server = Server::start_with(&data, &Options::default().with_config(LISTEN)).await;
    let api = Api::of(&server).await;
    let state = api.call("STREAM.INFO.A", json!({ "subjects_filter": ">" })).await["state"].take();
    assert_eq!((&state["first_seq"], &state["subjects"]), (&json!(2), &json!({ "a.x": 2, "a.y": 1 })));
    let consumer = api.call("CONSUMER.INFO.A.c", json!({})).await;
    assert_eq!([&consumer["ack_floor"]["stream_seq"], &consumer["num_ack_pending"]], [2, 1]);
    assert_eq!(texts(&api.pull(1).await), ["new"]);
    assert_eq!(api.publish("answering", "first").await, 1);
    server.signal(Signal::TERM);
    let (_, log) = server.ended().await;
    assert!(log.contains("reading the whole stream"), "{log}");
}

/// The values that a reader of another protocol gets.
async fn values(server: &Server, stream: &str) -> Vec<String> {
    admin(server, &["subscribe", stream, "--values"]).await.succeeded().lines().map(str::to_owned).collect()
}

#[tokio::test]
async fn the_removals_of_level_29_can_be_read_with_and_without_the_files_of_the_indexes() {
    for has_index_files in [true, false] {
        let directory = directory_with("removals-v29");
        let data = directory.path().join("data");
        let partitions = damage::partition_directories(&data);
        let files = Vec::from_iter(partitions.iter().map(|it| it.join("subjects")).filter(|file| file.exists()));
        assert!(!files.is_empty());
        files.iter().filter(|_| !has_index_files).for_each(|file| std::fs::remove_file(file).unwrap());
        let server = Server::start_with(&data, &Options::default().with_config(LISTEN)).await;
        assert_eq!(values(&server, "A").await, ["kept", "new", "expiring"]);
        let api = Api::of(&server).await;
        let consumer = api.call("CONSUMER.INFO.JOBS.c", json!({})).await;
        assert_eq!([&consumer["num_pending"], &consumer["num_ack_pending"]], [1, 0]);
        assert_eq!(values(&server, "JOBS").await, ["exhausted", "waiting"]);
        server.signal(Signal::TERM);
        let (_, log) = server.ended().await;
        assert!(!log.contains("reading the whole stream"), "{log}");
    }
}

#[tokio::test]
async fn replaced_and_deleted_messages_stay_away_under_the_next_leader() {
    let mut cluster = Cluster::start(3, &Options::default().with_config(LISTEN)).await;
    let api = Api::of(cluster.members[0].running()).await;
    let config = json!({ "name": "A", "subjects": ["a.*"], "num_replicas": 3, "max_msgs_per_subject": 1 });
    let created = api.call("STREAM.CREATE.A", config).await;
    let leader = created["cluster"]["leader"].as_str().unwrap();
    let api = Api::of(cluster.other_than(leader)).await;
    for (subject, text) in [("a.x", "replaced"), ("a.x", "deleted"), ("a.y", "old")] {
        api.publish(subject, text).await;
    }
    api.call("STREAM.MSG.DELETE.A", json!({ "seq": 2 })).await;
    assert_eq!(api.publish("a.y", "new").await, 6);

    cluster.member(leader).kill().await;
    assert_eq!(api.sequences().await, [6, 6]);
    assert_eq!(values(cluster.other_than(leader), "A").await, ["new"]);
}

#[tokio::test]
async fn only_one_of_several_consumers_that_come_together_gets_the_jobs_of_a_work_queue() {
    let data = TempDir::new().unwrap();
    let server = Server::start_with(&data.path().join("data"), &Options::default().with_config(LISTEN)).await;
    let api = Api::of(&server).await;
    api.call("STREAM.CREATE.A", json!({ "name": "A", "retention": "workqueue" })).await;
    let create = async |name: &str| {
        let request = json!({ "stream_name": "A", "config": { "durable_name": name, "ack_policy": "explicit" } });
        let subject = format!("$JS.API.CONSUMER.CREATE.A.{name}");
        Api::of(&server).await.ask(&subject, &HeaderMap::new(), &request.to_string()).await["error"]["err_code"]
            .as_u64()
    };
    let mut errors = join_all(["a", "b", "c", "d"].map(create)).await;
    errors.sort_unstable();
    assert_eq!(errors, [None, Some(10099), Some(10099), Some(10099)]);
    server.stop().await;
}

#[tokio::test]
async fn two_streams_cannot_take_the_same_subject() {
    let data = TempDir::new().unwrap();
    let server = Server::start_with(&data.path().join("data"), &Options::default().with_config(LISTEN)).await;
    let api = Api::of(&server).await;
    let config = |name: &str, subject: &str| json!({ "name": name, "subjects": [subject] });
    api.call("STREAM.CREATE.A", config("A", "a.*.x")).await;
    api.call("STREAM.CREATE.B", config("B", "b")).await;
    for (call, name) in [("CREATE", "C"), ("UPDATE", "B")] {
        let request = config(name, "a.y.>").to_string();
        let answer = api.ask(&format!("$JS.API.STREAM.{call}.{name}"), &HeaderMap::new(), &request).await;
        assert_eq!(answer["error"]["err_code"], 10065, "{call}");
    }
    api.call("STREAM.UPDATE.A", config("A", "a.>")).await;
    server.stop().await;
}
