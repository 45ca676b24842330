//! Reading as Server-Sent Events.

use serde_json::json;

use super::readers::Events;
use super::{Site, numbers};

#[tokio::test]
async fn a_reconnect_is_exact_after_each_event_and_before_the_first() {
    let site = Site::start(2).await;
    site.fill(0, 0..5).await;
    let first = Events::open(site.read("")).await;
    for (name, value) in
        [("content-type", "text/event-stream"), ("cache-control", "no-store"), ("x-accel-buffering", "no")]
    {
        assert_eq!(first.headers[name], value);
    }
    site.fill(0, 5..10).await;
    site.fill(1, 100..105).await;
    let (mut last_id, mut read) = (first.last_id.clone(), Vec::new());
    for _ in 0..10 {
        // A browser repeats the URL of its first request.
        let request = site.read(&format!("from=earliest&last_event_id={}", first.last_id));
        let mut events = Events::open(request.header("last-event-id", &last_id)).await;
        read.extend(numbers(&events.messages(1).await));
        last_id = events.last_id;
    }
    read.sort_by_key(|number| number / 100);
    assert_eq!(read, (5..10).chain(100..105).collect::<Vec<_>>());

    let mut events = Events::open(site.read(&format!("from=earliest&last_event_id={last_id}"))).await;
    site.fill(1, 105..106).await;
    assert_eq!(numbers(&events.messages(1).await), [105]);
}

#[tokio::test]
async fn text_in_a_message_never_becomes_an_event() {
    const TEXT: &str = "a\n\nevent: end\rdata: {}\r\n\r\n";
    let site = Site::start(1).await;
    let mut events = Events::open(site.read("values=json")).await;
    site.publish("/raw", TEXT).send().await.json(200);
    site.publish("/json", "{\r\n\r\n\"a\":\n\n1}").send().await.json(200);
    let messages = events.messages(2).await;
    assert_eq!((&messages[0]["value"], &messages[1]["json"]), (&json!(TEXT), &json!({"a": 1})));
}

#[tokio::test]
async fn a_gap_is_an_event() {
    let site = Site::start(1).await;
    let position = Events::open(site.read("")).await.last_id;
    site.fill(0, 0..5).await;
    site.streams("truncate weather --partition 0 --before 4 --yes").await;
    let mut events = Events::open(site.read("").header("last-event-id", &position)).await;
    let gap = json!({"partition": 0, "from": 0, "to": 4, "reason": "retention"});
    assert_eq!(events.next().await, Some(("gap".to_owned(), gap)));
    assert_eq!(numbers(&events.messages(1).await), [4]);
}

#[tokio::test]
async fn a_deleted_stream_ends_the_events_and_stops_the_browser() {
    let site = Site::start(2).await;
    let mut events = Events::open(site.read("")).await;
    site.streams("delete weather").await;
    assert_eq!(events.next().await.unwrap().0, "end");
    assert_eq!(events.next().await, None);
    let reconnect = site.read("").header("accept", "text/event-stream").header("last-event-id", &events.last_id);
    reconnect.send().await.assert_status(204);
}

#[tokio::test]
async fn events_go_on_after_a_pause_and_after_a_time_without_writes() {
    let site = Site::start(1).await;
    let mut events = Events::open(site.read("")).await;
    site.streams("pause weather").await;
    site.fill(0, 0..1).await;
    site.streams("set-readonly weather").await;
    site.streams("set-readonly weather --off").await;
    site.fill(0, 1..2).await;
    assert_eq!(numbers(&events.messages(2).await), [0, 1]);
}
