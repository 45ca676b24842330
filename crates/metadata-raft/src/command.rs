//! The commands of the metadata log and their limits. Module `apply` holds what they change.
//!
//! A command carries everything its effect depends on, including the time. Every server applies it independently, and
//! all servers must reach the same state.

mod archive;
mod balancing;
mod feature_levels;
mod groups;
mod housekeeping;
mod jetstream;
mod kafka;
mod links;
mod network;
mod operations;
mod producers;
mod repairs;
mod replicas;
mod tables;
mod trim;

use std::collections::BTreeSet;
use std::num::NonZero;
use std::time::Duration;

use liftbridge_auth::AccessChange;
use liftbridge_types::{
    BrokerId, BrokerIncarnation, LeaderEpoch, PartitionEpoch, PartitionId, SettingOverrides, StreamId, StreamName,
    StreamSetting, Subject, Timestamp,
};

use crate::log_index::LogIndex;
use crate::node_id::{DirectoryId, RaftId};
use crate::state::{Move, Queue, Table};

pub use archive::{
    ARCHIVE_ITEMS_MAX, ARCHIVE_LEVEL, AnnounceUploader, ArchiveCommand, ArchivedPartition, AttachArchive, CommitArchive,
};
pub use balancing::{BALANCING_LEVEL, MoveSelection, PartitionChange, SetBalancing, SetDisk};
pub use groups::{GROUP_SIZE_MAX, JoinGroup, LeaveGroup, ReportCoordinator};
pub use housekeeping::{DeclareSettings, HOUSEKEEPING_LEVEL, TombstonesUpdate};
pub use jetstream::{JETSTREAM_LEVEL, REMOVALS_LEVEL};
pub use kafka::{AddPartitions, AdvertiseKafka, KAFKA_LEVEL};
pub use links::{ChangeLinked, FAILOVER_LEVEL, LINK_VERSIONS_LEVEL, LINKS_LEVEL, LinkCommand, LinkVersion};
pub use network::{NETWORK_LEVEL, ReportUnreachable};
pub use operations::{FinalizeUpgrade, OPERATIONS_LEVEL, SetMaintenance};
pub use producers::{ChosenNames, OpenProducer, PRODUCER_NAMES_MAX, PRODUCERS_LEVEL, ReleaseProducerNames};
pub use repairs::{MarkInternal, REPAIRS_LEVEL, ReportLoss};
pub use replicas::{AssignReplicas, DrainBroker, SetReplicaCount};
pub use tables::{TABLES_LEVEL, TABLES_MAX, WriteTable, WriterAction};
pub use trim::TrimPartition;

/// The feature level from which a cluster may have rules, users and quotas.
pub const ACCESS_LEVEL: u32 = 5;

/// The feature level from which producers belong to their users, and each user has a share of the shared tables.
pub const OWNERS_LEVEL: u32 = 10;

/// The feature level from which logs may have transactions.
pub const TRANSACTIONS_LEVEL: u32 = 11;

/// The feature level from which Kafka's groups may have the type `consumer` (KIP-848).
pub const CONSUMER_GROUPS_LEVEL: u32 = 12;

/// The feature level from which a cluster may have queues.
pub const QUEUES_LEVEL: u32 = 13;

/// The feature level from which the copies of a queue need the rights of its owner.
pub const QUEUE_OWNERS_LEVEL: u32 = 16;

/// The feature level of delayed delivery, order by key and paused queues, and of tickets that outlast a restart.
pub const DELAYS_LEVEL: u32 = 17;
/// The feature level of a subject's compatibility group, its metadata and rules for new versions, and the mode
/// `READONLY_OVERRIDE`.
pub const SUBJECT_SETTINGS_LEVEL: u32 = 19;

/// The feature level from which a cluster may have a registry of schemas, and streams that are checked.
pub const SCHEMAS_LEVEL: u32 = 14;

/// The most queues of a cluster.
pub const QUEUES_MAX: u32 = 10_000;

/// The most partitions one stream may have.
pub const PARTITIONS_PER_STREAM_MAX: u32 = 10_000;

/// A change of the cluster's metadata, to be committed to the metadata log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// A broker started.
    RegisterBroker(RegisterBroker),
    /// Create a stream and place its partitions.
    CreateStream(CreateStream),
    /// Delete a stream and its data.
    DeleteStream(DeleteStream),
    /// Pause partitions: close them until a client uses them again.
    PauseStream(PauseStream),
    /// Resume paused partitions.
    ResumeStream(ResumeStream),
    /// Make partitions read-only or writable.
    SetReadonly(SetReadonly),
    /// Change settings of a stream.
    AlterStream(AlterStream),
    /// A broker stopped sending heartbeats, or announced that it shuts down.
    FenceBroker(BrokerLife),
    /// A broker sends heartbeats again.
    UnfenceBroker(BrokerLife),
    /// The set of in-sync replicas changes.
    ChangeInSync(ChangeInSync),
    /// Another replica that has every committed record becomes leader.
    MoveLeader(MoveLeader),
    /// A replica whose log is longer than the leader's becomes leader.
    GiveWay(GiveWay),
    /// A replica becomes leader though it may lack committed records, because no replica that has them all is left.
    ElectUnclean(ElectUnclean),
    /// A broker will never come back.
    RemoveBroker(RemoveBroker),
    /// Allow commands and formats up to this feature level. Every server understands them.
    SetFeatureLevel(u32),
    /// A consumer joins a group. The first consumer creates the group.
    JoinGroup(JoinGroup),
    /// A consumer leaves its group, or has stopped sending heartbeats.
    LeaveGroup(LeaveGroup),
    /// A member cannot reach its group's coordinator.
    ReportCoordinator(ReportCoordinator),
    /// Start or stop recording cluster activity. It is recorded only while it is to be published.
    RecordActivity(bool),
    /// The activity recorded up to this index is published, and is dropped from the state.
    PassActivity(LogIndex),
    /// Remove all records before an offset of a partition.
    TrimPartition(TrimPartition),
    /// Make a replica the preferred leader of a partition.
    PreferLeader(PreferLeader),
    /// Choose which brokers keep a partition.
    AssignReplicas(AssignReplicas),
    /// Change the number of replicas of each partition of a stream.
    SetReplicaCount(SetReplicaCount),
    /// Move all replicas of a broker to other brokers.
    DrainBroker(DrainBroker),
    /// Move replicas from brokers that keep more to brokers that keep fewer. Only used below feature level 21.
    RebalanceReplicas,
    /// Change rules, roles, users, quotas or the keys for tokens.
    ChangeAccess(Box<AccessChange>),
    /// A process begins to publish under a producer's name.
    OpenProducer(OpenProducer),
    /// Names of producers go to another user, or are freed.
    ReleaseProducerNames(ReleaseProducerNames),
    /// Give a stream more partitions.
    AddPartitions(AddPartitions),
    /// A broker serves Kafka's clients.
    AdvertiseKafka(AdvertiseKafka),
    /// An operator ends an upgrade.
    FinalizeUpgrade(FinalizeUpgrade),
    /// Begin or end the maintenance of a broker.
    SetMaintenance(SetMaintenance),
    /// A broker begins to stop. It gets no leaderships back from now on.
    AnnounceStop(BrokerLife),
    /// Several leaderships move. A move that is no longer possible is left out.
    MoveLeaders(Vec<MoveLeader>),
    /// Change what the cluster knows about its archive.
    Archive(ArchiveCommand),
    /// Create a queue, or replace the version of it that this one names.
    PutQueue(Box<Queue>),
    /// Delete the queue with this id, if it exists.
    RemoveQueue(u64),
    /// Change a link, or a linked stream.
    Link(Box<LinkCommand>),
    /// A leader has lost committed records, and stops leading.
    ReportLoss(ReportLoss),
    /// An internal stream that an earlier release turned into an ordinary one becomes internal again.
    MarkInternal(MarkInternal),
    /// Add moves to the queue. A move whose partition has changed since it was planned is left out.
    QueueMoves(Vec<Move>),
    /// End moves, and keep the old replicas.
    CancelMoves(MoveSelection),
    /// Change the settings of balancing.
    SetBalancing(SetBalancing),
    /// The disk of a broker has changed.
    SetDisk(SetDisk),
    /// Change many partitions. A change that is no longer possible is left out.
    ChangePartitions(Vec<PartitionChange>),
    /// A broker tells how it is configured.
    DeclareSettings(DeclareSettings),
    /// Change which tombstones may be removed. An update that is no longer possible is left out.
    UpdateTombstones(Vec<TombstonesUpdate>),
    /// A broker names the brokers that it cannot reach.
    ReportUnreachable(ReportUnreachable),
    /// Create a table, or replace or remove the version of it that this one names.
    PutTable(Box<Table>),
    /// The writer of a table begins, commits or reports.
    WriteTable(Box<WriteTable>),
}

/// A broker started. The index at which this command is applied becomes its new incarnation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegisterBroker {
    /// Its id.
    pub id: BrokerId,
    /// The host clients reach it at.
    pub host: String,
    /// The port clients reach it at.
    pub port: u16,
    /// What a server of a cluster adds. `None` from software of feature level 1, which ran only as a single server.
    pub member: Option<Member>,
}

/// What a broker reports about itself as a member of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The raft id of its data directory.
    pub raft_id: RaftId,
    /// Its data directory.
    pub directory: DirectoryId,
    /// The address where other servers reach it. `None` if it does not listen for other servers.
    pub peer_address: Option<String>,
    /// The rack it is in, if configured. Servers in one rack tend to fail together.
    pub rack: Option<String>,
    /// The newest feature level it understands.
    pub feature_level: u32,
    /// Whether it still has everything that it ever reported as durable, apart from the partitions in `lost`.
    pub kept_log: bool,
    /// The fewest in-sync replicas that may commit in partitions it leads, unless the stream sets a number. `None` =
    /// a majority.
    pub in_sync_min: Option<NonZero<u32>>,
    /// How long a heartbeat's answer keeps its session alive, at most
    /// [`SESSION_TIMEOUT_MAX`](crate::SESSION_TIMEOUT_MAX). `None` = as long as the controller's configuration says.
    pub session_timeout: Option<Duration>,
    /// Partitions whose files existed once and are missing now, at most [`LOST_PARTITIONS_MAX`].
    pub lost: BTreeSet<(StreamId, PartitionId)>,
}

/// The most partitions a broker lists as lost. A broker that lost more reports that it lost everything.
pub const LOST_PARTITIONS_MAX: usize = 10_000;

/// One incarnation of a broker: the time from one start of its process to the next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerLife {
    /// The broker's id.
    pub id: BrokerId,
    /// Its incarnation.
    pub incarnation: BrokerIncarnation,
}

/// Names a partition. The stream's id tells the stream from a deleted one of the same name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionName {
    /// The stream's name.
    pub stream: StreamName,
    /// The stream's id.
    pub stream_id: StreamId,
    /// The partition.
    pub partition: PartitionId,
}

/// Changes the set of in-sync replicas. The leader proposes it. It is applied only if the partition is still at the
/// given epochs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeInSync {
    /// The partition.
    pub partition: PartitionName,
    /// The leader epoch of the leader that proposes it.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch this change is based on.
    pub epoch: PartitionEpoch,
    /// The new in-sync replicas, each with the incarnation in which the leader saw that it has everything.
    pub in_sync: Vec<BrokerLife>,
    /// Replicas that can no longer read all their records. They are not eligible as leaders either.
    pub damaged: Vec<BrokerId>,
}

/// Another replica that has every committed record becomes leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MoveLeader {
    /// The partition.
    pub partition: PartitionName,
    /// The partition epoch this change is based on.
    pub epoch: PartitionEpoch,
    /// The new leader.
    pub to: BrokerId,
    /// Whether the former leader leaves the in-sync replicas, because it cannot store new records. If it stayed, it
    /// could get the leadership back before it has told the new leader about this.
    pub leaves: bool,
}

/// A replica whose log is longer than the leader's becomes leader. The leader has compared the two logs, so the new
/// leader has every committed record that the old one had, whatever the in-sync replicas are. The old leader leaves
/// the in-sync replicas because it may lack records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GiveWay {
    /// The partition.
    pub partition: PartitionName,
    /// The partition epoch this change is based on.
    pub epoch: PartitionEpoch,
    /// The new leader, with the incarnation in which the old leader heard from it.
    pub to: BrokerLife,
}

/// A replica becomes leader though it may lack committed records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ElectUnclean {
    /// The partition. It has no leader.
    pub partition: PartitionName,
    /// The new leader. `None` = any replica that sends heartbeats.
    pub to: Option<BrokerId>,
}

/// A broker will never come back. Other brokers take over its replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoveBroker {
    /// The broker, which must be fenced.
    pub id: BrokerId,
    /// Whether to remove it even if no other broker has every committed record of some partition. Those records are
    /// then lost.
    pub forced: bool,
}

/// How many replicas each partition of a stream has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaCount {
    /// One on every broker.
    EveryBroker,
    /// This many.
    Exactly(u32),
    /// This many, or one on every broker if the cluster has fewer brokers.
    UpTo(u32),
}

/// Creates a stream. Its id is the index at which this command is applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateStream {
    /// Its name.
    pub name: StreamName,
    /// The subject it is attached to.
    pub subject: Subject,
    /// Its load-balance group, if it is in one.
    pub group: Option<String>,
    /// The number of partitions.
    pub partitions: u32,
    /// The number of replicas of each partition.
    pub replicas: ReplicaCount,
    /// Settings that differ from the server's.
    pub overrides: SettingOverrides,
    /// When the client asked for it.
    pub at: Timestamp,
}

/// Deletes a stream and its data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteStream {
    /// Its name.
    pub name: StreamName,
    /// Its id, so that a newer stream of the same name stays. `None` = whichever stream has the name.
    pub id: Option<StreamId>,
}

impl DeleteStream {
    /// Deletes whichever stream has this name.
    pub fn named(name: StreamName) -> Self {
        Self { name, id: None }
    }

    /// Deletes this very stream, if the cluster's feature level can express that.
    pub fn exactly(name: StreamName, id: StreamId, feature_level: u32) -> Self {
        Self { name, id: (feature_level >= HOUSEKEEPING_LEVEL).then_some(id) }
    }
}

/// Pauses partitions: closes them until a client uses them again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PauseStream {
    /// The stream.
    pub name: StreamName,
    /// Which partitions; empty = all.
    pub partitions: Vec<PartitionId>,
    /// Whether resuming one partition resumes every paused partition of the stream. `None` = leave that setting as it
    /// is; the partitions pause themselves because they are idle.
    pub resume_all: Option<bool>,
    /// When the client asked for it.
    pub at: Timestamp,
}

/// Resumes paused partitions. Partitions that are not paused do not change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResumeStream {
    /// The stream.
    pub name: StreamName,
    /// The partitions that a client wants to use.
    pub partitions: Vec<PartitionId>,
    /// When the client asked for it.
    pub at: Timestamp,
}

/// Changes settings of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterStream {
    /// The stream.
    pub name: StreamName,
    /// The settings to set. All others keep their values.
    pub changes: SettingOverrides,
    /// The settings to remove, so that the server's configuration applies again.
    pub unset: Vec<StreamSetting>,
}

/// Makes a replica the preferred leader. Another replica that leads gives the leadership to it as soon as it can
/// lead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PreferLeader {
    /// The partition.
    pub partition: PartitionName,
    /// The preferred leader.
    pub leader: BrokerId,
}

/// Makes partitions read-only or writable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetReadonly {
    /// The stream.
    pub name: StreamName,
    /// Which partitions; empty = all.
    pub partitions: Vec<PartitionId>,
    /// Whether they become read-only.
    pub readonly: bool,
    /// When the client asked for it.
    pub at: Timestamp,
}
