//! Requests for consumer groups and their answers.

use liftbridge_types::{BrokerId, ConsumerId, GroupEpoch, GroupId, PartitionId, StreamName};

/// A request to join a group, or to create it.
#[derive(Clone, Debug)]
pub struct JoinGroup {
    /// The group.
    pub group: GroupId,
    /// The consumer.
    pub consumer: ConsumerId,
    /// The names of the streams that the consumer reads.
    pub streams: Vec<String>,
    /// Whether the consumer replaces a member of the same id. Otherwise the request is refused if there is one.
    /// With `replaces`, a consumer that does not know whether it has joined can repeat the request.
    pub replaces: bool,
}

/// A request to leave a group.
#[derive(Clone, Debug)]
pub struct LeaveGroup {
    /// The group.
    pub group: GroupId,
    /// The consumer.
    pub consumer: ConsumerId,
    /// The epoch that the consumer got when it joined, if it says so. Then a consumer that has joined later under
    /// the same id stays in the group.
    pub joined_at: Option<GroupEpoch>,
}

/// A request to the coordinator for the partitions to read. It is also the member's sign of life.
#[derive(Clone, Debug)]
pub struct FetchAssignments {
    /// The group.
    pub group: GroupId,
    /// The consumer.
    pub consumer: ConsumerId,
    /// The group's epoch that the consumer knows.
    pub epoch: GroupEpoch,
    /// The epoch that the consumer got when it joined. With it, the request is refused if another consumer has
    /// joined later under the same id, and a consumer that was put out rejoins by itself. Older clients do not send
    /// this field and do not rejoin by themselves, so the server rejoins them.
    pub joined_at: Option<GroupEpoch>,
}

/// A report that a group's coordinator does not answer.
#[derive(Clone, Debug)]
pub struct ReportCoordinator {
    /// The group.
    pub group: GroupId,
    /// The member that reports.
    pub consumer: ConsumerId,
    /// The broker that the member takes for the coordinator.
    pub coordinator: BrokerId,
    /// The group's epoch that the member knows.
    pub epoch: GroupEpoch,
}

/// A consumer group, for clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupDescription {
    /// Its id.
    pub id: GroupId,
    /// Its epoch.
    pub epoch: GroupEpoch,
    /// The broker that coordinates it; `None` while no broker can.
    pub coordinator: Option<BrokerId>,
    /// The number of its members.
    pub member_count: usize,
}

/// A member of a consumer group, for clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMemberDescription {
    /// The id that the consumer has chosen.
    pub id: ConsumerId,
    /// The names of the streams that it wants to read. Some may be deleted.
    pub streams: Vec<StreamName>,
    /// The partitions assigned to it: streams by name with their partitions, ascending.
    pub partitions: Vec<(StreamName, Vec<PartitionId>)>,
}

/// The partitions that a member has to read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupAssignment {
    /// The epoch of the group.
    pub epoch: GroupEpoch,
    /// Streams by name with their partitions, ascending. Streams without a partition for the member are left out.
    pub partitions: Vec<(StreamName, Vec<PartitionId>)>,
}
