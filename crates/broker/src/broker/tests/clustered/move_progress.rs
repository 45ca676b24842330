//! The limit of moves, and what the list of moves says.

use super::*;
use crate::{MoveReplicas, MovesReport, ReplicaChange, SetBalancing};

const MESSAGE_BYTES: usize = 20_000;

async fn set_limit(cluster: &Cluster, bytes_per_second: u64, moves_per_server: u32) {
    let change = SetBalancing {
        is_on: Some(false),
        bytes_per_second: Some(bytes_per_second),
        moves_per_server: Some(moves_per_server),
    };
    cluster.brokers[0].admin().set_balancing(Authorized::internal(change)).await.unwrap();
}

async fn assign(cluster: &Cluster, name: &str, at: usize) {
    let change =
        ReplicaChange::OfPartition { stream: name.to_owned(), partition: 0, replicas: vec![id(at).to_string()] };
    let request = MoveReplicas { change, is_dry_run: false };
    cluster.brokers[0].admin().move_replicas(Authorized::internal(request)).await.unwrap();
}

async fn moves_when(cluster: &Cluster, is_so: impl Fn(&MovesReport) -> bool) -> MovesReport {
    let deadline = Instant::now() + Duration::from_secs(30);
    let mut looks = tokio::time::interval(Duration::from_millis(20));
    loop {
        let report = cluster.brokers[0].admin().list_moves(&Authorized::internal(())).await;
        if is_so(&report) {
            return report;
        }
        assert!(looks.tick().await < deadline, "{report:?}");
    }
}

/// Creates a stream with ten messages on one server.
async fn fill(cluster: &Cluster, name: &str, at: usize) {
    create(&cluster.brokers[0], stream(name)).await;
    assign(cluster, name, at).await;
    moves_when(cluster, |report| report.moves.is_empty()).await;
    for _ in 0..10 {
        publish_ok(&cluster.brokers[0], name, 0, "x".repeat(MESSAGE_BYTES).leak()).await;
    }
}

async fn size_of(cluster: &Cluster, name: &str) -> Option<u64> {
    let (name, _) = cluster.brokers[0].agreed_partition(name, 0).unwrap();
    cluster.brokers[0].admin().partition_sizes().await.get(name.stream_id, name.partition)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_senders_share_the_limit_of_their_receiver() {
    let cluster = Cluster::of(3).await;
    set_limit(&cluster, 1, 8).await;
    fill(&cluster, "one", 0).await;
    fill(&cluster, "two", 1).await;
    let bytes = size_of(&cluster, "one").await.unwrap() + size_of(&cluster, "two").await.unwrap();
    assign(&cluster, "one", 2).await;
    assign(&cluster, "two", 2).await;
    let first = moves_when(&cluster, |report| report.bytes_left.is_some()).await;
    assert_eq!(first.bytes_left, Some(bytes));
    assert_eq!(first.time_left, Some(Duration::from_secs(bytes)));
    assert_eq!(first.moves[0].waits_for, "the copy to `n3`");

    let began = Instant::now();
    set_limit(&cluster, bytes / 3, 8).await;
    moves_when(&cluster, |report| report.bytes_left.is_some_and(|left| 0 < left && left < bytes)).await;
    moves_when(&cluster, |report| report.moves.is_empty()).await;
    // A busy machine only makes it longer. The tests of the throttle check the other side, in virtual time.
    assert!(began.elapsed() >= Duration::from_millis(2900), "{:?}", began.elapsed());
    assert!(cluster.brokers.iter().map(|broker| broker.node.replicas.host.moved_bytes()).sum::<u64>() >= bytes);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_move_says_what_it_waits_for() {
    let cluster = Cluster::of(3).await;
    let saying = async |words: &str| moves_when(&cluster, |report| report.moves[0].waits_for.starts_with(words)).await;
    set_limit(&cluster, 1, 1).await;
    fill(&cluster, "one", 0).await;
    fill(&cluster, "two", 0).await;
    assign(&cluster, "two", 2).await;
    assign(&cluster, "one", 2).await;
    let report = saying("the copy to `n3`").await;
    assert_eq!([report.running_count, report.queued_count], [1, 1]);
    assert_eq!(report.moves[1].waits_for, "a free slot on its servers");

    cluster.until("it sends", |it| *it.id() != id(0) || it.node.replicas.host.move_traffic().is_throttled).await;
    publish_ok(&cluster.brokers[0], "two", 0, "x".repeat(MESSAGE_BYTES).leak()).await;
    assert_eq!(saying("a higher limit: producers write").await.time_left, None);

    pause(&cluster.brokers[0], "two", &[], false).await.unwrap();
    assert_eq!(saying("the copy of the paused partition to `n3`").await.moves[0].bytes_total, None);
    assert_eq!(size_of(&cluster, "two").await, None);

    cluster.network.cut_off(&id(2));
    saying("`n3`, which is down").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_move_below_the_feature_level_of_balancing_is_listed() {
    let mut cluster = Cluster::of(0).await;
    for at in 0..3 {
        let join = addresses_to_join(at);
        let mut config = cluster.config(at, &FaultyVolume::new(at as u64), join, false);
        config.cluster.holds_feature_level = true;
        cluster.brokers.push(Broker::start(config).await.unwrap());
    }
    fill(&cluster, "one", 0).await;
    cluster.network.cut_off(&id(2));
    assign(&cluster, "one", 2).await;
    let report = moves_when(&cluster, |report| report.moves[0].waits_for == "`n3`, which is down").await;
    assert!(cluster.brokers[0].node.member.metadata.state().moves().is_empty());
    assert_eq!(report.moves[0].from, [id(0)]);
    assert_eq!(report.moves[0].to, [id(2)]);
    assert_eq!(report.moves[0].bytes_total, size_of(&cluster, "one").await);
    cluster.stop().await;
}
