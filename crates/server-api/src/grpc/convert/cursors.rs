//! Converts cursors.

use liftbridge_broker::{ConnectionId, CursorName, FetchCursor, FoundCursor, InTransaction, SetCursor};
use liftbridge_proto::api;
use liftbridge_types::{Offset, StreamId};

use super::InvalidRequest;
use super::publish::stamp;
use super::subscribe::group_reader;

/// Reads a request to set a cursor.
pub(crate) fn set_cursor(
    wire: api::SetCursorRequest,
    connection_id: Option<ConnectionId>,
) -> Result<SetCursor, InvalidRequest> {
    let stream = Some(wire.stream_id).filter(|id| *id != 0).map(StreamId::new);
    let member = group_reader(wire.consumer.as_ref())?;
    let name = name(wire.stream, wire.partition, wire.cursor_id)?;
    let first_offset = wire.first_offset.map(Offset::new);
    let transaction = stamp(wire.producer)?.map(|stamp| InTransaction { producer: stamp.into(), first_offset });
    Ok(SetCursor {
        name,
        position: wire.offset,
        stream,
        reset: wire.reset,
        member,
        connection_id,
        owner: None,
        transaction,
        copy: None,
    })
}

/// Reads a request to fetch a cursor.
pub(crate) fn fetch_cursor(
    wire: api::FetchCursorRequest,
    connection_id: Option<ConnectionId>,
) -> Result<FetchCursor, InvalidRequest> {
    let reader = group_reader(wire.consumer.as_ref())?;
    Ok(FetchCursor { name: name(wire.stream, wire.partition, wire.cursor_id)?, reader, connection_id })
}

/// The answer to a request for a cursor.
pub(crate) fn found_cursor(found: FoundCursor) -> api::FetchCursorResponse {
    let FoundCursor { position: offset, stream } = found;
    api::FetchCursorResponse { offset, stream_id: stream.map_or(0, StreamId::get) }
}

fn name(stream: String, partition: i32, cursor: String) -> Result<CursorName, InvalidRequest> {
    Ok(CursorName { cursor, stream, partition }.checked()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_has_a_stream_and_a_name_of_a_length_that_can_be_kept() {
        let check = |stream: &str, cursor: &str, expected: &str| {
            let refused = name(stream.to_owned(), 0, cursor.to_owned()).unwrap_err();
            assert_eq!(refused.to_string(), expected);
        };
        check("", "", "No stream provided");
        check("s", "", "No cursorId provided");
        check("s", "__group:", "No groupId provided");
        check("s", &"c".repeat(257), "cursorId is 257 bytes long, the limit is 256");
        name("s".to_owned(), -1, format!("__group:{}", "g".repeat(200))).unwrap();
    }
}
