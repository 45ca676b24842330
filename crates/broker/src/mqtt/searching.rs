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
    /// How far the log was read, and under which leader.
    end: EpochOffset,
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
        let Some(stream) = self.node.replicas.streams.get_by_id(partition.stream) else {
            let findings = vec![Finding::GapBefore(Offset::MAX); search.candidates.len()];
            return Ok(Searched { findings, end: EpochOffset { epoch: LeaderEpoch::default(), offset: search.start } });
        };
        let end = self.log_end(partition).await?;
        let removal = if stream.settings.compact_enabled { Removal::Anywhere } else { Removal::FromStart };
        let mut scan = Scan::new(search, removal);
        while scan.next < end.offset {
            let start = StartPosition::Offset(kafka_offset(scan.next));
            let fetched = self.fetch(partition, start, FetchGoal::Records).await?;
            if fetched.next <= scan.next {
                return Err(FetchError::unavailable(&"the messages are not readable yet"));
            }
            scan.take(&fetched);
        }
        Ok(Searched { findings: scan.findings(), end })
    }
}

/// Where a stream removes messages.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Removal {
    /// By retention and truncation.
    FromStart,
    /// Also by compaction.
    Anywhere,
}

/// What the records that were read so far say about the candidates of a search.
struct Scan<'a> {
    search: &'a Search,
    removal: Removal,
    /// The indexes of each topic's candidates.
    by_topic: BTreeMap<&'a [u8], Vec<usize>>,
    next: Offset,
    /// Whether an offset has had no record. Compaction leaves such holes, and so do the markers of transactions.
    has_passed_hole: bool,
    /// The end of the last offsets that are damaged, or before the start of the log.
    gap_end: Option<Offset>,
    /// For each candidate, what the records of its topic say.
    found: Vec<Option<Finding>>,
}

impl<'a> Scan<'a> {
    fn new(search: &'a Search, removal: Removal) -> Self {
        let mut by_topic = BTreeMap::<_, Vec<_>>::new();
        for (index, (_, routed)) in search.candidates.iter().enumerate() {
            by_topic.entry(routed.message.topic.as_bytes()).or_default().push(index);
        }
        let found = vec![None; search.candidates.len()];
        Self { search, removal, by_topic, next: search.start, has_passed_hole: false, gap_end: None, found }
    }

    fn take(&mut self, fetched: &Fetched) {
        if fetched.is_damaged {
            self.gap_end = Some(fetched.next);
        } else if fetched.start > self.next {
            self.gap_end = Some(fetched.start);
        }
        let mut expected = fetched.start;
        for record in &fetched.records {
            self.has_passed_hole |= record.offset > expected;
            expected = record.offset.next();
            for &index in record.key.as_deref().and_then(|topic| self.by_topic.get(topic)).into_iter().flatten() {
                if self.search.candidates[index].1.is_retained_in(record) {
                    self.found[index] = Some(Finding::At(record.offset));
                } else if self.has_passed_hole && self.removal == Removal::Anywhere {
                    // Compaction removes a message only for a later one with its key.
                    self.found[index].get_or_insert(Finding::GapBefore(record.offset));
                }
            }
        }
        self.has_passed_hole |= fetched.next > expected;
        self.next = fetched.next;
    }

    fn findings(self) -> Vec<Finding> {
        let not_found = self.gap_end.map_or(Finding::Missing, Finding::GapBefore);
        self.found.into_iter().map(|finding| finding.unwrap_or(not_found)).collect()
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_commitlog::Record;
    use liftbridge_mqtt_state::{CandidateId, RoutedMessage, ServerRun, SessionKey, TopicMessage, TopicStreams};
    use liftbridge_types::Timestamp;

    use super::*;

    /// Searches from offset 5 on for a candidate of the topic `t`. The log has a message of `topic` at 7.
    fn finding(log_start: u64, topic: &'static str, removal: Removal) -> Finding {
        let id = CandidateId { server: ServerRun { id: "a".to_owned(), incarnation: 1 }, number: 1 };
        let routed = RoutedMessage {
            message: TopicMessage { topic: "t".to_owned(), payload: "on".into(), ..TopicMessage::default() },
            streams: TopicStreams { default: "m".to_owned() },
            publisher: SessionKey::default(),
            owner: None,
        };
        let search = Search { start: Offset::new(5), candidates: vec![(id, routed)] };
        let key = Some(topic.into());
        let record =
            Record { offset: Offset::new(7), time: Timestamp::EPOCH, key, value: "off".into(), headers: vec![] };
        let mut scan = Scan::new(&search, removal);
        let start = Offset::new(log_start);
        scan.take(&Fetched { start, records: vec![record], next: Offset::new(8), ..Fetched::default() });
        scan.findings()[0]
    }

    #[test]
    fn offsets_without_records_are_a_gap_only_if_the_log_may_have_removed_the_candidate() {
        assert_eq!(finding(6, "other", Removal::FromStart), Finding::GapBefore(Offset::new(6)));
        assert_eq!(finding(5, "t", Removal::Anywhere), Finding::GapBefore(Offset::new(7)));
        assert_eq!(finding(5, "other", Removal::Anywhere), Finding::Missing);
        assert_eq!(finding(5, "t", Removal::FromStart), Finding::Missing);
    }
}
