//! `liftbridge-admin log` on real data: beside a running server, after its disk has rotted, and when no other server
//! has the messages.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use liftbridge_tests::admin::{Ran, admin, admin_offline};
use liftbridge_tests::damage;
use liftbridge_tests::server::{Options, Server};
use liftbridge_tests::weather::Weather;
use serde_json::Value;
use tempfile::TempDir;

const KEY: &str = "ours 000102030405060708090a0b0c0d0e0f000102030405060708090a0b0c0d0e0f";

/// A directory with keys, and with the data of a server that keeps readings compressed and encrypted, many batches to a
/// file.
struct Fixture {
    directory: TempDir,
    options: Options,
    weather: Weather,
}

impl Fixture {
    fn new() -> Self {
        let directory = TempDir::new().unwrap();
        let keys = directory.path().join("keys");
        fs::write(&keys, KEY).unwrap();
        let options = Options::default()
            .with_config("streams: {segment.max.bytes: 4000, encryption: true, compression: zstd}")
            .with_config("batch.max.messages: 10")
            .with_config(format!("encryption.key.file: {}", keys.display()));
        let weather = Weather::load(directory.path());
        Self { directory, options, weather }
    }

    async fn start(&self) -> Server {
        Server::start_with(&self.directory.path().join("data"), &self.options).await
    }

    async fn publish(&self, server: &Server) {
        admin(server, &["streams", "create", "--name", "weather"]).await.succeeded();
        let file = self.weather.file.to_str().expect("a temporary path is text");
        let publish = ["publish", "weather", "--file", file, "--csv", "--key-column", "origin", "--ack", "all"];
        // With a compression, the messages travel singly, and the server makes the batches.
        admin(server, &[&publish[..], &["--compression", "zstd"]].concat()).await.succeeded();
    }

    fn partition(&self) -> PathBuf {
        self.partition_of("weather")
    }

    fn partition_of(&self, stream: &str) -> PathBuf {
        let partitions = damage::partition_directories(&self.directory.path().join("data"));
        let is_its = |path: &PathBuf| path.to_string_lossy().contains(&format!("-{stream}/"));
        partitions.into_iter().find(is_its).expect("it has files")
    }

    /// Runs `log COMMAND` on the partition, with the keys.
    async fn log(&self, command: &str, more: &[&str]) -> Ran {
        self.log_of("weather", command, more).await
    }

    async fn log_of(&self, stream: &str, command: &str, more: &[&str]) -> Ran {
        let keys = self.directory.path().join("keys");
        let partition = self.partition_of(stream);
        let path = |path: &Path| path.to_str().expect("a temporary path is text").to_owned();
        let (keys, partition) = (path(&keys), path(&partition));
        let arguments = ["--format", "json", "log", command, &partition, "--key-file", &keys];
        admin_offline(&[&arguments[..], more].concat()).await
    }
}

fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    paths.map(|path| (path.clone(), fs::read(path).unwrap())).collect()
}

#[tokio::test]
async fn messages_that_no_other_server_has_are_exported_and_rotten_ones_are_set_aside() {
    let fixture = Fixture::new();
    let readings = &fixture.weather.readings;
    let server = fixture.start().await;
    fixture.publish(&server).await;

    // Beside the server.
    let stats: Value = serde_json::from_str(&fixture.log("stats", &[]).await.succeeded()).unwrap();
    assert_eq!((&stats["messages"], &stats["keys"]), (&readings.len().into(), &3.into()), "{stats}");
    assert!(stats["plain_bytes"].as_u64() > stats["stored_bytes"].as_u64() && stats["master_keys"]["ours"].is_u64());
    assert!(fixture.log("export", &["--as", "values"]).await.succeeded().lines().eq(readings));
    let dumped = fixture.log("dump", &[]).await.succeeded();
    assert_eq!(dumped.lines().filter(|line| line.contains(r#""type":"record""#)).count(), readings.len());
    let refused = fixture.log("repair", &["--write"]).await;
    assert!(refused.code == 1 && refused.stderr.contains("stop the server first"), "{}", refused.stderr);
    server.stop().await;

    let logs = damage::files(&fixture.partition(), "log");
    damage::flip_bit(&logs[1], 60);
    let before = files(&fixture.partition());
    let partition = fixture.partition();
    let partition = partition.to_str().expect("a temporary path is text");
    for command in ["stats", "dump"] {
        let told = admin_offline(&["log", command, partition]).await;
        assert!(told.code == 1 && told.stderr.contains("is damaged, in 1 places"), "{command}: {}", told.stderr);
        assert!(command != "dump" || told.stdout.contains("encrypted: see --key-file"), "{}", told.stdout);
    }
    let told = fixture.log("repair", &[]).await;
    let planned: Value = serde_json::from_str(&told.stdout).unwrap();
    let lost = &planned["set_aside"][0];
    let (first, next) = (lost["first_offset"].as_u64().unwrap(), lost["next_good_offset"].as_u64().unwrap());
    assert!(told.code == 1 && first < next && next - first <= 10, "{planned}");
    let exported = fixture.log("export", &["--as", "values"]).await;
    let is_kept = |(offset, _): &(u64, &String)| !(first..next).contains(offset);
    let kept: Vec<&str> = (0..).zip(readings).filter(is_kept).map(|(_, reading)| reading.as_str()).collect();
    assert!(exported.code == 1 && exported.stdout.lines().eq(kept.iter().copied()), "{}", exported.stderr);
    assert!(files(&fixture.partition()) == before, "nothing has changed yet");

    fixture.log("repair", &["--write"]).await.succeeded();
    let aside = format!("{}.{first}.damaged", logs[1].file_name().unwrap().to_string_lossy());
    assert!(fixture.partition().join(aside).exists(), "the bytes are kept");
    fixture.log("stats", &[]).await.succeeded();
    let server = fixture.start().await;
    let read = admin(&server, &["subscribe", "weather", "--values"]).await.succeeded();
    assert!(read.lines().eq(kept.iter().copied()), "readers pass what is lost");

    // Back to a server, under another name. What has expired gets no new life.
    admin(&server, &["publish", "weather", "short-lived", "--ttl", "1ms"]).await.succeeded();
    admin(&server, &["streams", "create", "--name", "again"]).await.succeeded();
    let address = server.grpc.to_string();
    fixture.log("export", &["--publish", "again", "--address", &address]).await.succeeded();
    let again = admin(&server, &["subscribe", "again", "--values"]).await.succeeded();
    assert!(again == read);
    let stats: Value = serde_json::from_str(&fixture.log_of("again", "stats", &[]).await.succeeded()).unwrap();
    assert_eq!(stats["messages"], kept.len(), "{stats}");
}

#[tokio::test]
async fn a_key_file_that_a_power_cut_emptied_costs_what_it_is_for_and_nothing_else() {
    let fixture = Fixture::new();
    let server = fixture.start().await;
    fixture.publish(&server).await;
    server.stop().await;
    damage::resize(&damage::files(&fixture.partition(), "key")[1], 0);

    let partition = fixture.partition();
    let verdict = admin_offline(&["log", "verify", partition.to_str().expect("a temporary path is text")]).await;
    assert!(verdict.code == 1 && verdict.stdout.contains("the file with its key is missing or damaged"), "{verdict:?}");
    let exported = fixture.log("export", &["--as", "values"]).await;
    let (left, all) = (exported.stdout.lines().count(), fixture.weather.readings.len());
    assert!(exported.code == 1 && 0 < left && left < all, "{left} of {all} are left: {}", exported.stderr);

    let server = fixture.start().await;
    let health = admin(&server, &["cluster", "health"]).await;
    assert!(health.stdout.contains("1 partitions damaged"), "{health:?}");
    let read = admin(&server, &["subscribe", "weather", "--values"]).await;
    assert!(read.code == 1 && read.stdout == exported.stdout, "the rest is served: {}", read.stderr);
    admin(&server, &["publish", "weather", "more", "--ack", "all"]).await.succeeded();
}
