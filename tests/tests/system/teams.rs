//! Two teams on one server: what the server does for one of them needs its rights, and costs the other one nothing.

mod audit;
mod decoding;
mod link_checks;
mod links;
mod queue_owners;
mod schemas;

use axum::body::Body;
use hyper::Method;
use liftbridge_tests::admin::Ran;
use liftbridge_tests::server::{Options, Server, binary, next_check, within};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::access::{Client, basic, enforcing, guarded, password};
use crate::http::client::{Answer, request};

/// `ada` and `bob` have all rights on `ada-*` and `bob-*`, and each has a stream such as `ada-in`.
struct Teams {
    server: Server,
    root: Client,
    data: TempDir,
}

impl Teams {
    async fn start() -> Self {
        Self::start_with(enforcing()).await
    }

    async fn start_with(options: Options) -> Self {
        let (server, root, data) = guarded(options).await;
        let teams = Self { server, root, data };
        for user in ["ada", "bob"] {
            let rules = ["stream", "group"].map(|kind| format!("allow {user} all {kind}:{user}-*"));
            teams.root.add(&[&rules[0], &rules[1]]).await;
            teams.post("root", "/v1/streams", json!({ "name": format!("{user}-in") })).await.json(201);
        }
        teams
    }

    async fn admin(&self, user: &str, line: &str) -> Ran {
        let mut command = tokio::process::Command::new(binary("liftbridge-admin"));
        command.args(["--address", &self.server.grpc.to_string(), "--user", user]).args(line.split(' '));
        let output = within(line, command.env("LIFTBRIDGE_PASSWORD", password(user)).output()).await.unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        Ran { code: output.status.code().unwrap(), stdout: text(output.stdout), stderr: text(output.stderr) }
    }

    async fn run(&self, user: &str, line: &str) -> String {
        self.admin(user, line).await.succeeded()
    }

    async fn until_output(&self, line: &str, text: &str) -> String {
        within(&format!("`{text}` in the output of `{line}`"), async {
            loop {
                let output = self.admin("root", line).await.stdout;
                if output.contains(text) {
                    return output;
                }
                next_check().await;
            }
        })
        .await
    }

    async fn send(&self, user: &str, method: Method, path: &str, body: impl Into<Body>) -> Answer {
        request(&self.server, method, path, body.into())
            .header("authorization", &basic(user, &password(user)))
            .send()
            .await
    }

    async fn get(&self, user: &str, path: &str) -> Answer {
        self.send(user, Method::GET, path, "").await
    }

    async fn post(&self, user: &str, path: &str, body: Value) -> Answer {
        self.send(user, Method::POST, path, body.to_string()).await
    }

    async fn publish(&self, user: &str, stream: &str, value: impl Into<Body>) -> Answer {
        self.send(user, Method::POST, &format!("/v1/streams/{stream}/publish/raw"), value).await
    }

    async fn count(&self, stream: &str) -> u64 {
        self.get("root", &format!("/v1/streams/{stream}")).await.json(200)["messages"].as_u64().unwrap()
    }

    async fn until_count(&self, stream: &str, count: u64) {
        within(&format!("{count} messages in `{stream}`"), async {
            while self.count(stream).await < count {
                next_check().await;
            }
        })
        .await;
    }

    /// Returns the bytes with which a value names the schema.
    async fn register(&self, subject: &str, language: &str, schema: Value) -> Vec<u8> {
        let body = json!({ "schemaType": language, "schema": schema.to_string() });
        let id =
            self.post("root", &format!("/subjects/{subject}/versions"), body).await.json(200)["id"].as_u64().unwrap();
        id.to_be_bytes()[3..].to_vec()
    }

    /// Rejects so many messages of `ada-q`.
    async fn reject(&self, mut count: usize) {
        while count > 0 {
            let taken =
                self.post("root", &format!("/v1/queues/ada-q/take?wait=60&limit={count}"), json!({})).await.json(200);
            let messages = taken["messages"].as_array().unwrap();
            assert!(!messages.is_empty());
            let outcomes = messages.iter().map(|message| json!({ "ticket": message["ticket"], "outcome": "reject" }));
            self.post("root", "/v1/queues/ada-q/settle", outcomes.collect()).await.json(200);
            count -= messages.len();
        }
    }

    /// Waits until the server has tried a copy, and has kept the message for this reason.
    async fn until_copy_waits(&self, reason: &str) {
        self.until_logged("failed messages wait for their copies", reason).await;
    }

    async fn until_logged(&self, message: &str, reason: &str) {
        let is_it = |line: &str| line.contains(message) && line.contains(reason);
        within(reason, async {
            while !self.server.stderr().so_far().lines().any(is_it) {
                next_check().await;
            }
        })
        .await;
    }
}
