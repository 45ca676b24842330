//! The records that wait for the disk, and the count of those that were lost.

use std::time::SystemTime;

use metrics::Unit;

use crate::chain::time_text;
use crate::config::Class;
use crate::event::Event;

/// How much waits in memory while the disk is slow.
pub(crate) const QUEUE_BYTES_MAX: usize = 8 * 1024 * 1024;

const LOST: &str = "liftbridge_audit_lost_total";
const MERGED: &str = "liftbridge_audit_merged_total";
const QUEUE_BYTES: &str = "liftbridge_audit_queue_bytes";

/// Describes the metrics, and shows them before the first loss.
pub(crate) fn describe_metrics() {
    metrics::describe_counter!(LOST, Unit::Count, "Audit records that could not be written.");
    metrics::describe_gauge!(QUEUE_BYTES, Unit::Bytes, "Audit records that wait in memory for the disk.");
    metrics::describe_counter!(
        MERGED,
        Unit::Count,
        "Events of clients with too many records, which were only counted."
    );
    metrics::counter!(LOST).increment(0);
}

/// Counts events that have lost their details.
pub(crate) fn count_merged(count: u64) {
    if count > 0 {
        metrics::counter!(MERGED).increment(count);
    }
}

/// A record before it gets its place in the chain.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) time: SystemTime,
    pub(crate) fields: String,
    pub(crate) count: u64,
}

impl Entry {
    pub(crate) fn new(fields: String, count: u64) -> Self {
        Self { time: SystemTime::now(), fields, count }
    }

    /// A record of the audit log about itself.
    pub(crate) fn system(call: &'static str, reason: Option<&str>) -> Self {
        Self::new(Event { reason, ..Event::new(Class::System, call) }.fields(), 1)
    }
}

/// Lost records that no record reports yet.
#[derive(Clone, Debug)]
pub(crate) struct Gap {
    pub(crate) count: u64,
    pub(crate) cause: String,
    since: SystemTime,
}

impl Gap {
    pub(crate) fn entry(&self) -> Entry {
        let reason = format!("records were lost since {}: {}", time_text(self.since), self.cause);
        let event = Event { outcome: "failed", reason: Some(&reason), ..Event::new(Class::System, "Gap") };
        Entry::new(event.fields(), self.count)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Queue {
    entries: Vec<Entry>,
    bytes: usize,
    /// How many entries were ever queued. The writer reports its progress in the same count.
    pub(crate) queued_count: u64,
    pub(crate) gap: Option<Gap>,
    pub(crate) is_sync_wanted: bool,
    pub(crate) is_stopping: bool,
    pub(crate) has_writer: bool,
}

impl Queue {
    pub(crate) fn push(&mut self, entry: Entry) {
        let bytes = self.bytes + entry.fields.capacity() + size_of::<Entry>();
        if bytes > QUEUE_BYTES_MAX {
            return self.lose(1, "the disk is too slow, and the queue of records is full");
        }
        self.entries.push(entry);
        self.queued_count += 1;
        self.set_bytes(bytes);
    }

    pub(crate) fn take(&mut self) -> Vec<Entry> {
        self.set_bytes(0);
        std::mem::take(&mut self.entries)
    }

    pub(crate) fn has_work(&self) -> bool {
        !self.entries.is_empty() || self.is_sync_wanted || self.is_stopping
    }

    pub(crate) fn lose(&mut self, count: u64, cause: &str) {
        metrics::counter!(LOST).increment(count);
        let gap = self.gap.get_or_insert_with(|| Gap { count: 0, cause: String::new(), since: SystemTime::now() });
        gap.count += count;
        cause.clone_into(&mut gap.cause);
    }

    /// A record has reported `count` lost records. More may have been lost while it was written.
    pub(crate) fn note_reported(&mut self, count: u64) {
        self.gap = self.gap.take().filter(|gap| gap.count > count).map(|gap| Gap { count: gap.count - count, ..gap });
    }

    fn set_bytes(&mut self, bytes: usize) {
        self.bytes = bytes;
        metrics::gauge!(QUEUE_BYTES).set(bytes as f64);
    }
}
