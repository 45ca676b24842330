//! Paused partitions with several replicas, while servers stop and start.

use super::*;

/// Stops a broker and starts it again on the same volume.
async fn restart(cluster: &mut Cluster, at: usize) {
    let broker = cluster.brokers.remove(at);
    broker.shutdown(Shutdown::Graceful(Duration::from_secs(10))).await;
    let again = cluster.try_start(at, &cluster.volumes[at]).await.unwrap();
    cluster.brokers.insert(at, again);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_partition_has_all_its_replicas_again_after_every_server_was_restarted() {
    let mut cluster = Cluster::of(3).await;
    cluster.create_on_all("orders").await;
    publish_ok(&cluster.brokers[0], "orders", 0, "before").await;
    pause(&cluster.brokers[0], "orders", &[], false).await.unwrap();
    for at in 0..3 {
        restart(&mut cluster, at).await;
        cluster.until("all are in sync again", |broker| in_sync(broker, "orders") == 3).await;
        cluster.until("it is paused as before", |broker| paused(broker, "orders") == [true]).await;
    }
    let lost = leader(&cluster.brokers[0], "orders").unwrap();
    cluster.network.cut_off(&lost);
    let survivor = cluster.brokers.iter().find(|broker| *broker.id() != lost).unwrap();
    cluster.until("another one leads", |broker| leader(broker, "orders").is_some_and(|leader| leader != lost)).await;
    assert_eq!(publish_ok(survivor, "orders", 0, "after").await, 1);
    cluster.stop().await;
}
