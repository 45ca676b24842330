//! Encodes a consumer group. Its members and the streams they read are written once by name, and after that by
//! position.

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_proto::v1;
use liftbridge_types::{BrokerId, ConsumerId, GroupEpoch, StreamName, Timestamp};

use super::{broker_at, stream_name};
use crate::assignment::Assignment;
use crate::codec::command::{decode_timeout, encode_timeout};
use crate::codec::{DecodeError, consumer_id, group_id};
use crate::state::{CoordinatorReports, Group, GroupMember};

pub(super) fn encode(group: &Group, brokers: &BTreeMap<&BrokerId, u32>) -> v1::GroupState {
    let streams: BTreeSet<&StreamName> = group.readers().flat_map(|(_, streams)| streams).collect();
    let streams: BTreeMap<&StreamName, u32> = streams.into_iter().zip(0..).collect();
    let members: BTreeMap<&ConsumerId, u32> = group.members.keys().zip(0..).collect();
    let member = |(id, member): (&ConsumerId, &GroupMember)| v1::GroupMemberState {
        id: id.as_str().to_owned(),
        joined_at: member.joined_at.get(),
        streams: member.streams.iter().filter_map(|stream| streams.get(stream).copied()).collect(),
        timeout_ms: encode_timeout(member.timeout),
    };
    let assigned = group.assignment.streams().filter_map(|(stream, readers)| {
        let readers = readers.iter().filter_map(|reader| members.get(reader).copied()).collect();
        Some(v1::AssignedStreamState { stream: *streams.get(stream)?, readers })
    });
    v1::GroupState {
        id: group.id.as_str().to_owned(),
        epoch: group.epoch.get(),
        coordinator: group.coordinator.as_ref().and_then(|id| brokers.get(id).copied()),
        streams: streams.keys().map(|stream| stream.as_str().to_owned()).collect(),
        members: group.members.iter().map(member).collect(),
        assignment: assigned.collect(),
        reporters: group.reports.by.iter().filter_map(|id| members.get(id).copied()).collect(),
        reported_at: group.reports.latest.as_nanos(),
        coordinated_since: group.coordinated_since.get(),
    }
}

pub(super) fn decode(wire: v1::GroupState, brokers: &[BrokerId]) -> Result<Group, DecodeError> {
    let streams: Vec<StreamName> = wire.streams.iter().map(|name| stream_name(name)).collect::<Result<_, _>>()?;
    let ids: Vec<ConsumerId> = wire.members.iter().map(|member| consumer_id(&member.id)).collect::<Result<_, _>>()?;
    if !streams.is_sorted_by(|one, next| one < next) || !ids.is_sorted_by(|one, next| one < next) {
        return Err(DecodeError::OutOfOrder { field: "group streams or members" });
    }
    let mut members = BTreeMap::new();
    for (id, member) in ids.iter().zip(&wire.members) {
        let joined_at = GroupEpoch::new(member.joined_at);
        let (streams, timeout) = (all_at(&member.streams, &streams)?, decode_timeout(member.timeout_ms));
        members.insert(id.clone(), GroupMember { streams, joined_at, timeout });
    }
    let mut assignment = Assignment::default();
    for assigned in &wire.assignment {
        assignment.insert(at(assigned.stream, &streams)?, all_at(&assigned.readers, &ids)?);
    }
    Ok(Group {
        id: group_id(&wire.id)?,
        epoch: GroupEpoch::new(wire.epoch),
        coordinator: wire.coordinator.map(|position| broker_at(position, brokers)).transpose()?,
        coordinated_since: GroupEpoch::new(wire.coordinated_since),
        members,
        assignment,
        reports: CoordinatorReports {
            by: all_at(&wire.reporters, &ids)?,
            latest: Timestamp::from_nanos(wire.reported_at),
        },
    })
}

fn all_at<T: Clone, Many: FromIterator<T>>(positions: &[u32], named: &[T]) -> Result<Many, DecodeError> {
    positions.iter().map(|position| at(*position, named)).collect()
}

fn at<T: Clone>(position: u32, named: &[T]) -> Result<T, DecodeError> {
    let found = usize::try_from(position).ok().and_then(|position| named.get(position));
    found.cloned().ok_or(DecodeError::OutOfRange { field: "position in a group", value: position.into() })
}
