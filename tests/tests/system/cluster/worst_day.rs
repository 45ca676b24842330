//! The worst day: of three replicas one has rotted in ten places and one is gone, of data that is keyed, compacted,
//! compressed and encrypted. The operator only starts the servers.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use liftbridge_tests::admin::{admin, admin_offline};
use liftbridge_tests::api::{connect, open, subscribe, wire};
use liftbridge_tests::cluster::{Cluster, Member};
use liftbridge_tests::damage;
use liftbridge_tests::server::{Options, within};
use liftbridge_tests::weather::Weather;
use tempfile::TempDir;

use super::scrubbing::partition;

const PLACES: u64 = 10;
const KEY: &str = "worst 000102030405060708090a0b0c0d0e0f000102030405060708090a0b0c0d0e0f";

/// The newest reading of each hour, whatever airport it is from.
fn newest(weather: &Weather) -> BTreeMap<String, String> {
    let hour = |reading: &String| reading.rsplit(',').next().expect("the last column").to_owned();
    weather.readings.iter().map(|reading| (hour(reading), reading.clone())).collect()
}

/// What a replica has of each key, read from itself.
async fn kept(member: &Member) -> BTreeMap<String, String> {
    let mut client = connect(member.running()).await;
    let request = wire::SubscribeRequest { read_isr_replica: true, ..subscribe(super::STREAM, 0) };
    // That it is in sync is agreed on; it may be about to hear of that.
    let served = async {
        loop {
            if let Ok(reading) = open(&mut client, request.clone()).await {
                return reading;
            }
        }
    };
    let (messages, _end) = within("a replica in sync to serve", served).await.to_end().await;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    messages.iter().map(|message| (text(&message.key), text(&message.value))).collect()
}

/// Flips a bit in ten places, from the beginning of the log to its end.
fn rot(partition: &Path) {
    let files = damage::files(partition, "log");
    let length = |file: &Path| fs::metadata(file).unwrap().len();
    let total: u64 = files.iter().map(|file| length(file)).sum();
    for place in 0..PLACES {
        let mut at = place * total / PLACES + 50;
        for file in &files {
            if at < length(file) {
                damage::flip_bit(file, at);
                break;
            }
            at -= length(file);
        }
    }
}

#[tokio::test]
async fn ten_rotten_places_and_a_lost_disk_are_repaired_from_the_one_replica_that_is_whole() {
    let directory = TempDir::new().unwrap();
    let weather = Weather::load(directory.path());
    let keys = directory.path().join("keys");
    fs::write(&keys, KEY).unwrap();
    let options = Options::default()
        .with_config("streams: {segment.max.bytes: 4000, cleaner.interval: 1s}")
        .with_config("batch.max.messages: 10")
        .with_config("log.scrub: {rate: 1000000000, interval: 1s}")
        .with_config(format!("encryption.key.file: {}", keys.display()));
    let mut cluster = Cluster::start(3, &options).await;
    let first = cluster.members[0].running();
    let create = ["streams", "create", "--name", super::STREAM, "--replication-factor", "3"];
    admin(
        first,
        &[&create[..], &["--compact-enabled", "true", "--compression", "zstd", "--encryption", "true"]].concat(),
    )
    .await
    .succeeded();
    let file = weather.file.to_str().expect("a temporary path is text");
    let publish = ["publish", super::STREAM, "--file", file, "--csv", "--key-column", "time_hour", "--ack", "all"];
    // With a compression, the messages travel singly, and the server makes the batches.
    admin(first, &[&publish[..], &["--compression", "zstd"]].concat()).await.succeeded();
    for member in &cluster.members {
        let compacted = async { while member.running().metric("liftbridge_compacted_messages_total").await == 0.0 {} };
        within("compaction", compacted).await;
    }
    let expected = newest(&weather);

    let leader = cluster.until("a full set", "node-0", super::STREAM, |told| told.isr.len() == 3).await.leader;
    let followers: Vec<String> =
        cluster.members.iter().map(|member| member.id.clone()).filter(|id| *id != leader).collect();
    let rotten = partition(cluster.member(&followers[0]).running());
    cluster.member(&followers[0]).stop().await;
    rot(&rotten);
    cluster.member(&followers[1]).stop().await;
    cluster.member(&followers[1]).lose_partitions();
    cluster.restart_all().await;

    let server = cluster.member(&followers[0]).running();
    within("a repair", async { while server.metric("liftbridge_repaired_damage_total").await == 0.0 {} }).await;
    let healthy = async { while admin(cluster.members[0].running(), &["cluster", "health"]).await.code != 0 {} };
    within("a healthy cluster", healthy).await;
    for member in &cluster.members {
        let log = partition(member.running());
        let log = log.to_str().expect("a temporary path is text").to_owned();
        // The cluster's health does not show damage that no server has found yet.
        let whole = async { while admin_offline(&["log", "verify", &log]).await.code != 0 {} };
        within("a log without damage", whole).await;
        // Not `assert_eq`: hundreds of readings on the screen would not help.
        assert!(kept(member).await == expected, "{} has the newest reading of every hour", member.id);
    }
}
