//! The position of a consumer group in a partition, as a cursor stores it: the last message that the group has
//! processed.

use liftbridge_types::{Offset, group_of_cursor};

use super::record::parts_of;

/// The position of a group that begins with the first message ever. The number before 0 would be -1, which means
/// that there is no position. Clients and servers take any other negative number for the beginning.
const BEFORE_THE_FIRST: i64 = -2;
const NO_POSITION: i64 = -1;
/// The value of the cursor of a group whose next message is `next`. `None` deletes the cursor.
pub fn cursor_for_next(next: Option<Offset>) -> i64 {
    next.map_or(NO_POSITION, position_before)
}

/// The next message of a group whose cursor has this value. `None` if it has no position.
pub fn next_of_cursor(position: i64) -> Option<Offset> {
    (position != NO_POSITION).then(|| next_behind(position))
}

/// The position of a group that processes the message at `next` next.
pub(super) fn position_before(next: Offset) -> i64 {
    next.previous().map_or(BEFORE_THE_FIRST, |last| i64::try_from(last.get()).unwrap_or(i64::MAX))
}

/// The message that a group at this position processes next.
pub(super) fn next_behind(position: i64) -> Offset {
    u64::try_from(position).map_or(Offset::ZERO, |last| Offset::new(last).next())
}

/// The consumer group and the partition that a cursor's key stands for; `None` if it is not the cursor of a group.
pub(super) fn partition_of_cursor_key(key: &[u8]) -> Option<(&str, GroupPartition)> {
    let (cursor, stream, partition) = parts_of(key)?;
    Some((group_of_cursor(cursor)?, GroupPartition { stream: stream.to_owned(), partition }))
}

/// A partition in which a consumer group has a position.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GroupPartition {
    /// The name of the stream, which may be deleted.
    pub stream: String,
    /// The number of the partition in the API.
    pub partition: i32,
}

#[cfg(test)]
mod tests {
    use super::super::record::key;
    use super::*;

    #[test]
    fn a_key_tells_whose_position_it_is() {
        let place = GroupPartition { stream: "orders".to_owned(), partition: 3 };
        assert_eq!(partition_of_cursor_key(&key("__group:a,b", "orders", 3)), Some(("a,b", place)));
        assert_eq!(partition_of_cursor_key(&key("place", "orders", 3)), None);
        assert_eq!(partition_of_cursor_key(b"__group:odd"), None);
        assert_eq!(partition_of_cursor_key(b"\xff"), None);
    }

    #[test]
    fn a_position_tells_the_message_that_comes_next() {
        for next in [0, 1, 7].map(Offset::new) {
            assert_eq!(next_behind(position_before(next)), next);
        }
    }
}
