//! A set of offsets that is stored as ranges.

use std::ops::Range;

use liftbridge_types::Offset;
use rangemap::RangeSet;

/// Offsets in a row take the memory of one. Empty ranges are allowed as arguments, and have no offsets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OffsetSet(RangeSet<Offset>);

impl OffsetSet {
    /// About the memory of one range.
    pub(crate) const RANGE_BYTES: usize = 32;

    /// Adds these offsets.
    pub fn insert(&mut self, offsets: Range<Offset>) {
        if !offsets.is_empty() {
            self.0.insert(offsets);
        }
    }

    /// Takes out these offsets.
    pub fn remove(&mut self, offsets: Range<Offset>) {
        if !offsets.is_empty() {
            self.0.remove(offsets);
        }
    }

    /// Whether it has no offset.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// How many of these offsets it has.
    pub fn count_among(&self, offsets: Range<Offset>) -> u64 {
        self.among(offsets).map(|range| range.end.since(range.start)).sum()
    }

    /// The number of its ranges.
    pub fn range_count(&self) -> usize {
        self.0.len()
    }

    /// Whether it has this offset.
    pub fn contains(&self, offset: Offset) -> bool {
        self.0.contains(&offset)
    }

    /// Whether it has all of these offsets.
    pub fn covers(&self, offsets: &Range<Offset>) -> bool {
        offsets.is_empty() || self.0.get(&offsets.start).is_some_and(|range| offsets.end <= range.end)
    }

    /// The first offset from this one on that it does not have.
    pub fn first_absent_from(&self, offset: Offset) -> Offset {
        self.0.get(&offset).map_or(offset, |range| range.end)
    }

    /// Its ranges, ascending.
    pub fn ranges(&self) -> impl DoubleEndedIterator<Item = Range<Offset>> {
        self.0.iter().cloned()
    }

    /// Those of these offsets that it has, ascending.
    pub fn among(&self, offsets: Range<Offset>) -> impl Iterator<Item = Range<Offset>> {
        let Range { start, end } = offsets;
        let overlapping = (start < end).then(|| self.0.overlapping(offsets)).into_iter().flatten();
        overlapping.map(move |range| range.start.max(start)..range.end.min(end))
    }

    /// Those of these offsets that it does not have, ascending.
    pub fn absent_among(&self, offsets: &Range<Offset>) -> Vec<Range<Offset>> {
        if offsets.is_empty() { Vec::new() } else { self.0.gaps(offsets).collect() }
    }
}

impl Extend<Range<Offset>> for OffsetSet {
    fn extend<I: IntoIterator<Item = Range<Offset>>>(&mut self, ranges: I) {
        ranges.into_iter().for_each(|offsets| self.insert(offsets));
    }
}

impl FromIterator<Range<Offset>> for OffsetSet {
    fn from_iter<I: IntoIterator<Item = Range<Offset>>>(ranges: I) -> Self {
        let mut set = Self::default();
        set.extend(ranges);
        set
    }
}

impl From<Range<Offset>> for OffsetSet {
    fn from(offsets: Range<Offset>) -> Self {
        Self::from_iter([offsets])
    }
}
