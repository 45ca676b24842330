//! Looks in the logs for the retained messages whose fate no server reports.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use liftbridge_auth::Authorized;
use liftbridge_commitlog::kafka_offset;
use liftbridge_coordinator::Shard;
use liftbridge_mqtt_state::{EpochOffset, Finding, PartitionKey, Retained, Search};
use liftbridge_partition::{Isolation, StartPosition};
use liftbridge_types::{LeaderEpoch, Offset};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::upkeep::until_shared_tick;
use crate::broker::{Broker, MqttCalls};
use crate::node::Node;
use crate::requests::{Fetch, FetchError, FetchGoal, Fetched};

/// The result of one search.
struct Searched {
    /// One for each candidate.
    findings: Vec<Finding>,
    /// How far the log was read.
    end: Offset,
}

/// Runs until the machine fails. A partition without a leader holds up no other.
pub(super) async fn search_candidates(node: Weak<Node>, shard: Arc<Shard<Retained>>, ticks_began: Instant) {
    let mut begun = BTreeSet::new();
    let mut searching = JoinSet::new();
    while let Some(broker) = Node::after(&node, until_shared_tick(ticks_began)).await.map(Broker::of) {
        while let Some(Ok(partition)) = searching.try_join_next() {
            begun.remove(&partition);
        }
        let due = shard.apply(|retained| retained.due_searches(|server| broker.mqtt().is_lost(server)));
        let Ok((searches, _)) = due.await else { return };
        for (partition, search) in searches.into_iter().filter(|(partition, _)| begun.insert(*partition)) {
            let broker = broker.clone();
            let shard = Arc::clone(&shard);
            searching.spawn(async move {
                // After a failure, the search is due again.
                if let Ok(Searched { findings, end }) = broker.mqtt().search(partition, &search).await {
                    let results = search.candidates.iter().zip(findings);
                    let take = |retained: &mut Retained| {
                        results.for_each(|((id, _), finding)| retained.on_searched(id, finding, end));
                    };
                    let _ = shard.with(take).await;
                }
                partition
            });
        }
    }
}

impl MqttCalls<'_> {
    /// The end of all that this leader or an earlier one may have committed.
    pub(super) async fn log_end(self, partition: PartitionKey) -> Result<EpochOffset, FetchError> {
        let goal = FetchGoal::EndOfEpoch(LeaderEpoch::new(u64::MAX));
        let fetched = self.fetch(partition, StartPosition::Offset(i64::MAX), goal).await?;
        let epoch = fetched.leader_epoch.ok_or_else(|| FetchError::unavailable(&"the stream's leader is changing"))?;
        Ok(EpochOffset { epoch, offset: fetched.high_watermark })
    }

    async fn fetch(self, key: PartitionKey, start: StartPosition, goal: FetchGoal) -> Result<Fetched, FetchError> {
        let stream = self.node.replicas.streams.get_by_id(key.stream).ok_or(FetchError::NotFound)?.name.clone();
        // An open transaction must not hide the messages behind it.
        let isolation = Isolation::ReadUncommitted;
        let fetch = Fetch { stream, stream_id: key.stream, partition: key.partition, start, isolation, goal };
        self.broker.reading().fetch(Authorized::internal(fetch)).await
    }

    async fn search(self, partition: PartitionKey, search: &Search) -> Result<Searched, FetchError> {
        if partition.stream.get() > self.metadata_version() {
            return Err(FetchError::unavailable(&"this server does not know the stream yet"));
        }
        if self.node.replicas.streams.get_by_id(partition.stream).is_none() {
            let findings = vec![Finding::GapBefore(Offset::new(u64::MAX)); search.candidates.len()];
            return Ok(Searched { findings, end: search.start });
        }
        let mut by_topic: BTreeMap<&[u8], Vec<usize>> = BTreeMap::new();
        for (index, (_, routed)) in search.candidates.iter().enumerate() {
            by_topic.entry(routed.message.topic.as_bytes()).or_default().push(index);
        }
        let EpochOffset { epoch, offset: end } = self.log_end(partition).await?;
        let mut offsets = vec![None; search.candidates.len()];
        let mut not_found = Finding::Missing;
        let mut next = search.start;
        while next < end {
            let fetched = self.fetch(partition, StartPosition::Offset(kafka_offset(next)), FetchGoal::Records).await?;
            if fetched.is_damaged {
                not_found = Finding::GapBefore(fetched.next);
            } else if fetched.start > next {
                not_found = Finding::GapBefore(fetched.start);
            }
            for record in &fetched.records {
                let indexes = record.key.as_deref().and_then(|topic| by_topic.get(topic)).into_iter().flatten();
                for &index in indexes.filter(|index| search.candidates[**index].1.is_retained_in(record)) {
                    offsets[index] = Some(record.offset);
                }
            }
            if fetched.next <= next {
                return Err(FetchError::unavailable(&"the messages are not readable yet"));
            }
            next = fetched.next;
        }
        let found_at = |offset| Finding::At(EpochOffset { epoch, offset });
        let findings = offsets.into_iter().map(|offset| offset.map_or(not_found, found_at)).collect();
        Ok(Searched { findings, end })
    }
}
