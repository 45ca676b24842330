//! Which of the source's positions a mirror stores.

use std::collections::BTreeMap;
use std::ops::Range;

use liftbridge_broker::{PositionCopy, PositionKind, Positions, QueueDefinition};
use liftbridge_commitlog::kafka_offset;
use liftbridge_types::{Offset, group_of_cursor};

/// Positions by partition.
pub(crate) type Offsets = BTreeMap<u32, i64>;

/// The source's positions, none beyond what the mirror has. After a takeover, such a position could skip new messages.
/// A partition whose log is not known is left out.
pub(crate) fn capped(theirs: &Positions, log_of: impl Fn(u32) -> Option<Range<Offset>>) -> Offsets {
    let cap = |(&partition, &offset): (&u32, &i64)| {
        let log = log_of(partition)?;
        let start = kafka_offset(log.start);
        let end = kafka_offset(log.end);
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

/// Moves the positions before the start of the mirror to that start, and returns whether there were any. Kafka's
/// clients would otherwise jump to the end.
pub(crate) fn raise_to_start(positions: &mut Positions, log_of: impl Fn(u32) -> Option<Range<Offset>>) -> bool {
    let mut has_raised = false;
    for (partition, offset) in &mut positions.offsets {
        let Some(log) = log_of(*partition) else { continue };
        // A cursor names the last message that was processed.
        let first = kafka_offset(log.start) - i64::from(positions.kind == PositionKind::Cursor);
        has_raised |= *offset < first;
        *offset = first.max(*offset);
    }
    has_raised
}

/// The source's queue, with no state beyond what the mirror has. A state that ends at the position adds nothing to it.
pub(crate) fn capped_queue(theirs: &Positions, log_of: impl Fn(u32) -> Option<Range<Offset>>) -> QueueDefinition {
    let offsets = capped(theirs, &log_of);
    let mut queue = theirs.queue.clone();
    queue.states.retain(|partition, state| {
        let Some(log) = log_of(*partition) else { return false };
        state.next_offset = state.next_offset.min(log.end);
        offsets.get(partition).is_some_and(|position| *position < kafka_offset(state.next_offset))
    });
    queue
}

/// What becomes of the positions that a group has committed in this cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OwnPositions {
    /// The group works here by itself.
    Keep,
    /// This is a former source, and the group may have moved to the new one.
    FollowMovedGroup,
    /// This is a former source, and a failover has stopped the queue here.
    Replace,
    /// This is the new source after a switch, and the group may still work in the former one.
    AwaitGroup,
}

/// The terms on which a group here gets the source's positions. `None` if it keeps its own, because the source's could
/// make it skip messages. In a former source, a group follows once it has committed in the new one.
pub(crate) fn copy_mode(
    theirs: &Positions,
    own: Option<&Positions>,
    own_positions: OwnPositions,
) -> Option<PositionCopy> {
    // A queue has moved with the switch, and a group that the switch has not copied belongs to the other cluster.
    let may_come = theirs.kind != PositionKind::Queue && theirs.is_own && own.is_some();
    let replaces_own = match own_positions {
        OwnPositions::AwaitGroup if !may_come => return None,
        OwnPositions::Keep | OwnPositions::AwaitGroup => false,
        OwnPositions::FollowMovedGroup => theirs.is_own,
        OwnPositions::Replace => true,
    };
    (replaces_own || own.is_none_or(|own| !own.is_own)).then_some(PositionCopy { replaces_own })
}

/// Those of the `wanted` positions that have to be stored. A queue begins anew, so it needs all or none.
pub(crate) fn changed(wanted: Positions, own: Option<&Positions>) -> Option<Positions> {
    // A queue that takes reports has no offsets in the streams of its subscribers.
    let Some(own) = own else { return Some(wanted).filter(|it| !it.offsets.is_empty() || it.queue.takes_reports()) };
    let mut offsets = wanted.offsets.clone();
    offsets.retain(|id, offset| (own.offsets.get(id), own.texts.get(id)) != (Some(offset), wanted.texts.get(id)));
    if wanted.kind == PositionKind::Queue {
        return (!offsets.is_empty() || own.queue.settings != wanted.queue.settings).then_some(wanted);
    }
    // An equal position that was committed here becomes a copy too. Otherwise the group would seem to work here.
    if own.is_own {
        offsets.clone_from(&wanted.offsets);
    }
    (!offsets.is_empty()).then_some(Positions { offsets, ..wanted })
}

/// The same for a queue, whose states can change while its positions stay. `last` is what this controller has stored.
pub(crate) fn changed_queue(
    wanted: Positions,
    own: Option<&Positions>,
    last: Option<&QueueDefinition>,
) -> Option<Positions> {
    let has_same_states = match last {
        Some(last) => last.states == wanted.queue.states,
        None => wanted.queue.states.is_empty() && own.is_none_or(|own| own.queue.summaries.is_empty()),
    };
    if has_same_states { changed(wanted, own) } else { Some(wanted) }
}

#[cfg(test)]
mod tests {
    use liftbridge_broker::CopiedState;

    use super::*;

    fn at(kind: PositionKind, name: &str, offset: i64) -> Positions {
        Positions { offsets: [(0, offset)].into(), ..Positions::new(kind, name.to_owned(), "orders".to_owned()) }
    }

    #[test]
    fn no_position_is_beyond_the_mirror() {
        let cap = |theirs, end| capped(&theirs, |_| Some(Offset::ZERO..Offset::new(end))).get(&0).copied();
        assert_eq!([7, 10, 11].map(|it| cap(at(PositionKind::Kafka, "a", it), 10)), [Some(7), Some(10), Some(10)]);
        assert_eq!([7, 10, 11].map(|it| cap(at(PositionKind::Cursor, "a", it), 10)), [Some(7), Some(10), Some(9)]);
        assert_eq!(cap(at(PositionKind::Cursor, "a", 3), 0), None);
    }

    #[test]
    fn no_state_is_beyond_the_mirror() {
        let mut theirs = at(PositionKind::Queue, "a", 5);
        theirs.queue.states.insert(0, CopiedState { next_offset: Offset::new(10), pages: Vec::new() });
        let cap = |end| capped_queue(&theirs, |_| Some(Offset::ZERO..Offset::new(end)));
        let next_offsets = [3, 5, 7, 12].map(|end| cap(end).states.get(&0).map(|state| state.next_offset.get()));
        assert_eq!(next_offsets, [None, None, Some(7), Some(10)]);
    }

    #[test]
    fn a_group_that_works_in_the_mirror_is_left_alone() {
        let copy = at(PositionKind::Kafka, "a", 5);
        let own = Positions { is_own: true, ..copy.clone() };
        let replaces = |theirs, here, rule| copy_mode(theirs, here, rule).map(|it| it.replaces_own);
        assert_eq!(
            [None, Some(&copy), Some(&own)].map(|here| replaces(&own, here, OwnPositions::Keep)),
            [Some(false), Some(false), None]
        );
        assert_eq!(
            [&own, &copy].map(|theirs| replaces(theirs, Some(&own), OwnPositions::FollowMovedGroup)),
            [Some(true), None]
        );
    }

    #[test]
    fn a_state_is_stored_only_if_it_has_changed() {
        let own = at(PositionKind::Queue, "a", 5);
        let done_until = |next_offset| {
            let mut queue = own.clone();
            queue.queue.states.insert(0, CopiedState { next_offset: Offset::new(next_offset), pages: Vec::new() });
            queue
        };
        let last = done_until(10).queue;
        let is_stored = |wanted, last| changed_queue(wanted, Some(&own), last).is_some();
        assert!(is_stored(done_until(10), None));
        assert!(!is_stored(done_until(10), Some(&last)));
        assert!(is_stored(done_until(11), Some(&last)));
        assert!(is_stored(own.clone(), Some(&last)), "after a seek to the position");
        assert!(!is_stored(own.clone(), None));
    }

    #[test]
    fn only_what_differs_is_stored() {
        let own = at(PositionKind::Kafka, "a", 5);
        let more = [(0, 5), (1, 7)].into();
        let with_text = [(0, "time".to_owned())].into();
        let stored = |wanted| changed(wanted, Some(&own)).map(|it| Vec::from_iter(it.offsets.into_keys()));
        assert_eq!(stored(own.clone()), None);
        assert_eq!(stored(Positions { offsets: more, ..own.clone() }), Some(vec![1]));
        assert_eq!(stored(Positions { texts: with_text, ..own.clone() }), Some(vec![0]));
    }
}
