//! The requests of a cluster's operators, and the answers to them, independent of any wire format.

use std::fmt;
use std::ops::Range;
use std::time::Duration;

use liftbridge_partition::{NoMajority, ServerShortage};
use liftbridge_replication::Wait;
use liftbridge_types::{BrokerId, BrokerIncarnation, LeaderEpoch, Offset, PartitionEpoch, PartitionId, StreamName};

use crate::admin::awaited_records::AwaitedRecords;

/// Remove a server from the cluster. The id may be any text. An id that no server can have is simply not found.
#[derive(Clone, Debug)]
pub struct RemoveMember {
    /// Its id.
    pub id: String,
    /// Whether to remove the server even if it alone has all committed records of some partitions.
    pub forced: bool,
}

/// A page of the list of partitions in trouble.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TroubledPage {
    /// How many entries to skip.
    pub skipped: usize,
    /// The most entries to return.
    pub count_max: usize,
}

/// The cluster, as this broker knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterDescription {
    /// The id of the cluster.
    pub cluster_id: String,
    /// The feature level: which commands and formats every member may use.
    pub feature_level: u32,
    /// The broker that answers.
    pub answered_by: BrokerId,
    /// The controller, if this broker knows one.
    pub controller: Option<BrokerId>,
    /// Whether this broker has not heard from the controller for a session timeout.
    pub is_cut_off: bool,
    /// The members to which this broker has no connection.
    pub unreachable: Vec<BrokerId>,
    /// One line for each pair of live servers that do not reach each other.
    pub broken_links: Vec<String>,
    /// Why partitions that have a leader fail their clients, one line for each cause.
    pub outages: Vec<String>,
    /// The members, ordered by id.
    pub members: Vec<MemberDescription>,
    /// Partition counts by state.
    pub counts: PartitionCounts,
    /// The requested page of the partitions in trouble, the worst first.
    pub troubled: Vec<TroubledPartition>,
    /// Problems of this broker's own storage.
    pub storage: StorageTroubles,
}

/// Problems of one broker's own storage. No other broker knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StorageTroubles {
    /// Why the metadata log failed. Until the broker is restarted, no metadata change can be committed through it.
    pub metadata_failure: Option<String>,
    /// Damaged metadata files that could not be rewritten yet.
    pub damaged_metadata: Vec<String>,
    /// The data directory whose disk is full; `None` = the disk has room.
    pub full_disk: Option<String>,
    /// Other resources that the broker has run out of.
    pub shortages: Vec<ServerShortage>,
    /// A line for each shared table that is full, and a warning for each user at the end of its share.
    pub full_tables: Vec<String>,
    /// A line about transactions that it coordinates, if their time-out has had no effect.
    pub transaction_trouble: Option<String>,
    /// Lines about partitions that wait for lost messages. Only the controller has some.
    pub awaited_records: Vec<String>,
    /// Queues whose failed messages cannot be copied.
    pub queue_trouble: Option<String>,
    /// What is wrong with the registry of schemas.
    pub schema_trouble: Option<String>,
    /// Which links need an operator.
    pub link_trouble: Option<String>,
    /// How many of the tables that it writes are in trouble.
    pub table_trouble: Option<String>,
    /// A text for operators if messages have timestamps ahead of this broker's clock; `None` = no such message is
    /// known.
    pub clock_trouble: Option<String>,
    /// Lines about what differs from the other servers: the clock, settings, and messages that only this one has.
    pub differences: Vec<String>,
    /// Lines about its certificates, and about settings and files that it has refused.
    pub config_troubles: Vec<String>,
    /// How the other troubles keep clients from working, one line each. No line names a stream.
    pub outages: Vec<String>,
    /// Why the broker is cut off from the network it is attached to; `None` = it is connected, or attached to no
    /// network.
    pub network_trouble: Option<String>,
    /// The number of partitions on this broker that can store nothing.
    pub offline_count: usize,
    /// The number of partitions on this broker with offsets that are known to be unreadable.
    pub damaged_count: usize,
    /// The requested page of these partitions, offline ones first.
    pub replicas: Vec<TroubledReplica>,
}

/// A partition on one broker, and what is wrong with its files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TroubledReplica {
    /// Its stream.
    pub stream: StreamName,
    /// Its number.
    pub partition: PartitionId,
    /// The state of its files.
    pub storage: ReplicaStorage,
}

/// The state of the files of one replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaStorage {
    /// Why the replica can store nothing; `None` = it can.
    pub offline: Option<String>,
    /// Offsets known to be unreadable, ascending. If there are many ranges, only the first are listed.
    pub damaged: Vec<Range<Offset>>,
    /// The number of all such ranges.
    pub damaged_range_count: usize,
}

/// A server of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberDescription {
    /// Its id.
    pub id: BrokerId,
    /// Whether the controller hears from it, and whether it joins or leaves.
    pub state: MemberState,
    /// Whether it votes on metadata.
    pub is_voter: bool,
    /// The address at which other servers reach it, if it accepts links.
    pub peer_address: Option<String>,
    /// What it reported when it registered; `None` = it has not registered.
    pub registration: Option<MemberRegistration>,
}

/// The state of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberState {
    /// The controller hears from the member.
    Live,
    /// The controller does not hear from the member, or not for long enough yet. The member leads nothing.
    Fenced,
    /// The member was let in, and has not registered yet.
    Joining,
    /// The member was removed, and still takes part for a moment.
    Leaving,
}

/// What a member reported when it registered, and its load since then.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberRegistration {
    /// The host clients reach it at.
    pub host: String,
    /// The port clients reach it at.
    pub port: u16,
    /// The rack or zone whose failure also takes down this member, if it is known.
    pub rack: Option<String>,
    /// The incarnation of the broker that the cluster knows.
    pub incarnation: BrokerIncarnation,
    /// The newest feature level it understands.
    pub feature_level_max: u32,
    /// The number of unpaused partitions it keeps. For a drained server: all that it still keeps.
    pub hosted_count: u32,
    /// The number of those partitions that a drain does not take away.
    pub staying_count: u32,
    /// The number of those partitions that it leads.
    pub led_count: u32,
    /// Whether it must keep no partitions.
    pub is_drained: bool,
    /// Whether it is in maintenance.
    pub is_in_maintenance: bool,
}

/// Partition counts of the cluster by state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionCounts {
    /// All streams.
    pub streams: usize,
    /// All partitions.
    pub partitions: usize,
    /// Partitions that are paused.
    pub paused: usize,
    /// Partitions that refuse publishes, because they are read-only.
    pub readonly: usize,
    /// Partitions without a leader.
    pub leaderless: usize,
    /// Partitions that refuse messages under `ALL`, or would with one in-sync replica less.
    pub at_minimum: usize,
    /// Partitions that would take messages under `ALL` if more replicas were in sync.
    pub below_minimum: usize,
    /// Partitions whose leaders reach too few replicas to commit, because links between servers are broken.
    pub blocked: usize,
    /// Partitions with fewer in-sync replicas than they should have replicas.
    pub under_replicated: usize,
    /// Partitions with replicas that leave once other replicas have every record.
    pub moving: usize,
}

/// The troubles of a partition that the committed metadata shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionTrouble {
    /// The partition has no leader.
    pub is_leaderless: bool,
    /// Messages under `ALL` are refused. Or they would be with one in-sync replica less, although the partition
    /// should have more replicas than such messages need.
    pub is_at_minimum: bool,
    /// The partition has a leader and is not read-only, but refuses messages under `ALL`.
    pub is_below_minimum: bool,
    /// Fewer replicas are in sync than the partition should have.
    pub is_under_replicated: bool,
}

/// A partition in trouble.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TroubledPartition {
    /// Its stream.
    pub stream: StreamName,
    /// Its number.
    pub partition: PartitionId,
    /// Its troubles.
    pub trouble: PartitionTrouble,
    /// Its leader, if it has one.
    pub leader: Option<BrokerId>,
    /// The brokers that keep a replica.
    pub replicas: Vec<BrokerId>,
    /// The replicas that have every committed record.
    pub in_sync: Vec<BrokerId>,
    /// The number of in-sync replicas that a message under `ALL` needs.
    pub in_sync_min: usize,
}

/// A partition, and why it commits records or does not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionExplanation {
    /// Its stream.
    pub stream: StreamName,
    /// Its number.
    pub partition: PartitionId,
    /// The broker that answers.
    pub answered_by: BrokerId,
    /// Its leader, if it has one.
    pub leader: Option<BrokerId>,
    /// The epoch of this leadership.
    pub leader_epoch: LeaderEpoch,
    /// The version of the committed leader and in-sync replicas.
    pub epoch: PartitionEpoch,
    /// Whether it is paused.
    pub paused: bool,
    /// Whether it refuses publishes.
    pub readonly: bool,
    /// The number of in-sync replicas that a message under `ALL` needs.
    pub in_sync_min: usize,
    /// Its replicas, in order of preference.
    pub replicas: Vec<ExplainedReplica>,
    /// The leader's log, if the leader answers.
    pub log: Option<ExplainedLog>,
    /// The state of this broker's own files of the partition. No trouble is reported if it keeps none.
    pub storage: ReplicaStorage,
    /// The end of this broker's own log; `None` = it keeps no replica, or cannot read the log.
    pub own_log_end: Option<Offset>,
    /// What committing waits for.
    pub obstacles: Vec<Obstacle>,
}

/// One replica of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExplainedReplica {
    /// The broker.
    pub id: BrokerId,
    /// Whether it has every committed record, according to the metadata.
    pub is_in_sync: bool,
    /// Whether it belongs to an in-sync set that the leader has requested and that is not committed yet.
    pub is_proposed: bool,
    /// Whether it is out of sync, but known to have every committed record.
    pub is_eligible: bool,
    /// Whether it keeps the partition only until the replicas that stay have every record.
    pub is_leaving: bool,
    /// Whether the controller does not hear from it.
    pub is_fenced: bool,
    /// The end of its records on stable storage, if the leader knows it.
    pub durable_end: Option<Offset>,
    /// What else the leader knows about it; `None` for the leader itself.
    pub following: Option<ExplainedFollower>,
}

/// What a leader knows of a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExplainedFollower {
    /// How long it has lacked records that the leader has.
    pub behind_for: Duration,
    /// How long the leader has heard nothing from it; `None` = nothing in this leadership.
    pub silent_for: Option<Duration>,
    /// Whether the leader has a link to it.
    pub is_linked: bool,
    /// Whether it reported that its log is damaged.
    pub is_damaged: bool,
    /// Whether it reported that its disk is full.
    pub is_full: bool,
}

/// The log of a partition's leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExplainedLog {
    /// The oldest offset in the log.
    pub log_start: Offset,
    /// The end of the committed records.
    pub high_watermark: Offset,
    /// The end of the written records.
    pub log_end: Offset,
    /// The end of the newest message that a reader of committed messages gets.
    pub visible_end: Offset,
    /// Where the oldest open transaction begins, or else the high watermark.
    pub decided_end: Offset,
    /// The end of the newest message that is not aborted, even if an open transaction holds it back.
    pub message_end: Offset,
}

/// What committing waits for. Its text is for operators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The partition has no leader.
    NoLeader {
        /// The replicas that may lead it, because they are in sync or eligible. The controller hears from none of
        /// them.
        electable: Vec<BrokerId>,
    },
    /// The partition has no leader, because the last one has lost committed records.
    LostRecords(AwaitedRecords),
    /// The partition is paused.
    Paused,
    /// The leader's storage failed.
    Offline {
        /// The error of the storage.
        reason: String,
    },
    /// The server that leads the partition, according to its own metadata, is still starting.
    Starting {
        /// The cluster has no majority to register the server; `None` = the start is about to finish.
        why: Option<NoMajority>,
    },
    /// The leader was chosen, and has not begun to lead.
    NotBegun,
    /// The leader's worker did not answer in time.
    Busy,
    /// The cluster has no majority. Another broker may lead the partition by now, and its leader would not know.
    NoMajority(NoMajority),
    /// The leader and another replica do not reach each other.
    BrokenLink {
        /// The leader.
        leader: BrokerId,
        /// The other replica.
        follower: BrokerId,
    },
    /// The leader itself names what it waits for.
    Leader(Wait),
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoLeader { electable } if electable.is_empty() => {
                write!(
                    f,
                    "it has no leader, and no replica is known to have everything that was committed: elect one anyway \
                     with `liftbridge-admin partitions elect`"
                )
            }
            Self::NoLeader { electable } => {
                let names: Vec<&str> = electable.iter().map(BrokerId::as_str).collect();
                write!(
                    f,
                    "it has no leader: bring back `{}`, the last known to have everything that was committed. If it \
                     cannot come back soon enough, `liftbridge-admin partitions elect` elects another replica, and the \
                     messages that it lacks are lost",
                    names.join("` or `")
                )
            }
            Self::LostRecords(awaited) => write!(f, "it serves no client: {awaited}"),
            Self::Paused => write!(f, "it is paused: the next publish to it opens it again"),
            Self::Offline { reason } => {
                write!(f, "its files failed at the leader, until that server is restarted: {reason}")
            }
            Self::Starting { why: None } => write!(f, "its leader is starting"),
            Self::Starting { why: Some(why) } => {
                write!(f, "its leader is starting, and opens nothing before it is registered: {why}")
            }
            Self::NotBegun => write!(f, "its leader has been told to lead it and is about to begin"),
            Self::Busy => write!(f, "its leader is busy writing: the disk of that server is slow or stuck"),
            Self::NoMajority(why) => write!(f, "{why}"),
            Self::BrokenLink { leader, follower } => {
                write!(f, "the link between `{leader}` and `{follower}` is broken, so `{follower}` cannot keep up")
            }
            Self::Leader(wait) => write!(f, "{wait}"),
        }
    }
}
