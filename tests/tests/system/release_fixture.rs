//! The data directories and the archives of earlier releases open whole. `fixtures/README.md` says what they have.

use std::fs;
use std::path::Path;

use liftbridge_commitlog::BatchHeader;
use liftbridge_proto::v1;
use liftbridge_proto::v1::transactions_client::TransactionsClient;
use liftbridge_tests::admin::{admin, admin_offline};
use liftbridge_tests::damage;
use liftbridge_tests::server::{Options, Server};
use tempfile::TempDir;

use crate::exactly_once::transactions::{answer, end_visibly};

/// How many readings each stream got.
const READINGS: usize = 40;
/// The folder that the fixture's metadata names as its archive.
const OLD_ARCHIVE: &str = "/tmp/fx/archive";

/// A copy of the fixture of the release with this commit.
fn release(commit: &str) -> TempDir {
    let directory = TempDir::new().unwrap();
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("fixtures/release-{commit}"));
    damage::copy_tree(&fixture, directory.path());
    directory
}

/// Nothing of the fixture may expire, however old it gets.
fn options() -> Options {
    let environment = vec![("LIFTBRIDGE_ENCRYPTION_KEY".to_owned(), "0123456789abcdef".to_owned())];
    Options { environment, ..Options::default() }
        .with_config("kafka: {listen: '127.0.0.1:0', groups.offsets.retention: 876000h}")
        .with_config("streams.retention.max.age: 0")
        .with_config("transactions.timeout.max: 876000h")
}

fn readings() -> Vec<&'static str> {
    include_str!("../../data/nyc-weather-sample.csv").lines().skip(1).take(READINGS).collect()
}

async fn output(server: &Server, line: &str) -> String {
    admin(server, &Vec::from_iter(line.split(' '))).await.succeeded()
}

/// Checks what is both in the data directory and in the backup.
async fn check_streams_positions_and_rights(server: &Server) {
    for stream in ["tiered", "secrets", "kafka"] {
        let values = output(server, &format!("subscribe {stream} --values")).await;
        assert_eq!(Vec::from_iter(values.lines()), readings(), "{stream}");
    }
    assert_eq!(output(server, "cursors get reader tiered").await.trim(), "17");
    let lag = output(server, "groups lag billing").await;
    assert_eq!(Vec::from_iter(lag.lines().nth(1).unwrap().split_whitespace()), ["kafka", "0", "15", "40", "25", "-"]);
    assert!(output(server, "users list").await.contains("ada"));
    assert!(output(server, "acl list").await.contains("tiered*"));
}

/// Empties the log files that have entries in the journal, as a power cut may. Returns their number.
fn lose_journaled_files(data: &Path) -> usize {
    let journal = fs::read(&damage::files(&data.join("journal"), "journal")[0]).unwrap();
    let journal = String::from_utf8_lossy(&journal);
    let logs = damage::partition_directories(data).into_iter().flat_map(|partition| damage::files(&partition, "log"));
    let journaled = logs.filter(|log| journal.contains(log.strip_prefix(data).unwrap().to_str().unwrap()));
    journaled.map(|log| fs::write(log, []).unwrap()).count()
}

/// Copies the archive into a new folder, and names that folder in the metadata. A server reads its archive where the
/// metadata says, whatever its settings are. The new path is as long as the old one, so only a checksum changes too.
fn move_archive(release: &Path) -> TempDir {
    let archive = tempfile::Builder::new().prefix("lb").rand_bytes(8).tempdir_in("/tmp").unwrap();
    damage::copy_tree(&release.join("archive"), archive.path());
    let file = &damage::files(&release.join("data/raft"), "log")[0];
    let at = usize::try_from(damage::find(file, OLD_ARCHIVE.as_bytes()).unwrap()).unwrap();
    let mut log = fs::read(file).unwrap();
    log[at..at + OLD_ARCHIVE.len()].copy_from_slice(archive.path().to_str().unwrap().as_bytes());
    let mut batch = 0..0;
    while batch.end <= at {
        batch = batch.end..batch.end + BatchHeader::peek(&log[batch.end..]).unwrap().bytes as usize;
    }
    // `docs/internals/log-format.md` has the place of this checksum.
    let checksum = crc_fast::crc32_iscsi(&log[batch.start + 48..batch.end]);
    log[batch.start + 44..][..4].copy_from_slice(&checksum.to_le_bytes());
    fs::write(file, log).unwrap();
    archive
}

/// A server on the data directory of a release.
struct Opened {
    server: Server,
    /// How many log files were lost before the start.
    lost_file_count: usize,
    _archive: TempDir,
}

/// Starts a server after a power cut, and checks what every release has stored.
async fn open_after_power_cut(release: &Path) -> Opened {
    let data = release.join("data");
    let archive = move_archive(release);
    let lost_file_count = lose_journaled_files(&data);
    admin_offline(&["audit", "verify", data.join("audit").to_str().unwrap()]).await.succeeded();
    let path = archive.path().display();
    let store = format!("storage.tiered: {{enabled: true, remote: {{type: local, path: {path}}}}}");
    let server = Server::start_with(&data, &options().with_config(store)).await;
    check_streams_positions_and_rights(&server).await;

    let spread = output(&server, "subscribe spread --values").await;
    let mut found = Vec::from_iter(spread.lines());
    let mut expected = readings();
    found.sort_unstable();
    expected.sort_unstable();
    assert_eq!(found, expected);
    assert!(output(&server, "backup list").await.contains("release"));
    output(&server, "archive verify --read").await;
    Opened { server, lost_file_count, _archive: archive }
}

/// Starts a new cluster, restores the backup into it, and checks what every release has stored.
async fn restore(release: &Path) -> Server {
    let server = Server::start_with(&release.join("new"), &options()).await;
    let from = format!("file://{}", release.join("archive").display());
    admin(&server, &["restore", "--from", &from, "--backup", "release", "--yes"]).await.succeeded();
    check_streams_positions_and_rights(&server).await;
    server
}

/// Checks what release 0.1.2 has added, as far as it is both in the data directory and in the backup.
async fn check_schema_queue_and_copy(server: &Server) {
    assert!(output(server, "schemas get orders-value").await.contains("Order"));
    assert_eq!(output(server, "subscribe orders --decode --values").await, "{\"id\":7}\n");
    assert_eq!(admin(server, &["publish", "orders", "no Avro"]).await.code, 1, "the check is still on");

    assert_eq!(output(server, "subscribe mail.dead --values").await, "dead\n");
    assert!(output(server, "queues dead mail").await.contains("no such user"));
    assert_eq!(output(server, "queues work mail --count 1 --exec cat").await, "waiting");

    assert_eq!(Vec::from_iter(output(server, "subscribe mirrored --values").await.lines()), readings());
    assert_eq!(output(server, "subscribe payments --values").await, "committed\n");
}

#[tokio::test]
async fn the_data_directory_of_0_1_1_opens_with_its_journal_and_its_archive() {
    let release = release("30a54ce8");
    assert_eq!(open_after_power_cut(release.path()).await.lost_file_count, 19);
}

#[tokio::test]
async fn a_new_cluster_restores_the_backup_of_0_1_1() {
    restore(release("30a54ce8").path()).await;
}

#[tokio::test]
async fn the_data_directory_of_0_1_2_opens_and_its_mirror_goes_on() {
    let release = release("51218445");
    let opened = open_after_power_cut(release.path()).await;
    let server = &opened.server;
    assert_eq!(opened.lost_file_count, 25);
    check_schema_queue_and_copy(server).await;

    assert_eq!(admin(server, &["publish", "mirrored", "local"]).await.code, 1, "a mirror is read-only");
    let source = Server::start_with(&release.path().join("source"), &options()).await;
    output(&source, "publish mirrored later").await;
    output(server, &format!("links add eu --servers {}", source.grpc)).await;
    let copied = output(server, "subscribe mirrored --values --follow --limit 41").await;
    assert_eq!(Vec::from_iter(copied.lines()), [readings(), vec!["later"]].concat());
}

#[tokio::test]
async fn the_open_transaction_of_0_1_2_can_end_in_both_ways() {
    for (commit, values) in [(true, "committed\nopen\nbehind\n"), (false, "committed\nbehind\n")] {
        let release = release("51218445");
        let opened = open_after_power_cut(release.path()).await;
        let server = &opened.server;
        assert_eq!(output(server, "subscribe payments --values").await, "committed\n");

        let mut calls = TransactionsClient::connect(format!("http://{}", server.grpc)).await.unwrap();
        let listed = answer(async || calls.list_transactions(v1::ListTransactionsRequest::default()).await).await;
        let open = listed.transactions.into_iter().find(|it| it.state() == v1::TransactionState::Open).unwrap();
        let last_messages = vec![v1::LastMessage { stream: "payments".into(), partition: 0, sequence: 0 }];
        let request = v1::EndTransactionRequest { name: open.name, producer: open.producer, commit, last_messages };
        assert_eq!(end_visibly(&mut calls, request).await.committed, commit);
        assert_eq!(output(server, "subscribe payments --values").await, values);
    }
}

#[tokio::test]
async fn a_new_cluster_restores_the_backup_of_0_1_2() {
    let release = release("51218445");
    check_schema_queue_and_copy(&restore(release.path()).await).await;
}
