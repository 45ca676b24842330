//! Merges: each message once in each cluster, and one winner for each key.

mod rebuilding;

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_client::{AckPolicy, Outgoing};
use liftbridge_tests::server::Options;

use super::{Site, messages, until, values};

/// Each site merges `stream` of all others.
async fn merge_all(sites: &[&Site], create: &str, flags: &str) {
    for site in sites {
        site.run(&format!("streams create stream {create}")).await;
    }
    for (own, site) in sites.iter().enumerate() {
        for (number, other) in sites.iter().enumerate().filter(|(number, _)| *number != own) {
            site.link(&format!("s{number}"), other).await;
            site.run(&format!("links merge s{number} stream {flags}")).await;
        }
    }
}

async fn table(site: &Site) -> BTreeMap<bytes::Bytes, bytes::Bytes> {
    messages(&site.client, "stream").await.into_iter().filter_map(|it| Some((it.key?, it.value))).collect()
}

#[tokio::test]
async fn three_clusters_have_each_message_once_in_the_order_of_its_origin() {
    let (a, b, c) = tokio::join!(Site::start(), Site::start(), Site::start());
    merge_all(&[&a, &b, &c], "", "").await;
    tokio::join!(a.publish("stream", "a1 a2"), b.publish("stream", "b1 b2"), c.publish("stream", "c1"));
    let b = b.killed_and_started().await;
    a.proxy.cut(true);
    tokio::join!(a.publish("stream", "a3"), b.publish("stream", "b3"), c.publish("stream", "c2 c3"));
    a.proxy.cut(false);
    for (site, own) in [(&a, b'a'), (&b, b'b'), (&c, b'c')] {
        let mut all = until(async || messages(&site.client, "stream").await, |all| all.len() >= 9).await;
        assert!(all.iter().all(|it| it.origin().is_none() == (it.value[0] == own)), "{all:?}");
        all.sort_by_key(|it| it.value[0]);
        assert_eq!(values(&all), "a1 a2 a3 b1 b2 b3 c1 c2 c3");
    }
    a.run("queues create local --streams stream --start earliest --origin local").await;
    let mut member = a.client.queue("local").at_once(9).open().await.unwrap();
    for wanted in ["a1", "a2", "a3"] {
        assert_eq!(member.next().await.unwrap().message().value, wanted);
    }
}

#[tokio::test]
async fn the_later_write_wins_everywhere_and_the_loser_is_reported() {
    let (a, b) = tokio::join!(Site::start(), Site::start());
    merge_all(&[&a, &b], "--compact-enabled true", "--conflicts report").await;
    a.assert_refuses("links merge s1 stream --conflicts all", "compaction").await;
    for site in [&a, &b] {
        site.proxy.cut(true);
    }
    a.publish("stream", "x=early").await;
    b.publish("stream", "y=early x=late").await;
    a.publish("stream", "y=late").await;
    for site in [&a, &b] {
        site.proxy.cut(false);
    }
    a.until_values("stream", "x=early y=late x=late").await;
    b.until_values("stream", "y=early x=late y=late").await;
    a.until_values("stream.conflicts", "y=early").await;
    b.until_values("stream.conflicts", "x=early").await;
    b.run("links merge s0 stream --conflicts latest").await;
    until(async || a.run("links status").await, |status| status.contains("give both the same rule")).await;
}

#[tokio::test]
async fn a_merge_with_one_winner_for_each_key_waits_until_the_key_hashes_agree() {
    let (a, b) = tokio::join!(Site::start(), Site::start());
    merge_all(&[&a, &b], "--partitions 2", "--conflicts latest").await;
    let complains = |status: &String| status.contains("`--key-hash` is `murmur2` there and `crc32` here");
    a.run("streams alter stream --key-hash murmur2").await;
    until(async || b.run("links status").await, complains).await;
    b.run("streams alter stream --key-hash murmur2").await;
    until(async || b.run("links status").await, |status| !complains(status)).await;
}

#[tokio::test]
async fn clusters_that_write_the_same_keys_at_once_reach_one_table() {
    let (a, b, c) = tokio::join!(Site::start(), Site::start(), Site::start());
    merge_all(&[&a, &b, &c], "", "--conflicts latest").await;
    let write = async |site: &Site, own: usize| {
        for number in 0..300 {
            let message = Outgoing::new(format!("{own}-{number}")).key(format!("{}", (number * (own + 1)) % 7));
            site.client.publish_acked("stream", message.ack(AckPolicy::All)).await.unwrap();
            if number % 100 == 50 {
                site.proxy.cut(false);
            }
        }
        site.publish("stream", &format!("end{own}=")).await;
    };
    tokio::join!(write(&a, 0), write(&b, 1), write(&c, 2));
    let whole = async |site| until(async || table(site).await, |table| table.len() == 10).await;
    let tables = tokio::join!(whole(&a), whole(&b), whole(&c));
    assert_eq!((&tables.0, &tables.0), (&tables.1, &tables.2));
}

#[tokio::test]
async fn a_merge_goes_on_with_a_source_that_was_created_again_once_that_is_accepted() {
    let (edge, centre) = tokio::join!(Site::start(), Site::start());
    edge.run("streams create stream --partitions 2").await;
    centre.run("streams create all").await;
    centre.link("edge", &edge).await;
    centre.run("links merge edge stream --as all").await;
    edge.run("publish stream old --partition 1").await;
    centre.until_values("all", "old").await;
    edge.run("streams delete stream --yes").await;
    edge.run("streams create stream").await;
    edge.publish("stream", "new").await;
    centre.until_state("all", "recreated").await;
    centre.run("links accept all").await;
    centre.until_values("all", "old new").await;
}

#[tokio::test]
async fn a_merge_that_has_not_begun_notices_that_its_source_was_created_again() {
    let (edge, centre) = tokio::join!(Site::start(), Site::start());
    // The merge waits until both have the same number of partitions.
    edge.run("streams create stream --partitions 2 --compact-enabled true").await;
    centre.run("streams create stream --compact-enabled true").await;
    centre.link("edge", &edge).await;
    centre.run("links merge edge stream").await;
    centre.until_state("stream", "refused").await;
    edge.run("streams delete stream --yes").await;
    centre.until_state("stream", "source-gone").await;
    edge.run("streams create stream --compact-enabled true").await;
    edge.publish("stream", "new=").await;
    centre.until_state("stream", "recreated").await;
    centre.until_output("links status", "links accept").await;
    centre.run("links accept stream").await;
    centre.until_values("stream", "new=").await;
}

#[tokio::test]
async fn compaction_and_a_restart_neither_repeat_a_merge_nor_send_its_messages_back() {
    // Otherwise the last messages are compacted only if they happen to be half of the log.
    let compacts_all = Options::default().with_config("streams.compact.max.lag: 1s");
    let (a, b) = tokio::join!(Site::start(), Site::start_with(compacts_all));
    a.run("streams create stream --compact-enabled true").await;
    b.run("streams create stream --compact-enabled true --segment-max-bytes 1 --cleaner-interval 100ms").await;
    b.link("a", &a).await;
    b.run("links merge a stream").await;
    let mut merged = String::new();
    for number in 0..8 {
        a.publish("stream", &format!("a{number}=")).await;
        merged += &format!("a{number}= ");
        until(async || table(&b).await.len(), |count| *count == number + 1 + usize::from(number > 0)).await;
        b.publish("stream", &format!("b={number}")).await;
    }
    b.publish("stream", "end=").await;
    b.until_values("stream", &format!("{merged}b=7 end=")).await;
    let b = b.killed_and_started().await;
    a.link("b", &b).await;
    a.run("links merge b stream").await;
    a.until_values("stream", &format!("{merged}b=7 end=")).await;
    a.publish("stream", "last=").await;
    let all = until(async || messages(&b.client, "stream").await, |all| values(all).ends_with("last=")).await;
    assert_eq!(all.last().unwrap().offset.get(), 17);
}

#[tokio::test]
async fn a_merge_waits_at_a_message_that_fails_the_schema_check_here() {
    let source = Site::start().await;
    let target = Site::start().await;
    source.run("streams create stream").await;
    // A tombstone passes every check.
    let tombstone = Outgoing::new("").key("deleted").time_to_live(Duration::from_hours(1));
    source.client.publish_acked("stream", tombstone.ack(AckPolicy::All)).await.unwrap();
    source.publish("stream", "unframed").await;
    target.run("streams create stream --schema-check full").await;
    target.link("eu", &source).await;
    target.run("links merge eu stream").await;
    target.until_output("links status", "fails the schema check here").await;
    assert_eq!(messages(&target.client, "stream").await.len(), 1);

    target.run("links merge eu stream --ignore-schemas").await;
    let all = until(async || messages(&target.client, "stream").await, |all| all.len() >= 2).await;
    assert_eq!(values(&all[1..]), "unframed");
}

#[tokio::test]
async fn a_user_who_stops_its_merged_stream_does_not_degrade_the_cluster() {
    let source = Site::start().await;
    let target = Site::start().await;
    merge_all(&[&source, &target], "", "").await;
    target.run("streams set-readonly stream").await;
    source.publish("stream", "waits").await;
    target.until_output("cluster health", "links need attention").await;
    let health = target.run("cluster health").await;
    assert!(!health.contains("degraded"), "{health}");
}

#[tokio::test]
#[ignore = "slow: its checks keep a processor busy for seconds"]
async fn a_merge_with_slow_checks_goes_on_in_steps_and_stores_each_message_once() {
    let source = Site::start().await;
    let target = Site::start().await;
    let schema = target.directory.path().join("nulls.avsc");
    std::fs::write(&schema, r#"{"type":"array","items":"null"}"#).unwrap();
    target.run(&format!("schemas put stream-value {}", schema.display())).await;
    target.run("streams create stream --schema-check full").await;
    source.run("streams create stream").await;
    // Schema 1, and an array of 999,000 nulls.
    let costly = &b"\0\0\0\0\x01\xb0\xf9\x79\0"[..];
    for number in 0..2000 {
        source.client.publish_acked("stream", Outgoing::new(costly).key(number.to_string())).await.unwrap();
    }
    target.link("eu", &source).await;
    target.run("links merge eu stream").await;
    target.until_output("links status", "takes turns with other copies").await;
    assert!(!messages(&target.client, "stream").await.is_empty());

    target.run("streams alter stream --schema-check id").await;
    let merged = until(async || messages(&target.client, "stream").await, |all| all.len() >= 2000).await;
    let keys = |all: Vec<liftbridge_client::ReceivedMessage>| Vec::from_iter(all.into_iter().map(|it| it.key));
    assert_eq!(keys(merged), keys(messages(&source.client, "stream").await));
}

#[tokio::test]
async fn the_end_of_a_merge_names_the_queues_that_leave_jobs_to_the_lost_cluster() {
    let (eu, us) = tokio::join!(Site::start(), Site::start());
    merge_all(&[&eu, &us], "", "").await;
    us.run("queues create billing --streams stream --origin local").await;
    us.run("queues create audit --streams stream").await;
    eu.server.kill().await;
    let said = us.run("links remove s0").await;
    assert!(said.contains("the queue `billing` passes over the jobs of `s0`") && !said.contains("audit"), "{said}");
}
