use liftbridge_types::BrokerId;

use std::collections::BTreeMap;

use super::*;
use crate::apply::testing::Cluster;
use crate::command::{ChangeInSync, Command, MoveLeader, RemoveBroker};
use crate::test_commands::*;

fn assign(cluster: &mut Cluster, replicas: &[&str]) -> Result<Vec<ClusterEvent>, Rejection> {
    let partition = cluster.in_sync("s", 0, &[]).partition;
    let replicas = replicas.iter().map(|id| broker(id)).collect();
    cluster.apply(Command::AssignReplicas(AssignReplicas { partition, replicas }))
}

/// Puts all replicas of a partition in sync and gives the leaderships to the preferred leaders.
fn catch_up(cluster: &mut Cluster, stream: &str, number: u32) {
    let replicas: Vec<BrokerId> = cluster.partition(stream, number).replicas.to_vec();
    let ids: Vec<&str> = replicas.iter().map(BrokerId::as_str).collect();
    cluster.done(Command::ChangeInSync(cluster.in_sync(stream, number, &ids)));
    for leader in replicas {
        for back in cluster.state.strayed_leaderships(&leader, &[].into()) {
            cluster.done(Command::MoveLeader(back));
        }
    }
}

fn hosted(cluster: &Cluster) -> BTreeMap<&str, u32> {
    cluster.state.brokers.iter().map(|(id, broker)| (id.as_str(), broker.load.hosted)).collect()
}

#[test]
fn a_leaving_replica_stays_until_the_one_that_comes_has_everything() {
    let mut cluster = Cluster::of(4);
    cluster.create("s", 1, 3);
    cluster.check("s", "1: 1 2 3 / 1 2 3");
    assign(&mut cluster, &["4", "2", "3"]).unwrap();
    cluster.check("s", "1: 4 2 3 1 / 2 3 1");
    cluster.done(Command::ChangeInSync(cluster.in_sync("s", 0, &["4", "2", "3", "1"])));
    cluster.check("s", "1: 4 2 3 1 / 4 2 3 1");
    let [to_first] = &cluster.state.strayed_leaderships(&broker("1"), &[].into())[..] else { panic!("4 is to lead") };
    cluster.done(Command::MoveLeader(MoveLeader { ..to_first.clone() }));
    cluster.check("s", "4: 4 2 3 / 4 2 3");
}

#[test]
fn a_move_can_be_taken_back_and_a_replica_that_lacks_something_goes_at_once() {
    let mut cluster = Cluster::of(4);
    cluster.create("s", 1, 3);
    assign(&mut cluster, &["4", "2", "3"]).unwrap();
    assign(&mut cluster, &["1", "2", "3"]).unwrap();
    cluster.check("s", "1: 1 2 3 / 1 2 3");
    assert_eq!(assign(&mut cluster, &["1", "2", "3"]), Ok(Vec::new()));
}

/// Two of four replicas are no majority. If the new replica counted, publishes would fail only because a replica is
/// being moved.
#[test]
fn a_replica_that_comes_does_not_raise_the_majority() {
    let mut cluster = Cluster::of(4);
    cluster.create("s", 1, 3);
    assign(&mut cluster, &["4", "2", "3"]).unwrap();
    cluster.fence("2");
    cluster.check("s", "1: 4 2 3 1 / 3 1");
}

/// Otherwise a copy that is in sync would be deleted because another one is lost.
#[test]
fn a_leaving_replica_stays_when_no_other_broker_can_replace_the_one_that_was_to_come() {
    let mut cluster = Cluster::of(3);
    cluster.create("s", 1, 2);
    cluster.check("s", "1: 1 2 / 1 2");
    assign(&mut cluster, &["3", "2"]).unwrap();
    cluster.fence("3");
    cluster.done(Command::RemoveBroker(RemoveBroker { id: broker("3"), forced: false }));
    cluster.check("s", "1: 2 1 / 2 1");
    catch_up(&mut cluster, "s", 0);
    cluster.check("s", "2: 2 1 / 2 1");

    let mut cluster = Cluster::of(4);
    cluster.create("s", 1, 2);
    assign(&mut cluster, &["3", "4"]).unwrap();
    cluster.fence("4");
    cluster.done(Command::RemoveBroker(RemoveBroker { id: broker("4"), forced: false }));
    assert_eq!(cluster.partition("s", 0).minimum_in_sync(None), 2);
    assert_eq!(cluster.partition("s", 0).staying().count(), 2);
}

#[test]
fn a_replica_is_assigned_only_to_a_broker_that_can_keep_it_and_no_more_than_the_stream_has() {
    let mut cluster = Cluster::of(4);
    cluster.create("s", 1, 2);
    assert_eq!(assign(&mut cluster, &["1", "2", "3"]), Err(Rejection::ReplicaCount { wanted: 2 }));
    for wrong in [["1", "1"], ["1", "9"]] {
        assert_eq!(assign(&mut cluster, &wrong), Err(Rejection::NotEligible { id: broker(wrong[1]) }));
    }
    cluster.fence("4");
    assert_eq!(assign(&mut cluster, &["1", "4"]), Err(Rejection::NotEligible { id: broker("4") }));
}

#[test]
fn a_stream_gets_more_replicas_and_fewer() {
    let mut cluster = Cluster::of(3);
    cluster.create("s", 1, 1);
    let set = |count| Command::SetReplicaCount(SetReplicaCount { name: name("s"), count });
    cluster.done(set(3));
    cluster.check("s", "1: 1 2 3 / 1");
    catch_up(&mut cluster, "s", 0);
    cluster.done(set(2));
    cluster.check("s", "1: 1 2 / 1 2");
    assert_eq!(cluster.apply(set(4)), Err(Rejection::TooManyReplicas { factor: 4, brokers: 3 }));
    assert_eq!(cluster.apply(set(0)), Err(Rejection::NoReplicas { factor: 0 }));
}

/// A sole replica keeps its leader epoch when it restarts. Among several replicas a leader must not use the leader
/// epoch of an earlier incarnation, so a new one must start.
#[test]
fn a_sole_replica_that_was_restarted_leads_anew_when_others_join_it() {
    let mut cluster = Cluster::of(1);
    cluster.done(create("s", 1, ReplicaCount::UpTo(2)));
    cluster.done(start(1));
    let leads_since = |cluster: &Cluster| cluster.partition("s", 0).leader_epoch.get();
    assert!(leads_since(&cluster) < cluster.life("1").incarnation.get(), "no other broker could have led");
    cluster.index += 1;
    cluster.state.change_membership(added(2));
    cluster.done(start(2));
    cluster.unfence("2");
    cluster.check("s", "1: 1 2 / 1");
    assert!(leads_since(&cluster) > cluster.life("1").incarnation.get());
}

#[test]
fn a_drained_broker_keeps_nothing_and_gets_nothing() {
    let mut cluster = Cluster::of(4);
    cluster.create("s", 4, 3);
    cluster.done(Command::DrainBroker(DrainBroker { id: broker("2"), drained: true }));
    for number in 0..4 {
        catch_up(&mut cluster, "s", number);
        assert!(!cluster.partition("s", number).replicas.contains(&broker("2")));
    }
    cluster.create("t", 4, 3);
    assert_eq!(hosted(&cluster), [("1", 8), ("2", 0), ("3", 8), ("4", 8)].into());
    cluster.fence("2");
    cluster.unfence("2");
    assert_eq!(hosted(&cluster)["2"], 0);
}

#[test]
fn a_replica_that_no_other_broker_can_keep_stays_on_a_drained_broker() {
    let mut cluster = Cluster::of(2);
    cluster.create("s", 1, 2);
    cluster.done(Command::DrainBroker(DrainBroker { id: broker("2"), drained: true }));
    cluster.check("s", "1: 1 2 / 1 2");
}

#[test]
fn a_new_broker_takes_over_its_share_and_no_more() {
    let mut cluster = Cluster::of(3);
    for (stream, partitions) in [("s", 12), ("t", 12), ("u", 1), ("v", 1), ("w", 1), ("x", 1)] {
        cluster.create(stream, partitions, 3);
    }
    cluster.index += 1;
    cluster.state.change_membership(added(4));
    cluster.done(start(4));
    cluster.unfence("4");
    cluster.done(Command::RebalanceReplicas);
    // Each of four brokers has its share of 28 partitions with three replicas.
    assert_eq!(hosted(&cluster), [("1", 21), ("2", 21), ("3", 21), ("4", 21)].into());
    let of_stream = |stream: &str| {
        let partitions = &cluster.state.streams.get(stream).unwrap().partitions;
        partitions.iter().filter(|partition| partition.staying().any(|id| *id == broker("4"))).count()
    };
    assert_eq!((of_stream("s"), of_stream("t")), (9, 9));
    let before = cluster.state.clone();
    cluster.done(Command::RebalanceReplicas);
    assert_eq!(cluster.state.streams, before.streams, "there is nothing left to do");
}

/// The replica may not know that it was removed and added again. Then it reports records that it no longer has.
#[test]
fn a_replica_that_went_and_came_back_is_not_believed_in_its_former_place() {
    let mut cluster = Cluster::of(2);
    cluster.create("s", 1, 2);
    let both = cluster.in_sync("s", 0, &["1", "2"]).in_sync;
    for count in [1, 2] {
        cluster.done(Command::SetReplicaCount(SetReplicaCount { name: name("s"), count }));
    }
    cluster.check("s", "1: 1 2 / 1");
    let believed = cluster.in_sync("s", 0, &["1", "2"]);
    let former = ChangeInSync { in_sync: both, ..believed.clone() };
    assert_eq!(cluster.apply(Command::ChangeInSync(former)), Err(Rejection::NotEligible { id: broker("2") }));
    cluster.done(Command::ChangeInSync(believed));
    cluster.check("s", "1: 1 2 / 1 2");
}

#[test]
fn the_replicas_that_stay_are_on_racks_of_their_own() {
    let mut cluster = Cluster::of(3);
    for (id, rack) in [("1", "east"), ("2", "east"), ("3", "west")] {
        cluster.state.brokers.get_mut(&broker(id)).unwrap().rack = Some(rack.to_owned());
    }
    cluster.create("s", 3, 3);
    cluster.done(Command::SetReplicaCount(SetReplicaCount { name: name("s"), count: 2 }));
    for number in 0..3 {
        catch_up(&mut cluster, "s", number);
        let kept = &cluster.partition("s", number).replicas;
        assert!(kept.len() == 2 && kept.contains(&broker("3")), "{kept:?}");
    }
}
