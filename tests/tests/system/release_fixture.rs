//! The data directories and the archives of earlier releases open whole. `fixtures/README.md` says what they have.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use liftbridge_client::Client;
use liftbridge_commitlog::BatchHeader;
use liftbridge_proto::v1;
use liftbridge_proto::v1::transactions_client::TransactionsClient;
use liftbridge_tests::admin::{admin, admin_offline};
use liftbridge_tests::damage;
use liftbridge_tests::server::{Options, Server};
use prost::Message as _;
use tempfile::TempDir;

use crate::exactly_once::transactions::{answer, end_visibly};
use crate::links::until;
use crate::mqtt::check_waiting_and_retained_messages;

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
        .with_config("mqtt: {listen: '127.0.0.1:0', session.expiry.max: 876000h}")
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

/// Cuts each log file where its first entry in the journal begins, as a power cut may. Returns the number of these.
fn lose_journaled_bytes(data: &Path) -> usize {
    let journal = fs::read(&damage::files(&data.join("journal"), "journal")[0]).unwrap();
    // `docs/internals/journal.md` has the format. A file of the ring also has old entries, which lack its present salt.
    let salt = if journal.starts_with(b"LBJ\x02") { &journal[8..16] } else { &[] };
    let entry_start = [salt, b"LBJ\x01"].concat();
    let mut first_positions = BTreeMap::new();
    for at in (0..journal.len()).filter(|&at| journal[at..].starts_with(&entry_start)) {
        let entry = &journal[at + salt.len()..];
        let file_position = u64::from_le_bytes(*entry[8..].first_chunk().unwrap());
        let path_length = u32::from_le_bytes(*entry[24..].first_chunk().unwrap()) as usize;
        let path = data.join(str::from_utf8(&entry[28..][..path_length]).unwrap());
        first_positions.entry(path).or_insert(file_position);
    }
    first_positions.retain(|path, _| path.exists());
    for (path, file_position) in &first_positions {
        fs::File::options().write(true).open(path).unwrap().set_len(*file_position).unwrap();
    }
    first_positions.len()
}

/// Copies the archive into a new folder, and names that folder in the metadata. A server reads its archive where the
/// metadata says, whatever its settings are. The new path is as long as the old one, so only a checksum changes too.
fn move_archive(release: &Path) -> TempDir {
    let archive = tempfile::Builder::new().prefix("lb").rand_bytes(8).tempdir_in("/tmp").unwrap();
    damage::copy_tree(&release.join("archive"), archive.path());
    let new_path = archive.path().to_str().unwrap().as_bytes();
    rename_archive_in_log(&damage::files(&release.join("data/raft"), "log")[0], new_path);
    if release.join("joined").exists() {
        rename_archive_in_snapshot(&damage::files(&release.join("joined/raft/snapshots"), "snapshot")[0], new_path);
    }
    archive
}

fn rename_archive_in_log(file: &Path, new_path: &[u8]) {
    let at = usize::try_from(damage::find(file, OLD_ARCHIVE.as_bytes()).unwrap()).unwrap();
    let mut log = fs::read(file).unwrap();
    log[at..at + OLD_ARCHIVE.len()].copy_from_slice(new_path);
    let mut batch = 0..0;
    while batch.end <= at {
        batch = batch.end..batch.end + BatchHeader::peek(&log[batch.end..]).unwrap().bytes as usize;
    }
    // `docs/internals/log-format.md` has the place of this checksum.
    let checksum = crc_fast::crc32_iscsi(&log[batch.start + 48..batch.end]);
    log[batch.start + 44..][..4].copy_from_slice(&checksum.to_le_bytes());
    fs::write(file, log).unwrap();
}

fn rename_archive_in_snapshot(file: &Path, new_path: &[u8]) {
    let at = usize::try_from(damage::find(file, OLD_ARCHIVE.as_bytes()).unwrap()).unwrap();
    let mut bytes = fs::read(file).unwrap();
    bytes[at..at + OLD_ARCHIVE.len()].copy_from_slice(new_path);
    let mut snapshot = v1::MetadataSnapshot::decode(&bytes[20..]).unwrap();
    // The digest is that of the log with the old path. With it, this server would find that the other has another log.
    snapshot.state.as_mut().unwrap().digest = None;
    // After its magic number and version, the file has the length of the body, and a checksum of both.
    let body = snapshot.encode_to_vec();
    let length = (body.len() as u64).to_le_bytes();
    let checksum = crc_fast::crc32_iscsi(&[&length[..], &body].concat());
    fs::write(file, [&bytes[..8], &length, &checksum.to_le_bytes(), &body].concat()).unwrap();
}

/// A server on the data directory of a release.
struct Opened {
    server: Server,
    /// How many log files were cut before the start.
    lost_file_count: usize,
    /// The server `b`, if the release has one.
    _joined: Option<Server>,
    _archive: TempDir,
}

/// Starts a server after a power cut, and checks what every release has stored.
async fn open_after_power_cut(release: &Path) -> Opened {
    let data = release.join("data");
    let archive = move_archive(release);
    let lost_file_count = lose_journaled_bytes(&data);
    admin_offline(&["audit", "verify", data.join("audit").to_str().unwrap()]).await.succeeded();
    let path = archive.path().display();
    let store = format!("storage.tiered: {{enabled: true, remote: {{type: local, path: {path}}}}}");
    let mut options = options().with_config(store);
    let has_joined_server = release.join("joined").exists();
    if has_joined_server {
        options = options.with_argument("--cluster-listen=127.0.0.1:0").with_config("clustering.raft.voters: 1");
    }
    let server = Server::start_with(&data, &options).await;
    let mut joined = None;
    if has_joined_server {
        let options = options.with_argument(format!("--join={}", server.peer.unwrap()));
        joined = Some(Server::start_with(&release.join("joined"), &options).await);
    }
    check_streams_positions_and_rights(&server).await;

    let spread = output(&server, "subscribe spread --values").await;
    let mut found = Vec::from_iter(spread.lines());
    let mut expected = readings();
    found.sort_unstable();
    expected.sort_unstable();
    assert_eq!(found, expected);
    assert!(output(&server, "backup list").await.contains("release"));
    output(&server, "archive verify --read").await;
    Opened { server, lost_file_count, _joined: joined, _archive: archive }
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

/// Checks what release 0.1.3 has added, as far as it is both in the data directory and in the backup.
async fn check_mqtt_and_delay(server: &Server) {
    check_waiting_and_retained_messages(server).await;

    let client = Client::builder([server.grpc.to_string()]).connect().await.unwrap();
    let described = async || client.describe_queue("later").await.unwrap().partitions.remove(0);
    let reminders = until(described, |reminders| reminders.backlog.is_some()).await;
    // The day on which this test runs decides whether the message is due.
    assert_eq!(reminders.delayed + reminders.backlog.unwrap(), 1, "{reminders:?}");
}

/// Checks that the mirror is still read-only, and copies a new message of its source.
async fn check_mirror_goes_on(release: &Path, server: &Server) {
    assert_eq!(admin(server, &["publish", "mirrored", "local"]).await.code, 1, "a mirror is read-only");
    let source = Server::start_with(&release.join("source"), &options()).await;
    output(&source, "publish mirrored later").await;
    output(server, &format!("links add eu --servers {}", source.grpc)).await;
    let copied = output(server, "subscribe mirrored --values --follow --limit 41").await;
    assert_eq!(Vec::from_iter(copied.lines()), [readings(), vec!["later"]].concat());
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
    check_mirror_goes_on(release.path(), server).await;
}

#[tokio::test]
async fn the_open_transaction_of_0_1_2_can_end_in_both_ways() {
    end_open_transaction_in_both_ways("51218445").await;
}

async fn end_open_transaction_in_both_ways(release_commit: &str) {
    for (commit, values) in [(true, "committed\nopen\nbehind\n"), (false, "committed\nbehind\n")] {
        let release = release(release_commit);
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

#[tokio::test]
async fn the_data_directory_of_0_1_3_opens_with_its_ring_and_its_move_ends() {
    let release = release("0fd97a57");
    let opened = open_after_power_cut(release.path()).await;
    let server = &opened.server;
    assert_eq!(opened.lost_file_count, 43);
    check_schema_queue_and_copy(server).await;
    check_mqtt_and_delay(server).await;
    check_mirror_goes_on(release.path(), server).await;

    output(server, "cluster moves limit none").await;
    output(server, "cluster moves wait").await;
    let client = Client::builder([server.grpc.to_string()]).connect().await.unwrap();
    assert_eq!(client.fetch_metadata(&["moving"]).await.unwrap().streams[0].partitions[0].replicas, ["b"]);
    assert_eq!(Vec::from_iter(output(server, "subscribe moving --values").await.lines()), readings().repeat(10));
}

#[tokio::test]
async fn the_open_transaction_of_0_1_3_can_end_in_both_ways() {
    end_open_transaction_in_both_ways("0fd97a57").await;
}

#[tokio::test]
async fn a_new_cluster_restores_the_backup_of_0_1_3() {
    let release = release("0fd97a57");
    let server = restore(release.path()).await;
    check_schema_queue_and_copy(&server).await;
    check_mqtt_and_delay(&server).await;
}
