//! Starting after a stop, after a crash, and after a deletion that was interrupted.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use liftbridge_commitlog::DiskVolume;
use liftbridge_partition::{Missing, clean_stop};
use liftbridge_types::{StreamSettings, SyncPolicy};

use super::*;

#[tokio::test]
async fn what_was_published_is_read_before_and_after_a_restart() {
    let volume = MemoryVolume::new();
    let first = start(&volume).await;
    create(&first, CreateStream { partitions: 2, ..stream("orders") }).await;
    assert_eq!(publish_ok(&first, "orders", 0, "one").await, 0);
    assert_eq!(publish_ok(&first, "orders", 0, "two").await, 1);
    assert_eq!(publish_ok(&first, "orders", 1, "three").await, 0);
    assert_eq!(values(&first, "orders", 0).await, ["one", "two"]);
    stop(first).await;
    let second = start(&volume).await;
    assert_eq!(values(&second, "orders", 0).await, ["one", "two"]);
    assert_eq!(values(&second, "orders", 1).await, ["three"]);
    assert_eq!(publish_ok(&second, "orders", 0, "four").await, 2);
    stop(second).await;
}

#[tokio::test]
async fn what_was_acknowledged_survives_a_power_cut() {
    let volume = FaultyVolume::new(1);
    let first = start(&volume).await;
    create(&first, stream("orders")).await;
    publish_ok(&first, "orders", 0, "one").await;
    volume.crash();
    let second = start(&volume).await;
    assert_eq!(values(&second, "orders", 0).await, ["one"]);
    stop(second).await;
    first.shutdown(Shutdown::Fast).await;
}

#[tokio::test]
async fn the_stored_id_wins_over_the_configured_one() {
    let volume = MemoryVolume::new();
    stop(try_start(&volume, "first").await.unwrap()).await;
    let broker = try_start(&volume, "second").await.unwrap();
    assert_eq!(broker.id().as_str(), "first");
    assert_eq!(broker.admin().describe_brokers(&Authorized::internal(())).len(), 1);
    stop(broker).await;
    volume.directory("").remove("server-id").unwrap();
    let refused = try_start(&volume, "second").await;
    assert!(matches!(&refused, Err(StartError::Storage { reason }) if reason.contains("`first`")), "{refused:?}");
    assert!(volume.directory("").open("server-id").is_err(), "a start that is refused changes nothing");
}

/// Every file and directory below `root`, with the contents of the files.
fn contents(root: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(root).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(contents(&path));
        }
        found.insert(path.clone(), fs::read(&path).unwrap_or_default());
    }
    found
}

#[tokio::test]
async fn the_directory_of_a_go_server_is_refused_and_stays_as_it_is() {
    let directory = tempfile::tempdir().unwrap();
    for made in ["raft/snapshots", "streams/foo/0"] {
        fs::create_dir_all(directory.path().join(made)).unwrap();
    }
    fs::write(directory.path().join("raft/raft.db"), "bolt").unwrap();
    fs::write(directory.path().join("streams/foo/0/00000000000000000000.log"), "messages").unwrap();
    let before = contents(directory.path());
    let refused = try_start(&DiskVolume::new(directory.path()), "a").await.unwrap_err().to_string();
    assert!(refused.contains(directory.path().to_str().unwrap()) && refused.contains("written in Go"), "{refused}");
    assert_eq!(contents(directory.path()), before);
}

/// Puts a file in the place of a directory. Unlike missing permissions, this also stops the superuser.
fn spoil(directory: &Path) {
    fs::rename(directory, directory.with_extension("aside")).unwrap();
    fs::write(directory, "").unwrap();
}

fn mend(directory: &Path) {
    fs::remove_file(directory).unwrap();
    fs::rename(directory.with_extension("aside"), directory).unwrap();
}

#[tokio::test]
async fn a_directory_that_cannot_be_read_takes_its_partition_offline_and_no_other() {
    let directory = tempfile::tempdir().unwrap();
    let volume = DiskVolume::new(directory.path());
    let broker = start(&volume).await;
    for name in ["good", "bad"] {
        create(&broker, stream(name)).await;
        publish_ok(&broker, name, 0, "hello").await;
    }
    stop(broker).await;
    let streams = volume.list_directories("streams").unwrap();
    let name = streams.iter().find(|name| name.ends_with("-bad")).unwrap();
    let stream_directory = directory.path().join("streams").join(name);
    let partition_directory = stream_directory.join("0");
    for spoiled in [&partition_directory, &stream_directory] {
        spoil(spoiled);
        let broker = start(&volume).await;
        assert_eq!(values(&broker, "good", 0).await, ["hello"]);
        let led = broker.reading().led(&Authorized::internal(()), "bad", 0);
        assert_eq!(led.err(), Some(crate::NotLed::NotLeader), "it must not pass for an empty partition");
        let refused = publish(&broker, to("bad", 0, "x")).await.unwrap_err().to_string();
        assert!(refused.contains(partition_directory.to_str().unwrap()), "{refused}");
        stop(broker).await;
        mend(spoiled);
    }
    let broker = start(&volume).await;
    assert_eq!(values(&broker, "bad", 0).await, ["hello"]);
    stop(broker).await;
}

#[tokio::test]
async fn a_damaged_journal_leaves_its_doubt_on_the_disk_for_the_next_start() {
    use liftbridge_partition::{Missing, clean_stop};

    let directory = tempfile::tempdir().unwrap();
    let volume = DiskVolume::new(directory.path());
    let broker = start(&volume).await;
    create(&broker, stream("orders")).await;
    for _ in 0..8 {
        publish_ok(&broker, "orders", 0, "hello").await;
    }
    let file = std::fs::read_dir(directory.path().join("journal")).unwrap().next().unwrap().unwrap().path();
    let mut content = std::fs::read(&file).unwrap();
    stop(broker).await;
    content[4096] ^= 1;
    std::fs::write(&file, content).unwrap();

    let broker = start(&volume).await;
    assert!(!file.exists());
    assert_eq!(clean_stop::begin(&volume, liftbridge_types::SyncPolicy::Commit, None).unwrap(), Missing::OfAnyStream);
    stop(broker).await;
}

#[tokio::test]
async fn a_directory_that_the_server_needs_is_named_by_its_whole_path() {
    let directory = tempfile::tempdir().unwrap();
    let volume = DiskVolume::new(directory.path());
    stop(start(&volume).await).await;
    for name in ["raft", "raft/snapshots"] {
        let needed = directory.path().join(name);
        spoil(&needed);
        let refused = try_start(&volume, "a").await.unwrap_err().to_string();
        assert!(refused.contains(&format!("`{}`", needed.display())), "{refused}");
        mend(&needed);
    }
    stop(start(&volume).await).await;
}

#[tokio::test]
async fn streams_without_metadata_are_not_taken_for_an_empty_server() {
    let volume = MemoryVolume::new();
    let broker = start(&volume).await;
    create(&broker, stream("orders")).await;
    publish_ok(&broker, "orders", 0, "x").await;
    stop(broker).await;
    volume.remove_directory("raft").unwrap();
    let refused = try_start(&volume, "a").await;
    assert!(matches!(&refused, Err(StartError::Unreadable { reason }) if reason.contains("raft")), "{refused:?}");
    assert_eq!(volume.list_directories("streams").unwrap().len(), 1);
}

#[tokio::test]
async fn a_deletion_that_a_crash_interrupts_is_finished_by_the_next_start() {
    // The number of the operation that fails decides at which point of the deletion the power is lost.
    for after in 0..40 {
        let volume = FaultyVolume::new(after);
        let broker = start(&volume).await;
        create(&broker, stream("orders")).await;
        create(&broker, stream("kept")).await;
        publish_ok(&broker, "orders", 0, "x").await;
        publish_ok(&broker, "kept", 0, "y").await;
        let failing = volume.operation_count() + after;
        volume.fail_operation(after, std::io::ErrorKind::Other);
        let deleted = delete(&broker, "orders").await;
        while volume.operation_count() <= failing {
            // The deletion needed fewer operations. Use the fault up here, or the next start gets it.
            let _ = volume.directory("").list();
        }
        volume.crash();
        broker.shutdown(Shutdown::Fast).await;
        let broker = start(&volume).await;
        assert_eq!(values(&broker, "kept", 0).await, ["y"], "operation {after}");
        let exists = broker.admin().describe_stream(&Authorized::internal(()), "orders").is_some();
        assert!(!(exists && deleted.is_ok()), "operation {after}: a deletion that was answered is undone");
        stop(broker).await;
        // The next start repeats a removal that has failed.
        stop(start(&volume).await).await;
        let directories = volume.list_directories("streams").unwrap();
        assert_eq!(directories.len(), 1 + usize::from(exists), "operation {after}: {directories:?}");
    }
}

/// A clean stop would vouch for logs that this start has never opened. An earlier incarnation may have lost their
/// end.
#[tokio::test]
async fn a_start_that_is_given_up_is_no_clean_stop() {
    let volume = MemoryVolume::new();
    let begin = |boot| clean_stop::begin(&volume, SyncPolicy::Never, Some(boot)).unwrap();
    assert_eq!(begin("first"), Missing::Nothing);
    let config = BrokerConfig {
        boot_id: Some("second".to_owned()),
        stream_defaults: StreamSettings { sync: SyncPolicy::Never, ..StreamSettings::default() },
        ..BrokerConfig::new(Arc::new(volume.clone()), BrokerId::new("a").unwrap())
    };
    let (broker, start) = Broker::begin(config).await.unwrap();
    drop(start);
    stop(broker).await;
    assert_eq!(begin("second"), Missing::OfAnyStream);
}

#[tokio::test(flavor = "multi_thread")]
async fn ten_thousand_streams_are_created_and_restarted() {
    let volume = MemoryVolume::new();
    let broker = start(&volume).await;
    let begun = Instant::now();
    let mut creators = tokio::task::JoinSet::new();
    for some in 0..100 {
        let broker = broker.clone();
        creators.spawn(async move {
            for number in 0..100 {
                create(&broker, stream(&format!("stream-{some}-{number}"))).await;
            }
        });
    }
    creators.join_all().await;
    println!("10,000 streams created in {:?}", begun.elapsed());
    publish_ok(&broker, "stream-7-7", 0, "x").await;
    stop(broker).await;
    let begun = Instant::now();
    let broker = start(&volume).await;
    let took = begun.elapsed();
    println!("10,000 streams restarted in {took:?}");
    assert_eq!(broker.admin().describe_all_streams(&Authorized::internal(())).len(), 10_000);
    assert_eq!(values(&broker, "stream-7-7", 0).await, ["x"]);
    // This is the target for an optimised build. Even an unoptimised one meets it.
    assert!(took < Duration::from_secs(5), "{took:?}");
    stop(broker).await;
}
