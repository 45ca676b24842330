//! Reading from replicas that may lack records.

use super::*;

/// All brokers were down. The first leader does not know yet how far the logs of the other replicas go.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_compares_its_log_with_others_is_not_read_from() {
    let mut cluster = Cluster::of(3).await;
    cluster.create_on_all("orders").await;
    publish_ok(&cluster.brokers[0], "orders", 0, "x").await;
    for broker in cluster.brokers.drain(..) {
        broker.shutdown(Shutdown::Fast).await;
    }
    cluster.network.inboxes.lock().clear();
    cluster.network.loses_partitions.store(true, Ordering::SeqCst);
    let start = |at: usize| {
        let mut config = cluster.config(at, &cluster.volumes[at], Vec::new(), false);
        config.cluster.replica_lag_max = Duration::from_mins(10);
        Broker::start(config)
    };
    let (first, second, third) = tokio::join!(start(0), start(1), start(2));
    cluster.brokers.extend([first.unwrap(), second.unwrap(), third.unwrap()]);
    cluster.until("a server leads", |broker| leader(broker, "orders").is_some()).await;

    for broker in &cluster.brokers {
        for read_isr_replica in [false, true] {
            let request = Subscribe { read_isr_replica, ..reading("orders", 0) };
            let refused = broker.reading().subscribe(Authorized::internal(request)).await.map(drop);
            assert_eq!(refused, Err(SubscribeError::NotLeader));
        }
        let described = broker.admin().describe_partition(&Authorized::internal(()), "orders", 0).await.map(drop);
        assert_eq!(described, Err(DescribeError::NotLeader));
    }
    cluster.network.loses_partitions.store(false, Ordering::SeqCst);
    cluster.until("all are in sync again", |broker| in_sync(broker, "orders") == 3).await;
    let is_led_here = |broker: &&Broker| leader(broker, "orders").as_ref() == Some(broker.id());
    let leading = cluster.brokers.iter().find(is_led_here).unwrap();
    assert_eq!(values(leading, "orders", 0).await, ["x"]);
    cluster.stop().await;
}

/// Begins to read at this offset, from any in-sync replica.
async fn begin(broker: &Broker, offset: i64) -> Result<(), SubscribeError> {
    let (start, stop) = (StartPosition::Offset(offset), StopPosition::OnCancel);
    let request = Subscribe { start, stop, read_isr_replica: true, ..reading("orders", 0) };
    broker.reading().subscribe(Authorized::internal(request)).await.map(drop)
}

/// A replica that is cut off takes itself for in sync for a while.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscriber_that_has_read_further_than_a_replica_is_not_shown_its_last_messages_again() {
    let cluster = Cluster::of(3).await;
    cluster.create_on_all("orders").await;
    publish_ok(&cluster.brokers[0], "orders", 0, "a").await;
    let led_by = leader(&cluster.brokers[0], "orders").unwrap();
    let (leading, followers): (Vec<&Broker>, Vec<_>) =
        cluster.brokers.iter().partition(|broker| *broker.id() == led_by);
    let behind = followers[0];
    cluster.network.cut_off(behind.id());
    publish_ok(leading[0], "orders", 0, "b").await;

    assert_eq!(begin(behind, 1).await, Ok(()), "it goes on with what it gets next");
    assert_eq!(begin(behind, 2).await, Err(SubscribeError::NotLeader));
    for broker in [leading[0], followers[1]] {
        assert_eq!(begin(broker, 2).await, Ok(()));
    }
    cluster.stop().await;
}

#[tokio::test]
async fn a_leader_calls_an_offset_out_of_range_only_if_its_in_sync_replicas_deny_that_they_lead() {
    let cluster = Cluster::of(3).await;
    cluster.create_on_all("orders").await;
    let leader = cluster.leader(&cluster.brokers[0], "orders").unwrap();
    let (here, others): (Vec<_>, Vec<_>) = cluster.brokers.iter().partition(|broker| *broker.id() == leader);
    assert_eq!(publish_ok(here[0], "orders", 0, "only").await, 0);
    let led = here[0].reading().led(&Authorized::internal(()), "orders", 0).unwrap();
    let beyond = liftbridge_types::Offset::new(5);
    assert_eq!(led.has_more(beyond).await, Err(crate::ReadFailure::OutOfRange));
    cluster.network.cut_off(others[0].id());
    assert_eq!(led.has_more(beyond).await, Err(crate::SubscribeError::NotLeader.into()));
    cluster.network.let_back(others[0].id());
    cluster.stop().await;
}
