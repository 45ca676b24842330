//! The commands for consumer groups.

use std::collections::BTreeSet;
use std::time::Duration;

use liftbridge_types::{BrokerId, ConsumerId, GroupEpoch, GroupId, StreamName, Timestamp};

/// The largest size of a group: its members, plus the streams each of them reads. The cost of a rebalance grows with
/// it.
pub const GROUP_SIZE_MAX: usize = 100_000;

/// A consumer joins a group. The first consumer creates the group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinGroup {
    /// The group.
    pub group: GroupId,
    /// The consumer.
    pub consumer: ConsumerId,
    /// The streams it reads. They must exist.
    pub streams: BTreeSet<StreamName>,
    /// How long the consumer may be silent, as the server told it. `None` from an older server, which does not tell
    /// it.
    pub timeout: Option<Duration>,
    /// Whether it replaces a member of the same id, together with the streams that member reads. If false, there must
    /// be no such member.
    pub replaces: bool,
}

/// A consumer leaves its group. The group ends with its last member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaveGroup {
    /// The group.
    pub group: GroupId,
    /// The consumer.
    pub consumer: ConsumerId,
    /// `None` if the consumer leaves by itself. Otherwise the coordinator has not heard from it, and this is the
    /// group's epoch at that time. The consumer stays if it has joined again since, or if another broker coordinates
    /// the group now.
    pub silent_at: Option<GroupEpoch>,
    /// The epoch at which the consumer joined, if it says so. A consumer that joined later under the same id stays.
    pub joined_at: Option<GroupEpoch>,
}

/// A member cannot reach its group's coordinator. When more than half of the members report this, another broker
/// becomes coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReportCoordinator {
    /// The group.
    pub group: GroupId,
    /// The member.
    pub consumer: ConsumerId,
    /// The broker that the member believes to be the coordinator.
    pub coordinator: BrokerId,
    /// The group's epoch as the member knows it.
    pub epoch: GroupEpoch,
    /// When the member reported this.
    pub at: Timestamp,
    /// How long reports count if no other report follows.
    pub lifetime: Duration,
}
