//! Several brokers in one process, connected by a simulated network.

mod activity;
mod administration;
mod bursts;
mod failed_syncs;
mod full_disk;
mod groups;
mod move_progress;
mod moving;
mod network;
mod pausing;
mod reading;
mod recovery;
mod subject_subscribers;
mod without_majority;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::FutureExt as _;
use liftbridge_metadata_raft::{Command, FEATURE_LEVEL, SetReadonly};
use liftbridge_partition::NoMajority;
use liftbridge_types::Timestamp;
use tokio::time::Instant;

use self::network::{Network, Wire};
use super::*;
use crate::cluster_config::ClusterConfig;
use crate::peers::calls::Answer;
use crate::peers::{Join, JoinAnswer};
use crate::{CursorError, FetchCursor};

/// Brokers `n1`, `n2`, ...
struct Cluster {
    network: Arc<Network>,
    volumes: Vec<FaultyVolume>,
    brokers: Vec<Broker>,
}

impl Cluster {
    async fn of(count: usize) -> Self {
        Self::with_session_timeouts(&vec![ClusterConfig::default().session_timeout; count]).await
    }

    /// One broker for each timeout.
    async fn with_session_timeouts(timeouts: &[Duration]) -> Self {
        let mut cluster = Self { network: Arc::default(), volumes: Vec::new(), brokers: Vec::new() };
        for (at, timeout) in timeouts.iter().enumerate() {
            cluster.volumes.push(FaultyVolume::new(at as u64));
            let mut config = cluster.config(at, &cluster.volumes[at], addresses_to_join(at), false);
            config.cluster.session_timeout = *timeout;
            cluster.brokers.push(Broker::start(config).await.unwrap());
        }
        cluster
            .until("all servers serve", |broker| {
                broker.admin().describe_brokers(&Authorized::internal(())).len() == timeouts.len()
            })
            .await;
        cluster
    }

    async fn try_start(&self, at: usize, volume: &FaultyVolume) -> Result<Broker, StartError> {
        self.try_start_with(at, volume, addresses_to_join(at), false).await
    }

    async fn try_start_with(
        &self,
        at: usize,
        volume: &FaultyVolume,
        join: Vec<String>,
        founds: bool,
    ) -> Result<Broker, StartError> {
        Broker::start(self.config(at, volume, join, founds)).await
    }

    fn config(&self, at: usize, volume: &FaultyVolume, join: Vec<String>, founds: bool) -> BrokerConfig {
        let config = BrokerConfig::new(Arc::new(volume.clone()), id(at));
        let cluster = ClusterConfig {
            peers: Arc::new(Wire::new(Arc::clone(&self.network))),
            peer_address: Some(id(at).as_str().to_owned()),
            join,
            founds,
            replica_lag_max: Duration::from_secs(2),
            ..ClusterConfig::default()
        };
        BrokerConfig { cluster, ..config }
    }

    /// Waits until `is_so` holds on every broker that is not cut off.
    async fn until(&self, what: &str, is_so: impl Fn(&Broker) -> bool) {
        let everywhere = async {
            let mut looks = tokio::time::interval(Duration::from_millis(10));
            let gone = |broker: &&Broker| !self.network.gone.lock().contains(broker.id());
            while !self.brokers.iter().filter(gone).all(&is_so) {
                looks.tick().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(30), everywhere).await.unwrap_or_else(|_| panic!("never: {what}"));
    }

    async fn create_on_all(&self, name: &str) {
        let replication_factor = ReplicationFactor::Max;
        create(&self.brokers[1], CreateStream { replication_factor, ..stream(name) }).await;
    }

    fn leader(&self, seen_by: &Broker, name: &str) -> Option<BrokerId> {
        leader(seen_by, name)
    }

    async fn stop(self) {
        for broker in self.brokers {
            broker.shutdown(Shutdown::Fast).await;
        }
    }
}

fn id(at: usize) -> BrokerId {
    BrokerId::new(&format!("n{}", at + 1)).unwrap()
}

fn addresses_to_join(at: usize) -> Vec<String> {
    if at == 0 { Vec::new() } else { vec!["n1".to_owned()] }
}

fn leader(seen_by: &Broker, name: &str) -> Option<BrokerId> {
    seen_by.admin().describe_stream(&Authorized::internal(()), name)?.partitions[0].leader.clone()
}

fn in_sync(seen_by: &Broker, name: &str) -> usize {
    let described = seen_by.admin().describe_stream(&Authorized::internal(()), name);
    described.map_or(0, |stream| stream.partitions[0].isr.len())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_broker_takes_publishes_for_a_partition_that_another_one_leads() {
    let cluster = Cluster::of(3).await;
    cluster.create_on_all("orders").await;
    for (offset, broker) in cluster.brokers.iter().enumerate() {
        assert_eq!(publish_ok(broker, "orders", 0, "x").await, offset as u64);
    }
    let leader = cluster.leader(&cluster.brokers[0], "orders").unwrap();
    for broker in &cluster.brokers {
        let subscribed = broker.reading().subscribe(Authorized::internal(reading("orders", 0))).await.map(drop);
        let described = broker.admin().describe_partition(&Authorized::internal(()), "orders", 0).await.map(drop);
        if *broker.id() == leader {
            assert_eq!(values(broker, "orders", 0).await, ["x"; 3]);
            assert_eq!(described, Ok(()));
        } else {
            assert_eq!(subscribed, Err(SubscribeError::NotLeader));
            assert_eq!(described, Err(DescribeError::NotLeader));
        }
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_publish_through_any_broker_resumes_all_partitions_if_that_was_asked_for() {
    let cluster = Cluster::of(3).await;
    create(&cluster.brokers[0], CreateStream { partitions: 3, ..stream("orders") }).await;
    let known = |broker: &Broker| broker.admin().describe_stream(&Authorized::internal(()), "orders").is_some();
    cluster.until("all know the stream", known).await;
    for broker in &cluster.brokers {
        pause(broker, "orders", &[0, 2], true).await.unwrap();
        cluster.until("all know of the pause", |broker| paused(broker, "orders") == [true, false, true]).await;
        publish_ok(broker, "orders", 1, "x").await;
        cluster.until("all partitions are open", |broker| paused(broker, "orders") == [false; 3]).await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_keeps_the_subject_it_came_by_wherever_it_is_stored() {
    let cluster = Cluster::of(3).await;
    let names = ["s0", "s1", "s2"];
    for name in names {
        create(&cluster.brokers[0], CreateStream { subject: Subject::new("w.*").unwrap(), ..stream(name) }).await;
    }
    cluster.until("all are led", |broker| names.iter().all(|name| leader(broker, name).is_some())).await;
    publish_to_subject(&cluster.brokers[0], "w.x", "x").await.unwrap();
    let mut leaders = BTreeSet::new();
    for name in names {
        // The publisher is answered before all partitions have stored the message. One more message to each waits
        // for the earlier one.
        publish_ok(&cluster.brokers[0], name, 0, "end").await;
        let led_by = leader(&cluster.brokers[0], name).unwrap();
        let broker = cluster.brokers.iter().find(|broker| *broker.id() == led_by).unwrap();
        let mut subscription = broker.reading().subscribe(Authorized::internal(reading(name, 0))).await.unwrap();
        let stored = subscription.next().await.unwrap().remove(0);
        assert_eq!(stored.value, "x");
        let kept = stored.headers.iter().find(|header| header.name == "subject").map(|header| header.value.clone());
        assert_eq!(kept.as_deref(), Some(&b"w.x"[..]), "{name}, led by {led_by}");
        leaders.insert(led_by);
    }
    assert!(leaders.len() > 1, "it was handed over to another leader");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_that_has_started_is_one_that_new_streams_are_given_to() {
    let mut cluster = Cluster { network: Arc::default(), volumes: Vec::new(), brokers: Vec::new() };
    for at in 0..2 {
        let volume = FaultyVolume::new(at as u64);
        cluster.brokers.push(cluster.try_start(at, &volume).await.unwrap());
        // The other brokers learn of the new one a moment earlier or later.
        cluster
            .until("it is heard of", |broker| {
                broker.admin().describe_brokers(&Authorized::internal(())).len() == at + 1
            })
            .await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_in_sync_replica_serves_a_subscriber_that_asks_for_one() {
    let cluster = Cluster::of(3).await;
    cluster.create_on_all("orders").await;
    publish_ok(&cluster.brokers[0], "orders", 0, "x").await;
    let leader = cluster.leader(&cluster.brokers[0], "orders").unwrap();
    let follower = cluster.brokers.iter().find(|broker| *broker.id() != leader).unwrap();
    cluster
        .until("the follower knows that it is committed", |broker| {
            let stream = broker.admin().describe_stream(&Authorized::internal(()), "orders");
            stream.is_some_and(|stream| stream.partitions[0].visible_end == Some(Offset::new(1)))
        })
        .await;
    let request = Subscribe { read_isr_replica: true, ..reading("orders", 0) };
    let mut subscription = follower.reading().subscribe(Authorized::internal(request)).await.unwrap();
    assert_eq!(subscription.next().await.unwrap()[0].value, "x");
    cluster.stop().await;
}

/// This is like a broker that opens tens of thousands of partitions, while the others commit as many changes.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_broker_that_is_far_behind_with_carrying_out_still_has_a_vote() {
    let cluster = Cluster::of(2).await;
    create(&cluster.brokers[0], stream("orders")).await;
    *cluster.network.stuck.lock() = Some(id(1));
    let newcomer = Join {
        broker_id: id(2),
        directory_id: "0123456789abcdef0123456789abcdef".to_owned(),
        peer_address: "n3".to_owned(),
        namespace: ClusterConfig::default().namespace,
        cluster_id: None,
        raft_id: None,
        feature_levels: 1..=FEATURE_LEVEL,
    };
    let controller = cluster.network.inbox(&id(1), &id(0)).unwrap();
    let answer = controller.join(newcomer).await;
    assert!(matches!(answer, JoinAnswer::Accepted { .. }), "{answer:?}");
    let decisions = (0..3000_i64).map(|number| {
        let (broker, readonly) = (cluster.brokers[0].clone(), number % 2 == 0);
        let (name, at) = (StreamName::new("orders").unwrap(), Timestamp::from_nanos(number));
        let command = Command::SetReadonly(SetReadonly { name, partitions: Vec::new(), readonly, at });
        async move { broker.node.member.agreement.agree(command).await.map(drop) }
    });
    let decided: tokio::task::JoinSet<_> = decisions.collect();
    let outcomes = tokio::time::timeout(Duration::from_secs(30), decided.join_all()).await;
    *cluster.network.stuck.lock() = None;
    cluster.network.unstuck.notify_all();
    assert!(outcomes.expect("each is decided on").iter().all(Result::is_ok));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_that_is_cut_off_is_led_without_and_comes_back_in_sync() {
    let cluster = Cluster::of(3).await;
    cluster.create_on_all("orders").await;
    publish_ok(&cluster.brokers[0], "orders", 0, "before").await;
    let lost = cluster.leader(&cluster.brokers[0], "orders").unwrap();
    cluster.network.cut_off(&lost);
    let is_led_elsewhere = |broker: &Broker| leader(broker, "orders").is_some_and(|leader| leader != lost);
    cluster.until("another one leads", is_led_elsewhere).await;
    let survivor = cluster.brokers.iter().find(|broker| *broker.id() != lost).unwrap();
    publish_ok(survivor, "orders", 0, "after").await;
    let old = cluster.brokers.iter().find(|broker| *broker.id() == lost).unwrap();
    let refused = tokio::time::timeout(Duration::from_secs(10), publish(old, to("orders", 0, "lost"))).await;
    let refused = refused.expect("it lets nothing in").unwrap_err();
    let missing = cluster.brokers.iter().map(|broker| broker.id().clone()).filter(|id| *id != lost).collect();
    let why = NoMajority { missing };
    assert_eq!(refused, PublishError::NoMajority(why), "it knows that it may have been replaced");
    cluster.network.let_back(&lost);
    cluster.until("all are in sync again", |broker| in_sync(broker, "orders") == 3).await;
    let leads_again = |broker: &Broker| {
        let described = broker.admin().describe_partition(&Authorized::internal(()), "orders", 0).now_or_never();
        *broker.id() != lost || described.is_some_and(|described| described.is_ok())
    };
    cluster.until("its leadership is given back", leads_again).await;
    assert_eq!(values(old, "orders", 0).await, ["before", "after"]);
    cluster.stop().await;
}

/// Rule R16 in `docs/internals/replication.md`. A broker whose session timeout is longer than the controller's goes on
/// taking publishes for that long. No other broker may lead its partitions in that time.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_other_broker_leads_while_a_cut_off_leader_still_trusts_its_longer_session() {
    const LONG: Duration = Duration::from_secs(5);
    let usual = ClusterConfig::default().session_timeout;
    let cluster = Cluster::with_session_timeouts(&[usual, LONG, usual]).await;
    let patient = cluster.brokers[1].clone();
    let names = ["s0", "s1", "s2"];
    for name in names {
        cluster.create_on_all(name).await;
    }
    let led = names.into_iter().find(|name| leader(&patient, name).as_ref() == Some(patient.id())).unwrap();
    cluster.network.cut_off(patient.id());
    let cut_off_at = Instant::now();
    let is_led_elsewhere = |broker: &Broker| leader(broker, led).is_some_and(|leader| leader != *patient.id());
    cluster.until("another one leads", is_led_elsewhere).await;
    // The last heartbeat may have come one interval before the cut. A busy machine delays the change of leader, and
    // never makes it earlier.
    let waited = cut_off_at.elapsed();
    assert!(waited >= LONG - Duration::from_millis(500), "it trusted its session still, after {waited:?}");
    let has_lapsed = async {
        let mut looks = tokio::time::interval(Duration::from_millis(10));
        while !patient.node.replicas.host.is_session_lapsed() {
            looks.tick().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(1), has_lapsed).await.expect("it knows that it may have been replaced");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_that_stops_hands_over_first_and_finds_its_place_again() {
    let mut cluster = Cluster::of(3).await;
    cluster.create_on_all("orders").await;
    publish_ok(&cluster.brokers[0], "orders", 0, "before").await;
    let first = cluster.brokers.remove(0);
    first.shutdown(Shutdown::Graceful(Duration::from_secs(10))).await;
    // The other brokers do not have to detect a failure: the change of leader is committed already.
    for broker in &cluster.brokers {
        assert_ne!(leader(broker, "orders"), Some(id(0)));
    }
    publish_ok(&cluster.brokers[0], "orders", 0, "after").await;
    let volume = cluster.volumes[0].clone();
    let again = cluster.try_start(0, &volume).await.unwrap();
    cluster.brokers.insert(0, again);
    cluster.until("all are in sync again", |broker| in_sync(broker, "orders") == 3).await;
    cluster.stop().await;
}

/// Publishes messages one after the other without waiting for answers. Each acknowledged message must be stored
/// once, in order.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_publish_fails_while_a_broker_stops() {
    let mut cluster = Cluster::of(3).await;
    cluster.create_on_all("orders").await;
    let stopping = leader(&cluster.brokers[0], "orders").unwrap();
    let at = cluster.brokers.iter().position(|broker| *broker.id() == stopping).unwrap();
    let stopping = cluster.brokers.remove(at);
    // One client publishes through the broker that stops, and one through a broker that stays. Both go on for a
    // while after the handover.
    let is_over = Arc::new(AtomicBool::new(false));
    let publishers = [stopping.clone(), cluster.brokers[0].clone()].map(|broker| {
        let is_over = Arc::clone(&is_over);
        tokio::spawn(async move {
            let (mut waiting, mut offsets) = (VecDeque::new(), Vec::new());
            let mut left = 20;
            while left > 0 {
                left -= usize::from(is_over.load(Ordering::SeqCst));
                let (reply, outcome) = PublishReply::one();
                broker.publishing().publish(Authorized::internal(to("orders", 0, "x")), reply).await;
                waiting.push_back(outcome);
                while waiting.len() >= 16 || (left == 0 && !waiting.is_empty()) {
                    offsets.push(waiting.pop_front().unwrap().await.unwrap().unwrap().offset);
                }
            }
            offsets
        })
    });
    stopping.leaderships().transfer_leaderships().await;
    is_over.store(true, Ordering::SeqCst);
    let mut count = 0;
    for publisher in publishers {
        let offsets = publisher.await.unwrap();
        assert!(offsets.is_sorted(), "{offsets:?}");
        count += offsets.len();
    }
    let now_leads = leader(&cluster.brokers[0], "orders").unwrap();
    assert_ne!(now_leads, *stopping.id());
    let reader = cluster.brokers.iter().find(|broker| *broker.id() == now_leads).unwrap();
    assert_eq!(values(reader, "orders", 0).await.len(), count);
    stopping.shutdown(Shutdown::Fast).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_founder_that_lost_its_disk_founds_no_second_cluster_where_it_can_ask() {
    let mut cluster = Cluster::of(0).await;
    let others = || vec!["n2".to_owned(), "n3".to_owned()];
    let founder = cluster.try_start_with(0, &FaultyVolume::new(7), Vec::new(), true).await.unwrap();
    for at in 1..3 {
        cluster.volumes.push(FaultyVolume::new(at as u64));
        cluster.brokers.push(cluster.try_start(at, &cluster.volumes[at - 1]).await.unwrap());
    }
    founder.shutdown(Shutdown::Fast).await;
    // The other servers cannot be reached until the founder has asked them for the first time.
    let mut away = std::mem::take(&mut *cluster.network.inboxes.lock());
    away.remove(&id(0));
    let return_of_the_others = async {
        cluster.network.asked_in_vain.notified().await;
        cluster.network.inboxes.lock().append(&mut away);
    };
    let disk = FaultyVolume::new(99);
    let (refused, ()) = tokio::join!(cluster.try_start_with(0, &disk, others(), true), return_of_the_others);
    let refused = refused.expect_err("there is a cluster").to_string();
    assert!(refused.contains("liftbridge-admin cluster remove n1"), "{refused}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_disk_is_not_let_in_under_the_same_id() {
    let mut cluster = Cluster::of(3).await;
    let lost = cluster.brokers.pop().unwrap();
    lost.shutdown(Shutdown::Fast).await;
    let refused = cluster.try_start(2, &FaultyVolume::new(99)).await.expect_err("its disk is another one").to_string();
    assert!(refused.contains("liftbridge-admin cluster remove n3"), "{refused}");
    cluster.stop().await;
}
