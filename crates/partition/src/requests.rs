//! The requests to a partition and its answers, independent of any wire format.

use std::sync::Arc;

use bytes::Bytes;
use liftbridge_auth::Owner;
use liftbridge_commitlog::{Batch, Record};
use liftbridge_types::{
    AckPolicy, Compression, LeaderEpoch, Message, Offset, PartitionId, Stamp, StreamName, Subject, Timestamp,
};

/// A request to store one message in one partition.
#[derive(Clone, Debug)]
pub struct Publish {
    /// The stream's name.
    pub stream: Arc<str>,
    /// The partition, as the API numbers it.
    pub partition: i32,
    /// The message to store.
    pub message: Message,
    /// The literal subject that the message was published to; `None` = it was not, or the subject is the
    /// partition's own.
    pub arrived_on: Option<Subject>,
    /// The subject on which its sender expects replies, as UTF-8; empty = none.
    pub reply_subject: Bytes,
    /// How the message is compressed, on streams that leave this to their publishers.
    pub compression: Compression,
    /// How safely the message must be stored before it is acknowledged.
    pub ack_policy: AckPolicy,
    /// The offset that the message must get on a stream with optimistic concurrency control; -1 = any. Other
    /// streams ignore it.
    pub expected_offset: i64,
    /// With a stamp, the message is stored at most once, however often it is published.
    pub stamp: Option<Stamp>,
    /// Whether it is part of the open transaction of the stamp's producer. Such a message is never forwarded.
    pub is_transactional: bool,
    /// Whose share of memory the producer counts towards. The broker sets it for a stamp that follows no other one.
    pub owner: Option<Owner>,
    /// Further messages that are stored right behind this one, all of them or none. They have the next sequences. The
    /// answer is that of the first message.
    pub rest: Option<Arc<[Message]>>,
    /// The leadership that another server has forwarded it to. Earlier releases name none.
    pub forwarded_to: Option<LeaderEpoch>,
    /// Whether a server has made the message, such as a dead letter. It may exceed the limit of size for clients.
    pub is_from_server: bool,
}

impl Publish {
    /// The request to store this message at any offset, without a stamp.
    pub fn new(stream: Arc<str>, partition: i32, message: Message, ack_policy: AckPolicy) -> Self {
        Self {
            stream,
            partition,
            message,
            arrived_on: None,
            reply_subject: Bytes::new(),
            compression: Compression::NONE,
            ack_policy,
            expected_offset: -1,
            stamp: None,
            is_transactional: false,
            owner: None,
            rest: None,
            forwarded_to: None,
            is_from_server: false,
        }
    }

    /// All its messages, in their order.
    pub fn messages(&self) -> impl Iterator<Item = &Message> {
        std::iter::once(&self.message).chain(self.rest.as_deref().unwrap_or_default())
    }

    /// The bytes of keys, values and headers of all its messages.
    #[inline]
    pub fn payload_bytes(&self) -> usize {
        let of_rest = self.rest.as_ref().map_or(0, |rest| rest.iter().map(Message::payload_bytes).sum());
        self.message.payload_bytes() + of_rest
    }
}

/// The names of one partition. Everything that refers to the partition shares one copy.
#[derive(Debug, PartialEq, Eq)]
pub struct PartitionRoute {
    /// The stream's name.
    pub stream: StreamName,
    /// The partition within it.
    pub partition: PartitionId,
    /// The stream's subject, without the partition's suffix.
    pub stream_subject: Subject,
    /// The subject the partition itself listens on (`<subject>` or `<subject>.<partition>`).
    pub partition_subject: Subject,
}

/// A message was stored as safely as its acknowledgement policy asks.
#[derive(Clone, Debug)]
pub struct Acked {
    /// The partition that stored it.
    pub route: Arc<PartitionRoute>,
    /// Its offset.
    pub offset: Offset,
    /// The time that the record carries.
    pub received_at: Timestamp,
    /// When this acknowledgement was given.
    pub acked_at: Timestamp,
    /// Which replicas had it then.
    pub copies: Copies,
    /// Set if the message was stored before. The offset is then that of the first one, and the times are those of the
    /// repetition.
    pub duplicate: Option<Duplicate>,
}

/// How a message was recognised as one that is stored already.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Duplicate {
    /// By its stamp.
    Stamp,
    /// By its id.
    Id,
    /// By its id, and its publisher wants an error for that.
    RefusedId,
}

impl Duplicate {
    /// Whether the message was recognised by its id.
    pub fn is_by_id(self) -> bool {
        self != Self::Stamp
    }
}

/// How many replicas have a message, as far as the leader knows. Zero if the answer came from another server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Copies {
    /// The replicas that have it, the leader included.
    pub count: u32,
    /// Those of them that have it on stable storage.
    pub synced: u32,
}

/// Whole batches for a subscriber.
#[derive(Clone, Debug)]
pub struct BatchDelivery {
    /// The batches, in order. They hold nothing that the subscriber must not get.
    pub batches: Vec<Batch>,
    /// Everything before this offset is committed.
    pub high_watermark: Offset,
}

/// Which messages of transactions a reader gets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// Only committed ones. It waits at the first message of an open transaction.
    #[default]
    ReadCommitted,
    /// Open and aborted ones, too.
    ReadUncommitted,
}

/// Where a subscription begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartPosition {
    /// After the newest record.
    NewOnly,
    /// At this offset; a negative one means 0.
    Offset(i64),
    /// At the oldest record.
    Earliest,
    /// At the newest record.
    Latest,
    /// At the first record stored at or after this time.
    Timestamp(Timestamp),
}

/// Where a subscription ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopPosition {
    /// When the subscriber leaves.
    OnCancel,
    /// After this offset; -1 = when the subscriber leaves.
    Offset(i64),
    /// After the record that is the newest at subscribe time.
    Latest,
    /// After the last record stored at or before this time.
    Timestamp(Timestamp),
}

/// Records of one partition on their way to a subscriber, in delivery order, never empty.
pub type Delivery = Vec<Record>;

/// The first and the latest time something happened to a partition; `None` = never.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EventTimes {
    /// The first time.
    pub first: Option<Timestamp>,
    /// The latest time.
    pub latest: Option<Timestamp>,
}
