//! The HTTP port: when it has the API, its protocols, its limits, and its end.

use std::io;

use axum::body::Body;
use futures_util::{StreamExt, stream};
use liftbridge_tests::server::{Options, Server, next_check, within};
use serde_json::json;

use super::client::{get, post};
use super::readers::{Events, Socket};
use super::{MESSAGES, Site, assert_has, assert_says, list, numbers};

#[tokio::test]
async fn the_api_is_on_by_default_only_on_loopback() {
    let open = Options::default().with_argument("--http-listen").with_argument("0.0.0.0:0");
    for options in [open.clone(), Options::default().with_config("http.api: off")] {
        let site = Site::start_with(1, &options).await;
        for request in [site.publish("/raw", "x"), site.read(""), post(&site.server, "/write?db=weather", "m v=1")] {
            assert_says(&request.send().await.json(404), "http.api");
        }
        for path in ["/health", "/ready", "/metrics"] {
            get(&site.server, path).send().await.assert_status(200);
        }
        assert_eq!(site.stored(0).await, []);
    }
    let site = Site::start_with(1, &open.with_config("http.api: on")).await;
    site.publish("/raw", "x").header("host", "broker.example").send().await.json(200);
}

#[tokio::test]
async fn http2_works_by_prior_knowledge() {
    let site = Site::start(1).await;
    let mut events = Events::open(site.read("").in_http2()).await;
    site.publish("/json", "1 2").in_http2().send().await.json(200);
    assert_eq!(numbers(&events.messages(2).await), [1, 2]);
    assert_eq!(numbers(list(&site.read("").in_http2().send().await.json(200)["messages"])), [1, 2]);
    get(&site.server, "/health").in_http2().send().await.assert_status(200);
}

/// Repeats a read until it has this status. The server notices a closed connection a moment after the client.
async fn read_until(site: &Site, status: u16) {
    within("the status", async {
        while site.read("").send().await.status != status {
            next_check().await;
        }
    })
    .await;
}

#[tokio::test]
async fn health_is_answered_while_readers_hold_all_connections() {
    // An eighth of this is spare: enough for the requests below, even if the server closes their connections late.
    const CONNECTIONS: usize = 64;
    let site = Site::start_with(1, &Options::default().with_config(format!("limits.connections: {CONNECTIONS}"))).await;
    let mut readers = Vec::new();
    // A WebSocket leaves the HTTP server's hands at its upgrade, and must still count.
    for _ in 0..CONNECTIONS / 2 {
        readers.push((Events::open(site.read("")).await, Socket::open(&site.server, MESSAGES).await));
    }
    let refused = site.publish("/raw", "x").send().await;
    refused.refusal(503, "unavailable");
    assert_eq!(refused.header("retry-after"), Some("1"));
    for path in ["/health", "/ready", "/metrics"] {
        get(&site.server, path).send().await.assert_status(200);
    }
    drop(readers);
    read_until(&site, 200).await;
}

#[tokio::test]
async fn a_reader_counts_as_a_subscription_for_each_partition_until_it_leaves() {
    let site = Site::start_with(2, &Options::default().with_config("limits.subscriptions: 2")).await;
    let reader = Events::open(site.read("")).await;
    assert_eq!(site.server.metric(r#"liftbridge_http_readers{kind="events"}"#).await, 1.0);
    site.read("partition=0").send().await.refusal(503, "unavailable");
    drop(reader);
    read_until(&site, 200).await;
}

/// Both take half a minute, so they share it.
#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
async fn a_stalled_body_gets_a_408_and_idle_readers_get_their_position() {
    let site = Site::start(1).await;
    let stalled = stream::iter([io::Result::Ok("temp\n1\n")]).chain(stream::pending());
    let idle = async {
        let (mut events, mut socket) = (Events::open(site.read("")).await, Socket::open(&site.server, MESSAGES).await);
        let position = std::mem::take(&mut events.last_id);
        assert!(events.block().await.unwrap().data.is_none());
        assert_eq!(events.last_id, position);
        assert_eq!(socket.any_frame().await, Ok(json!({"next": position})));
    };
    let (answer, ()) = tokio::join!(site.publish("/csv", Body::from_stream(stalled)).send(), idle);
    assert_has(&answer.refusal(408, "timeout"), json!({"published": 0, "stored": "no"}));
    assert_eq!(site.stored(0).await, []);
}

#[tokio::test]
async fn a_stop_ends_readers_cleanly_and_they_resume_after_the_start() {
    let mut site = Site::start(1).await;
    let (mut events, mut socket) = (Events::open(site.read("")).await, Socket::open(&site.server, MESSAGES).await);
    site.fill(0, 0..3).await;
    events.messages(3).await;
    socket.messages(3).await;
    let next = socket.next.clone();
    let ((), last_event, (_, close_code)) = tokio::join!(site.server.stop(), events.next(), socket.rest());
    // The event `end` or a code from 4400 would tell a page not to come back.
    assert_eq!((last_event, close_code), (None, 1001));

    site.server = Server::start(&site.directory.path().join("data")).await;
    site.fill(0, 3..5).await;
    let mut events = Events::open(site.read("").header("last-event-id", &events.last_id)).await;
    let mut socket = Socket::open(&site.server, &format!("{MESSAGES}?from={next}")).await;
    assert_eq!(numbers(&events.messages(2).await), [3, 4]);
    assert_eq!(numbers(&socket.messages(2).await), [3, 4]);
}
