//! Which streams and messages a pattern takes, and what it says about the others.

use liftbridge_client::{LinkChange, LinkOptions, LinkStart};
use liftbridge_tests::server::Options;
use tempfile::TempDir;

use super::{Site, messages, until};

/// The names in the rows of the status that have `part`.
async fn rows_with(site: &Site, part: &str) -> String {
    let rows = site.client.links().status().await.unwrap();
    let mut names = Vec::from_iter(rows.into_iter().map(|row| row.stream).filter(|name| name.contains(part)));
    names.sort();
    names.join(" ")
}

async fn until_quiet(site: &Site) {
    let rows = async || site.client.links().status().await.unwrap();
    until(rows, |rows| rows.iter().all(|row| ["connected", "copying", "writable"].contains(&row.state.as_str()))).await;
}

#[tokio::test]
async fn a_pattern_says_which_streams_it_leaves_out_and_why() {
    let (eu, us) = tokio::join!(Site::start(), Site::start());
    for name in ["orders", "orders.strays", "renamed", "taken", "tmp-1"] {
        eu.run(&format!("streams create {name}")).await;
    }
    us.run("streams create taken").await;
    us.link("eu", &eu).await;
    us.run("links mirror eu renamed --as other").await;
    us.run("links remove eu renamed").await;
    let said = us.run("links mirror eu * --exclude tmp-*").await;
    for line in [
        "eu/orders -> orders",
        "eu/orders.strays is left out: each cluster has its own",
        "eu/renamed is left out: it is here already, as the mirror `other`",
        "eu/taken is left out: another stream has its name here",
        "eu/tmp-1 is excluded",
    ] {
        assert!(said.contains(line), "{said}");
    }
    assert!(us.until_state("taken", "refused").await.detail.contains("--exclude"));

    us.run("links mirror eu * --exclude tmp-* --exclude taken").await;
    eu.run("streams create tmp-2").await;
    eu.run("streams create later").await;
    us.until_state("later", "copying").await;
    until_quiet(&us).await;
    assert_eq!(rows_with(&us, "").await.trim(), "later orders other");
    us.assert_refuses("links merge eu tmp-1 --exclude tmp*", "leaves out all").await;
}

#[tokio::test]
async fn a_restored_copy_has_a_row_until_its_exact_name_is_mirrored() {
    let store = TempDir::new().unwrap();
    let options = Options::default()
        .with_config("storage.tiered.remote.type: local")
        .with_config(format!("storage.tiered.remote.path: {}", store.path().display()));
    let (eu, us) = tokio::join!(Site::start_with(options), Site::start());
    eu.run("streams create orders").await;
    eu.publish("orders", "a").await;
    eu.run("backup create monday").await;
    us.run(&format!("restore --from file://{} --backup monday --copy --yes", store.path().display())).await;
    us.link("eu", &eu).await;
    assert!(us.run("links mirror eu orders*").await.contains("If it is a restored copy"));
    assert!(us.until_state("orders", "refused").await.detail.contains("with the exact name"));
    us.until_output("links mirror eu orders", "eu/orders -> orders").await;
    eu.publish("orders", "b").await;
    us.until_values("orders", "a b").await;
    until_quiet(&us).await;
}

#[tokio::test]
async fn patterns_in_both_directions_are_quiet_and_a_late_start_deletes_nothing_in_the_former_source() {
    let (eu, us) = tokio::join!(Site::start(), Site::start());
    tokio::join!(us.link("eu", &eu), eu.link("us", &us));
    eu.run("streams create orders").await;
    eu.publish("orders", "old").await;
    us.run("links mirror eu * --start end").await;
    us.until_state("orders", "copying").await;
    assert!(eu.run("links mirror us * --follow-deletes").await.contains("it mirrors a stream of this cluster"));
    tokio::join!(until_quiet(&eu), until_quiet(&us));

    us.run("links switch orders").await;
    us.run("streams create later").await;
    eu.until_state("later", "copying").await;
    tokio::join!(until_quiet(&eu), until_quiet(&us));
    us.publish("orders", "new").await;
    eu.until_values("orders", "old new").await;
}

#[tokio::test]
async fn names_do_not_loop_between_two_clusters() {
    for way_back in ["merge us * --as us.%", "merge us *", "mirror us * --as us.%"] {
        let (eu, us) = tokio::join!(Site::start(), Site::start());
        tokio::join!(us.link("eu", &eu), eu.link("us", &us));
        eu.run("streams create orders").await;
        us.run("links merge eu * --as eu.%").await;
        us.until_state("eu.orders", "copying").await;
        assert!(eu.run(&format!("links {way_back}")).await.contains("was made from `orders` of this cluster"));

        // The round that takes this stream has seen the other one, too.
        us.run("streams create probe").await;
        until(async || rows_with(&eu, "probe").await, |names| !names.is_empty()).await;
        assert_eq!(rows_with(&eu, "orders").await, "", "{way_back}");
    }
}

#[tokio::test]
async fn three_clusters_that_merge_all_from_each_other_have_each_stream_once() {
    let sites: [Site; 3] = tokio::join!(Site::start(), Site::start(), Site::start()).into();
    for (own, site) in sites.iter().enumerate() {
        for (number, other) in sites.iter().enumerate().filter(|(number, _)| *number != own) {
            site.link(&format!("s{number}"), other).await;
            site.run(&format!("links merge s{number} * --as s{number}.%")).await;
        }
    }
    sites[0].run("streams create orders").await;
    sites[1].until_state("s0.orders", "copying").await;
    sites[1].run("streams create probe").await;
    sites[0].until_state("s1.probe", "copying").await;
    sites[2].until_state("s1.probe", "copying").await;
    sites[2].until_state("s0.orders", "copying").await;
    assert_eq!(rows_with(&sites[0], "orders").await, "");
    assert_eq!(rows_with(&sites[2], "orders").await, "s0.orders");
}

#[tokio::test]
async fn the_dead_letter_and_retry_streams_of_a_mirror_come_along_from_their_start() {
    let (eu, us) = tokio::join!(Site::start(), Site::start());
    eu.run("streams create orders").await;
    for queue in ["billing --reports", "excluded", "taken"] {
        eu.run(&format!("queues create {queue} --streams orders")).await;
    }
    eu.publish("billing.dead", "letter").await;
    us.run("streams create eu-taken.dead").await;
    us.link("eu", &eu).await;
    let said = us.run("links mirror eu orders --as eu-% --start end --exclude excluded.*").await;
    assert!(said.contains("eu/billing.dead -> eu-billing.dead"), "{said}");
    us.until_values("eu-billing.dead", "letter").await;
    us.until_state("billing.retry", "copying").await;
    eu.run("queues create later --streams orders").await;
    us.until_state("eu-later.dead", "copying").await;
    assert_eq!(rows_with(&us, ".dead").await, "eu-billing.dead eu-later.dead");
}

#[tokio::test]
async fn a_former_source_without_a_pattern_gets_new_dead_letter_streams() {
    let (eu, us) = super::mirrored("").await;
    eu.link("us", &us).await;
    us.run("links switch orders").await;
    us.run("queues create billing --streams orders").await;
    eu.until_state("billing.dead", "copying").await;
}

#[tokio::test]
async fn a_start_at_the_end_is_fixed_by_the_command_and_spares_later_streams() {
    for kind in ["mirror", "merge"] {
        let (eu, us) = tokio::join!(Site::start(), Site::start());
        eu.run("streams create orders").await;
        eu.publish("orders", "old older").await;
        us.link("eu", &eu).await;
        us.run(&format!("links {kind} eu orders* --start latest")).await;
        eu.proxy.cut(true);
        eu.publish("orders", "a").await;
        eu.run("streams create orders-2").await;
        eu.publish("orders-2", "first").await;
        eu.run("streams alter orders --partitions 2").await;
        eu.run("publish orders second --partition 1").await;
        let us = us.killed_and_started().await;
        eu.proxy.cut(false);

        us.until_values("orders-2", "first").await;
        us.until_output("subscribe orders --values", "second").await;
        us.until_output("subscribe orders --values", "a").await;
        assert!(!us.run("subscribe orders --values").await.contains("old"));
        assert_eq!(us.until_state("orders", "copying").await.missed_offsets, 0);
    }
}

#[tokio::test]
async fn a_mirror_starts_at_a_time_with_the_offsets_of_its_source() {
    let (eu, us) = tokio::join!(Site::start(), Site::start());
    eu.run("streams create orders").await;
    eu.publish("orders", "a b c").await;
    let all = messages(&eu.client, "orders").await;
    us.link("eu", &eu).await;
    us.assert_refuses("links mirror eu orders --start 2200-01-01", "in the future").await;
    us.assert_refuses("links mirror eu __schemas --start end", "leave out `--start`").await;

    let mut options = LinkOptions::default();
    options.pattern = "orders".to_owned();
    options.start = LinkStart::Time(all[1].time);
    us.client.links().change("eu", LinkChange::Mirror(options)).await.unwrap();
    us.until_values("orders", "b c").await;
    assert_eq!(messages(&us.client, "orders").await, all[1..]);

    us.run("links mirror eu orders").await;
    us.run("links reset orders --yes").await;
    us.until_values("orders", "a b c").await;
}
