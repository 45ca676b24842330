//! All servers are killed at once, and one of them comes back with less than it had, or not at all.

use liftbridge_tests::api::{connect, open, subscribe, values};
use liftbridge_tests::cluster::Cluster;
use liftbridge_tests::damage::copy_tree;
use liftbridge_tests::server::{Options, within};
use tempfile::TempDir;

use super::{STREAM, assert_kept, publish_through, replicated};

/// A cluster of which all servers were killed after everything was on all three of them, and the acknowledged texts.
async fn killed() -> (Cluster, Vec<Vec<String>>) {
    let mut cluster = Cluster::start(3, &Options::default()).await;
    connect(cluster.members[0].running()).await.create_stream(replicated()).await.expect("the stream is created");
    let mut acked = Vec::new();
    for member in &cluster.members {
        acked.push(publish_through(&mut connect(member.running()).await, &member.id).await);
    }
    cluster.until("a full set", "node-0", STREAM, |partition| partition.isr.len() == 3).await;
    for member in &mut cluster.members {
        member.kill().await;
    }
    (cluster, acked)
}

/// Asserts that the partition is led, takes messages under `ALL` and has everything that was acknowledged.
async fn assert_all_there(cluster: &Cluster, mut acked: Vec<Vec<String>>, asked: &str) {
    cluster.until("a leader", asked, STREAM, |partition| partition.isr.len() >= 2).await;
    acked.push(publish_through(&mut connect(cluster.other_than("absent")).await, "after").await);
    let kept = within("an answer of the leader", async {
        loop {
            // A leadership may still be on its way back to the server that is to have it.
            let leader =
                cluster.until("a leader", asked, STREAM, |partition| !partition.leader.is_empty()).await.leader;
            let leader = cluster.members.iter().find(|member| member.id == leader).expect("a member leads");
            if let Ok(reading) = open(&mut connect(leader.running()).await, subscribe(STREAM, 0)).await {
                return reading.to_end().await.0;
            }
        }
    });
    assert_kept(&values(&kept.await), &acked);
}

#[tokio::test]
async fn one_server_that_lost_its_partitions_files_undoes_nothing_that_the_others_have() {
    let (mut cluster, acked) = killed().await;
    cluster.members[0].lose_partitions();
    // The one that lost them registers last, and so was the only one in sync.
    let loser = cluster.members.remove(0);
    cluster.restart_all().await;
    cluster.members.push(loser);
    cluster.restart_all().await;
    cluster.until("all replicas in sync", "node-0", STREAM, |partition| partition.isr.len() == 3).await;
    assert_all_there(&cluster, acked, "node-1").await;
}

#[tokio::test]
async fn one_server_that_comes_back_first_with_older_files_undoes_nothing_that_the_others_have() {
    let mut cluster = Cluster::start(3, &Options::default()).await;
    connect(cluster.members[0].running()).await.create_stream(replicated()).await.expect("the stream is created");
    let leader = cluster.until("a full set", "node-0", STREAM, |partition| partition.isr.len() == 3).await.leader;
    let mut acked = vec![publish_through(&mut connect(cluster.member(&leader).running()).await, "before").await];
    let copies = TempDir::new().expect("a directory for a copy");
    let (data, copy) = (cluster.member(&leader).running().data.clone(), copies.path().join("data"));
    copy_tree(&data, &copy);
    acked.push(publish_through(&mut connect(cluster.member(&leader).running()).await, "later").await);
    for member in &mut cluster.members {
        member.kill().await;
    }
    std::fs::remove_dir_all(&data).expect("a stopped server's files can be removed");
    std::fs::rename(&copy, &data).expect("the copy can take their place");
    cluster.restart_all_after(&leader).await;
    cluster.until("all replicas in sync", &leader, STREAM, |partition| partition.isr.len() == 3).await;
    assert_all_there(&cluster, acked, &leader).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
async fn one_server_that_never_comes_back_stops_nothing() {
    let (mut cluster, acked) = killed().await;
    cluster.members.remove(0);
    cluster.restart_all().await;
    assert_all_there(&cluster, acked, "node-1").await;
}
