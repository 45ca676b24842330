//! The offsets in a log that cannot be read, as disjoint ranges.

use std::ops::Range;

use crate::Offset;

/// Offsets that cannot be read. Readers, and the check when a log is opened, find them; a repair removes them.
///
/// Invariant: the ranges are ascending and not empty, and there is a gap between any two of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Damage(Vec<Range<Offset>>);

impl Damage {
    /// Whether there is no known damage.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The damaged ranges, in ascending order.
    pub fn ranges(&self) -> &[Range<Offset>] {
        &self.0
    }

    /// The range with the lowest offsets.
    pub fn first(&self) -> Option<&Range<Offset>> {
        self.0.first()
    }

    /// The damaged range that contains `offset`.
    pub fn at(&self, offset: Offset) -> Option<&Range<Offset>> {
        self.0.iter().find(|range| range.contains(&offset))
    }

    /// Adds a damaged range. Returns whether any part of it is new.
    pub fn add(&mut self, found: Range<Offset>) -> bool {
        let is_known = |known: &Range<Offset>| known.start <= found.start && found.end <= known.end;
        if found.is_empty() || self.0.iter().any(is_known) {
            return false;
        }
        let mut merged = found;
        self.0.retain(|known| {
            let touches = known.start <= merged.end && merged.start <= known.end;
            if touches {
                merged = known.start.min(merged.start)..known.end.max(merged.end);
            }
            !touches
        });
        let place = self.0.partition_point(|known| known.start < merged.start);
        self.0.insert(place, merged);
        true
    }

    /// Removes offsets that can be read.
    pub fn remove(&mut self, whole: &Range<Offset>) {
        let left =
            |known: Range<Offset>| [known.start..known.end.min(whole.start), known.start.max(whole.end)..known.end];
        let ranges = if whole.is_empty() { return } else { std::mem::take(&mut self.0) };
        self.0 = ranges.into_iter().flat_map(left).filter(|range| !range.is_empty()).collect();
    }

    /// The damage here that is not also in `other`.
    #[must_use]
    pub fn without(&self, other: &Self) -> Self {
        let mut left = self.clone();
        other.0.iter().for_each(|known| left.remove(known));
        left
    }

    /// The same damage in at most `ranges_max` ranges, but at least one. The last range spans all the surplus ones,
    /// together with the readable offsets between them.
    #[must_use]
    pub fn summary(&self, ranges_max: usize) -> Self {
        let (first, rest) = self.0.split_at(self.0.len().min(ranges_max.max(1) - 1));
        let spanned = rest.first().zip(rest.last()).map(|(from, to)| from.start..to.end);
        Self(first.iter().cloned().chain(spanned).collect())
    }

    /// Removes every offset before `start`, because those records were deleted.
    pub fn trim(&mut self, start: Offset) {
        self.remove(&(Offset::ZERO..start));
    }

    /// Removes every offset from `end` on, because those records were cut off.
    pub fn truncate(&mut self, end: Offset) {
        self.remove(&(end..Offset::MAX));
    }
}

impl FromIterator<Range<Offset>> for Damage {
    fn from_iter<I: IntoIterator<Item = Range<Offset>>>(ranges: I) -> Self {
        let mut damage = Self::default();
        for range in ranges {
            damage.add(range);
        }
        damage
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(start: u64, end: u64) -> Range<Offset> {
        Offset::new(start)..Offset::new(end)
    }

    fn damage(ranges: &[(u64, u64)]) -> Damage {
        Damage(ranges.iter().map(|(start, end)| range(*start, *end)).collect())
    }

    #[test]
    fn overlapping_and_adjacent_ranges_are_one_damage() {
        let mut found: Damage = [range(10, 15), range(8, 15), range(30, 31)].into_iter().collect();
        assert_eq!(found, damage(&[(8, 15), (30, 31)]));
        assert!(!found.add(range(14, 15)), "it is known");
        assert!(!found.add(range(3, 3)), "it is nothing");
        assert!(found.add(range(15, 30)));
        assert_eq!(found, damage(&[(8, 31)]));
        assert_eq!(found.at(Offset::new(30)), Some(&range(8, 31)));
        assert_eq!((found.at(Offset::new(31)), found.first()), (None, Some(&range(8, 31))));
    }

    #[test]
    fn ranges_that_both_have_in_common_are_left_out() {
        let known = damage(&[(5, 15), (20, 25)]);
        assert_eq!(known.without(&damage(&[(0, 6), (8, 9), (14, 21)])), damage(&[(6, 8), (9, 14), (21, 25)]));
        assert!(known.without(&damage(&[(5, 30)])).is_empty());
        assert_eq!(known.without(&Damage::default()), known);
    }

    #[test]
    fn a_summary_leaves_nothing_out() {
        let known = damage(&[(1, 2), (5, 6), (8, 9)]);
        assert_eq!(known.summary(3), known);
        assert_eq!(known.summary(2), damage(&[(1, 2), (5, 9)]));
        assert_eq!(known.summary(0), damage(&[(1, 9)]));
        assert_eq!(Damage::default().summary(1), Damage::default());
    }

    #[test]
    fn ranges_that_can_be_read_or_are_gone_are_no_damage_any_more() {
        let mut known = damage(&[(5, 15), (20, 25)]);
        known.remove(&range(3, 3));
        known.remove(&range(8, 10));
        assert_eq!(known, damage(&[(5, 8), (10, 15), (20, 25)]));
        known.remove(&range(12, 22));
        assert_eq!(known, damage(&[(5, 8), (10, 12), (22, 25)]));
        known.trim(Offset::new(11));
        assert_eq!(known, damage(&[(11, 12), (22, 25)]));
        known.truncate(Offset::new(24));
        assert_eq!(known, damage(&[(11, 12), (22, 24)]));
        known.trim(Offset::new(99));
        assert!(known.is_empty());
    }
}
