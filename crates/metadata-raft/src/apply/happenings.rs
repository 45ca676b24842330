//! Applies random sequences of events to a cluster and checks the invariants of its partitions.

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_types::{BrokerId, LeaderEpoch, SettingOverrides, StreamId, StreamName, StreamSetting};
use proptest::prelude::*;

use super::testing::Cluster;
use crate::cluster_event::ClusterEvent;
use crate::cluster_state::ClusterState;
use crate::codec::{decode_snapshot, encode_snapshot};
use crate::command::{
    AlterStream, AssignReplicas, BALANCING_LEVEL, ChangeInSync, Command, DrainBroker, ElectUnclean, MoveLeader,
    MoveSelection, RemoveBroker, SetDisk, SetReplicaCount,
};
use crate::log_index::LogIndex;
use crate::planner::{PlanOptions, plan};
use crate::rejection::Rejection;
use crate::state::{Disk, MoveStage, Partition, Stream};
use crate::test_commands::*;

/// An event in a cluster. Its numbers get a meaning only when it is applied.
#[derive(Clone, Debug)]
enum Happening {
    Start {
        number: u64,
        kept_log: bool,
        in_sync_min: u32,
    },
    /// A record is written to all in-sync replicas. It is committed if they are enough.
    Commit(u8),
    Join,
    Fence(u64),
    Unfence(u64),
    Create {
        stream: u8,
        partitions: u32,
        replicas: u32,
    },
    Delete(u8),
    Pause(u8),
    Resume(u8),
    InSync {
        stream: u8,
        keep: u8,
    },
    Move {
        stream: u8,
        to: u64,
    },
    Elect(u8),
    /// Sets the minimum of in-sync replicas. 0 = the leader's configuration decides.
    Demand {
        stream: u8,
        minimum: u8,
    },
    Remove {
        number: u64,
        forced: bool,
    },
    /// Moves the first partition of a stream to a row of brokers, as many as it has replicas.
    Assign {
        stream: u8,
        first: u64,
    },
    Resize {
        stream: u8,
        replicas: u32,
    },
    Drain {
        number: u64,
        drained: bool,
    },
    Rebalance,
    Cancel,
    Disk {
        number: u64,
        is_full: bool,
    },
}

fn any_happening() -> impl Strategy<Value = Happening> {
    let (number, stream) = (|| 1..6u64, || 0..3u8);
    prop_oneof![
        2 => (number(), any::<bool>(), 0..4u32)
            .prop_map(|(number, kept_log, in_sync_min)| Happening::Start { number, kept_log, in_sync_min }),
        5 => stream().prop_map(Happening::Commit),
        1 => Just(Happening::Join),
        3 => number().prop_map(Happening::Fence),
        5 => number().prop_map(Happening::Unfence),
        2 => (stream(), 1..4u32, 1..4u32)
            .prop_map(|(stream, partitions, replicas)| Happening::Create { stream, partitions, replicas }),
        1 => stream().prop_map(Happening::Delete),
        1 => stream().prop_map(Happening::Pause),
        1 => stream().prop_map(Happening::Resume),
        5 => (stream(), any::<u8>()).prop_map(|(stream, keep)| Happening::InSync { stream, keep }),
        2 => (stream(), number()).prop_map(|(stream, to)| Happening::Move { stream, to }),
        1 => stream().prop_map(Happening::Elect),
        2 => (stream(), 0..4u8).prop_map(|(stream, minimum)| Happening::Demand { stream, minimum }),
        1 => (number(), any::<bool>()).prop_map(|(number, forced)| Happening::Remove { number, forced }),
        2 => (stream(), number()).prop_map(|(stream, first)| Happening::Assign { stream, first }),
        1 => (stream(), 1..4u32).prop_map(|(stream, replicas)| Happening::Resize { stream, replicas }),
        1 => (number(), any::<bool>()).prop_map(|(number, drained)| Happening::Drain { number, drained }),
        2 => Just(Happening::Rebalance),
        1 => Just(Happening::Cancel),
        1 => (number(), any::<bool>()).prop_map(|(number, is_full)| Happening::Disk { number, is_full }),
    ]
}

impl Happening {
    fn apply(&self, cluster: &mut Cluster) -> Option<Result<Vec<ClusterEvent>, Rejection>> {
        let stream_name = |stream: u8| format!("s{stream}");
        let there = |cluster: &Cluster, stream: u8| cluster.state.streams.get(&stream_name(stream)).is_some();
        let known = |cluster: &Cluster, number: u64| cluster.state.brokers.get(&broker(&number.to_string())).is_some();
        let command = match *self {
            Self::Start { number, kept_log, in_sync_min } => start_as(number, |member| {
                (member.kept_log, member.in_sync_min) = (kept_log, std::num::NonZero::new(in_sync_min));
            }),
            Self::Join => {
                let number = cluster.state.nodes.last_id().get() + 1;
                cluster.index += 1;
                cluster.state.change_membership(added(number));
                start(number)
            }
            Self::Fence(number) if known(cluster, number) => Command::FenceBroker(cluster.life(&number.to_string())),
            Self::Unfence(number) if known(cluster, number) => {
                Command::UnfenceBroker(cluster.life(&number.to_string()))
            }
            Self::Create { stream, partitions, replicas } => {
                create(&stream_name(stream), partitions, crate::ReplicaCount::Exactly(replicas))
            }
            Self::Delete(stream) => delete(&stream_name(stream)),
            Self::Pause(stream) => pause(&stream_name(stream), &[], false, 5),
            Self::Resume(stream) => resume(&stream_name(stream), &[0], 6),
            Self::InSync { stream, keep } if there(cluster, stream) => {
                let name = stream_name(stream);
                let replicas = cluster.partition(&name, 0).replicas.clone();
                let kept = replicas.iter().enumerate().filter(|(at, _)| keep >> (at % 8) & 1 == 1);
                let kept: Vec<&str> = kept.map(|(_, id)| id.as_str()).collect();
                Command::ChangeInSync(cluster.in_sync(&name, 0, &kept))
            }
            Self::Move { stream, to } if there(cluster, stream) => {
                let ChangeInSync { partition, epoch, .. } = cluster.in_sync(&stream_name(stream), 0, &[]);
                Command::MoveLeader(MoveLeader { partition, epoch, to: broker(&to.to_string()), leaves: to % 2 == 0 })
            }
            Self::Elect(stream) if there(cluster, stream) => {
                let partition = cluster.in_sync(&stream_name(stream), 0, &[]).partition;
                Command::ElectUnclean(ElectUnclean { partition, to: None })
            }
            Self::Demand { stream, minimum } => demand(&stream_name(stream), minimum),
            Self::Remove { number, forced } => {
                Command::RemoveBroker(RemoveBroker { id: broker(&number.to_string()), forced })
            }
            Self::Assign { stream, first } if there(cluster, stream) => assign(cluster, &stream_name(stream), first),
            Self::Resize { stream, replicas } => {
                let name = StreamName::new(&stream_name(stream)).unwrap();
                Command::SetReplicaCount(SetReplicaCount { name, count: replicas })
            }
            Self::Drain { number, drained } => {
                Command::DrainBroker(DrainBroker { id: broker(&number.to_string()), drained })
            }
            Self::Rebalance => rebalance(&cluster.state),
            Self::Cancel => Command::CancelMoves(MoveSelection::All),
            Self::Disk { number, is_full } if known(cluster, number) => {
                let disk = Disk { is_full, ..Disk::default() };
                Command::SetDisk(SetDisk { broker: cluster.life(&number.to_string()), disk })
            }
            _ => return None,
        };
        Some(cluster.apply(command))
    }
}

fn rebalance(state: &ClusterState) -> Command {
    if !state.queues_moves() {
        return Command::RebalanceReplicas;
    }
    let dead = state.brokers.iter().filter(|(_, broker)| broker.fenced).map(|(id, _)| id.clone()).collect();
    Command::QueueMoves(plan(state, &PlanOptions { dead, ..PlanOptions::default() }))
}

/// A cluster below feature level 21, or one in which moves must wait for each other.
fn cluster_at(level: u32) -> Cluster {
    let mut cluster = Cluster::of(3);
    cluster.state.feature_level = level;
    cluster.state.placement.balancing.moves_per_server = std::num::NonZero::<u32>::MIN;
    cluster
}

/// Checks that each move fits its partition.
#[track_caller]
fn check_moves(state: &ClusterState) {
    for one in state.moves().iter() {
        let partition = state.partition(&one.partition).unwrap();
        let expected = if one.stage == MoveStage::Queued { &one.from } else { &one.to };
        assert_eq!(BTreeSet::from_iter(partition.staying()), BTreeSet::from_iter(&**expected), "{one:?}");
        assert!(one.to.iter().chain(&*one.from).all(|id| state.brokers.get(id).is_some()), "{one:?}");
        let has_work = !partition.leaving.is_empty() || one.arriving().any(|id| !partition.isr.contains(id));
        assert!(has_work, "a complete move is forgotten: {one:?}");
    }
}

fn demand(stream: &str, minimum: u8) -> Command {
    let changes = SettingOverrides { min_isr: Some(minimum.into()), ..SettingOverrides::default() };
    let (changes, unset) = match minimum {
        0 => (SettingOverrides::default(), vec![StreamSetting::MinIsr]),
        _ => (changes, Vec::new()),
    };
    Command::AlterStream(AlterStream { name: name(stream), changes, unset })
}

fn assign(cluster: &Cluster, stream: &str, first: u64) -> Command {
    let count = cluster.state.streams.get(stream).unwrap().replica_count;
    let replicas = (0..u64::from(count)).map(|at| broker(&((first + at) % 6).to_string())).collect();
    Command::AssignReplicas(AssignReplicas { partition: cluster.in_sync(stream, 0, &[]).partition, replicas })
}

/// Checks the invariants of [`ClusterState`].
#[track_caller]
fn check_invariants(state: &ClusterState) {
    for stream in state.streams.iter() {
        for partition in &stream.partitions {
            let shown = format!("{}: {partition:?}", stream.name);
            assert!(partition.isr.iter().all(|id| partition.replicas.contains(id)), "in sync are replicas: {shown}");
            assert!(partition.replicas.iter().all(|id| state.brokers.get(id).is_some()), "replicas are there: {shown}");
            let distinct: BTreeSet<&BrokerId> = partition.replicas.iter().collect();
            assert_eq!(distinct.len(), partition.replicas.len(), "each replica once: {shown}");
            let serving = |id: &BrokerId| state.brokers.is_serving(id);
            if let Some(leader) = &partition.leader {
                assert!(partition.isr.contains(leader) && serving(leader), "the leader is in sync and serves: {shown}");
                let minimum = minimum(state, stream, partition);
                let is_settled = partition.eligible.is_empty() || partition.isr.len() < minimum;
                assert!(is_settled, "no replica is eligible where the others commit without it: {shown}");
            } else {
                assert!(!partition.isr.iter().any(serving), "without a leader no replica in sync serves: {shown}");
                assert!(!partition.eligible.iter().any(serving), "without a leader no eligible one serves: {shown}");
            }
            let stays = |id: &BrokerId| !partition.leaving.contains(id);
            assert!(
                partition.leaving.iter().all(|id| partition.replicas.contains(id)),
                "leaving replicas are still replicas: {shown}"
            );
            let in_sync_count = partition.isr.iter().filter(|id| stays(id)).count();
            let counted = in_sync_count..=partition.staying().count();
            assert!(counted.contains(&partition.majority_of), "each replica in sync that stays counts: {shown}");
            let is_lost = partition.replicas.is_empty();
            assert!(is_lost || partition.replicas.iter().any(stays), "a replica stays: {shown}");
            let is_apart = |id: &BrokerId| partition.replicas.contains(id) && !partition.isr.contains(id);
            assert!(partition.eligible.iter().all(is_apart), "eligible are replicas out of sync: {shown}");
            assert!(partition.isr.len() < 2 || partition.isr.iter().all(serving), "of several all serve: {shown}");
        }
    }
}

/// How many in-sync replicas a commit needs, as the leader counts them.
fn minimum(state: &ClusterState, stream: &Stream, partition: &Partition) -> usize {
    let leader = partition.leader.as_ref().and_then(|leader| state.brokers.get(leader)).unwrap();
    let configured = stream.overrides.min_isr.or(leader.in_sync_min.map(Into::into));
    partition.minimum_in_sync(configured)
}

/// The replicas that have every committed record of the first partition of each stream. A replica is listed only if
/// that is certain.
#[derive(Default)]
struct Holders {
    of: BTreeMap<StreamId, BTreeSet<BrokerId>>,
}

impl Holders {
    /// Updates the replicas after `happening`. Checks that every in-sync or eligible replica has every committed
    /// record.
    #[track_caller]
    fn check(&mut self, happening: &Happening, before: &ClusterState, after: &ClusterState) {
        for stream in after.streams.iter() {
            let partition = &stream.partitions[0];
            let all_replicas = || partition.replicas.iter().cloned().collect();
            let holders = self.of.entry(stream.id).or_insert_with(all_replicas);
            let is_named = |number: u8| stream.name.as_str() == format!("s{number}");
            let had_leader =
                before.streams.get(stream.name.as_str()).is_some_and(|was| was.partitions[0].leader.is_some());
            match happening {
                Happening::Start { number, kept_log: false, .. } if partition.replicas.len() > 1 => {
                    holders.remove(&broker(&number.to_string()));
                }
                Happening::Commit(number)
                    if is_named(*number)
                        && partition.leader.is_some()
                        && partition.isr.len() >= minimum(after, stream, partition) =>
                {
                    *holders = partition.isr.iter().cloned().collect();
                }
                // The leader has checked that the new in-sync replicas have everything.
                Happening::InSync { stream, .. } if is_named(*stream) => holders.extend(partition.isr.iter().cloned()),
                // An unclean election gives up records on purpose.
                Happening::Elect(number) if is_named(*number) && !had_leader => {
                    *holders = partition.isr.iter().cloned().collect();
                }
                Happening::Remove { number, forced: true } => {
                    let gone = broker(&number.to_string());
                    let was = before.streams.get(stream.name.as_str()).map(|was| &was.partitions[0]);
                    let mut had_all = was.into_iter().flat_map(|was| was.isr.iter().chain(was.eligible.iter()));
                    if had_all.all(|id| *id == gone) {
                        *holders = partition.isr.iter().chain(partition.eligible.iter()).cloned().collect();
                    }
                }
                _ => {}
            }
            let counted = partition.isr.iter().chain(partition.eligible.iter());
            for id in counted {
                assert!(holders.contains(id), "{id} lacks what was committed in {}: {partition:?}", stream.name);
            }
        }
    }
}

/// The leader of each partition in each leader epoch.
type Leaderships = BTreeMap<(StreamId, usize, LeaderEpoch), Option<BrokerId>>;

fn check_leaderships(state: &ClusterState, known: &mut Leaderships) {
    for stream in state.streams.iter() {
        for (at, partition) in stream.partitions.iter().enumerate() {
            let key = (stream.id, at, partition.leader_epoch);
            let leader = known.entry(key).or_insert_with(|| partition.leader.clone());
            assert_eq!(*leader, partition.leader, "one leader in a leadership: {key:?}");
        }
    }
}

proptest! {
    #[test]
    fn whatever_happens_the_invariants_hold(
        happenings in proptest::collection::vec(any_happening(), 0..80),
        level in proptest::sample::select(&[crate::CLUSTER_LEVEL, BALANCING_LEVEL][..]),
    ) {
        let mut cluster = cluster_at(level);
        let mut again = cluster_at(level);
        let mut leaderships = Leaderships::new();
        let mut holders = Holders::default();
        for happening in happenings {
            let before = cluster.state.clone();
            let outcome = happening.apply(&mut cluster);
            if let Some(Err(_)) = outcome
                && !matches!(happening, Happening::Join)
            {
                prop_assert_eq!(&cluster.state, &before, "a rejection changes nothing");
            }
            let came_true = !matches!(outcome, Some(Err(_)));
            prop_assert_eq!(happening.apply(&mut again), outcome, "the same happens on every server");
            check_invariants(&cluster.state);
            check_moves(&cluster.state);
            check_leaderships(&cluster.state, &mut leaderships);
            if came_true {
                holders.check(&happening, &before, &cluster.state);
            }
        }
        prop_assert_eq!(&cluster.state, &again.state);
        // A restored state counts the loads anew. So this also checks that they were counted correctly along the way.
        let bytes = encode_snapshot(LogIndex::new(9), 1, &[1], &[], &cluster.state);
        prop_assert_eq!(decode_snapshot(&bytes).unwrap().state, cluster.state);
    }
}
