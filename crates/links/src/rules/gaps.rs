//! Each takeover leaves a gap, and mirrors note the gaps that they copy. So the gaps are the family tree of a log: two
//! logs are the same up to the first gap that only one of them has. What a log has from there on are its strays.

use std::ops::Range;

use liftbridge_proto::v1::Gap;
use liftbridge_types::Offset;

pub(crate) fn offsets(gap: &Gap) -> Range<Offset> {
    Offset::new(gap.start)..Offset::new(gap.end)
}

/// Those that a log with this end has reached.
pub(crate) fn before(gaps: &[Gap], end: Offset) -> Vec<Gap> {
    gaps.iter().filter(|gap| gap.start < end.get()).copied().collect()
}

/// Where two logs part, if that is before `end`.
pub(crate) fn fork(one: &[Gap], other: &[Gap], end: Offset) -> Option<Offset> {
    let unshared = one.iter().chain(other).filter(|gap| !one.contains(gap) || !other.contains(gap));
    unshared.map(|gap| Offset::new(gap.start)).min().filter(|start| *start < end)
}

/// The parts of `parted` that may have messages. Strays in the log's own gaps were listed before.
pub(crate) fn strays(own: &[Gap], parted: &Range<Offset>) -> Vec<Range<Offset>> {
    let gaps = own.iter().map(offsets).filter(|gap| parted.contains(&gap.start));
    let starts = [parted.start].into_iter().chain(gaps.clone().map(|gap| gap.end));
    let ends = gaps.map(|gap| gap.start).chain([parted.end]);
    starts.zip(ends).map(|(start, end)| start..end).filter(|offsets| !offsets.is_empty()).collect()
}

/// Whether one of the gaps has all these offsets.
pub(crate) fn covers(gaps: &[Gap], covered: &Range<Offset>) -> bool {
    gaps.iter().map(offsets).any(|gap| gap.start <= covered.start && covered.end <= gap.end)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The strays of the first log, and whether it can go on as a mirror of the second.
    fn rejoined(own: &[Gap], end: u64, theirs: &[Gap]) -> Option<(Vec<(u64, u64)>, bool)> {
        let parted = fork(own, theirs, Offset::new(end))?..Offset::new(end);
        let strays = strays(own, &parted).into_iter().map(|it| (it.start.get(), it.end.get()));
        Some((strays.collect(), covers(theirs, &parted)))
    }

    #[test]
    fn strays_begin_at_the_first_gap_that_only_one_log_has() {
        let gap = |start, end, time| Gap { start, end, time };
        let first = gap(10, 100, 1);
        assert_eq!(rejoined(&[], 10, &[first]), None, "all was copied");
        assert_eq!(rejoined(&[first], 120, &[first]), None);
        assert_eq!(rejoined(&[], 15, &[first]), Some((vec![(10, 15)], true)));
        assert_eq!(rejoined(&[], 101, &[first]), Some((vec![(10, 101)], false)), "the gap is overrun");
        assert_eq!(rejoined(&[], 15, &[first, gap(120, 200, 2)]), Some((vec![(10, 15)], true)));
        assert_eq!(rejoined(&[first], 120, &[gap(10, 100, 2)]), Some((vec![(100, 120)], false)), "both took over");
        assert_eq!(rejoined(&[first], 102, &[gap(15, 105, 2)]), Some((vec![(100, 102)], false)), "one took back");
        assert_eq!(rejoined(&[gap(15, 105, 2)], 107, &[first]), Some((vec![(10, 15), (105, 107)], false)));
    }
}
