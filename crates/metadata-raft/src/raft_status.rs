//! The role of this server in the raft group.

use std::time::Duration;

use liftbridge_types::BrokerId;

/// How long a controller may rely on its own broker's session after it was last certain to be the controller. Its
/// successor waits this long before it fences that broker.
pub const CONTROLLER_LEASE: Duration = Duration::from_millis(800);

/// The address of the controller, where changes are proposed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ControllerAddress {
    /// Its broker id.
    pub broker: BrokerId,
    /// The address where other servers reach it.
    pub peer_address: Option<String>,
}

/// The role of this server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// This server is the controller. Changes are proposed here.
    Controller,
    /// This server is a member. Changes are proposed at the controller.
    Member,
    /// This server was removed from the raft group.
    Removed,
}

/// The role of this server, and the present controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftStatus {
    /// The role of this server.
    pub part: Part,
    /// The controller, as far as this server knows one.
    pub controller: Option<ControllerAddress>,
    /// Whether this server is the only member.
    pub alone: bool,
}

/// How far the raft log of one server has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RaftProgress {
    /// The number of the newest election that it knows.
    pub term: u64,
    /// The index of its last entry.
    pub last_index: u64,
    /// The last index that it knows to be committed.
    pub committed: u64,
}
