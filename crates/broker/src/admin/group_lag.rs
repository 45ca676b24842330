//! Measures how far consumer groups are behind. The server that keeps a position measures it, so groups without members
//! count too. It measures only when it is asked.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use liftbridge_types::{KAFKA_GROUPS, Offset, PartitionId, StreamId};
use tokio::time::{sleep, timeout};

use crate::broker::Broker;
use crate::kafka_groups::KafkaGroupQuery;
use crate::reports::GroupLag;
use crate::streams::LocalStream;

/// For this long a measurement is used again.
const FRESH_FOR: Duration = Duration::from_secs(2);
/// The longest time for finding the positions, and again for finding the ends.
const PATIENCE: Duration = Duration::from_secs(1);
/// The most positions that one server measures.
const POSITIONS_MAX: usize = 20_000;
/// How many leaders are asked at the same time.
const ASKED_AT_ONCE: usize = 32;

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
        let _ = timeout(PATIENCE, self.find_positions(&mut positions)).await;
        let mut slowest: HashMap<(StreamId, PartitionId), (Arc<LocalStream>, Offset)> = HashMap::new();
        for position in &positions {
            let (_, next) = slowest.entry(position.key()).or_insert((Arc::clone(&position.stream), position.next));
            *next = position.next.min(*next);
        }
        histories.partitions.retain(|key, _| slowest.contains_key(key));
        let ask = |(key, (stream, next)): ((StreamId, PartitionId), (Arc<LocalStream>, Offset))| async move {
            (key, next, self.cursors().extent_of(&stream, key.1, None).await)
        };
        let asked = stream::iter(slowest).map(ask).buffer_unordered(ASKED_AT_ONCE);
        let answers: Vec<_> = asked.take_until(sleep(PATIENCE)).collect().await;
        let now = clock.elapsed();
        for (key, slowest, extent) in answers {
            extent.inspect(|extent| histories.partitions.entry(key).or_default().note(extent.log_end, now, slowest));
        }
        let lags = positions.into_iter().filter_map(|position| {
            let history = histories.partitions.get(&position.key())?;
            let Position { group, is_kafka, stream, partition, next } = position;
            let (stream, end, behind_for) = (stream.name.clone(), history.end()?, history.age_of(next, now));
            Some(GroupLag { group, is_kafka, stream, partition, position: next, end, behind_for })
        });
        *self.node.histories.lags.lock() = lags.collect();
        histories.measured_at = Some(now);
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
