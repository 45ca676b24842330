//! The pending messages of one queue on one server, with the indexes that find them by phase.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::Range;

use liftbridge_coordinator::Millis;
use liftbridge_types::Offset;

use crate::state::{PendingRange, Phase, StreamPartition};

/// Names a range by its partition and its end. So the first range after an offset is the one that has it.
pub(crate) type Key = (StreamPartition, Offset);

/// The two kinds of available ranges.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RangeKind {
    Ordinary,
    /// See [`PendingRange::is_suspect`].
    Suspect,
}

/// The ranges of a partition never overlap.
#[derive(Debug, Default)]
pub(crate) struct PendingRanges {
    ranges: BTreeMap<Key, PendingRange>,
    /// The ends of locks and of delays.
    timers: BTreeSet<(Millis, Key)>,
    /// The available ranges that are no suspects.
    available: BTreeSet<Key>,
    /// The available ranges that are.
    suspects: BTreeSet<Key>,
    /// The ranges that each worker holds.
    in_flight: BTreeMap<u64, BTreeSet<Key>>,
    dead_lettering: BTreeSet<Key>,
    counts: BTreeMap<StreamPartition, u64>,
    count: u64,
    /// An error counts for each of its ranges.
    error_bytes: u64,
}

impl PendingRanges {
    /// The caller has taken out all ranges that overlap this one.
    pub(crate) fn put(&mut self, stream_partition: StreamPartition, pending: PendingRange) {
        let key = (stream_partition, pending.offsets.end);
        match &pending.phase {
            Phase::Available if pending.is_suspect() => {
                self.suspects.insert(key);
            }
            Phase::Available => {
                self.available.insert(key);
            }
            Phase::InFlight { worker, until } => {
                self.timers.insert((*until, key));
                self.in_flight.entry(*worker).or_default().insert(key);
            }
            Phase::Waiting { due, .. } => {
                self.timers.insert((*due, key));
            }
            Phase::DeadLettering { final_failure, .. } => {
                self.dead_lettering.insert(key);
                self.error_bytes += final_failure.error.len() as u64;
            }
        }
        *self.counts.entry(stream_partition).or_default() += pending.count();
        self.count += pending.count();
        self.ranges.insert(key, pending);
    }

    pub(crate) fn take(&mut self, key: Key) -> Option<PendingRange> {
        let pending = self.ranges.remove(&key)?;
        match &pending.phase {
            Phase::Available => {
                if !self.suspects.remove(&key) {
                    self.available.remove(&key);
                }
            }
            Phase::InFlight { worker, until } => {
                self.timers.remove(&(*until, key));
                if let Some(held) = self.in_flight.get_mut(worker) {
                    held.remove(&key);
                    if held.is_empty() {
                        self.in_flight.remove(worker);
                    }
                }
            }
            Phase::Waiting { due, .. } => {
                self.timers.remove(&(*due, key));
            }
            Phase::DeadLettering { final_failure, .. } => {
                self.dead_lettering.remove(&key);
                self.error_bytes -= final_failure.error.len() as u64;
            }
        }

        match self.counts.get_mut(&key.0) {
            Some(count) if *count > pending.count() => *count -= pending.count(),
            _ => {
                self.counts.remove(&key.0);
            }
        }
        self.count -= pending.count();
        Some(pending)
    }

    /// Takes out the messages among `offsets` whose range is wanted, ascending. The rest of each range stays.
    pub(crate) fn cut(
        &mut self,
        stream_partition: StreamPartition,
        offsets: &Range<Offset>,
        is_wanted: impl Fn(&PendingRange) -> bool,
    ) -> Vec<PendingRange> {
        let ends = Vec::from_iter(
            self.overlapping(stream_partition, offsets).filter(|it| is_wanted(it)).map(|it| it.offsets.end),
        );
        let mut cut = Vec::with_capacity(ends.len());
        for end in ends {
            let Some(pending) = self.take((stream_partition, end)) else { continue };
            for rest in [Offset::ZERO..offsets.start, offsets.end..Offset::MAX] {
                if let Some(rest) = pending.within(&rest) {
                    self.put(stream_partition, rest);
                }
            }
            cut.extend(pending.within(offsets));
        }
        cut
    }

    /// The ranges that have any of these offsets, ascending.
    pub(crate) fn overlapping(
        &self,
        stream_partition: StreamPartition,
        offsets: &Range<Offset>,
    ) -> impl Iterator<Item = &PendingRange> + use<'_> {
        let end = if offsets.is_empty() { Offset::ZERO } else { offsets.end };
        let later = self.ranges.range((Excluded((stream_partition, offsets.start)), Unbounded));
        later
            .take_while(move |((of, _), pending)| *of == stream_partition && pending.offsets.start < end)
            .map(|(_, pending)| pending)
    }

    /// All ranges of a partition, ascending.
    pub(crate) fn of(&self, stream_partition: StreamPartition) -> impl Iterator<Item = &PendingRange> {
        self.overlapping(stream_partition, &(Offset::ZERO..Offset::MAX))
    }

    /// The first available range in a wanted partition, among the suspects or among the others.
    pub(crate) fn first_available(
        &self,
        kind: RangeKind,
        is_wanted: impl Fn(StreamPartition) -> bool,
    ) -> Option<(StreamPartition, &PendingRange)> {
        let keys = match kind {
            RangeKind::Ordinary => &self.available,
            RangeKind::Suspect => &self.suspects,
        };
        let next_partition =
            |(stream_partition, _): &&Key| keys.range((Excluded((*stream_partition, Offset::MAX)), Unbounded)).next();
        let key = std::iter::successors(keys.first(), next_partition)
            .find(|(stream_partition, _)| is_wanted(*stream_partition))?;
        Some((key.0, self.ranges.get(key)?))
    }

    pub(crate) fn has_available(&self) -> bool {
        !self.available.is_empty() || !self.suspects.is_empty()
    }

    pub(crate) fn held_by(&self, worker: u64) -> impl Iterator<Item = (Key, &PendingRange)> {
        self.with_ranges(self.in_flight.get(&worker).into_iter().flatten())
    }

    pub(crate) fn dead_lettering_after(&self, key: Option<Key>) -> impl Iterator<Item = (Key, &PendingRange)> {
        self.with_ranges(self.dead_lettering.range((key.map_or(Unbounded, Excluded), Unbounded)))
    }

    fn with_ranges<'a>(&'a self, keys: impl Iterator<Item = &'a Key>) -> impl Iterator<Item = (Key, &'a PendingRange)> {
        keys.filter_map(|key| Some((*key, self.ranges.get(key)?)))
    }

    /// Whether a worker holds a message, or one waits for its copy.
    pub(crate) fn has_work_under_way(&self) -> bool {
        !self.in_flight.is_empty() || !self.dead_lettering.is_empty()
    }

    pub(crate) fn first_timer(&self) -> Option<(Millis, Key)> {
        self.timers.first().copied()
    }

    pub(crate) fn count_in(&self, stream_partition: StreamPartition) -> u64 {
        self.counts.get(&stream_partition).copied().unwrap_or(0)
    }

    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    pub(crate) fn error_bytes(&self) -> u64 {
        self.error_bytes
    }
}
