//! Cursors as records of `__cursors`, for a restore.

use liftbridge_types::{Message, PartitionId, StreamId};

use super::record::{Cursor, parts_of};
use super::requests::CursorName;
use crate::copies::copy_header;

/// The name, the position and the id of the stream. `None` for a deleted cursor.
pub fn decode(key: &[u8], value: &[u8]) -> Option<(CursorName, i64, Option<StreamId>)> {
    let ((cursor, stream, partition), stored) = (parts_of(key)?, Cursor::decode(value)?);
    Some((
        CursorName { cursor: cursor.to_owned(), stream: stream.to_owned(), partition },
        stored.position,
        stored.stream,
    ))
}

/// The record of a cursor, and its partition among `partition_count`.
pub fn encode(name: &CursorName, position: i64, stream: StreamId, partition_count: usize) -> (PartitionId, Message) {
    let value = Cursor { position, stream: Some(stream), replay: None }.encode();
    let partition = u32::try_from(name.kept_in(partition_count)).ok().and_then(PartitionId::new).unwrap_or_default();
    (partition, Message { key: Some(name.key()), value, headers: vec![copy_header()] })
}
