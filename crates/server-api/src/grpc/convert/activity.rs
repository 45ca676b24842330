//! The events of the cluster, as they are published to the stream `__activity`.

use bytes::Bytes;
use liftbridge_broker::{Activity, ActivityEvent, BrokerChange, ReassignedPartition};
use liftbridge_proto::api::{self, ActivityStreamOp as Op, change_broker_op::Change};
use liftbridge_types::{BrokerId, PartitionId, StreamName};
use prost::Message;

/// The value of the message for an event.
pub fn activity_event(event: &ActivityEvent) -> Bytes {
    let wire = api::ActivityStreamEvent {
        id: event.index.get(),
        reassigned_partitions: event.reassigned.iter().map(reassigned).collect(),
        reassigned_unnamed: event.reassigned_unnamed,
        missed_events: event.missed,
        ..operation(&event.activity)
    };
    wire.encode_to_vec().into()
}

fn operation(activity: &Activity) -> api::ActivityStreamEvent {
    let mut wire = api::ActivityStreamEvent::default();
    let op = match activity {
        Activity::StreamCreated { stream, partitions } => {
            let partitions = (0..i32::try_from(*partitions).unwrap_or(i32::MAX)).collect();
            wire.create_stream_op = Some(api::CreateStreamOp { stream: text(stream), partitions });
            Op::CreateStream
        }
        Activity::StreamDeleted { stream } => {
            wire.delete_stream_op = Some(api::DeleteStreamOp { stream: text(stream) });
            Op::DeleteStream
        }
        Activity::PartitionsPaused { stream, partitions, resume_all } => {
            let (stream, partitions, resume_all) = (text(stream), numbers(partitions), *resume_all);
            wire.pause_stream_op = Some(api::PauseStreamOp { stream, partitions, resume_all });
            Op::PauseStream
        }
        Activity::PartitionsResumed { stream, partitions } => {
            let (stream, partitions) = (text(stream), numbers(partitions));
            wire.resume_stream_op = Some(api::ResumeStreamOp { stream, partitions });
            Op::ResumeStream
        }
        Activity::ReadonlyChanged { stream, partitions, readonly } => {
            let (stream, partitions, readonly) = (text(stream), numbers(partitions), *readonly);
            wire.set_stream_readonly_op = Some(api::SetStreamReadonlyOp { stream, partitions, readonly });
            Op::SetStreamReadonly
        }
        Activity::ConsumerJoined { group, consumer, streams } => {
            let (group_id, consumer_id) = (group.as_str().to_owned(), consumer.as_str().to_owned());
            let streams = streams.iter().map(text).collect();
            wire.join_consumer_group_op = Some(api::JoinConsumerGroupOp { group_id, consumer_id, streams });
            Op::JoinConsumerGroup
        }
        Activity::ConsumerLeft { group, consumer, expired } => {
            let (group_id, consumer_id) = (group.as_str().to_owned(), consumer.as_str().to_owned());
            wire.leave_consumer_group_op = Some(api::LeaveConsumerGroupOp { group_id, consumer_id, expired: *expired });
            Op::LeaveConsumerGroup
        }
        Activity::BrokerChanged { broker, change } => {
            let change = match change {
                BrokerChange::Started => Change::Started,
                BrokerChange::Serving => Change::Serving,
                BrokerChange::Left => Change::Left,
                BrokerChange::Removed => Change::Removed,
            };
            let (broker, change) = (broker.as_str().to_owned(), change.into());
            wire.change_broker_op = Some(api::ChangeBrokerOp { broker, change });
            Op::ChangeBroker
        }
        Activity::PartitionsReassigned => Op::ChangePartitions,
    };
    wire.op = op.into();
    wire
}

fn reassigned(partition: &ReassignedPartition) -> api::ReassignedPartition {
    api::ReassignedPartition {
        stream: text(&partition.stream),
        partition: partition.partition.to_wire(),
        leader: partition.leader.as_ref().map(|id| id.as_str().to_owned()).unwrap_or_default(),
        leader_epoch: partition.leader_epoch.get(),
        isr: partition.in_sync.iter().map(BrokerId::as_str).map(str::to_owned).collect(),
    }
}

fn text(name: &StreamName) -> String {
    name.as_str().to_owned()
}

fn numbers(partitions: &[PartitionId]) -> Vec<i32> {
    partitions.iter().map(|partition| partition.to_wire()).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use liftbridge_broker::LogIndex;
    use liftbridge_types::{ConsumerId, GroupId, LeaderEpoch};

    use super::*;

    /// An event as it appears to clients that were generated from the original API. They skip the fields that this
    /// project has added.
    #[derive(Clone, PartialEq, prost::Message)]
    struct OldEvent {
        #[prost(uint64, tag = "1")]
        id: u64,
        #[prost(int32, tag = "2")]
        op: i32,
        #[prost(message, optional, tag = "5")]
        pause: Option<api::PauseStreamOp>,
        #[prost(message, optional, tag = "9")]
        leave: Option<api::LeaveConsumerGroupOp>,
    }

    fn event(activity: Activity) -> ActivityEvent {
        let stream = StreamName::new("s").unwrap();
        let (leader, in_sync) = (BrokerId::new("a").unwrap(), Arc::from([BrokerId::new("a").unwrap()]));
        let (partition, leader_epoch) = (PartitionId::default(), LeaderEpoch::new(5));
        let reassigned = vec![ReassignedPartition { stream, partition, leader: Some(leader), leader_epoch, in_sync }];
        ActivityEvent { index: LogIndex::new(9), activity, reassigned, reassigned_unnamed: 2, missed: 3 }
    }

    #[track_caller]
    fn check(activity: Activity, expected: OldEvent) {
        assert_eq!(OldEvent::decode(activity_event(&event(activity))), Ok(expected));
    }

    #[test]
    fn old_clients_read_what_they_know_and_skip_the_rest() {
        let old = OldEvent { id: 9, op: 0, pause: None, leave: None };
        let (stream, partitions) = (StreamName::new("s").unwrap(), vec![PartitionId::default()]);
        let pause = api::PauseStreamOp { stream: "s".to_owned(), partitions: vec![0], resume_all: true };
        check(
            Activity::PartitionsPaused { stream, partitions, resume_all: true },
            OldEvent { op: 2, pause: Some(pause), ..old.clone() },
        );
        let (group, consumer) = (GroupId::new("g").unwrap(), ConsumerId::new("c").unwrap());
        let leave = api::LeaveConsumerGroupOp { group_id: "g".to_owned(), consumer_id: "c".to_owned(), expired: true };
        check(
            Activity::ConsumerLeft { group, consumer, expired: true },
            OldEvent { op: 6, leave: Some(leave), ..old.clone() },
        );
        let (broker, change) = (BrokerId::new("a").unwrap(), BrokerChange::Left);
        check(Activity::BrokerChanged { broker, change }, OldEvent { op: 100, ..old.clone() });
        check(Activity::PartitionsReassigned, OldEvent { op: 101, ..old });
    }

    #[test]
    fn golden_bytes_of_an_event() {
        let created = Activity::StreamCreated { stream: StreamName::new("s").unwrap(), partitions: 2 };
        let bytes = activity_event(&ActivityEvent { reassigned: Vec::new(), ..event(created) });
        assert_eq!(&*bytes, b"\x08\x09\x1a\x07\x0a\x01s\x12\x02\x00\x01\xb0\x06\x02\xb8\x06\x03");
    }
}
