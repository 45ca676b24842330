//! Encodes the commands for consumer groups.

use std::time::Duration;

use liftbridge_proto::v1;
use liftbridge_types::{GroupEpoch, Timestamp};

use super::{decode_timeout, encode_timeout, stream_name};
use crate::codec::{DecodeError, broker_id, consumer_id, group_id};
use crate::command::{JoinGroup, LeaveGroup, ReportCoordinator};

pub(in crate::codec) fn encode_join(command: &JoinGroup) -> v1::JoinGroupCommand {
    v1::JoinGroupCommand {
        group: command.group.as_str().to_owned(),
        consumer: command.consumer.as_str().to_owned(),
        streams: command.streams.iter().map(|stream| stream.as_str().to_owned()).collect(),
        timeout_ms: encode_timeout(command.timeout),
        replaces: command.replaces,
    }
}

pub(in crate::codec) fn decode_join(wire: &v1::JoinGroupCommand) -> Result<JoinGroup, DecodeError> {
    Ok(JoinGroup {
        group: group_id(&wire.group)?,
        consumer: consumer_id(&wire.consumer)?,
        streams: wire.streams.iter().map(|stream| stream_name(stream)).collect::<Result<_, _>>()?,
        timeout: decode_timeout(wire.timeout_ms),
        replaces: wire.replaces,
    })
}

pub(super) fn encode_leave(command: &LeaveGroup) -> v1::LeaveGroupCommand {
    v1::LeaveGroupCommand {
        group: command.group.as_str().to_owned(),
        consumer: command.consumer.as_str().to_owned(),
        silent_at: command.silent_at.map(GroupEpoch::get),
        joined_at: command.joined_at.map(GroupEpoch::get),
    }
}

pub(super) fn decode_leave(wire: &v1::LeaveGroupCommand) -> Result<LeaveGroup, DecodeError> {
    Ok(LeaveGroup {
        group: group_id(&wire.group)?,
        consumer: consumer_id(&wire.consumer)?,
        silent_at: wire.silent_at.map(GroupEpoch::new),
        joined_at: wire.joined_at.map(GroupEpoch::new),
    })
}

pub(super) fn encode_report(command: &ReportCoordinator) -> v1::ReportCoordinatorCommand {
    v1::ReportCoordinatorCommand {
        group: command.group.as_str().to_owned(),
        consumer: command.consumer.as_str().to_owned(),
        coordinator: command.coordinator.as_str().to_owned(),
        epoch: command.epoch.get(),
        at: command.at.as_nanos(),
        lifetime_ms: u32::try_from(command.lifetime.as_millis()).unwrap_or(u32::MAX),
    }
}

pub(super) fn decode_report(wire: &v1::ReportCoordinatorCommand) -> Result<ReportCoordinator, DecodeError> {
    Ok(ReportCoordinator {
        group: group_id(&wire.group)?,
        consumer: consumer_id(&wire.consumer)?,
        coordinator: broker_id(&wire.coordinator)?,
        epoch: GroupEpoch::new(wire.epoch),
        at: Timestamp::from_nanos(wire.at),
        lifetime: Duration::from_millis(wire.lifetime_ms.into()),
    })
}
