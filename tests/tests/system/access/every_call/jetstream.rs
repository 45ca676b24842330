//! The calls of JetStream's API. Their names come from the patterns that the server reads their subjects with.

use std::collections::BTreeSet;

use liftbridge_tests::server::Server;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

use super::protocol::{Answer, Protocol};
use super::read;
use super::site::{Site, USER};
use super::table::Row;
use crate::access::password;

/// Every user may get answers here.
pub(super) const INBOX: &str = "_INBOX.answers";

pub(super) struct JetStream;

impl Protocol for JetStream {
    const SECTION: &str = "jetstream";

    fn calls(&self) -> BTreeSet<String> {
        let source = read("crates/jetstream/src/protocol/calls.rs");
        let (parsing, _) = source.split_once("fn answer_type").unwrap();
        let patterns = parsing.lines().filter_map(|line| line.trim().strip_prefix('[')?.split_once("] =>"));
        let name_of =
            |pattern: &str| Vec::from_iter(pattern.split('"').skip(1).step_by(2).filter(|it| *it != "API")).join(".");
        // A reply to flow control has no answer, and its subject is known only to the client that was asked.
        let names = patterns.map(|(pattern, _)| name_of(pattern)).filter(|name| !name.is_empty() && name != "FC");
        names.chain(["ACK".to_owned()]).collect()
    }

    fn sample(&self, _site: &Site, row: &Row) -> Value {
        json!({ "body": row.input.get("body").cloned().unwrap_or_else(|| json!({})) })
    }

    fn encode(&self, row: &Row, input: &Value) -> Vec<u8> {
        let prefix = if row.call == "ACK" { "$JS" } else { "$JS.API" };
        let subject = format!("{prefix}.{}{}", row.call, row.input["names"].as_str().unwrap_or_default());
        publish(&subject, &input["body"].as_str().map_or_else(|| input["body"].to_string(), str::to_owned))
    }

    async fn send(&self, site: &Site, _row: &Row, request: Vec<u8>) -> Answer {
        let Some(body) = exchange(&site.server, USER, &request).await else {
            return Answer { status: None, is_denial: false, body: Vec::new() };
        };
        let text = String::from_utf8_lossy(&body);
        let of_headers = text.strip_prefix("NATS/1.0 ").and_then(|rest| rest.get(..3)?.parse().ok());
        let of_json = || serde_json::from_str::<Value>(&text).ok()?["error"]["code"].as_i64()?.try_into().ok();
        let status = of_headers.or_else(of_json).unwrap_or(200);
        Answer { status: Some(status), is_denial: status == 403, body }
    }
}

pub(super) fn publish(subject: &str, body: &str) -> Vec<u8> {
    format!("PUB {subject} {INBOX} {}\r\n{body}\r\n", body.len()).into()
}

/// Sends a request on a new connection, and returns its answer. `None` if the server closes the connection instead.
pub(super) async fn exchange(server: &Server, user: &str, request: &[u8]) -> Option<Vec<u8>> {
    let mut socket = BufReader::new(TcpStream::connect(server.nats.expect("NATS is on")).await.unwrap());
    let login = json!({ "user": user, "pass": password(user), "headers": true, "verbose": false });
    socket.write_all(format!("CONNECT {login}\r\nSUB {INBOX} 1\r\n").as_bytes()).await.ok()?;
    socket.write_all(request).await.ok()?;
    loop {
        let mut line = String::new();
        socket.read_line(&mut line).await.ok().filter(|bytes| *bytes > 0)?;
        if line.starts_with("MSG ") || line.starts_with("HMSG ") {
            let mut body = vec![0; line.split_whitespace().last()?.parse().ok()?];
            socket.read_exact(&mut body).await.ok()?;
            return Some(body);
        }
    }
}
