//! Two of three brokers are gone. The third gets requests, or is started.

use liftbridge_metadata_raft::RaftStatus;

use super::*;
use crate::admin::{Obstacle, TroubledPage};

/// Longer than a start or an election takes on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

fn internal() -> Authorized<()> {
    Authorized::internal(())
}

/// A stopped cluster with a message on all three volumes. Also returns the last leader of the message's partition.
async fn stopped() -> (Cluster, BrokerId) {
    let mut cluster = Cluster::of(3).await;
    cluster.create_on_all("orders").await;
    cluster.until("all servers know of it", |broker| leader(broker, "orders").is_some()).await;
    publish_ok(&cluster.brokers[0], "orders", 0, "before").await;
    cluster.until("all are in sync", |broker| in_sync(broker, "orders") == 3).await;
    let led_by = cluster.leader(&cluster.brokers[0], "orders").unwrap();
    let brokers = std::mem::take(&mut cluster.brokers);
    for broker in brokers {
        broker.shutdown(Shutdown::Fast).await;
        cluster.network.gone.lock().insert(broker.id().clone());
    }
    (cluster, led_by)
}

/// The brokers that this one names to clients.
fn listed(by: &Broker) -> Vec<BrokerId> {
    by.admin().describe_brokers(&internal()).into_iter().map(|broker| broker.id).collect()
}

/// Asserts that the broker refuses every request that needs a leader, with this reason.
async fn assert_takes_nothing(broker: &Broker, why: &NoMajority) {
    let no_leader_error = PublishError::NoMajority(why.clone());
    assert_eq!(publish(broker, to("orders", 0, "x")).await.unwrap_err(), no_leader_error);
    assert_eq!(publish(broker, to("made in the meantime", 0, "x")).await.unwrap_err(), no_leader_error);
    assert_eq!(publish_to_subject(broker, "orders", "x").await.unwrap_err(), no_leader_error);
    for name in ["orders", "made in the meantime"] {
        let from_replica = Subscribe { read_isr_replica: true, ..reading(name, 0) };
        let read = broker.reading().subscribe(Authorized::internal(from_replica)).await.map(drop);
        assert_eq!(read, Err(SubscribeError::NotLeader), "{name}");
    }
    assert_eq!(
        broker.admin().describe_partition(&internal(), "orders", 0).await.map(drop),
        Err(DescribeError::NotLeader)
    );
}

/// Asserts that a change of the metadata is refused with this reason before the client's deadline.
async fn assert_decides_nothing(broker: &Broker, why: &NoMajority) {
    let listens_until = tokio::time::Instant::now() + Duration::from_secs(1);
    let creating = broker.answering_by(Some(listens_until));
    let refused =
        tokio::time::timeout_at(listens_until, creating.streams().create_stream(Authorized::internal(stream("new"))));
    let no_leader = MetadataUnavailable::NoLeader { why: Some(why.clone()) };
    assert_eq!(refused.await.expect("an answer in time"), Err(CreateStreamError::Metadata(no_leader)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_that_is_started_alone_says_what_it_knows_and_takes_nothing_in_until_others_come() {
    let (mut cluster, led_by) = stopped().await;
    let at = (0..3).find(|at| id(*at) == led_by).unwrap();
    let others: Vec<usize> = (0..3).filter(|other| *other != at).collect();
    cluster.network.gone.lock().remove(&led_by);
    let (broker, start) = Broker::begin(cluster.config(at, &cluster.volumes[at], Vec::new(), false)).await.unwrap();
    let finishing = tokio::spawn(start.finish());
    tokio::time::timeout(TIMEOUT, broker.kept_waiting()).await.expect("it notices that no other server comes");

    let why = NoMajority { missing: others.iter().map(|at| id(*at)).collect() };
    assert_eq!(broker.ready(), Err(format!("not registered with the cluster yet: {why}")));
    assert_eq!(in_sync(&broker, "orders"), 3);
    assert_eq!(listed(&broker), [led_by]);
    let told = broker.admin().describe_cluster(&internal(), TroubledPage { skipped: 0, count_max: 1 }, |_| true);
    assert_eq!((told.members.len(), told.controller, told.is_cut_off), (3, None, true));
    let told = broker.admin().explain_partition(&internal(), "orders", 0, false).await.unwrap();
    assert_eq!(told.obstacles, [Obstacle::Starting { why: Some(why.clone()) }]);
    assert_takes_nothing(&broker, &why).await;
    assert_decides_nothing(&broker, &why).await;

    cluster.network.gone.lock().clear();
    let start_other = |at: usize| cluster.try_start(at, &cluster.volumes[at]);
    let started = async { tokio::try_join!(start_other(others[0]), start_other(others[1])) };
    let (second, third) = tokio::time::timeout(TIMEOUT, started).await.expect("a majority is enough").unwrap();
    tokio::time::timeout(TIMEOUT, finishing).await.expect("it is one of them").unwrap().unwrap();
    assert_eq!(broker.ready(), Ok(()));
    cluster.brokers.extend([broker.clone(), second, third]);
    cluster.until("clients are told of all again", |broker| listed(broker).len() == 3).await;
    let published = loop {
        cluster.until("all are in sync again", |broker| in_sync(broker, "orders") == 3).await;
        match publish(&broker, to("orders", 0, "after")).await {
            // On a busy machine, one of the brokers may seem to be gone for a moment.
            Err(PublishError::TooFewInSync { .. }) => {}
            outcome => break outcome.unwrap(),
        }
    };
    assert_eq!(published.offset.get(), 1);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_that_is_left_alone_says_who_is_missing_before_its_caller_gives_up() {
    let cluster = Cluster::of(3).await;
    let why = NoMajority { missing: vec![id(1), id(2)] };
    why.missing.iter().for_each(|id| cluster.network.cut_off(id));
    let mut raft_status = cluster.brokers[0].node.member.raft_status.clone();
    let has_none = |raft_status: &RaftStatus| raft_status.controller.is_none();
    tokio::time::timeout(TIMEOUT, raft_status.wait_for(has_none)).await.expect("it loses the controller").unwrap();
    assert_decides_nothing(&cluster.brokers[0], &why).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_has_lost_its_cluster_is_unfit_and_refuses_at_once_until_it_is_back() {
    let cluster = Cluster::of(3).await;
    cluster.create_on_all("orders").await;
    cluster.until("all are in sync", |broker| in_sync(broker, "orders") == 3).await;
    let led_by = cluster.leader(&cluster.brokers[0], "orders").unwrap();
    let broker = cluster.brokers.iter().find(|broker| *broker.id() == led_by).unwrap();
    cluster.network.cut_off(&led_by);
    tokio::time::timeout(TIMEOUT, broker.until_clients_must_leave()).await.expect("it loses its cluster");

    assert!(broker.check_fitness().unwrap_err().contains("no working link to"));
    assert!(!broker.names_as_leader(&broker.agreed("orders").unwrap().partitions[0]));
    let refused = tokio::time::timeout(Duration::from_secs(4), publish(broker, to("orders", 0, "x"))).await;
    assert!(matches!(refused, Ok(Err(PublishError::NoMajority(_)))), "{refused:?}");

    cluster.network.let_back(&led_by);
    tokio::time::timeout(TIMEOUT, broker.until_cluster_is_found()).await.expect("it is back");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_controller_clients_are_told_of_the_brokers_that_are_linked() {
    let cluster = Cluster::of(5).await;
    let everywhere = |expected: Vec<BrokerId>| {
        move |broker: &Broker| {
            let mut listed = listed(broker);
            let first_is_itself = listed[0] == *broker.id();
            listed.sort();
            first_is_itself && listed == expected
        }
    };
    for lost in [id(2), id(3), id(4)] {
        cluster.network.cut_off(&lost);
    }
    cluster.until("the two that are left name each other", everywhere(vec![id(0), id(1)])).await;
    for back in [id(2), id(3), id(4)] {
        cluster.network.let_back(&back);
    }
    cluster.until("all name each other", everywhere((0..5).map(id).collect())).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_that_came_back_to_a_badly_linked_leader_leave_when_it_hands_over() {
    let cluster = Cluster::of(4).await;
    let controller = cluster.brokers[0].node.member.controller().unwrap();
    let broker = cluster.brokers.iter().find(|broker| *broker.id() != controller).unwrap();
    let names = ["a", "b", "c", "d"];
    for name in names {
        cluster.create_on_all(name).await;
        cluster.until("all are in sync", |broker| in_sync(broker, name) == 4).await;
    }
    let leads = || names.iter().any(|name| cluster.leader(broker, name).as_ref() == Some(broker.id()));
    assert!(leads());
    let others = cluster.brokers.iter().map(Broker::id).filter(|id| *id != broker.id() && **id != controller);
    others.for_each(|id| broker.node.member.contact.on_link(id, false));
    tokio::time::timeout(TIMEOUT, broker.until_cluster_is_lost()).await.expect("it loses its cluster");

    let mut must_leave = Box::pin(broker.until_clients_must_leave());
    // On a busy machine, the handover may be over already.
    if futures_util::poll!(&mut must_leave).is_pending() && leads() {
        tokio::time::timeout(TIMEOUT, &mut must_leave).await.expect("the handover sends the clients away again");
    }
    drop(must_leave);
    cluster.stop().await;
}
