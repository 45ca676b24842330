//! Each takeover leaves a gap, and mirrors note the gaps that they copy. So the gaps are the family tree of a log: two
//! logs are the same up to the first gap that only one of them has. What a log has from there on are its strays.

use std::ops::Range;

use liftbridge_proto::v1::Gap;
use liftbridge_types::Offset;

pub(crate) fn offsets(gap: &Gap) -> Range<Offset> {
    Offset::new(gap.start)..Offset::new(gap.end)
}

/// The gaps that start before `end`.
pub(crate) fn before(gaps: &[Gap], end: Offset) -> Vec<Gap> {
    gaps.iter().filter(|gap| gap.start < end.get()).copied().collect()
}

/// Where two logs part, if that is before `end`.
pub(crate) fn fork(one: &[Gap], other: &[Gap], end: Offset) -> Option<Offset> {
    let unshared = one.iter().chain(other).filter(|gap| !one.contains(gap) || !other.contains(gap));
    unshared.map(|gap| Offset::new(gap.start)).min().filter(|start| *start < end)
}

/// How a log differs from that of its new source.
pub(crate) struct Divergence {
    /// The offsets from the fork to the end of this log.
    pub(crate) parted: Range<Offset>,
    pub(crate) strays: Vec<Range<Offset>>,
    /// Whether the source has skipped all of `parted`. Otherwise some offset may mean two messages.
    pub(crate) is_within_gap: bool,
}

impl Divergence {
    /// `theirs` is `None` if the source lacks the partition. Then all messages here are strays.
    pub(crate) fn of(own: &[Gap], theirs: Option<&[Gap]>, end: Offset) -> Self {
        let start = match theirs {
            Some(theirs) => fork(own, theirs, end).unwrap_or(end),
            None => Offset::ZERO,
        };
        let parted = start..end;
        Self { strays: strays(own, &parted), is_within_gap: theirs.is_some_and(|gaps| covers(gaps, &parted)), parted }
    }
}

/// The parts of `parted` that may have messages. Strays in the log's own gaps were listed before.
///
/// ```text
/// parted.start                                    parted.end
/// |--strays--|  own gap  |--strays--|  own gap  |--strays--|
/// ```
fn strays(own: &[Gap], parted: &Range<Offset>) -> Vec<Range<Offset>> {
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
        let Divergence { parted, strays, is_within_gap } = Divergence::of(own, Some(theirs), Offset::new(end));
        let strays = strays.into_iter().map(|it| (it.start.get(), it.end.get()));
        (!parted.is_empty()).then(|| (strays.collect(), is_within_gap))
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
