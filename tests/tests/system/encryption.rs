//! Keys that are there, missing, wrong and changed, with real servers and `liftbridge-admin keys`.

use std::path::Path;

use liftbridge_tests::admin::admin;
use liftbridge_tests::api::{
    Pipeline, connect, create, open, publish, publish_values, read_committed, subscribe, values,
};
use liftbridge_tests::damage;
use liftbridge_tests::server::{Options, Server};
use tempfile::TempDir;

const OLD: &str = "old 000102030405060708090a0b0c0d0e0f000102030405060708090a0b0c0d0e0f";
const NEW: &str = "new 0f0e0d0c0b0a090807060504030201000f0e0d0c0b0a09080706050403020100";

/// What makes a server take its keys from the file `keys` beside its data.
fn options(directory: &Path, keys: &str) -> Options {
    let file = directory.join("keys");
    std::fs::write(&file, keys).unwrap();
    Options::default().with_config(format!("encryption.key.file: {}", file.display()))
}

/// A server that does.
async fn start(directory: &Path, keys: &str, more: &str) -> Server {
    Server::start_with(&directory.join("data"), &options(directory, keys).with_config(more)).await
}

/// What `liftbridge-admin keys` says, its columns one space apart.
async fn keys(server: &Server, command: &str) -> Vec<String> {
    let output = admin(server, &["keys", command]).await.succeeded();
    // The server's id is random.
    let row = |line: &str| line.split_whitespace().skip(1).collect::<Vec<_>>().join(" ");
    output.lines().skip(1).map(row).collect()
}

#[tokio::test]
async fn a_master_key_is_changed_while_the_server_runs_and_the_old_one_can_go() {
    let directory = TempDir::new().unwrap();
    let server = start(directory.path(), OLD, "streams.encryption: true").await;
    let mut client = connect(&server).await;
    create(&mut client, "secrets", 1).await;
    publish_values(&mut client, "secrets", 0, &["one"]).await;
    assert!(keys(&server, "list").await[0].starts_with("old current "));

    std::fs::write(directory.path().join("keys"), format!("{OLD}\n{NEW}")).unwrap();
    assert_eq!(keys(&server, "rotate").await[1], "new current 0");
    let rewrapped = keys(&server, "rewrap").await;
    assert_eq!(rewrapped[0], "old older 0", "neither streams nor metadata take it");
    assert!(rewrapped[1].starts_with("new current ") && rewrapped[1] != "new current 0", "{rewrapped:?}");
    publish_values(&mut client, "secrets", 0, &["two"]).await;
    server.stop().await;

    let server = start(directory.path(), NEW, "streams.encryption: true").await;
    let mut client = connect(&server).await;
    assert_eq!(values(&read_committed(&mut client, "secrets", 0).await), ["one", "two"]);
}

/// Stored messages have the name of the key that they take: another key of that name would make them unreadable.
#[tokio::test]
async fn a_key_that_takes_the_name_of_another_is_refused_and_the_old_ones_stay_in_use() {
    let directory = TempDir::new().unwrap();
    let server = start(directory.path(), OLD, "streams.encryption: true").await;
    let mut client = connect(&server).await;
    create(&mut client, "secrets", 1).await;
    let other = OLD.replace("00", "ff");
    let both = format!("{OLD}\n{other}");
    for (given, reason) in [(&both, "two different master keys are called `old`"), (&other, "than the `old` in use")] {
        std::fs::write(directory.path().join("keys"), given).unwrap();
        let refused = admin(&server, &["keys", "rotate"]).await;
        assert!(refused.code == 1 && refused.stderr.contains(reason), "{}", refused.stderr);
        publish_values(&mut client, "secrets", 0, &["one"]).await;
    }
    server.stop().await;
    let Err(refusal) = Server::try_start(&directory.path().join("data"), &options(directory.path(), &both)).await
    else {
        panic!("it serves")
    };
    assert!(refusal.stderr.contains("two different master keys are called `old`"), "{}", refusal.stderr);
    let server = start(directory.path(), OLD, "").await;
    let mut client = connect(&server).await;
    assert_eq!(values(&read_committed(&mut client, "secrets", 0).await), ["one", "one"]);
}

#[tokio::test]
async fn a_missing_or_wrong_key_takes_the_streams_offline_that_need_it_and_nothing_else() {
    let directory = TempDir::new().unwrap();
    let server = start(directory.path(), OLD, "").await;
    let mut client = connect(&server).await;
    admin(&server, &["streams", "create", "--name", "secrets", "--encryption", "true"]).await.succeeded();
    create(&mut client, "open", 1).await;
    for stream in ["secrets", "open"] {
        publish_values(&mut client, stream, 0, &["one"]).await;
    }
    server.stop().await;

    let wrong = OLD.replace("00", "ff");
    for (given, reason) in [(NEW, "requires the master key `old`"), (&wrong, "`old` is not the one")] {
        let server = start(directory.path(), given, "").await;
        let mut client = connect(&server).await;
        publish_values(&mut client, "open", 0, &["more"]).await;
        let refusal = Pipeline::open(&mut client).await.publish(publish("secrets", 0, "lost")).await.unwrap_err();
        assert!(refusal.message.contains(reason), "{}", refusal.message);
        assert!(!refusal.message.contains("0001"), "no key shows");
        let explained = admin(&server, &["partitions", "explain", "secrets", "0"]).await;
        assert!(explained.stdout.contains(reason), "{}", explained.stdout);
        let read = admin(&server, &["subscribe", "secrets"]).await;
        assert!(read.code == 1 && read.stderr.contains(reason), "it is not taken for empty: {}", read.stderr);
        server.stop().await;
    }
    let server = start(directory.path(), NEW, "").await;
    std::fs::write(directory.path().join("keys"), format!("{OLD}\n{NEW}")).unwrap();
    keys(&server, "rotate").await;
    let mut client = connect(&server).await;
    assert_eq!(values(&read_committed(&mut client, "secrets", 0).await), ["one"], "its key is there again");
    server.stop().await;
    let server = start(directory.path(), OLD, "").await;
    let mut client = connect(&server).await;
    assert_eq!(values(&read_committed(&mut client, "secrets", 0).await), ["one"]);
    assert_eq!(values(&read_committed(&mut client, "open", 0).await), ["one", "more", "more"]);
}

#[tokio::test]
async fn without_the_file_of_keys_only_what_needs_them_is_offline() {
    let directory = TempDir::new().unwrap();
    let server = start(directory.path(), OLD, "").await;
    let mut client = connect(&server).await;
    admin(&server, &["streams", "create", "--name", "secrets", "--encryption", "true"]).await.succeeded();
    create(&mut client, "open", 1).await;
    publish_values(&mut client, "secrets", 0, &["one"]).await;
    server.stop().await;

    let options = options(directory.path(), OLD);
    std::fs::remove_file(directory.path().join("keys")).unwrap();
    let server = Server::start_with(&directory.path().join("data"), &options).await;
    let mut client = connect(&server).await;
    publish_values(&mut client, "open", 0, &["one"]).await;
    let refusal = Pipeline::open(&mut client).await.publish(publish("secrets", 0, "lost")).await.unwrap_err();
    assert!(refusal.message.contains("requires a master key, and there is none"), "{}", refusal.message);
    std::fs::write(directory.path().join("keys"), OLD).unwrap();
    keys(&server, "rotate").await;
    assert_eq!(values(&read_committed(&mut client, "secrets", 0).await), ["one"]);
    server.stop().await;

    std::fs::remove_file(directory.path().join("keys")).unwrap();
    let options = options.with_config("streams.encryption: true");
    let Err(refusal) = Server::try_start(&directory.path().join("data"), &options).await else { panic!("it serves") };
    assert!(refusal.stderr.contains("cannot read the keys in"), "{}", refusal.stderr);
}

#[tokio::test]
async fn files_that_were_copied_into_another_stream_do_not_open_there() {
    let directory = TempDir::new().unwrap();
    let server = start(directory.path(), OLD, "streams.encryption: true").await;
    let mut client = connect(&server).await;
    for (stream, value) in [("mine", "secret"), ("yours", "other")] {
        create(&mut client, stream, 1).await;
        publish_values(&mut client, stream, 0, &[value]).await;
    }
    server.stop().await;
    let partitions = damage::partition_directories(&directory.path().join("data"));
    let of = |name: &str| partitions.iter().find(|path| path.to_string_lossy().contains(name)).unwrap();
    for file in std::fs::read_dir(of("-mine/")).unwrap().map(Result::unwrap) {
        std::fs::copy(file.path(), of("-yours/").join(file.file_name())).unwrap();
    }
    let server = start(directory.path(), OLD, "streams.encryption: true").await;
    let mut client = connect(&server).await;
    assert_eq!(values(&read_committed(&mut client, "mine", 0).await), ["secret"]);
    let stolen = open(&mut client, subscribe("yours", 0)).await;
    assert!(stolen.is_err(), "it is offline");
}
