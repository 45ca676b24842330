//! Which tombstones of a partition may be removed. Its leader decides, and each replica removes them by itself.

use std::collections::BTreeMap;

use liftbridge_types::{Offset, Timestamp};

use crate::log_index::LogIndex;

/// The end of some records, and a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimedEnd {
    /// The offset after the records.
    pub end: Offset,
    /// The time.
    pub at: Timestamp,
}

/// Which tombstones of a partition may be removed, and what the others wait for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tombstones {
    /// The index of the last change. In a command, the version that it replaces.
    pub version: LogIndex,
    /// The tombstones before this offset may go. A log that ends earlier may have values that they have deleted.
    pub removable_end: Offset,
    /// The tombstones that are next, and since when no replica has their values.
    pub waiting: Option<TimedEnd>,
    /// How far links of other clusters have copied the partition, and when they were last seen. By `CLUSTER/STREAM`.
    pub copies: BTreeMap<String, TimedEnd>,
}
