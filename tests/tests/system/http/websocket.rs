//! Reading and publishing through a WebSocket.

use liftbridge_client::partition_of_key;
use liftbridge_tests::server::Options;
use serde_json::json;
use tokio_tungstenite::tungstenite::Message;

use super::readers::Socket;
use super::{MESSAGES, Site, assert_has, list, numbers};

async fn open(site: &Site, query: &str) -> Socket {
    Socket::open(&site.server, &format!("{MESSAGES}?{query}")).await
}

#[tokio::test]
async fn the_server_sends_no_more_than_the_credit() {
    let site = Site::start(1).await;
    site.fill(0, 0..300).await;
    let mut socket = open(&site, "from=earliest&credit=3").await;
    assert_eq!(numbers(&socket.messages(3).await), [0, 1, 2]);
    // The ack takes longer than the next messages would. So it comes first only if they are held back.
    socket.send(json!({"publish": {"id": 1, "value": "300"}})).await;
    assert_eq!(socket.frame().await, Ok(json!({"ack": {"id": 1, "partition": 0, "offset": 300}})));
    socket.send(json!({"credit": 150})).await;
    assert_eq!(numbers(&socket.messages(150).await), (3..153).collect::<Vec<_>>());

    let mut without_credit = open(&site, &format!("from={}", socket.next)).await;
    let frame = without_credit.frame().await.unwrap();
    let mut rest = numbers(list(&frame["messages"]));
    assert!(rest.len() <= 100);
    rest.extend(numbers(&without_credit.messages(148 - rest.len()).await));
    assert_eq!(rest, (153..301).collect::<Vec<_>>());
}

#[tokio::test]
async fn publishes_keep_their_order_and_each_gets_its_answer() {
    const COUNT: u64 = 200;
    let site = Site::start(3).await;
    let partition = partition_of_key(b"a", 3).get();
    let mut socket = open(&site, "credit=0").await;
    for id in 0..COUNT {
        socket.send(json!({"publish": {"id": id, "key": "a", "json": id, "headers": {"h": "v"}}})).await;
    }
    let mut acks = Vec::new();
    for _ in 0..COUNT {
        acks.push(socket.frame().await.unwrap()["ack"].take());
    }
    acks.sort_by_key(|ack| ack["id"].as_u64());
    assert_eq!(acks, (0..COUNT).map(|id| json!({"id": id, "partition": partition, "offset": id})).collect::<Vec<_>>());
    socket.send(json!({"credit": 1})).await;
    let first = &socket.messages(1).await[0];
    assert_has(first, json!({"partition": partition, "key": "a", "value": "0"}));
    assert_eq!(first["headers"]["h"], "v");
}

#[tokio::test]
async fn a_refused_publish_leaves_the_socket_open() {
    let site = Site::start_with(2, &Options::default().with_config("clustering.replication.max.bytes: 64KiB")).await;
    site.streams("set-readonly weather --partition 1").await;
    let mut socket = open(&site, "credit=0").await;
    let refused = [
        json!({"id": 1, "value": "x", "partition": 2}),
        json!({"id": 2, "value": "x", "partition": 1}),
        json!({"id": "three", "value": "x".repeat(65 * 1024), "partition": 0}),
        json!({"id": 4, "value_base64": "?", "partition": 0}),
    ];
    for publish in refused {
        socket.send(json!({"publish": publish})).await;
        assert_has(&socket.frame().await.unwrap()["error"], json!({"id": publish["id"], "stored": "no"}));
    }
    socket.send(json!({"publish": {"id": 5, "value": "x", "partition": 0}})).await;
    assert_eq!(socket.frame().await, Ok(json!({"ack": {"id": 5, "partition": 0, "offset": 0}})));
}

#[tokio::test]
async fn the_close_code_says_why_a_page_must_not_come_back() {
    let site = Site::start(1).await;
    // A page cannot see why an upgrade failed, so these refusals come after it.
    let paths =
        [("/v1/streams/other/messages", "not_found", 4404), (&format!("{MESSAGES}?form=new"), "bad_parameter", 4400)];
    for (path, code, close_code) in paths {
        let (frames, closed) = Socket::upgrade(&site.server, path, &[]).await.unwrap().rest().await;
        assert_eq!((&frames[0]["error"]["code"], closed), (&json!(code), close_code));
    }
    let frames =
        [(Message::text("hello"), 4400), (Message::text(r#"{"credits":1}"#), 4400), (Message::binary("m v=1"), 1003)];
    for (frame, close_code) in frames {
        let mut socket = open(&site, "").await;
        socket.send_raw(frame).await;
        assert_eq!(socket.rest().await.1, close_code);
    }
    let socket = open(&site, "").await;
    site.streams("delete weather").await;
    assert_eq!(socket.rest().await.1, 4410);
}

#[tokio::test]
async fn a_position_in_an_earlier_stream_gives_a_gap() {
    let site = Site::start(1).await;
    site.fill(0, 0..5).await;
    let next = open(&site, "").await.next;
    site.recreate().await;
    site.fill(0, 7..8).await;
    let mut socket = open(&site, &format!("from={next}")).await;
    assert_eq!(socket.frame().await.unwrap()["gap"]["reason"], "new stream");
    assert_eq!(numbers(&socket.messages(1).await), [7]);
}

#[tokio::test]
async fn a_socket_that_only_publishes_ends_with_its_stream() {
    let site = Site::start(2).await;
    let mut socket = open(&site, "credit=0").await;
    site.recreate().await;
    socket.send(json!({"publish": {"id": 1, "value": "x", "partition": 0}})).await;
    assert_eq!(socket.rest().await.1, 4410);
}
