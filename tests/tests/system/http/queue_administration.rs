//! Queues and their dead letters under `/v1/queues`, and queues in the answers about streams.

use std::time::Duration;

use hyper::Method;
use liftbridge_tests::server::next_check;
use serde_json::json;
use tokio::time::Instant;

use super::client::{Answer, request};
use super::*;

const QUEUE: &str = "/v1/queues/billing";
const DEAD: &str = "/v1/queues/billing/dead";
const TRACEBACK: &str = "Traceback (most recent call last):\n  File \"bill.py\", line 1\nKeyError: 'iban'";

async fn start(settings: Value) -> Site {
    let site = Site::start(1).await;
    let new = json!({ "name": "billing", "streams": [STREAM], "settings": settings });
    post(&site.server, "/v1/queues", new.to_string()).send().await.json(201);
    site
}

async fn fetch(site: &Site, path: &str) -> Value {
    get(&site.server, path).send().await.json(200)
}

async fn fetch_until(site: &Site, path: &str, is_wanted: impl Fn(&Value) -> bool) -> Value {
    let deadline = Instant::now() + Duration::from_secs(30);
    loop {
        let answer = fetch(site, path).await;
        if is_wanted(&answer) {
            return answer;
        }
        assert!(Instant::now() < deadline, "{path} stays at {answer}");
        next_check().await;
    }
}

async fn patch(site: &Site, body: Value) -> Answer {
    request(&site.server, Method::PATCH, QUEUE, body.to_string().into()).send().await
}

async fn call(site: &Site, name: &str, body: Value) -> Answer {
    post(&site.server, &format!("{QUEUE}/{name}"), body.to_string()).send().await
}

async fn take(site: &Site, query: &str) -> Vec<Value> {
    list(&post(&site.server, &format!("{QUEUE}/take?{query}"), "").send().await.json(200)["messages"]).to_vec()
}

/// Makes dead letters of the first messages, in their order.
async fn reject(site: &Site, count: usize) {
    for letter_count in 1..=count {
        let taken = take(site, "wait=20").await;
        let outcomes = json!([{ "ticket": taken[0]["ticket"], "outcome": "reject", "error": TRACEBACK }]);
        call(site, "settle", outcomes).await.json(200);
        fetch_until(site, QUEUE, |queue| queue["dead"] == letter_count).await;
    }
}

async fn start_with_letters(count: u8) -> Site {
    let site = start(json!({})).await;
    site.fill(0, 0..count.into()).await;
    reject(&site, count.into()).await;
    site
}

fn values_of(page: &Value) -> Vec<u64> {
    numbers(list(&page["letters"]).iter().map(|letter| &letter["message"]))
}

#[tokio::test]
async fn a_queue_is_created_listed_changed_and_deleted() {
    let site = start(json!({ "tries": 3 })).await;
    let again = json!({ "name": "billing", "streams": [STREAM] });
    post(&site.server, "/v1/queues", again.to_string()).send().await.refusal(409, "conflict");
    assert_has(&fetch(&site, "/v1/queues?find=BILL").await["queues"][0], json!({ "name": "billing", "backlog": 0 }));
    assert_eq!(fetch(&site, "/v1/queues?find=mail").await, json!({ "count": 0, "queues": [] }));

    site.streams("create --name orders").await;
    patch(&site, json!({ "streams": ["orders", STREAM] })).await.assert_status(204);
    patch(&site, json!({ "settings": { "lock": "45s" } })).await.assert_status(204);
    let wrong_changes = [
        json!({}),
        json!({ "streams": [] }),
        json!({ "tries": 9 }),
        json!({ "settings": { "tries": 9, "locks": "1s" } }),
        json!({ "settings": { "dead-letter": null } }),
    ];
    for wrong in wrong_changes {
        patch(&site, wrong).await.assert_status(400);
    }
    let queue = fetch(&site, QUEUE).await;
    assert_has(&queue, json!({ "streams": ["orders", STREAM], "partition_count": 2 }));
    let settings = json!({ "tries": "3", "lock": "45s", "order": "none", "dead-letter": "billing.dead" });
    assert_has(&queue["settings"], settings);
    patch(&site, json!({ "settings": queue["settings"] })).await.assert_status(204);

    request(&site.server, Method::DELETE, QUEUE, "".into()).send().await.assert_status(204);
    get(&site.server, QUEUE).send().await.refusal(404, "not_found");
}

#[tokio::test]
async fn a_paused_queue_says_so_and_delivers_nothing_until_it_is_resumed() {
    let site = start(json!({})).await;
    patch(&site, json!({ "settings": { "paused": true } })).await.assert_status(204);
    site.fill(0, 0..1).await;
    assert!(take(&site, "wait=1").await.is_empty());
    assert_has(&fetch(&site, "/v1/queues").await["queues"][0], json!({ "paused": true, "backlog": 1 }));
    patch(&site, json!({ "settings": { "paused": false } })).await.assert_status(204);
    assert_eq!(numbers(&take(&site, "wait=20").await), [0]);
}

#[tokio::test]
async fn a_queue_without_workers_is_the_lag_of_its_stream() {
    let site = start(json!({})).await;
    site.fill(0, 0..10).await;
    let queue = fetch_until(&site, QUEUE, |queue| queue["backlog_seconds"].as_u64() >= Some(1)).await;
    assert_has(&queue, json!({ "member_count": 0, "backlog": 10, "open": 0 }));
    let reader = &fetch(&site, "/v1/streams/weather").await["groups"][0];
    assert_has(reader, json!({ "id": "billing", "lag": 10, "lag_time_unknown": false }));
    assert!(reader["lag_seconds"].as_u64() >= Some(1), "{reader}");
    for query in ["sort=lag&limit=1", "skip=1"] {
        let streams = fetch(&site, &format!("/v1/streams?{query}")).await;
        assert_has(&streams["streams"][0], json!({ "name": STREAM, "group_count": 1, "lag": 10 }));
    }
}

#[tokio::test]
async fn blocked_messages_are_in_the_backlog_and_delayed_ones_are_not() {
    let site = start(json!({ "order": "key" })).await;
    site.publish("/raw?delay=1h", "later").send().await.json(200);
    site.publish("/json?key_field=k", r#"{"k":"a"}"#.repeat(3)).send().await.json(200);
    assert_eq!(take(&site, "limit=10&wait=20").await.len(), 1);
    let queue = fetch_until(&site, QUEUE, |queue| queue["blocked"] == 2).await;
    for figures in [&queue, &queue["partitions"][0]] {
        assert_has(figures, json!({ "delayed": 1, "blocked": 2, "backlog": 2, "given": 1, "open": 1 }));
    }
}

#[tokio::test]
async fn dead_letters_are_listed_by_pages_and_replayed_or_discarded_one_by_one() {
    let site = start_with_letters(4).await;
    let first = fetch(&site, &format!("{DEAD}?limit=3")).await;
    assert_eq!(values_of(&first), [0, 1, 2]);
    let original = json!({ "stream": STREAM, "partition": 0, "offset": 1 });
    assert_has(&first["letters"][1], json!({ "original": original, "reason": "rejected", "error": TRACEBACK }));
    let second = fetch(&site, &format!("{DEAD}?from={}", text(&first["next"]))).await;
    assert_eq!(values_of(&second), [3]);
    assert_eq!(second["next"], Value::Null);

    assert_eq!(call(&site, "discard", json!({ "partition": 0, "offset": 2 })).await.json(200)["discarded"], 1);
    assert_eq!(call(&site, "replay", json!({ "partition": 0, "offset": 1 })).await.json(200)["replayed"], 1);
    call(&site, "replay", json!({ "partition": 0, "offset": 2 })).await.refusal(404, "not_found");
    assert_eq!(values_of(&fetch(&site, DEAD).await), [0, 3]);
    assert_eq!(call(&site, "discard", json!({ "all": true, "reason": "tries" })).await.json(200)["discarded"], 0);
    assert_has(
        &call(&site, "discard", json!({ "all": true })).await.json(200),
        json!({ "discarded": 2, "next": null }),
    );
    assert_eq!(numbers(&take(&site, "limit=10&wait=20").await), [1]);
}

#[tokio::test]
async fn no_mistake_in_a_request_chooses_all_letters() {
    let site = start_with_letters(2).await;
    let mistakes = [
        json!({}),
        json!([]),
        json!({ "all": false }),
        json!({ "partition": 0 }),
        json!({ "offset": 1 }),
        json!({ "partition": 0, "ofset": 1 }),
        json!({ "partition": 0, "offset": null }),
        json!({ "partition": 0, "offset": -1 }),
        json!({ "all": true, "partition": 0, "offset": 1 }),
        json!({ "all": true, "offset": null }),
        json!({ "all": true, "reason": null }),
        json!({ "all": true, "reason": "" }),
        json!({ "all": true, "preview": true }),
        json!({ "all": true, "from": "1" }),
        json!({ "all": true, "if_gone": "yes" }),
    ];
    for name in ["replay", "discard"] {
        for mistake in &mistakes {
            call(&site, name, mistake.clone()).await.refusal(400, "bad_body");
        }
        call(&site, &format!("{name}?offset=1"), json!({ "all": true })).await.refusal(400, "bad_parameter");
        for absent in [json!({ "partition": 1, "offset": 0 }), json!({ "partition": 0, "offset": i64::MAX })] {
            call(&site, name, absent).await.refusal(404, "not_found");
        }
    }
    assert_eq!(values_of(&fetch(&site, DEAD).await), [0, 1]);
}

#[tokio::test]
async fn a_letter_without_its_original_is_published_only_on_request() {
    let site = start_with_letters(1).await;
    post(&site.server, "/v1/streams/weather/empty", "").send().await.json(200);
    let kept = call(&site, "replay", json!({ "all": true })).await.json(200);
    assert_has(&kept, json!({ "replayed": 0, "published": 0, "kept_count": 1 }));
    assert_has(&kept["kept"][0], json!({ "partition": 0, "offset": 0 }));
    assert_eq!(call(&site, "replay", json!({ "all": true, "if_gone": "publish" })).await.json(200)["published"], 1);
    assert_eq!(numbers(&take(&site, "wait=20").await), [0]);
}

#[tokio::test]
async fn a_letter_is_decoded_by_the_schema_of_its_original_with_or_without_an_id() {
    for check in ["full", "plain"] {
        let site = start(json!({})).await;
        let schema =
            json!({ "schemaType": "PROTOBUF", "schema": "syntax = \"proto3\"; message M { string city = 1; }" });
        let register = post(&site.server, "/subjects/weather-value/versions", schema.to_string());
        register.header("content-type", "application/json").send().await.assert_status(200);
        site.streams(&format!("alter weather --schema-check {check}")).await;
        site.publish("/json", r#"{"city":"Bern"}"#).send().await.json(200);
        reject(&site, 1).await;
        assert_eq!(fetch(&site, DEAD).await["letters"][0]["message"]["json"], json!({ "city": "Bern" }), "{check}");
        let stored = fetch(&site, &format!("{DEAD}?values=text")).await;
        assert!(text(&stored["letters"][0]["message"]["value"]).ends_with("\n\u{4}Bern"), "{stored}");
    }
}
