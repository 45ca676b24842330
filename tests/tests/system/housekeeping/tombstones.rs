//! Tombstones go after the delete retention, and a deleted key never returns.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use liftbridge_tests::cluster::{Cluster, Member};
use liftbridge_tests::damage::copy_tree;
use liftbridge_tests::kafka::{Kafka, KafkaMessage};
use liftbridge_tests::server::{Options, Server};
use tempfile::TempDir;

use super::{files_with, json, messages, options, run, try_run, witness_name};
use crate::fixtures::directory_with;
use crate::links::until;

/// The configs of a topic that is compacted every second.
const COMPACTED: &str = "cleanup.policy=compact segment.ms=1000 min.cleanable.dirty.ratio=0";
/// The value of the key `ada`, which gets deleted.
const ERASED: &str = "value-to-be-forgotten";
/// The records of a topic whose tombstone stays, and of one whose tombstone has gone.
const WITH_TOMBSTONE: &str = "ada= bob=kept";
const WITHOUT_TOMBSTONE: &str = "bob=kept";

async fn create_removing_topic(kafka: &Kafka, topic: &str, replication_factor: i16) {
    kafka.create_topic(topic, replication_factor, &format!("{COMPACTED} delete.retention.ms=1000")).await;
}

async fn write_key(kafka: &Kafka, topic: &str) {
    kafka.produce(topic, 0, &[KafkaMessage { key: "ada", value: Some(ERASED) }]).await;
}

async fn delete_key(kafka: &Kafka, topic: &str) {
    let tombstone = KafkaMessage { key: "ada", value: None };
    kafka.produce(topic, 0, &[tombstone, KafkaMessage { key: "bob", value: Some("kept") }]).await;
}

/// What a new consumer reads, as in `ada= bob=kept`.
async fn records(server: &Server, stream: &str) -> String {
    let all = messages(server, stream).await.into_iter();
    let texts = all.map(|it| String::from_utf8([&it.key.unwrap()[..], b"=", &it.value].concat()).unwrap());
    Vec::from_iter(texts).join(" ")
}

async fn until_records(server: &Server, stream: &str, wanted: &str) {
    until(async || records(server, stream).await, |found| found == wanted).await;
}

/// Asserts that a new consumer ends up with `bob`, and without a value of `ada`.
async fn assert_key_is_deleted(server: &Server, stream: &str) {
    let records = records(server, stream).await;
    let mut table = BTreeMap::from_iter(records.split(' ').filter_map(|record| record.split_once('=')));
    table.retain(|_, value| !value.is_empty());
    assert_eq!(table, BTreeMap::from([("bob", "kept")]), "`{stream}` has {records}");
}

/// Waits until a new tombstone of another topic has gone. By then older ones have gone too, unless they are held back.
async fn await_removals(server: &Server, kafka: &Kafka) {
    let witness = witness_name();
    kafka.create_topic(&witness, 1, &format!("{COMPACTED} delete.retention.ms=2000")).await;
    delete_key(kafka, &witness).await;
    until_records(server, &witness, WITHOUT_TOMBSTONE).await;
}

/// The value that `streams describe` shows.
async fn delete_retention(server: &Server, stream: &str) -> Option<String> {
    let described = json(server, &format!("streams describe {stream}")).await;
    let setting = described["settings"].as_array().unwrap().iter().find(|it| it["name"] == "delete-retention")?;
    setting["value"].as_str().map(str::to_owned)
}

#[tokio::test]
async fn tombstones_go_after_the_delete_retention_and_stay_without_one() {
    let directory = TempDir::new().unwrap();
    let server = Server::start_with(&directory.path().join("data"), &options()).await;
    let kafka = Kafka::of([&server]);
    kafka.create_topic("sessions", 1, &format!("{COMPACTED} delete.retention.ms=4000")).await;
    kafka.create_topic("daily", 1, COMPACTED).await;
    create_removing_topic(&kafka, "lifted", 1).await;
    run(&server, "streams alter lifted --delete-retention 0").await;
    let own = "--compact-enabled true --segment-max-age 1s";
    run(&server, &format!("streams create own {own}")).await;
    run(&server, &format!("streams create own-limited {own} --delete-retention 1s")).await;
    assert_eq!(delete_retention(&server, "daily").await.as_deref(), Some("24h"));
    assert_eq!(delete_retention(&server, "own").await, None);
    assert_eq!(delete_retention(&server, "lifted").await, None);

    let mut deleted_at = Instant::now();
    for stream in ["daily", "lifted", "own", "own-limited", "sessions"] {
        write_key(&kafka, stream).await;
        deleted_at = Instant::now();
        delete_key(&kafka, stream).await;
    }
    until_records(&server, "sessions", WITHOUT_TOMBSTONE).await;
    assert!(deleted_at.elapsed() >= Duration::from_secs(4));
    until_records(&server, "own-limited", WITHOUT_TOMBSTONE).await;
    for stream in ["daily", "lifted", "own"] {
        assert_eq!(records(&server, stream).await, WITH_TOMBSTONE, "{stream}");
    }
}

#[tokio::test]
async fn a_delete_retention_of_level_22_has_no_effect_until_it_is_set_again() {
    let directory = directory_with("limits-v22");
    let server = Server::start_with(&directory.path().join("data"), &options()).await;
    let kafka = Kafka::of([&server]);
    until(async || run(&server, "cluster status").await, |status| !status.contains("feature level 22")).await;
    kafka.set_config("sessions", "min.compaction.lag.ms", "1").await;
    await_removals(&server, &kafka).await;
    assert_eq!(records(&server, "sessions").await, WITH_TOMBSTONE);
    let described = run(&server, "streams describe sessions").await;
    assert!(described.contains("1s (no effect until it is set again)"), "{described}");

    kafka.set_config("sessions", "delete.retention.ms", "1000").await;
    assert_eq!(delete_retention(&server, "sessions").await.as_deref(), Some("1s"));
    until_records(&server, "sessions", WITHOUT_TOMBSTONE).await;
}

/// `node-2` is a replica of `sessions`. It has got the value, and was stopped before the tombstone came.
async fn with_stale_replica(replicas: &[&str]) -> Cluster {
    let mut cluster = Cluster::start(3, &options()).await;
    let kafka = Kafka::of(cluster.members[..2].iter().map(Member::running));
    create_removing_topic(&kafka, "sessions", replicas.len().try_into().unwrap()).await;
    let first = cluster.members[0].running();
    run(first, "streams alter sessions --min-isr 1").await;
    run(first, &format!("partitions assign sessions 0 {} --wait", replicas.join(" "))).await;
    write_key(&kafka, "sessions").await;
    let stale = cluster.members[2].running().data.clone();
    cluster.members[2].stop().await;
    assert_ne!(files_with(&stale, ERASED), Vec::<PathBuf>::new());
    delete_key(&kafka, "sessions").await;
    cluster
}

async fn assert_key_is_deleted_on_returned_replica(cluster: &Cluster) {
    let returned = cluster.members[2].running();
    run(returned, "partitions prefer sessions 0 node-2").await;
    cluster.until("the returned replica to lead", "node-2", "sessions", |it| it.leader == "node-2").await;
    assert_key_is_deleted(returned, "sessions").await;
    until_records(returned, "sessions", WITHOUT_TOMBSTONE).await;
    until(async || files_with(&returned.data.join("streams"), ERASED), Vec::is_empty).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
async fn a_tombstone_waits_for_a_replica_that_is_away() {
    let mut cluster = with_stale_replica(&["node-0", "node-1", "node-2"]).await;
    let first = cluster.members[0].running();
    await_removals(first, &Kafka::of(cluster.members[..2].iter().map(Member::running))).await;
    assert_eq!(records(first, "sessions").await, WITH_TOMBSTONE);

    cluster.members[2].restart().await;
    assert_key_is_deleted_on_returned_replica(&cluster).await;
}

#[tokio::test]
async fn a_replica_that_was_replaced_while_it_was_away_brings_no_key_back_when_it_is_added_again() {
    let mut cluster = with_stale_replica(&["node-0", "node-2"]).await;
    let first = cluster.members[0].running();
    run(first, "partitions assign sessions 0 node-0 node-1 --wait").await;
    until_records(first, "sessions", WITHOUT_TOMBSTONE).await;

    cluster.members[2].restart().await;
    run(cluster.members[2].running(), "partitions assign sessions 0 node-0 node-2 --wait").await;
    assert_key_is_deleted_on_returned_replica(&cluster).await;
}

/// `node-0` and `node-2` are the replicas of `sessions`, and the minimum is both. So `node-2` is still eligible to
/// lead, although it is stopped and its files are set back to before a tombstone that has gone.
async fn with_replica_set_back() -> Cluster {
    let mut cluster = Cluster::start(3, &options().with_config("clustering.replica.max.lag.time: 3s")).await;
    let kafka = Kafka::of(cluster.members[..2].iter().map(Member::running));
    create_removing_topic(&kafka, "sessions", 2).await;
    run(cluster.members[0].running(), "partitions assign sessions 0 node-0 node-2 --wait").await;
    write_key(&kafka, "sessions").await;
    let streams = cluster.members[2].running().data.join("streams");
    let older = TempDir::new().unwrap();
    cluster.members[2].stop().await;
    copy_tree(&streams, older.path());

    cluster.members[2].restart().await;
    cluster.until("both replicas to be in sync", "node-0", "sessions", |it| it.isr.len() == 2).await;
    delete_key(&kafka, "sessions").await;
    until_records(cluster.members[0].running(), "sessions", WITHOUT_TOMBSTONE).await;
    cluster.members[2].stop().await;
    std::fs::remove_dir_all(&streams).unwrap();
    copy_tree(older.path(), &streams);
    cluster
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
async fn an_eligible_replica_whose_files_were_set_back_brings_no_key_back() {
    let mut cluster = with_replica_set_back().await;
    cluster.members[2].restart().await;
    assert_key_is_deleted_on_returned_replica(&cluster).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
async fn a_replica_that_was_set_back_and_has_led_alone_brings_no_key_back() {
    let mut cluster = with_replica_set_back().await;
    cluster.members[0].stop().await;
    cluster.members[2].restart().await;
    let stale = cluster.members[2].running();
    until_records(stale, "sessions", &format!("ada={ERASED}")).await;
    await_removals(stale, &Kafka::of(cluster.members[1..].iter().map(Member::running))).await;

    cluster.members[0].restart().await;
    until_records(cluster.members[0].running(), "sessions", WITHOUT_TOMBSTONE).await;
    assert_key_is_deleted_on_returned_replica(&cluster).await;
}

#[tokio::test]
async fn a_tombstone_waits_for_a_mirror_that_is_away() {
    let directory = TempDir::new().unwrap();
    let source = Server::start_with(&directory.path().join("source"), &options()).await;
    let mirror = Server::start_with(&directory.path().join("mirror"), &options()).await;
    let kafka = Kafka::of([&source]);
    create_removing_topic(&kafka, "sessions", 1).await;
    write_key(&kafka, "sessions").await;
    run(&mirror, &format!("links add source --servers {}", source.grpc)).await;
    run(&mirror, "links mirror source sessions").await;
    until_records(&mirror, "sessions", &format!("ada={ERASED}")).await;
    mirror.stop().await;

    delete_key(&kafka, "sessions").await;
    await_removals(&source, &kafka).await;
    assert_eq!(records(&source, "sessions").await, WITH_TOMBSTONE);

    let mirror = Server::start_with(&directory.path().join("mirror"), &options()).await;
    until_records(&source, "sessions", WITHOUT_TOMBSTONE).await;
    assert_key_is_deleted(&mirror, "sessions").await;
    until_records(&mirror, "sessions", WITHOUT_TOMBSTONE).await;
}

fn with_store(store: &Path) -> Options {
    options().with_config(format!("storage.tiered.remote: {{type: local, path: '{}'}}", store.display()))
}

/// Writes the key, makes the backup `before`, deletes the key, and waits until its tombstone has gone.
async fn delete_archived_key(server: &Server, store: &Path) {
    let kafka = Kafka::of([server]);
    create_removing_topic(&kafka, "sessions", 1).await;
    write_key(&kafka, "sessions").await;
    run(server, "backup create before").await;
    assert_ne!(files_with(store, ERASED), Vec::<PathBuf>::new());
    delete_key(&kafka, "sessions").await;
    // The tombstone waits for an upload that replaces the value in the archive.
    let after_upload = async || {
        run(server, "archive upload").await;
        records(server, "sessions").await
    };
    until(after_upload, |found| found == WITHOUT_TOMBSTONE).await;
}

#[tokio::test]
async fn a_deleted_key_does_not_return_from_a_backup_when_a_limit_moves_the_start_of_the_local_files() {
    let directory = TempDir::new().unwrap();
    let store = TempDir::new().unwrap();
    let server = Server::start_with(&directory.path().join("data"), &with_store(store.path())).await;
    delete_archived_key(&server, store.path()).await;

    run(&server, "streams alter sessions --retention-max-messages 1").await;
    run(&server, "publish sessions new --key carol").await;
    until(async || files_with(&server.data.join("streams"), "kept"), Vec::is_empty).await;
    let found = records(&server, "sessions").await;
    assert!(found.contains("carol=new") && !found.contains(ERASED), "{found}");
}

/// Makes a backup, and restores it on a new server: once as a copy, and once as a stream that refers to the archive.
async fn assert_key_is_deleted_in_new_backup(server: &Server, store: &Path) {
    run(server, "backup create after").await;
    let directory = TempDir::new().unwrap();
    let new = Server::start_with(&directory.path().join("data"), &options()).await;
    let restore = format!("restore --from file://{} --backup after --yes", store.display());
    run(&new, &format!("{restore} --copy --as copied-%")).await;
    run(&new, &format!("{restore} --as referred-%")).await;
    for stream in ["copied-sessions", "referred-sessions"] {
        until(async || records(&new, stream).await, |found| found.contains("bob=kept")).await;
        assert_key_is_deleted(&new, stream).await;
    }
}

#[tokio::test]
async fn a_backup_after_the_deletion_has_no_value_that_an_earlier_backup_has_uploaded() {
    let directory = TempDir::new().unwrap();
    let store = TempDir::new().unwrap();
    let server = Server::start_with(&directory.path().join("data"), &with_store(store.path())).await;
    delete_archived_key(&server, store.path()).await;
    assert_key_is_deleted_in_new_backup(&server, store.path()).await;
}

/// Uploads `sessions`, and waits until its local files do not have this value any more.
async fn move_to_archive(server: &Server, value: &str) {
    run(server, "streams alter sessions --local-retention 1s").await;
    run(server, "archive upload").await;
    let local_files = async || files_with(&server.data.join("streams"), value);
    until(local_files, |files| files.iter().all(|file| !file.to_string_lossy().contains("-sessions/"))).await;
}

#[tokio::test]
async fn a_deleted_key_does_not_return_from_the_archive_when_compaction_is_switched_off() {
    let directory = TempDir::new().unwrap();
    let store = TempDir::new().unwrap();
    let options = with_store(store.path()).with_config("storage.tiered.enabled: true");
    let server = Server::start_with(&directory.path().join("data"), &options).await;
    delete_archived_key(&server, store.path()).await;

    // A compacted stream stays on the local disks.
    run(&server, "streams alter sessions --compact-enabled false").await;
    move_to_archive(&server, "kept").await;
    assert_key_is_deleted(&server, "sessions").await;
    assert_key_is_deleted_in_new_backup(&server, store.path()).await;
}

#[tokio::test]
async fn a_value_that_only_the_archive_has_stays_deleted_when_compaction_is_switched_on() {
    let directory = TempDir::new().unwrap();
    let store = TempDir::new().unwrap();
    let options = with_store(store.path()).with_config("storage.tiered.enabled: true");
    let server = Server::start_with(&directory.path().join("data"), &options).await;
    let kafka = Kafka::of([&server]);
    kafka.create_topic("sessions", 1, "segment.ms=1000 min.cleanable.dirty.ratio=0 delete.retention.ms=1000").await;
    write_key(&kafka, "sessions").await;
    move_to_archive(&server, ERASED).await;

    kafka.set_config("sessions", "cleanup.policy", "compact").await;
    delete_key(&kafka, "sessions").await;
    await_removals(&server, &kafka).await;
    assert_key_is_deleted(&server, "sessions").await;
    assert_key_is_deleted_in_new_backup(&server, store.path()).await;
}

#[tokio::test]
#[ignore = "slow: the journal is erased half a minute after a compaction"]
async fn a_value_that_is_erased_under_a_maximum_lag_leaves_the_journal_within_a_minute() {
    let directory = TempDir::new().unwrap();
    let server = Server::start_with(&directory.path().join("data"), &options()).await;
    let kafka = Kafka::of([&server]);
    kafka.create_topic("people", 1, "cleanup.policy=compact max.compaction.lag.ms=3000").await;
    // The journal is a ring. After this burst, the few later messages overwrite only its beginning.
    let filler = "x".repeat(100);
    for _ in 0..20 {
        kafka.produce("people", 0, &[KafkaMessage { key: "other", value: Some(&filler) }; 100]).await;
    }
    write_key(&kafka, "people").await;
    delete_key(&kafka, "people").await;
    let journal = server.data.join("journal");
    assert_ne!(files_with(&journal, ERASED), Vec::<PathBuf>::new());

    until(async || files_with(&server.data.join("streams"), ERASED), Vec::is_empty).await;
    let compacted_at = Instant::now();
    let mut seconds = tokio::time::interval(Duration::from_secs(1));
    while let Some(file) = files_with(&server.data, ERASED).first() {
        assert!(compacted_at.elapsed() < Duration::from_mins(1), "`{}` still has the value", file.display());
        kafka.produce("people", 0, &[KafkaMessage { key: "other", value: Some("x") }]).await;
        seconds.tick().await;
    }
}

#[tokio::test]
async fn a_key_is_deleted_in_each_partition_that_has_it_and_in_no_other() {
    let directory = TempDir::new().unwrap();
    let server = Server::start_with(&directory.path().join("data"), &options()).await;
    run(&server, "streams create profiles --partitions 4 --compact-enabled true").await;
    for (key, partition) in [("ada", 0), ("bob", 0), ("eve", 1), ("ada", 2), ("bob", 2)] {
        run(&server, &format!("publish profiles kept --key {key} --partition {partition}")).await;
    }
    run(&server, "streams pause profiles").await;

    let deleted = try_run(&server, "--format json streams delete-key profiles --key ada --key eve --key typo").await;
    assert_eq!(deleted.stderr, "warning: stream `profiles`: no message has the key `typo`\n");
    let places = [("ada", 0), ("eve", 1), ("ada", 2)];
    let rows = places.map(|(key, partition)| serde_json::json!({"key": key, "partition": partition}));
    assert_eq!(serde_json::from_str::<Vec<serde_json::Value>>(&deleted.succeeded()).unwrap(), rows);
    assert_key_is_deleted(&server, "profiles").await;

    run(&server, "streams create events").await;
    run(&server, "publish events kept --key ada").await;
    assert!(try_run(&server, "streams delete-key events --key ada").await.stderr.contains("is not compacted"));
    assert_eq!(records(&server, "events").await, "ada=kept");
}

#[tokio::test]
async fn an_encoded_key_is_deleted_by_its_bytes_and_never_passes_for_absent() {
    let directory = TempDir::new().unwrap();
    let server = Server::start_with(&directory.path().join("data"), &options()).await;
    run(&server, "streams create profiles --partitions 2 --compact-enabled true").await;
    let message = liftbridge_client::Outgoing::new("value").key("\0ada");
    super::client_of(&server).await.publish("profiles", message).await.unwrap();

    let refused = try_run(&server, "streams delete-key profiles --key ada").await;
    assert!(refused.code != 0 && refused.stderr.contains("--key-base64"), "{}", refused.stderr);
    run(&server, "streams delete-key profiles --key-base64 AGFkYQ==").await;
    assert_eq!(records(&server, "profiles").await, "\0ada=value \0ada=");
}
