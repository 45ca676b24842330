//! Tests for all `log` commands: they refuse directories of other programs, and one unreadable log does not keep
//! them from reading the others.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use clap::Parser;
use liftbridge_commitlog::{
    BatchBuilder, CommitLog, DiskVolume, Journal, JournalOptions, KeyRing, LogKeys, LogOptions, MasterKey, Volume,
};
use liftbridge_types::{LeaderEpoch, Timestamp};
use tempfile::TempDir;

use super::*;
use crate::output::Format;

const FILE: &str = "00000000000000000000.log";

const COMMANDS: [&[&str]; 6] =
    [&["verify"], &["stats"], &["dump"], &["export"], &["repair"], &["repair", "--write", "--yes"]];

#[derive(Debug, Parser)]
struct CommandLine {
    #[command(subcommand)]
    command: LogCommand,
    #[command(flatten)]
    connection: ConnectionArguments,
}

async fn run_in(directory: &Path, command: &[&str]) -> Result<(), Failure> {
    let arguments = ["log"].iter().chain(command).map(Path::new).chain([directory]);
    let line = CommandLine::try_parse_from(arguments).unwrap();
    run(&line.command, &line.connection, &mut Output::new(Format::Json)).await
}

/// A directory with these files.
fn directory_of(files: &[(&str, &[u8])]) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    for (path, content) in files {
        let path = directory.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }
    directory
}

fn files_below(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for path in fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            files.extend(files_below(&path));
        } else {
            files.insert(path.clone(), fs::read(&path).unwrap());
        }
    }
    files
}

/// Checks that every command refuses the directory for this reason and changes nothing in it.
async fn check_refused(files: &[(&str, &[u8])], place: &str, expected: &str) {
    let directory = directory_of(files);
    let before = files_below(directory.path());
    for command in COMMANDS {
        match run_in(&directory.path().join(place), command).await {
            Err(Failure::LogTool(error)) => assert!(error.to_string().contains(expected), "{command:?}: {error}"),
            other => panic!("{command:?}: {other:?}"),
        }
        assert!(files_below(directory.path()) == before, "{command:?} changed something");
    }
}

#[tokio::test]
async fn files_of_other_programs_are_refused_and_stay_as_they_are() {
    // Both files begin with offset 0.
    let records = [&[0; 8][..], &[0x17; 200]].concat();
    let log = |directory: &str| format!("{directory}/{FILE}");
    let go_partition = log("streams/foo/0");
    let go: [(&str, &[u8]); 4] = [
        (&go_partition, &records),
        ("streams/foo/0/leader-epoch-checkpoint", b"0\n0\n"),
        ("streams/foo/0/replication-offset-checkpoint", b"1"),
        ("raft/raft.db", b"bolt"),
    ];
    for place in ["", "streams", "streams/foo", "streams/foo/0"] {
        check_refused(&go, place, "written in Go").await;
    }
    check_refused(&[(&log("foo/0"), b""), ("raft/raft.db", b"bolt")], "", "written in Go").await;
    check_refused(&[(&log("a-0"), &records), ("a-0/leader-epoch-checkpoint", b"0")], "", "Kafka").await;
    check_refused(&[(FILE, &records)], "", "no log file of a Liftbridge server").await;
    check_refused(&[(FILE, b"notes")], "", "no log file of a Liftbridge server").await;
}

/// Creates the log of a partition with one message. If `torn`, the last bytes of the message are missing.
fn make_log(directory: &Path, torn: bool) {
    fs::create_dir_all(directory).unwrap();
    let (mut log, _) = CommitLog::open(DiskVolume::new(directory).directory(""), LogOptions::default()).unwrap();
    let mut builder = BatchBuilder::new();
    builder.push(None, b"value", &[]).unwrap();
    log.append(&mut builder, LeaderEpoch::new(1), Timestamp::EPOCH).unwrap();
    drop(log);
    if torn {
        let content = fs::read(directory.join(FILE)).unwrap();
        fs::write(directory.join(FILE), &content[..content.len() - 3]).unwrap();
    }
}

#[tokio::test]
async fn a_partition_that_cannot_be_read_keeps_no_other_from_being_looked_at() {
    let data = tempfile::tempdir().unwrap();
    let partition = |name: &str| data.path().join("streams").join(name).join("0");
    fs::create_dir_all(data.path().join("streams/1-a")).unwrap();
    std::os::unix::fs::symlink(data.path().join("no such disk"), partition("1-a")).unwrap();
    fs::create_dir_all(partition("2-b")).unwrap();
    fs::write(partition("2-b").join(FILE), b"notes").unwrap();
    make_log(&partition("3-c"), true);
    for command in COMMANDS {
        let result = run_in(data.path(), command).await;
        assert!(matches!(result, Err(Failure::NotAllRead { damaged: 0, broken_off: 2 })), "{command:?}: {result:?}");
    }
    assert_eq!(fs::read(partition("3-c").join(FILE)).unwrap(), b"", "what a crash left of an append is cut");
    assert_eq!(fs::read(partition("2-b").join(FILE)).unwrap(), b"notes");
}

#[tokio::test]
async fn messages_that_only_the_journal_has_are_found_and_only_a_repair_writes_them_back() {
    const PARTITION: &str = "streams/7-orders/0";
    let data = tempfile::tempdir().unwrap();
    let journal = Journal::open(std::sync::Arc::new(DiskVolume::new(data.path())), JournalOptions::default()).unwrap();
    let (mut log, _) = CommitLog::open(journal.directory(PARTITION), LogOptions::default()).unwrap();
    let mut batch = BatchBuilder::new();
    batch.push(None, b"acknowledged", &[]).unwrap();
    log.append(&mut batch, LeaderEpoch::new(1), Timestamp::EPOCH).unwrap();
    let sync = log.prepare_sync().unwrap().unwrap();
    log.finish_sync(&sync, journal.add(PARTITION, &sync).unwrap().run()).unwrap();
    log.checkpoint(log.log_end()).unwrap();
    drop((log, journal));
    // What a power cut may leave of a file that was never synced.
    let file = data.path().join(PARTITION).join(FILE);
    let whole = fs::read(&file).unwrap();
    fs::write(&file, b"").unwrap();
    let before = files_below(data.path());

    let (write, looks) = COMMANDS.split_last().unwrap();
    for command in looks {
        run_in(data.path(), command).await.unwrap();
    }
    assert_eq!(liftbridge_log_tools::verify(&data.path().join(PARTITION), &drop).unwrap().bytes, whole.len() as u64);
    assert_eq!(files_below(data.path()), before);
    run_in(data.path(), write).await.unwrap();
    assert_eq!(fs::read(&file).unwrap(), whole);
    assert!(files_below(&data.path().join("journal")).is_empty());
}

/// Creates a partition with two messages, of which the first is damaged.
fn make_rotten(directory: &Path, keys: Option<LogKeys>) {
    fs::create_dir_all(directory).unwrap();
    let options = LogOptions { encryption: keys.is_some(), ..LogOptions::default() };
    let (mut log, _) = CommitLog::open_with_keys(DiskVolume::new(directory).directory(""), options, keys).unwrap();
    for _ in 0..2 {
        let mut builder = BatchBuilder::new();
        builder.push(None, b"value", &[]).unwrap();
        log.append(&mut builder, LeaderEpoch::new(1), Timestamp::EPOCH).unwrap();
    }
    log.park(log.log_end()).unwrap();
    let path = directory.join(FILE);
    let mut bytes = fs::read(&path).unwrap();
    bytes[50] ^= 1;
    fs::write(&path, bytes).unwrap();
}

#[tokio::test]
async fn partitions_without_their_key_are_named_and_keep_no_other_from_being_repaired() {
    let data = tempfile::tempdir().unwrap();
    let [locked, plain] = ["streams/1-a/0", "streams/2-b/0"].map(|place| data.path().join(place));
    let ring = KeyRing::new(vec![MasterKey::new("ours", &[7; 32]).unwrap()]).unwrap();
    make_rotten(&locked, Some(LogKeys { ring, place: "streams/1-a/0".into() }));
    make_rotten(&plain, None);
    match run_in(data.path(), &["repair", "--write", "--yes"]).await {
        Err(Failure::Locked { partitions, .. }) => assert_eq!(partitions, format!("`{}`", locked.display())),
        other => panic!("{other:?}"),
    }
    let is_repaired = |directory: &Path| {
        let mut files = fs::read_dir(directory).unwrap().map(|file| file.unwrap().path());
        files.any(|path| path.extension().is_some_and(|extension| extension == "damaged"))
    };
    assert!(is_repaired(&plain) && !is_repaired(&locked));
}

#[tokio::test]
async fn only_damage_in_the_chosen_partitions_fails_a_verification() {
    let data = tempfile::tempdir().unwrap();
    make_log(&data.path().join("streams/7-orders/0"), false);
    make_rotten(&data.path().join("streams/9-orders-eu/3"), None);
    for command in [&["verify"][..], &["verify", "--partition", "3"]] {
        assert!(matches!(run_in(data.path(), command).await, Err(Failure::Damaged { ranges: 1, .. })));
    }
    run_in(data.path(), &["verify", "--stream", "orders"]).await.unwrap();
}
