//! Moves are queued, limited, completed and cancelled.

use super::*;
use crate::BalancingHold;
use crate::apply::testing::Cluster;
use crate::command::{AssignReplicas, DrainBroker, PartitionChange, RemoveBroker, SetMaintenance, SetReplicaCount};
use crate::planner::{Goal, PlanOptions, plan};
use crate::state::Disk;
use crate::test_commands::{broker, delete, name};

/// The servers 1 to 3 keep the stream `s`, and 4 is new.
fn grown(partitions: u32) -> Cluster {
    let mut cluster = Cluster::in_racks("---");
    cluster.create("s", partitions, 3);
    cluster.join("-");
    cluster
}

fn assign(cluster: &mut Cluster, replicas: &str) {
    let partition = cluster.in_sync("s", 0, &[]).partition;
    cluster.done(Command::AssignReplicas(AssignReplicas {
        partition,
        replicas: replicas.split(' ').map(broker).collect(),
    }));
}

fn queue(cluster: &mut Cluster, options: &PlanOptions, origin: MoveOrigin) {
    let moves = plan(&cluster.state, options).into_iter().map(|one| Move { origin, ..one });
    cluster.done(Command::QueueMoves(moves.collect()));
}

fn drain(cluster: &mut Cluster, id: &str, origin: MoveOrigin) {
    cluster.drain(id);
    queue(cluster, &PlanOptions { goal: Goal::Drain(broker(id)), ..PlanOptions::default() }, origin);
}

fn remove(cluster: &mut Cluster, id: &str) {
    cluster.fence(id);
    cluster.done(Command::RemoveBroker(RemoveBroker { id: broker(id), forced: false }));
}

#[track_caller]
fn check_counts(cluster: &Cluster, running: usize, queued: usize) {
    assert_eq!(cluster.state.moves().running().count(), running);
    assert_eq!(cluster.state.moves().len() - running, queued);
}

#[test]
fn a_bounded_number_runs_and_each_end_starts_the_next() {
    let mut cluster = grown(20);
    drain(&mut cluster, "3", MoveOrigin::Operator);
    check_counts(&cluster, 8, 12);
    cluster.catch_up("s", 0);
    check_counts(&cluster, 8, 11);
    cluster.done(Command::SetBalancing(SetBalancing { moves_per_server: NonZero::new(10), ..SetBalancing::default() }));
    check_counts(&cluster, 10, 9);
    cluster.done(delete("s"));
    check_counts(&cluster, 0, 0);
}

#[test]
fn the_old_replica_stays_however_a_move_ends() {
    let endings: [fn(&mut Cluster); 4] = [
        |cluster| drop(cluster.done(Command::CancelMoves(MoveSelection::All))),
        |cluster| cluster.drain("4"),
        |cluster| remove(cluster, "4"),
        |cluster| cluster.set_disk("4", Disk { is_full: true, ..Disk::default() }),
    ];
    for end in endings {
        let mut cluster = grown(1);
        assign(&mut cluster, "1 2 4");
        cluster.check("s", "1: 1 2 4 3 / 1 2 3");
        end(&mut cluster);
        cluster.check("s", "1: 1 2 3 / 1 2 3");
        check_counts(&cluster, 0, 0);
    }
}

#[test]
fn cancelling_keeps_a_whole_new_replica_in_the_place_of_a_broken_old_one() {
    let mut cluster = grown(1);
    cluster.join("-");
    assign(&mut cluster, "1 4 5");
    cluster.done(Command::ChangeInSync(cluster.in_sync("s", 0, &["1", "2", "4"])));
    cluster.done(Command::CancelMoves(MoveSelection::All));
    cluster.check("s", "1: 1 2 4 / 1 2 4");
}

#[test]
fn a_whole_replica_that_was_leaving_before_a_move_stays_if_the_move_loses_its_new_server() {
    let mut cluster = grown(1);
    cluster.state.feature_level = NETWORK_LEVEL;
    assign(&mut cluster, "1 2 4");
    for one in cluster.state.placement.moves.take(|_| true) {
        cluster.state.placement.moves.insert(Move { from: ["1", "2"].map(broker).into(), ..one });
    }
    remove(&mut cluster, "4");
    cluster.check("s", "1: 1 2 3 / 1 2 3");
}

#[test]
fn ending_a_drain_cancels_its_moves() {
    let mut cluster = grown(20);
    drain(&mut cluster, "3", MoveOrigin::Operator);
    cluster.done(Command::DrainBroker(DrainBroker { id: broker("3"), drained: false }));
    check_counts(&cluster, 0, 0);
    assert_eq!(cluster.state.replica_count_on(&broker("4")), 0);
}

#[test]
fn the_replicas_of_a_removed_server_are_rebuilt_in_turn_and_in_its_rack() {
    let mut cluster = Cluster::in_racks("abc");
    cluster.create("s", 20, 3);
    cluster.join("abc");
    remove(&mut cluster, "3");
    check_counts(&cluster, 8, 12);
    cluster.carry_out(Vec::new());
    assert_eq!(cluster.state.replica_count_on(&broker("6")), 20);
}

#[test]
fn a_removal_does_not_lower_the_copies_that_an_acknowledgement_needs() {
    let mut cluster = Cluster::in_racks("--");
    cluster.create("s", 20, 2);
    let before = cluster.partition("s", 19).minimum_in_sync(None);
    cluster.join("-");
    remove(&mut cluster, "2");
    assert_eq!(cluster.partition("s", 19).minimum_in_sync(None), before);
}

#[test]
fn more_replicas_are_queued_and_the_old_number_takes_them_back() {
    let mut cluster = grown(20);
    cluster.done(Command::SetReplicaCount(SetReplicaCount { name: name("s"), count: 4 }));
    cluster.done(Command::CancelMoves(MoveSelection::All));
    check_counts(&cluster, 8, 12);
    cluster.done(Command::SetReplicaCount(SetReplicaCount { name: name("s"), count: 3 }));
    check_counts(&cluster, 0, 0);
    assert_eq!(cluster.state.replica_count_on(&broker("4")), 0);
}

#[test]
fn automatic_moves_wait_during_maintenance_and_are_dropped_by_the_switch() {
    let mut cluster = grown(20);
    drain(&mut cluster, "3", MoveOrigin::Balancer);
    cluster.done(Command::SetMaintenance(SetMaintenance { id: broker("2"), is_on: true }));
    cluster.catch_up("s", 0);
    check_counts(&cluster, 7, 12);
    cluster.done(Command::SetBalancing(SetBalancing { is_on: Some(false), ..SetBalancing::default() }));
    check_counts(&cluster, 7, 0);
}

#[test]
fn balancing_holds_in_an_upgraded_cluster_and_when_more_than_a_third_is_away() {
    assert_eq!(Cluster::of(3).state.balancing_hold(), Some(BalancingHold::Off));
    let mut cluster = Cluster::in_racks("-------");
    cluster.create("s", 7, 3);
    cluster.fence("1");
    cluster.fence("2");
    assert_eq!(cluster.state.balancing_hold(), None);
    cluster.fence("3");
    assert_eq!(cluster.state.balancing_hold(), Some(BalancingHold::ManyAway { away: 3, of: 7 }));
}

#[test]
fn a_server_that_returns_keeps_the_replicas_whose_moves_have_not_started() {
    let mut cluster = grown(20);
    cluster.fence("3");
    let options = PlanOptions { goal: Goal::Healing, dead: [broker("3")].into(), ..PlanOptions::default() };
    queue(&mut cluster, &options, MoveOrigin::Balancer);
    cluster.unfence("3");
    check_counts(&cluster, 8, 0);
}

#[test]
fn a_stale_plan_changes_nothing() {
    let mut cluster = grown(1);
    cluster.drain("3");
    let moves = plan(&cluster.state, &PlanOptions::default());
    assign(&mut cluster, "1 4 3");
    assert_eq!(cluster.done(Command::QueueMoves(moves)), []);
}

#[test]
fn one_entry_changes_many_partitions_and_leaves_stale_changes_out() {
    let mut cluster = grown(3);
    let changes = [2, 0, 2].map(|number| PartitionChange::InSync(cluster.in_sync("s", number, &["1", "3"])));
    let events = cluster.done(Command::ChangePartitions(changes.to_vec()));
    let [ClusterEvent::PartitionsReassigned(changed)] = &events[..] else { panic!("{events:?}") };
    assert_eq!(Vec::from_iter(changed.partitions.iter().map(|(number, _)| number.get())), [0, 2]);
}

#[test]
fn a_large_plan_is_split_into_entries_that_fit() {
    let mut cluster = Cluster::in_racks("-");
    cluster.create(&"s".repeat(200), 2000, 1);
    cluster.join("-");
    let moves = plan(&cluster.state, &PlanOptions::default());
    let mut decoded = Vec::new();
    for bytes in Command::queueing(moves.clone()).into_iter().map(Command::encode) {
        assert!(bytes.len() <= 64 * 1024);
        let Ok(Command::QueueMoves(some)) = Command::decode(&bytes) else { panic!("another command") };
        decoded.extend(some);
    }
    assert_eq!(decoded, moves);
}

#[test]
fn a_rebalance_waits_for_a_restarting_server_but_not_for_a_dead_one() {
    let mut cluster = grown(8);
    let moves = plan(&cluster.state, &PlanOptions::default());
    cluster.fence("3");
    cluster.done(Command::QueueMoves(moves));
    check_counts(&cluster, 0, 6);
    let options = PlanOptions { goal: Goal::Healing, dead: [broker("3")].into(), ..PlanOptions::default() };
    cluster.carry_out(plan(&cluster.state, &options));
    check_counts(&cluster, 0, 0);
    assert_eq!(cluster.state.replica_count_on(&broker("3")), 0);
}

#[test]
fn an_entry_that_gives_up_a_copy_and_starts_a_move_reports_both_states() {
    let mut cluster = grown(1);
    cluster.done(Command::ChangeInSync(cluster.in_sync("s", 0, &["1"])));
    cluster.done(Command::QueueMoves(vec![Move {
        partition: cluster.in_sync("s", 0, &[]).partition,
        from: ["1", "2", "3"].map(broker).into(),
        to: ["1", "4", "3"].map(broker).into(),
        reason: MoveReason::DiskSpace,
        origin: MoveOrigin::Operator,
        stage: MoveStage::Queued,
    }]));
    cluster.set_disk("2", Disk { is_full: true, ..Disk::default() });
    cluster.check("s", "1: 1 2 3 / 1 + 2 3");
    check_counts(&cluster, 0, 1);

    let events = cluster.done(Command::ChangeInSync(cluster.in_sync("s", 0, &["1", "3"])));
    cluster.check("s", "1: 1 4 3 / 1 3");
    let [ClusterEvent::PartitionsReassigned(reassigned)] = &events[..] else { panic!("{events:?}") };
    let [(_, before_move)] = &reassigned.superseded[..] else { panic!("{reassigned:?}") };
    assert_eq!(*before_move.replicas, ["1", "2", "3"].map(broker));
    assert_eq!(*before_move.isr, ["1", "3"].map(broker));
    assert!(before_move.eligible.is_empty());
    let [(_, last)] = &reassigned.partitions[..] else { panic!("{reassigned:?}") };
    assert_eq!(last, cluster.partition("s", 0));
}
