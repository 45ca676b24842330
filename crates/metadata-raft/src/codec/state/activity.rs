//! Encodes the activity that is still to be published. Brokers, streams and consumers are written by name, because
//! they may be gone from the state.

use liftbridge_proto::v1::{self, activity_state::Activity as Wire};
use liftbridge_types::{BrokerId, LeaderEpoch, PartitionId, StreamName};

use super::{broker_id, stream_name};
use crate::codec::{DecodeError, consumer_id, group_id, partition_id};
use crate::log_index::LogIndex;
use crate::state::{Activity, ActivityBacklog, ActivityEvent, BrokerChange, ReassignedPartition};

pub(super) fn encode(backlog: &ActivityBacklog) -> v1::ActivityBacklogState {
    let event = |event: &ActivityEvent| v1::ActivityState {
        index: event.index.get(),
        missed: event.missed,
        activity: encode_activity(&event.activity),
        reassigned: event.reassigned.iter().map(encode_reassigned).collect(),
        reassigned_unnamed: event.reassigned_unnamed,
    };
    v1::ActivityBacklogState {
        events: backlog.iter().map(|waiting| event(waiting)).collect(),
        missed: backlog.missed(),
    }
}

pub(super) fn decode(wire: v1::ActivityBacklogState) -> Result<ActivityBacklog, DecodeError> {
    if !wire.events.is_sorted_by(|one, next| one.index < next.index) {
        return Err(DecodeError::OutOfOrder { field: "activity" });
    }
    let mut backlog = ActivityBacklog::default();
    for event in wire.events {
        backlog.push(ActivityEvent {
            index: LogIndex::new(event.index),
            activity: event.activity.map_or(Ok(Activity::PartitionsReassigned), decode_activity)?,
            reassigned: event.reassigned.iter().map(decode_reassigned).collect::<Result<_, _>>()?,
            reassigned_unnamed: event.reassigned_unnamed,
            missed: event.missed,
        });
    }
    backlog.set_missed(wire.missed);
    Ok(backlog)
}

fn encode_activity(activity: &Activity) -> Option<Wire> {
    let text = |name: &StreamName| name.as_str().to_owned();
    let of_partitions = |stream: &StreamName, partitions: &[PartitionId], flag| v1::PartitionsActivity {
        stream: text(stream),
        partitions: partitions.iter().map(|id| id.get()).collect(),
        flag,
    };
    Some(match activity {
        Activity::StreamCreated { stream, partitions } => {
            Wire::StreamCreated(v1::CreatedStreamActivity { stream: text(stream), partitions: *partitions })
        }
        Activity::StreamDeleted { stream } => Wire::StreamDeleted(text(stream)),
        Activity::PartitionsPaused { stream, partitions, resume_all } => {
            Wire::PartitionsPaused(of_partitions(stream, partitions, *resume_all))
        }
        Activity::PartitionsResumed { stream, partitions } => {
            Wire::PartitionsResumed(of_partitions(stream, partitions, false))
        }
        Activity::ReadonlyChanged { stream, partitions, readonly } => {
            Wire::ReadonlyChanged(of_partitions(stream, partitions, *readonly))
        }
        Activity::ConsumerJoined { group, consumer, streams } => Wire::ConsumerJoined(v1::ConsumerActivity {
            group: group.as_str().to_owned(),
            consumer: consumer.as_str().to_owned(),
            streams: streams.iter().map(text).collect(),
            expired: false,
        }),
        Activity::ConsumerLeft { group, consumer, expired } => Wire::ConsumerLeft(v1::ConsumerActivity {
            group: group.as_str().to_owned(),
            consumer: consumer.as_str().to_owned(),
            streams: Vec::new(),
            expired: *expired,
        }),
        Activity::BrokerChanged { broker, change } => {
            let change = match change {
                BrokerChange::Started => 0,
                BrokerChange::Serving => 1,
                BrokerChange::Left => 2,
                BrokerChange::Removed => 3,
            };
            Wire::BrokerChanged(v1::BrokerActivity { broker: broker.as_str().to_owned(), change })
        }
        Activity::PartitionsReassigned => return None,
    })
}

fn decode_activity(wire: Wire) -> Result<Activity, DecodeError> {
    let ids = |numbers: &[u32]| numbers.iter().map(|number| partition_id(*number)).collect::<Result<_, _>>();
    Ok(match wire {
        Wire::StreamCreated(created) => {
            Activity::StreamCreated { stream: stream_name(&created.stream)?, partitions: created.partitions }
        }
        Wire::StreamDeleted(stream) => Activity::StreamDeleted { stream: stream_name(&stream)? },
        Wire::PartitionsPaused(v1::PartitionsActivity { stream, partitions, flag }) => Activity::PartitionsPaused {
            stream: stream_name(&stream)?,
            partitions: ids(&partitions)?,
            resume_all: flag,
        },
        Wire::PartitionsResumed(v1::PartitionsActivity { stream, partitions, .. }) => {
            Activity::PartitionsResumed { stream: stream_name(&stream)?, partitions: ids(&partitions)? }
        }
        Wire::ReadonlyChanged(v1::PartitionsActivity { stream, partitions, flag }) => {
            Activity::ReadonlyChanged { stream: stream_name(&stream)?, partitions: ids(&partitions)?, readonly: flag }
        }
        Wire::ConsumerJoined(joined) => Activity::ConsumerJoined {
            group: group_id(&joined.group)?,
            consumer: consumer_id(&joined.consumer)?,
            streams: joined.streams.iter().map(|name| stream_name(name)).collect::<Result<_, _>>()?,
        },
        Wire::ConsumerLeft(left) => Activity::ConsumerLeft {
            group: group_id(&left.group)?,
            consumer: consumer_id(&left.consumer)?,
            expired: left.expired,
        },
        Wire::BrokerChanged(v1::BrokerActivity { broker, change }) => {
            let change = match change {
                0 => BrokerChange::Started,
                1 => BrokerChange::Serving,
                2 => BrokerChange::Left,
                3 => BrokerChange::Removed,
                other => return Err(DecodeError::OutOfRange { field: "broker change", value: other.into() }),
            };
            Activity::BrokerChanged { broker: broker_id(&broker)?, change }
        }
    })
}

fn encode_reassigned(reassigned: &ReassignedPartition) -> v1::ReassignedActivity {
    let text = |id: &BrokerId| id.as_str().to_owned();
    v1::ReassignedActivity {
        stream: reassigned.stream.as_str().to_owned(),
        partition: reassigned.partition.get(),
        leader: reassigned.leader.as_ref().map(text),
        leader_epoch: reassigned.leader_epoch.get(),
        in_sync: reassigned.in_sync.iter().map(text).collect(),
    }
}

fn decode_reassigned(wire: &v1::ReassignedActivity) -> Result<ReassignedPartition, DecodeError> {
    Ok(ReassignedPartition {
        stream: stream_name(&wire.stream)?,
        partition: partition_id(wire.partition)?,
        leader: wire.leader.as_deref().map(broker_id).transpose()?,
        leader_epoch: LeaderEpoch::new(wire.leader_epoch),
        in_sync: wire.in_sync.iter().map(|id| broker_id(id)).collect::<Result<_, _>>()?,
    })
}
