//! Switches, takeovers, and the way back.

use std::path::Path;

use liftbridge_client::{Offset, Outgoing};
use liftbridge_tests::admin::admin;
use liftbridge_tests::damage;
use liftbridge_tests::server::Server;
use tempfile::TempDir;

use super::{Site, messages, mirrored, run, until};

const SKIPPED: u64 = 16_777_216;

#[tokio::test]
async fn a_switch_needs_a_link_back_and_loses_nothing() {
    let (eu, us) = mirrored("").await;
    us.assert_refuses("links switch orders", "a link in each direction").await;
    eu.publish("orders", "a").await;
    eu.link("us", &us).await;
    eu.run("groups seek ours --stream orders --to offset:1").await;
    us.run("links switch orders").await;
    assert!(us.run("groups lag ours").await.split_whitespace().rev().take(4).eq(["-", "0", "1", "1"]));
    // The former source says "try again" until it has seen that the switch was not given up.
    let refusal = async || admin(&eu.server, &["publish", "orders", "x"]).await.stderr;
    let last_refusal = until(refusal, |text| !text.contains("a switch moves the writers")).await;
    assert!(last_refusal.contains("readonly"), "{last_refusal}");
    us.publish("orders", "b").await;
    eu.run("links switch orders").await;
    eu.publish("orders", "c").await;
    us.until_values("orders", "a b c").await;
    assert_eq!(messages(&us.client, "orders").await, messages(&eu.client, "orders").await);
}

#[tokio::test]
async fn a_switch_that_cannot_finish_opens_the_source_again() {
    let (eu, us) = mirrored("").await;
    eu.link("us", &us).await;
    let mut producer = eu.client.transactional("slow").open().await.unwrap();
    let mut transaction = producer.begin();
    transaction.publish("orders", Outgoing::new("open")).await.unwrap();
    eu.until_output("subscribe orders --isolation read_uncommitted --values", "open").await;
    us.assert_refuses("links switch orders --within 2s", "did not finish in time").await;
    us.assert_refuses("publish orders x", "readonly").await;
    transaction.commit().await.unwrap();
    eu.publish("orders", "a").await;
    us.until_values("orders", "open a").await;
}

#[tokio::test]
async fn after_a_takeover_the_old_source_keeps_its_strays_and_copies_on() {
    let (eu, us) = mirrored("").await;
    eu.link("us", &us).await;
    eu.publish("orders", "a b").await;
    eu.run("groups seek ours --stream orders --to offset:1").await;
    us.until_output("groups lag ours", "orders 0 1 2 1").await;
    eu.proxy.cut(true);
    eu.publish("orders", "c d").await;
    let said = us.run("links takeover orders --yes").await;
    assert!(said.contains("copied up to 1 at") && said.contains(&format!("begin at {}", SKIPPED + 2)), "{said}");
    us.publish("orders", "e").await;
    assert_eq!(messages(&us.client, "orders").await[2].offset, Offset::new(SKIPPED + 2));
    us.until_output("groups lag ours", &format!("orders 0 1 {} 2", SKIPPED + 3)).await;
    assert_eq!(us.run("subscribe orders --from offset:3 --values").await, "e\n", "a reader from among the strays");

    eu.proxy.cut(false);
    eu.until_values("orders", "a b c d e").await;
    eu.assert_refuses("publish orders x", "readonly").await;
    assert_eq!(eu.run("links strays orders").await, "orders/0  2 to 3\n");
    let eu = eu.killed_and_started().await;
    eu.run("links strays orders --publish").await;
    assert_eq!(eu.run("links strays orders --publish").await, "There are no strays.\n");
    assert_eq!(eu.run("links strays other*").await, "There are no strays.\n");
    eu.assert_refuses("links strays odrers", "there is no stream `odrers`").await;
    us.until_values("orders", "a b e c d").await;
    eu.run("links switch orders").await;
    eu.publish("orders", "f").await;
    eu.until_values("orders", "a b e c d f").await;
    us.until_values("orders", "a b e c d f").await;
}

#[tokio::test]
async fn a_compacted_stream_with_strays_has_parted_and_a_reset_keeps_them() {
    let (eu, us) = mirrored("--compact-enabled true").await;
    eu.link("us", &us).await;
    eu.publish("orders", "a=1").await;
    us.until_values("orders", "a=1").await;
    eu.proxy.cut(true);
    eu.publish("orders", "b=2").await;
    us.run("links takeover orders --yes").await;
    us.publish("orders", "c=3").await;
    eu.run("links rejoin orders").await;
    eu.until_state("orders", "parted").await;
    eu.run("links reset orders --yes").await;
    eu.until_values("orders.strays", "b=2").await;
    eu.until_values("orders", "a=1 c=3").await;
}

#[tokio::test]
async fn the_links_of_level_15_go_on() {
    let directory = TempDir::new().unwrap();
    let data = directory.path().join("data");
    damage::copy_tree(&Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/links-v15"), &data);
    let server = Server::start(&data).await;
    assert_eq!(run(&server, "subscribe orders --values").await, "a\nstray\nb\n");
    assert_eq!(run(&server, "links strays orders").await, "orders/0  1 to 1\n");
    assert!(run(&server, "subscribe profiles --format json").await.contains("us/0/0/"));
    let status = Vec::from_iter(run(&server, "links status").await.split_whitespace()).join(" ");
    assert!(status.contains("us orders mirror") && status.contains("us profiles merge"), "{status}");
    let gaps = super::client_of([server.grpc]).await.links().gaps("orders").await.unwrap();
    assert_eq!(gaps[&0].first(), Some(&(Offset::new(1)..Offset::new(SKIPPED + 1))));
}

#[tokio::test]
async fn strays_are_known_without_a_gap_and_after_the_new_source_has_dropped_it() {
    let (eu, us) = mirrored("").await;
    eu.run("streams create counted").await;
    us.run("links mirror eu counted").await;
    eu.link("us", &us).await;
    for stream in ["orders", "counted"] {
        eu.publish(stream, "a").await;
        us.until_values(stream, "a").await;
    }
    eu.assert_refuses("links rejoin *", "was taken over").await;
    eu.proxy.cut(true);
    for (stream, flags) in [("orders", ""), ("counted", "--skip-offsets 0")] {
        eu.publish(stream, "stray").await;
        us.run(&format!("links takeover {stream} --yes {flags}")).await;
        us.publish(stream, "b c").await;
    }
    us.run(&format!("streams truncate orders --before {} --yes", SKIPPED + 2)).await;
    us.run("streams truncate counted --before 3 --yes").await;
    eu.proxy.cut(false);
    eu.until_output("links strays *", "counted/0 1 to 1 orders/0 1 to 1").await;
    eu.until_state("counted", "parted").await;
}

#[tokio::test]
async fn the_former_source_keeps_a_setting_that_the_mirror_has_kept_local() {
    let (eu, us) = mirrored("").await;
    us.run("links mirror eu orders --own retention-max-messages").await;
    us.run("streams alter orders --retention-max-messages 12345").await;
    eu.link("us", &us).await;
    us.run("links switch orders").await;
    us.run("streams alter orders --retention-max-age 77h").await;
    eu.until_output("streams describe orders", "77h").await;
    assert!(!eu.run("streams describe orders").await.contains("12345"));
}

#[tokio::test]
async fn the_rules_of_a_source_give_no_right_beyond_the_linked_streams() {
    let (eu, us) = mirrored("").await;
    for line in ["acl add role:admins --allow read --stream *", "roles add admins intern"] {
        eu.run(line).await;
    }
    us.run("acl add role:admins --allow all --stream payroll").await;
    us.run("links rules eu --apply").await;
    let rules = us.run("acl list").await;
    assert!(rules.contains("orders") && !rules.contains('*'), "{rules}");
    assert!(!us.run("roles list").await.contains("intern"));
}

#[tokio::test]
async fn of_two_clusters_that_have_taken_over_the_one_that_gives_way_keeps_its_messages() {
    let ((eu, us), asia) = tokio::join!(mirrored(""), Site::start());
    asia.link("eu", &eu).await;
    asia.run("links mirror eu orders").await;
    eu.publish("orders", "a").await;
    us.until_values("orders", "a").await;
    us.run("links remove eu").await;
    us.run("links takeover orders --yes").await;
    us.publish("orders", "own").await;
    eu.publish("orders", "b").await;
    asia.until_values("orders", "a b").await;
    asia.run("links takeover orders --yes").await;
    us.link("asia", &asia).await;
    us.run("links rejoin orders").await;
    us.until_state("orders", "parted").await;
    us.run("links reset orders --yes").await;
    us.until_values("orders.strays", "own").await;
    us.until_values("orders", "a b").await;
}

#[tokio::test]
async fn a_stream_that_was_detached_leaves_its_former_source_alone() {
    let (eu, us) = mirrored("").await;
    us.run("links remove eu").await;
    us.run("links takeover orders --yes").await;
    us.link("eu", &eu).await;
    us.until_state("", "connected").await;
    assert!(!us.run("links status").await.contains("former source"));
    eu.publish("orders", "still writable").await;
}

#[tokio::test]
async fn a_group_that_works_in_both_clusters_keeps_its_position_after_a_rejoin_until_that_is_deleted() {
    let (eu, us) = mirrored("").await;
    eu.publish("orders", "a b c").await;
    us.until_values("orders", "a b c").await;
    us.run("cursors set apart orders 2").await;
    eu.run("cursors set apart orders 0").await;
    us.until_output("links status", "has committed here").await;
    eu.proxy.cut(true);
    us.run("links takeover orders --yes").await;
    us.run("cursors set moved orders 1").await;
    eu.link("us", &us).await;
    eu.run("links rejoin orders").await;

    eu.until_output("cursors get moved orders", "1").await;
    assert_eq!(eu.run("cursors get apart orders").await.trim(), "0");
    eu.run("cursors delete apart orders").await;
    eu.until_output("cursors get apart orders", "2").await;
}

#[tokio::test]
async fn strays_are_unknown_without_a_link_back_and_those_that_are_gone_are_not_called_published() {
    let (eu, us) = mirrored("--segment-max-bytes 1 --cleaner-interval 1s").await;
    eu.proxy.cut(true);
    let second = "b".repeat(8000);
    eu.publish("orders", &format!("{} {second}", "a".repeat(20_000))).await;
    us.run("links takeover orders --yes").await;
    eu.proxy.cut(false);
    eu.until_state("orders", "refused").await;
    eu.assert_refuses("links strays orders", "not known yet").await;
    eu.link("us", &us).await;
    eu.until_output("links strays orders", "0 to 1").await;

    // Each stray has a segment, and so has the rest of the gap. The limit leaves room for all but the first, and
    // they fill three quarters of it.
    us.run("streams alter orders --retention-max-bytes 10000").await;
    eu.until_output("links strays orders", "0 to 0 were removed").await;
    assert!(eu.run("links strays orders --publish").await.ends_with("orders/0  1 to 1 were published\n"));
    us.until_values("orders", &second).await;
}

#[tokio::test]
async fn strays_that_two_clusters_have_are_published_once() {
    let ((eu, us), asia) = tokio::join!(mirrored("--duplicate-window 10m"), Site::start());
    asia.run(&format!("links add eu --servers {}", eu.server.grpc)).await;
    asia.run("links mirror eu orders").await;
    eu.proxy.cut(true);
    eu.publish("orders", "a").await;
    asia.until_values("orders", "a").await;
    us.run("links takeover orders --yes").await;
    for site in [&asia, &eu] {
        site.link("us", &us).await;
        site.run("links rejoin orders").await;
        site.until_output("links strays orders", "0 to 0").await;
        site.run("links strays orders --publish").await;
    }
    us.publish("orders", "b").await;
    us.until_values("orders", "a b").await;
}

#[tokio::test]
async fn a_partition_that_the_new_source_lacks_has_only_strays() {
    let (eu, us) = mirrored("").await;
    eu.link("us", &us).await;
    eu.proxy.cut(true);
    eu.client.add_partitions("orders", 2).await.unwrap();
    eu.run("publish orders late --partition 1").await;
    us.run("links takeover orders --yes").await;
    eu.proxy.cut(false);
    eu.until_state("orders", "parted").await;
    eu.until_output("links strays orders --publish", "orders/1 0 to 0 were published").await;
    us.until_values("orders", "late").await;
}

#[tokio::test]
async fn a_third_mirror_that_rejoins_keeps_its_strays_in_a_reset() {
    a_third_mirror_keeps_its_strays_after("links rejoin orders").await;
}

#[tokio::test]
async fn a_third_mirror_that_is_given_another_source_keeps_its_strays_in_a_reset() {
    a_third_mirror_keeps_its_strays_after("links mirror us orders").await;
}

async fn a_third_mirror_keeps_its_strays_after(command: &str) {
    let ((eu, us), asia) = tokio::join!(mirrored(""), Site::start());
    asia.run(&format!("links add eu --servers {}", eu.server.grpc)).await;
    asia.run("links mirror eu orders").await;
    asia.link("us", &us).await;
    eu.proxy.cut(true);
    eu.client.add_partitions("orders", 2).await.unwrap();
    eu.run("publish orders late --partition 1").await;
    asia.until_output("subscribe orders --partition 1 --values", "late").await;
    us.run("links takeover orders --yes").await;
    asia.run(command).await;
    asia.until_output("links reset orders --yes", "is copied anew").await;
    asia.until_values("orders.strays", "late").await;
}

#[tokio::test]
async fn a_reset_says_beforehand_how_many_old_messages_the_source_lacks() {
    let (eu, us) = mirrored("").await;
    eu.publish("orders", "a b c").await;
    us.until_values("orders", "a b c").await;
    eu.run("streams truncate orders --before 2 --yes").await;
    eu.until_values("orders", "c").await;
    let warning = us.client.links().plan_reset("orders").await.unwrap().facts.pop().unwrap();
    assert_eq!(warning.kind, "would-lose-history");
    assert_eq!(warning.count, Some(2));
}
