//! What truncations, moves and lists count beside markers and aborted messages.

use liftbridge_client::LogPosition;
use serde_json::json;

use super::*;
use crate::http::client::{get, post};

/// Truncates the first partition of `orders`. Returns its new start, and the number of removed messages.
async fn truncate(site: &Site, before: LogPosition) -> [u64; 2] {
    let moves = site.client.trim_stream("orders", PartitionId::new(0), before).await.unwrap();
    [moves[0].to.get(), moves[0].skipped]
}

fn in_an_hour() -> LogPosition {
    LogPosition::Time((std::time::SystemTime::now() + std::time::Duration::from_hours(1)).into())
}

#[tokio::test]
async fn emptying_removes_and_counts_aborted_messages_and_spares_the_last_marker() {
    let site = Site::start().await;
    let mut producer = site.fill().await;
    assert!(site.run("streams list").await.contains("MESSAGES AT MOST"));
    assert_eq!(truncate(&site, LogPosition::End).await, [7, 7]);
    let all = "/v1/streams/orders/messages?partition=0&isolation=read_uncommitted";
    assert_eq!(get(&site.server, all).send().await.json(200)["messages"], json!([]));
    assert_eq!(truncate(&site, LogPosition::End).await, [7, 0]);

    // A Kafka group that has read `c` is at offset 9.
    let mut transaction = producer.begin();
    transaction.publish("orders", Outgoing::new("c")).await.unwrap();
    transaction.commit().await.unwrap();
    site.settled().await;
    assert_eq!(truncate(&site, LogPosition::End).await[0], 9);
}

#[tokio::test]
async fn a_truncation_by_time_counts_the_aborted_message_at_the_end_of_a_paused_partition() {
    let site = Site::start().await;
    let mut producer = site.producer("billing").await;
    site.written(&mut producer, "x").await.abort().await.unwrap();
    site.settled().await;
    site.run("streams pause orders").await;
    assert_eq!(truncate(&site, in_an_hour()).await, [2, 1]);
}

#[tokio::test]
async fn a_move_counts_the_aborted_messages_at_the_end_only_for_a_queue_that_gets_them() {
    let site = Site::start().await;
    site.fill().await;
    for (isolation, skipped) in [("read_committed", 5), ("read_uncommitted", 7)] {
        site.run(&format!("queues create {isolation} --streams orders --start earliest --isolation {isolation}")).await;
        let wish = json!({ "stream": "orders", "partition": 0, "to": "end", "preview": true });
        let moved = post(&site.server, &format!("/console/api/move-queue?queue={isolation}"), wish.to_string())
            .header("origin", &format!("http://{}", site.server.http))
            .header("content-type", "application/json");
        let moved = moved.send().await.json(200);
        assert_eq!([&moved["skipped"], &moved["partitions"][0]["to"]], [skipped, 8], "{isolation}");
    }
}
