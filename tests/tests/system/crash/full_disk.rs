//! A disk without space: publishes are refused saying so, reads go on, and writing resumes when there is space again.

use std::fs;
use std::path::Path;
use std::time::Duration;

use liftbridge_tests::admin::admin;
use liftbridge_tests::api::wire::publish_async_error::Code as Refusal;
use liftbridge_tests::api::{Pipeline, connect, create, publish, read_committed};
use liftbridge_tests::server::{Options, Server, TIMEOUT, within};
use tempfile::TempDir;
use tonic::{Code, Request};

use super::small_disk::SmallDisk;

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

/// Takes all the space there is.
fn fill(file: &Path) {
    use std::io::Write;
    let mut file = fs::File::create(file).expect("a file can be made");
    let block = [0; 4096];
    while file.write_all(&block).is_ok() {}
}
