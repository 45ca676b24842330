//! Turns a flood of equal denials or logins into one record a minute.

use std::collections::HashMap;

use crate::queue::Entry;

/// How many equal events of a minute get a record of their own.
pub(crate) const SINGLE_RECORDS_MAX: u64 = 10;
/// How many different events are remembered in a minute. Further ones are not merged.
const KINDS_MAX: usize = 4096;

/// How often each event has happened in this minute.
#[derive(Debug, Default)]
pub(crate) struct Merging {
    counts: HashMap<String, u64>,
}

impl Merging {
    /// Counts an event. Returns whether it needs no record of its own.
    pub(crate) fn merges(&mut self, fields: String) -> bool {
        if self.counts.len() >= KINDS_MAX && !self.counts.contains_key(&fields) {
            return false;
        }
        let count = self.counts.entry(fields).or_default();
        *count += 1;
        *count > SINGLE_RECORDS_MAX
    }

    /// The records for the events that were merged.
    pub(crate) fn into_entries(self) -> impl Iterator<Item = Entry> {
        let merged = self.counts.into_iter().filter(|(_, count)| *count > SINGLE_RECORDS_MAX);
        merged.map(|(fields, count)| Entry::new(fields, count - SINGLE_RECORDS_MAX))
    }
}
