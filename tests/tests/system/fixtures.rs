//! A data directory as an earlier version left it: everything in it is still there.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use liftbridge_client::Client;
use liftbridge_proto::v1;
use liftbridge_proto::v1::transactions_client::TransactionsClient;
use liftbridge_tests::admin::{admin, admin_offline};
use liftbridge_tests::damage;
use liftbridge_tests::server::{Options, Server, next_check, within};
use liftbridge_tests::weather::Weather;
use prost::Message as _;
use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;

use crate::exactly_once::transactions::{answer, end_visibly};
use crate::http::client::post;

/// How many readings each stream got.
const READINGS: usize = 40;
/// The bytes of a snapshot file before its protobuf message.
const SNAPSHOT_HEADER_BYTES: usize = 20;

/// A directory whose folder `data` is a copy of this fixture.
pub(crate) fn directory_with(fixture: &str) -> TempDir {
    let directory = TempDir::new().unwrap();
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures").join(fixture);
    damage::copy_tree(&source, &directory.path().join("data"));
    directory
}

#[tokio::test]
async fn every_format_of_version_1_can_be_read() {
    let directory = TempDir::new().unwrap();
    let data = directory.path().join("data");
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures");
    damage::copy_tree(&fixtures.join("data-v1"), &data);
    for partition in damage::partition_directories(&data) {
        let path = partition.to_str().expect("a temporary path is text");
        let verdict = admin_offline(&["log", "verify", path]).await.succeeded();
        assert!(verdict.contains("every checksum is right") && !verdict.contains("made anew"), "{path}: {verdict}");
    }

    let keys = fixtures.join("data-v1.keys");
    let options = Options::default().with_config(format!("encryption.key.file: {}", keys.display()));
    let server = Server::start_with(&data, &options).await;
    let readings = &Weather::load(directory.path()).readings[..READINGS];
    let read = async |stream: &str| {
        let values = admin(&server, &["subscribe", stream, "--values"]).await.succeeded();
        values.lines().map(str::to_owned).collect::<Vec<_>>()
    };
    for stream in ["gzip", "snappy", "lz4", "zstd", "encrypted"] {
        assert_eq!(read(stream).await, readings, "{stream}");
    }
    assert_eq!(read("none").await, readings[3..], "what was removed stays away");
    let compacted = read("compacted").await;
    assert!(compacted.len() < READINGS && compacted.last() == readings.last(), "{compacted:?}");
    let cursor = admin(&server, &["cursors", "get", "reader", "compacted"]).await.succeeded();
    assert!(cursor.contains("17"), "{cursor}");
}

#[tokio::test]
async fn rules_users_and_quotas_of_level_5_can_be_read_from_a_snapshot_and_from_the_log() {
    let directory = TempDir::new().unwrap();
    damage::copy_tree(&Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/access-v5"), directory.path());
    let server = Server::start(directory.path()).await;
    let ada = crate::access::Client::of(&server, "ada").await;
    ada.api().fetch_metadata(liftbridge_proto::api::FetchMetadataRequest::default()).await.unwrap();
    let local = async |command: &[&str]| {
        admin_offline(&[&["--local", directory.path().to_str().unwrap()], command].concat()).await.succeeded()
    };
    for (command, parts) in [
        (["acl", "mode"], &["enforce"][..]),
        (["acl", "list"], &["orders-*", "orders.>", "billing"]),
        (["roles", "list"], &["shop", "group:staff"]),
        (["quotas", "list"], &["ada", "10.0.0.0/8"]),
    ] {
        let shown = local(&command).await;
        assert!(parts.iter().all(|part| shown.contains(part)), "{shown}");
    }
}

#[tokio::test]
async fn kafka_batches_added_partitions_and_groups_of_level_7_can_be_read() {
    let directory = TempDir::new().unwrap();
    damage::copy_tree(&Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/kafka-v7"), directory.path());
    // The offsets of the fixture must not expire, however old it gets.
    let options = Options::default().with_config("kafka: {listen: '127.0.0.1:0', groups.offsets.retention: 876000h}");
    let server = Server::start_with(directory.path(), &options).await;
    let values = admin(&server, &["subscribe", "orders", "--values"]).await.succeeded();
    assert_eq!(values, format!("{}\n\ntwo\n", "one ".repeat(20)));
    let lag = admin(&server, &["groups", "lag", "billing"]).await.succeeded();
    let first = lag.lines().nth(1).unwrap().split_whitespace();
    assert_eq!(Vec::from_iter(first), ["orders", "0", "1", "2", "1", "-"], "{lag}");
}

#[tokio::test]
async fn maintenance_of_level_8_can_be_read() {
    let directory = TempDir::new().unwrap();
    damage::copy_tree(&Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/maintenance-v8"), directory.path());
    let server = Server::start(directory.path()).await;
    let shown = admin(&server, &["cluster", "maintenance", "status"]).await.succeeded();
    let first = shown.lines().nth(1).unwrap().split_whitespace();
    assert_eq!(Vec::from_iter(first.take(2)), ["a", "on"], "{shown}");
}

#[tokio::test]
async fn the_open_transaction_of_level_12_ends_with_its_positions_in_either_way() {
    for (commit, values, cursor, position) in [(true, "abcd", 4, 5), (false, "abd", 0, 1)] {
        let directory = TempDir::new().unwrap();
        damage::copy_tree(&Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/transactions-v12"), directory.path());
        let options = Options::default()
            .with_config("kafka.listen: 127.0.0.1:0\nkafka.groups.consumer.session.timeout: 1h")
            .with_config("kafka.groups.offsets.retention: 876000h\ntransactions.timeout.max: 876000h");
        let server = Server::start_with(directory.path(), &options).await;
        let run = async |line: &str| admin(&server, &Vec::from_iter(line.split(' '))).await.succeeded();
        let read = async |flags| run(&format!("subscribe weather --values{flags}")).await.replace('\n', "");
        let json = async |line| serde_json::from_str::<Value>(&run(&format!("--format json {line}")).await).unwrap();
        assert_eq!([read("").await, read(" --isolation read_uncommitted").await], ["ab", "axbycd"]);
        assert!(run("groups describe copiers").await.contains("weather/0"), "the member has its partition");

        let mut calls = TransactionsClient::connect(format!("http://{}", server.grpc)).await.unwrap();
        let named = v1::ListTransactionsRequest { name: Some("billing".into()), ..Default::default() };
        let open = answer(async || calls.list_transactions(named.clone()).await).await.transactions.remove(0);
        assert_eq!((open.state(), open.partitions.len()), (v1::TransactionState::Open, 3));
        let last_messages = vec![v1::LastMessage { stream: "weather".into(), partition: 0, sequence: 0 }];
        let request = v1::EndTransactionRequest { name: open.name, producer: open.producer, commit, last_messages };
        assert_eq!(end_visibly(&mut calls, request).await.committed, commit);
        assert_eq!(read("").await, values);
        assert_eq!(json("cursors get reader weather").await["offset"], cursor);
        assert_eq!(json("groups lag copiers").await[0]["position"], position);
    }
}

#[tokio::test]
async fn the_queues_of_level_13_go_on_where_they_were() {
    let directory = TempDir::new().unwrap();
    damage::copy_tree(&Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/queues-v13"), directory.path());
    let server = Server::start(directory.path()).await;
    let run = async |line: &str| admin(&server, &Vec::from_iter(line.split(' '))).await.succeeded();
    let work = async |queue, count| {
        let script = r#"echo "$(cat) $LIFTBRIDGE_TRIES""#;
        admin(&server, &["queues", "work", queue, "--count", count, "--exec", script]).await.succeeded()
    };
    assert_eq!(work("billing", "3").await, "waiting 2\nreplayed 1\nnew 1\n");
    run("streams set-readonly billing.dead --off").await;
    assert_eq!(run("subscribe billing.dead --values --follow --limit 3").await, "replayed\ndead\nleaving\n");
    let letters = run("queues dead billing").await;
    assert_eq!(["first", "second", "third"].map(|error| letters.contains(error)), [false, true, true]);
    run("publish orders later").await;
    assert_eq!(work("mail", "1").await, "later 1\n");
}

#[tokio::test]
async fn the_registry_and_the_checks_of_level_14_go_on() {
    let directory = TempDir::new().unwrap();
    let (data, file) = (directory.path().join("data"), directory.path().join("new.avsc"));
    damage::copy_tree(&Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/schemas-v14"), &data);
    let server = Server::start(&data).await;
    let run = async |line: &str| admin(&server, &Vec::from_iter(line.split(' '))).await.succeeded();
    let subjects = run("schemas list").await;
    let expected = "SUBJECT VERSIONS DELETED address 1 - orders-value 2 1 parcels-value 1 - settings 1 -";
    assert_eq!(Vec::from_iter(subjects.split_whitespace()).join(" "), expected);
    assert!(run("schemas get parcels-value").await.contains("message Parcel"));
    assert!(run("schemas config orders-value").await.contains("FULL"));
    assert!(run("schemas mode settings").await.contains("READONLY"));
    assert_eq!(run("subscribe orders --decode --values").await, "{\"id\":7,\"zip\":\"01234\"}\n");
    assert!(run("streams describe orders").await.contains("full"));
    std::fs::write(&file, r#""long""#).unwrap();
    assert!(run(&format!("schemas put new {}", file.display())).await.contains("id 7,"));
}

#[tokio::test]
async fn internal_streams_that_release_0_1_2_has_made_ordinary_come_back_with_their_contents() {
    for fixture in ["unmarked-v15", "repairs-v16"] {
        let directory = TempDir::new().unwrap();
        damage::copy_tree(&Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures").join(fixture), directory.path());
        // Nothing in the fixture may expire, however old it gets.
        let config = "{kafka.groups.offsets.retention: 876000h, transactions.expire.after: 876000h}";
        let server = Server::start_with(directory.path(), &Options::default().with_config(config)).await;
        let expected = [
            ("groups lag billing", "orders 0 1 2 1"),
            ("transactions list", "job"),
            ("schemas get orders-value", "string"),
            ("schemas config orders-value --level FULL", "FULL"),
            ("queues work mail --count 1 --exec cat", "waiting"),
        ];
        for (line, text) in expected {
            let arguments = Vec::from_iter(line.split(' '));
            let output = async || admin(&server, &arguments).await.stdout;
            within(line, async {
                while !Vec::from_iter(output().await.split_whitespace()).join(" ").contains(text) {
                    next_check().await;
                }
            })
            .await;
        }
    }
}

#[tokio::test]
async fn a_note_of_level_16_shows_that_a_log_file_has_lost_its_end() {
    let directory = TempDir::new().unwrap();
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/repairs-v16/streams/35-noted/0");
    damage::copy_tree(&fixture, directory.path());
    let verify = async || admin_offline(&["log", "verify", directory.path().to_str().unwrap()]).await;
    verify().await.succeeded();
    damage::resize(&damage::files(directory.path(), "log")[0], 0);
    let verdict = verify().await;
    let words = Vec::from_iter(verdict.stdout.split_whitespace()).join(" ");
    assert!(verdict.code == 1 && words.contains("0 2 - - 0 they were stored, and are in no file"), "{verdict:?}");
}

#[tokio::test]
async fn delayed_blocked_and_locked_messages_of_level_17_go_on() {
    let directory = TempDir::new().unwrap();
    damage::copy_tree(&Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/delays-v17"), directory.path());
    let server = Server::start(directory.path()).await;
    let client = Client::builder([server.grpc.to_string()]).connect().await.unwrap();
    let mail = client.describe_queue("mail").await.unwrap();
    assert!(mail.definition.settings.is_paused);
    // The day on which this test runs decides whether the message is due.
    let reminders = &mail.partitions[0];
    assert_eq!(reminders.delayed + reminders.backlog.unwrap(), 1, "{reminders:?}");
    assert_eq!(reminders.acked, 1);
    assert_eq!(client.describe_queue("billing").await.unwrap().partitions[0].blocked, 1);

    // The worker that had `locked` when the server stopped has got this ticket.
    let ack = r#"[{"ticket":"9-5-0-0-2726189823164416001","outcome":"ack"}]"#;
    post(&server, "/v1/queues/billing/settle", ack).header("content-type", "application/json").send().await.json(200);
    let worked = admin(&server, &["queues", "work", "billing", "--count", "1", "--exec", "cat"]).await;
    assert_eq!(worked.succeeded(), "blocked");
}

#[tokio::test]
async fn the_moves_and_limits_of_level_21_go_on() {
    let directory = TempDir::new().unwrap();
    damage::copy_tree(&Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/moves-v21"), directory.path());
    let options = Options::default()
        .with_argument("--id=a")
        .with_argument("--cluster-listen=127.0.0.1:0")
        .with_config("clustering.raft.max.quorum.size: 1")
        .with_config("cursors.stream.partitions: 0");
    let server = Server::start_with(directory.path(), &options).await;
    let client = Client::builder([server.grpc.to_string()]).connect().await.unwrap();
    let report = client.list_moves().await.unwrap();
    let moves = report.moves.iter().map(|it| format!("{} {}", it.stage.name(), it.plan.reason.as_deref().unwrap()));
    assert_eq!(Vec::from_iter(moves), ["running requested", "queued requested", "queued evenness"]);
    assert!(!report.settings.is_on);
    assert_eq!(report.settings.bytes_per_second, Some(2048));
    assert_eq!(report.settings.moves_per_server, 1);

    admin(&server, &["cluster", "moves", "cancel", "--all"]).await.succeeded();
    let orders = client.fetch_metadata(&["orders"]).await.unwrap().streams.remove(0);
    assert!(orders.partitions.iter().all(|partition| partition.replicas == ["a"]), "{orders:?}");
    assert_eq!(admin(&server, &["subscribe", "orders", "--values"]).await.succeeded(), "kept\n");
}

#[tokio::test]
async fn the_hole_the_agreed_settings_and_the_removable_tombstones_of_level_23_can_be_read() {
    let directory = directory_with("housekeeping-v23");
    let data = directory.path().join("data");
    let options = Options::default()
        .with_config("kafka.listen: 127.0.0.1:0")
        .with_config("streams.retention.max: {age: 0, messages: 1000}");
    let server = Server::start_with(&data, &options).await;
    assert_eq!(admin(&server, &["subscribe", "holed", "--values"]).await.succeeded(), "third\nfourth\n");
    assert_eq!(admin(&server, &["subscribe", "sessions", "--values"]).await.succeeded(), "kept\n");
    admin(&server, &["cluster", "health"]).await.succeeded();
    server.stop().await;
    admin_offline(&["log", "verify", data.to_str().unwrap()]).await.succeeded();

    // The server has written this snapshot from what it has read.
    let bytes = std::fs::read(damage::files(&data.join("raft/snapshots"), "snapshot").pop().unwrap()).unwrap();
    let state = v1::MetadataSnapshot::decode(&bytes[SNAPSHOT_HEADER_BYTES..]).unwrap().state.unwrap();
    assert_eq!(state.agreed_settings.unwrap().changed, ["streams.retention.max.messages"]);
    let tombstones = |name| {
        let stream = state.streams.iter().find(|stream| stream.name == name).unwrap();
        stream.partitions[0].tombstones.clone().unwrap()
    };
    assert_eq!(tombstones("sessions").removable_end, 3);
    assert_eq!(tombstones("later").removable_end, 3);
    assert_eq!(tombstones("waiting").waiting.unwrap().end, 3);
}

#[tokio::test]
async fn the_broken_links_former_passwords_and_overlaps_of_level_24_can_be_read() {
    let directory = directory_with("network-v24");
    let (data, file) = (directory.path().join("data"), directory.path().join("password"));
    let options = Options::default()
        .with_argument("--id=a")
        .with_argument("--cluster-listen=127.0.0.1:0")
        .with_config("clustering.raft.max.quorum.size: 1")
        .with_config("cursors.stream.partitions: 0");
    let server = Server::start_with(&data, &options).await;
    for (user, password) in [("ada", "ada-third-password\n"), ("bob", "bob-fourth-password\n")] {
        std::fs::write(&file, password).unwrap();
        // The server sends its clients away for a moment when it finds the four others unreachable.
        let log_in =
            async || admin(&server, &["whoami", "--user", user, "--password-file", file.to_str().unwrap()]).await;
        crate::links::until(log_in, |ran| !ran.stderr.contains("Unavailable")).await.succeeded();
    }
    server.stop().await;

    // The server has written this snapshot from what it has read.
    let bytes = std::fs::read(damage::files(&data.join("raft/snapshots"), "snapshot").pop().unwrap()).unwrap();
    let state = v1::MetadataSnapshot::decode(&bytes[SNAPSHOT_HEADER_BYTES..]).unwrap().state.unwrap();
    let reports = state.brokers.iter().map(|broker| format!("{}:{}", broker.id, broker.unreachable.join(",")));
    assert_eq!(Vec::from_iter(reports), ["a:", "b:c", "c:", "d:b,c", "e:b,c"]);
    // One server of five cannot confirm the cluster's time. So the overlaps stay in the metadata, on any date.
    let access = state.access.unwrap();
    let overlapping = access.users.iter().filter(|user| user.overlap.is_some()).map(|user| user.name.as_str());
    assert_eq!(Vec::from_iter(overlapping), ["ada", "bob"]);
    let former = access.former_passwords.iter().map(|password| password.name.as_str());
    assert_eq!(Vec::from_iter(former), ["ada", "bob", "bob"]);
}

/// The feature level of each snapshot of the metadata. Commit `bde62f2` starts from a snapshot of level 2 or less.
fn snapshot_levels(data: &Path) -> BTreeSet<u32> {
    let level = |file: PathBuf| {
        // A running server may remove a snapshot at any time.
        let bytes = std::fs::read(file).ok()?;
        let snapshot = v1::MetadataSnapshot::decode(&bytes[SNAPSHOT_HEADER_BYTES..]).unwrap();
        Some(snapshot.state.unwrap().feature_level)
    };
    damage::files(&data.join("raft/snapshots"), "snapshot").into_iter().filter_map(level).collect()
}

#[tokio::test]
async fn an_upgrade_stays_open_with_manual_and_becomes_final_with_auto() {
    let directory = TempDir::new().unwrap();
    let data = directory.path().join("data");
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures");
    damage::copy_tree(&fixtures.join("data-v1"), &data);
    let keys = fixtures.join("data-v1.keys");
    let auto = Options::default().with_config(format!("encryption.key.file: {}", keys.display()));
    let manual = auto.clone().with_config("clustering.upgrade.finalize: manual");
    let status = async |server: &Server| admin(server, &["cluster", "status"]).await.succeeded();

    let server = Server::start_with(&data, &manual).await;
    admin(&server, &["publish", "none", "held"]).await.succeeded();
    server.kill().await;
    let server = Server::start_with(&data, &manual).await;
    assert!(status(&server).await.contains("feature level 2"));
    server.signal(Signal::TERM);
    let (_, log) = server.ended().await;
    assert_eq!(log.matches("feature level is held").count(), 1, "{log}");
    assert_eq!(snapshot_levels(&data), [2].into());

    let server = Server::start_with(&data, &auto).await;
    within("only snapshots of level 29", async {
        while snapshot_levels(&data) != [29].into() {
            next_check().await;
        }
    })
    .await;
    server.kill().await;
    let server = Server::start_with(&data, &manual).await;
    assert!(status(&server).await.contains("feature level 29"), "the level never falls");
    assert!(admin(&server, &["subscribe", "none", "--values"]).await.succeeded().ends_with("held\n"));
}

#[tokio::test]
async fn a_new_cluster_is_founded_at_the_level_that_its_founder_offers() {
    for (finalize, level) in [("manual", 2), ("auto", 29)] {
        let directory = TempDir::new().unwrap();
        let data = directory.path().join("data");
        let options = Options::default().with_config(format!("clustering.upgrade.finalize: {finalize}"));
        Server::start_with(&data, &options).await.stop().await;
        assert_eq!(snapshot_levels(&data), [level].into(), "{finalize}");
    }
}
