//! The goals of the planner, in examples and in random clusters.

use proptest::prelude::*;

use super::*;
use crate::apply::testing::Cluster;
use crate::command::{Command, PreferLeader};
use crate::state::{Disk, DiskSpace, MoveReason, Partition};
use crate::test_commands::broker;

const GIB: u64 = 1 << 30;

/// Carries a plan out, and checks that a second one is empty, both meanwhile and afterwards.
#[track_caller]
fn reach(cluster: &mut Cluster, options: &PlanOptions) -> Vec<Move> {
    let moves = plan(&cluster.state, options);
    cluster.done(Command::QueueMoves(moves.clone()));
    assert_eq!(plan(&cluster.state, options), [], "while the moves run");
    cluster.carry_out(Vec::new());
    // The servers report their disks anew.
    for one in moves
        .iter()
        .filter(|one| cluster.state.placement.moves.get(one.partition.stream_id, one.partition.partition).is_none())
    {
        let bytes = options.sizes.get(one.partition.stream_id, one.partition.partition).unwrap_or_default();
        for id in one.arriving().chain(one.departing()) {
            if let Some(space) = &mut cluster.state.brokers.get_mut(id).unwrap().disk.space {
                space.used_bytes =
                    if one.to.contains(id) { space.used_bytes + bytes } else { space.used_bytes - bytes };
            }
        }
    }
    assert_eq!(plan(&cluster.state, options), [], "afterwards");
    moves
}

fn copies(moves: &[Move]) -> usize {
    moves.iter().flat_map(Move::arriving).count()
}

fn hosted(cluster: &Cluster) -> Vec<usize> {
    cluster.state.brokers.iter().map(|(id, _)| cluster.state.replica_count_on(id)).collect()
}

fn preferred(cluster: &Cluster) -> Vec<usize> {
    let count = |id| cluster.state.partitions_on(id).filter(|(_, _, it)| it.replicas[0] == *id).count();
    cluster.state.brokers.iter().map(|(id, _)| count(id)).collect()
}

fn bytes_on(cluster: &Cluster, id: &BrokerId, options: &PlanOptions) -> u64 {
    cluster.state.partitions_on(id).filter_map(|(stream, number, _)| options.sizes.get(stream.id, number)).sum()
}

fn sized(cluster: &Cluster, mut bytes: impl FnMut(&Partition) -> u64) -> PlanOptions {
    let mut options = PlanOptions::default();
    for stream in cluster.state.streams.iter() {
        stream.numbered_partitions().for_each(|(number, it)| options.sizes.insert(stream.id, number, bytes(it)));
    }
    options
}

fn disk(used_bytes: u64, capacity_bytes: u64) -> Disk {
    Disk { space: Some(DiskSpace { capacity_bytes, used_bytes }), ..Disk::default() }
}

#[test]
fn one_plan_spreads_three_servers_over_nine_with_the_fewest_copies() {
    let mut cluster = Cluster::in_racks("abc");
    cluster.create("s", 36, 3);
    cluster.join("abcabc");
    assert_eq!(copies(&reach(&mut cluster, &PlanOptions::default())), 72);
    assert_eq!(hosted(&cluster), [12; 9]);
    assert_eq!(preferred(&cluster), [4; 9]);
}

#[test]
fn leaderships_are_even_over_many_small_streams() {
    let mut cluster = Cluster::in_racks("abc");
    (0..60).for_each(|number| cluster.create(&format!("s{number}"), 1, 3));
    cluster.join("abc");
    assert_eq!(copies(&reach(&mut cluster, &PlanOptions::default())), 90);
    assert_eq!(preferred(&cluster), [10; 6]);
}

#[test]
fn a_drain_stays_in_the_rack_and_moves_nothing_else() {
    let mut cluster = Cluster::in_racks("abcabc");
    cluster.create("s", 12, 3);
    cluster.drain("1");
    reach(&mut cluster, &PlanOptions { goal: Goal::Drain(broker("1")), ..PlanOptions::default() });
    assert_eq!(hosted(&cluster), [0, 6, 6, 12, 6, 6]);
}

#[test]
fn a_shared_rack_is_a_breach_once_there_is_another_rack() {
    let mut cluster = Cluster::in_racks("aaa");
    cluster.create("s", 3, 3);
    assert_eq!(Breaches::of(&cluster.state, 85).crowded_count, 0);
    cluster.join("bc");
    assert_eq!(Breaches::of(&cluster.state, 85).crowded_count, 3);
    reach(&mut cluster, &PlanOptions { goal: Goal::Safety, ..PlanOptions::default() });
    assert_eq!(hosted(&cluster), [1, 1, 1, 3, 3]);
}

#[test]
fn large_and_small_replicas_are_swapped() {
    let mut cluster = Cluster::in_racks("--");
    cluster.create("s", 8, 1);
    let options = sized(&cluster, |it| if it.replicas[0] == broker("1") { 10 * GIB } else { GIB });
    assert_eq!(copies(&reach(&mut cluster, &options)), 4);
    assert_eq!(bytes_on(&cluster, &broker("1"), &options), 22 * GIB);
}

#[test]
fn a_filling_disk_is_relieved_and_gets_no_new_stream() {
    let mut cluster = Cluster::in_racks("--");
    cluster.create("s", 20, 1);
    cluster.set_disk("1", disk(92 * GIB, 100 * GIB));
    cluster.set_disk("2", disk(50 * GIB, 100 * GIB));
    assert_eq!(Breaches::of(&cluster.state, 85).filling_disks, [broker("1")]);
    let options = PlanOptions { goal: Goal::Safety, ..sized(&cluster, |_| 5 * GIB) };
    cluster.create("new", 2, 1);
    assert_eq!(hosted(&cluster), [10, 12]);
    let moves = reach(&mut cluster, &options);
    assert_eq!(Vec::from_iter(moves.iter().map(|one| one.reason)), [MoveReason::DiskSpace; 3]);
}

#[test]
fn a_filling_disk_is_relieved_to_the_emptiest_disks_whatever_their_replicas_take() {
    let mut cluster = Cluster::in_racks("---");
    cluster.create("s", 30, 1);
    cluster.join("--");
    for (id, used) in [("1", 90), ("2", 26), ("3", 18), ("4", 78)] {
        cluster.set_disk(id, disk(used * GIB, 100 * GIB));
    }
    let options = PlanOptions { goal: Goal::Safety, ..sized(&cluster, |_| GIB) };
    reach(&mut cluster, &options);
    assert_eq!(hosted(&cluster), [0, 11, 19, 0, 0], "the last two have no replica, but little or unknown room");
}

#[test]
fn servers_whose_disks_are_all_beyond_the_limit_still_become_even() {
    let mut cluster = Cluster::in_racks("-");
    cluster.create("s", 4, 1);
    cluster.join("-");
    ["1", "2"].into_iter().for_each(|id| cluster.set_disk(id, disk(90 * GIB, 100 * GIB)));
    reach(&mut cluster, &PlanOptions::default());
    assert_eq!(hosted(&cluster), [2, 2]);
    cluster.join("-");
    cluster.set_disk("3", disk(93 * GIB, 100 * GIB));
    assert_eq!(plan(&cluster.state, &PlanOptions::default()), [], "the fullest disk gets nothing");
    cluster.create("t", 4, 1);
    cluster.set_disk("3", disk(90 * GIB, 100 * GIB));
    cluster.join("-");
    reach(&mut cluster, &PlanOptions::default());
    assert_eq!(hosted(&cluster), [2; 4], "a disk of unknown size is not the emptiest");
}

#[test]
fn only_an_operator_undoes_the_choice_of_an_operator() {
    let mut cluster = Cluster::in_racks("--");
    cluster.create("s", 2, 2);
    for number in 0..2 {
        let partition = cluster.in_sync("s", number, &[]).partition;
        cluster.done(Command::PreferLeader(PreferLeader { partition, leader: broker("1") }));
    }
    assert_eq!(reach(&mut cluster, &PlanOptions { goal: Goal::Automatic, ..PlanOptions::default() }), []);
    reach(&mut cluster, &PlanOptions::default());
    assert_eq!(preferred(&cluster), [1, 1]);
}

#[test]
fn a_missing_replica_is_not_copied_again_to_a_disk_that_it_has_filled() {
    let mut cluster = Cluster::in_racks("---");
    cluster.create("s", 1, 2);
    cluster.done(Command::SetReplicaCount(crate::SetReplicaCount { name: crate::test_commands::name("s"), count: 3 }));
    cluster.set_disk("3", Disk { is_full: true, ..Disk::default() });
    cluster.set_disk("3", disk(50 * GIB, 100 * GIB));
    cluster.fence("2");
    cluster.unfence("2");
    assert_eq!(plan(&cluster.state, &PlanOptions::default()), [], "the size is unknown");
    let options = PlanOptions { goal: Goal::MissingReplicas, ..sized(&cluster, |_| 80 * GIB) };
    reach(&mut cluster, &options);
    assert_eq!(hosted(&cluster), [1, 1, 0]);
    cluster.set_disk("3", disk(50 * GIB, 200 * GIB));
    reach(&mut cluster, &options);
    assert_eq!(hosted(&cluster), [1, 1, 1]);
}

#[test]
fn a_move_waits_for_the_space_that_another_one_frees() {
    let mut cluster = Cluster::in_racks("--");
    cluster.create("s", 8, 1);
    let options = sized(&cluster, |it| if it.replicas[0] == broker("1") { 10 * GIB } else { GIB });
    let mut moves = plan(&cluster.state, &options);
    cluster.set_disk("2", disk(81 * GIB, 100 * GIB));
    let shortage = SpaceShortage { server: broker("2"), needed_bytes: 20 * GIB, free_bytes: 19 * GIB };
    assert_eq!(space_shortage(&cluster.state, &options.sizes, &moves), Some(shortage));

    postpone_moves_without_room(&cluster.state, &options.sizes, &mut moves);

    assert_eq!(copies(&moves), 3);
    assert_eq!(space_shortage(&cluster.state, &options.sizes, &moves), None);
}

#[test]
fn a_copy_that_is_half_done_is_not_sent_elsewhere() {
    let mut cluster = Cluster::in_racks("---");
    cluster.create("s", 1, 1);
    cluster.drain("1");
    let options = sized(&cluster, |_| 18 * GIB);
    cluster.done(Command::QueueMoves(plan(&cluster.state, &options)));
    cluster.set_disk("2", disk(69 * GIB, 100 * GIB));
    assert_eq!(plan(&cluster.state, &options), []);
}

#[test]
fn the_only_copy_stays_on_a_dead_server() {
    let mut cluster = Cluster::in_racks("---");
    cluster.create("s", 3, 1);
    cluster.fence("1");
    assert_eq!(plan(&cluster.state, &PlanOptions { dead: [broker("1")].into(), ..PlanOptions::default() }), []);
}

/// Streams are created on the first servers, and then the others join.
fn grown(first: &str, streams: &[[u32; 2]], joined: &str) -> Cluster {
    let mut cluster = Cluster::in_racks(first);
    for (number, [partitions, replicas]) in streams.iter().enumerate() {
        cluster.create(&format!("s{number}"), *partitions, *replicas);
    }
    cluster.join(joined);
    cluster
}

fn spread(counts: &[usize]) -> usize {
    counts.iter().max().unwrap_or(&0) - counts.iter().min().unwrap_or(&0)
}

proptest! {
    #[test]
    fn a_plan_empties_servers_separates_racks_and_evens_each_rack(
        first in "[abc]{3,5}",
        joined in "[abcd]{2,4}",
        streams in proptest::collection::vec([1..14u32, 2..4u32], 1..7),
        is_drained: bool,
        is_dead: bool,
    ) {
        let mut cluster = grown(&first, &streams, &joined);
        if is_drained {
            cluster.drain("1");
        }
        if is_dead {
            cluster.fence("2");
        }
        reach(&mut cluster, &PlanOptions { dead: [broker("2")].into(), ..PlanOptions::default() });
        let state = &cluster.state;
        prop_assert!(state.moves().is_empty());
        let mut racks: BTreeMap<_, Vec<usize>> = BTreeMap::new();
        for (id, broker) in state.brokers.iter() {
            match broker.takes_replicas() {
                true => racks.entry(&broker.rack).or_default().push(state.replica_count_on(id)),
                false => prop_assert_eq!(state.replica_count_on(id), 0),
            }
        }
        prop_assert!(racks.values().all(|counts| spread(counts) <= 1), "{:?}", racks);
        for stream in state.streams.iter() {
            for partition in &stream.partitions {
                let used = partition.replicas.iter().map(|id| &state.brokers.get(id).unwrap().rack);
                prop_assert_eq!(partition.isr.len(), stream.replica_count as usize);
                prop_assert_eq!(BTreeSet::from_iter(used).len(), partition.replicas.len().min(racks.len()));
            }
        }
    }

    #[test]
    fn new_servers_get_their_share_with_few_copies(
        first in "-{3,5}",
        joined in "-{1,4}",
        streams in proptest::collection::vec([1..14u32, 3..4u32], 1..9),
    ) {
        let mut cluster = grown(&first, &streams, &joined);
        let moves = reach(&mut cluster, &PlanOptions::default());
        prop_assert!(spread(&hosted(&cluster)) <= 1, "{:?}", hosted(&cluster));
        prop_assert!(spread(&preferred(&cluster)) <= 2, "{:?}", preferred(&cluster));
        let needed: usize = hosted(&cluster)[first.len()..].iter().sum();
        prop_assert!(copies(&moves) <= needed + needed / 4 + 2, "{} copies for {}", copies(&moves), needed);
    }

    #[test]
    fn with_any_sizes_and_disks_a_plan_comes_to_rest_and_overfills_no_disk(
        first in "[abc-]{3,5}",
        joined in "[abc-]{0,4}",
        streams in proptest::collection::vec([1..14u32, 1..4u32], 1..7),
        sizes in proptest::collection::vec(0..40u64, 1..30),
        free in proptest::collection::vec(1..400u64, 9),
    ) {
        let mut cluster = grown(&first, &streams, &joined);
        let mut sizes = sizes.into_iter().cycle();
        let options = sized(&cluster, |_| sizes.next().unwrap() * GIB);
        for (number, free) in (1..=cluster.state.brokers.count()).zip(free) {
            let used = bytes_on(&cluster, &broker(&number.to_string()), &options);
            cluster.set_disk(&number.to_string(), disk(used, used + free * GIB));
        }
        let before = cluster.state.clone();
        reach(&mut cluster, &options);
        for ((_, then), (_, now)) in before.brokers.iter().zip(cluster.state.brokers.iter()) {
            let space = now.disk.space.unwrap();
            prop_assert!(space.used_bytes <= then.disk.space.unwrap().used_bytes || !space.exceeds(95, 0));
        }
        prop_assert!(Breaches::of(&cluster.state, 85).crowded_count <= Breaches::of(&before, 85).crowded_count);
    }
}
