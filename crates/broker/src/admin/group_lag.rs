//! Measures how far consumer groups are behind. The server that keeps a position measures it, so groups without members
//! count too. It measures only when it is asked.
//!
//! A group has a lag in every partition of each stream that its members read, or in which it has a position. Without a
//! position, all messages of the partition count. `liftbridge-admin groups lag` has the same rule.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use liftbridge_types::{BrokerId, KAFKA_GROUPS, Offset, PartitionId, StreamId};
use tokio::time::timeout;

use crate::broker::Broker;
use crate::histories::MeasuredLags;
use crate::kafka_groups::{KafkaGroup, KafkaGroupQuery};
use crate::peers::calls::{AskCommitted, AskGroupStreams};
use crate::read::KeptPositions;
use crate::reports::{CommittedRanges, GroupLag, GroupStream, KafkaGroupSize};
use crate::streams::{CURSORS, LocalStream};

/// For this long a measurement is used again.
const FRESH_FOR: Duration = Duration::from_secs(2);
/// The longest time for finding the positions, and again for finding the ends.
const PATIENCE: Duration = Duration::from_secs(1);
/// The longest time for asking the other servers in which streams groups have positions.
const STREAMS_PATIENCE: Duration = Duration::from_millis(500);
/// The most positions that one server measures.
const POSITIONS_MAX: usize = 20_000;

/// A group's position, before the end of its partition is known.
struct Position {
    group: String,
    is_kafka: bool,
    stream: Arc<LocalStream>,
    partition: PartitionId,
    /// `None` = the group has committed nothing there.
    next: Option<Offset>,
}

impl Position {
    fn key(&self) -> (StreamId, PartitionId) {
        (self.stream.id, self.partition)
    }
}

/// What one measurement has found so far.
#[derive(Default)]
struct Found {
    positions: Vec<Position>,
    kafka_groups: Vec<KafkaGroupSize>,
    is_partial: bool,
}

impl Found {
    /// Adds the partitions of a stream. `position_in` returns `None` for those that another server measures.
    fn add(
        &mut self,
        group: &str,
        is_kafka: bool,
        stream: &Arc<LocalStream>,
        position_in: impl Fn(PartitionId) -> Option<Option<Offset>>,
    ) {
        let positions = stream.partitions.iter().map(|it| it.route().partition).filter_map(|partition| {
            let next = position_in(partition)?;
            Some(Position { group: group.to_owned(), is_kafka, stream: Arc::clone(stream), partition, next })
        });
        self.positions.extend(positions.take(POSITIONS_MAX - self.positions.len()));
    }
}

impl Broker {
    /// Measures the lag of the groups whose positions are kept here, for the next [`Broker::show_metrics`]. If a leader
    /// does not answer, the last known end counts.
    pub async fn measure_group_lags(&self) {
        let (mut histories, clock) = (self.node.histories.ends.lock().await, &self.node.replicas.clock);
        if histories.measured_at.is_some_and(|at| clock.elapsed().saturating_sub(at) < FRESH_FOR) {
            return;
        }
        let Found { positions, kafka_groups, is_partial } = self.find_positions().await;
        let mut slowest: HashMap<(StreamId, PartitionId), Offset> = HashMap::new();
        for position in &positions {
            let next = position.next.unwrap_or_default();
            slowest.entry(position.key()).and_modify(|slowest| *slowest = next.min(*slowest)).or_insert(next);
        }
        histories.partitions.retain(|key, _| slowest.contains_key(key));
        let (ranges, now) = (self.ask_leaders(&positions).await, clock.elapsed());
        let is_partial = is_partial || positions.len() == POSITIONS_MAX || ranges.len() < slowest.len();
        for (key, range) in ranges {
            let Some(slowest) = slowest.get(&key) else { continue };
            histories.partitions.entry(key).or_default().note(range, now, *slowest);
        }
        let lags = positions.into_iter().filter_map(|position| {
            let history = histories.partitions.get(&position.key())?;
            let Position { group, is_kafka, stream, partition, next } = position;
            let (stream, Range { start, end }) = (stream.name.clone(), history.range()?);
            let behind_for = history.age_of(next.unwrap_or_default(), now);
            Some(GroupLag { group, is_kafka, stream, partition, position: next, start, end, behind_for })
        });
        *self.node.histories.lags.lock() = Arc::new(MeasuredLags { lags: lags.collect(), kafka_groups, is_partial });
        histories.measured_at = Some(now);
    }

    /// Asks each leader once. Partitions whose leader does not answer in time are left out.
    async fn ask_leaders(&self, positions: &[Position]) -> CommittedRanges {
        let mut by_leader: BTreeMap<BrokerId, BTreeSet<_>> = BTreeMap::new();
        for position in positions {
            if let Some(leader) = position.stream.partition(position.partition).and_then(|it| it.leader()) {
                by_leader.entry(leader).or_default().insert(position.key());
            }
        }
        let member = &self.node.member;
        let ask = async |(leader, partitions): (BrokerId, BTreeSet<_>)| match Vec::from_iter(partitions) {
            own if leader == member.id => Some(self.node.led_committed(own)),
            other => timeout(PATIENCE, member.peers.ask(&leader, AskCommitted(other))).await.ok()?.ok(),
        };
        join_all(by_leader.into_iter().map(ask)).await.into_iter().flatten().flatten().collect()
    }

    /// The streams in which this server keeps positions of Liftbridge's own groups.
    pub(crate) async fn kept_group_streams(&self) -> Vec<GroupStream> {
        Vec::from_iter(self.streams_of(&self.cursors().positions_of_groups(POSITIONS_MAX).await))
    }

    fn streams_of(&self, kept: &KeptPositions) -> BTreeSet<GroupStream> {
        let streams = kept.positions.iter().filter_map(|(group, place, _)| {
            Some(GroupStream { group: group.clone(), stream: self.node.replicas.streams.get(&place.stream)?.id })
        });
        streams.collect()
    }

    async fn find_positions(&self) -> Found {
        let (mut found, mut of_kafka, mut kept) = (Found::default(), Found::default(), KeptPositions::default());
        // After the timeout, the positions found so far count.
        let finding = async {
            kept = self.cursors().positions_of_groups(POSITIONS_MAX).await;
            self.find_kafka_positions(&mut of_kafka).await;
        };
        found.is_partial = timeout(PATIENCE, finding).await.is_err() || of_kafka.is_partial;
        let mut streams = self.streams_of(&kept);
        if kept.covers_any() {
            found.is_partial |= !self.add_other_streams(&mut streams).await;
        }
        let known: HashMap<_, _> =
            kept.positions.iter().map(|(group, it, next)| ((&**group, &*it.stream, it.partition), *next)).collect();
        for GroupStream { group, stream } in &streams {
            let Some(stream) = self.node.replicas.streams.get_by_id(*stream) else { continue };
            found.add(group, false, &stream, |partition| {
                let next = known.get(&(&**group, stream.name.as_str(), partition.to_wire())).copied();
                (next.is_some() || kept.covers(group, stream.name.as_str(), partition)).then_some(next)
            });
        }
        found.positions.extend(of_kafka.positions.into_iter().take(POSITIONS_MAX - found.positions.len()));
        Found { kafka_groups: of_kafka.kafka_groups, ..found }
    }

    /// Adds the streams that members read, and those in which other servers keep positions: the positions of one group
    /// are spread over the partitions of `__cursors`. Returns whether all these servers have answered.
    async fn add_other_streams(&self, streams: &mut BTreeSet<GroupStream>) -> bool {
        let (member, local) = (&self.node.member, &self.node.replicas.streams);
        let groups = Vec::from_iter(member.metadata.state().groups().iter().cloned());
        for group in groups {
            let read = group.assignment.stream_names().filter_map(|name| local.get(name.as_str()));
            streams.extend(read.map(|stream| GroupStream { group: group.id.to_string(), stream: stream.id }));
        }
        let Some(cursors) = local.get(CURSORS.name) else { return true };
        let others =
            BTreeSet::from_iter(cursors.partitions.iter().filter_map(|it| it.leader()).filter(|it| *it != member.id));
        let ask = async |other: BrokerId| {
            timeout(STREAMS_PATIENCE, member.peers.ask(&other, AskGroupStreams)).await.ok()?.ok()
        };
        let answers = join_all(others.into_iter().map(ask)).await;
        let has_all = answers.iter().all(Option::is_some);
        streams.extend(answers.into_iter().flatten().flatten());
        has_all
    }

    async fn find_kafka_positions(&self, found: &mut Found) {
        let streams = &self.node.replicas.streams;
        let Some((groups, log)) = self.node.kafka_groups.get().zip(streams.get(KAFKA_GROUPS)) else { return };
        for led in log.partitions.iter().filter(|partition| partition.leading_replica().is_some()) {
            let describe = |query| groups.describe(led.route().partition.to_wire(), query);
            let listed = describe(KafkaGroupQuery::All).await;
            found.is_partial |= listed.is_err();
            for KafkaGroup { id, member_count, .. } in listed.unwrap_or_default() {
                if found.kafka_groups.len() == POSITIONS_MAX {
                    found.is_partial = true;
                    return;
                }
                found.kafka_groups.push(KafkaGroupSize { id: id.clone(), member_count });
                match describe(KafkaGroupQuery::One(id)).await {
                    Ok(described) => described.iter().for_each(|group| self.add_kafka_group(group, found)),
                    Err(_) => found.is_partial = true,
                }
            }
        }
    }

    fn add_kafka_group(&self, group: &KafkaGroup, found: &mut Found) {
        let offsets = group.offsets.iter().filter_map(|(stream, partition, next)| {
            Some(((stream.as_str(), *partition), Offset::new((*next).try_into().ok()?)))
        });
        let offsets: BTreeMap<_, _> = offsets.collect();
        let assigned = group.members.iter().flat_map(|member| &member.partitions).filter(|(_, ids)| !ids.is_empty());
        let names = offsets.keys().map(|(name, _)| *name).chain(assigned.map(|(name, _)| name.as_str()));
        for name in BTreeSet::from_iter(names) {
            let Some(stream) = self.node.replicas.streams.get(name) else { continue };
            found.add(&group.id, true, &stream, |partition| Some(offsets.get(&(name, partition.to_wire())).copied()));
        }
    }
}
