//! The machine of `__mqtt_retained`: the retained message of each topic.
//!
//! The stream decides which one that is. A server first stores a message here as a *candidate*, then appends it, and
//! then reports its offset. The candidate with the highest offset becomes the topic's *value*. If the report never
//! comes, the leader of the table looks for the candidate in the log. So the log and the table agree after any crash,
//! and a value needs no log once it is set.
//!
//! | file | job |
//! |---|---|
//! | `values` | the value of each topic, and those that it has just replaced |
//! | `candidates` | the messages whose fate is open |
//! | `reading` | the values as they were at the positions of a subscriber |

mod candidates;
mod reading;
#[cfg(test)]
mod tests;
mod values;

use std::time::Duration;

use bytes::Bytes;
use liftbridge_commitlog::Record;
use liftbridge_coordinator::{Effects, Machine, Millis, SharedTable, TableUse};

use self::candidates::Candidates;
pub use self::candidates::{CandidateId, Finding, Search, SearchedCandidate};
pub use self::reading::ReadTurn;
use self::values::{Location, Value, Values};
use crate::calls::{MqttAnswer, MqttError, ReadRetained, RetainedRequest};
use crate::encoding::DecodeError;
use crate::message::RoutedMessage;
use crate::stored::RetainedRecord;
use crate::table::{Table, TableRecord};

impl TableRecord for RetainedRecord {
    const MEMORY: &'static SharedTable = &SharedTable {
        label: "mqtt_retained",
        name: "the memory for retained messages",
        unit: "bytes",
        remedy: "delete some by publishing an empty retained message to their topics",
    };
    const TABLE_BYTES_MAX: u64 = 256 << 20;

    fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        Self::decode(bytes)
    }

    fn to_bytes(&self) -> Bytes {
        self.encode()
    }
}

/// All retained messages.
#[derive(Debug, Default)]
pub struct Retained {
    table: Table<RetainedRecord>,
    values: Values,
    candidates: Candidates,
    /// Counts the changes since the machine was loaded, to tell which of two came first.
    change_count: u64,
    now: Millis,
}

impl Machine for Retained {
    type Answer = ();
    const TABLE: &'static SharedTable = RetainedRecord::MEMORY;
    const LOAD_TIMEOUT: Duration = Duration::from_secs(2);
    const FOLLOWS_LOG: bool = false;
    const NEEDS_ALL_RECORDS: bool = true;
    const NEEDS_ORDER: bool = true;

    fn replay(&mut self, record: &Record) -> Result<(), String> {
        self.table.replay(record)
    }

    fn begin(&mut self, now: Millis) {
        self.now = now;
        for (slot, record) in self.table.take_replayed() {
            match record {
                RetainedRecord::Unplaced(value) => self.load_value(slot, Value::stored(value, None)),
                RetainedRecord::Value { value, partition, place } => {
                    self.load_value(slot, Value::stored(value, Some(Location::stored(partition, place))));
                }
                RetainedRecord::Candidate { value, server, number, partition, log_end } => {
                    let value = Value::stored(value, Some(Location::stored(partition, log_end)));
                    self.load_candidate(slot, CandidateId { server, number }, value);
                }
            }
        }
        for topic in self.values.deleted_topics() {
            self.forget_deletion(&topic);
        }
    }

    fn pass_time(&mut self, now: Millis) {
        self.now = now;
        self.expire_values();
    }

    fn deadline(&self) -> Option<Millis> {
        self.values.deadline()
    }

    fn effects(&mut self) -> &mut Effects<()> {
        &mut self.table.effects
    }

    fn table_use(&self) -> TableUse {
        self.table.table_use()
    }
}

impl Retained {
    /// Carries out a request. A [`RetainedRequest::ReadAt`] has to wait for its [turn](Self::turn_to_read) first.
    ///
    /// # Errors
    /// When the publisher has used up its share.
    pub fn handle(&mut self, request: RetainedRequest) -> Result<MqttAnswer, MqttError> {
        match request {
            RetainedRequest::Read { filter, after } => {
                let newest = ReadRetained { filter, after, positions: Default::default() };
                return Ok(MqttAnswer::Retained(self.read(&newest)));
            }
            RetainedRequest::ReadAt(read) => return Ok(MqttAnswer::Retained(self.read(&read))),
            RetainedRequest::Report(report) => return Ok(MqttAnswer::Refused(self.take_report(report))),
            RetainedRequest::Restore(routed) if self.values.get(&routed.message.topic).is_some() => {}
            RetainedRequest::Put(routed) | RetainedRequest::Restore(routed) => {
                let value = Value::new(routed, self.now, None);
                self.check_room(&value)?;
                self.set_value(value);
            }
        }
        Ok(MqttAnswer::Done)
    }

    /// All messages that have not expired at this time. A table from a backup does not know the time.
    pub fn messages_at(&self, now: Millis) -> impl Iterator<Item = RoutedMessage> {
        self.values.from("").filter_map(move |value| value.message_at(now))
    }

    /// A full table still takes a deletion, and a message that is no larger than the one that it replaces.
    fn check_room(&mut self, value: &Value) -> Result<(), MqttError> {
        if value.is_deletion() {
            return Ok(());
        }
        let replaced = self.values.get(value.topic()).filter(|before| before.owner() == value.owner());
        let growth = value.memory_bytes().saturating_sub(replaced.map_or(0, Value::memory_bytes));
        self.table.check_room(value.owner(), growth)
    }

    fn count_change(&mut self) -> u64 {
        self.change_count += 1;
        self.change_count
    }
}
