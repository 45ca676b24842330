//! Messages that an operator gives up in the files of a stopped server: got back where another replica has them,
//! passed where none has.

use std::path::Path;

use liftbridge_tests::admin::{admin, admin_offline};
use liftbridge_tests::api::connect;
use liftbridge_tests::cluster::Cluster;
use liftbridge_tests::damage;
use liftbridge_tests::disks::sound_batches;
use liftbridge_tests::server::{Options, within};

use super::scrubbing::partition;
use super::{BATCH, STREAM, publish_through, replicated};

/// Three replicas of a few small files each.
async fn three() -> Cluster {
    let options = Options::default()
        .with_config("streams.segment.max.bytes: 600")
        .with_config("log.scrub: {rate: 1000000000, interval: 1s}");
    let cluster = Cluster::start(3, &options).await;
    let mut client = connect(cluster.members[0].running()).await;
    client.create_stream(replicated()).await.expect("the stream can be created");
    publish_through(&mut client, "text").await;
    cluster.until("a full set", "node-0", STREAM, |told| told.isr.len() == 3).await;
    cluster
}

/// Flips a bit in the middle of the second file.
fn rot(partition: &Path) {
    let file = &damage::files(partition, "log")[1];
    damage::flip_bit(file, std::fs::metadata(file).unwrap().len() / 2);
}

async fn repair(partition: &Path) -> String {
    let path = partition.to_str().expect("a temporary path is text");
    admin_offline(&["log", "repair", path, "--write"]).await.succeeded()
}

async fn healthy(cluster: &Cluster) {
    let healthy = async { while admin(cluster.members[0].running(), &["cluster", "health"]).await.code != 0 {} };
    within("a healthy cluster", healthy).await;
}

#[tokio::test]
async fn messages_that_one_replica_gave_up_come_back_from_the_others() {
    let mut cluster = three().await;
    let log = partition(cluster.members[1].running());
    let good = sound_batches(&log).expect("nothing has rotted yet");
    cluster.members[1].stop().await;
    rot(&log);
    assert!(repair(&log).await.contains("set aside"));
    assert_ne!(sound_batches(&log).as_ref(), Some(&good), "it lacks some");
    cluster.members[1].restart().await;
    within("what it lacks", async { while sound_batches(&log).as_ref() != Some(&good) {} }).await;
    healthy(&cluster).await;
}

#[tokio::test]
async fn messages_that_no_replica_has_stop_no_publish_and_are_skipped_after_repairing_each_log() {
    let mut cluster = three().await;
    let logs: Vec<_> = cluster.members.iter().map(|member| partition(member.running())).collect();
    // A server that still had the messages in memory would give them to the others.
    for member in &mut cluster.members {
        member.stop().await;
    }
    logs.iter().for_each(|log| rot(log));
    cluster.restart_all().await;
    let found = async {
        while admin(cluster.members[0].running(), &["cluster", "health"]).await.stdout.matches("cannot be read").count()
            < 3
        {}
    };
    within("the damage to be known of all three", found).await;
    publish_through(&mut connect(cluster.members[0].running()).await, "more").await;
    cluster.until("all replicas in sync", "node-0", STREAM, |told| told.isr.len() == 3).await;
    let explained = admin(cluster.members[0].running(), &["partitions", "explain", STREAM, "0"]).await.succeeded();
    assert!(explained.contains("cannot be read") && explained.contains("log repair"), "{explained}");

    for (number, log) in logs.iter().enumerate() {
        cluster.members[number].stop().await;
        repair(log).await;
        cluster.members[number].restart().await;
    }
    healthy(&cluster).await;
    let read = admin(cluster.members[0].running(), &["subscribe", STREAM, "--values"]).await.succeeded();
    let count = read.lines().count();
    assert!(count < 2 * BATCH && count > BATCH, "{count} are left");
}
