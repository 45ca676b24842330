use std::collections::BTreeSet;

use liftbridge_types::{ConsumerId, GroupId};

use super::*;
use crate::apply::testing::Cluster;
use crate::command::Command;
use crate::test_commands::*;

/// Checks the group, written as `coordinator at epoch: partitions of each member`, for example `2 at 7: a s0 s1 t0,
/// b`.
#[track_caller]
fn check(cluster: &Cluster, expected: &str) {
    let Some(group) = cluster.state.groups.get("g") else { return assert_eq!("no group", expected) };
    let coordinator = group.coordinator.as_ref().map_or("-", BrokerId::as_str);
    let members = group.members.keys().map(|id| {
        let read = group.assignment.of(id).flat_map(|(stream, partitions)| {
            partitions.into_iter().map(move |partition| format!(" {stream}{partition}"))
        });
        format!("{id}{}", read.collect::<String>())
    });
    let members: Vec<String> = members.collect();
    assert_eq!(format!("{coordinator} at {}: {}", group.epoch, members.join(", ")), expected);
}

/// Three servers, a stream `s` with two partitions, and a group with one member `a` that reads it. The last index is
/// 10.
fn cluster() -> Cluster {
    let mut cluster = Cluster::of(3);
    cluster.create("s", 2, 1);
    cluster.done(join("g", "a", &["s"]));
    check(&cluster, "1 at 10: a s0 s1");
    cluster
}

#[track_caller]
fn check_rejected(cluster: &mut Cluster, command: Command, expected: Rejection) {
    assert_eq!(cluster.apply(command), Err(expected));
}

#[test]
fn a_group_lives_from_its_first_member_to_its_last() {
    let mut cluster = cluster();
    let joined = cluster.done(join("g", "b", &["s"]));
    assert!(matches!(&joined[..], [ClusterEvent::GroupChanged(id)] if id.as_str() == "g"), "{joined:?}");
    check(&cluster, "1 at 11: a s0, b s1");
    cluster.done(leave("g", "a", None));
    check(&cluster, "1 at 12: b s0 s1");
    cluster.done(leave("g", "b", None));
    check(&cluster, "no group");
    cluster.done(join("g", "c", &["s"]));
    check(&cluster, "1 at 14: c s0 s1");
}

#[test]
fn added_partitions_are_given_to_members() {
    let mut cluster = cluster();
    cluster.done(join("g", "b", &["s"]));
    cluster.state.feature_level = crate::KAFKA_LEVEL;
    cluster.done(grow("s", 4));
    let members = &cluster.state.groups.get("g").unwrap();
    let counts = members.members.keys().flat_map(|id| members.assignment.of(id).map(|(_, it)| it.len()));
    assert_eq!(Vec::from_iter(counts), [2, 2]);
    check_rejected(&mut cluster, grow("s", 4), Rejection::NotMorePartitions { present: 4 });
    check_rejected(&mut cluster, grow("t", 4), Rejection::StreamNotFound);
}

#[test]
fn a_consumer_that_cannot_join_or_leave_hears_why() {
    let mut cluster = cluster();
    check_rejected(&mut cluster, join("g", "a", &["s"]), Rejection::AlreadyInGroup);
    check_rejected(&mut cluster, join("g", "b", &["s", "t"]), Rejection::StreamNotFound);
    check_rejected(&mut cluster, join("h", "b", &["t"]), Rejection::StreamNotFound);
    check_rejected(&mut cluster, leave("g", "b", None), Rejection::NotInGroup);
    check_rejected(&mut cluster, leave("h", "a", None), Rejection::GroupNotFound);
}

/// Clients do this when they restart, or when the answer to their first request was lost.
#[test]
fn a_consumer_that_replaces_a_member_reads_its_partitions_and_is_not_sent_away_by_it() {
    let mut cluster = cluster();
    cluster.done(join("g", "b", &["s"]));
    cluster.done(join("g", "c", &["s"]));
    check(&cluster, "1 at 12: a s0, b s1, c");
    let Command::JoinGroup(again) = join("g", "a", &["s"]) else { panic!("it is one") };
    cluster.done(Command::JoinGroup(JoinGroup { replaces: true, ..again }));
    check(&cluster, "1 at 13: a s0, b s1, c");
    let leave_since = |joined_at| {
        let Command::LeaveGroup(leave) = leave("g", "a", None) else { panic!("it is one") };
        Command::LeaveGroup(LeaveGroup { joined_at: Some(GroupEpoch::new(joined_at)), ..leave })
    };
    check_rejected(&mut cluster, leave_since(10), Rejection::NotInGroup);
    cluster.done(leave_since(13));
    check(&cluster, "1 at 15: b s1, c s0");
}

#[test]
fn a_group_has_an_end() {
    let mut cluster = cluster();
    let names: BTreeSet<StreamName> = (0..GROUP_SIZE_MAX - 3).map(|number| name(&number.to_string())).collect();
    let size = |cluster: &Cluster| cluster.state.groups.get("g").unwrap().size();
    let member = GroupMember { streams: names, joined_at: GroupEpoch::default(), timeout: None };
    let group = cluster.state.groups.get_mut(&GroupId::new("g").unwrap()).unwrap();
    group.members.insert(ConsumerId::new("b").unwrap(), member);
    assert_eq!(size(&cluster), GROUP_SIZE_MAX);
    let (size, limit) = (100_002, 100_000);
    check_rejected(&mut cluster, join("g", "c", &["s"]), Rejection::GroupTooLarge { size, limit });
}

#[test]
fn a_silent_member_is_put_out_only_if_it_has_not_rejoined_and_has_the_same_coordinator() {
    let mut cluster = cluster();
    cluster.done(join("g", "b", &["s"]));
    check_rejected(&mut cluster, leave("g", "b", Some(10)), Rejection::Stale);
    cluster.done(join("g", "c", &["s"]));
    cluster.done(leave("g", "b", Some(11)));
    check(&cluster, "1 at 14: a s0, c s1");
    cluster.fence("1");
    check_rejected(&mut cluster, leave("g", "a", Some(14)), Rejection::Stale);
    cluster.done(leave("g", "a", Some(15)));
    check(&cluster, "2 at 17: c s0 s1");
}

#[test]
fn a_member_that_was_put_out_is_remembered_until_it_joins_again_or_leaves() {
    let mut cluster = cluster();
    let is_remembered = |cluster: &Cluster, consumer: &str| {
        let (group, consumer) = (GroupId::new("g").unwrap(), ConsumerId::new(consumer).unwrap());
        cluster.state.groups.put_out(&group, &consumer).is_some()
    };
    cluster.done(leave("g", "a", Some(10)));
    check(&cluster, "no group");
    assert!(is_remembered(&cluster, "a"));
    cluster.done(delete("s"));
    check_rejected(&mut cluster, join("g", "b", &["s"]), Rejection::StreamNotFound);
    cluster.done(join("g", "a", &["s"]));
    assert!(!is_remembered(&cluster, "a"));
    cluster.create("s", 1, 1);
    check(&cluster, "1 at 15: a s0");
    cluster.done(leave("g", "a", Some(15)));
    cluster.done(leave("g", "a", None));
    assert!(!is_remembered(&cluster, "a"));
    check_rejected(&mut cluster, leave("g", "a", None), Rejection::GroupNotFound);
}

#[test]
fn of_too_many_members_that_were_put_out_the_first_are_forgotten() {
    let mut groups = crate::state::Groups::default();
    let streams: BTreeSet<StreamName> = (0..4_999).map(|number| name(&number.to_string())).collect();
    let remembered = |groups: &crate::state::Groups| -> String {
        groups.all_put_out().map(|join| join.consumer.to_string()).collect()
    };
    for (consumer, expected) in [("a", "a"), ("b", "ab"), ("c", "bc")] {
        let (group, consumer) = (GroupId::new("g").unwrap(), ConsumerId::new(consumer).unwrap());
        groups.remember_put_out(JoinGroup {
            group,
            consumer,
            streams: streams.clone(),
            timeout: None,
            replaces: false,
        });
        assert_eq!(remembered(&groups), expected);
    }
}

#[test]
fn streams_that_come_and_go_are_shared_by_the_members_that_read_them() {
    let mut cluster = cluster();
    cluster.done(join("g", "b", &["s"]));
    let created = cluster.done(create("t", 2, crate::ReplicaCount::Exactly(1)));
    assert_eq!(created.len(), 1, "no member reads it: {created:?}");
    let deleted = cluster.done(delete("s"));
    assert!(matches!(&deleted[..], [ClusterEvent::StreamDeleted(_), ClusterEvent::GroupChanged(_)]), "{deleted:?}");
    check(&cluster, "1 at 13: a, b");
    cluster.create("s", 3, 1);
    check(&cluster, "1 at 14: a s0 s2, b s1");
}

#[test]
fn groups_go_to_the_broker_that_coordinates_the_fewest() {
    let mut cluster = cluster();
    for group in ["h", "i", "j"] {
        cluster.done(join(group, "a", &["s"]));
    }
    let coordinators = |cluster: &Cluster| -> Vec<String> {
        cluster.state.groups.iter().map(|group| group.coordinator.as_ref().unwrap().to_string()).collect()
    };
    assert_eq!(coordinators(&cluster), ["1", "2", "3", "1"]);
    let fenced = cluster.fence("1");
    assert_eq!(fenced.iter().filter(|event| matches!(event, ClusterEvent::GroupChanged(_))).count(), 2);
    assert_eq!(coordinators(&cluster), ["2", "2", "3", "3"]);
    cluster.unfence("1");
    assert_eq!(coordinators(&cluster), ["2", "2", "3", "3"], "the coordinator of a group keeps it");
}

#[test]
fn a_group_waits_for_a_coordinator_while_all_brokers_are_fenced() {
    let mut cluster = cluster();
    for id in ["1", "2", "3"] {
        cluster.fence(id);
    }
    check(&cluster, "- at 13: a s0 s1");
    cluster.unfence("2");
    check(&cluster, "2 at 14: a s0 s1");
    cluster.done(start(2));
    check(&cluster, "- at 15: a s0 s1");
}

#[test]
fn a_coordinator_that_most_members_do_not_reach_is_replaced() {
    let mut cluster = cluster();
    cluster.done(join("g", "b", &["s"]));
    cluster.done(join("g", "c", &["s"]));
    check(&cluster, "1 at 12: a s0, b s1, c");
    let other = |epoch| Rejection::OtherCoordinator { coordinator: Some(broker("1")), epoch: GroupEpoch::new(epoch) };
    check_rejected(&mut cluster, report("g", "a", "2", 12, 0), other(12));
    check_rejected(&mut cluster, report("g", "a", "1", 11, 0), other(12));
    check_rejected(&mut cluster, report("g", "d", "1", 12, 0), Rejection::NotInGroup);
    check_rejected(&mut cluster, report("h", "a", "1", 12, 0), Rejection::GroupNotFound);
    cluster.done(report("g", "a", "1", 12, 0));
    cluster.done(report("g", "a", "1", 12, 1));
    cluster.done(report("g", "b", "1", 12, 6_000_000));
    check(&cluster, "1 at 12: a s0, b s1, c");
    cluster.done(report("g", "c", "1", 12, 11_000_000));
    check(&cluster, "2 at 20: a s0, b s1, c");
    assert_eq!(cluster.state.groups.get("g").unwrap().reports, CoordinatorReports::default());
}

#[test]
fn the_only_broker_stays_coordinator_whatever_is_said_of_it() {
    let mut cluster = Cluster::of(1);
    cluster.create("s", 1, 1);
    cluster.done(join("g", "a", &["s"]));
    check_rejected(&mut cluster, report("g", "a", "1", 4, 0), Rejection::NoCoordinator);
    cluster.done(start(1));
    check(&cluster, "1 at 4: a s0");
}
