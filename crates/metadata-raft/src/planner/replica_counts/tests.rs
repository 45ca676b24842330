//! Where new partitions are placed.

use super::*;
use crate::state::Broker;
use crate::test_brokers::{all, broker};

/// Checks placements, written as the ids of the replicas with the leader first.
#[track_caller]
fn check(brokers: Vec<(BrokerId, Broker)>, replica_count: usize, partitions: u32, expected: &[&str]) {
    let placed = place(&all(brokers), replica_count, partitions);
    let written: Vec<String> =
        placed.iter().map(|p| p.replicas.iter().map(BrokerId::as_str).collect::<Vec<_>>().join(" ")).collect();
    assert_eq!(written, expected);
}

#[test]
fn least_hosted_brokers_are_chosen_and_the_least_leading_of_them_leads() {
    check(vec![broker("a", None, 0, 0)], 1, 2, &["a", "a"]);
    check(vec![broker("a", None, 5, 0), broker("b", None, 1, 9), broker("c", None, 2, 3)], 2, 1, &["c b"]);
    check(vec![broker("a", None, 1, 1), broker("b", None, 1, 1)], 2, 1, &["a b"]);
}

#[test]
fn partitions_of_one_stream_spread_over_the_brokers() {
    let three = || vec![broker("c", None, 0, 0), broker("a", None, 0, 0), broker("b", None, 0, 0)];
    check(three(), 1, 4, &["a", "b", "c", "a"]);
    check(three(), 2, 3, &["a b", "c a", "b c"]);
    check(three(), 3, 3, &["a b c", "b c a", "c a b"]);
}

#[test]
fn a_stream_spreads_though_one_broker_keeps_less_than_the_others() {
    let uneven = vec![broker("a", None, 90, 30), broker("b", None, 0, 0), broker("c", None, 90, 60)];
    check(uneven, 1, 3, &["b", "a", "c"]);
}

#[test]
fn replicas_are_on_different_racks_where_there_are_enough() {
    let racks = || {
        let east = Some("east");
        let west = Some("west");
        vec![broker("a", east, 0, 0), broker("b", east, 0, 0), broker("c", west, 9, 9), broker("d", west, 8, 8)]
    };
    check(racks(), 2, 2, &["a d", "b c"]);
    check(racks(), 3, 1, &["a b d"]);
}

#[test]
fn fenced_brokers_are_taken_last_and_lead_their_share_once_they_are_back() {
    check(vec![broker("A", None, 0, 0), broker("b", None, 9, 9)], 1, 1, &["b"]);
    check(vec![broker("A", None, 0, 0), broker("b", None, 9, 9)], 2, 3, &["b A", "A b", "b A"]);
}

#[test]
fn more_replicas_than_brokers_cannot_be_placed() {
    check(vec![broker("a", None, 0, 0)], 2, 1, &[]);
    check(vec![broker("a", None, 0, 0)], 0, 1, &[]);
    check(vec![], 1, 1, &[]);
}
