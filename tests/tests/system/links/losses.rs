//! The status and a takeover count what is missing, or say that they cannot.

use liftbridge_client::{AckPolicy, LinkFact, LinkedStream, Offset, Outgoing};
use liftbridge_tests::server::Options;

use super::{Site, mirrored, until};

async fn until_row(site: &Site, is_wanted: impl Fn(&LinkedStream) -> bool) -> LinkedStream {
    let row = async || site.client.links().status().await.ok()?.into_iter().find(|row| row.stream == "orders");
    until(row, |row| row.as_ref().is_some_and(&is_wanted)).await.unwrap()
}

async fn until_lag(site: &Site, state: &str, count: u64) -> LinkedStream {
    until_row(site, |row| row.state == state && row.lag_messages == count && !row.is_lag_partial).await
}

async fn question(site: &Site) -> LinkFact {
    let facts = site.client.links().plan_takeover("orders").await.unwrap().facts;
    facts.into_iter().find(|fact| fact.kind == "would-take-over").unwrap()
}

/// Returns what the takeover has found in partition 0.
async fn take_over(site: &Site) -> LinkFact {
    site.run("links takeover orders --skip-offsets 100 --yes").await;
    let facts = site.until_state("orders", "writable").await.facts;
    facts.into_iter().find(|fact| fact.kind == "taken-over").unwrap()
}

async fn assert_lag_metric(site: &Site, value: &str) {
    let page = site.server.http_get("/metrics").await.1;
    let wanted = format!("liftbridge_link_lag_messages{{link=\"eu\",stream=\"orders\"}} {value}");
    assert!(page.lines().any(|line| line == wanted), "{page}");
}

#[tokio::test]
async fn messages_behind_an_open_transaction_are_missing_and_the_gap_begins_after_them() {
    let (eu, us) = mirrored("").await;
    let mut producer = eu.client.transactional("slow").open().await.unwrap();
    let mut transaction = producer.begin();
    transaction.publish("orders", Outgoing::new("open")).await.unwrap();
    until_lag(&us, "copying", 1).await;
    eu.publish("orders", "a b c d").await;
    let row = until_lag(&us, "copying", 5).await;
    assert!(row.detail.contains("5 messages are in or behind an open transaction") && !row.lag.is_zero(), "{row:?}");
    assert_lag_metric(&us, "5").await;
    let live = question(&us).await;
    assert_eq!(live.count, Some(5));
    assert!(live.text.contains("would be demoted. `links switch`"), "{live:?}");

    eu.proxy.cut(true);
    us.until_output("links status", "at least 5 messages, as of 2").await;
    assert!(question(&us).await.text.contains("at least 5 messages are known to be missing, as of 2"));
    let taken = take_over(&us).await;
    assert_eq!(taken.count, Some(5));
    assert_eq!(taken.next_offset, Some(Offset::new(105)));
}

#[tokio::test]
async fn without_contact_the_loss_is_unknown() {
    let (eu, us) = mirrored("").await;
    until_lag(&us, "copying", 0).await;
    assert_eq!(question(&us).await.count, Some(0));
    eu.proxy.cut(true);
    until_row(&us, |row| row.is_lag_partial && row.lag_as_of.is_some()).await;
    assert_lag_metric(&us, "NaN").await;

    let us = us.killed_and_started().await;
    assert!(us.run("links status").await.contains("unknown"));
    assert!(question(&us).await.text.contains("an unknown time behind"));
    for fact in [question(&us).await, take_over(&us).await] {
        assert!(fact.count.is_none() && fact.text.contains("unknown"), "{fact:?}");
    }
}

#[tokio::test]
async fn a_refused_copy_keeps_counting_and_remembers_that_after_a_restart() {
    let limited = Options::default().with_config("clustering.replication.max.bytes: 4KiB");
    let (eu, us) = tokio::join!(Site::start(), Site::start_with(limited));
    eu.run("streams create orders").await;
    eu.publish("orders", &"x".repeat(5000)).await;
    us.link("eu", &eu).await;
    us.run("links mirror eu orders").await;
    until_lag(&us, "refused", 1).await;
    eu.publish("orders", "a b c").await;
    until_lag(&us, "refused", 4).await;

    eu.proxy.cut(true);
    us.until_state("orders", "waiting").await;
    let us = us.killed_and_started().await;
    until_row(&us, |row| row.lag_messages == 4 && row.is_lag_partial && row.lag_as_of.is_some()).await;
}

#[tokio::test]
async fn a_copy_without_credit_keeps_counting() {
    let (eu, us) = tokio::join!(Site::start(), Site::start());
    eu.run("streams create orders").await;
    us.run(&format!("links add eu --servers {} --rate 1KiB", eu.proxy.address)).await;
    us.run("links mirror eu orders").await;
    until_lag(&us, "copying", 0).await;
    eu.client.publish_acked("orders", Outgoing::new(vec![b'x'; 900 * 1024]).ack(AckPolicy::All)).await.unwrap();
    until_lag(&us, "copying", 1).await;
    eu.publish("orders", "a b").await;
    until_lag(&us, "copying", 3).await;
}

#[tokio::test]
async fn a_former_source_that_has_parted_counts_the_newer_messages_and_advises_a_reset() {
    let (eu, us) = mirrored("--compact-enabled true").await;
    eu.link("us", &us).await;
    eu.publish("orders", "k=copied").await;
    us.until_values("orders", "k=copied").await;
    eu.proxy.cut(true);
    eu.publish("orders", "l=stray").await;
    take_over(&us).await;
    us.publish("orders", "a=1 b=2 c=3").await;
    eu.proxy.cut(false);

    let detail = until_lag(&eu, "parted", 3).await.detail;
    assert!(detail.find("links reset").unwrap() < detail.find("links takeover").unwrap(), "{detail}");
    let asked = question(&eu).await;
    assert_eq!(asked.count, Some(3));
    assert!(asked.text.contains("The source answers, and would be demoted. `links reset`"), "{asked:?}");
}

#[tokio::test]
async fn missed_messages_and_all_partitions_of_a_recreated_source_count() {
    let (eu, us) = mirrored("").await;
    eu.publish("orders", "a").await;
    us.until_values("orders", "a").await;
    eu.proxy.cut(true);
    eu.publish("orders", "b c d").await;
    eu.run("streams truncate orders --before 3 --yes").await;
    eu.proxy.cut(false);
    us.until_values("orders", "a d").await;
    let us = us.killed_and_started().await;
    assert_eq!(until_lag(&us, "missed", 0).await.missed_offsets, 2);
    assert_eq!(question(&us).await.count, Some(2));

    eu.run("streams delete orders --yes").await;
    eu.run("streams create orders --partitions 3").await;
    for partition in 0..3 {
        eu.run(&format!("publish orders new --partition {partition} --ack all")).await;
    }
    assert!(until_lag(&us, "recreated", 3).await.detail.contains("lost offsets 1 to 2"));
    assert_eq!(question(&us).await.count, Some(5));
    assert_eq!(take_over(&us).await.count, Some(5));
}

#[tokio::test]
async fn two_mirrors_of_each_other_are_not_reset_before_one_has_taken_over() {
    let (eu, us) = mirrored("").await;
    eu.link("us", &us).await;
    eu.publish("orders", "a").await;
    us.until_values("orders", "a").await;
    eu.run("streams delete orders --yes").await;
    eu.run("links mirror us orders").await;
    for site in [&eu, &us] {
        site.until_state("orders", "no-writer").await;
        site.assert_refuses("links reset orders --yes", "both clusters mirror each other").await;
    }
    us.run("links takeover orders --yes").await;
    us.until_state("orders", "writable").await;
    eu.run("links reset orders --yes").await;
    eu.until_values("orders", "a").await;
}
