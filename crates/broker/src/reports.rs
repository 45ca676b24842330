//! What a server reports about itself: its release, its disk, its traffic, and the groups whose positions it keeps.
//!
//! Lag is measured when a scrape, the console or the history asks, by the server that keeps the position
//! (`broker/admin/group_lag`). What only one server knows travels as its report: the HTTP API and `cluster upgrade` ask
//! all servers for it. A question names its topic, such as one stream, so a report has no more than its page shows.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use liftbridge_groups::cursors::GroupPartition;
use liftbridge_groups::view::MemberView;
use liftbridge_metadata_raft::RaftProgress;
use liftbridge_partition::{MoveTraffic, PartitionStatus};
use liftbridge_queues::Totals;
use liftbridge_types::{BrokerIncarnation, GroupId, Offset, PartitionId, StreamId, StreamName};

use crate::attention::Attention;
use crate::clients::{ClientQuery, FoundClients};
use crate::samples::Sample;

/// The release of this software.
pub const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// What a report has besides the state of its server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReportTopic {
    /// Nothing.
    Server,
    /// The use of all streams, and all lags.
    Streams,
    /// The partitions of one stream, and the lags in it.
    Stream(StreamId),
    /// All groups. Their lags are measured anew, so a client sees the change that it has just made.
    Groups,
    /// One group, in the same way.
    Group(GroupName),
    /// The server's settings.
    Settings,
    /// The sizes of the partitions that it leads.
    Sizes,
    /// The sizes of its replicas of the partitions that move, and what it sends for them.
    Moves,
    /// Its part of the history.
    Sample,
    /// All lags, and what only this server knows to need attention.
    Attention,
    /// The connections of its clients.
    Clients(ClientQuery),
}

/// Names a group. Kafka's clients and Liftbridge's can each have one with the same id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupName {
    /// Its id.
    pub id: String,
    /// Whether it is a group of Kafka's clients.
    pub is_kafka: bool,
}

/// What only one server knows.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ServerReport {
    /// Its release.
    pub release: String,
    /// The Git commit that it was built from. `None` if it does not know, or is too old to tell.
    pub revision: Option<String>,
    /// The newest feature level that it understands, even if it holds a lower one.
    pub feature_level_max: u32,
    /// The incarnation that answers.
    pub incarnation: BrokerIncarnation,
    /// The free bytes of its disk.
    pub disk_free_bytes: Option<u64>,
    /// All bytes of its disk.
    pub disk_size_bytes: Option<u64>,
    /// What is wrong with its storage, one line each. No line names a stream.
    pub troubles: Vec<String>,
    /// How these troubles keep clients from working. Empty for an older release.
    pub outages: Vec<String>,
    /// Its setting `schemas.registry`. Empty for a release without schemas.
    pub schema_registry: String,
    /// Its traffic, one entry for each [`RATE_INTERVAL`], oldest first.
    pub rates: Vec<TrafficRates>,
    /// Its log of the metadata. `None` for an older release.
    pub raft: Option<RaftProgress>,
    /// The streams of which it leads partitions with messages. This and the rest depends on the [`ReportTopic`].
    pub streams: Vec<StreamUse>,
    /// The lag in each partition for which it keeps a group's position, or would keep it.
    pub lags: Vec<GroupLag>,
    /// The groups of Kafka's clients that it coordinates.
    pub kafka_groups: Vec<KafkaGroupSize>,
    /// Whether some lags are missing, or have an old end.
    pub lacks_lags: bool,
    /// Its part of one stream. `None` for an older release.
    pub stream: Option<StreamDetails>,
    /// Its part of one group. `None` for an older release, or if the group's positions cannot be read now.
    pub group: Option<KeptGroup>,
    /// Its settings. Empty for an older release.
    pub settings: Vec<ShownSetting>,
    /// The sizes of some of its replicas. Empty for an older release.
    pub sizes: ReplicaSizes,
    /// What it sends to the replicas that moves add.
    pub move_traffic: MoveTraffic,
    /// Its offline replicas of partitions that move, each with the reason.
    pub offline: BTreeMap<(StreamId, PartitionId), String>,
    /// Its part of the history. This and the next two are `None` for an older release.
    pub sample: Option<Sample>,
    /// What only it knows to need attention.
    pub attention: Option<Attention>,
    /// The connections of its clients.
    pub clients: Option<FoundClients>,
}

/// What is wrong with a server's certificates and other files of its configuration. Only the program around the broker
/// knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConfigTroubles {
    /// One line for each trouble. A warning begins with [`WARNING_PREFIX`](crate::WARNING_PREFIX).
    pub lines: Vec<String>,
    /// Whether clients refuse the server's certificate.
    pub is_refused_by_clients: bool,
}

/// The bytes in logs on one server. A log that is not open has no entry.
pub type ReplicaSizes = BTreeMap<(StreamId, PartitionId), u64>;

/// What one server knows of a stream.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StreamDetails {
    /// The partitions that it leads.
    pub partitions: Vec<PartitionUse>,
    /// The messages per second that they have appended, one entry for each [`RATE_INTERVAL`], oldest first.
    pub rates: Vec<f64>,
}

/// A partition, as its leader knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionUse {
    /// Its number.
    pub partition: PartitionId,
    /// The offsets that readers can get.
    pub offsets: Range<Offset>,
    /// How many of them can have a message. Takeovers skip offsets.
    pub messages: u64,
    /// How many later offsets are committed, and wait for the end of a transaction.
    pub held_back: u64,
    /// The bytes on the leader's disk.
    pub stored_bytes: u64,
}

/// What one server keeps of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeptGroup {
    /// The state of a Kafka group, if the server coordinates it.
    pub state: Option<String>,
    /// The members of that group.
    pub members: Vec<MemberView>,
    /// The partitions in which the group has a position.
    pub places: Vec<GroupPartition>,
    /// Its next message in each partition of an existing stream. Empty for an older release.
    pub offsets: BTreeMap<GroupPartition, Offset>,
}

/// A setting as the running server has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShownSetting {
    /// Its name.
    pub name: String,
    /// Its value. Empty if it is unset, and `***` for a secret.
    pub value: String,
    /// `flag`, `variable`, `file` or `default`.
    pub source: String,
}

/// A group of Kafka's clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KafkaGroupSize {
    /// Its id.
    pub id: String,
    /// The number of its members.
    pub member_count: usize,
}

/// A stream that counts for the lag of a group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GroupStream {
    /// The group.
    pub group: String,
    /// The stream.
    pub stream: StreamId,
}

/// The time that one entry of [`ServerReport::rates`] covers.
pub const RATE_INTERVAL: Duration = Duration::from_secs(10);

/// Traffic per second.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct TrafficRates {
    /// Messages appended.
    pub messages_in: f64,
    /// Their bytes.
    pub bytes_in: f64,
    /// Messages handed to subscribers.
    pub messages_out: f64,
    /// Their bytes.
    pub bytes_out: f64,
}

/// The partitions of one stream that one server leads.
#[derive(Clone, Debug, PartialEq)]
pub struct StreamUse {
    /// The stream.
    pub stream: StreamName,
    /// The bytes in their logs.
    pub stored_bytes: u64,
    /// The messages that they have appended in the last interval, per second.
    pub messages_per_second: f64,
    /// The number of offsets that readers can get. `None` for an older release.
    pub messages: Option<u64>,
}

/// The committed messages of some partitions, as their leader knows them.
pub type CommittedRanges = Vec<((StreamId, PartitionId), CommittedOffsets)>;

/// Where the committed records of a partition begin and end. The ends differ only in a log with transactions or gaps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CommittedOffsets {
    /// The first offset that the partition keeps.
    pub start: Offset,
    /// The end of the newest message that a reader of committed messages gets now.
    pub visible_end: Offset,
    /// Where the oldest open transaction begins, or else the high watermark.
    pub decided_end: Offset,
    /// The end of the newest message that is not aborted, even if an open transaction holds it back.
    pub message_end: Offset,
    /// The end of all committed records, markers included. No reader can be further.
    pub high_watermark: Offset,
}

impl CommittedOffsets {
    pub(crate) fn of(status: &PartitionStatus) -> Self {
        Self {
            start: status.log_start,
            visible_end: status.visible_end(),
            decided_end: status.decided.decided_end,
            message_end: status.message_end(),
            high_watermark: status.high_watermark,
        }
    }

    /// Whether a log that begins at `start` would lack messages of an open transaction. If that commits later, it must
    /// still have all of them.
    pub(crate) fn splits_transaction_at(&self, start: Offset) -> bool {
        start > self.decided_end
    }

    /// Whether a position is beyond the end. The start can be ahead of the high watermark while a log begins anew.
    pub(crate) fn ends_before(&self, position: Offset) -> bool {
        position > self.high_watermark.max(self.start)
    }

    /// How far the messages can reach if aborted ones count too. An aborted message has its marker behind it.
    pub(crate) fn aborted_end_max(&self) -> Offset {
        self.high_watermark.previous().unwrap_or_default().max(self.message_end)
    }

    /// Whether no message waits for a reader at this position.
    pub(crate) fn is_end(&self, position: Offset) -> bool {
        position.max(self.start) >= self.message_end
    }

    /// The offsets that count for lags and for numbers of messages.
    pub fn messages(&self) -> Range<Offset> {
        self.start..self.message_end
    }

    /// Those of `offsets` that are markers or aborted messages right before the oldest open transaction. A group that
    /// has read everything waits before them, and they are no lag.
    pub fn markers_in(&self, offsets: &Range<Offset>) -> Range<Offset> {
        let start = offsets.start.max(self.visible_end);
        start..offsets.end.min(self.decided_end).max(start)
    }
}

/// How far a group is behind in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupLag {
    /// The group.
    pub group: String,
    /// Whether it is a group of Kafka's clients.
    pub is_kafka: bool,
    /// The stream.
    pub stream: StreamName,
    /// The partition.
    pub partition: PartitionId,
    /// The next message that the group processes, by its last commit. `None` = it has committed nothing there.
    pub position: Option<Offset>,
    /// The oldest message that the partition still has.
    pub start: Offset,
    /// The end of its committed messages.
    pub end: Offset,
    /// The age of the oldest message that waits, or a lower bound for it.
    pub behind_for: Duration,
    /// Whether `behind_for` is only a lower bound, because the message cannot be read now. It then counts from the
    /// first measurement that saw the message.
    pub is_age_unknown: bool,
    /// The offsets behind the position that are known to have no message: takeovers have skipped them, or they are the
    /// markers before an open transaction.
    pub skipped: u64,
    /// Whether the position is beyond the end of the partition. An older release does not tell.
    pub is_beyond_end: bool,
}

impl GroupLag {
    /// The number of messages that wait for the group. `None` if its position is beyond the end.
    pub fn known_messages(&self) -> Option<u64> {
        (!self.is_beyond_end).then(|| self.messages())
    }

    /// The same for a lag that is known.
    pub(crate) fn messages(&self) -> u64 {
        self.end.since(self.position.unwrap_or_default().max(self.start)).saturating_sub(self.skipped)
    }

    /// `kafka` or `liftbridge`.
    pub fn protocol(&self) -> &'static str {
        if self.is_kafka { "kafka" } else { "liftbridge" }
    }
}

/// A queue in one stream, as the server that keeps its states has measured it.
#[derive(Clone, Debug)]
pub(crate) struct QueueMetrics {
    pub(crate) queue: GroupId,
    pub(crate) stream: StreamName,
    /// `None` if a leader has not answered.
    pub(crate) backlog: Option<u64>,
    /// `None` if it is not known for some partition.
    pub(crate) backlog_age: Option<Duration>,
    pub(crate) delayed: u64,
    /// The messages that wait for an earlier one with their key.
    pub(crate) blocked: u64,
    /// Those of the whole queue. `None` if a leader has not answered, or the queue takes no workers.
    pub(crate) worker_count: Option<u64>,
    pub(crate) is_paused: bool,
    pub(crate) pending: u64,
    pub(crate) waiting: u64,
    pub(crate) dead_lettering: u64,
    pub(crate) pending_for: Duration,
    pub(crate) totals: Totals,
    /// Whether its owner lacks a right for its copies. `None` if that is not known.
    pub(crate) owner_lacks_right: Option<bool>,
}

impl QueueMetrics {
    /// The most that a scrape measures. Clients choose the names of queues.
    pub(crate) const COUNT_MAX: usize = 5000;

    pub(crate) fn new(queue: GroupId, stream: StreamName) -> Self {
        Self {
            queue,
            stream,
            backlog: Some(0),
            backlog_age: Some(Duration::ZERO),
            delayed: 0,
            blocked: 0,
            worker_count: None,
            is_paused: false,
            pending: 0,
            waiting: 0,
            dead_lettering: 0,
            pending_for: Duration::ZERO,
            totals: Totals::default(),
            owner_lacks_right: None,
        }
    }
}
