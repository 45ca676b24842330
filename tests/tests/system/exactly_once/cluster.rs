//! Stamps, ids and atomic batches while servers of a cluster fail.

use liftbridge_tests::admin::admin_offline;
use liftbridge_tests::cluster::Cluster;

use super::Outcome::{Duplicate, Stored};
use super::atomic::{batch, send_batch};
use super::*;

/// Three servers that all keep the stream, and the leader of its first partition.
async fn replicated(settings: &str) -> (Cluster, String) {
    let cluster = Cluster::start(3, &Options::default()).await;
    run(cluster.members[0].running(), &format!("streams create --name orders --replication-factor 3 {settings}")).await;
    let leader = cluster.until("a full set", "node-0", STREAM, |partition| partition.isr.len() == 3).await.leader;
    (cluster, leader)
}

/// Kills the leader and returns the next one.
async fn replace(cluster: &mut Cluster, leader: &str) -> String {
    cluster.member(leader).kill().await;
    let survivor = cluster.members.iter().find(|member| member.id != leader).unwrap().id.clone();
    let is_elected = |partition: &wire::PartitionMetadata| !partition.leader.is_empty() && partition.leader != leader;
    cluster.until("another leader", &survivor, STREAM, is_elected).await.leader
}

#[tokio::test]
async fn the_next_leader_knows_what_another_server_has_forwarded() {
    let (mut cluster, leader) = replicated("").await;
    let follower = cluster.other_than(&leader);
    let producer = open(follower, "billing").await;
    let atomic = v1::PublishBatchRequest { producer: stamp(producer, 1), ..batch(&["1", "2"], false) };
    assert_eq!(send_all(follower, [stamped(producer, 0), with_id("a")]).await, [Stored(0), Stored(1)]);
    assert_eq!(send_batch(follower, atomic.clone()).await, Ok(Stored(2)));
    let next = replace(&mut cluster, &leader).await;
    for survivor in cluster.members.iter().filter(|member| member.id != leader).map(|member| member.running()) {
        let outcomes = send_all(survivor, [stamped(producer, 0), with_id("a")]).await;
        assert_eq!(outcomes, [Duplicate(0, true), Duplicate(1, false)]);
        assert_eq!(send_batch(survivor, atomic.clone()).await, Ok(Duplicate(2, true)));
    }
    assert_eq!(stored(cluster.member(&next).running()).await, ["0", "a", "1", "2"]);
}

#[tokio::test]
async fn a_replica_that_was_away_knows_producers_whose_messages_it_never_had() {
    let (mut cluster, leader) = replicated("--segment-max-bytes 200").await;
    let away = cluster.members.iter().find(|member| member.id != leader).unwrap().id.clone();
    cluster.member(&away).stop().await;
    let server = cluster.member(&leader).running();
    let producer = open(server, "").await;
    assert_eq!(send(server, stamped(producer, 0)).await, Stored(0));
    for _ in 0..10 {
        send(server, publish(STREAM, 0, "later")).await;
    }
    run(server, "streams truncate orders --before 10 --yes").await;
    cluster.member(&away).restart().await;
    cluster.until("a full set", &leader, STREAM, |partition| partition.isr.len() == 3).await;
    run(cluster.member(&leader).running(), &format!("partitions prefer orders 0 {away}")).await;
    cluster.until("its leadership", &away, STREAM, |partition| partition.leader == away).await;
    let outcomes = send_all(cluster.member(&away).running(), [stamped(producer, 0), stamped(producer, 1)]).await;
    assert_eq!(outcomes, [Duplicate(0, true), Stored(11)]);
}

#[tokio::test]
async fn a_file_that_is_published_twice_is_stored_once_though_a_leader_is_killed_between() {
    const ROWS: usize = 8120;
    let (mut cluster, leader) = replicated("--partitions 3 --duplicate-window 1h").await;
    let directory = TempDir::new().unwrap();
    let file = directory.path().join("orders.csv");
    let rows: String = (0..ROWS).map(|number| format!("order-{number},tea\n")).collect();
    std::fs::write(&file, format!("order_id,item\n{rows}")).unwrap();
    let all = cluster.members.iter().map(|member| member.running().grpc.to_string()).collect::<Vec<_>>().join(",");
    let run = async |line: &str| {
        let arguments: Vec<&str> =
            ["--address", &all, "--timeout", "1min"].into_iter().chain(line.split(' ')).collect();
        admin_offline(&arguments).await.succeeded()
    };
    let publishing = format!("publish orders --csv --file {} --id-column order_id --ack all", file.display());
    let first = run(&publishing).await;
    assert!(first.starts_with("8,120 stored, 0 were there"), "{first}");
    cluster.member(&leader).kill().await;
    let second = run(&publishing).await;
    assert!(second.starts_with("0 stored, 8,120 were there"), "{second}");
    let mut count = 0;
    for partition in 0..3 {
        count += run(&format!("subscribe orders --partition {partition} --values")).await.lines().count();
    }
    assert_eq!(count, ROWS);
}
