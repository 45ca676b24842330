//! Converts between the messages of servers and domain types.

mod calls;
mod cursors;
mod fetch;
mod groups;
mod operator_views;
mod publish;
mod replication;
mod report;
pub(crate) mod transactions;

use thiserror::Error;

pub(crate) use calls::{
    extent, heartbeat, heartbeat_answer, join, join_answer, position_correction, propose_answer, stored_position,
    unread, wire_extent, wire_heartbeat, wire_heartbeat_answer, wire_join, wire_join_answer, wire_position_correction,
    wire_propose_answer, wire_stored_position, wire_unread,
};
pub(crate) use cursors::{
    fetch_cursor, fetch_cursor_answer, set_cursor, set_cursor_answer, wire_fetch_cursor, wire_fetch_cursor_answer,
    wire_set_cursor, wire_set_cursor_answer,
};
pub(crate) use fetch::{fetch, fetch_answer, wire_fetch, wire_fetch_answer};
pub(crate) use groups::{
    group_streams, offset_changes, offsets_changed, wire_group_streams, wire_offset_changes, wire_offsets_changed,
};
pub(crate) use publish::{Routes, forwarded, outcome, publish};
pub(crate) use replication::{partition_message, wire_partition_message};
pub(crate) use report::{
    committed, committed_request, report, report_request, wire_committed, wire_committed_request, wire_report,
    wire_report_request,
};

/// Another server sent an invalid message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("`{field}` is missing or makes no sense")]
pub(crate) struct Malformed {
    /// The first invalid field.
    pub(crate) field: &'static str,
}
