//! The messages whose fate is open, and the search for those that their server does not report.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use liftbridge_coordinator::{Millis, Slot};
use liftbridge_types::Offset;

use super::Retained;
use super::values::{Location, Value};
use crate::calls::{Candidate, CandidateReport, Fate, MqttError};
use crate::message::RoutedMessage;
use crate::position::{EpochOffset, PartitionKey, PartitionOffset};
use crate::session::ServerRun;
use crate::stored::RetainedRecord;

/// If a server has not reported by this time, its report may be lost. The search must end while readers still wait.
const REPORT_TIME: Millis = 2000;
/// An append may still be on its way when the log is searched. So the search is repeated for this long.
const SEARCH_TIME: Millis = 120_000;
const SEARCH_PAUSE: Millis = 1000;
/// Readers wait no longer for a candidate. Otherwise a partition without a leader would hold up those of all others.
const READERS_WAIT_MAX: Millis = 8000;

/// Names a candidate in the whole cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CandidateId {
    /// The server of its publisher.
    pub server: ServerRun,
    /// Its number there.
    pub number: u64,
}

/// Asks which of some candidates a partition has.
#[derive(Clone, Debug)]
pub struct Search {
    /// None of them is before this offset.
    pub start: Offset,
    /// The candidates, oldest first.
    pub candidates: Vec<SearchedCandidate>,
}

/// One of the candidates of a search.
#[derive(Clone, Debug)]
pub struct SearchedCandidate {
    /// Its name.
    pub id: CandidateId,
    /// Its message.
    pub routed: RoutedMessage,
    /// It is not before this offset.
    pub start: Offset,
}

/// What a search has found out about a candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    /// It is at this offset.
    At(Offset),
    /// It is not among the committed messages.
    Missing,
    /// It is not among the committed messages, but the log has lost some before this offset.
    GapBefore(Offset),
}

#[derive(Debug)]
pub(super) struct Row {
    slot: Slot,
    /// Its place is the offset before which it cannot be.
    pub(super) value: Value,
    search_at: Millis,
    /// When the first search for it has ended.
    pub(super) searched_since: Option<Millis>,
    /// When this machine has got it.
    known_since: Millis,
}

impl Row {
    pub(super) fn holds_readers(&self, now: Millis) -> bool {
        now < self.known_since.saturating_add(READERS_WAIT_MAX)
    }
}

#[derive(Debug, Default)]
pub(super) struct Candidates {
    rows: BTreeMap<CandidateId, Box<Row>>,
    by_topic: BTreeMap<String, BTreeSet<CandidateId>>,
}

impl Candidates {
    pub(super) fn has_topic(&self, topic: &str) -> bool {
        self.by_topic.contains_key(topic)
    }

    /// The candidates of this topic and of all that sort after it.
    pub(super) fn from(&self, topic: &str) -> impl Iterator<Item = &Row> + use<'_> {
        let ids = self.by_topic.range::<str, _>((Bound::Included(topic), Bound::Unbounded)).flat_map(|(_, ids)| ids);
        ids.filter_map(|id| self.rows.get(id).map(|row| &**row))
    }
}

impl Retained {
    /// The searches that are due, by partition. `is_lost` says whether a server will report nothing more.
    pub fn due_searches(&self, is_lost: impl Fn(&ServerRun) -> bool) -> BTreeMap<PartitionKey, Search> {
        let mut due = Vec::new();
        let mut last_server = None;
        for (id, row) in &self.candidates.rows {
            let known = last_server.filter(|(server, _)| *server == &id.server);
            let (_, is_server_lost) = *last_server.insert(known.unwrap_or_else(|| (&id.server, is_lost(&id.server))));
            if row.search_at <= self.now || is_server_lost && row.searched_since.is_none() {
                due.push((id, &row.value));
            }
        }

        // A deletion whose offset is lost leaves nothing to compare with, so the earlier messages must come before it.
        due.sort_by_key(|(_, value)| value.stored_at);
        let mut searches = BTreeMap::new();
        for (id, value) in due {
            let Some(Location { partition, at }) = value.place else { continue };
            let search = searches.entry(partition).or_insert(Search { start: at.offset, candidates: Vec::new() });
            search.start = search.start.min(at.offset);
            search.candidates.push(SearchedCandidate {
                id: id.clone(),
                routed: value.routed.clone(),
                start: at.offset,
            });
        }
        searches
    }

    /// Takes the result of a search that has read one leader's log up to `end`.
    ///
    /// Even a candidate that was found stays. The search compares contents, so it may have found an earlier message
    /// with the same content, while the candidate itself is still on its way.
    pub fn on_searched(&mut self, id: &CandidateId, finding: Finding, end: EpochOffset) {
        let Some(row) = self.candidates.rows.get_mut(id) else { return };
        let Some(mut start) = row.value.place else { return };
        // Whatever is found or reported from now on is in the log of this leader, or of a later one.
        start.at.epoch = start.at.epoch.max(end.epoch);
        // A repeated call can bring a candidate here long after its append. So only its offset may count.
        row.value.change = 0;
        let found = match finding {
            Finding::At(offset) if offset >= start.at.offset => Some(row.value.found_at(Some(start.moved_to(offset)))),
            // Its publisher may have the ack, and a value has to outlive its stream.
            Finding::GapBefore(gap_end) if gap_end > start.at.offset && row.searched_since.is_none() => {
                let is_replaced = self.values.is_at_or_after(row.value.topic(), start.moved_to(gap_end));
                (!is_replaced).then(|| row.value.found_at(None))
            }
            Finding::At(_) | Finding::Missing | Finding::GapBefore(_) => None,
        };
        row.value.place = Some(start.moved_to(end.offset.max(start.at.offset)));
        row.search_at = self.now.saturating_add(SEARCH_PAUSE);
        let last_search_at = row.searched_since.get_or_insert(self.now).saturating_add(SEARCH_TIME);
        if let Some(value) = found {
            self.offer_value(value);
        }
        if self.now >= last_search_at {
            self.remove_candidate(id, None);
        }
    }

    /// Returns the candidates that it refuses.
    pub(super) fn take_report(&mut self, report: CandidateReport) -> BTreeMap<u64, MqttError> {
        let mut id = CandidateId { server: report.server, number: 0 };
        for (number, fate) in report.fates {
            id.number = number;
            self.take_fate(&id, fate);
        }
        let mut refused = BTreeMap::new();
        for candidate in report.candidates {
            id.number = candidate.number;
            if let Err(error) = self.add_candidate(&id, candidate) {
                refused.insert(id.number, error);
            }
        }
        refused
    }

    pub(super) fn load_candidate(&mut self, slot: Slot, id: CandidateId, value: Value) {
        self.remove_candidate(&id, None);
        self.table.holdings.add(value.owner(), value.memory_bytes());
        self.candidates.by_topic.entry(value.topic().to_owned()).or_default().insert(id.clone());
        let search_at = value.stored_at.min(self.now).saturating_add(REPORT_TIME);
        self.candidates
            .rows
            .insert(id, Box::new(Row { slot, value, search_at, searched_since: None, known_since: self.now }));
    }

    fn add_candidate(&mut self, id: &CandidateId, candidate: Candidate) -> Result<(), MqttError> {
        if self.candidates.rows.contains_key(id) {
            return Ok(());
        }
        let Candidate { number, routed, partition, log_end } = candidate;
        let place = Some(Location { partition, at: log_end });
        let value = Value { change: self.count_change(), ..Value::new(routed, self.now, place) };
        self.check_room(&value)?;
        let slot = self.table.new_slot();
        let record = RetainedRecord::Candidate {
            value: self.to_stored(&value),
            server: id.server.clone(),
            number,
            partition: partition.into(),
            log_end: log_end.into(),
        };
        self.table.write(slot, &record);
        self.load_candidate(slot, id.clone(), value);
        Ok(())
    }

    fn take_fate(&mut self, id: &CandidateId, fate: Fate) {
        match fate {
            Fate::Stored(place) => self.remove_candidate(id, Some(place)),
            Fate::NotStored => self.remove_candidate(id, None),
            Fate::Unknown => {
                if let Some(row) = self.candidates.rows.get_mut(id) {
                    row.search_at = self.now;
                }
            }
        }
    }

    /// With `stored_at`, it is in its stream, and may become the value.
    fn remove_candidate(&mut self, id: &CandidateId, stored_at: Option<PartitionOffset>) {
        let Some(row) = self.candidates.rows.remove(id) else { return };
        let Row { slot, value, .. } = *row;
        let topic = value.topic().to_owned();
        self.table.holdings.remove(value.owner(), value.memory_bytes());
        if let Some(ids) = self.candidates.by_topic.get_mut(&topic)
            && ids.remove(id)
            && ids.is_empty()
        {
            self.candidates.by_topic.remove(&topic);
        }
        // The value is written first, so that a crash between the two records loses nothing.
        if let Some(PartitionOffset { partition, offset }) = stored_at {
            let place = value.place.map(|start| Location { partition, ..start.moved_to(offset) });
            self.offer_value(Value { place, ..value });
        }
        self.table.delete(slot);
        self.forget_deletion(&topic);
    }
}
