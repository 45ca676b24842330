//! A server that starts again after it could not sync records that it had confirmed.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_whose_sync_failed_before_a_restart_cannot_be_elected() {
    let mut cluster = Cluster::of(3).await;
    // With this minimum, a replica that leaves the in-sync ones stays eligible unless it reports a loss.
    let overrides = SettingOverrides { min_isr: Some(3), ..SettingOverrides::default() };
    let replication_factor = ReplicationFactor::Max;
    create(&cluster.brokers[0], CreateStream { partitions: 2, replication_factor, overrides, ..stream("orders") })
        .await;
    cluster.until("all are in sync", |broker| in_sync(broker, "orders") == 3).await;
    for partition in 0..2 {
        publish_ok(&cluster.brokers[0], "orders", partition, "x").await;
    }
    let agreed = |broker: &Broker| Arc::clone(broker.node.member.metadata.state().streams().get("orders").unwrap());
    cluster.brokers.remove(2).shutdown(Shutdown::Fast).await;
    // A failed sync of partition 0 leaves this note.
    let (root, note) = (cluster.volumes[2].directory(""), format!("doubted-{}-0", agreed(&cluster.brokers[0]).id));
    root.create(&note).unwrap();

    // No replica can catch up, so what the registration has decided stays.
    cluster.network.loses_partitions.store(true, Ordering::SeqCst);
    let restarted = cluster.try_start(2, &cluster.volumes[2]).await.unwrap();
    let orders = agreed(&restarted);
    let may_lead = orders.partitions.iter().map(|it| it.isr.contains(&id(2)) || it.eligible.contains(&id(2)));
    assert_eq!(Vec::from_iter(may_lead), [false, true]);
    assert!(root.open(&note).is_err(), "the note goes once the cluster knows");
    cluster.brokers.push(restarted);
    cluster.stop().await;
}
