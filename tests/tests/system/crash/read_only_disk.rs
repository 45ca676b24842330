//! A disk that can only be read, as an operator mounts a failing one to save its files.

use liftbridge_tests::admin::{admin, admin_offline};
use liftbridge_tests::damage;
use liftbridge_tests::server::{Options, Server};
use tempfile::TempDir;

use super::small_disk::SmallDisk;

#[tokio::test]
async fn the_log_tools_save_the_messages_on_a_read_only_disk() {
    let folder = TempDir::new().unwrap();
    let Some(disk) = SmallDisk::mount(&folder.path().join("disk"), 24 * 1024 * 1024) else {
        liftbridge_tests::server::left_out("this test needs root, to mount a small file system");
        return;
    };
    let data = disk.path.join("data");
    let server = Server::start(&data).await;
    admin(&server, &["streams", "create", "--name", "orders"]).await.succeeded();
    admin(&server, &["publish", "orders", "two apples", "--ack", "all"]).await.succeeded();
    server.stop().await;
    disk.make_read_only();

    let [partition] = &damage::partition_directories(&data)[..] else { panic!("one partition") };
    let partition = partition.to_str().expect("a temporary path is text");
    admin_offline(&["log", "verify", partition]).await.succeeded();
    admin_offline(&["log", "stats", partition]).await.succeeded();
    admin_offline(&["log", "repair", partition]).await.succeeded();
    let exported = admin_offline(&["log", "export", partition, "--as", "values"]).await.succeeded();
    assert_eq!(exported, "two apples\n");
    let refusal = Server::try_start(&data, &Options::default()).await.unwrap_err();
    assert!(refusal.stderr.contains("make it writable"), "{}", refusal.stderr);
}
