//! The activity feed: what happens to the cluster, as the cluster itself publishes it. A reader of the feed sees each
//! event once and in order.

use futures_util::StreamExt;
use liftbridge_proto::api::{self as wire, ActivityStreamOp as Op, change_broker_op::Change};
use liftbridge_types::{Offset, PartitionId, Timestamp};
use prost::Message;

use crate::client::Client;
use crate::error::{PartitionName, SubscribeError};
use crate::subscribe::{ReceivedMessage, Start, Stop, Subscribe, Subscription};

/// The stream that events are published to.
const ACTIVITY: &str = "__activity";

/// An event of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActivityEvent {
    /// The id of the event. Later events have larger ids.
    pub id: u64,
    /// The offset of the event in the activity stream.
    pub offset: Offset,
    /// When it was published.
    pub time: Timestamp,
    /// What happened.
    pub activity: Activity,
    /// Partitions whose leader or in-sync replicas changed because of this event.
    pub reassigned: Vec<ReassignedPartition>,
    /// How many more partitions changed like that and are not listed in `reassigned`.
    pub reassigned_unnamed: u32,
    /// How many events before this one are missing. Events are lost when the cluster cannot publish them for a long
    /// time.
    pub missed: u64,
}

/// What happened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Activity {
    /// A stream was created with these partitions.
    StreamCreated(String, Vec<PartitionId>),
    /// A stream was deleted.
    StreamDeleted(String),
    /// Partitions of a stream were paused.
    PartitionsPaused(String, Vec<PartitionId>),
    /// Paused partitions of a stream were resumed.
    PartitionsResumed(String, Vec<PartitionId>),
    /// Partitions of a stream were made read-only.
    PartitionsReadonly(String, Vec<PartitionId>),
    /// Partitions of a stream were made writable.
    PartitionsWritable(String, Vec<PartitionId>),
    /// A consumer joined a group.
    ConsumerJoined {
        /// The group.
        group: String,
        /// The consumer.
        consumer: String,
        /// The streams it reads.
        streams: Vec<String>,
    },
    /// A consumer left its group.
    ConsumerLeft {
        /// The group.
        group: String,
        /// The consumer.
        consumer: String,
        /// Whether the group removed it because it was silent for too long.
        expired: bool,
    },
    /// A broker's process started.
    BrokerStarted(String),
    /// The cluster hears from a broker, which may lead partitions from now on.
    BrokerServing(String),
    /// A broker shut down, or the cluster does not hear from it any more.
    BrokerLeft(String),
    /// A broker was removed from the cluster and will never come back.
    BrokerRemoved(String),
    /// Only partitions changed. [`ActivityEvent::reassigned`] lists them.
    PartitionsReassigned,
    /// An event that this version of the client does not know.
    Other {
        /// The number of its type on the wire.
        op: i32,
    },
}

/// The leader and the in-sync replicas of a partition after an event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReassignedPartition {
    /// The partition.
    pub partition: PartitionName,
    /// The broker that leads it; `None` when it has no leader.
    pub leader: Option<String>,
    /// The in-sync replicas.
    pub in_sync: Vec<String>,
}

/// The events of a cluster, in order.
#[derive(Debug)]
pub struct ActivityFeed {
    subscription: Subscription,
    last: Option<u64>,
}

impl Client {
    /// Reads the events of the cluster, from `start` to `stop`.
    ///
    /// # Errors
    /// When the cluster publishes no events, or the subscription cannot start.
    pub async fn activity(&self, start: Start, stop: Stop) -> Result<ActivityFeed, SubscribeError> {
        let subscription = self.subscribe(Subscribe::new(ACTIVITY).start(start).stop(stop).resume()).await?;
        Ok(ActivityFeed { subscription, last: None })
    }
}

impl ActivityFeed {
    /// The next event; `None` at the end. Skips events that the cluster published twice. Cancel safe.
    ///
    /// # Errors
    /// When the activity stream cannot be read any further.
    pub async fn next(&mut self) -> Option<Result<ActivityEvent, SubscribeError>> {
        loop {
            let event = match self.subscription.next().await? {
                Ok(message) => event(&message),
                Err(error) => return Some(Err(error)),
            };
            match event {
                Ok(event) if self.last.is_some_and(|last| event.id <= last) => {}
                Ok(event) => {
                    self.last = Some(event.id);
                    return Some(Ok(event));
                }
                Err(error) => return Some(Err(error)),
            }
        }
    }
}

fn event(message: &ReceivedMessage) -> Result<ActivityEvent, SubscribeError> {
    let malformed = |_| SubscribeError::Malformed { what: "an event that is none" };
    let wire = wire::ActivityStreamEvent::decode(message.value.clone()).map_err(malformed)?;
    Ok(ActivityEvent {
        id: wire.id,
        offset: message.offset,
        time: message.time,
        reassigned_unnamed: wire.reassigned_unnamed,
        missed: wire.missed_events,
        reassigned: wire.reassigned_partitions.iter().filter_map(reassigned).collect(),
        activity: activity(wire),
    })
}

fn activity(wire: wire::ActivityStreamEvent) -> Activity {
    let ids = |numbers: Vec<i32>| numbers.into_iter().filter_map(PartitionId::from_wire).collect();
    let op = wire.op;
    let known = match Op::try_from(op) {
        Ok(Op::CreateStream) => wire.create_stream_op.map(|op| Activity::StreamCreated(op.stream, ids(op.partitions))),
        Ok(Op::DeleteStream) => wire.delete_stream_op.map(|op| Activity::StreamDeleted(op.stream)),
        Ok(Op::PauseStream) => wire.pause_stream_op.map(|op| Activity::PartitionsPaused(op.stream, ids(op.partitions))),
        Ok(Op::ResumeStream) => {
            wire.resume_stream_op.map(|op| Activity::PartitionsResumed(op.stream, ids(op.partitions)))
        }
        Ok(Op::SetStreamReadonly) => wire.set_stream_readonly_op.map(|op| match op.readonly {
            true => Activity::PartitionsReadonly(op.stream, ids(op.partitions)),
            false => Activity::PartitionsWritable(op.stream, ids(op.partitions)),
        }),
        Ok(Op::JoinConsumerGroup) => wire.join_consumer_group_op.map(|op| {
            let (group, consumer, streams) = (op.group_id, op.consumer_id, op.streams);
            Activity::ConsumerJoined { group, consumer, streams }
        }),
        Ok(Op::LeaveConsumerGroup) => wire.leave_consumer_group_op.map(|op| {
            let (group, consumer, expired) = (op.group_id, op.consumer_id, op.expired);
            Activity::ConsumerLeft { group, consumer, expired }
        }),
        Ok(Op::ChangeBroker) => wire.change_broker_op.map(|op| match op.change() {
            Change::Started => Activity::BrokerStarted(op.broker),
            Change::Serving => Activity::BrokerServing(op.broker),
            Change::Left => Activity::BrokerLeft(op.broker),
            Change::Removed => Activity::BrokerRemoved(op.broker),
        }),
        Ok(Op::ChangePartitions) => Some(Activity::PartitionsReassigned),
        Err(_) => None,
    };
    known.unwrap_or(Activity::Other { op })
}

fn reassigned(wire: &wire::ReassignedPartition) -> Option<ReassignedPartition> {
    Some(ReassignedPartition {
        partition: PartitionName::new(&wire.stream, PartitionId::from_wire(wire.partition)?),
        leader: Some(wire.leader.clone()).filter(|leader| !leader.is_empty()),
        in_sync: wire.isr.clone(),
    })
}
