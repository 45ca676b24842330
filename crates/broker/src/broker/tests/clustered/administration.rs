//! What administrators are told by a cluster of several servers, and how a dead server is removed.

use liftbridge_metadata_raft::Rejection;
use liftbridge_replication::Wait;

use super::*;
use crate::admin::{ClusterDescription, MemberState, Obstacle, PartitionCounts, RemoveMember, TroubledPage};
use crate::errors::{ElectLeaderError, ExplainError, RemoveMemberError};
use crate::requests::{ElectLeader, PreferLeader};

fn internal() -> Authorized<()> {
    Authorized::internal(())
}

fn described(broker: &Broker) -> ClusterDescription {
    broker.admin().describe_cluster(&internal(), TroubledPage { skipped: 0, count_max: 10 }, |_| true)
}

fn state_of(seen_by: &Broker, id: &BrokerId) -> Option<MemberState> {
    described(seen_by).members.iter().find(|member| member.id == *id).map(|member| member.state)
}

async fn remove(asked: &Broker, id: &BrokerId, forced: bool) -> Result<(), RemoveMemberError> {
    asked.admin().remove_member(Authorized::internal(RemoveMember { id: id.as_str().to_owned(), forced })).await
}

impl Cluster {
    fn with_id(&self, id: &BrokerId) -> &Broker {
        self.brokers.iter().find(|broker| broker.id() == id).unwrap()
    }

    /// Creates a stream with a replica on every broker, and publishes a message to it. Returns the leader, which
    /// every broker knows by then.
    async fn with_one_message(&self, name: &str) -> BrokerId {
        self.create_on_all(name).await;
        self.until("all servers know of it", |broker| leader(broker, name).is_some()).await;
        publish_ok(&self.brokers[0], name, 0, "x").await;
        self.leader(&self.brokers[0], name).unwrap()
    }

    fn other_than(&self, id: &BrokerId) -> &Broker {
        self.brokers.iter().find(|broker| broker.id() != id).unwrap()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_member_tells_the_same_of_a_cluster_that_is_well() {
    let cluster = Cluster::of(3).await;
    cluster.create_on_all("orders").await;
    let is_well = |broker: &Broker| {
        let told = described(broker);
        let all_vote = told.members.iter().all(|member| member.is_voter && member.state == MemberState::Live);
        let counts = PartitionCounts { streams: 1, partitions: 1, ..PartitionCounts::default() };
        told.members.len() == 3 && all_vote && told.counts == counts && !told.is_cut_off
    };
    cluster.until("all is well everywhere", is_well).await;
    let controllers: BTreeSet<_> = cluster.brokers.iter().map(|broker| described(broker).controller).collect();
    assert!(controllers.len() == 1 && !controllers.contains(&None), "{controllers:?}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partition_is_explained_where_it_is_led_and_others_say_where_that_is() {
    let cluster = Cluster::of(3).await;
    let led_by = cluster.with_one_message("orders").await;
    let elsewhere = cluster.other_than(&led_by).admin().explain_partition(&internal(), "orders", 0, false).await;
    let address = Some("localhost:9292".to_owned());
    assert_eq!(elsewhere, Err(ExplainError::NotLeader { leader: led_by.clone(), address }));
    let agreed = cluster.other_than(&led_by).admin().explain_partition(&internal(), "orders", 0, true).await.unwrap();
    assert_eq!((agreed.leader.as_ref(), agreed.log, agreed.obstacles), (Some(&led_by), None, Vec::new()));

    // On a busy machine, a replica may drop out of sync for a moment. Wait until it is back.
    cluster.until("all are in sync", |broker| in_sync(broker, "orders") == 3).await;
    let told = cluster.with_id(&led_by).admin().explain_partition(&internal(), "orders", 0, false).await.unwrap();
    assert_eq!((told.in_sync_min, told.obstacles), (2, Vec::new()));
    assert_eq!(told.log.unwrap().high_watermark, Offset::new(1));
    for replica in told.replicas {
        assert!(replica.is_in_sync && !replica.is_fenced);
        assert_eq!(replica.durable_end, Some(Offset::new(1)));
        let following = replica.following.map(|following| (following.is_linked, following.behind_for.is_zero()));
        assert_eq!(following, (replica.id != led_by).then_some((true, true)));
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_member_is_trouble_until_it_is_removed() {
    let cluster = Cluster::of(3).await;
    let led_by = cluster.with_one_message("orders").await;
    let dead = cluster.other_than(&led_by).id().clone();
    cluster.network.cut_off(&dead);
    cluster
        .until("it is not heard of", |broker| {
            let counts = described(broker).counts;
            let is_trouble = (counts.leaderless, counts.at_minimum, counts.under_replicated) == (0, 1, 1);
            state_of(broker, &dead) == Some(MemberState::Fenced) && is_trouble
        })
        .await;
    let survivor = cluster.other_than(&dead);
    let [troubled] = &described(survivor).troubled[..] else { panic!("one partition is in trouble") };
    assert_eq!((troubled.stream.as_str(), troubled.in_sync.contains(&dead)), ("orders", false));
    let leads = cluster.leader(survivor, "orders").unwrap();
    let told = cluster.with_id(&leads).admin().explain_partition(&internal(), "orders", 0, false).await.unwrap();
    let row = told.replicas.iter().find(|replica| replica.id == dead).unwrap();
    assert!(row.is_fenced && !row.is_in_sync && row.following.is_some_and(|following| !following.is_linked));
    let lonely = async {
        let mut looks = tokio::time::interval(Duration::from_millis(10));
        while !described(cluster.with_id(&dead)).is_cut_off {
            looks.tick().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), lonely).await.expect("it notices that it is alone");

    remove(survivor, &dead, false).await.unwrap();
    cluster
        .until("the others are the cluster", |broker| {
            state_of(broker, &dead).is_none() && described(broker).troubled.is_empty()
        })
        .await;
    assert_eq!(remove(survivor, &dead, false).await, Err(RemoveMemberError::NotFound { id: dead.to_string() }));

    cluster.network.let_back(&dead);
    let told = tokio::time::timeout(Duration::from_secs(30), cluster.with_id(&dead).expelled()).await;
    assert!(told.expect("it is told when it can be").contains("was removed from its cluster"));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_that_is_removed_before_it_gets_its_own_registration_stops_waiting() {
    let cluster = Cluster::of(3).await;
    let config = cluster.config(3, &FaultyVolume::new(3), addresses_to_join(3), false);
    let (newcomer, start) = Broker::begin(config).await.unwrap();
    let mut raft_status = newcomer.node.member.raft_status.clone();
    raft_status.wait_for(|status| status.controller.is_some()).await.unwrap();
    *cluster.network.behind.lock() = Some(id(3));
    let removing = async {
        let is_registered = |broker: &Broker| broker.node.member.metadata.state().brokers().get(&id(3)).is_some();
        cluster.until("it is registered", is_registered).await;
        remove(&cluster.brokers[0], &id(3), false).await.unwrap();
    };
    let (finished, ()) = tokio::join!(tokio::time::timeout(Duration::from_secs(30), start.finish()), removing);
    let error = finished.expect("it asks whether it was removed").unwrap_err();
    assert!(error.to_string().contains("was removed from its cluster"), "{error}");
    newcomer.shutdown(Shutdown::Fast).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitions_that_lack_in_sync_replicas_are_listed_page_by_page_with_what_they_wait_for() {
    let cluster = Cluster::of(3).await;
    for (name, partitions, minimum) in [("b", 2, 3), ("a", 1, 4), ("fine", 1, 1)] {
        let overrides = SettingOverrides { min_isr: Some(minimum), ..SettingOverrides::default() };
        let replication_factor = ReplicationFactor::Max;
        create(&cluster.brokers[0], CreateStream { partitions, replication_factor, overrides, ..stream(name) }).await;
        cluster.until("all are in sync", |broker| in_sync(broker, name) == 3).await;
        publish_ok(&cluster.brokers[0], name, 0, "x").await;
    }
    let dead = cluster.brokers[2].id().clone();
    cluster.network.cut_off(&dead);
    cluster.until("it is not heard of", |broker| described(broker).counts.at_minimum == 3).await;
    let page = |skipped, count_max| {
        let described =
            cluster.brokers[0].admin().describe_cluster(&internal(), TroubledPage { skipped, count_max }, |_| true);
        let troubled = described.troubled.iter();
        troubled.map(|at| format!("{}/{}", at.stream.as_str(), at.partition)).collect::<Vec<String>>()
    };
    assert_eq!(page(0, 2), ["a/0", "b/0"]);
    assert_eq!(page(2, 2), ["b/1", "fine/0"]);
    assert_eq!(page(9, 2), [""; 0]);
    let obstacles = async || {
        let leader = cluster.with_id(&cluster.leader(&cluster.brokers[0], "a").unwrap());
        let agreed = leader.admin().explain_partition(&internal(), "a", 0, true).await.unwrap().obstacles;
        (agreed, leader.admin().explain_partition(&internal(), "a", 0, false).await.unwrap().obstacles)
    };
    let too_few = Obstacle::Leader(Wait::TooFewInSync { in_sync_count: 2, minimum: 3 });
    // A new leader takes its role a moment after the metadata names it.
    let has_begun = async {
        let mut looks = tokio::time::interval(Duration::from_millis(10));
        while obstacles().await.1 != [too_few.clone()] {
            looks.tick().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), has_begun).await.expect("the leader waits only for replicas");
    assert_eq!(obstacles().await, (vec![too_few.clone()], vec![too_few.clone()]));
    let leader = cluster.with_id(&cluster.leader(&cluster.brokers[0], "a").unwrap());
    pause(leader, "a", &[0], false).await.unwrap();
    assert_eq!(obstacles().await.0, [Obstacle::Paused, too_few]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_was_removed_while_it_was_down_is_told_at_its_next_start() {
    let mut cluster = Cluster::of(3).await;
    let removed = cluster.brokers.pop().unwrap();
    let id = removed.id().clone();
    removed.shutdown(Shutdown::Fast).await;
    cluster.network.cut_off(&id);
    cluster.until("it is not heard of", |broker| state_of(broker, &id) == Some(MemberState::Fenced)).await;
    remove(&cluster.brokers[0], &id, false).await.unwrap();
    cluster.until("it is no member", |broker| state_of(broker, &id).is_none()).await;
    cluster.network.gone.lock().clear();
    let start = cluster.try_start(2, &cluster.volumes[2]);
    let told = tokio::time::timeout(Duration::from_secs(30), start).await.expect("it does not wait for ever");
    let told = told.expect_err("there is no place for it").to_string();
    assert!(told.contains("was removed from its cluster"), "{told}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_in_sync_replica_is_waited_for_unless_its_member_is_removed_by_force() {
    let cluster = Cluster::of(3).await;
    create(&cluster.brokers[0], stream("single")).await;
    cluster.until("all servers know of it", |broker| leader(broker, "single").is_some()).await;
    let led_by = cluster.leader(&cluster.brokers[0], "single").unwrap();
    cluster.network.cut_off(&led_by);
    cluster.until("no server leads it", |broker| described(broker).counts.leaderless == 1).await;
    let survivor = cluster.other_than(&led_by);
    let told = survivor.admin().explain_partition(&internal(), "single", 0, false).await.unwrap();
    assert_eq!(told.obstacles, [Obstacle::NoLeader { electable: vec![led_by.clone()] }]);
    let last = RemoveMemberError::Refused(Rejection::LastInSync { id: led_by.clone(), partitions: 1 });
    assert_eq!(remove(survivor, &led_by, false).await, Err(last));
    remove(survivor, &led_by, true).await.unwrap();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whichever_replica_is_chosen_leads_and_no_publish_fails_by_that() {
    let cluster = Cluster::of(3).await;
    cluster.create_on_all("orders").await;
    let asked = &cluster.brokers[0];
    let prefer = |leader: &str| {
        let request = PreferLeader { stream: "orders".to_owned(), partition: 0, leader: leader.to_owned() };
        asked.admin().prefer_leader(Authorized::internal(request))
    };
    for chosen in [id(0), id(1), id(2)] {
        prefer(chosen.as_str()).await.unwrap();
        let published = async {
            while leader(asked, "orders").as_ref() != Some(&chosen) {
                publish_ok(asked, "orders", 0, "x").await;
            }
        };
        tokio::time::timeout(Duration::from_secs(30), published).await.expect("it leads");
    }
    let refused = prefer("n4").await.unwrap_err().to_string();
    assert_eq!(refused, "`n4` keeps no replica of the partition: choose one of `n3`, `n2`, `n1`");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forced_election_is_refused_if_the_partition_has_a_leader_or_the_broker_cannot_lead() {
    let cluster = Cluster::of(3).await;
    create(&cluster.brokers[0], stream("single")).await;
    cluster.until("all servers know of it", |broker| leader(broker, "single").is_some()).await;
    let only = cluster.leader(&cluster.brokers[0], "single").unwrap();
    let survivor = cluster.other_than(&only);
    let elect = |stream: &str, leader: Option<&str>| {
        let request = ElectLeader { stream: stream.to_owned(), partition: 0, leader: leader.map(str::to_owned) };
        survivor.admin().elect_leader(Authorized::internal(request))
    };
    assert_eq!(elect("nothing", None).await, Err(ElectLeaderError::NotFound));
    assert_eq!(elect("single", None).await, Err(ElectLeaderError::HasLeader));
    let (leader, replicas) = (survivor.id().as_str().to_owned(), vec![only.clone()]);
    let no_replica = ElectLeaderError::NoReplica { leader, replicas: replicas.clone() };
    assert_eq!(elect("single", Some(survivor.id().as_str())).await, Err(no_replica));
    cluster.network.cut_off(&only);
    cluster.until("no server leads it", |broker| described(broker).counts.leaderless == 1).await;
    let silent = ElectLeaderError::NotHeardOf { leader: only.clone() };
    assert_eq!(elect("single", Some(only.as_str())).await, Err(silent));
    assert_eq!(elect("single", None).await, Err(ElectLeaderError::NoLiveReplica { replicas }));
    cluster.stop().await;
}
