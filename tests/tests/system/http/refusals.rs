//! Requests that can never succeed get a 4xx that names the cause, and store nothing.

use axum::body::Body;
use hyper::Method;
use liftbridge_tests::server::Options;
use serde_json::json;

use super::client::{get, post, request};
use super::{MESSAGES, PUBLISH, Site, assert_has, assert_says};

const CSV: &str = "id,temp\na,1\n";

#[tokio::test]
async fn a_wrong_parameter_is_named() {
    let site = Site::start(1).await;
    let queries = "delimeter=; ack=most ack=all&ack=all partition=-1 bad_rows=yes ttl=soon offsets=1 timeout=0 \
        timeout=301 precision=s delimiter=ab decimal=x skip=-1 types=temp:float short_rows=fill key_field=";
    for query in queries.split(' ') {
        let refusal = site.publish(&format!("/csv?{query}"), CSV).send().await.refusal(400, "bad_parameter");
        assert_says(&refusal, query.split('=').next().unwrap());
        assert_has(&refusal, json!({"published": 0, "stored": "no"}));
    }
    for query in "form=new from=yesterday limit=0 limit=1001 wait=61 values=xml partition=x".split(' ') {
        assert_says(&site.read(query).send().await.refusal(400, "bad_parameter"), query.split('=').next().unwrap());
    }
    let differing = site.publish("/csv?ack=all", CSV).header("x-liftbridge-ack-policy", "none");
    differing.send().await.refusal(400, "bad_parameter");
    let with_key = site.publish("/csv", CSV).header("idempotency-key", &"7".repeat(236));
    assert_says(&with_key.send().await.json(400), "Idempotency-Key");
    assert_eq!(site.stored(0).await, []);
}

#[tokio::test]
async fn a_body_that_cannot_be_stored_is_refused_with_a_hint() {
    let site = Site::start_with(1, &Options::default().with_config("clustering.replication.max.bytes: 1KiB")).await;
    let typed = |body: &'static str, media_type| site.publish("", body).header("content-type", media_type);
    let encoded = site.publish("/csv", CSV).header("content-encoding", "br").send().await;
    assert_eq!(encoded.header("accept-encoding"), Some("gzip, zstd, deflate, snappy"));
    encoded.refusal(415, "unsupported_encoding");
    let by_curl = site.publish("/csv", "id,tempa,1").header("content-type", "application/x-www-form-urlencoded");
    assert_says(&by_curl.send().await.json(400), "--data-binary");
    let cases = [
        (site.publish("/csv", ""), 400, "empty_body", "empty"),
        (site.publish("/csv?key_field=city", CSV), 400, "bad_row", "city"),
        (site.publish("/msgpack", &b"\x81\xa1a\x01\x81\xa1"[..]), 400, "bad_row", "byte 4"),
        // At a 413, senders would split the batch and keep the large message forever.
        (site.publish("/json", format!("1 \"{}\"", "x".repeat(1024))), 400, "bad_row", "1024"),
        (site.publish("", CSV), 415, "unsupported_format", "/csv"),
        (typed(CSV, "application/xml"), 415, "unsupported_format", "text/csv"),
    ];
    for (request, status, code, hint) in cases {
        let refusal = request.send().await.refusal(status, code);
        assert_says(&refusal, hint);
        assert_has(&refusal, json!({"published": 0, "stored": "no"}));
    }
    assert_eq!(site.stored(0).await, []);
}

#[tokio::test]
async fn what_does_not_exist_gets_a_404_and_another_method_a_405() {
    let site = Site::start(1).await;
    let server = &site.server;
    let missing = [
        post(server, "/v1/streams/other/publish/csv", CSV),
        post(server, "/v1/streams/%00%ff/publish/csv", CSV),
        // The name is decoded once: this is `%77eather`.
        post(server, "/v1/streams/%2577eather/publish/csv", CSV),
        site.publish("/csv?partition=1", CSV),
        site.publish("/xml", CSV),
        get(server, "/v1/streams/other/messages"),
        get(server, "/v1/streams/other/messages").header("accept", "text/event-stream"),
        site.read("partition=1"),
    ];
    for request in missing {
        request.send().await.refusal(404, "not_found");
    }
    for (path, status) in [("/v1/streams/%77eather/publish", 200), ("/v1/streams/other/publish/json", 404)] {
        request(server, Method::HEAD, path, Body::empty()).send().await.assert_status(status);
    }
    for (path, allowed) in [(PUBLISH, "POST"), (MESSAGES, "GET")] {
        let answer = request(server, Method::DELETE, path, Body::empty()).send().await;
        answer.refusal(405, "method_not_allowed");
        assert!(answer.header("allow").unwrap().contains(allowed), "{answer:?}");
    }
}

#[tokio::test]
async fn a_read_only_stream_refuses_with_a_403_until_it_is_writable() {
    let site = Site::start(1).await;
    site.fill(0, 0..1).await;
    site.streams("set-readonly weather").await;
    for ack in ["all", "none"] {
        let refusal = site.publish(&format!("/json?ack={ack}"), "1").send().await.refusal(403, "readonly");
        assert_has(&refusal, json!({"published": 0, "stored": "no"}));
    }
    assert_eq!(site.read("").send().await.json(200)["messages"][0]["value"], "0");
    site.streams("set-readonly weather --off").await;
    site.fill(0, 2..3).await;
    assert_eq!(site.stored_values().await, ["0", "2"]);
}

#[tokio::test]
async fn a_row_for_a_read_only_partition_refuses_the_whole_body_and_rows_without_a_key_avoid_it() {
    let site = Site::start(2).await;
    site.streams("set-readonly weather --partition 1").await;
    let points: String = (0..20).map(|number| format!("m{number} f=1\n")).collect();
    let refusal = site.publish("/lineprotocol?bad_rows=skip", points).send().await.refusal(403, "readonly");
    assert_has(&refusal, json!({"published": 0, "stored": "no"}));
    for value in ["1", "2"] {
        site.publish("/json", value).send().await.json(200);
    }
    assert_eq!(site.stored_values().await, ["1", "2"]);
}
