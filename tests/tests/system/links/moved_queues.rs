//! A queue works in one cluster at a time, and has all that it needs after a failover.

use liftbridge_tests::server::{Options, within};

use super::outputs::positions_in;
use super::{Site, mirrored, until};
use crate::fixtures::directory_with;
use crate::http::client::post;

async fn assert_delivers_nothing(site: &Site) {
    let taken = post(&site.server, "/v1/queues/billing/take?wait=1", "").send().await.json(200);
    assert!(!taken.to_string().contains("ticket"), "{taken}");
}

async fn report(site: &Site, stream: &str, offset: u64) {
    site.publish("billing.failed", &format!(r#"{{"stream":"{stream}","partition":0,"offset":{offset}}}"#)).await;
}

#[tokio::test]
async fn a_worker_in_the_former_source_ends_its_job_and_gets_no_more_until_the_queue_is_back() {
    let (eu, us) = mirrored("").await;
    eu.link("us", &us).await;
    eu.run("queues create billing --streams orders").await;
    us.until_state("billing.dead", "copying").await;
    eu.publish("orders", "running").await;
    let mut worker = eu.client.queue("billing").at_once(9).open().await.unwrap();
    let job = within("the first job", worker.next()).await.unwrap();
    assert!(positions_in(&eu, "orders").await[0].has_running_jobs);
    tokio::join!(us.run("links switch orders"), async {
        eu.until_output("queues describe billing", "has moved").await;
        job.ack().await.unwrap();
    });

    us.publish("orders", "there").await;
    eu.until_values("orders", "running there").await;
    assert_delivers_nothing(&eu).await;
    eu.assert_refuses("queues replay billing --yes", "has moved").await;
    eu.assert_refuses("queues discard billing --yes", "has moved").await;
    let is_paused = |line: &str| line.starts_with("liftbridge_queue_paused{") && line.ends_with(" 1");
    until(async || eu.server.http_get("/metrics").await.1, |page| page.lines().any(is_paused)).await;
    us.finish("there").await;

    eu.run("links switch orders").await;
    eu.publish("orders", "back").await;
    assert_eq!(within("the next job", worker.next()).await.unwrap().message().value, "back");
}

#[tokio::test]
async fn a_dead_letter_stream_that_was_never_mirrored_is_created_only_after_the_takeover() {
    let (eu, us) = tokio::join!(Site::start(), Site::start());
    eu.run("streams create orders").await;
    eu.run("queues create billing --streams orders --tries 1").await;
    eu.run("streams delete billing.dead --yes").await;
    eu.publish("orders", "bad").await;
    us.link("eu", &eu).await;
    us.run("links mirror eu orders").await;
    us.until_output("queues list", "billing").await;
    us.run("queues work billing --count 1 --exec false").await;
    us.until_output("queues describe billing", "its name is kept for its mirror").await;

    eu.proxy.cut(true);
    us.run("links takeover orders --yes").await;
    us.until_values("billing.dead", "bad").await;
}

#[tokio::test]
async fn a_queue_with_reports_goes_on_after_a_switch_and_handles_no_report_twice() {
    let (eu, us) = mirrored("").await;
    eu.link("us", &us).await;
    eu.run("queues create billing --streams orders --reports --tries 2 --retry 10ms").await;
    eu.publish("orders", "a b").await;
    report(&eu, "orders", 0).await;
    us.until_values("billing.retry", "a").await;
    us.until_output("queues describe billing", "its source handles the reports").await;

    us.run("links switch orders").await;
    report(&us, "orders", 1).await;
    report(&us, "billing.retry", 0).await;
    for site in [&us, &eu] {
        site.until_values("billing.dead", "a").await;
        site.until_values("billing.retry", "a b").await;
    }
}

#[tokio::test]
async fn a_former_source_of_level_18_keeps_its_outputs_its_hidden_strays_and_its_moved_queue() {
    let options = Options::default().with_config("kafka.groups.offsets.retention: 876000h");
    let site = Site::start_in(directory_with("failover-v18"), options).await;
    assert_delivers_nothing(&site).await;
    let groups = positions_in(&site, "orders invoices").await;
    assert_eq!(groups.iter().find(|group| group.name == "copiers").unwrap().outputs, ["invoices"]);
    site.until_values("parcels", "before stray").await;

    site.run("links accept orders --resume-queues").await;
    site.finish("waiting").await;
}

#[tokio::test]
async fn a_moved_queue_stays_stopped_when_its_stream_is_reset() {
    let (eu, us) = mirrored("").await;
    eu.link("us", &us).await;
    eu.run("queues create billing --streams orders").await;
    us.run("links switch orders").await;
    us.publish("orders", "there").await;
    eu.until_values("orders", "there").await;
    eu.run("links reset orders --yes").await;
    eu.until_values("orders", "there").await;
    eu.until_output("queues describe billing", "has moved").await;
    assert_delivers_nothing(&eu).await;
}
