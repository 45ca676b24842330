//! Consumer groups and cursors when brokers are lost.

use liftbridge_types::{ConsumerId, GroupEpoch, GroupId};

use super::*;
use crate::broker::tests::cursors::{KEPT, fetch, plant, set};
use crate::broker::tests::groups::{assigned, join};
use crate::{CursorName, FetchAssignmentsError};

/// A cluster that keeps cursors, with one replica of each partition on every broker.
async fn cluster() -> Cluster {
    let mut cluster = Cluster { network: Arc::default(), volumes: Vec::new(), brokers: Vec::new() };
    for at in 0..3 {
        let join = addresses_to_join(at);
        let config = cluster.config(at, &FaultyVolume::new(at as u64), join, false);
        cluster.brokers.push(Broker::start(BrokerConfig { cursors: KEPT, ..config }).await.unwrap());
    }
    let is_everywhere = |broker: &Broker| in_sync(broker, "__cursors") == 3;
    cluster.until("the stream that was made on one server is kept by all", is_everywhere).await;
    cluster
}

/// The first answer about a cursor from any broker but `lost`. Asks again until a broker leads the cursor's
/// partition.
async fn anywhere<T>(cluster: &Cluster, lost: &BrokerId, ask: impl AsyncFn(&Broker) -> Result<T, CursorError>) -> T {
    at_one_of(&cluster.brokers.iter().filter(|broker| broker.id() != lost).collect::<Vec<_>>(), ask).await
}

async fn at_one_of<T>(brokers: &[&Broker], ask: impl AsyncFn(&Broker) -> Result<T, CursorError>) -> T {
    let asked = async {
        let mut rounds = tokio::time::interval(Duration::from_millis(10));
        loop {
            rounds.tick().await;
            for broker in brokers {
                match ask(broker).await {
                    Ok(answer) => return answer,
                    Err(CursorError::NotLeader { .. } | CursorError::Publish(_) | CursorError::Late { .. }) => {}
                    Err(error) => panic!("{error}"),
                }
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(30), asked).await.expect("a leader answers")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cursor_that_was_set_is_known_to_the_next_leader() {
    let cluster = cluster().await;
    let absent = BrokerId::new("absent").unwrap();
    for partition in 0..10 {
        anywhere(&cluster, &absent, async |broker| set(broker, "c", partition, 5).await).await;
        anywhere(&cluster, &absent, async |broker| set(broker, "c", partition, i64::from(partition)).await).await;
    }
    let lost = leader(&cluster.brokers[0], "__cursors").unwrap();
    cluster.network.cut_off(&lost);
    for partition in 0..10 {
        let found = anywhere(&cluster, &lost, async |broker| fetch(broker, "c", partition).await).await;
        assert_eq!(found, i64::from(partition));
    }
    cluster.stop().await;
}

/// Some clients send the requests for all cursors to the same server.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_server_sets_and_finds_every_cursor() {
    let cluster = cluster().await;
    for partition in 0..6 {
        for (broker, position) in cluster.brokers.iter().zip(0..) {
            at_one_of(&[broker], async |broker| set(broker, "c", partition, position).await).await;
            for other in &cluster.brokers {
                let found = at_one_of(&[other], async |broker| fetch(broker, "c", partition).await).await;
                assert_eq!(found, position, "set at {}, looked up at {}", broker.id(), other.id());
            }
        }
        let inboxes = cluster.network.inboxes.lock().clone();
        let mut coordinators = 0;
        for inbox in inboxes.values() {
            let name = CursorName { cursor: "c".to_owned(), stream: "orders".to_owned(), partition };
            let request = FetchCursor { name, reader: None, connection_id: None };
            let call = crate::calls::ForCoordinator { request, known: None, timeout: Duration::ZERO };
            let Some(Answer::FetchCursor(answer)) = inbox.answer(call.into()).await else { panic!("no answer") };
            match answer {
                Ok(found) => coordinators += i32::from(found.position == 2),
                Err(error) => assert!(matches!(error, CursorError::NotLeader { .. }), "{error}"),
            }
        }
        assert_eq!(coordinators, 1, "a request that was passed on is not passed on again");
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_coordinator_that_is_cut_off_is_replaced_and_knows_it() {
    let cluster = cluster().await;
    create(&cluster.brokers[0], stream("orders")).await;
    let joined = join(&cluster.brokers[1], "c1", &["orders"]).await.unwrap();
    let lost = joined.coordinator.unwrap();
    let coordinator = cluster.brokers.iter().find(|broker| *broker.id() == lost).unwrap();
    assert_eq!(assigned(coordinator, "c1", joined.epoch).await.unwrap(), "orders0");
    cluster.network.cut_off(&lost);
    let known = |broker: &Broker| broker.groups().describe_group(&Authorized::internal(()), "g").unwrap();
    cluster.until("another one takes its place", |broker| known(broker).coordinator.is_some_and(|id| id != lost)).await;
    let other = cluster.brokers.iter().find(|broker| *broker.id() != lost).map(known).unwrap();
    let successor = cluster.brokers.iter().find(|broker| Some(broker.id()) == other.coordinator.as_ref()).unwrap();
    assert_eq!(assigned(successor, "c1", other.epoch).await.unwrap(), "orders0");
    let refused = async {
        let mut looks = tokio::time::interval(Duration::from_millis(2));
        while assigned(coordinator, "c1", joined.epoch).await != Err(FetchAssignmentsError::NotCoordinator) {
            looks.tick().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), refused).await.expect("it may have been replaced");
    // The member names an epoch that this broker does not know yet. The broker waits for it, but only for a moment.
    let unknown = assigned(successor, "c1", GroupEpoch::new(u64::MAX)).await;
    assert_eq!(unknown, Err(FetchAssignmentsError::OtherEpoch));
    cluster.stop().await;
}

/// Different brokers lead the partitions of `orders`, and the partitions that keep the group's positions in them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_position_beyond_the_end_is_found_wherever_it_is_kept() {
    let cluster = cluster().await;
    let absent = BrokerId::new("absent").unwrap();
    create(&cluster.brokers[0], CreateStream { partitions: 6, ..stream("orders") }).await;
    let epoch = join(&cluster.brokers[0], "a", &["orders"]).await.unwrap().epoch;
    for partition in 0..6 {
        let refused = async |broker: &Broker| match set(broker, "__group:g", partition, 7).await {
            Err(CursorError::BeyondEnd { log_end, .. }) => Ok(Some(log_end)),
            otherwise => otherwise.map(|()| None),
        };
        let log_end = anywhere(&cluster, &absent, refused).await;
        assert_eq!(log_end, Some(Offset::ZERO), "no member can have read beyond the end");
        let id = PartitionId::from_wire(partition).unwrap();
        let leader = |broker: &&Broker| {
            let stream = broker.node.replicas.streams.get("orders");
            stream.is_some_and(|stream| stream.partition(id).unwrap().leading_replica().is_some())
        };
        let leader = cluster.brokers.iter().find(leader).unwrap();
        let stream = leader.node.replicas.streams.get("orders").unwrap();
        let group = GroupId::new("g").unwrap();
        plant(leader, partition, stream.id, 7).await;
        let fetched = anywhere(&cluster, &absent, async |broker| fetch(broker, "__group:g", partition).await).await;
        assert_eq!(fetched, 7);
        let reader = GroupReader { group, consumer: ConsumerId::new("a").unwrap(), epoch };
        let (start, stop) = (StartPosition::Offset(8), StopPosition::OnCancel);
        let subscribe = Subscribe { start, stop, group: Some(reader), ..reading("orders", partition) };
        let subscription = leader.reading().subscribe(Authorized::internal(subscribe)).await.unwrap();
        assert_eq!(subscription.moved_to(), Some(Offset::ZERO));
        let fetched = anywhere(&cluster, &absent, async |broker| fetch(broker, "__group:g", partition).await).await;
        assert_eq!(fetched, -2);
    }
    cluster.stop().await;
}

#[tokio::test]
async fn a_broker_that_has_not_heard_of_the_stream_for_kafkas_groups_lets_its_client_try_again() {
    let cluster = Cluster::of(3).await;
    *cluster.network.behind.lock() = Some(id(2));
    cluster.brokers[0].kafka().make_groups_stream().await.unwrap();
    let refused = cluster.brokers[2].kafka().make_groups_stream().await.map(drop);
    assert_eq!(refused, Err(crate::KafkaGroupsError::NoCoordinator));
    *cluster.network.behind.lock() = None;
    cluster.stop().await;
}
