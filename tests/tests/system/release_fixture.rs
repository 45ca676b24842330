//! The data directory and the archive of commit 30a54ce8 open whole.

use std::fs;
use std::path::Path;

use liftbridge_commitlog::BatchHeader;
use liftbridge_tests::admin::{admin, admin_offline};
use liftbridge_tests::damage;
use liftbridge_tests::server::{Options, Server};
use tempfile::TempDir;

/// How many readings each stream got.
const READINGS: usize = 40;
/// The folder that the fixture's metadata names as its archive.
const OLD_ARCHIVE: &str = "/tmp/fx/archive";

/// A copy of the fixture.
fn release() -> TempDir {
    let directory = TempDir::new().unwrap();
    damage::copy_tree(&Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/release-30a54ce8"), directory.path());
    directory
}

/// Nothing of the fixture may expire, however old it gets.
fn options() -> Options {
    let environment = vec![("LIFTBRIDGE_ENCRYPTION_KEY".to_owned(), "0123456789abcdef".to_owned())];
    Options { environment, ..Options::default() }
        .with_config("kafka: {listen: '127.0.0.1:0', groups.offsets.retention: 876000h}")
        .with_config("streams.retention.max.age: 0")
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
    // `docs/log-format.md` has the place of this checksum.
    let checksum = crc_fast::crc32_iscsi(&log[batch.start + 48..batch.end]);
    log[batch.start + 44..][..4].copy_from_slice(&checksum.to_le_bytes());
    fs::write(file, log).unwrap();
    archive
}

#[tokio::test]
async fn the_data_directory_opens_with_its_journal_and_its_archive() {
    let release = release();
    let (data, archive) = (release.path().join("data"), move_archive(release.path()));
    assert_eq!(lose_journaled_files(&data), 19);
    admin_offline(&["audit", "verify", data.join("audit").to_str().unwrap()]).await.succeeded();
    let path = archive.path().display();
    let store = format!("storage.tiered: {{enabled: true, remote: {{type: local, path: {path}}}}}");
    let server = Server::start_with(&data, &options().with_config(store)).await;
    check_streams_positions_and_rights(&server).await;

    let spread = output(&server, "subscribe spread --values").await;
    let (mut found, mut expected) = (Vec::from_iter(spread.lines()), readings());
    found.sort_unstable();
    expected.sort_unstable();
    assert_eq!(found, expected);
    assert!(output(&server, "backup list").await.contains("release"));
    output(&server, "archive verify --read").await;
}

#[tokio::test]
async fn a_new_cluster_restores_the_backup() {
    let release = release();
    let server = Server::start_with(&release.path().join("new"), &options()).await;
    let from = format!("file://{}", release.path().join("archive").display());
    admin(&server, &["restore", "--from", &from, "--backup", "release", "--yes"]).await.succeeded();
    check_streams_positions_and_rights(&server).await;
}
