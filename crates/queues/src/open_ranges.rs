//! The open messages of one queue on one server, with the indexes that find them by phase.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::Range;

use liftbridge_coordinator::Millis;
use liftbridge_types::Offset;

use crate::state::{Open, Phase, StreamPartition};

/// Names a range by its partition and its end. So the first range after an offset is the one that has it.
pub(crate) type Key = (StreamPartition, Offset);

/// The ranges of a partition never overlap.
#[derive(Debug, Default)]
pub(crate) struct OpenRanges {
    ranges: BTreeMap<Key, Open>,
    /// The ends of locks and of delays.
    timers: BTreeSet<(Millis, Key)>,
    /// The free ranges that are no suspects.
    free: BTreeSet<Key>,
    /// The free ranges that are.
    suspects: BTreeSet<Key>,
    given: BTreeMap<u64, BTreeSet<Key>>,
    leaving: BTreeSet<Key>,
    counts: BTreeMap<StreamPartition, u64>,
    count: u64,
    /// An error counts for each of its ranges.
    error_bytes: u64,
}

impl OpenRanges {
    /// The caller has taken out all ranges that overlap this one.
    pub(crate) fn put(&mut self, place: StreamPartition, open: Open) {
        let key = (place, open.offsets.end);
        match &open.phase {
            Phase::Free if open.is_suspect() => drop(self.suspects.insert(key)),
            Phase::Free => drop(self.free.insert(key)),
            Phase::Given { member, until } => {
                self.timers.insert((*until, key));
                self.given.entry(*member).or_default().insert(key);
            }
            Phase::Waiting { due, .. } => drop(self.timers.insert((*due, key))),
            Phase::Leaving { death, .. } => {
                self.leaving.insert(key);
                self.error_bytes += death.error.len() as u64;
            }
        }
        *self.counts.entry(place).or_default() += open.count();
        self.count += open.count();
        self.ranges.insert(key, open);
    }

    pub(crate) fn take(&mut self, key: Key) -> Option<Open> {
        let open = self.ranges.remove(&key)?;
        match &open.phase {
            Phase::Free => drop(self.suspects.remove(&key) || self.free.remove(&key)),
            Phase::Given { member, until } => {
                self.timers.remove(&(*until, key));
                if self.given.get_mut(member).is_some_and(|held| held.remove(&key) && held.is_empty()) {
                    self.given.remove(member);
                }
            }
            Phase::Waiting { due, .. } => drop(self.timers.remove(&(*due, key))),
            Phase::Leaving { death, .. } => {
                self.leaving.remove(&key);
                self.error_bytes -= death.error.len() as u64;
            }
        }
        match self.counts.get_mut(&key.0) {
            Some(count) if *count > open.count() => *count -= open.count(),
            _ => drop(self.counts.remove(&key.0)),
        }
        self.count -= open.count();
        Some(open)
    }

    /// Takes out the messages among `offsets` whose range is wanted, ascending. The rest of each range stays.
    pub(crate) fn cut(
        &mut self,
        place: StreamPartition,
        offsets: &Range<Offset>,
        is_wanted: impl Fn(&Open) -> bool,
    ) -> Vec<Open> {
        let ends = Vec::from_iter(self.overlapping(place, offsets).filter(|it| is_wanted(it)).map(|it| it.offsets.end));
        let mut cut = Vec::with_capacity(ends.len());
        for end in ends {
            let Some(open) = self.take((place, end)) else { continue };
            for rest in [Offset::ZERO..offsets.start, offsets.end..Offset::MAX] {
                open.within(&rest).into_iter().for_each(|rest| self.put(place, rest));
            }
            cut.extend(open.within(offsets));
        }
        cut
    }

    /// The ranges that have any of these offsets, ascending.
    pub(crate) fn overlapping(
        &self,
        place: StreamPartition,
        offsets: &Range<Offset>,
    ) -> impl Iterator<Item = &Open> + use<'_> {
        let end = if offsets.is_empty() { Offset::ZERO } else { offsets.end };
        let later = self.ranges.range((Excluded((place, offsets.start)), Unbounded));
        later.take_while(move |((of, _), open)| *of == place && open.offsets.start < end).map(|(_, open)| open)
    }

    /// All ranges of a partition, ascending.
    pub(crate) fn of(&self, place: StreamPartition) -> impl Iterator<Item = &Open> {
        self.overlapping(place, &(Offset::ZERO..Offset::MAX))
    }

    /// The first free range in a wanted partition, among the suspects or among the others.
    pub(crate) fn first_free(
        &self,
        is_suspect: bool,
        is_wanted: impl Fn(StreamPartition) -> bool,
    ) -> Option<(StreamPartition, &Open)> {
        let keys = if is_suspect { &self.suspects } else { &self.free };
        let next_partition = |(place, _): &&Key| keys.range((Excluded((*place, Offset::MAX)), Unbounded)).next();
        let key = std::iter::successors(keys.first(), next_partition).find(|(place, _)| is_wanted(*place))?;
        Some((key.0, self.ranges.get(key)?))
    }

    pub(crate) fn has_free(&self) -> bool {
        !self.free.is_empty() || !self.suspects.is_empty()
    }

    pub(crate) fn held_by(&self, member: u64) -> impl Iterator<Item = (Key, &Open)> {
        self.with_ranges(self.given.get(&member).into_iter().flatten())
    }

    pub(crate) fn leaving_after(&self, key: Option<Key>) -> impl Iterator<Item = (Key, &Open)> {
        self.with_ranges(self.leaving.range((key.map_or(Unbounded, Excluded), Unbounded)))
    }

    fn with_ranges<'a>(&'a self, keys: impl Iterator<Item = &'a Key>) -> impl Iterator<Item = (Key, &'a Open)> {
        keys.filter_map(|key| Some((*key, self.ranges.get(key)?)))
    }

    /// Whether a member holds a message, or one waits for its copy.
    pub(crate) fn has_work_under_way(&self) -> bool {
        !self.given.is_empty() || !self.leaving.is_empty()
    }

    pub(crate) fn first_timer(&self) -> Option<(Millis, Key)> {
        self.timers.first().copied()
    }

    pub(crate) fn count_in(&self, place: StreamPartition) -> u64 {
        self.counts.get(&place).copied().unwrap_or(0)
    }

    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    pub(crate) fn error_bytes(&self) -> u64 {
        self.error_bytes
    }
}
