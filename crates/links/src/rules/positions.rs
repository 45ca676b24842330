//! Which of the source's positions a mirror stores.

use std::collections::BTreeMap;
use std::ops::Range;

use liftbridge_broker::{PositionKind, Positions};
use liftbridge_commitlog::kafka_offset;
use liftbridge_types::{Offset, group_of_cursor};

/// Positions by partition.
pub(crate) type Offsets = BTreeMap<u32, i64>;

/// What to do with one group in one stream.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Store these. There may be none.
    Store(Offsets),
    /// It has members here now.
    Leave,
    /// It has committed here. The source's positions would make it skip messages, so it is left alone from now on.
    LeaveForGood,
}

/// The source's positions, none beyond what the mirror has. A partition whose log is not known is left out.
pub(crate) fn capped(theirs: &Positions, log_of: impl Fn(u32) -> Option<Range<Offset>>) -> Offsets {
    let cap = |(&partition, &offset): (&u32, &i64)| {
        let log = log_of(partition)?;
        let (start, end) = (kafka_offset(log.start), kafka_offset(log.end));
        let offset = match theirs.kind {
            // A group's cursor is the last message that it has processed. A user's may also be the next one.
            PositionKind::Cursor if offset > end || offset == end && group_of_cursor(&theirs.name).is_some() => end - 1,
            PositionKind::Cursor => offset,
            PositionKind::Kafka => offset.min(end),
            PositionKind::Queue => offset.min(end).max(start),
        };
        (offset >= 0).then_some((partition, offset))
    };
    theirs.offsets.iter().filter_map(cap).collect()
}

/// Whether a group has worked here since the link left it at `left`.
pub(crate) fn has_committed(own: &Positions, left: &Offsets) -> bool {
    let has_moved = |(partition, offset)| left.get(partition) != Some(offset);
    if own.kind == PositionKind::Queue { own.queue.has_worked } else { own.offsets.iter().any(has_moved) }
}

/// `left` is how the link has last left or found the group. In a former source, the groups are those of the new one,
/// and their last commits come late. So only members count there.
pub(crate) fn step(wanted: Offsets, own: Option<&Positions>, left: Option<&Offsets>, was_source: bool) -> Step {
    let Some(own) = own else { return Step::Store(wanted) };
    if left.is_some_and(|left| has_committed(own, left)) && !was_source {
        return Step::LeaveForGood;
    }
    if own.has_members {
        return Step::Leave;
    }
    let differs = |partition: &u32, offset: &i64| own.offsets.get(partition) != Some(offset);
    let takes_all = own.kind == PositionKind::Queue && wanted.iter().any(|(partition, it)| differs(partition, it));
    Step::Store(wanted.into_iter().filter(|(partition, it)| takes_all || differs(partition, it)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(kind: PositionKind, name: &str, offset: i64) -> Positions {
        let (name, stream, offsets) = (name.to_owned(), "orders".to_owned(), [(0, offset)].into());
        Positions { kind, name, stream, offsets, has_members: false, queue: Default::default() }
    }

    #[test]
    fn no_position_is_beyond_the_mirror() {
        let cap = |theirs, end| capped(&theirs, |_| Some(Offset::ZERO..Offset::new(end))).get(&0).copied();
        assert_eq!([7, 10, 11].map(|it| cap(at(PositionKind::Kafka, "a", it), 10)), [Some(7), Some(10), Some(10)]);
        assert_eq!([7, 10, 11].map(|it| cap(at(PositionKind::Cursor, "a", it), 10)), [Some(7), Some(10), Some(9)]);
        assert_eq!(cap(at(PositionKind::Cursor, "a", 3), 0), None);
    }

    #[test]
    fn a_group_that_works_in_the_mirror_is_left_alone() {
        let (wanted, own) = (|| Offsets::from([(0, 9)]), at(PositionKind::Kafka, "a", 5));
        assert_eq!(step(wanted(), Some(&own), Some(&own.offsets), false), Step::Store(wanted()));
        assert_eq!(step(wanted(), Some(&own), Some(&[(0, 4)].into()), false), Step::LeaveForGood);
        assert_eq!(step(wanted(), Some(&own), Some(&[(0, 4)].into()), true), Step::Store(wanted()));
        assert_eq!(step(wanted(), Some(&Positions { has_members: true, ..own }), None, true), Step::Leave);
    }
}
