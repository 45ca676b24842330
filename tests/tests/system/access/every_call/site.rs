//! A server with data that the user without rights must neither see nor change.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::FutureExt as _;
use futures_util::future::FusedFuture as _;
use liftbridge_client::QueueChanges;
use liftbridge_proto::v1::links_client::LinksClient;
use liftbridge_proto::v1::transactions_client::TransactionsClient;
use liftbridge_proto::{api as wire, v1};
use liftbridge_tests::api as requests;
use liftbridge_tests::misbehaving::with_store;
use liftbridge_tests::server::{Server, next_check, within};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::time::timeout;
use tonic::Code;

use super::{http, jetstream};
use crate::access::{Client, enforcing, guarded, password};

/// The user who has a login and no right.
pub(super) const USER: &str = "eve";
/// The text in all fields of an input. A stream, a queue, a schema, a user and a transactional producer have this name.
pub(super) const TARGET: &str = "secret";
/// The text in their contents, and the name of others of each kind. No input has it, so no answer may have it.
pub(super) const HIDDEN: &str = "classified";

/// The other user's requests take milliseconds. Only a server that has stopped for it needs this long.
const OTHER_USER_TIME_MAX: Duration = Duration::from_secs(8);

pub(super) struct Site {
    pub(super) server: Server,
    pub(super) cluster_id: String,
    root: Client,
    other_user: Client,
    first_state: Vec<String>,
    _data: TempDir,
    _store: TempDir,
}

impl Site {
    pub(super) async fn start(pool_mib: usize) -> Self {
        let store = TempDir::new().unwrap();
        let options = with_store(enforcing(), store.path())
            .with_config("kafka.listen: 127.0.0.1:0")
            .with_config("nats: {embedded: true, listen: \"127.0.0.1:0\"}")
            .with_config("cursors.stream.partitions: 1")
            .with_config(format!("limits.requests.bytes: {pool_mib}MiB"));
        let (server, root, data) = guarded(options).await;
        root.put_user(USER, &password(USER)).await;
        root.add(&["allow ada write stream:orders", &format!("allow {HIDDEN} read stream:{HIDDEN}")]).await;
        root.add(&[&format!("allow {USER} read subject:{}", jetstream::INBOX)]).await;
        root.api().create_stream(requests::stream(HIDDEN)).await.unwrap();
        for name in [TARGET, HIDDEN] {
            add_data(&server, &root, name).await;
        }
        let source = LinksClient::new(root.0.clone()).describe(v1::DescribeSourceRequest::default()).await.unwrap();
        Self {
            cluster_id: source.into_inner().cluster_id,
            other_user: Client::of(&server, "ada").await,
            first_state: state(&server).await,
            root,
            server,
            _data: data,
            _store: store,
        }
    }

    /// Each right is an action and the kind of its resource, as in the table.
    pub(super) async fn rights_denied_since(&self, start: SystemTime) -> BTreeSet<String> {
        let since = start.duration_since(UNIX_EPOCH).unwrap().as_nanos().try_into().unwrap();
        let listed = self.root.access().list_denied(v1::ListDeniedRequest { since }).await.unwrap().into_inner();
        let own = listed.denied.iter().filter(|denial| denial.user == USER);
        own.map(|denial| format!("{} {}", denial.action, denial.resource.split(':').next().unwrap())).collect()
    }

    /// What has happened to the server and its data since the start.
    pub(super) async fn changes(&self) -> Vec<String> {
        let pairs = self.first_state.iter().zip(state(&self.server).await);
        let changed = pairs.filter(|(first, now)| *first != now).map(|(first, now)| format!("{first} became {now}"));
        let log = self.server.stderr().so_far();
        changed.chain(log.lines().filter(|line| line.contains("panicked")).map(str::to_owned)).collect()
    }

    /// Awaits a call. Meanwhile another user publishes and asks for health, and its failures are added to `faults`.
    pub(super) async fn beside_other_user<T>(&self, call: impl Future<Output = T>, faults: &mut Vec<String>) -> T {
        let (tell_end, end) = tokio::sync::oneshot::channel::<()>();
        let visits = async {
            let mut end = pin!(end.fuse());
            while !end.is_terminated() {
                faults.extend(self.visit().await.err());
                tokio::select! {
                    _ = &mut end => {}
                    () = next_check() => {}
                }
            }
        };
        tokio::join!(call.inspect(|_| drop(tell_end)), visits).0
    }

    async fn visit(&self) -> Result<(), String> {
        let both = async { tokio::join!(self.other_user.publish("orders"), self.server.http_get("/health")) };
        match timeout(OTHER_USER_TIME_MAX, both).await {
            Ok((Code::Ok, (200, _))) => Ok(()),
            Ok((code, health)) => Err(format!("another user's publish got {code:?}, and `/health` {health:?}")),
            Err(_) => {
                Err(format!("another user's publish and `/health` did not happen within {OTHER_USER_TIME_MAX:?}"))
            }
        }
    }

    /// For how long the server has computed since its start.
    pub(super) fn processor_time(&self) -> Duration {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.server.process_id())).unwrap();
        // These fields are `utime` and `stime`, in hundredths of a second.
        let ticks = stat.rsplit(") ").next().unwrap().split(' ').skip(11).take(2);
        Duration::from_millis(10 * ticks.map(|count| count.parse::<u64>().unwrap()).sum::<u64>())
    }

    /// Lowers the peak to the present resident memory, and returns that. Only Linux can do this.
    pub(super) fn reset_peak_bytes(&self) -> usize {
        std::fs::write(format!("/proc/{}/clear_refs", self.server.process_id()), "5").unwrap();
        self.peak_bytes()
    }

    pub(super) fn peak_bytes(&self) -> usize {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.server.process_id())).unwrap();
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("the server runs");
        peak.trim_end_matches("kB").trim().parse::<usize>().unwrap() * 1024
    }
}

async fn add_data(server: &Server, root: &Client, name: &str) {
    root.put_user(name, &password(name)).await;
    root.api().publish(requests::publish(name, 0, HIDDEN)).await.unwrap();
    let cursor = wire::SetCursorRequest {
        stream: name.to_owned(),
        cursor_id: format!("__group:{HIDDEN}-readers"),
        ..Default::default()
    };
    root.api().set_cursor(cursor).await.unwrap();
    let local = liftbridge_client::Client::local(&server.data).connect().await.unwrap();
    local.create_queue(name, QueueChanges::new().streams([TARGET, HIDDEN])).await.unwrap();
    local.create_table(liftbridge_client::NewTable::of(name)).await.unwrap();
    let transactional = v1::OpenTransactionalRequest { name: name.to_owned(), timeout_ms: 0 };
    // A name that a superuser opens has no owner until its first transaction.
    TransactionsClient::new(Client::of(server, "ada").await.0).open_transactional(transactional).await.unwrap();
    let schema = json!({ "type": "enum", "name": HIDDEN, "symbols": [HIDDEN] });
    let body = json!({ "schema": schema.to_string() });
    ask_as_root(server, &format!("POST /subjects/{name}/versions"), &body.to_string()).await;
    add_jetstream_data(server, &format!("{name}-js")).await;
}

/// Creates a JetStream stream with one message, and a consumer with the name [`TARGET`].
async fn add_jetstream_data(server: &Server, stream: &str) {
    let config = json!({ "name": stream, "description": HIDDEN, "allow_direct": true });
    let consumer = json!({ "stream_name": stream, "config": { "durable_name": TARGET, "description": HIDDEN } });
    for (subject, body) in [
        (format!("$JS.API.STREAM.CREATE.{stream}"), config.to_string()),
        (format!("$JS.API.CONSUMER.CREATE.{stream}.{TARGET}"), consumer.to_string()),
        (stream.to_owned(), HIDDEN.to_owned()),
    ] {
        let answer = within(&subject, jetstream::exchange(server, "root", &jetstream::publish(&subject, &body))).await;
        let answer: Value = serde_json::from_slice(&answer.expect("an answer")).unwrap();
        assert_eq!(answer.get("error"), None, "{subject}");
    }
}

/// What the superuser sees of the data.
async fn state(server: &Server) -> Vec<String> {
    let mut state = Vec::new();
    let messages = format!("/v1/streams/{TARGET}/messages?from=earliest");
    let access = ["/console/api/access", "/console/api/users", "/console/api/roles", "/console/api/quotas"];
    for path in access.into_iter().chain([&messages, "/schemas", "/config", "/mode"]) {
        state.push(ask_as_root(server, &format!("GET {path}"), "").await.to_string());
    }
    // These answers also have rates and ages, which change by themselves.
    for path in ["/v1/streams", "/v1/queues", "/v1/tables"] {
        let answer = ask_as_root(server, &format!("GET {path}"), "").await;
        let rows = answer.as_object().unwrap().values().filter_map(Value::as_array).flatten();
        let names = String::from_iter(rows.map(|row| row["name"].to_string()));
        assert!(names.contains(HIDDEN), "{answer}");
        state.push(names);
    }
    let stream = ask_as_root(server, &format!("GET /v1/streams/{TARGET}"), "").await;
    state.push(stream.get("settings").expect("a stream has settings").to_string());
    state
}

async fn ask_as_root(server: &Server, call: &str, body: &str) -> Value {
    let answer = within(call, http::exchange(server, &http::request("root", call, body))).await;
    assert_eq!(answer.status, Some(200), "{call}: {answer}");
    serde_json::from_slice(&answer.body).unwrap_or_else(|error| panic!("{call}: {error}: {answer}"))
}
