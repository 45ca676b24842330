//! Converts the requests of consumer group members and their answers, and descriptions of groups.

use std::time::Duration;

use liftbridge_broker::{
    FetchAssignments, GroupAssignment, GroupDescription, GroupTimeouts, JoinGroup, LeaveGroup, MemberView,
    ReportCoordinator,
};
use liftbridge_proto::{api, v1};
use liftbridge_types::{BrokerId, ConsumerId, GroupEpoch, GroupId, PartitionId, StreamName};

use super::{InvalidRequest, required};

/// Reads the request of a consumer to join a group.
pub(crate) fn join_group(wire: api::JoinConsumerGroupRequest) -> Result<JoinGroup, InvalidRequest> {
    let (group, consumer) = member(&wire.group_id, &wire.consumer_id)?;
    if wire.streams.is_empty() {
        return Err(InvalidRequest::Missing { field: "streams" });
    }
    Ok(JoinGroup { group, consumer, streams: wire.streams, replaces: wire.replaces })
}

/// The answer to a consumer that has joined.
pub(crate) fn joined_group(joined: GroupDescription, timeouts: GroupTimeouts) -> api::JoinConsumerGroupResponse {
    let nanos = |timeout: Duration| i64::try_from(timeout.as_nanos()).unwrap_or(i64::MAX);
    api::JoinConsumerGroupResponse {
        coordinator: name_or_empty(joined.coordinator.as_ref()),
        epoch: joined.epoch.get(),
        consumer_timeout: nanos(timeouts.consumer),
        coordinator_timeout: nanos(timeouts.coordinator),
    }
}

/// The epoch at which a consumer joined, if the request has it.
fn joined_at(epoch: u64) -> Option<GroupEpoch> {
    Some(epoch).filter(|epoch| *epoch > 0).map(GroupEpoch::new)
}

/// Reads the request of a consumer to leave its group.
pub(crate) fn leave_group(wire: &api::LeaveConsumerGroupRequest) -> Result<LeaveGroup, InvalidRequest> {
    let (group, consumer) = member(&wire.group_id, &wire.consumer_id)?;
    Ok(LeaveGroup { group, consumer, joined_at: joined_at(wire.joined_at) })
}

/// Reads the request of a member for its assignment.
pub(crate) fn fetch_assignments(
    wire: &api::FetchConsumerGroupAssignmentsRequest,
) -> Result<FetchAssignments, InvalidRequest> {
    let (group, consumer) = member(&wire.group_id, &wire.consumer_id)?;
    let epoch = GroupEpoch::new(wire.epoch);
    Ok(FetchAssignments { group, consumer, epoch, joined_at: joined_at(wire.joined_at) })
}

/// The wire form of a member's assignment.
pub(crate) fn group_assignment(assigned: GroupAssignment) -> api::FetchConsumerGroupAssignmentsResponse {
    let assignment = |(stream, partitions): (StreamName, Vec<PartitionId>)| api::PartitionAssignment {
        stream: stream.as_str().to_owned(),
        partitions: partitions.into_iter().map(PartitionId::to_wire).collect(),
    };
    api::FetchConsumerGroupAssignmentsResponse {
        epoch: assigned.epoch.get(),
        assignments: assigned.partitions.into_iter().map(assignment).collect(),
    }
}

/// Reads a member's report that its coordinator does not respond.
pub(crate) fn report_coordinator(
    wire: &api::ReportConsumerGroupCoordinatorRequest,
) -> Result<ReportCoordinator, InvalidRequest> {
    let (group, consumer) = member(&wire.group_id, &wire.consumer_id)?;
    required("coordinator", &wire.coordinator)?;
    let (coordinator, epoch) = (BrokerId::new(&wire.coordinator)?, GroupEpoch::new(wire.epoch));
    Ok(ReportCoordinator { group, consumer, coordinator, epoch })
}

/// The wire form of a group.
pub(crate) fn group(described: GroupDescription) -> api::ConsumerGroupMetadata {
    api::ConsumerGroupMetadata {
        group_id: described.id.as_str().to_owned(),
        error: api::consumer_group_metadata::Error::Ok.into(),
        coordinator: name_or_empty(described.coordinator.as_ref()),
        epoch: described.epoch.get(),
    }
}

/// The wire form of a group for administrators.
pub(crate) fn group_summary(described: GroupDescription) -> v1::GroupSummary {
    v1::GroupSummary {
        id: described.id.as_str().to_owned(),
        epoch: described.epoch.get(),
        coordinator: name_or_empty(described.coordinator.as_ref()),
        members: u32::try_from(described.member_count).unwrap_or(u32::MAX),
    }
}

/// The wire form of a member.
pub(crate) fn group_member(MemberView { id, streams, partitions }: MemberView) -> v1::GroupMember {
    let partitions = partitions.into_iter().map(|(stream, partitions)| v1::ReadPartitions { stream, partitions });
    v1::GroupMember { id, streams, partitions: partitions.collect() }
}

/// The answer about a consumer group that does not exist. It names the server that answers as coordinator. Existing
/// clients may have been removed from their group without knowing it. They still contact the coordinator, and any
/// server lets them join again.
pub(crate) fn unknown_group(group_id: String, asked: &BrokerId) -> api::ConsumerGroupMetadata {
    let error = api::consumer_group_metadata::Error::UnknownGroup.into();
    api::ConsumerGroupMetadata { group_id, error, coordinator: asked.as_str().to_owned(), epoch: 0 }
}

fn member(group: &str, consumer: &str) -> Result<(GroupId, ConsumerId), InvalidRequest> {
    required("groupId", group)?;
    required("consumerId", consumer)?;
    Ok((GroupId::new(group)?, ConsumerId::new(consumer)?))
}

fn name_or_empty(id: Option<&BrokerId>) -> String {
    id.map(|id| id.as_str().to_owned()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check<T: std::fmt::Debug>(converted: Result<T, InvalidRequest>, text: &str) {
        assert_eq!(converted.unwrap_err().to_string(), text);
    }

    #[test]
    fn missing_fields_are_named_in_the_order_of_the_api() {
        let join = |group_id: &str, consumer_id: &str| {
            let (group_id, consumer_id) = (group_id.to_owned(), consumer_id.to_owned());
            join_group(api::JoinConsumerGroupRequest { group_id, consumer_id, streams: Vec::new(), replaces: false })
        };
        check(join("", ""), "No groupId provided");
        check(join("g", ""), "No consumerId provided");
        check(join("g", "c"), "No streams provided");
        check(join(&"g".repeat(201), "c"), "Name is 201 bytes long, the limit is 200");
        let (group_id, consumer_id) = ("g".to_owned(), "c".to_owned());
        let report = api::ReportConsumerGroupCoordinatorRequest { group_id, consumer_id, ..Default::default() };
        check(report_coordinator(&report), "No coordinator provided");
    }

    #[test]
    fn timeouts_are_told_in_nanoseconds() {
        let (id, epoch) = (GroupId::new("g").unwrap(), GroupEpoch::new(7));
        let timeouts = GroupTimeouts { consumer: Duration::from_secs(15), coordinator: Duration::from_millis(1) };
        let told = joined_group(GroupDescription { id, epoch, coordinator: None, member_count: 1 }, timeouts);
        let expected = api::JoinConsumerGroupResponse {
            coordinator: String::new(),
            epoch: 7,
            consumer_timeout: 15_000_000_000,
            coordinator_timeout: 1_000_000,
        };
        assert_eq!(told, expected);
    }
}
