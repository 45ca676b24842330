//! Counts for each broker in how many partitions of a stream it has some role, while brokers take over from each
//! other.

use std::collections::BTreeMap;

use liftbridge_types::{BrokerId, StreamId};

use crate::state::{Partition, Stream};

/// The counts of one stream at a time.
#[derive(Default)]
pub(crate) struct StreamCounts {
    stream: Option<StreamId>,
    counts: BTreeMap<BrokerId, u32>,
}

impl StreamCounts {
    /// Counts the brokers that `counted` returns for each partition. Does nothing if this stream is counted already.
    pub(crate) fn turn_to<'a, I>(&mut self, stream: &'a Stream, counted: impl Fn(&'a Partition) -> I)
    where
        I: IntoIterator<Item = &'a BrokerId>,
    {
        if self.stream != Some(stream.id) {
            (self.stream, self.counts) = (Some(stream.id), BTreeMap::new());
            for id in stream.partitions.iter().flat_map(counted) {
                *self.counts.entry(id.clone()).or_default() += 1;
            }
        }
    }

    /// The broker's count.
    pub(crate) fn of(&self, id: &BrokerId) -> u32 {
        self.counts.get(id).copied().unwrap_or(0)
    }

    /// Moves one partition from the count of `from` to that of `to`.
    pub(crate) fn transfer(&mut self, from: &BrokerId, to: &BrokerId) {
        let (theirs, own) = (self.of(from), self.of(to));
        self.counts.insert(from.clone(), theirs.saturating_sub(1));
        self.counts.insert(to.clone(), own + 1);
    }
}
