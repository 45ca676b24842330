//! A failover moves streams, positions, queues and schemas together.

use std::time::Duration;

use liftbridge_client::{LinkChange, Outgoing};
use liftbridge_tests::server::{Options, within};

use super::{Site, mirrored, until};

/// `us` mirrors these streams beside `orders`, and `eu` has a link back.
async fn mirrored_with(streams: &[&str]) -> (Site, Site) {
    let (eu, us) = mirrored("").await;
    eu.link("us", &us).await;
    for stream in streams {
        eu.run(&format!("streams create {stream}")).await;
        us.run(&format!("links mirror eu {stream}")).await;
        us.until_state(stream, "copying").await;
    }
    (eu, us)
}

async fn writable_streams(site: &Site) -> Vec<String> {
    let rows = site.client.links().status().await.unwrap();
    rows.into_iter().filter(|row| row.state == "writable").map(|row| row.stream).collect()
}

#[tokio::test]
async fn one_stream_that_cannot_switch_refuses_all_before_any_is_demoted() {
    let (eu, us) = mirrored_with(&["orders-old"]).await;
    eu.run("streams delete orders-old --yes").await;
    eu.run("streams create orders-old").await;
    for line in ["links switch orders* --dry-run", "links switch * --link eu", "links switch orders* --force"] {
        us.assert_refuses(line, "nothing was switched. `orders-old`: its source is gone").await;
    }
    assert_eq!(us.run("links switch orders --dry-run").await, "orders  would become writable here\n");
    eu.publish("orders", "a").await;
    us.until_values("orders", "a").await;
    assert!(writable_streams(&us).await.is_empty());
}

#[tokio::test]
async fn one_stream_that_does_not_finish_opens_all_sources_again_and_the_command_can_be_repeated() {
    let (eu, us) = mirrored_with(&["results"]).await;
    let mut producer = eu.client.transactional("slow").open().await.unwrap();
    let mut transaction = producer.begin();
    transaction.publish("results", Outgoing::new("open")).await.unwrap();
    eu.until_output("subscribe results --isolation read_uncommitted --values", "open").await;
    // The repeated command shortens the wait of this one.
    us.client.links().change("*", LinkChange::Switch(Duration::from_hours(1))).await.unwrap();
    us.assert_refuses("links switch * --link eu --within 2s", "0 of 2 streams are writable here").await;
    eu.publish("orders", "a").await;
    transaction.commit().await.unwrap();
    for _ in 0..2 {
        assert_eq!(us.run("links switch * --link eu").await, "orders  is writable here\nresults  is writable here\n");
    }
}

#[tokio::test]
async fn a_switch_takes_the_streams_of_a_queue_along_and_waits_for_its_running_job() {
    let (eu, us) = mirrored_with(&["parcels", "clicks"]).await;
    eu.run("queues create billing --streams orders,parcels").await;
    eu.publish("orders", "a").await;
    let mut worker = eu.client.queue("billing").open().await.unwrap();
    let job = within("a job", worker.next()).await.unwrap();
    let finish_late = async {
        us.until_output("links status", "the queue `billing` has running jobs").await;
        job.ack().await.unwrap();
    };
    tokio::join!(us.run("links switch orders"), finish_late);
    assert_eq!(writable_streams(&us).await, ["billing.dead", "orders", "parcels"]);
    us.publish("orders", "b").await;
    us.finish("b").await;
}

#[tokio::test]
async fn the_registry_comes_along_only_with_a_stream_that_has_schemas() {
    let (eu, us) = mirrored_with(&["clicks", "views"]).await;
    let file = eu.directory.path().join("order.avsc");
    std::fs::write(&file, r#"{"type": "record", "name": "Order", "fields": []}"#).unwrap();
    eu.run(&format!("schemas put orders-value {}", file.display())).await;
    us.run("links mirror eu __schemas").await;
    us.until_output("schemas get orders-value", "Order").await;
    eu.proxy.cut(true);
    us.run("links takeover clicks --yes").await;
    assert_eq!(writable_streams(&us).await, ["clicks"]);
    us.run("links takeover orders --yes").await;
    assert_eq!(writable_streams(&us).await, ["__schemas", "clicks", "orders"]);
    us.run(&format!("schemas put later-value {}", file.display())).await;
}

#[tokio::test]
async fn after_a_switch_a_position_follows_its_reader_until_that_has_moved() {
    let (eu, us) = mirrored_with(&[]).await;
    eu.publish("orders", "a b c d e").await;
    eu.run("cursors set reader orders 0").await;
    us.run("links switch orders").await;
    eu.run("cursors set reader orders 1").await;
    us.until_output("cursors get reader orders", "1").await;
    us.run("cursors set reader orders 2").await;

    eu.run("links switch orders").await;
    assert_eq!(eu.run("cursors get reader orders").await.trim(), "2");
    us.run("cursors set reader orders 3").await;
    eu.until_output("cursors get reader orders", "3").await;
}

#[tokio::test]
async fn a_position_that_cannot_be_stored_stops_no_others_but_a_switch() {
    let without_cursors = Options::default().with_config("cursors.stream.partitions: 0");
    let (eu, us) = tokio::join!(Site::start(), Site::start_with(without_cursors));
    us.link("eu", &eu).await;
    eu.link("us", &us).await;
    eu.run("streams create orders").await;
    eu.publish("orders", "a b").await;
    eu.run("cursors set reader orders 0").await;
    eu.run("queues create billing --streams orders").await;
    us.run("links mirror eu orders").await;
    until(async || us.client.describe_queue("billing").await.is_ok(), |is_copied| *is_copied).await;
    us.until_output("links status", "`cursor/reader` cannot get its position here").await;
    us.assert_refuses("links switch orders", "`cursor/reader` cannot get its position here").await;
    us.run("links switch orders --force").await;
}
