//! A lost cluster of an active-active pair or trio is replaced, and gets the messages that the survivors have.

use liftbridge_client::{AckPolicy, NewStream, Outgoing};

use super::super::restores::Store;
use super::super::{Site, messages, until};
use super::{merge_all, table};

impl Site {
    async fn merge(&self, name: &str, other: &Self) {
        self.link(name, other).await;
        self.run(&format!("links merge {name} stream")).await;
    }

    /// Waits until the stream has each of these values once, and no other.
    async fn until_has(&self, wanted: &str) {
        let mut wanted = Vec::from_iter(wanted.split_whitespace());
        wanted.sort_unstable();
        let sorted = async || {
            let all = messages(&self.client, "stream").await;
            let mut values = Vec::from_iter(all.iter().map(|it| String::from_utf8_lossy(&it.value).into_owned()));
            values.sort_unstable();
            values
        };
        until(sorted, |found| *found == wanted).await;
    }

    /// The value of `Liftbridge-Origin` in the message with this value.
    async fn origin_of(&self, value: &str) -> String {
        let all = messages(&self.client, "stream").await;
        all.iter().find(|it| it.value == value).unwrap().origin().unwrap().to_string()
    }
}

/// All sites get these values. A message that travelled back or came twice would arrive before the last ones.
async fn assert_all_have(sites: &[&Site], values: &str) {
    let mut wanted = values.to_owned();
    for site in sites {
        site.until_has(&wanted).await;
    }
    for (number, site) in sites.iter().enumerate() {
        site.publish("stream", &format!("last{number}")).await;
        wanted += &format!(" last{number}");
    }
    for site in sites {
        site.until_has(&wanted).await;
        site.until_state("stream", "copying").await;
    }
}

/// Both sites merge each other's stream, and have `e1` and `u1`. The link of `us` is `s0`.
async fn begin_pair(eu: &Site, us: &Site) {
    merge_all(&[eu, us], "", "").await;
    exchange(eu, us, 1).await;
}

/// Publishes `eN` and `uN`, and waits until both sites have them.
async fn exchange(eu: &Site, us: &Site, number: usize) {
    eu.publish("stream", &format!("e{number}")).await;
    us.publish("stream", &format!("u{number}")).await;
    for site in [eu, us] {
        until(async || messages(&site.client, "stream").await.len(), |count| *count == 2 * number).await;
    }
}

#[tokio::test]
async fn an_empty_cluster_gets_the_table_of_the_survivor_with_its_tombstones_and_times() {
    let (eu, us, new) = tokio::join!(Site::start(), Site::start(), Site::start());
    merge_all(&[&eu, &us], "--compact-enabled true", "").await;
    us.publish("stream", "changed=old deleted=old").await;
    eu.until_has("changed=old deleted=old").await;
    eu.client.publish_acked("stream", Outgoing::new("").key("deleted").ack(AckPolicy::All)).await.unwrap();
    eu.publish("stream", "changed=eu in-us=eu in-new=eu added=eu").await;
    until(async || table(&us).await.len(), |count| *count == 5).await;
    eu.server.kill().await;
    us.publish("stream", "in-us=us").await;

    // The survivor's own messages are here before those of the lost cluster.
    new.merge("us", &us).await;
    new.publish("stream", "in-new=new").await;
    new.until_has("changed=old deleted=old in-us=us in-new=new").await;
    us.run("links remove s0").await;
    us.merge("new", &new).await;
    for site in [&us, &new] {
        let wanted = ["added=eu", "changed=eu", "", "in-new=new", "in-us=us"];
        until(async || Vec::from_iter(table(site).await.into_values()), |found| *found == wanted).await;
    }
    assert_eq!(new.origin_of("added=eu").await, us.origin_of("added=eu").await);
}

#[tokio::test]
async fn the_status_names_a_lost_cluster_that_the_survivor_still_merges_and_restarts_repeat_nothing() {
    let (eu, us, new) = tokio::join!(Site::start(), Site::start(), Site::start());
    begin_pair(&eu, &us).await;
    eu.server.kill().await;
    us.merge("new", &new).await;
    new.merge("us", &us).await;
    new.until_output("links status", "If it is lost, run `links remove` for it in `us`").await;
    new.until_has("u1").await;

    us.run("links remove s0").await;
    let us = us.killed_and_started().await;
    new.until_has("e1 u1").await;
    let new = new.killed_and_started().await;
    assert_all_have(&[&us, &new], "e1 u1").await;
    assert!(!new.run("links status").await.contains("If it is lost"));
}

#[tokio::test]
async fn a_deleted_stream_is_filled_again_in_one_cluster_after_the_other() {
    let (eu, us) = tokio::join!(Site::start(), Site::start());
    begin_pair(&eu, &us).await;
    eu.run("streams delete stream --yes").await;
    eu.until_has("e1 u1").await;
    us.run("links accept stream").await;
    exchange(&eu, &us, 2).await;

    us.run("streams delete stream --yes").await;
    us.until_has("e1 e2 u1 u2").await;
    eu.run("links merge s1 stream").await;
    assert_all_have(&[&eu, &us], "e1 e2 u1 u2").await;
}

#[tokio::test]
async fn two_survivors_and_the_replacement_get_what_only_one_had_of_the_lost_cluster() {
    let (eu, us, asia, new) = tokio::join!(Site::start(), Site::start(), Site::start(), Site::start());
    merge_all(&[&eu, &us, &asia], "", "").await;
    exchange(&eu, &us, 1).await;
    asia.until_has("e1 u1").await;
    asia.run("links remove s0").await;
    exchange(&eu, &us, 2).await;
    eu.server.kill().await;
    us.run("links remove s0").await;
    for (name, survivor) in [("us", &us), ("asia", &asia)] {
        new.merge(name, survivor).await;
        survivor.merge("new", &new).await;
    }
    assert_all_have(&[&us, &asia, &new], "e1 e2 u1 u2").await;
}

#[tokio::test]
async fn a_replacement_begins_with_the_backup_of_the_survivor() {
    let store = Store::new();
    let (eu, us, new) = tokio::join!(Site::start(), store.start_site(), Site::start());
    begin_pair(&eu, &us).await;
    us.run("backup create monday").await;
    exchange(&eu, &us, 2).await;
    eu.server.kill().await;

    store.restore(&new, "").await;
    new.publish("stream", "n1").await;
    us.run("links remove s0").await;
    us.merge("new", &new).await;
    new.merge("us", &us).await;
    assert_all_have(&[&us, &new], "e1 e2 u1 u2 n1").await;
}

#[tokio::test]
async fn a_stream_that_is_restored_in_its_place_gets_its_own_later_messages_back() {
    let store = Store::new();
    let (eu, us) = tokio::join!(store.start_site(), Site::start());
    begin_pair(&eu, &us).await;
    eu.run("backup create monday").await;
    exchange(&eu, &us, 2).await;
    eu.run("links remove s1").await;
    eu.run("streams delete stream --yes").await;

    store.restore(&eu, "--copy --streams stream").await;
    eu.publish("stream", "n1 n2 n3").await;
    eu.merge("us", &us).await;
    assert_all_have(&[&us, &eu], "e1 e2 u1 u2 n1 n2 n3").await;
}

#[tokio::test]
async fn the_survivor_gets_what_only_the_backup_of_the_lost_cluster_has() {
    let store = Store::new();
    let (eu, us, new) = tokio::join!(store.start_site(), Site::start(), Site::start());
    begin_pair(&eu, &us).await;
    us.run("links remove s0").await;
    eu.publish("stream", "e2").await;
    eu.run("backup create monday").await;
    eu.server.kill().await;

    store.restore(&new, "--copy").await;
    new.merge("us", &us).await;
    us.merge("new", &new).await;
    assert_all_have(&[&us, &new], "e1 e2 u1").await;
}

#[tokio::test]
async fn a_replacement_begins_as_a_mirror_of_the_survivor() {
    let (eu, us, new) = tokio::join!(Site::start(), Site::start(), Site::start());
    begin_pair(&eu, &us).await;
    new.link("us", &us).await;
    new.run("links mirror us stream").await;
    new.until_has("e1 u1").await;
    us.link("new", &new).await;
    us.assert_refuses("links merge new stream", "take it over first").await;
    new.run("links remove us").await;
    exchange(&eu, &us, 2).await;
    eu.server.kill().await;

    new.run("links takeover stream --yes").await;
    new.publish("stream", "n1").await;
    us.run("links remove s0").await;
    us.merge("new", &new).await;
    new.merge("us", &us).await;
    assert_all_have(&[&us, &new], "e1 e2 u1 u2 n1").await;
}

#[tokio::test]
async fn a_pattern_brings_a_deleted_stream_back_from_the_cluster_that_it_was_merged_into() {
    let (eu, us) = tokio::join!(Site::start(), Site::start());
    eu.run("streams create stream").await;
    eu.publish("stream", "e1").await;
    for (site, other) in [(&us, &eu), (&eu, &us)] {
        site.link("other", other).await;
        site.run("links merge other str*").await;
    }
    us.until_has("e1").await;
    eu.run("streams delete stream --yes").await;
    eu.until_has("e1").await;
}

#[tokio::test]
async fn removing_a_link_also_ends_the_merges_that_are_just_being_added() {
    let (eu, us) = tokio::join!(Site::start(), Site::start());
    for number in 0..100 {
        eu.client.create_stream(NewStream::new(format!("stream{number}"))).await.unwrap();
    }
    for round in 0..8 {
        us.link("eu", &eu).await;
        us.run("links merge eu stream*").await;
        // The other rounds may be over before the first merge begins.
        if round == 0 {
            us.until_output("links status", " merge ").await;
        }
        us.run("links remove eu").await;
        until(async || us.run("links status").await, |status| !status.contains(" merge ")).await;
    }
}
