//! Converts requests to subscribe.

use liftbridge_broker::{GroupReader, Isolation, StartPosition, StopPosition, Subscribe};
use liftbridge_proto::api::{self, SubscribeRequest};
use liftbridge_types::{ConsumerId, GroupEpoch, GroupId, Timestamp};

use super::InvalidRequest;

/// The member of a consumer group that sends the request; `None` if the caller is not a member of a group.
pub(super) fn group_reader(wire: Option<&api::Consumer>) -> Result<Option<GroupReader>, InvalidRequest> {
    let Some(consumer) = wire.filter(|consumer| !consumer.group_id.is_empty()) else { return Ok(None) };
    if consumer.consumer_id.is_empty() {
        return Err(InvalidRequest::ConsumerId);
    }
    Ok(Some(GroupReader {
        group: GroupId::new(&consumer.group_id).map_err(InvalidRequest::Name)?,
        consumer: ConsumerId::new(&consumer.consumer_id).map_err(InvalidRequest::Name)?,
        epoch: GroupEpoch::new(consumer.group_epoch),
    }))
}

/// Reads a request to subscribe.
pub(crate) fn subscribe(wire: SubscribeRequest) -> Result<Subscribe, InvalidRequest> {
    Ok(Subscribe {
        group: group_reader(wire.consumer.as_ref())?,
        start: start(&wire)?,
        stop: stop(&wire)?,
        isolation: isolation(wire.isolation)?,
        stream: wire.stream,
        partition: wire.partition,
        reverse: wire.reverse,
        resume: wire.resume,
        read_isr_replica: wire.read_isr_replica,
    })
}

fn isolation(number: i32) -> Result<Isolation, InvalidRequest> {
    match api::Isolation::try_from(number) {
        Ok(api::Isolation::ReadCommitted) => Ok(Isolation::ReadCommitted),
        Ok(api::Isolation::ReadUncommitted) => Ok(Isolation::ReadUncommitted),
        Err(_) => Err(InvalidRequest::Isolation { number }),
    }
}

fn start(wire: &SubscribeRequest) -> Result<StartPosition, InvalidRequest> {
    match api::StartPosition::try_from(wire.start_position) {
        Ok(api::StartPosition::NewOnly) => Ok(StartPosition::NewOnly),
        Ok(api::StartPosition::Offset) => Ok(StartPosition::Offset(wire.start_offset)),
        Ok(api::StartPosition::Earliest) => Ok(StartPosition::Earliest),
        Ok(api::StartPosition::Latest) => Ok(StartPosition::Latest),
        Ok(api::StartPosition::Timestamp) => Ok(StartPosition::Timestamp(Timestamp::from_nanos(wire.start_timestamp))),
        Err(_) => Err(InvalidRequest::StartPosition { number: wire.start_position }),
    }
}

fn stop(wire: &SubscribeRequest) -> Result<StopPosition, InvalidRequest> {
    match api::StopPosition::try_from(wire.stop_position) {
        Ok(api::StopPosition::StopOnCancel) => Ok(StopPosition::OnCancel),
        Ok(api::StopPosition::StopOffset) => Ok(StopPosition::Offset(wire.stop_offset)),
        Ok(api::StopPosition::StopLatest) => Ok(StopPosition::Latest),
        Ok(api::StopPosition::StopTimestamp) => Ok(StopPosition::Timestamp(Timestamp::from_nanos(wire.stop_timestamp))),
        Err(_) => Err(InvalidRequest::StopPosition { number: wire.stop_position }),
    }
}
