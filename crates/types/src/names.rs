//! The names and numbers of brokers, streams, partitions, groups and consumers, and which of them are valid.

use std::fmt;
use std::sync::Arc;

use thiserror::Error;

/// The longest name of a stream, broker, group or cursor, in bytes. It has to fit into a file name.
pub const NAME_BYTES_MAX: usize = 200;

/// The stream in which the servers keep the groups of Kafka's clients.
pub const KAFKA_GROUPS: &str = "__kafka_groups";

/// The prefix of the Kafka groups in which the bridge stores its own state.
pub const BRIDGE_GROUP_PREFIX: &str = "liftbridge-bridge.";

/// The prefix of the cursors in which consumer groups store their positions. It is the same for all clients.
const GROUP_CURSOR_PREFIX: &str = "__group:";

/// The name of the cursors in which a consumer group stores its positions.
pub fn cursor_of_group(group: &str) -> String {
    format!("{GROUP_CURSOR_PREFIX}{group}")
}

/// The consumer group that stores its positions in cursors with this name. `None` if the cursor belongs to no group.
pub fn group_of_cursor(cursor: &str) -> Option<&str> {
    cursor.strip_prefix(GROUP_CURSOR_PREFIX)
}

/// The reason why a text is not a valid name.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum InvalidName {
    /// The name is empty.
    #[error("Name cannot be empty")]
    Empty,
    /// The name is longer than [`NAME_BYTES_MAX`].
    #[error("Name is {bytes} bytes long, the limit is {NAME_BYTES_MAX}")]
    TooLong {
        /// Its length.
        bytes: usize,
    },
    /// The name contains a path separator, blank, wildcard or control character. It would not be safe in paths and
    /// subjects.
    #[error("Name contains {character:?}, which is not allowed")]
    Character {
        /// The first such character.
        character: char,
    },
    /// The name is `.` or `..`, which have a special meaning in paths.
    #[error("Name cannot be `.` or `..`")]
    Dots,
}

/// The names that clients choose for themselves are not part of paths or subjects, so only their length is checked.
fn check_length(text: &str) -> Result<(), InvalidName> {
    match text.len() {
        0 => Err(InvalidName::Empty),
        bytes if bytes > NAME_BYTES_MAX => Err(InvalidName::TooLong { bytes }),
        _ => Ok(()),
    }
}

fn check_name(text: &str) -> Result<(), InvalidName> {
    check_length(text)?;
    let illegal = |c: char| matches!(c, '/' | '\\' | '*' | '>') || c.is_whitespace() || c.is_control();
    if let Some(character) = text.chars().find(|c| illegal(*c)) {
        return Err(InvalidName::Character { character });
    }
    if text == "." || text == ".." {
        return Err(InvalidName::Dots);
    }
    Ok(())
}

macro_rules! name {
    ($(#[$doc:meta])* $name:ident, $check:ident) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(Arc<str>);

        impl $name {
            /// The name, if `text` is valid.
            ///
            /// # Errors
            /// If the text is empty or too long. For names that are part of paths and subjects, also if it contains
            /// a character that has a special meaning there.
            pub fn new(text: &str) -> Result<Self, InvalidName> {
                $check(text)?;
                Ok(Self(text.into()))
            }

            /// The text of the name.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl std::borrow::Borrow<str> for $name {
            fn borrow(&self) -> &str {
                &self.0
            }
        }
    };
}

name! {
    /// The name of a stream, unique in its cluster.
    StreamName, check_name
}
name! {
    /// The id of a server, unique in its cluster. It never changes.
    BrokerId, check_name
}
name! {
    /// The id of a consumer group, unique in its cluster.
    GroupId, check_length
}
name! {
    /// The id that a consumer chose for itself, unique in its group.
    ConsumerId, check_length
}
name! {
    /// The name under which one process after another publishes as the same producer.
    ProducerName, check_length
}

/// The id of a stream: the index in the metadata log of the change that created it. A stream that is deleted and
/// created again under the same name has another id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId(u64);

impl StreamId {
    /// The id with this number.
    pub const fn new(number: u64) -> Self {
        Self(number)
    }

    /// The number itself.
    pub const fn get(self) -> u64 {
        self.0
    }
}

impl fmt::Display for StreamId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The number of a partition within its stream, from 0 to `i32::MAX`, the largest number that the API supports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PartitionId(u32);

impl PartitionId {
    /// The partition with this number. `None` above `i32::MAX`.
    pub const fn new(number: u32) -> Option<Self> {
        if number <= i32::MAX as u32 { Some(Self(number)) } else { None }
    }

    /// The partition with this number in the API. `None` if the number is negative.
    pub fn from_wire(number: i32) -> Option<Self> {
        u32::try_from(number).ok().map(Self)
    }

    /// The number in the API.
    #[expect(clippy::cast_possible_wrap, reason = "`new` and `from_wire` keep it at or below `i32::MAX`")]
    pub const fn to_wire(self) -> i32 {
        self.0 as i32
    }

    /// The number itself.
    pub const fn get(self) -> u32 {
        self.0
    }
}

impl fmt::Display for PartitionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(text: &str, expected: Result<(), InvalidName>) {
        assert_eq!(StreamName::new(text).map(|_| ()), expected);
    }

    #[test]
    fn names_that_paths_or_subjects_would_misread_are_refused() {
        check("orders", Ok(()));
        check("orders.eu-1_x", Ok(()));
        check("..orders", Ok(()));
        check("", Err(InvalidName::Empty));
        check("..", Err(InvalidName::Dots));
        check(".", Err(InvalidName::Dots));
        check("../etc", Err(InvalidName::Character { character: '/' }));
        check("a\\b", Err(InvalidName::Character { character: '\\' }));
        check("a b", Err(InvalidName::Character { character: ' ' }));
        check("a\0", Err(InvalidName::Character { character: '\0' }));
        check("a.*", Err(InvalidName::Character { character: '*' }));
        check(&"a".repeat(201), Err(InvalidName::TooLong { bytes: 201 }));
    }

    #[test]
    fn consumers_call_themselves_what_they_like_at_a_length_that_can_be_kept() {
        assert_eq!(ConsumerId::new("host 1/worker *").map(|id| id.to_string()), Ok("host 1/worker *".to_owned()));
        assert_eq!(GroupId::new(""), Err(InvalidName::Empty));
        assert_eq!(GroupId::new(&"a".repeat(201)), Err(InvalidName::TooLong { bytes: 201 }));
    }

    #[test]
    fn negative_partitions_do_not_exist() {
        assert_eq!(PartitionId::from_wire(-1), None);
        assert_eq!(PartitionId::from_wire(7).map(PartitionId::to_wire), Some(7));
        assert_eq!(PartitionId::new(u32::MAX), None);
    }
}
