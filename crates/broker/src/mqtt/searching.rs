//! Looks in the logs for the retained messages whose fate no server reports.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use liftbridge_commitlog::{Record, kafka_offset};
use liftbridge_coordinator::Shard;
use liftbridge_mqtt_state::{EpochOffset, Finding, PartitionKey, Retained, Search, SearchedCandidate, SessionKey};
use liftbridge_partition::{Isolation, StartPosition};
use liftbridge_types::{LeaderEpoch, Offset};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::upkeep::until_shared_tick;
use crate::broker::{Broker, MqttCalls};
use crate::node::Node;
use crate::requests::{FetchError, FetchGoal, Fetched};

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
                        results.for_each(|(candidate, finding)| retained.on_searched(&candidate.id, finding, end));
                    };
                    let _ = shard.with(take).await;
                }
                partition
            });
        }
    }
}

impl MqttCalls<'_> {
    async fn search(self, partition: PartitionKey, search: &Search) -> Result<Searched, FetchError> {
        if partition.stream.get() > self.metadata_version() {
            return Err(FetchError::unavailable(&"this server does not know the stream yet"));
        }
        let Some(stream) = self.node.replicas.streams.get_by_id(partition.stream) else {
            let findings = vec![Finding::GapBefore(Offset::MAX); search.candidates.len()];
            return Ok(Searched { findings, end: EpochOffset { epoch: LeaderEpoch::default(), offset: search.start } });
        };
        let end = self.log_ends(partition, None).await?.committed_in_epoch();
        let removal = if stream.settings.compact_enabled { Removal::Anywhere } else { Removal::FromStart };
        let mut scan = Scan::new(search, removal);
        while scan.next < end.offset {
            let start = StartPosition::Offset(kafka_offset(scan.next));
            // An open transaction must not hide the messages behind it.
            let fetched = self.fetch(partition, start, Isolation::ReadUncommitted, FetchGoal::Records).await?;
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

/// What the records that were read so far say about the candidates of a search. A record costs the same, however many
/// candidates its topic has.
struct Scan<'a> {
    search: &'a Search,
    removal: Removal,
    topics: BTreeMap<&'a [u8], TopicScan<'a>>,
    next: Offset,
    /// The end of the last offsets without records. Compaction and the markers of transactions leave such holes.
    hole_end: Offset,
    /// The end of the last offsets that are damaged, or before the start of the log.
    gap_end: Option<Offset>,
}

#[derive(Default)]
struct TopicScan<'a> {
    /// Where the last retained record with the payload and the publisher of a candidate is.
    last_equal: BTreeMap<&'a [u8], BTreeMap<SessionKey, Option<Offset>>>,
    /// The starts of the candidates that are not in `successors` yet.
    open_starts: BTreeSet<Offset>,
    /// For the start of a candidate, the topic's first record that follows a hole after that start. Compaction removes
    /// a message only for a later one with its key.
    successors: BTreeMap<Offset, Offset>,
}

impl<'a> Scan<'a> {
    fn new(search: &'a Search, removal: Removal) -> Self {
        let mut topics = BTreeMap::<_, TopicScan<'_>>::new();
        for SearchedCandidate { routed, start, .. } in &search.candidates {
            let topic = topics.entry(routed.message.topic.as_bytes()).or_default();
            topic.last_equal.entry(&routed.message.payload).or_default().insert(routed.publisher.clone(), None);
            topic.open_starts.insert(*start);
        }
        Self { search, removal, topics, next: search.start, hole_end: Offset::ZERO, gap_end: None }
    }

    fn take(&mut self, fetched: &Fetched) {
        if fetched.is_damaged {
            self.gap_end = Some(fetched.next);
        } else if fetched.start > self.next {
            self.gap_end = Some(fetched.start);
        }
        self.next = fetched.start;
        for record in &fetched.records {
            self.pass_to(record.offset);
            self.next = record.offset.next();
            if let Some(topic) = record.key.as_deref().and_then(|topic| self.topics.get_mut(topic)) {
                topic.take(record, self.hole_end);
            }
        }
        self.pass_to(fetched.next);
    }

    fn pass_to(&mut self, offset: Offset) {
        if offset > self.next && self.removal == Removal::Anywhere {
            self.hole_end = offset;
        }
        self.next = offset;
    }

    fn findings(self) -> Vec<Finding> {
        let not_found = self.gap_end.map_or(Finding::Missing, Finding::GapBefore);
        let finding_of = |candidate: &SearchedCandidate| {
            let topic = self.topics.get(candidate.routed.message.topic.as_bytes());
            topic.and_then(|topic| topic.finding_of(candidate)).unwrap_or(not_found)
        };
        self.search.candidates.iter().map(finding_of).collect()
    }
}

impl TopicScan<'_> {
    fn take(&mut self, record: &Record, hole_end: Offset) {
        while let Some(start) = self.open_starts.first().copied().filter(|start| *start < hole_end) {
            self.open_starts.remove(&start);
            self.successors.insert(start, record.offset);
        }
        if let Some(publishers) = self.last_equal.get_mut(&record.value[..])
            && let Some(publisher) = SessionKey::of_retaining_publisher(record)
            && let Some(last) = publishers.get_mut(&publisher)
        {
            *last = Some(record.offset);
        }
    }

    /// The search is shared, so it also reads what lies before this candidate's start. That says nothing about it.
    fn finding_of(&self, SearchedCandidate { routed, start, .. }: &SearchedCandidate) -> Option<Finding> {
        match *self.last_equal.get(&routed.message.payload[..])?.get(&routed.publisher)? {
            Some(offset) if offset >= *start => Some(Finding::At(offset)),
            _ => self.successors.get(start).copied().map(Finding::GapBefore),
        }
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_mqtt_state::{CandidateId, RoutedMessage, ServerRun, TopicMessage, TopicStreams};
    use liftbridge_types::{Message, Timestamp};

    use super::*;

    fn message(topic: &str, payload: &'static str) -> TopicMessage {
        TopicMessage { topic: topic.to_owned(), payload: payload.into(), retain: true, ..TopicMessage::default() }
    }

    fn record(offset: u64, topic: &str, payload: &'static str) -> Record {
        let Message { key, value, headers } = message(topic, payload).to_stored(&SessionKey::default(), None);
        Record { offset: Offset::new(offset), time: Timestamp::EPOCH, key, value, headers }
    }

    fn read(start: u64, records: Vec<Record>) -> Fetched {
        let next = records.last().unwrap().offset.next();
        Fetched { start: Offset::new(start), records, next, ..Fetched::default() }
    }

    /// Searches from offset 5 on for the value `on` of the topic `t`, which is not before `start`.
    fn finding(start: u64, removal: Removal, reads: &[Fetched]) -> Finding {
        let id = CandidateId { server: ServerRun { id: "a".to_owned(), incarnation: 1 }, number: 1 };
        let routed = RoutedMessage {
            message: message("t", "on"),
            streams: TopicStreams { default: "m".to_owned() },
            publisher: SessionKey::default(),
            owner: None,
        };
        let candidates = vec![SearchedCandidate { id, routed, start: Offset::new(start) }];
        let search = Search { start: Offset::new(5), candidates };
        let mut scan = Scan::new(&search, removal);
        reads.iter().for_each(|fetched| scan.take(fetched));
        scan.findings()[0]
    }

    #[test]
    fn offsets_without_records_are_a_gap_only_if_the_log_may_have_removed_the_candidate() {
        let of = |log_start, topic, removal| finding(5, removal, &[read(log_start, vec![record(7, topic, "off")])]);
        assert_eq!(of(6, "other", Removal::FromStart), Finding::GapBefore(Offset::new(6)));
        assert_eq!(of(5, "t", Removal::Anywhere), Finding::GapBefore(Offset::new(7)));
        assert_eq!(of(5, "other", Removal::Anywhere), Finding::Missing);
        assert_eq!(of(5, "t", Removal::FromStart), Finding::Missing);
    }

    #[test]
    fn a_hole_before_the_start_of_a_candidate_cannot_have_held_it() {
        let reads = [read(5, vec![record(5, "other", "x"), record(7, "other", "x"), record(8, "t", "off")])];
        assert_eq!(finding(6, Removal::Anywhere, &reads), Finding::GapBefore(Offset::new(8)));
        assert_eq!(finding(7, Removal::Anywhere, &reads), Finding::Missing);
    }

    #[test]
    fn an_equal_message_before_the_start_of_a_candidate_does_not_hide_a_gap() {
        let damage = Fetched { start: Offset::new(7), next: Offset::new(8), is_damaged: true, ..Fetched::default() };
        let reads = [read(5, vec![record(5, "t", "on"), record(6, "t", "off")]), damage];
        assert_eq!(finding(5, Removal::FromStart, &reads), Finding::At(Offset::new(5)));
        assert_eq!(finding(7, Removal::FromStart, &reads), Finding::GapBefore(Offset::new(8)));
    }
}
