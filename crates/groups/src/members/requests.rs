//! Requests for consumer groups and their answers.

use std::sync::Arc;

use liftbridge_metadata_raft::{ClusterState, Group, Stream};
use liftbridge_partition::classes;
use liftbridge_types::{BrokerId, ConsumerId, GroupEpoch, GroupId, PartitionId, StreamId, StreamName};
use thiserror::Error;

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

/// The partitions that a member has to read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupAssignment {
    /// The epoch of the group.
    pub epoch: GroupEpoch,
    /// Streams by name with their partitions, ascending. Streams without a partition for the member are left out.
    pub partitions: Vec<(StreamName, Vec<PartitionId>)>,
}

/// A member of a consumer group that reads a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupReader {
    /// The group.
    pub group: GroupId,
    /// The consumer.
    pub consumer: ConsumerId,
    /// The group's epoch that the consumer knows.
    pub epoch: GroupEpoch,
}

impl GroupReader {
    /// Whether the consumer has been a member ever since the epoch that it knows. A consumer that was put out and
    /// has joined again counts as another member: others may have read its partitions, and the group may have been
    /// moved.
    pub fn has_stayed(&self, group: Option<&Group>) -> bool {
        let member = group.and_then(|group| group.members.get(&self.consumer));
        member.is_some_and(|member| member.joined_at <= self.epoch)
    }

    /// Whether the stream existed in the group's epoch that the consumer knows.
    pub fn has_heard_of(&self, stream: StreamId) -> bool {
        stream.get() <= self.epoch.get()
    }

    /// Whether the consumer has to read this partition according to `state`, and has been a member all the time.
    /// Refuses a consumer that names a later epoch than `state` has. Also refuses one that does not know of the
    /// stream yet: it would begin at its position in an earlier stream of the same name.
    pub fn is_assigned(&self, state: &ClusterState, stream: &str, partition: PartitionId) -> bool {
        let group = state.groups().get(self.group.as_str()).filter(|group| self.epoch <= group.epoch);
        let is_known = |stream: &Arc<Stream>| self.has_heard_of(stream.id);
        let group = group.filter(|group| self.has_stayed(Some(group)));
        let group = group.filter(|_| state.streams().get(stream).is_some_and(is_known));
        let reader = group.and_then(|group| group.assignment.reader(stream, partition));
        reader == Some(&self.consumer)
    }
}

/// Partitions assigned to members of a consumer group that do not read them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnreadPartitions {
    /// The group.
    pub group: GroupId,
    /// The partitions, each with its stream's id.
    pub partitions: Vec<(StreamId, PartitionId)>,
}

/// Why a consumer did not get its assignment.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum FetchAssignmentsError {
    /// The group does not exist.
    #[error("consumer group does not exist")]
    GroupNotFound,
    /// Another broker coordinates the group, or none does.
    #[error("broker is not the consumer group coordinator")]
    NotCoordinator,
    /// The group has changed since, or this broker does not know of the change yet.
    #[error("client-provided group epoch differs from broker group epoch")]
    OtherEpoch,
    /// The consumer has not joined, or was put out because it was silent for too long.
    #[error("consumer is not a member of the consumer group")]
    NotInGroup,
    /// The server is stopping.
    #[error("server is shutting down")]
    ShuttingDown,
}

classes!(FetchAssignmentsError {
    Self::GroupNotFound => NotFound.because("no-group"),
    Self::NotCoordinator => NotLeader.because("not-coordinator"),
    Self::OtherEpoch => WrongState.because("other-epoch"),
    Self::NotInGroup => WrongState.because("not-in-group"),
    Self::ShuttingDown => Unavailable.because("shutting-down"),
});
