//! The routes of the HTTP listener. Those of the API come from `openapi.json`, which a unit test holds against the
//! API's table. The console and the registry choose their calls with `match`, so their routes come from its arms.

use std::collections::BTreeSet;

use liftbridge_tests::server::Server;
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::protocol::{Answer, Protocol};
use super::site::{Site, TARGET, USER};
use super::table::Row;
use super::{files_below, read};
use crate::access::{basic, password};

const SOURCES: &str = "crates/http/src";

pub(super) struct Http;

impl Protocol for Http {
    const SECTION: &str = "http";

    fn calls(&self) -> BTreeSet<String> {
        let lists = [
            described_routes(),
            literal_routes(),
            console_calls(&function("console.rs", "try_answer"), "GET"),
            console_calls(&read(format!("{SOURCES}/console/changes.rs")), "POST"),
            matched_paths(&function("admin.rs", "answer"), "/console/api/v1"),
            matched_paths(&function("admin.rs", "answer_about_queues"), "/console/api/v1"),
            matched_paths(&function("admin.rs", "answer_about_cluster"), "/console/api/v1"),
            matched_paths(&function("admin.rs", "answer_about_tables"), "/console/api/v1"),
            matched_paths(&function("registry.rs", "route"), ""),
            iceberg_routes(),
        ];
        lists.into_iter().flatten().collect()
    }

    fn sample(&self, _site: &Site, row: &Row) -> Value {
        let mut sample = row.input.clone();
        for name in row.call.split(['{', '}']).skip(1).step_by(2) {
            if sample["path"][name].is_null() {
                sample["path"][name] = TARGET.into();
            }
        }
        sample
    }

    fn encode(&self, row: &Row, input: &Value) -> Vec<u8> {
        let texts = |part: &str| {
            input[part].as_object().into_iter().flatten().map(|(name, value)| (name, value.as_str().unwrap()))
        };
        let mut call = row.call.clone();
        for (name, value) in texts("path") {
            call = call.replace(&format!("{{{name}}}"), value);
        }
        let query = Vec::from_iter(texts("query").map(|(name, value)| format!("{name}={value}")));
        let body = match &input["body"] {
            Value::Null => String::new(),
            Value::String(text) => text.clone(),
            json => json.to_string(),
        };
        request(USER, &format!("{call}?{}", query.join("&")), &body)
    }

    async fn send(&self, site: &Site, _row: &Row, request: Vec<u8>) -> Answer {
        exchange(&site.server, &request).await
    }
}

/// `call` is the method and the path with its query.
pub(super) fn request(user: &str, call: &str, body: &str) -> Vec<u8> {
    // The console takes changes only from its own origin, and the API takes none from any page.
    let origin = if call.contains(" /console/") { "origin: http://localhost\r\n" } else { "" };
    let authorization = basic(user, &password(user));
    let length = body.len();
    format!(
        "{call} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\nauthorization: {authorization}\r\n{origin}\
         content-type: application/json\r\ncontent-length: {length}\r\n\r\n{body}"
    )
    .into_bytes()
}

pub(super) async fn exchange(server: &Server, request: &[u8]) -> Answer {
    let mut socket = TcpStream::connect(server.http).await.unwrap();
    let (mut reader, mut writer) = socket.split();
    let mut received = Vec::new();
    // A server may answer and close before it has read the whole request, so neither error is a fault.
    let _ = tokio::join!(writer.write_all(request), reader.read_to_end(&mut received));
    let received = String::from_utf8_lossy(&received);
    let (head, body) = received.split_once("\r\n\r\n").unwrap_or_default();
    let status = head.split(' ').nth(1).map(|code| code.parse().unwrap());
    Answer { status, is_denial: status == Some(403), body: body.into() }
}

fn described_routes() -> Vec<String> {
    let description: Value = serde_json::from_str(&read(format!("{SOURCES}/openapi.json"))).unwrap();
    let mut routes = Vec::new();
    for (path, item) in description["paths"].as_object().unwrap() {
        let item = item["$ref"].as_str().map_or(item, |target| description.pointer(&target[1..]).unwrap());
        let operations = item.as_object().unwrap().iter().filter(|(_, member)| member.get("responses").is_some());
        routes.extend(operations.map(|(method, _)| format!("{} {path}", method.to_uppercase())));
    }
    routes
}

/// The routes that any file adds as `.route("/health", get(…))`. A route for any method counts as `GET`.
fn literal_routes() -> Vec<String> {
    let mut routes = Vec::new();
    for file in files_below(SOURCES, "rs").iter().filter(|file| !file.ends_with("tests.rs")) {
        let source = String::from_iter(read(file).split_whitespace());
        for arguments in source.split(".route(\"").skip(1) {
            let (path, handler) = arguments.split_once("\",").unwrap();
            let method = ["post", "put", "patch", "delete"].into_iter().find(|method| handler.starts_with(method));
            routes.push(format!("{} {path}", method.unwrap_or("get").to_uppercase()));
        }
    }
    routes
}

/// The calls of arms such as `"overview" =>`. An arm with `Method::POST` sets the method for itself and those below.
fn console_calls<'a>(source: &'a str, mut method: &'a str) -> Vec<String> {
    let mut calls = Vec::new();
    for pattern in patterns(source) {
        if let Some((_, named)) = pattern.split_once("Method::") {
            method = named.split(',').next().unwrap();
        }
        calls.extend(literals(pattern).map(|name| format!("{method} /console/api/{name}")));
    }
    calls
}

/// The routes of arms such as `("GET", ["subjects", subject]) =>`.
fn matched_paths(source: &str, prefix: &str) -> Vec<String> {
    let mut routes = Vec::new();
    let alternatives = patterns(source).filter(|pattern| *pattern != "_").flat_map(|it| it.split_terminator("])"));
    for pattern in alternatives {
        let (methods, segments) = pattern.split_once(", [").unwrap_or_else(|| panic!("`{pattern}` is no route"));
        let mut methods = Vec::from_iter(literals(methods));
        if methods.is_empty() {
            // The registry's handlers of settings choose among these methods themselves.
            methods = vec!["GET", "PUT", "DELETE"];
        }
        let segments = segments.split_terminator(", ").map(|segment| match segment.split(" @ ").next().unwrap() {
            "_" | ".." => "{name}".to_owned(),
            literal if literal.starts_with('"') => literal.trim_matches('"').to_owned(),
            binding => format!("{{{binding}}}"),
        });
        let path = Vec::from_iter(segments).join("/");
        routes.extend(methods.iter().map(|method| format!("{method} {prefix}/{path}")));
    }
    routes
}

/// The routes of the catalog's arms, such as `["v1", "namespaces", _] =>`, and the two that do not get there.
fn iceberg_routes() -> Vec<String> {
    let source = function("iceberg/catalog.rs", "answer");
    let arms = patterns(&source).filter_map(|pattern| pattern.strip_prefix('[')?.strip_suffix(']'));
    let route_of = |arm: &str| {
        let path = arm.replace('_', "{namespace}").replace(", name", ", {name}").replace(", ", "/").replace('"', "");
        format!("GET /iceberg/{path}")
    };
    let others = ["POST /iceberg/v1/oauth/tokens", "GET /iceberg/files/{object}"].map(str::to_owned);
    arms.filter(|arm| !arm.ends_with("..")).map(route_of).chain(others).collect()
}

/// The text of a function that is not in an `impl`.
fn function(file: &str, name: &str) -> String {
    let source = read(format!("{SOURCES}/{file}"));
    let (_, rest) = source.split_once(&format!("fn {name}(")).unwrap_or_else(|| panic!("{file} has no `{name}`"));
    rest.split("\n}\n").next().unwrap().to_owned()
}

/// The patterns of all arms, without their guards.
fn patterns(source: &str) -> impl Iterator<Item = &str> {
    source.lines().filter_map(|line| line.trim().split_once(" =>")?.0.split(" if ").next())
}

fn literals(pattern: &str) -> impl Iterator<Item = &str> {
    pattern.split('"').skip(1).step_by(2)
}
