//! The header `Idempotency-Key`, and message ids.

use serde_json::json;

use super::readers::Socket;
use super::{MESSAGES, Site, assert_has, assert_says};

#[tokio::test]
async fn a_request_that_is_sent_again_gets_the_same_answer_and_stores_nothing() {
    let site = Site::start(3).await;
    let request = |key| site.publish("/raw?lines=true&offsets=true", "a\nb").header("idempotency-key", key);
    let first = request("7").send().await;
    assert_eq!(first.header("idempotency-replayed"), None);
    for key in ["7", "\"7\"", "7"] {
        let again = request(key).send().await;
        assert_eq!(again.header("idempotency-replayed"), Some("true"));
        assert_has(&again.json(200), json!({"published": 2, "duplicates": 2, "offsets": first.json(200)["offsets"]}));
    }
    let refused = request("7").header("liftbridge-duplicate", "refuse").send().await.refusal(409, "duplicate");
    assert_has(&refused, json!({"offset": 0, "published": 0, "stored": "no"}));
    let stored = [site.stored(0).await, site.stored(1).await, site.stored(2).await].concat();
    let ids: Vec<_> = stored.iter().map(|message| &message.headers["Liftbridge-Message-Id"]).collect();
    assert_eq!(ids, ["7/1", "7/2"]);
}

#[tokio::test]
async fn a_body_that_is_sent_again_with_a_row_mended_stores_only_that_row() {
    let site = Site::start(1).await;
    let request = |body| site.publish("/csv?bad_rows=skip", body).header("idempotency-key", "k");
    assert_has(&request("a,b\n1,1\n2\n3,3").send().await.json(200), json!({"published": 2}));
    let mended = request("a,b\n1,1\n2,2\n3,3").send().await;
    assert_has(&mended.json(200), json!({"published": 3, "duplicates": 2}));
    assert_eq!(mended.header("idempotency-replayed"), None);
    assert_eq!(site.stored_values().await, [r#"{"a":1,"b":1}"#, r#"{"a":3,"b":3}"#, r#"{"a":2,"b":2}"#]);
}

#[tokio::test]
async fn a_message_id_of_the_request_is_that_of_its_first_row() {
    let site = Site::start(1).await;
    for name in ["liftbridge-message-id", "nats-msg-id"] {
        site.publish("/raw", name).header(name, "m1").send().await.json(200);
    }
    let ids: Vec<_> = site.stored(0).await.iter().map(|it| it.headers["Liftbridge-Message-Id"].clone()).collect();
    assert_eq!(ids, ["m1"]);
}

#[tokio::test]
async fn a_key_that_would_have_no_effect_is_refused() {
    let site = Site::start(1).await;
    site.streams("alter weather --duplicate-window 0").await;
    let refusal = site.publish("/raw", "a").header("idempotency-key", "k").send().await.refusal(400, "bad_parameter");
    assert_says(&refusal, "duplicate-window");
}

#[tokio::test]
async fn the_ack_of_a_websocket_says_that_a_message_was_there() {
    let site = Site::start(1).await;
    let mut socket = Socket::open(&site.server, &format!("{MESSAGES}?credit=0")).await;
    let publish = json!({"publish": {"id": 1, "value": "v", "headers": {"Liftbridge-Message-Id": "a"}}});
    socket.send(publish.clone()).await;
    assert_eq!(socket.frame().await, Ok(json!({"ack": {"id": 1, "partition": 0, "offset": 0}})));
    socket.send(publish).await;
    assert_eq!(socket.frame().await, Ok(json!({"ack": {"id": 1, "partition": 0, "offset": 0, "duplicate": true}})));
}
