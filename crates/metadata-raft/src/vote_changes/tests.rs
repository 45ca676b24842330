//! Votes follow the servers.

use super::*;
use crate::apply::MembershipChange;
use crate::apply::testing::Cluster;
use crate::planner::Breaches;

const DEFAULT: VoterSettings = VoterSettings { wanted: None, max: None };
const THREE: VoterSettings = VoterSettings { wanted: None, max: Some(3) };

/// Takes one step in each second, and returns the voters. Checks that a live majority remains after each step.
fn voters_after(seconds: u64, cluster: &mut Cluster, settings: VoterSettings) -> String {
    let voters = |state: &ClusterState| Vec::from_iter(state.nodes.iter().filter(|(_, it)| it.voter).map(|(id, _)| id));
    let live_voters = |state: &ClusterState| {
        Vec::from_iter(
            voters(state).into_iter().filter(|id| state.brokers.is_serving(&state.nodes.get(*id).unwrap().broker)),
        )
    };
    let state = &mut cluster.state;
    let mut changes = VoteChanges::default();
    let mut own = live_voters(state)[0];
    for now in (0..seconds).map(Duration::from_secs) {
        let answers = |id| state.brokers.is_serving(&state.nodes.get(id).unwrap().broker);
        match changes.next(now, state, settings, own, answers) {
            Some(VoteChange::Promote(id)) => drop(state.change_membership(MembershipChange::Promote(id))),
            Some(VoteChange::Demote(id)) => drop(state.change_membership(MembershipChange::Demote(id))),
            Some(VoteChange::Resign) => own = live_voters(state).into_iter().find(|id| *id != own).unwrap(),
            None => {}
        }
        assert!(live_voters(state).len() * 2 > voters(state).len() && voters(state).contains(&own));
    }
    voters(state).iter().map(|id| id.get().to_string()).collect()
}

fn settled(cluster: &mut Cluster, settings: VoterSettings) -> String {
    voters_after(60, cluster, settings)
}

#[test]
fn a_new_cluster_has_five_voters_and_an_upgraded_one_keeps_all() {
    let mut cluster = Cluster::in_racks("-------");
    assert_eq!(settled(&mut cluster, DEFAULT), "12345");
    cluster.state.placement.has_few_voters = false;
    assert_eq!(settled(&mut cluster, DEFAULT), "1234567");
    assert_eq!(settled(&mut cluster, VoterSettings { wanted: Some(3), max: Some(5) }), "123");
}

#[test]
fn votes_move_to_new_racks() {
    let mut cluster = Cluster::in_racks("aaa");
    assert_eq!(settled(&mut cluster, DEFAULT), "123");
    cluster.join("bc");
    assert_eq!(Breaches::of(&cluster.state, 85).voting_rack.as_deref(), Some("a"));
    assert_eq!(settled(&mut cluster, DEFAULT), "145");
    assert_eq!(Breaches::of(&cluster.state, 85).voting_rack, None);
    cluster.join("b");
    assert_eq!(settled(&mut cluster, DEFAULT), "12456");
}

#[test]
fn a_dead_voter_is_replaced_only_by_a_live_server_and_not_during_a_restart() {
    let mut cluster = Cluster::in_racks("-----");
    assert_eq!(settled(&mut cluster, THREE), "123");
    cluster.fence("3");
    cluster.fence("4");
    assert_eq!(voters_after(9, &mut cluster, THREE), "123");
    assert_eq!(settled(&mut cluster, THREE), "125");
    cluster.fence("5");
    assert_eq!(settled(&mut cluster, THREE), "125");
}

#[test]
fn the_majority_never_depends_on_the_successor_of_a_dead_voter() {
    for seconds in 10..16 {
        let mut cluster = Cluster::in_racks("abcc");
        assert_eq!(settled(&mut cluster, THREE), "123");
        cluster.fence("3");
        let voters = voters_after(seconds, &mut cluster, THREE);
        assert!(["123", "12", "124"].contains(&voters.as_str()), "{voters}");
        assert_eq!(settled(&mut cluster, THREE), "124");
    }
}

#[test]
fn a_dead_voter_keeps_its_vote_while_another_one_is_silent() {
    let mut cluster = Cluster::in_racks("abcc");
    assert_eq!(settled(&mut cluster, THREE), "123");
    cluster.fence("3");
    let mut changes = VoteChanges::default();
    for now in [Duration::ZERO, ABSENCE_MAX] {
        assert_eq!(changes.next(now, &cluster.state, THREE, RaftId::FOUNDER, |id| id.get() == 4), None);
    }
}

#[test]
fn drained_founders_give_up_their_votes() {
    let mut cluster = Cluster::in_racks("abcabc");
    settled(&mut cluster, DEFAULT);
    ["1", "2", "3"].into_iter().for_each(|id| cluster.drain(id));
    assert_eq!(settled(&mut cluster, DEFAULT), "456");
    cluster.drain("4");
    assert_eq!(settled(&mut cluster, DEFAULT), "456", "two voters could lose no server");
    assert!(cluster.state.has_majority_without_drained(DEFAULT));
    cluster.fence("5");
    assert!(!cluster.state.has_majority_without_drained(DEFAULT));
}

#[test]
fn no_vote_is_taken_away_below_the_feature_level() {
    let mut cluster = Cluster::of(4);
    assert_eq!(settled(&mut cluster, THREE), "123");
    cluster.fence("3");
    assert_eq!(settled(&mut cluster, THREE), "123");
}

#[test]
fn two_of_three_servers_cannot_be_drained() {
    let mut cluster = Cluster::in_racks("---");
    settled(&mut cluster, DEFAULT);
    ["1", "2"].into_iter().for_each(|id| cluster.drain(id));
    assert!(!cluster.state.has_majority_without_drained(DEFAULT));
}
