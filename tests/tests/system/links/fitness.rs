//! A copy that shows `copying` is fit for a failover: it has its source's messages, and protects them as well.

use liftbridge_client::{Offset, PartitionId, TrimError, TrimPoint};
use liftbridge_tests::damage;
use liftbridge_tests::server::Options;
use tempfile::TempDir;

use super::{Site, mirrored};
use crate::http::client::post;

async fn site_with_key() -> Site {
    let directory = TempDir::new().unwrap();
    let file = directory.path().join("keys");
    std::fs::write(&file, format!("key {}", "0f".repeat(32))).unwrap();
    let options = Options::default().with_config(format!("encryption.key.file: {}", file.display()));
    Site::start_in(directory, options).await
}

fn has_plain_text(site: &Site, text: &str) -> bool {
    let partitions = damage::partition_directories(&site.server.data);
    let mut files = partitions.iter().flat_map(|partition| damage::files(partition, "log"));
    files.any(|file| damage::find(&file, text.as_bytes()).is_some())
}

#[tokio::test]
async fn encryption_follows_before_the_first_encrypted_message_and_stays_on() {
    let (eu, us) = tokio::join!(site_with_key(), site_with_key());
    us.link("eu", &eu).await;
    us.run("streams create merge.conflicts").await;
    for kind in ["mirror", "merge"] {
        eu.run(&format!("streams create {kind}")).await;
        us.run(&format!("links {kind} eu {kind}")).await;
        eu.publish(kind, "public").await;
        us.until_values(kind, "public").await;
        eu.run(&format!("streams alter {kind} --encryption true")).await;
        eu.publish(kind, "secret").await;
        us.until_values(kind, "public secret").await;

        let turn_off = format!("streams alter {kind} --encryption false");
        us.assert_refuses(&turn_off, "--unencrypted").await;
        us.run(&format!("links {kind} eu {kind} --unencrypted")).await;
        us.run(&turn_off).await;
    }
    us.publish("merge.conflicts", "secret").await;
    assert!(has_plain_text(&us, "public"));
    assert!(!has_plain_text(&us, "secret"));
}

#[tokio::test]
async fn a_former_source_follows_the_encryption_of_the_new_one() {
    let (eu, us) = tokio::join!(site_with_key(), site_with_key());
    tokio::join!(us.link("eu", &eu), eu.link("us", &us));
    eu.run("streams create orders").await;
    eu.publish("orders", "public").await;
    us.run("links mirror eu orders").await;
    us.until_values("orders", "public").await;
    us.run("links switch orders").await;
    us.run("streams alter orders --encryption true").await;
    us.publish("orders", "secret").await;
    eu.until_values("orders", "public secret").await;
    assert!(has_plain_text(&eu, "public"));
    assert!(!has_plain_text(&eu, "secret"));
}

#[tokio::test]
async fn without_a_master_key_the_copy_stops_until_plain_text_is_allowed() {
    let (eu, us) = tokio::join!(site_with_key(), Site::start());
    tokio::join!(us.link("eu", &eu), eu.link("us", &us));
    eu.run("streams create orders").await;
    us.run("links mirror eu orders").await;
    us.until_state("orders", "copying").await;
    eu.run("streams alter orders --encryption true").await;
    eu.publish("orders", "secret").await;
    assert!(us.until_state("orders", "refused").await.detail.contains("no master key"));
    assert!(!has_plain_text(&us, "secret"));
    us.run("links mirror eu orders --unencrypted").await;
    us.until_values("orders", "secret").await;

    us.until_state("orders", "copying").await;
    us.run("links switch orders").await;
    eu.until_state("orders", "copying").await;
    eu.run("links switch orders").await;
    eu.publish("orders", "more").await;
    us.until_values("orders", "secret more").await;
}

#[tokio::test]
async fn no_client_removes_the_messages_of_a_mirror() {
    let (eu, us) = mirrored("").await;
    eu.publish("orders", "a b").await;
    us.until_values("orders", "a b").await;
    post(&us.server, "/v1/streams/orders/empty", "").send().await.json(409);
    let trimmed = us.client.trim_partition("orders", PartitionId::default(), TrimPoint::Offset(Offset::new(1))).await;
    assert!(matches!(trimmed, Err(TrimError::Refused { .. })), "{trimmed:?}");
    us.assert_refuses("streams truncate orders --before 1 --yes", "is a mirror").await;
    for change in ["retention-max-messages 1", "retention-max-bytes 1", "retention-max-age 1s", "compact-enabled true"]
    {
        us.assert_refuses(&format!("streams alter orders --{change}"), "would lose messages").await;
    }
    us.until_values("orders", "a b").await;

    us.run("streams set-readonly orders").await;
    assert!(us.until_state("orders", "refused").await.detail.contains("read-only here"));
}

#[tokio::test]
async fn deletions_follow_only_if_asked_and_are_not_missed() {
    let (eu, us) = mirrored("").await;
    eu.publish("orders", "a b").await;
    us.until_values("orders", "a b").await;
    eu.run("streams truncate orders --before 1 --yes").await;
    eu.publish("orders", "c").await;
    us.until_values("orders", "a b c").await;
    us.run("links mirror eu orders --follow-deletes --on-gap stop").await;
    us.until_values("orders", "b c").await;
    eu.run("streams truncate orders --before 2 --yes").await;
    us.until_values("orders", "c").await;

    eu.proxy.cut(true);
    eu.publish("orders", "d e").await;
    post(&eu.server, "/v1/streams/orders/empty", "").send().await.json(200);
    eu.publish("orders", "f").await;
    eu.proxy.cut(false);
    us.until_values("orders", "f").await;
    assert_eq!(us.until_state("orders", "copying").await.missed_offsets, 0);
}

#[tokio::test]
async fn the_retention_of_the_source_is_no_deletion() {
    let (eu, us) = mirrored("--segment-max-bytes 1 --cleaner-interval 1s").await;
    us.run("links mirror eu orders --follow-deletes --own retention-max-messages").await;
    eu.publish("orders", "a b").await;
    us.until_values("orders", "a b").await;
    eu.run("streams alter orders --retention-max-messages 1").await;
    eu.until_values("orders", "b").await;
    eu.publish("orders", "c").await;
    eu.until_values("orders", "c").await;
    us.until_values("orders", "a b c").await;
}

#[tokio::test]
async fn a_deletion_waits_until_the_strays_are_published() {
    let (eu, us) = mirrored("").await;
    eu.link("us", &us).await;
    eu.run("links mirror us * --follow-deletes").await;
    eu.publish("orders", "a").await;
    us.until_values("orders", "a").await;
    eu.proxy.cut(true);
    eu.publish("orders", "stray").await;
    us.run("links takeover orders --yes").await;
    us.publish("orders", "b").await;
    eu.proxy.cut(false);
    eu.until_values("orders", "a stray b").await;
    us.run("streams truncate orders --before end --yes").await;
    eu.until_values("orders", "stray b").await;
    eu.run("links strays orders --publish").await;
    tokio::join!(us.until_values("orders", "stray"), eu.until_values("orders", "stray"));
}
