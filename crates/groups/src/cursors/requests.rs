//! Requests for cursors and their answers.

use std::ops::Range;

use bytes::Bytes;
use liftbridge_auth::Owner;
use liftbridge_partition::Producer;
use liftbridge_types::{GroupId, Offset, PartitionId, StreamId, group_of_cursor};

use super::record::{clients_key, key, partition_of};
use super::replaying::ConnectionId;
use crate::CopiedPosition;
use crate::members::GroupReader;

/// The longest name of a cursor, and of the stream in which it is a position. A group's cursor includes the name of
/// the group.
const NAME_BYTES_MAX: usize = 256;

/// Why no cursor can have a name. `field` is the field of the API that is wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidCursorName {
    /// A part of the name is empty.
    #[error("No {field} provided")]
    Missing {
        /// The field.
        field: &'static str,
    },
    /// A part of the name is too long.
    #[error("{field} is {bytes} bytes long, the limit is {NAME_BYTES_MAX}")]
    TooLong {
        /// The field.
        field: &'static str,
        /// Its length.
        bytes: usize,
    },
}

/// The name of a cursor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CursorName {
    /// The name that its owner gave it.
    pub cursor: String,
    /// The name of the stream that the position is in. The stream need not exist, but if it does, it must have
    /// the partition.
    pub stream: String,
    /// The number of the partition in the API.
    pub partition: i32,
}

impl CursorName {
    /// The same name, if a cursor can have it.
    ///
    /// # Errors
    /// When a part of it is empty or too long.
    pub fn checked(self) -> Result<Self, InvalidCursorName> {
        for (field, text) in [("stream", &self.stream), ("cursorId", &self.cursor)] {
            match text.len() {
                0 => return Err(InvalidCursorName::Missing { field }),
                1..=NAME_BYTES_MAX => {}
                bytes => return Err(InvalidCursorName::TooLong { field, bytes }),
            }
        }
        match group_of_cursor(&self.cursor) {
            Some("") => Err(InvalidCursorName::Missing { field: "groupId" }),
            _ => Ok(self),
        }
    }

    /// The key of its records. No two cursors have the same key.
    pub fn key(&self) -> Bytes {
        key(&self.cursor, &self.stream, self.partition)
    }

    /// The partition of `__cursors` that keeps it, if there are `partition_count`.
    pub fn kept_in(&self, partition_count: usize) -> usize {
        partition_of(&clients_key(&self.cursor, &self.stream, self.partition), partition_count)
    }
}

/// A request to set a cursor.
#[derive(Clone, Debug)]
pub struct SetCursor {
    /// The cursor.
    pub name: CursorName,
    /// Its new position; -1 = delete the cursor.
    pub position: i64,
    /// The id of the stream that the position is in, from [`FoundCursor::stream`]; `None` = the stream that has the
    /// name now.
    pub stream: Option<StreamId>,
    /// Whether to move a consumer group that has no members. Only such a request can move a group back. For other
    /// cursors it makes no difference.
    pub reset: bool,
    /// The group member that commits, if it says so. Then the commit counts only while it is a member.
    pub member: Option<GroupReader>,
    /// The connection of the request; `None` = not known.
    pub connection_id: Option<ConnectionId>,
    /// The owner of the cursor if it is new. The broker takes it from the gate, whatever is given here.
    pub owner: Option<Owner>,
    /// With it, the position counts only if that transaction commits.
    pub transaction: Option<InTransaction>,
    /// Set if a link stores the position.
    pub copy: Option<CopiedPosition>,
}

/// The transaction of a position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InTransaction {
    /// Its producer.
    pub producer: Producer,
    /// The first message whose result it has, if the client says so.
    pub first_offset: Option<Offset>,
}

/// A request for the position of a cursor.
#[derive(Clone, Debug)]
pub struct FetchCursor {
    /// The cursor.
    pub name: CursorName,
    /// The group member that wants to read on from there, if it says so. It never gets a position from before it
    /// had the partition.
    pub reader: Option<GroupReader>,
    /// The connection of the request; `None` = not known.
    pub connection_id: Option<ConnectionId>,
}

/// The position of a cursor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundCursor {
    /// The position; -1 = none.
    pub position: i64,
    /// The id of the stream that has the name now, if there is one.
    pub stream: Option<StreamId>,
}

/// The end of a partition's log, as its leader knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionExtent {
    /// The offset of the next message.
    pub log_end: Offset,
    /// The messages given to the member that currently reads the partition for a consumer group; `None` = no member
    /// reads it.
    pub given: Option<Range<Offset>>,
}

/// A consumer group begins to read a partition, or begins again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PositionCorrection {
    /// The group.
    pub group: GroupId,
    /// The stream's id. A new stream of the same name has another one.
    pub stream: StreamId,
    /// The partition.
    pub partition: PartitionId,
    /// The end of the partition's log, if the group's position is beyond it. Then a stored position beyond it is
    /// moved back.
    pub log_end: Option<Offset>,
    /// The message that the group processes next if its stored position was moved back, or if none is stored.
    pub goes_on_at: Offset,
    /// The owner of the position, if it is new.
    pub owner: Option<Owner>,
}
