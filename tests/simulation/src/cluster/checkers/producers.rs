//! The rules for messages that clients repeat, each in its own file. Most of them judge the records of a partition:
//! those of one replica together with the committed ones that it has removed, or all that were ever committed.

mod atomic;
mod duplicates;
mod ids;
mod memory;
mod once;
mod order;
mod refusals;
mod tables;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;

use liftbridge_types::{Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};

pub(in crate::cluster) use atomic::check_atomic;
pub(in crate::cluster) use duplicates::{Duplicates, check_committed_first};
pub(in crate::cluster) use ids::{IdWindow, check_id_count, check_ids};
pub(in crate::cluster) use memory::check_memory;
pub(in crate::cluster) use once::check_once;
pub(in crate::cluster) use order::check_order;
pub(in crate::cluster) use refusals::{SentMessages, check_denial};
pub(in crate::cluster) use tables::{Tables, check_table_is_complete, check_table_is_true};

use crate::cluster::words::PartitionKey;

/// The part of a stamp that stays the same when a message is sent again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Mark {
    producer: ProducerId,
    epoch: ProducerEpoch,
    sequence: Sequence,
}

impl fmt::Display for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "sequence {} of producer {} in epoch {}", self.sequence, self.producer, self.epoch)
    }
}

/// A message as its client has sent it.
#[derive(Clone, Copy, Debug)]
struct Sent {
    number: u64,
    mark: Option<Mark>,
    id: Option<u64>,
    /// Its position in its parcel, and the number of messages there.
    index: u64,
    count: u64,
}

/// A message in a log.
#[derive(Clone, Copy, Debug)]
pub(in crate::cluster) struct Record {
    sent: Sent,
    time: Timestamp,
}

/// Records of one partition. Some may be missing: they were damaged, or removed before they were read.
pub(in crate::cluster) type Records = BTreeMap<Offset, Record>;

/// All records that a server has shown as committed.
#[derive(Debug, Default)]
pub(in crate::cluster) struct History {
    partitions: BTreeMap<PartitionKey, Records>,
    offsets: BTreeMap<u64, Offset>,
}

impl History {
    /// Notes a committed record.
    pub(in crate::cluster) fn on_committed(&mut self, partition: PartitionKey, at: Offset, record: Record) {
        self.partitions.entry(partition).or_default().insert(at, record);
        self.offsets.insert(record.sent.number, at);
    }

    /// The offset of the message with this number.
    pub(in crate::cluster) fn offset_of(&self, number: u64) -> Option<Offset> {
        self.offsets.get(&number).copied()
    }

    /// The records of a partition before `end`.
    pub(in crate::cluster) fn before(&self, partition: PartitionKey, end: Offset) -> Records {
        let records = self.partitions.get(&partition).into_iter().flat_map(|records| records.range(..end));
        records.map(|(offset, record)| (*offset, *record)).collect()
    }

    /// The records of each partition.
    pub(in crate::cluster) fn partitions(&self) -> impl Iterator<Item = (PartitionKey, &Records)> {
        self.partitions.iter().map(|(key, records)| (*key, records))
    }
}
