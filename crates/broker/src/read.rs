//! Reading: subscriptions, single reads, consumer groups and cursors.

mod cursors;
mod fetch;
mod fetching;
mod groups;
mod subscribe;
mod subscription;

pub(crate) use cursors::CURSOR_MEMORY;
pub use cursors::{
    Circumstances, ConnectionId, CursorError, CursorKeeper, CursorName, FetchCursor, FoundCursor, GroupPlace,
    InvalidCursorName, LedLog, SetCursor,
};
pub(crate) use cursors::{Cursors, KeptPositions, make_cursors_stream, read_ahead, stored_cursor};
pub use fetching::{Fetch, FetchError, FetchGoal, Fetched, StreamOutline};
pub use groups::{
    Coordinator, FetchAssignments, FetchAssignmentsError, GroupAssignment, GroupDescription, GroupMemberDescription,
    GroupReaders, JoinGroup, JoinGroupError, LeaveGroup, LeaveGroupError, ReaderPlace, ReportCoordinator,
    ReportCoordinatorError,
};
pub(crate) use groups::{MEMBERS, Memberships};
pub(crate) use groups::{put_out_the_silent, tell_of_the_unread};
pub use subscription::Subscription;
