//! The pending messages of one queue on one server, with the indexes that find them by phase.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::Range;

use liftbridge_coordinator::Millis;
use liftbridge_types::Offset;

use crate::state::{ALL_OFFSETS, PendingRange, Phase, StreamPartition, Suspicion};

/// Names a range by its partition and its end. So the first range after an offset is the one that has it.
pub(crate) type Key = (StreamPartition, Offset);

/// Ranges of different kinds are not delivered together. See [`Suspicion`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RangeKind {
    Ordinary,
    Suspect,
    Isolated,
}

impl RangeKind {
    pub(crate) fn of(pending: &PendingRange) -> Self {
        match pending.suspicion {
            Suspicion::None | Suspicion::Noticed => Self::Ordinary,
            Suspicion::Suspect => Self::Suspect,
            Suspicion::Isolated => Self::Isolated,
        }
    }
}

/// How many messages of each kind a worker holds.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct HeldCounts([u64; 3]);

impl HeldCounts {
    pub(crate) fn of(self, kind: RangeKind) -> u64 {
        self.0[kind as usize]
    }

    pub(crate) fn total(self) -> u64 {
        self.0.iter().sum()
    }
}

#[derive(Debug, Default)]
struct Held {
    keys: BTreeSet<Key>,
    counts: HeldCounts,
}

/// The ranges of a partition never overlap.
#[derive(Debug, Default)]
pub(crate) struct PendingRanges {
    ranges: BTreeMap<Key, PendingRange>,
    /// The ends of locks and of delays.
    timers: BTreeSet<(Millis, Key)>,
    /// The available ranges of each kind.
    available: [BTreeSet<Key>; 3],
    /// The ranges that each worker holds.
    in_flight: BTreeMap<u64, Held>,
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
            Phase::Available => {
                self.available[RangeKind::of(&pending) as usize].insert(key);
            }
            Phase::InFlight { worker, until } => {
                self.timers.insert((*until, key));
                let held = self.in_flight.entry(*worker).or_default();
                held.keys.insert(key);
                held.counts.0[RangeKind::of(&pending) as usize] += pending.count();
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
                self.available[RangeKind::of(&pending) as usize].remove(&key);
            }
            Phase::InFlight { worker, until } => {
                self.timers.remove(&(*until, key));
                if let Some(held) = self.in_flight.get_mut(worker) {
                    held.keys.remove(&key);
                    held.counts.0[RangeKind::of(&pending) as usize] -= pending.count();
                    if held.keys.is_empty() {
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
        let mut cut = Vec::new();
        let mut rest = offsets.clone();
        while let Some(pending) = self.cut_first(stream_partition, &rest, &is_wanted) {
            rest.start = pending.offsets.end;
            cut.push(pending);
        }
        cut
    }

    /// The same for only the first such range.
    pub(crate) fn cut_first(
        &mut self,
        stream_partition: StreamPartition,
        offsets: &Range<Offset>,
        is_wanted: impl Fn(&PendingRange) -> bool,
    ) -> Option<PendingRange> {
        if offsets.is_empty() {
            return None;
        }
        let end = self.overlapping(stream_partition, offsets).find(|pending| is_wanted(pending))?.offsets.end;
        let pending = self.take((stream_partition, end))?;
        for rest in [Offset::ZERO..offsets.start, offsets.end..Offset::MAX] {
            if let Some(rest) = pending.within(&rest) {
                self.put(stream_partition, rest);
            }
        }
        pending.within(offsets)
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
        self.overlapping(stream_partition, &ALL_OFFSETS)
    }

    /// The first available range of a kind in a wanted partition. The partitions behind `after` come first.
    pub(crate) fn first_available(
        &self,
        kind: RangeKind,
        after: Option<StreamPartition>,
        is_wanted: impl Fn(StreamPartition) -> bool,
    ) -> Option<(StreamPartition, &PendingRange)> {
        let keys = &self.available[kind as usize];
        let first_after = |stream_partition| keys.range((Excluded((stream_partition, Offset::MAX)), Unbounded)).next();
        let from = |first| std::iter::successors(first, move |key: &&Key| first_after(key.0));
        let key = from(after.and_then(first_after))
            .chain(from(keys.first()))
            .find(|(stream_partition, _)| is_wanted(*stream_partition))?;
        Some((key.0, self.ranges.get(key)?))
    }

    pub(crate) fn has_available(&self) -> bool {
        self.available.iter().any(|keys| !keys.is_empty())
    }

    pub(crate) fn available_range_count(&self, kind: RangeKind) -> u64 {
        self.available[kind as usize].len() as u64
    }

    pub(crate) fn held_counts(&self, worker: u64) -> HeldCounts {
        self.in_flight.get(&worker).map(|held| held.counts).unwrap_or_default()
    }

    pub(crate) fn held_by(&self, worker: u64) -> impl Iterator<Item = (Key, &PendingRange)> {
        self.with_ranges(self.in_flight.get(&worker).into_iter().flat_map(|held| &held.keys))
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
