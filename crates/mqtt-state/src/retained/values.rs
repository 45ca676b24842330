//! The value of each topic, and those that it has just replaced.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;
use std::time::Duration;

use liftbridge_auth::Owner;
use liftbridge_coordinator::{Millis, Slot};
use liftbridge_types::Offset;

use super::Retained;
use crate::message::{RoutedMessage, TopicMessage};
use crate::position::{EpochOffset, PartitionKey};
use crate::stored::{self, RetainedRecord, RetainedValue};
use crate::table::EXPIRED_AT_ONCE_MAX;

/// Replaced values stay in memory for a moment, because a busy topic changes between a SUBSCRIBE and its read.
const REPLACED_TIME: Millis = 1000;
const REPLACED_BYTES_MAX: u64 = 16 << 20;

/// An offset of a partition. The epoch is that of the leader before the append, or at the search that found it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Location {
    pub(super) partition: PartitionKey,
    pub(super) at: EpochOffset,
}

impl Location {
    pub(super) fn stored(partition: stored::Partition, at: stored::OffsetInEpoch) -> Self {
        Self { partition: partition.into(), at: at.into() }
    }

    pub(super) fn moved_to(self, offset: Offset) -> Self {
        Self { at: EpochOffset { offset, ..self.at }, ..self }
    }
}

/// How the table has learned that a message is in its stream. The later variant is the stronger one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Evidence {
    /// The log has a message with its topic and payload, which may be another one.
    Search,
    /// Its server has appended it. A loaded value counts as this, too.
    Report,
}

/// A message with the retain flag.
#[derive(Debug)]
pub(super) struct Value {
    pub(super) routed: RoutedMessage,
    pub(super) stored_at: Millis,
    /// `None` if it is from a backup or from release 0.1.3, or if its log has lost the place.
    pub(super) place: Option<Location>,
    /// The change of the machine at which it became a candidate, or later the value. 0 if it was loaded.
    pub(super) change: u64,
    pub(super) evidence: Evidence,
}

impl Value {
    pub(super) fn new(routed: RoutedMessage, stored_at: Millis, place: Option<Location>) -> Self {
        Self { routed, stored_at, place, change: 0, evidence: Evidence::Report }
    }

    pub(super) fn stored(RetainedValue { routed, stored_at }: RetainedValue, place: Option<Location>) -> Self {
        Self::new(routed, stored_at, place)
    }

    /// A copy with the place that a search has found.
    pub(super) fn found_at(&self, place: Option<Location>) -> Self {
        Self { routed: self.routed.clone(), place, evidence: Evidence::Search, ..*self }
    }

    pub(super) fn topic(&self) -> &str {
        &self.routed.message.topic
    }

    pub(super) fn owner(&self) -> Option<&Owner> {
        self.routed.owner.as_ref()
    }

    /// An empty payload deletes the retained message [MQTT-3.3.1-6].
    pub(super) fn is_deletion(&self) -> bool {
        self.routed.message.payload.is_empty()
    }

    pub(super) fn memory_bytes(&self) -> u64 {
        (size_of::<Self>() + self.routed.message.memory_bytes()) as u64
    }

    /// The message with what is left of its expiry interval. `None` if nothing is, or if it is a deletion.
    pub(super) fn message_at(&self, now: Millis) -> Option<RoutedMessage> {
        let age = Duration::from_millis(now.saturating_sub(self.stored_at).try_into().unwrap_or(0));
        if self.is_deletion() || self.routed.message.lifetime().is_some_and(|lifetime| age >= lifetime) {
            return None;
        }
        let mut routed = self.routed.clone();
        routed.message.properties.expiry_seconds = routed.message.seconds_left(age);
        Some(routed)
    }

    /// Whether this former candidate is later in the log than the present value.
    fn follows(&self, present: &Self) -> bool {
        // It was appended after the other one was committed. Its offset can be lower, after an unclean election.
        if self.change > present.change {
            return true;
        }
        match (self.place, present.place) {
            // A search gives one offset to all candidates with the same content.
            (Some(own), Some(other)) if own.partition == other.partition => {
                (own.at.offset, self.evidence, self.stored_at) >= (other.at.offset, present.evidence, present.stored_at)
            }
            // The topic has got another stream or partition, and no log has both.
            _ => self.stored_at >= present.stored_at,
        }
    }

    /// Whether the offsets of the two values show their order. A forced election or a gap in the log can break that.
    fn is_placed_before(&self, successor: &Self) -> bool {
        match (self.place, successor.place) {
            (None, _) => true,
            (Some(own), Some(next)) => own.partition == next.partition && own.at.offset <= next.at.offset,
            (Some(_), None) => false,
        }
    }

    /// A value without a place counts as the first of its log.
    fn offset(&self) -> Offset {
        self.place.map_or(Offset::ZERO, |place| place.at.offset)
    }

    fn expiry(&self) -> Option<(Millis, String)> {
        let lifetime = Millis::try_from(self.routed.message.lifetime()?.as_millis()).ok()?;
        Some((self.stored_at.saturating_add(lifetime), self.topic().to_owned()))
    }
}

#[derive(Debug)]
struct Row {
    slot: Slot,
    value: Box<Value>,
    /// The topic's values from this offset on are all in memory. An earlier one may have had a successor that is
    /// forgotten, so no subscriber gets it.
    complete_from: Offset,
}

#[derive(Debug)]
struct Replaced {
    value: Box<Value>,
    until: Millis,
}

#[derive(Debug, Default)]
pub(super) struct Values {
    by_topic: BTreeMap<String, Row>,
    expiries: BTreeSet<(Millis, String)>,
    /// The values that each topic had a moment ago, and the order in which they are forgotten.
    replaced: BTreeMap<String, VecDeque<Replaced>>,
    replaced_until: VecDeque<(Millis, String)>,
    replaced_bytes: u64,
}

impl Values {
    pub(super) fn get(&self, topic: &str) -> Option<&Value> {
        self.by_topic.get(topic).map(|row| &*row.value)
    }

    /// Whether the topic's value is in the partition of this place, and not before it.
    pub(super) fn is_at_or_after(&self, topic: &str, place: Location) -> bool {
        let own = self.get(topic).and_then(|value| value.place);
        own.is_some_and(|own| own.partition == place.partition && own.at.offset >= place.at.offset)
    }

    /// The values of this topic and of all that sort after it.
    pub(super) fn from(&self, topic: &str) -> impl Iterator<Item = &Value> + use<'_> {
        self.by_topic.range::<str, _>((Bound::Included(topic), Bound::Unbounded)).map(|(_, row)| &*row.value)
    }

    pub(super) fn replaced(&self, topic: &str) -> impl Iterator<Item = &Value> + use<'_> {
        let complete_from = self.by_topic.get(topic).map_or(Offset::ZERO, |row| row.complete_from);
        let values = self.replaced.get(topic).into_iter().flatten().map(|replaced| &*replaced.value);
        values.filter(move |value| value.offset() >= complete_from)
    }

    pub(super) fn deleted_topics(&self) -> Vec<String> {
        self.from("").filter(|value| value.is_deletion()).map(|value| value.topic().to_owned()).collect()
    }

    pub(super) fn deadline(&self) -> Option<Millis> {
        self.expiries.first().into_iter().chain(self.replaced_until.front()).map(|(time, _)| *time).min()
    }

    fn remember(&mut self, value: Box<Value>, now: Millis) {
        self.replaced_bytes += value.memory_bytes();
        let until = now.saturating_add(REPLACED_TIME);
        self.replaced_until.push_back((until, value.topic().to_owned()));
        self.replaced.entry(value.topic().to_owned()).or_default().push_back(Replaced { value, until });
        self.forget_replaced(now);
    }

    fn forget_replaced_of(&mut self, topic: &str) {
        for forgotten in self.replaced.remove(topic).into_iter().flatten() {
            self.replaced_bytes -= forgotten.value.memory_bytes();
        }
    }

    fn forget_replaced(&mut self, now: Millis) {
        while let Some((until, topic)) =
            self.replaced_until.pop_front_if(|(until, _)| *until <= now || self.replaced_bytes > REPLACED_BYTES_MAX)
        {
            let Some(values) = self.replaced.get_mut(&topic) else { continue };
            // The value of this timer may have been forgotten early.
            let Some(Replaced { value: forgotten, .. }) = values.pop_front_if(|it| it.until <= until) else { continue };
            self.replaced_bytes -= forgotten.memory_bytes();
            if let Some(row) = self.by_topic.get_mut(&topic) {
                row.complete_from = row.complete_from.max(forgotten.offset().next()).min(row.value.offset());
            }
            if values.is_empty() {
                self.replaced.remove(&topic);
            }
        }
    }
}

impl Retained {
    /// Takes a candidate that is committed in its stream.
    pub(super) fn offer_value(&mut self, value: Value) {
        if self.values.get(value.topic()).is_none_or(|present| value.follows(present)) {
            self.set_value(value);
        } else {
            self.values.remember(Box::new(value), self.now);
        }
    }

    pub(super) fn set_value(&mut self, mut value: Value) {
        // Without an offset, a deletion could not be compared with a candidate. And release 0.1.3 has no such record.
        if value.is_deletion() && value.place.is_none() {
            return self.delete_value(value.topic());
        }
        value.change = self.count_change();
        let replaced = self.unlink_value(value.topic());
        let slot = replaced.as_ref().map_or_else(|| self.table.new_slot(), |row| row.slot);
        // A subscriber gets the replaced value with the highest offset, so none may stay whose offset misleads.
        let replaced = replaced.filter(|row| row.value.is_placed_before(&value));
        if replaced.is_none() {
            self.values.forget_replaced_of(value.topic());
        }
        let complete_from = replaced.as_ref().map_or(value.offset(), |row| row.complete_from.min(value.offset()));
        let stored = self.to_stored(&value);
        let record = match value.place {
            Some(place) => {
                RetainedRecord::Value { value: stored, partition: place.partition.into(), place: place.at.into() }
            }
            None => RetainedRecord::Unplaced(stored),
        };
        self.table.write(slot, &record);
        self.link_value(Row { slot, value: Box::new(value), complete_from });
        if let Some(row) = replaced {
            self.values.remember(row.value, self.now);
        }
    }

    pub(super) fn to_stored(&self, value: &Value) -> RetainedValue {
        RetainedValue { routed: value.routed.clone(), stored_at: self.table.wall_time(value.stored_at) }
    }

    pub(super) fn load_value(&mut self, slot: Slot, value: Value) {
        self.delete_value(value.topic());
        self.link_value(Row { slot, complete_from: value.offset(), value: Box::new(value) });
    }

    /// A deletion stays while its topic has candidates, because one of them may be earlier in the log.
    pub(super) fn forget_deletion(&mut self, topic: &str) {
        if self.values.get(topic).is_some_and(Value::is_deletion) && !self.candidates.has_topic(topic) {
            self.delete_value(topic);
        }
    }

    /// An expired value counts as a deletion.
    pub(super) fn expire_values(&mut self) {
        self.values.forget_replaced(self.now);
        let expired = self.values.expiries.iter().take_while(|(time, _)| *time <= self.now).take(EXPIRED_AT_ONCE_MAX);
        for (_, topic) in Vec::from_iter(expired.cloned()) {
            let Some(mut row) = self.unlink_value(&topic) else { continue };
            row.value.routed.message = TopicMessage { topic: topic.clone(), ..TopicMessage::default() };
            self.link_value(row);
            self.forget_deletion(&topic);
        }
    }

    fn delete_value(&mut self, topic: &str) {
        if let Some(row) = self.unlink_value(topic) {
            self.table.delete(row.slot);
        }
    }

    fn link_value(&mut self, row: Row) {
        self.table.holdings.add(row.value.owner(), row.value.memory_bytes());
        self.values.expiries.extend(row.value.expiry());
        self.values.by_topic.insert(row.value.topic().to_owned(), row);
    }

    fn unlink_value(&mut self, topic: &str) -> Option<Row> {
        let row = self.values.by_topic.remove(topic)?;
        self.table.holdings.remove(row.value.owner(), row.value.memory_bytes());
        if let Some(expiry) = row.value.expiry() {
            self.values.expiries.remove(&expiry);
        }
        Some(row)
    }
}
