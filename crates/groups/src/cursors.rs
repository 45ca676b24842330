//! Cursors: positions that clients and consumer groups have reached in a partition. Each is a record of the stream
//! `__cursors`.
//!
//! A position belongs to one stream, not to its name. A client can name the id of the stream it has read. Then its
//! commit does not count for a later stream of the same name. Without the id, a commit for a consumer group is
//! refused if it is beyond the messages that the group can have read.

mod context;
mod errors;
mod group_position;
mod index;
mod machine;
mod position_encoding;
mod record;
mod replaying;
mod requests;
pub mod stored_cursor;

pub use context::CursorContext;
pub use errors::CursorError;
pub use machine::{Cursors, KeptCursor};
pub use position_encoding::{GroupPartition, cursor_for_next, next_of_cursor};
pub use replaying::ConnectionId;
pub use requests::{
    CursorName, FetchCursor, FoundCursor, InTransaction, InvalidCursorName, PartitionExtent, PositionCorrection,
    SetCursor,
};
