//! The facts outside the cursors that a decision about one depends on.

use liftbridge_metadata_raft::{Group, LogIndex};
use liftbridge_types::StreamId;

/// The state of the cluster that a decision about a cursor depends on.
#[derive(Clone, Copy, Debug)]
pub struct CursorContext<'a> {
    /// The index up to which this broker has applied the metadata. The other fields are as of this index or later.
    pub agreed: LogIndex,
    /// The stream that has the name now.
    pub stream: Option<StreamId>,
    /// The consumer group whose position the cursor is; `None` = it has no members.
    pub group: Option<&'a Group>,
}
