//! The requests to the broker and its answers, independent of any wire format.

mod fetching;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
pub use fetching::{Fetch, FetchError, FetchGoal, Fetched, StreamOutline};
pub use liftbridge_groups::members::GroupReader;
use liftbridge_partition::{EventTimes, Isolation, Publish, StartPosition, StopPosition};
use liftbridge_types::{
    AckPolicy, BrokerId, LogPosition, Message, Offset, PartitionId, SettingOverrides, StreamName, StreamSetting,
    Subject, Timestamp,
};

/// The number of replicas a stream gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicationFactor {
    /// One on every broker of the cluster.
    Max,
    /// This many. The gRPC server has already turned a requested 0 into 1.
    Count(u32),
}

/// Create a stream.
#[derive(Clone, Debug)]
pub struct CreateStream {
    /// Its name.
    pub name: StreamName,
    /// The subject it is attached to. Wildcards are allowed.
    pub subject: Subject,
    /// Of the streams with the same group, only one stores each message on their subject; `None` = the stream stores
    /// all messages.
    pub group: Option<String>,
    /// The number of partitions, at least 1.
    pub partitions: u32,
    /// The number of replicas of each partition.
    pub replication_factor: ReplicationFactor,
    /// Settings that differ from the server's.
    pub overrides: SettingOverrides,
}

/// Delete a stream. The name may be any text. A name that no stream can have is simply not found.
#[derive(Clone, Debug)]
pub struct DeleteStream {
    /// Its name.
    pub name: String,
}

/// Pause partitions: their files are closed until a client publishes to them or subscribes with `resume`.
#[derive(Clone, Debug)]
pub struct PauseStream {
    /// The stream's name.
    pub name: String,
    /// The partitions, as the API numbers them; empty = all.
    pub partitions: Vec<i32>,
    /// Whether resuming one partition resumes every paused partition of the stream.
    pub resume_all: bool,
}

/// Change settings of a stream.
#[derive(Clone, Debug)]
pub struct AlterStream {
    /// The stream's name.
    pub name: String,
    /// The settings to change. The others stay as they are.
    pub changes: SettingOverrides,
    /// The settings to remove, so that the server's configuration applies again.
    pub unset: Vec<StreamSetting>,
}

/// Give a stream more partitions. See `StreamCalls::request_partitions`.
#[derive(Clone, Debug)]
pub struct AddPartitions {
    /// The stream's name.
    pub name: String,
    /// The number of partitions afterwards.
    pub partitions: u32,
    /// The stream that had this name when the request was made.
    pub stream_id: Option<liftbridge_types::StreamId>,
    /// The subject that the stream listens on, and the number of partitions that it has now.
    pub listening: Option<(Subject, u32)>,
}

/// Remove the beginning of a partition, on every replica.
#[derive(Clone, Debug)]
pub struct TrimPartition {
    /// The stream's name.
    pub stream: String,
    /// The partition, as the API numbers it.
    pub partition: i32,
    /// The first record to keep.
    pub before: TrimPoint,
}

/// Remove all messages of a stream before a position.
#[derive(Clone, Debug)]
pub struct TrimStream {
    /// Its name.
    pub name: String,
    /// `None` = all its partitions.
    pub partition: Option<u32>,
    /// The first message that stays. The end empties the stream.
    pub before: LogPosition,
}

/// Remove some messages of a JetStream stream, wherever they lie in it.
#[derive(Clone, Debug)]
pub struct RemoveMessages {
    /// Its name.
    pub name: String,
    /// Which ones, for the audit log.
    pub selection: String,
}

/// Make a replica the preferred leader: it leads the partition whenever it can.
#[derive(Clone, Debug)]
pub struct PreferLeader {
    /// The stream's name.
    pub stream: String,
    /// The partition, as the API numbers it.
    pub partition: i32,
    /// The id of the server. It may be any text. An id that no server can have keeps no replica.
    pub leader: String,
}

/// Give up the messages that a server keeps of a partition although its leader lacks them.
#[derive(Clone, Debug)]
pub struct DiscardCopies {
    /// The stream's name.
    pub stream: String,
    /// The partition, as the API numbers it.
    pub partition: i32,
    /// The id of the server. It may be any text.
    pub server: String,
}

/// Move replicas to other servers.
#[derive(Clone, Debug)]
pub struct MoveReplicas {
    /// Which replicas to move.
    pub change: ReplicaChange,
    /// Whether to report only what would change.
    pub is_dry_run: bool,
}

/// The replicas to move. Ids may be any text. An id that no server can have is simply not found.
#[derive(Clone, Debug)]
pub enum ReplicaChange {
    /// One partition.
    OfPartition {
        /// The stream's name.
        stream: String,
        /// The partition, as the API numbers it.
        partition: i32,
        /// The ids of the servers. The first one becomes the leader.
        replicas: Vec<String>,
    },
    /// All partitions of a stream.
    OfStream {
        /// The stream's name.
        stream: String,
        /// The number of replicas of each partition.
        count: u32,
    },
    /// All replicas of one server.
    OfServer {
        /// Its id.
        id: String,
        /// Whether the server must keep nothing; `false` = it may get replicas again.
        drained: bool,
    },
    /// Balance the cluster: servers with fewer replicas take over some of the others.
    OfAll,
}

impl MoveReplicas {
    /// The stream that the request names, if it names one.
    pub fn stream(&self) -> Option<&str> {
        match &self.change {
            ReplicaChange::OfPartition { stream, .. } | ReplicaChange::OfStream { stream, .. } => Some(stream),
            ReplicaChange::OfServer { .. } | ReplicaChange::OfAll => None,
        }
    }
}

/// Elect a leader for a partition that has none, although the new leader may lack committed records.
#[derive(Clone, Debug)]
pub struct ElectLeader {
    /// The stream's name.
    pub stream: String,
    /// The partition, as the API numbers it.
    pub partition: i32,
    /// The id of the server, any text; `None` = any replica that the cluster hears from.
    pub leader: Option<String>,
}

/// The new beginning of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrimPoint {
    /// At this offset.
    Offset(Offset),
    /// At the first record stored at or after this time. If there is none, at the high watermark.
    Time(Timestamp),
}

/// Make partitions read-only or writable.
#[derive(Clone, Debug)]
pub struct SetStreamReadonly {
    /// The stream's name.
    pub name: String,
    /// The partitions, as the API numbers them; empty = all.
    pub partitions: Vec<i32>,
    /// Whether they become read-only.
    pub readonly: bool,
}

/// Store whole batches in one partition, as a client has encoded them.
#[derive(Clone, Debug)]
pub struct AppendBatches {
    /// The stream's name.
    pub stream: String,
    /// The partition, as the API numbers it.
    pub partition: i32,
    /// What the answer to each batch waits for.
    pub ack_policy: AckPolicy,
}

/// Store one message in every partition whose subject matches.
#[derive(Clone, Debug)]
pub struct PublishToSubject {
    /// The literal subject it is published on.
    pub subject: String,
    /// The message to store.
    pub message: Message,
    /// What the acknowledgement waits for.
    pub ack_policy: AckPolicy,
}

/// A message that was published on a subject, for the partitions that listen there.
#[derive(Clone, Debug)]
pub struct SubjectMessage<'a> {
    /// The literal subject.
    pub subject: &'a str,
    /// The message to store.
    pub message: Message,
    /// The subject on which its sender expects replies, UTF-8; empty = none.
    pub reply_subject: Bytes,
    /// What the acknowledgement waits for.
    pub ack_policy: AckPolicy,
    /// The offset that the message must get on streams with optimistic concurrency control; -1 = any. Other streams
    /// ignore it.
    pub expected_offset: i64,
    /// The further messages of an atomic batch.
    pub rest: Option<Arc<[Message]>>,
}

impl<'a> SubjectMessage<'a> {
    /// One message, without a subject for replies.
    #[inline]
    pub fn new(subject: &'a str, message: Message, ack_policy: AckPolicy, expected_offset: i64) -> Self {
        Self { subject, message, reply_subject: Bytes::new(), ack_policy, expected_offset, rest: None }
    }

    /// The bytes of keys, values and headers of all its messages.
    #[inline]
    pub fn payload_bytes(&self) -> usize {
        let of_rest = self.rest.as_ref().map_or(0, |rest| rest.iter().map(Message::payload_bytes).sum());
        self.message.payload_bytes() + of_rest
    }

    /// The request to store it in one partition. `arrived_on` is its subject, unless that is the partition's own.
    #[inline]
    pub(crate) fn into_publish(self, stream: Arc<str>, partition: PartitionId, arrived_on: Option<Subject>) -> Publish {
        let Self { message, reply_subject, ack_policy, expected_offset, rest, .. } = self;
        let publish = Publish::new(stream, partition.to_wire(), message, ack_policy);
        Publish { arrived_on, reply_subject, expected_offset, rest, ..publish }
    }
}

/// Read one partition.
#[derive(Clone, Debug)]
pub struct Subscribe {
    /// The stream's name.
    pub stream: String,
    /// The partition, as the API numbers it.
    pub partition: i32,
    /// The first message to deliver.
    pub start: StartPosition,
    /// The last message to deliver.
    pub stop: StopPosition,
    /// Which messages of transactions to deliver.
    pub isolation: Isolation,
    /// Whether to deliver from the newest message to the oldest.
    pub reverse: bool,
    /// Whether a paused partition is resumed first.
    pub resume: bool,
    /// Whether any in-sync replica may serve the subscription, not only the leader.
    pub read_isr_replica: bool,
    /// The member of a consumer group that reads, if the subscription is for a group.
    pub group: Option<GroupReader>,
}

/// A broker of the cluster, for clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerDescription {
    /// Its id.
    pub id: BrokerId,
    /// The host clients reach it at.
    pub host: String,
    /// The port clients reach it at.
    pub port: u16,
    /// The number of unpaused partitions it keeps.
    pub partition_count: u32,
    /// The number of those partitions that it leads.
    pub leader_count: u32,
}

/// A partition, for clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionDescription {
    /// Its number.
    pub id: PartitionId,
    /// The broker that leads it; `None` = it has no leader.
    pub leader: Option<BrokerId>,
    /// The brokers that keep a replica.
    pub replicas: Vec<BrokerId>,
    /// The replicas that have every committed record.
    pub isr: Vec<BrokerId>,
    /// The end of the newest message that readers get. The three ends are `None` if this broker keeps no replica.
    pub visible_end: Option<Offset>,
    /// The same with the messages that only wait for their replicas.
    pub newest_end: Option<Offset>,
    /// The first offset of the oldest open transaction, or else the high watermark.
    pub decided_end: Option<Offset>,
    /// Whether it is paused.
    pub paused: bool,
    /// Whether it refuses publishes.
    pub readonly: bool,
    /// When the first and the latest message was received.
    pub messages_received: EventTimes,
    /// When it was first and last paused or resumed.
    pub pause_changes: EventTimes,
    /// When it was first and last made read-only or writable.
    pub readonly_changes: EventTimes,
}

/// A stream, for clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamDescription {
    /// Its name.
    pub name: StreamName,
    /// Its subject.
    pub subject: Subject,
    /// When it was created.
    pub created_at: Timestamp,
    /// How a key chooses its partition.
    pub key_hash: liftbridge_types::KeyHash,
    /// Its partitions, ordered by number.
    pub partitions: Vec<PartitionDescription>,
}

/// How to stop the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shutdown {
    /// Refuse new work, finish within this time what was accepted, and leave clean files.
    Graceful(Duration),
    /// Stop now. The next start recovers the logs.
    Fast,
}
