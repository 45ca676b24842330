//! A disk without space: publishes are refused saying so, reads go on, and writing resumes when there is space again.
//! Retention and truncation make that space.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

use liftbridge_tests::admin::admin;
use liftbridge_tests::api::wire::publish_async_error::Code as Refusal;
use liftbridge_tests::api::{Pipeline, connect, create, publish, read_committed};
use liftbridge_tests::damage::{files, partition_directories};
use liftbridge_tests::server::{Options, Server, TIMEOUT, within};
use tempfile::TempDir;
use tonic::{Code, Request};

use super::small_disk::SmallDisk;
use crate::links::until;

/// The stream that [`free_full_disk`] fills has so many partitions, each with so many large messages.
const PARTITIONS: i32 = 12;
const LARGE_COUNT: i64 = 10;
const LARGE_BYTES: usize = 100_000;

#[tokio::test]
async fn a_full_disk_refuses_publishes_and_nothing_else() {
    let folder = TempDir::new().unwrap();
    let Some(disk) = SmallDisk::mount(&folder.path().join("disk"), 24 * 1024 * 1024) else {
        liftbridge_tests::server::left_out("this test needs root, to mount a small file system");
        return;
    };
    let named = Options::default().with_argument("--id").with_argument("solo");
    let server = Server::start_with(&disk.path.join("data"), &named).await;
    let mut client = connect(&server).await;
    create(&mut client, "filling", 1).await;
    let mut pipeline = Pipeline::open(&mut client).await;
    let ballast = disk.path.join("ballast");
    let value = "x".repeat(100_000);
    for offset in 0..10 {
        assert_eq!(pipeline.publish(publish("filling", 0, &value)).await.expect("there is space").offset, offset);
    }
    fill(&ballast);

    let mut stored = 10;
    let refusal = loop {
        match pipeline.publish(publish("filling", 0, &value)).await {
            Ok(ack) => stored = ack.offset + 1,
            Err(refusal) => break refusal,
        }
    };
    assert_ne!(refusal.code(), Refusal::BadRequest, "it is not the publisher's fault: {refusal:?}");
    assert!(refusal.message.contains("disk is full"), "{refusal:?}");
    within("the journal gives its room back", async {
        let mut looks = tokio::time::interval(Duration::from_millis(10));
        while fs::read_dir(server.data.join("journal")).unwrap().count() > 0 {
            looks.tick().await;
        }
    })
    .await;
    fill(&ballast);
    let mut unary = Request::new(publish("filling", 0, &value));
    unary.set_timeout(TIMEOUT);
    let status = client.publish(unary).await.expect_err("there is no space");
    assert_eq!(status.code(), Code::Unavailable, "{status}");
    assert!(status.message().contains("disk is full"), "{status}");

    let readable = read_committed(&mut client, "filling", 0).await;
    assert_eq!(i64::try_from(readable.len()).unwrap(), stored, "reads go on");

    let health = admin(&server, &["cluster", "health"]).await;
    assert_eq!(health.code, 2, "nothing can be stored anywhere: {}", health.stdout);
    let told = format!("the disk of `solo` is full: nothing more is stored in `{}`", server.data.display());
    assert!(health.stdout.contains(&told), "`{told}` is missing in {}", health.stdout);
    assert_eq!(server.metric("liftbridge_disk_full").await, 1.0);

    fs::remove_file(&ballast).unwrap();
    assert_eq!(server.metric("liftbridge_disk_full").await, 0.0);
    let ack = pipeline.publish(publish("filling", 0, &value)).await.expect("writing resumes");
    assert_eq!(ack.offset, stored, "no offset was used up");
    server.kill().await;
    let server = Server::start(&disk.path.join("data")).await;
    let mut client = connect(&server).await;
    let kept = read_committed(&mut client, "filling", 0).await;
    assert_eq!(i64::try_from(kept.len()).unwrap(), stored + 1);
}

/// The space that the log files of a server take. A hole takes none.
fn allocated_bytes(data: &Path) -> u64 {
    let logs = partition_directories(data).into_iter().flat_map(|partition| files(&partition, "log"));
    logs.filter_map(|file| fs::metadata(file).ok()).map(|metadata| metadata.blocks() * 512).sum()
}

/// Fills the disk of a single server while each partition of `events` has one segment. Then runs the commands, and
/// asserts that they free half of the logs, and that publishes go on. Returns the first offset of partition 0 after a
/// crash, or `None` if the test is left out.
async fn free_full_disk(commands: &[String]) -> Option<i64> {
    let folder = TempDir::new().unwrap();
    let Some(disk) = SmallDisk::mount(&folder.path().join("disk"), 48 * 1024 * 1024) else {
        liftbridge_tests::server::left_out("this test needs root, to mount a small file system");
        return None;
    };
    let data = disk.path.join("data");
    let server = Server::start(&data).await;
    let run = async |server: &Server, line: &str| admin(server, &Vec::from_iter(line.split(' '))).await.succeeded();
    run(&server, &format!("streams create events --partitions {PARTITIONS} --cleaner-interval 1s")).await;
    let mut pipeline = Pipeline::open(&mut connect(&server).await).await;
    let large = "x".repeat(LARGE_BYTES);
    for partition in 0..PARTITIONS {
        for _ in 0..LARGE_COUNT {
            pipeline.publish(publish("events", partition, &large)).await.expect("there is space");
        }
    }
    fill(&disk.path.join("ballast"));
    while pipeline.publish(publish("events", PARTITIONS - 1, &large)).await.is_ok() {}
    until(async || fs::read_dir(data.join("journal")).unwrap().count(), |count| *count == 0).await;
    fill(&disk.path.join("more-ballast"));

    let full_bytes = allocated_bytes(&data);
    for command in commands {
        run(&server, command).await;
    }
    until(async || allocated_bytes(&data), |bytes| *bytes < full_bytes / 2).await;
    until(async || server.metric("liftbridge_disk_full").await, |is_full| *is_full == 0.0).await;
    run(&server, "streams alter events --retention-max-age 0").await;
    run(&server, "publish events again --partition 0").await;

    server.kill().await;
    let server = Server::start(&data).await;
    let kept = read_committed(&mut connect(&server).await, "events", 0).await;
    assert_eq!(kept.last().map(|message| message.offset), Some(LARGE_COUNT), "the new message is the last one");
    run(&server, "cluster health").await;
    Some(kept[0].offset)
}

#[tokio::test]
async fn a_shorter_retention_frees_the_only_segments_on_a_full_disk() {
    let Some(start) = free_full_disk(&["streams alter events --retention-max-age 1s".to_owned()]).await else { return };
    assert!(start > 0);
}

#[tokio::test]
async fn a_size_limit_frees_a_part_of_the_only_segments_on_a_full_disk() {
    let lowered = "streams alter events --retention-max-bytes 256KiB".to_owned();
    let Some(start) = free_full_disk(&[lowered]).await else { return };
    assert!((7..=8).contains(&start), "two or three large messages stay, but the first offset is {start}");
}

#[tokio::test]
async fn a_size_limit_frees_a_paused_stream_on_a_full_disk() {
    let commands = ["streams pause events", "streams alter events --retention-max-bytes 256KiB"];
    let Some(start) = free_full_disk(&commands.map(str::to_owned)).await else { return };
    assert!((7..=8).contains(&start), "two or three large messages stay, but the first offset is {start}");
}

#[tokio::test]
async fn a_truncation_frees_the_only_segments_on_a_full_disk() {
    let Some(start) = free_full_disk(&["streams truncate events --before end --yes".to_owned()]).await else { return };
    assert_eq!(start, LARGE_COUNT);
}

#[tokio::test]
async fn a_truncation_frees_a_part_of_the_only_segments_on_a_full_disk() {
    let truncate = |partition| format!("streams truncate events --before 8 --partition {partition} --yes");
    let Some(start) = free_full_disk(&Vec::from_iter((0..PARTITIONS).map(truncate))).await else { return };
    assert_eq!(start, 8);
}

/// Takes all the space there is.
fn fill(file: &Path) {
    use std::io::Write;
    let mut file = fs::File::create(file).expect("a file can be made");
    let block = [0; 4096];
    while file.write_all(&block).is_ok() {}
}
