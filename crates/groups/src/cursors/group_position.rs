//! Decides which positions count for a consumer group: who may move the group, and to which message. Pure.
//!
//! Existing clients do not say which member commits, nor which stream they have read if several had the same name.
//! So a commit may come from a consumer that was frozen, or that is still busy with a deleted stream. Two facts
//! help to detect that. A member cannot have processed messages that it was not given. And the leader of a
//! partition stores the position at which a group begins to read, before it gives the group any message.
//!
//! Worked example: a group is at 90 when its only member freezes and is put out of the group. The group is moved
//! back to 10. The member wakes up and commits 95, which would undo the move. The commit is refused for one of
//! these reasons:
//!
//! - No member has begun to read at 10 yet.
//! - The member that reads now was not given 95 yet.
//! - No member that replays is known to use this connection (see `replaying`). This is checked until the group has
//!   reached the end that the partition had at the time of the move.

use liftbridge_types::{Offset, PartitionId, group_of_cursor};

use super::SetCursor;
use super::context::CursorContext;
use super::errors::CursorError;
use super::position_encoding::next_behind;
use super::record::{Cursor, Replay};
use super::requests::PartitionExtent;
use crate::members::GroupReader;

/// The new position of a group for which `set` commits one; `None` = the position does not change.
///
/// - `stored` is the newest position, even if it is in an earlier stream of the same name.
/// - `extent` is the end of the partition, if its leader answered.
/// - `is_known` = the commit does not come from a member that was frozen while the group was moved.
///
/// # Errors
/// If the client may not set the position, or cannot have reached it.
pub(super) fn follow(
    group: &str,
    set: &SetCursor,
    stored: Option<Cursor>,
    extent: Option<&PartitionExtent>,
    is_known: bool,
    context: &CursorContext<'_>,
) -> Result<Option<Cursor>, CursorError> {
    let SetCursor { position, reset, member, .. } = set;
    let next = next_behind(*position);
    let log_end = extent.map_or(Offset::new(u64::MAX), |extent| extent.log_end);
    let placed = |replay| Some(Cursor { position: *position, stream: context.stream, replay });
    let moved = || placed(Some(Replay { begins: true, end: log_end }));
    if *reset || *position == -1 {
        // Members never delete or reset a position. This request comes from an operator, who has to wait until the
        // group has no members.
        if context.group.is_some() {
            return Err(CursorError::GroupHasMembers { group: group.to_owned() });
        }
        check_end(*position, extent)?;
        return Ok(moved());
    }
    let present = stored.filter(|stored| stored.is_of(context.stream));
    let leads_forward = present.is_none_or(|present| *position > present.position);
    let replay = present.and_then(|present| present.replay);
    let led_on = || {
        let goes_on = replay.filter(|replay| next < replay.end.min(log_end));
        placed(goes_on.map(|replay| Replay { begins: false, ..replay })).filter(|_| leads_forward)
    };
    if let Some(member) = member {
        check_member(group, member, context)?;
        // If the position is beyond the end, the partition has lost messages that the member had read. Then the
        // position does not change.
        return Ok(led_on().filter(|_| check_end(*position, extent).is_ok()));
    }
    if !is_known && leads_forward && replay.is_some_and(|replay| next <= replay.end) {
        return Err(CursorError::FromBeforeMove { group: group.to_owned() });
    }
    if let Some(given) = extent.and_then(|extent| extent.given.as_ref()) {
        return match given.start <= next && next <= given.end {
            true => Ok(led_on()),
            false => Err(CursorError::NotGiven { group: group.to_owned(), next, given: given.clone() }),
        };
    }
    let has_members = context.group.is_some();
    if has_members && (context.stream.is_none() || present.is_none() && stored.is_some()) {
        // The member may have read a stream that is deleted by now, and commit that in good faith.
        return Ok(None);
    }
    check_end(*position, extent)?;
    match present {
        // The first position of a group without members: an operator says where the group is to begin.
        None if stored.is_none() && !has_members => Ok(moved()),
        None if stored.is_none() => Ok(led_on()),
        Some(present) if present.position == *position => Ok(None),
        Some(_) if leads_forward && replay.is_none_or(|replay| !replay.begins) => Ok(led_on()),
        _ => Err(CursorError::GroupStays { group: group.to_owned() }),
    }
}

/// The position for a transaction, which is `next`. Where a plain commit has no effect, this one is refused: another
/// member has done that work or is doing it, so the transaction must not commit.
pub(super) fn in_transaction(
    set: &SetCursor,
    present: Option<Cursor>,
    next: Option<Cursor>,
    context: &CursorContext<'_>,
) -> Result<Cursor, CursorError> {
    let group = group_of_cursor(&set.name.cursor);
    let reads = || {
        let (member, partition) = (set.member.as_ref()?, PartitionId::from_wire(set.name.partition)?);
        Some(context.group?.assignment.reader(&set.name.stream, partition) == Some(&member.consumer))
    };
    // The partition may have gone to another member and come back, between two heartbeats.
    let first = set.transaction.and_then(|it| it.first_offset);
    let repeats_work = present.zip(first).is_some_and(|(present, first)| next_behind(present.position) > first);
    next.filter(|_| !repeats_work && (group.is_none() || reads() == Some(true))).ok_or_else(|| stays(set))
}

/// The refusal of a position in a transaction, where a plain one would have no effect.
pub(super) fn stays(set: &SetCursor) -> CursorError {
    CursorError::GroupStays { group: group_of_cursor(&set.name.cursor).unwrap_or(&set.name.cursor).to_owned() }
}

fn check_member(group: &str, member: &GroupReader, context: &CursorContext<'_>) -> Result<(), CursorError> {
    match member.group.as_str() == group && member.has_stayed(context.group) {
        true => Ok(()),
        false => Err(CursorError::NotInGroup { consumer: member.consumer.clone(), group: group.to_owned() }),
    }
}

/// Refuses the position of a message that does not exist yet.
fn check_end(position: i64, extent: Option<&PartitionExtent>) -> Result<(), CursorError> {
    let offset = u64::try_from(position).ok().map(Offset::new);
    match offset.zip(extent.map(|extent| extent.log_end)) {
        Some((offset, log_end)) if offset >= log_end => Err(CursorError::BeyondEnd { offset, log_end }),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::ops::Range;

    use liftbridge_metadata_raft::{Assignment, CoordinatorReports, Group, LogIndex};
    use liftbridge_types::{GroupEpoch, GroupId, StreamId};

    use super::super::CursorName;
    use super::*;

    const STREAM: StreamId = StreamId::new(3);
    /// The end of the partition.
    const LOG_END: Offset = Offset::new(100);

    /// The consumers that a group has.
    #[derive(Clone, Debug)]
    enum By {
        NoMember,
        /// Members, none of which reads the partition now.
        Members,
        /// Members, one of which reads the partition and was given these messages.
        Reader(Range<u64>),
    }

    fn set(stored: Option<Cursor>, position: i64, by: &By) -> Result<Option<Cursor>, CursorError> {
        set_by(stored, position, by, true)
    }

    /// The position of the group after an existing client has committed `position`.
    fn set_by(stored: Option<Cursor>, position: i64, by: &By, is_known: bool) -> Result<Option<Cursor>, CursorError> {
        let group = Group {
            id: GroupId::new("g").unwrap(),
            epoch: GroupEpoch::new(12),
            coordinator: None,
            coordinated_since: GroupEpoch::new(1),
            members: BTreeMap::new(),
            assignment: Assignment::default(),
            reports: CoordinatorReports::default(),
        };
        let (group, given) = match by {
            By::NoMember => (None, None),
            By::Members => (Some(&group), None),
            By::Reader(given) => (Some(&group), Some(Offset::new(given.start)..Offset::new(given.end))),
        };
        let name = CursorName { cursor: "__group:g".to_owned(), stream: "orders".to_owned(), partition: 0 };
        let set = SetCursor {
            name,
            position,
            stream: None,
            reset: false,
            member: None,
            connection_id: None,
            owner: None,
            transaction: None,
            copy: None,
        };
        let context = CursorContext { agreed: LogIndex::new(20), stream: Some(STREAM), group };
        follow("g", &set, stored, Some(&PartitionExtent { log_end: LOG_END, given }), is_known, &context)
    }

    fn at(position: i64) -> Cursor {
        Cursor { position, stream: Some(STREAM), replay: None }
    }

    /// A position in a group that was moved when the partition ended at 90.
    fn replaying(position: i64, begins: bool) -> Cursor {
        Cursor { replay: Some(Replay { begins, end: Offset::new(90) }), ..at(position) }
    }

    fn stays() -> Result<Option<Cursor>, CursorError> {
        Err(CursorError::GroupStays { group: "g".to_owned() })
    }

    #[test]
    fn a_commit_of_a_member_only_moves_the_position_forward() {
        for by in [By::Members, By::Reader(0..50)] {
            for (stored, position) in [(Some(at(5)), 6), (Some(at(-2)), 0), (None, 4)] {
                assert_eq!(set(stored, position, &by), Ok(Some(at(position))), "{stored:?} {position} {by:?}");
            }
            assert_eq!(set(Some(at(5)), 5, &by), Ok(None));
            let has_members = CursorError::GroupHasMembers { group: "g".to_owned() };
            assert_eq!(set(Some(at(5)), -1, &by), Err(has_members));
        }
        assert_eq!(set(Some(at(5)), 4, &By::Members), stays());
        assert_eq!(set(Some(at(5)), 4, &By::Reader(3..9)), Ok(None), "two commits of one member overtake each other");
    }

    /// A member was frozen, the group was moved, and another member reads the partition now.
    #[test]
    fn a_commit_is_refused_if_the_reading_member_was_not_given_the_messages() {
        for (position, is_given) in [(9, false), (10, true), (19, true), (20, false), (100, false)] {
            let (next, given) = (Offset::new(position + 1), Offset::new(11)..Offset::new(20));
            let refusal = CursorError::NotGiven { group: "g".to_owned(), next, given };
            let position = position.cast_signed();
            let expected = if is_given { Ok(Some(at(position))) } else { Err(refusal) };
            assert_eq!(set(Some(at(5)), position, &By::Reader(11..20)), expected);
        }
    }

    #[test]
    fn a_late_commit_counts_neither_in_the_next_stream_nor_where_the_group_was_moved() {
        let former = Cursor { stream: Some(StreamId::new(2)), ..at(5) };
        let moved = replaying(5, true);
        assert_eq!(set(Some(former), 6, &By::Members), Ok(None), "it has read what is gone, in good faith");
        assert_eq!(set(Some(moved), 6, &By::Members), stays());
        for stored in [former, moved] {
            assert_eq!(set(Some(stored), 6, &By::NoMember), stays());
        }
    }

    #[test]
    fn a_client_that_sets_a_group_without_members_is_told_if_the_position_stays() {
        let beyond_end = CursorError::BeyondEnd { offset: LOG_END, log_end: LOG_END };
        assert_eq!(set(Some(at(5)), 6, &By::NoMember), Ok(Some(at(6))), "the last one commits after it has left");
        assert_eq!(set(Some(at(5)), 4, &By::NoMember), stays());
        assert_eq!(set(Some(at(5)), 100, &By::NoMember), Err(beyond_end));
        assert_eq!(set(Some(at(5)), -1, &By::NoMember).unwrap().unwrap().position, -1);
        let begins = Replay { begins: true, end: LOG_END };
        assert_eq!(set(None, 4, &By::NoMember), Ok(Some(Cursor { replay: Some(begins), ..at(4) })));
    }

    #[test]
    fn clients_that_replay_move_the_position_on_until_the_replay_reaches_the_former_end() {
        let late = Err(CursorError::FromBeforeMove { group: "g".to_owned() });
        for by in [By::NoMember, By::Members, By::Reader(0..100)] {
            let stored = Some(replaying(5, false));
            assert_eq!(set(stored, 88, &by), Ok(Some(replaying(88, false))), "{by:?}");
            assert_eq!(set(stored, 89, &by), Ok(Some(at(89))), "{by:?}");
            assert_eq!(set_by(stored, 88, &by, false), late, "{by:?}");
            assert_eq!(set_by(stored, 89, &by, false), late, "{by:?}");
            assert_eq!(set_by(stored, 90, &by, false), Ok(Some(at(90))), "message 90 came after the move: {by:?}");
        }
    }
}
