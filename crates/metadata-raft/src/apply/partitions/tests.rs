use liftbridge_types::{LeaderEpoch, Offset, PartitionId, SettingOverrides, StreamId, StreamName};

use crate::apply::testing::Cluster;
use crate::cluster_event::ClusterEvent;
use crate::cluster_state::ClusterState;
use crate::codec::{decode_snapshot, encode_snapshot};
use crate::command::{
    AlterStream, ChangeInSync, Command, ElectUnclean, GiveWay, MoveLeader, RemoveBroker, ReplicaCount, ReportLoss,
    SetReplicaCount,
};
use crate::log_index::LogIndex;
use crate::rejection::Rejection;
use crate::test_commands::*;

fn change(command: ChangeInSync) -> Command {
    Command::ChangeInSync(command)
}

/// Three servers. `s` has a replica on each of them, 1 leads, and 3 is out of sync.
fn behind() -> Cluster {
    let mut cluster = Cluster::of(3);
    cluster.create("s", 1, 3);
    cluster.done(change(cluster.in_sync("s", 0, &["1", "2"])));
    cluster.check("s", "1: 1 2 3 / 1 2");
    cluster
}

#[test]
fn a_leader_changes_who_is_in_sync() {
    let mut cluster = behind();
    let leader_epoch = cluster.partition("s", 0).leader_epoch;
    let events = cluster.done(change(cluster.in_sync("s", 0, &["3", "1", "2"])));
    cluster.check("s", "1: 1 2 3 / 1 2 3");
    let partition = cluster.partition("s", 0).clone();
    assert_eq!((partition.leader_epoch, partition.epoch.get()), (leader_epoch, cluster.index));
    let [ClusterEvent::PartitionsReassigned(reassigned)] = &events[..] else { panic!("{events:?}") };
    assert_eq!(reassigned.partitions, [(PartitionId::default(), partition)]);
}

#[test]
fn a_change_that_follows_something_older_is_stale() {
    let mut cluster = behind();
    let older = cluster.in_sync("s", 0, &["1", "2", "3"]);
    cluster.done(change(older.clone()));
    assert_eq!(cluster.apply(change(older)), Err(Rejection::Stale));
    let mut of_another_leader = cluster.in_sync("s", 0, &["1"]);
    of_another_leader.leader_epoch = LeaderEpoch::new(1);
    assert_eq!(cluster.apply(change(of_another_leader)), Err(Rejection::Stale));
    let mut of_another_life = cluster.in_sync("s", 0, &["1"]);
    of_another_life.partition.stream_id = StreamId::new(1);
    assert_eq!(cluster.apply(change(of_another_life)), Err(Rejection::StreamNotFound));
}

#[test]
fn only_replicas_that_are_heard_of_in_their_present_life_can_be_in_sync_and_the_leader_must_be() {
    let mut cluster = behind();
    let refused = |id: &str| Err(Rejection::NotEligible { id: broker(id) });
    assert_eq!(cluster.apply(change(cluster.in_sync("s", 0, &["2"]))), refused("1"));
    let former = cluster.in_sync("s", 0, &["1", "2", "3"]);
    cluster.done(start(3));
    assert_eq!(cluster.apply(change(former)), refused("3"));
    assert_eq!(cluster.apply(change(cluster.in_sync("s", 0, &["1", "2", "3"]))), refused("3"));
    cluster.unfence("3");
    cluster.done(change(cluster.in_sync("s", 0, &["1", "2", "3"])));
    cluster.create("t", 1, 1);
    let stranger = cluster.in_sync("t", 0, &["1", "2", "3"]);
    assert!(matches!(cluster.apply(change(stranger)), Err(Rejection::NotEligible { .. })));
}

#[test]
fn the_check_of_a_change_refuses_a_fenced_or_earlier_life() {
    let mut cluster = behind();
    let check = |cluster: &Cluster, asked| cluster.state.check_change(&crate::PartitionChange::InSync(asked));
    let all = |cluster: &Cluster| cluster.in_sync("s", 0, &["1", "2", "3"]);
    let refused = Err(Rejection::NotEligible { id: broker("3") });
    let earlier = all(&cluster).in_sync;
    cluster.done(start(3));
    assert_eq!(check(&cluster, all(&cluster)), refused, "it is fenced");
    cluster.unfence("3");
    assert_eq!(check(&cluster, ChangeInSync { in_sync: earlier, ..all(&cluster) }), refused, "a later life has begun");
    assert_eq!(check(&cluster, all(&cluster)), Ok(()));
}

#[test]
fn no_replica_can_be_put_in_sync_while_the_partition_has_no_leader() {
    let mut cluster = Cluster::of(2);
    cluster.create_committing_alone("s", 2);
    cluster.fence("2");
    cluster.fence("1");
    cluster.unfence("2");
    assert_eq!(cluster.apply(change(cluster.in_sync("s", 0, &["2"]))), Err(Rejection::Stale));
}

#[test]
fn a_leadership_moves_only_to_another_in_sync_replica() {
    let mut cluster = behind();
    let to = |cluster: &Cluster, id: &str| {
        let (partition, epoch) = (cluster.in_sync("s", 0, &[]).partition, cluster.partition("s", 0).epoch);
        Command::MoveLeader(MoveLeader { partition, epoch, to: broker(id), leaves: false })
    };
    assert_eq!(cluster.apply(to(&cluster, "3")), Err(Rejection::NotEligible { id: broker("3") }));
    assert_eq!(cluster.apply(to(&cluster, "1")), Err(Rejection::Stale));
    let older = to(&cluster, "1");
    cluster.done(to(&cluster, "2"));
    cluster.check("s", "2: 1 2 3 / 1 2");
    assert_eq!(cluster.partition("s", 0).leader_epoch.get(), cluster.index);
    assert_eq!(cluster.apply(older), Err(Rejection::Stale));
}

#[test]
fn a_leader_that_leaves_is_in_sync_no_longer() {
    let mut cluster = Cluster::of(3);
    cluster.create("s", 1, 3);
    let (partition, epoch) = (cluster.in_sync("s", 0, &[]).partition, cluster.partition("s", 0).epoch);
    cluster.done(Command::MoveLeader(MoveLeader { partition, epoch, to: broker("2"), leaves: true }));
    cluster.check("s", "2: 1 2 3 / 2 3");
}

#[test]
fn a_leadership_moves_to_an_eligible_replica_which_is_in_sync_from_then_on() {
    let mut cluster = behind();
    cluster.done(change(cluster.in_sync("s", 0, &["1"])));
    cluster.check("s", "1: 1 2 3 / 1 + 2");
    let (partition, epoch) = (cluster.in_sync("s", 0, &[]).partition, cluster.partition("s", 0).epoch);
    let to_2 =
        |leaves| Command::MoveLeader(MoveLeader { partition: partition.clone(), epoch, to: broker("2"), leaves });
    let before = cluster.state.clone();
    cluster.done(to_2(false));
    cluster.check("s", "2: 1 2 3 / 1 2");
    cluster.state = before;
    cluster.done(to_2(true));
    cluster.check("s", "2: 1 2 3 / 2 + 1");
}

#[test]
fn a_leader_gives_way_to_any_replica_that_has_more_in_the_life_it_was_heard_in() {
    let mut cluster = behind();
    cluster.done(change(cluster.in_sync("s", 0, &["1"])));
    let (partition, epoch) = (cluster.in_sync("s", 0, &[]).partition, cluster.partition("s", 0).epoch);
    let to = |to| Command::GiveWay(GiveWay { partition: partition.clone(), epoch, to });
    let heard = cluster.life("3");
    cluster.fence("3");
    assert_eq!(cluster.apply(to(heard.clone())), Err(Rejection::NotEligible { id: broker("3") }));
    cluster.unfence("3");
    assert_eq!(cluster.apply(to(life("3", 0))), Err(Rejection::NotEligible { id: broker("3") }));
    assert_eq!(cluster.apply(to(cluster.life("1"))), Err(Rejection::Stale));
    cluster.done(to(heard.clone()));
    cluster.check("s", "3: 1 2 3 / 3 + 1 2");
    assert_eq!(cluster.apply(to(heard)), Err(Rejection::Stale));
}

fn report_loss(cluster: &mut Cluster) {
    let partition = cluster.in_sync("s", 0, &[]).partition;
    let epoch = cluster.partition("s", 0).epoch;
    cluster.done(Command::ReportLoss(ReportLoss { partition, epoch, offsets: Offset::new(4)..Offset::new(8) }));
}

/// Server 1 has reported a loss. Server 2 has everything and is away, and so is server 3, which is behind.
fn waiting() -> Cluster {
    let mut cluster = Cluster::of(3);
    cluster.state.feature_level = crate::FEATURE_LEVEL;
    cluster.create("s", 1, 3);
    cluster.fence("3");
    cluster.fence("2");
    cluster.check("s", "1: 1 2 3 / 1 + 2");
    report_loss(&mut cluster);
    cluster
}

#[test]
fn a_partition_whose_leader_has_lost_records_waits_for_a_complete_replica() {
    let mut cluster = waiting();
    assert_eq!(cluster.partition("s", 0).leader, None);
    let snapshot = encode_snapshot(LogIndex::new(1), 1, &[], &[], &cluster.state);
    assert_eq!(decode_snapshot(&snapshot).unwrap().state.streams(), cluster.state.streams());

    // Server 1 leads only to compare its log with that of server 3.
    cluster.unfence("3");
    cluster.check("s", "1: 1 2 3 / 1 + 2");
    report_loss(&mut cluster);
    assert_eq!(cluster.partition("s", 0).loss.as_ref().unwrap().offsets, Offset::new(4)..Offset::new(8));

    cluster.unfence("2");
    cluster.check("s", "2: 1 2 3 / 2");
    assert_eq!(cluster.partition("s", 0).loss, None);
}

#[test]
fn no_move_or_removal_drops_the_complete_replica_while_the_one_with_the_loss_compares() {
    let mut cluster = waiting();
    cluster.unfence("3");
    cluster.done(Command::SetReplicaCount(SetReplicaCount { name: name("s"), count: 1 }));
    assert!(cluster.partition("s", 0).replicas.contains(&broker("2")));
    let removal = cluster.apply(Command::RemoveBroker(RemoveBroker { id: broker("2"), forced: false }));
    assert_eq!(removal, Err(Rejection::LastInSync { id: broker("2"), partitions: 1 }));
}

#[test]
fn a_replica_that_may_have_the_lost_records_is_removed_only_by_force() {
    let mut cluster = Cluster::of(3);
    cluster.state.feature_level = crate::FEATURE_LEVEL;
    cluster.create_committing_alone("s", 2);
    cluster.fence("2");
    cluster.check("s", "1: 1 2 / 1");
    report_loss(&mut cluster);
    let remove = |forced| Command::RemoveBroker(RemoveBroker { id: broker("2"), forced });
    assert_eq!(cluster.apply(remove(false)), Err(Rejection::LastInSync { id: broker("2"), partitions: 1 }));
    cluster.done(remove(true));
    cluster.check("s", "1: 1 3 / 1");
    let partition = cluster.partition("s", 0);
    assert_eq!((partition.unclean_epoch, &partition.loss), (Some(partition.leader_epoch), &None));
}

#[test]
fn a_replica_with_a_loss_compares_again_after_its_restart() {
    let mut cluster = waiting();
    cluster.fence("1");
    cluster.done(start(1));
    cluster.unfence("1");
    cluster.check("s", "1: 1 2 3 / 1 + 2");
    assert!(cluster.partition("s", 0).loss.is_some());

    cluster.unfence("3");
    cluster.done(change(cluster.in_sync("s", 0, &["1", "3"])));
    assert_eq!(cluster.partition("s", 0).loss, None, "it has gone on");
}

#[test]
fn an_unclean_election_prefers_the_replica_that_knows_which_offsets_are_lost() {
    let mut cluster = waiting();
    cluster.unfence("3");
    report_loss(&mut cluster);
    let lost_end = cluster.partition("s", 0).lost_end();
    assert!(lost_end > Offset::ZERO);
    let partition = cluster.in_sync("s", 0, &[]).partition;
    cluster.done(Command::ElectUnclean(ElectUnclean { partition, to: None }));
    cluster.check("s", "1: 1 2 3 / 1");
    let partition = cluster.partition("s", 0);
    assert_eq!(partition.unclean_epoch, Some(partition.leader_epoch));
    assert_eq!(partition.given_up_end, lost_end, "no leader may give these offsets out again");
    cluster.done(change(cluster.in_sync("s", 0, &["1", "3"])));
    assert_eq!(cluster.partition("s", 0).given_up_end, Offset::ZERO, "two logs have the gap now");
}

#[test]
fn a_replica_that_cannot_read_what_it_had_is_not_eligible() {
    let mut cluster = behind();
    let damaged = |cluster: &Cluster, in_sync: &[&str]| {
        change(ChangeInSync { damaged: vec![broker("2")], ..cluster.in_sync("s", 0, in_sync) })
    };
    let before = cluster.state.clone();
    cluster.done(damaged(&cluster, &["1"]));
    cluster.check("s", "1: 1 2 3 / 1");
    cluster.state = before;
    cluster.done(change(cluster.in_sync("s", 0, &["1"])));
    cluster.check("s", "1: 1 2 3 / 1 + 2");
    cluster.done(damaged(&cluster, &["1"]));
    cluster.check("s", "1: 1 2 3 / 1");
}

#[test]
fn an_unclean_election_is_for_a_partition_without_a_leader() {
    let mut cluster = behind();
    let elect = |cluster: &Cluster, to: Option<&str>| {
        let partition = cluster.in_sync("s", 0, &[]).partition;
        Command::ElectUnclean(ElectUnclean { partition, to: to.map(broker) })
    };
    assert_eq!(cluster.apply(elect(&cluster, None)), Err(Rejection::HasLeader));
    cluster.fence("2");
    cluster.fence("1");
    cluster.check("s", "-: 1 2 3 / 1 + 2");
    assert_eq!(cluster.apply(elect(&cluster, Some("2"))), Err(Rejection::NoCandidate));
    cluster.done(elect(&cluster, None));
    cluster.check("s", "3: 1 2 3 / 3");
    cluster.unfence("1");
    cluster.check("s", "3: 1 2 3 / 3");
}

#[test]
fn a_stream_made_while_some_brokers_are_fenced_begins_with_the_others_in_sync() {
    let mut cluster = Cluster::of(3);
    cluster.fence("1");
    cluster.create("s", 1, 3);
    cluster.check("s", "2: 2 3 1 / 2 3");
    for id in ["2", "3"] {
        cluster.fence(id);
    }
    cluster.create("t", 1, 2);
    cluster.check("t", "-: 1 2 / 1 + 2");
}

#[test]
fn a_broker_fenced_when_a_stream_was_made_can_lead_it_if_nothing_can_have_been_committed() {
    let mut cluster = Cluster::of(3);
    cluster.fence("2");
    cluster.fence("3");
    cluster.create("s", 1, 3);
    cluster.check("s", "1: 1 2 3 / 1 + 2 3");
    // Records that only broker 1 had are lost, but no publisher was told that they were committed.
    cluster.done(start_empty(1));
    cluster.unfence("3");
    cluster.check("s", "3: 1 2 3 / 3 + 2");
}

#[test]
fn a_partition_begins_where_it_was_trimmed_to_and_never_earlier_again() {
    let mut state = ClusterState::founded("c".to_owned());
    for (index, command) in (1..).zip([register("a"), create("s", 2, ReplicaCount::Exactly(1))]) {
        state.apply(LogIndex::new(index), command).unwrap();
    }
    let mut trimmed = |index, start| {
        let events = state.apply(LogIndex::new(index), trim("s", 2, 1, start)).unwrap();
        let starts = state.streams().get("s").unwrap().partitions.iter().map(|partition| partition.trimmed_to.get());
        (events.len(), starts.collect::<Vec<_>>())
    };
    assert_eq!(trimmed(3, 5), (1, vec![0, 5]));
    assert_eq!(trimmed(4, 4), (0, vec![0, 5]), "trimmed records do not come back");
    assert_eq!(trimmed(5, 9), (1, vec![0, 9]));
    let other_life = state.apply(LogIndex::new(6), trim("s", 1, 1, 50));
    assert_eq!(other_life, Err(Rejection::StreamNotFound));
}

#[test]
fn the_trim_of_a_leader_holds_only_under_its_leadership() {
    let mut state = ClusterState::founded_at("c".to_owned(), crate::JETSTREAM_LEVEL);
    for (index, command) in (1..).zip([register("a"), create("s", 1, ReplicaCount::Exactly(1))]) {
        state.apply(LogIndex::new(index), command).unwrap();
    }
    let epoch = state.streams().get("s").unwrap().partitions[0].leader_epoch.get();
    assert_eq!(state.apply(LogIndex::new(3), trim_under(epoch - 1, trim("s", 2, 0, 9))), Err(Rejection::Stale));
    state.apply(LogIndex::new(4), trim_under(epoch, trim("s", 2, 0, 5))).unwrap();
    assert_eq!(state.streams().get("s").unwrap().partitions[0].trimmed_to.get(), 5);
}

#[test]
fn a_replica_is_no_longer_eligible_once_a_lower_minimum_lets_the_others_commit() {
    let mut cluster = Cluster::of(3);
    cluster.create("s", 1, 2);
    let (first, second) =
        (cluster.partition("s", 0).replicas[0].clone(), cluster.partition("s", 0).replicas[1].clone());
    cluster.fence(second.as_str());
    cluster.check("s", &format!("{first}: {first} {second} / {first} + {second}"));
    let changes = SettingOverrides { min_isr: Some(1), ..SettingOverrides::default() };
    let name = StreamName::new("s").unwrap();
    cluster.done(Command::AlterStream(AlterStream { name, changes, unset: Vec::new() }));
    cluster.check("s", &format!("{first}: {first} {second} / {first}"));
    cluster.fence(first.as_str());
    cluster.unfence(second.as_str());
    cluster.check("s", &format!("-: {first} {second} / {first}"));
}
