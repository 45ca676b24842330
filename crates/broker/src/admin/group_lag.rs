//! Measures how far consumer groups are behind. The server that keeps a position measures it, so groups without members
//! count too. It measures only when it is asked.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use liftbridge_types::{BrokerId, KAFKA_GROUPS, Offset, PartitionId, StreamId};
use tokio::time::timeout;

use crate::broker::Broker;
use crate::histories::MeasuredLags;
use crate::kafka_groups::KafkaGroupQuery;
use crate::reports::{CommittedRanges, GroupLag};
use crate::streams::LocalStream;

/// For this long a measurement is used again.
const FRESH_FOR: Duration = Duration::from_secs(2);
/// The longest time for finding the positions, and again for finding the ends.
const PATIENCE: Duration = Duration::from_secs(1);
/// The most positions that one server measures.
const POSITIONS_MAX: usize = 20_000;

/// A group's position, before the end of its partition is known.
struct Position {
    group: String,
    is_kafka: bool,
    stream: Arc<LocalStream>,
    partition: PartitionId,
    next: Offset,
}

impl Position {
    fn key(&self) -> (StreamId, PartitionId) {
        (self.stream.id, self.partition)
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
        let mut positions = Vec::new();
        // After the timeout, the positions found so far count.
        let has_all = timeout(PATIENCE, self.find_positions(&mut positions)).await.is_ok();
        let mut slowest: HashMap<(StreamId, PartitionId), Offset> = HashMap::new();
        for position in &positions {
            let next = slowest.entry(position.key()).or_insert(position.next);
            *next = position.next.min(*next);
        }
        histories.partitions.retain(|key, _| slowest.contains_key(key));
        let (ranges, now) = (self.ask_leaders(&positions).await, clock.elapsed());
        let is_complete = has_all && positions.len() < POSITIONS_MAX && ranges.len() == slowest.len();
        for (key, range) in ranges {
            let Some(slowest) = slowest.get(&key) else { continue };
            histories.partitions.entry(key).or_default().note(range, now, *slowest);
        }
        let lags = positions.into_iter().filter_map(|position| {
            let history = histories.partitions.get(&position.key())?;
            let Position { group, is_kafka, stream, partition, next } = position;
            let (stream, Range { start, end }) = (stream.name.clone(), history.range()?);
            let behind_for = history.age_of(next, now);
            Some(GroupLag { group, is_kafka, stream, partition, position: next, start, end, behind_for })
        });
        *self.node.histories.lags.lock() = Arc::new(MeasuredLags { lags: lags.collect(), is_partial: !is_complete });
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
            other => timeout(PATIENCE, member.peers.committed(&leader, other)).await.ok()?.ok(),
        };
        join_all(by_leader.into_iter().map(ask)).await.into_iter().flatten().flatten().collect()
    }

    async fn find_positions(&self, positions: &mut Vec<Position>) {
        let streams = &self.node.replicas.streams;
        let position = |group: String, is_kafka, (stream, partition): (&str, i32), next| {
            let (stream, partition) = (streams.get(stream)?, PartitionId::from_wire(partition)?);
            Some(Position { group, is_kafka, stream, partition, next })
        };
        for (group, place, next) in self.cursors().positions_of_groups(POSITIONS_MAX).await {
            positions.extend(position(group, false, (&place.stream, place.partition), next));
        }
        let Some((groups, log)) = self.node.kafka_groups.get().zip(streams.get(KAFKA_GROUPS)) else { return };
        for led in log.partitions.iter().filter(|partition| partition.leading_replica().is_some()) {
            let describe =
                async |query| groups.describe(led.route().partition.to_wire(), query).await.unwrap_or_default();
            for listed in describe(KafkaGroupQuery::All).await {
                let Some(group) = describe(KafkaGroupQuery::One(listed.id)).await.pop() else { continue };
                let found = group.offsets.iter().filter_map(|(stream, partition, next)| {
                    position(group.id.clone(), true, (stream, *partition), Offset::new((*next).try_into().ok()?))
                });
                positions.extend(found.take(POSITIONS_MAX.saturating_sub(positions.len())));
            }
        }
    }
}
