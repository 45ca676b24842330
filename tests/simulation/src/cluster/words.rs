//! The types that the servers, the network and the checkers of a simulated cluster share.

use std::fmt;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_broker::calls::{Answer, Call};
use liftbridge_broker::{
    CursorError, FoundCursor, Join, JoinAnswer, Publish, PublishError, PublishOutcome, QueuePartition, SettleResult,
};
use liftbridge_kafka_codec::messages::consumer_group_heartbeat;
use liftbridge_metadata_raft::{Applied, ProposalOutcome};
use liftbridge_queues::Verdict;
use liftbridge_replication::Message;
use liftbridge_types::{BrokerId, BrokerIncarnation, LeaderEpoch, Offset, PartitionId, StreamId, StreamName};

use super::checkers::{DeliveredMessage, Holding, Remainder, Sample, Version};
use super::jetstream;
use super::mqtt::is_mqtt_stream;
use super::parcel::Receipt;
use super::transactor::Acted;

/// A partition of a stream. The stream's id tells it from other streams of the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PartitionKey {
    pub(super) stream: StreamId,
    pub(super) partition: PartitionId,
}

impl fmt::Display for PartitionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.stream, self.partition)
    }
}

/// A partition as clients name it.
#[derive(Clone, Debug)]
pub(super) struct Target {
    pub(super) name: StreamName,
    pub(super) key: PartitionKey,
}

/// The streams that keep the positions of consumer groups, and the cluster's activity.
pub(super) const CURSORS: &str = "__cursors";
pub(super) const ACTIVITY: &str = "__activity";
/// The coordinators' stream, and the two that transactions write to.
pub(super) const TRANSACTIONS: &str = "__transactions";
pub(super) const OUTPUT: &str = "output";
pub(super) const COMPACTED_OUTPUT: &str = "compacted-output";

/// The queue on [`OUTPUT`], its dead letters, and the stream with its states.
pub(super) const QUEUE: &str = "jobs";
pub(super) const DEAD_LETTERS: &str = "jobs.dead";
pub(super) const QUEUES: &str = "__queues";
/// How many messages of a partition may be open in that queue.
pub(super) const OPEN_MAX: u64 = 12;

/// The stream whose messages are checked against a schema.
pub(super) const CHECKED: &str = "checked";

/// The stream whose keys are deleted, and the one whose leader dies with the last copy.
pub(super) const DELETIONS: &str = "deletions";
pub(super) const LAST_COPY: &str = "last-copy";

pub(super) fn is_output(name: &str) -> bool {
    matches!(name, OUTPUT | COMPACTED_OUTPUT)
}

/// Whether this stream belongs to the servers, the transactional producers, the queue, the registry, MQTT,
/// JetStream, a table, or a test of deletion.
pub(super) fn is_reserved(name: &str) -> bool {
    name.starts_with("__")
        || is_output(name)
        || [DEAD_LETTERS, CHECKED, DELETIONS, LAST_COPY, super::tables::STREAM].contains(&name)
        || jetstream::is_jetstream_stream(name)
        || is_mqtt_stream(name)
}

/// The broker id of a server.
pub(super) fn broker(server: u64) -> BrokerId {
    BrokerId::new(&server.to_string()).expect("digits are a legal name")
}

/// The number of the server with this broker id.
pub(super) fn server(broker: &BrokerId) -> u64 {
    broker.as_str().parse().expect("brokers are called by numbers here")
}

/// A packet from one server to another. An answer has the number of its question.
#[derive(Debug)]
pub(super) enum Packet {
    Raft(Bytes),
    Partition(PartitionKey, Message),
    Join(u64, Join),
    Joined(u64, JoinAnswer),
    Call(u64, Call),
    /// `None` = the broker is not there.
    Answer(u64, Option<Answer>),
    /// A client's message for the leader of its partition.
    Forward(u64, Publish),
    Outcome {
        number: u64,
        outcome: PublishOutcome,
        origin: Option<Origin>,
    },
}

/// The leader that has acknowledged a message. Clients do not learn this, but the checkers need it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Origin {
    pub(super) server: u64,
    pub(super) partition: PartitionKey,
    pub(super) epoch: LeaderEpoch,
    /// Its high watermark at the answer. If its power fails later in that turn, nothing else tells the world of it.
    pub(super) committed_end: Offset,
}

/// The answer to a request about the position of a group.
#[derive(Clone, Debug)]
pub(super) enum PositionTold {
    Found(FoundCursor),
    Set,
    Refused(CursorError),
}

/// A position that a client keeps for itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Bookmark {
    pub(super) store: PositionStore,
    pub(super) partition: PartitionKey,
}

/// What keeps a bookmark: it is a cursor, or the offset of a group of Kafka's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PositionStore {
    Cursors,
    Kafka,
}

/// The answer to a request about a bookmark.
#[derive(Clone, Copy, Debug)]
pub(super) enum BookmarkTold {
    Stored,
    Found(Option<u64>),
}

/// The answer to a request about the queue.
#[derive(Debug)]
pub(super) enum QueueTold {
    Taken { sent_at: Duration, delivered: Vec<DeliveredMessage> },
    Settled { sent_at: Duration, delivered: DeliveredMessage, verdict: Verdict, result: SettleResult },
    Described { sent_at: Duration, partitions: Vec<QueuePartition> },
    Replayed { sent_at: Duration, number: u64 },
    NothingToReplay,
    SeekConfirmed,
}

/// The answer to a request about schemas, or to messages for the checked stream.
#[derive(Debug)]
pub(super) enum SchemaTold {
    Registered(Version),
    Incompatible,
    Found { id: i32, text: Option<String> },
    Listed { server: u64, sent_at: Duration, versions: Vec<Version> },
    Published(Vec<(Sample, Result<Offset, PublishError>)>),
}

/// Records that a reader has got, who asked for those from `from` on.
#[derive(Debug)]
pub(super) struct Read {
    pub(super) way: ReadWay,
    pub(super) partition: PartitionKey,
    pub(super) from: Offset,
    pub(super) records: Vec<(Offset, Vec<u8>)>,
    /// The offset at which the client goes on, if the answer names one.
    pub(super) end: Option<Offset>,
}

/// A block in the archive.
#[derive(Debug)]
pub(super) struct Archived {
    pub(super) read: Read,
    /// Whether each offset has its batch.
    pub(super) is_whole: bool,
    /// Whether no batch has a flag of transactions.
    pub(super) is_plain: bool,
}

/// The ways to read a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReadWay {
    Fetch,
    Subscription,
    Group,
    Kafka,
    Log,
}

impl ReadWay {
    /// The name under which its records are counted.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Fetch | Self::Log => "records fetched",
            Self::Subscription => "records delivered",
            Self::Group => "records delivered to groups",
            Self::Kafka => "records fetched by Kafka's clients",
        }
    }
}

/// The number of different keys. This is low, so that compaction has records to remove.
const KEYS: u8 = 5;

/// The key of the message with this value.
pub(super) fn key_of(value: &[u8]) -> u8 {
    value.get(7).map_or(0, |byte| byte % KEYS)
}

/// The promises that a server makes about its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Vouching {
    /// An acknowledgement under `ALL` to a publisher.
    Acknowledging,
    /// The answer under `ALL` that a message is stored already. Its record may be removed by now.
    Recognising,
    /// A confirmation to the leader.
    Confirming,
    /// A high watermark that is shown to readers.
    Showing,
}

/// A leadership of a server, in one of its incarnations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Leadership {
    pub(super) epoch: LeaderEpoch,
    pub(super) server: u64,
    pub(super) incarnation: BrokerIncarnation,
}

/// A message or a report of a server. A server without power sends none, and reports only its commits.
#[derive(Debug)]
pub(super) enum Said {
    Packet {
        to: u64,
        packet: Packet,
    },
    /// A promise that depends on the server having everything before `end`. Its disk has the records before
    /// `durable_end`.
    Vouched {
        partition: PartitionKey,
        vouching: Vouching,
        end: Offset,
        durable_end: Offset,
    },
    /// To the client that has sent a parcel. An acknowledgement lacks its origin if the stream is being deleted.
    Answered {
        request: u64,
        origin: Option<Origin>,
        receipt: Receipt,
    },
    Read(Read),
    Archived(Archived),
    Queue(QueueTold),
    Schema(SchemaTold),
    /// To a client of Kafka's: the partition does not have this offset.
    OutOfRange {
        partition: PartitionKey,
        offset: Offset,
    },
    /// To such a client: this server coordinates its group.
    Coordinator(u64),
    /// To a member of a Kafka group, with the server that it should ask next.
    Heard {
        request: u64,
        response: Option<consumer_group_heartbeat::Response>,
        coordinator: Option<u64>,
    },
    /// The answer to a request about a bookmark.
    Bookmark {
        bookmark: Bookmark,
        request: u64,
        told: BookmarkTold,
    },
    /// To a transactional producer.
    Acted {
        request: u64,
        acted: Acted,
    },
    /// The position that transactions keep. It was asked for when `least` was committed.
    Position {
        least: u64,
        found: u64,
    },
    /// To readers: everything before this offset is committed.
    Committed {
        partition: PartitionKey,
        end: Offset,
    },
    /// The same if the power has failed before the report. The records cannot be read then.
    CommittedAtPowerCut {
        partition: PartitionKey,
        end: Offset,
    },
    /// The server begins to lead a partition.
    Leads {
        partition: PartitionKey,
        leadership: Leadership,
    },
    /// A partition goes offline on this server.
    Offline {
        partition: PartitionKey,
        reason: String,
    },
    /// The partition has moved to other servers. This one has released its files.
    Vacated {
        partition: PartitionKey,
    },
    /// The server cuts its log of a partition from `log.end` back to `log.start`.
    Cut {
        partition: PartitionKey,
        log: Range<Offset>,
    },
    /// The server removes the beginning of its log of a partition.
    LetGo {
        partition: PartitionKey,
        offsets: Range<Offset>,
        /// `None` if the log has begun anew where its leader's log begins.
        remainder: Option<Remainder>,
    },
    /// The server has removed a directory with a log.
    Removed {
        partition: PartitionKey,
        holding: Holding,
    },
    /// The server has applied a change of the metadata.
    Applied(Applied),
    /// The answer to a request for a change of the metadata.
    Decided {
        request: u64,
        outcome: ProposalOutcome,
    },
    /// The answer to a request about a position.
    Told {
        request: u64,
        told: PositionTold,
    },
    /// The process ends. With `is_removed`, the cluster has no place for its data directory any more.
    Ended {
        reason: String,
        is_removed: bool,
    },
}
