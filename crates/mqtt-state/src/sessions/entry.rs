//! One session in the memory of its table.

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_coordinator::Millis;
use liftbridge_types::Offset;

use crate::calls::{MqttAnswer, OpenSession, SessionSummary};
use crate::changes::SessionChanges;
use crate::filter::Filter;
use crate::message::{RoutedMessage, SessionKey};
use crate::position::Positions;
use crate::session::{ConnectionId, SessionState};
use crate::stored::{Part, PartKey, parts_of, state_of};

/// The memory of a session without subscriptions, including its entries in the indexes.
const SESSION_BYTES: usize = 1024;
/// A summary has no further filter after this many bytes.
const LISTED_FILTER_BYTES: usize = 1024;

/// A session as `__mqtt` has it.
#[derive(Clone, Debug, Default)]
pub struct SessionEntry {
    /// The request of its newest connection. The will is among the parts.
    pub(super) opened: OpenSession,
    /// Whether the session is older than that connection.
    pub(super) is_resumed: bool,
    pub(super) disconnected_at: Option<Millis>,
    parts: BTreeMap<PartKey, Part>,
    part_bytes: usize,
    shared_filters: BTreeSet<Filter>,
    /// The parts whose records are outdated.
    pub(super) changed: BTreeSet<PartKey>,
}

impl SessionEntry {
    /// The request of its newest connection, without the will.
    pub fn opened(&self) -> &OpenSession {
        &self.opened
    }

    /// What its connections have saved.
    pub fn state(&self) -> SessionState {
        state_of(self.parts.values())
    }

    pub(super) fn key(&self) -> &SessionKey {
        &self.opened.key
    }

    pub(super) fn part(&self, key: &PartKey) -> Option<&Part> {
        self.parts.get(key)
    }

    pub(super) fn part_keys(&self) -> impl Iterator<Item = &PartKey> {
        self.parts.keys()
    }

    pub(super) fn shared_filters(&self) -> &BTreeSet<Filter> {
        &self.shared_filters
    }

    pub(super) fn memory_bytes(&self) -> u64 {
        Self::memory_bytes_without_parts(self.key()) + self.part_bytes as u64
    }

    pub(super) fn memory_bytes_without_parts(key: &SessionKey) -> u64 {
        (SESSION_BYTES + 4 * key.client_id.len()) as u64
    }

    pub(super) fn put(&mut self, part: Part) {
        let key = part.key();
        if self.parts.get(&key) == Some(&part) {
            return;
        }
        self.remove(&key);
        if let PartKey::Subscription(filter) = &key
            && filter.is_shared()
        {
            self.shared_filters.insert(filter.clone());
        }
        self.part_bytes += part.memory_bytes();
        self.changed.insert(key.clone());
        self.parts.insert(key, part);
    }

    pub(super) fn remove(&mut self, key: &PartKey) {
        let Some(part) = self.parts.remove(key) else { return };
        if let PartKey::Subscription(filter) = key {
            self.shared_filters.remove(filter);
        }
        self.part_bytes -= part.memory_bytes();
        self.changed.insert(key.clone());
    }

    pub(super) fn apply(&mut self, changes: SessionChanges) {
        changes.removed.iter().for_each(|key| self.remove(key));
        changes.written.into_iter().for_each(|part| self.put(part));
    }

    /// The changes that give it this state.
    pub(super) fn changes_to(&self, state: &SessionState) -> SessionChanges {
        let written = parts_of(state);
        let kept = BTreeSet::from_iter(written.iter().map(Part::key).chain([PartKey::Will, PartKey::LastSave]));
        let removed = self.parts.keys().filter(|key| !kept.contains(key)).cloned().collect();
        SessionChanges { written, removed }
    }

    /// By how much these changes would let the memory of its filters grow. The client chooses that.
    pub(super) fn growth_by_filters(&self, changes: &SessionChanges) -> u64 {
        let is_filter = |part: &&Part| matches!(part, Part::Subscription(_));
        let added = changes.written.iter().filter(is_filter).filter(|part| !self.parts.contains_key(&part.key()));
        let removed = changes.removed.iter().filter_map(|key| self.parts.get(key)).filter(is_filter);
        let added_bytes: usize = added.map(Part::memory_bytes).sum();
        added_bytes.saturating_sub(removed.map(Part::memory_bytes).sum()) as u64
    }

    /// Gives it to a new connection.
    pub(super) fn connect(&mut self, mut opened: OpenSession) {
        match opened.will.take() {
            Some(message) => self.put(Part::Will { connection: opened.connection.number, message }),
            None => self.remove(&PartKey::Will),
        }
        self.opened = opened;
        self.disconnected_at = None;
    }

    pub(super) fn will(&self) -> Option<&RoutedMessage> {
        match self.parts.get(&PartKey::Will)? {
            Part::Will { connection, message } if *connection == self.opened.connection.number => Some(message),
            _ => None,
        }
    }

    /// The number of its connection's last save.
    pub(super) fn sequence(&self) -> u64 {
        match self.parts.get(&PartKey::LastSave) {
            Some(Part::LastSave { connection, sequence }) if *connection == self.opened.connection.number => *sequence,
            _ => 0,
        }
    }

    pub(super) fn set_sequence(&mut self, sequence: u64) {
        self.put(Part::LastSave { connection: self.opened.connection.number, sequence });
    }

    pub(super) fn answer_to_open(&self) -> MqttAnswer {
        MqttAnswer::Opened(self.is_resumed.then(|| Box::new(self.state())))
    }

    pub(super) fn connection(&self) -> Option<&ConnectionId> {
        self.disconnected_at.is_none().then_some(&self.opened.connection)
    }

    pub(super) fn disconnect(&mut self, now: Millis) {
        self.disconnected_at = Some(now);
        self.remove(&PartKey::Trouble);
        if self.opened.expiry_seconds == 0 {
            self.apply(self.changes_to(&SessionState::default()));
        }
    }

    /// Makes it expire now, which also makes its will due.
    pub(super) fn end(&mut self, now: Millis) {
        self.opened.expiry_seconds = 0;
        self.disconnect(now);
    }

    pub(super) fn expires_at(&self) -> Option<Millis> {
        self.after_disconnect(self.opened.expiry_seconds)
    }

    pub(super) fn is_expired(&self, now: Millis) -> bool {
        self.expires_at().is_some_and(|time| time <= now)
    }

    pub(super) fn will_due_at(&self) -> Option<Millis> {
        self.will()?;
        self.after_disconnect(self.opened.will_delay_seconds.min(self.opened.expiry_seconds))
    }

    /// A delay of 0 is over on every clock, including that of a later leader whose clock is behind.
    fn after_disconnect(&self, seconds: u32) -> Option<Millis> {
        self.disconnected_at
            .map(|time| if seconds == 0 { 0 } else { time.saturating_add(Millis::from(seconds) * 1000) })
    }

    pub(super) fn has_trouble(&self) -> bool {
        self.parts.contains_key(&PartKey::Trouble)
    }

    pub(super) fn has_missed(&self) -> bool {
        matches!(self.parts.get(&PartKey::Counters), Some(Part::Counters { missed: 1.., .. }))
    }

    pub(super) fn summary(&self, now: Millis) -> SessionSummary {
        let mut summary = SessionSummary {
            key: self.key().clone(),
            server: self.connection().map(|connection| connection.server.id.clone()),
            filters: Vec::new(),
            filter_count: 0,
            positions: Positions::new(),
            lag: None,
            missed: 0,
            expires_in_seconds: self.expires_at().map(|time| (time.saturating_sub(now) / 1000).try_into().unwrap_or(0)),
            trouble: None,
        };
        let mut filter_bytes = 0;
        for part in self.parts.values() {
            match part {
                Part::Subscription(subscription) => {
                    summary.filter_count += 1;
                    filter_bytes += subscription.filter.as_str().len();
                    if filter_bytes <= LISTED_FILTER_BYTES {
                        summary.filters.push(subscription.filter.as_str().to_owned());
                    }
                }
                Part::Position { partition, offset: Some(offset), .. } if self.connection().is_none() => {
                    summary.positions.insert((*partition).into(), Offset::new(*offset));
                }
                Part::Counters { missed, lag, .. } => {
                    summary.missed = *missed;
                    summary.lag = *lag;
                }
                Part::Trouble(text) => summary.trouble = Some(text.clone()),
                _ => {}
            }
        }
        if summary.filter_count == 0 {
            summary.lag = Some(0);
        } else if summary.filter_count == self.shared_filters.len() as u64 {
            // Only their queues know it.
            summary.lag = None;
        }
        summary
    }
}
