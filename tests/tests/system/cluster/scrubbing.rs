//! Bits that rot where no client reads: found, and put right from another replica, while the servers run.

use std::path::{Path, PathBuf};

use liftbridge_tests::admin::admin;
use liftbridge_tests::api::{connect, stream, wire};
use liftbridge_tests::cluster::Cluster;
use liftbridge_tests::damage;
use liftbridge_tests::disks::sound_batches;
use liftbridge_tests::server::{Options, Server, within};

use super::publish_through;

/// The directory of the one partition that a server keeps besides its own.
pub(super) fn partition(server: &Server) -> PathBuf {
    let directories = damage::partition_directories(&server.data);
    directories.into_iter().find(|path| path.to_string_lossy().contains("-kept/")).expect("the partition has files")
}

/// Flips a bit in the middle of each of these sealed segments.
fn rot(partition: &Path, segments: &[usize]) {
    let files = damage::files(partition, "log");
    assert!(files.len() > segments.iter().max().unwrap() + 1, "those are sealed: {files:?}");
    for at in segments {
        let bytes = std::fs::metadata(&files[*at]).unwrap().len();
        damage::flip_bit(&files[*at], bytes / 2);
    }
}

#[tokio::test]
async fn rot_that_no_client_reads_is_found_and_repaired_on_followers_and_on_the_leader() {
    let options = Options::default()
        .with_config("streams.segment.max.bytes: 600")
        .with_config("log.scrub: {rate: 1000000000, interval: 1s}");
    let mut cluster = Cluster::start(3, &options).await;
    let request = wire::CreateStreamRequest { replication_factor: 3, ..stream(super::STREAM) };
    let mut client = connect(cluster.members[0].running()).await;
    client.create_stream(request).await.expect("the stream can be created");
    publish_through(&mut client, "text").await;
    let leader = cluster.until("a full set", "node-0", super::STREAM, |told| told.isr.len() == 3).await.leader;
    let follower = cluster.members.iter().find(|member| member.id != leader).expect("two follow").id.clone();
    let good = sound_batches(&partition(cluster.member(&leader).running())).expect("nothing has rotted yet");

    rot(&partition(cluster.member(&leader).running()), &[0, 2]);
    rot(&partition(cluster.member(&follower).running()), &[1, 2, 3]);

    for (id, places) in [(&leader, 2.0), (&follower, 3.0)] {
        let server = cluster.member(id).running();
        let repaired = async { while server.metric("liftbridge_repaired_damage_total").await < places {} };
        within("the repair of everything", repaired).await;
        assert!(server.metric("liftbridge_scrub_damage_total").await >= places, "it was found");
    }
    for member in &cluster.members {
        assert_eq!(sound_batches(&partition(member.running())).as_ref(), Some(&good), "on {}", member.id);
    }
    cluster.until("all replicas in sync again", "node-0", super::STREAM, |told| told.isr.len() == 3).await;
    let healthy = async { while admin(cluster.members[0].running(), &["cluster", "health"]).await.code != 0 {} };
    within("a healthy cluster", healthy).await;
}
