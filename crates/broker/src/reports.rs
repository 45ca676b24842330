//! What a server reports about itself: its release, its disk, its traffic, and the groups whose positions it keeps.

use std::ops::Range;
use std::time::Duration;

use liftbridge_queues::Totals;
use liftbridge_types::{BrokerIncarnation, GroupId, Offset, PartitionId, StreamId, StreamName};

/// The release of this software.
pub const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// What only one server knows.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ServerReport {
    /// Its release.
    pub release: String,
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
    /// Its setting `schemas.registry`. Empty for a release without schemas.
    pub schema_registry: String,
    /// Its traffic, one entry for each [`RATE_INTERVAL`], oldest first. This and the rest is sent only on request.
    pub rates: Vec<TrafficRates>,
    /// The streams of which it leads partitions with messages.
    pub streams: Vec<StreamUse>,
    /// The lag in each partition for which it keeps a group's position, or would keep it.
    pub lags: Vec<GroupLag>,
    /// The groups of Kafka's clients that it coordinates.
    pub kafka_groups: Vec<KafkaGroupSize>,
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
}

/// The committed messages of some partitions, as their leader knows them.
pub type CommittedRanges = Vec<((StreamId, PartitionId), Range<Offset>)>;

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
    /// For how long this server has known of the oldest message that waits. The message is at least so old.
    pub behind_for: Duration,
    /// The offsets behind the position that takeovers have skipped.
    pub skipped: u64,
}

impl GroupLag {
    /// The number of messages that wait for the group.
    pub fn messages(&self) -> u64 {
        self.end.since(self.position.unwrap_or_default().max(self.start)).saturating_sub(self.skipped)
    }

    /// `kafka` or `liftbridge`.
    pub fn protocol(&self) -> &'static str {
        if self.is_kafka { "kafka" } else { "liftbridge" }
    }
}

/// A queue in one stream, as the server that keeps its states has measured it.
#[derive(Clone, Debug)]
pub(crate) struct QueueLoad {
    pub(crate) queue: GroupId,
    pub(crate) stream: StreamName,
    /// `None` if a leader has not answered.
    pub(crate) backlog: Option<u64>,
    pub(crate) open: u64,
    pub(crate) leaving: u64,
    pub(crate) open_for: Duration,
    pub(crate) totals: Totals,
}

impl QueueLoad {
    pub(crate) fn new(queue: GroupId, stream: StreamName) -> Self {
        Self {
            queue,
            stream,
            backlog: Some(0),
            open: 0,
            leaving: 0,
            open_for: Duration::ZERO,
            totals: Totals::default(),
        }
    }
}
