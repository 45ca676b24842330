//! The broker of one server: it publishes, serves subscribers, routes messages, takes part in the cluster, and starts
//! and stops.
//!
//! It carries out what the replication core decides. It contains no gRPC, HTTP, NATS or protobuf.
//!
//! | room | job |
//! |---|---|
//! | `start` | from a data directory to a running server, and back to a stopped one |
//! | `cluster` | the session with the controller, agreement on metadata, links to the other servers |
//! | `rules` | what a server decides as a member of its cluster: leases, proposals, committed changes; no I/O |
//! | `follow` | carries out what was committed to the metadata log |
//! | `streams` | which streams exist, and where their partitions are |
//! | `publish` | from a publish request to the partitions that store it |
//! | `read` | subscriptions, consumer groups, cursors |
//! | `kafka` | what only the Kafka listener asks for: addresses, reads by offset, the log of its groups |
//! | `access` | commits changes of rules, users and quotas, and tells the gate about them |
//! | `archive` | uploads to an object store, backups, restores and imports |
//! | `admin` | descriptions, troubles, metrics, moves of replicas and leaders |
//! | `simulation` | the same partitions without threads, for tests that control time |

mod access;
mod access_follower;
mod admin;
mod archive;
mod archive_access;
mod broker;
mod cluster;
mod cluster_config;
mod config;
mod directories;
mod errors;
mod follow;
mod histories;
mod kafka;
mod kafka_groups;
mod node;
mod peers;
mod publish;
mod read;
mod reports;
mod requests;
mod rules;
mod shared_tables;
mod simulation;
mod start;
mod streams;
#[cfg(feature = "testing")]
pub mod testing;

pub use access::ChangeAccessError;
pub use access_follower::{AccessFollower, AccessStanding};
pub use admin::{
    ChangeKeysError, ClusterDescription, DescribedServer, DescribedServers, ExplainedFollower, ExplainedLog,
    ExplainedReplica, FinalizeUpgrade, KeysReport, MemberDescription, MemberRegistration, MemberState, Obstacle,
    OperationError, PartitionCounts, PartitionExplanation, PartitionTrouble, ReleaseNames, RemoveMember, ReplicaMove,
    ReplicaStorage, Reported, SetMaintenance, StorageTroubles, TroubledPage, TroubledPartition, TroubledReplica,
    UpgradeState,
};
pub use archive::{
    ArchiveStatus, Backup, BeginImport, ChangeArchive, ImportBatches, LaggingPartition, Restore, RestoreMode, Restored,
    RestoredStream,
};
pub use archive_access::ArchiveConfig;
pub use broker::{AdminCalls, Broker, CursorCalls, GroupCalls, KafkaCalls};
pub use cluster::{FrameInbox, PeerFrames};
pub use cluster_config::{ClusterConfig, Discovery, Found};
pub use config::{ActivityConfig, BrokerConfig, CursorsConfig, GroupTimeouts, KeySource, ScrubConfig};
pub use errors::{
    AddPartitionsError, ArchiveCallError, ChangeStreamError, CreateStreamError, DescribeError, DescribeProducersError,
    ElectLeaderError, ExplainError, LevelNotReached, MinimumAboveReplicas, MoveReplicasError, OpenProducerError,
    PreferLeaderError, RemoveMemberError, StartError, TrimError,
};
pub use follow::{RequestedChange, TransferPace};
pub use kafka::{AdvertiseError, GroupLog, GroupLogError, KafkaNode, LedPartition, NotLed};
pub use kafka_groups::{
    KAFKA_GROUP_BYTES_MAX, KafkaGroup, KafkaGroupQuery, KafkaGroups, KafkaGroupsError, KafkaGroupsFuture, KafkaMember,
    KafkaMove, KafkaOffsetChange, KafkaOffsetChanges, MoveKafkaGroup, partition_of_kafka_group,
};
pub use liftbridge_partition::{
    AckRefusal, Acked, BatchDelivery, ChangeKeys, CheckedBatch, Classified, Copies, DamagedTier, Delivery, Duplicate,
    ErrorClass, ErrorKind, EventTimes, GoOn, KafkaRefusal, LeaseChange, MetadataUnavailable, NoMajority,
    PartitionLinks, PartitionMessage, PartitionRoute, PartitionStatus, ProducerLimits, ProducersQuery, ProducersReport,
    Publish, PublishError, PublishOutcome, PublishReply, QueuedOutcome, ReadBatches, ReadFailure, Refusals, ReplyQueue,
    ServerShortage, StartPosition, StopPosition, StreamMetrics, StreamPolicy, SubscribeError, SubscriptionEnd,
    SyncRules, Writer, record_bytes, record_copy, record_memory_bytes, topic_config,
};
pub use peers::calls::{self, PartitionExtent, PositionCorrection, ProposeAnswer, StoredPosition, UnreadPartitions};
pub use peers::{Join, JoinAnswer, NoPeers, PeerError, PeerFuture, PeerInbox, Peers};
pub use publish::{
    AckInbox, Announced, Audience, BatchPublisher, DescribedProducers, InboxAcks, Listener, ListenerPublisher,
    Listeners, PublishedBatch, Publisher, SubjectOutcome, SubjectPublisher, SubjectRefusal, SubjectReply, Waiting,
};
pub use read::{
    Circumstances, ConnectionId, Coordinator, CursorError, CursorKeeper, CursorName, Fetch, FetchAssignments,
    FetchAssignmentsError, FetchCursor, FetchError, FetchGoal, Fetched, FoundCursor, GroupAssignment, GroupDescription,
    GroupMemberDescription, GroupPlace, GroupReaders, InvalidCursorName, JoinGroup, JoinGroupError, LeaveGroup,
    LeaveGroupError, LedLog, ReaderPlace, ReportCoordinator, ReportCoordinatorError, SetCursor, StreamOutline,
    Subscription,
};
pub use reports::{
    CommittedRanges, GroupLag, GroupStream, KafkaGroupSize, RATE_INTERVAL, RELEASE, ServerReport, StreamUse,
    TrafficRates,
};
pub use requests::{
    AddPartitions, AlterStream, AppendBatches, BrokerDescription, CreateStream, DeleteStream, ElectLeader, GroupReader,
    MoveReplicas, PartitionDescription, PauseStream, PreferLeader, PublishToSubject, ReplicaChange, ReplicationFactor,
    SetStreamReadonly, Shutdown, StreamDescription, SubjectMessage, Subscribe, TrimPartition, TrimPoint,
};
pub use rules::{
    AfterAttempt, AllStreams, Attempts, CommittedChanges, Proposer, Registration, RegistrationStep, Session,
    SessionChange, Work, proposer,
};
pub use shared_tables::{Holdings, SharedTable, SharedTables, TableUse, WARNING_PREFIX};
pub use simulation::{PartitionSight, Probe, ReplicaProbe, SteppedPartitions, is_removal, partition_directory};
pub use start::{Start, check_data_directory};
pub use streams::AuditStreamError;
// The parts of a `Delivery`, for crates that do not depend on the commit log.
pub use liftbridge_commitlog::{EncodedBatch, EncodedBatchError, Record};
// The messages between servers, for crates that do not depend on raft or replication.
pub use liftbridge_metadata_raft::{
    BrokerLife, Command, DecodeError, Heartbeat, HeartbeatAnswer, LogIndex, PARTITIONS_PER_STREAM_MAX, Rejection,
    RemoveBroker, SESSION_TIMEOUT_MAX,
};
// Streams as the cluster has agreed on them.
pub use liftbridge_metadata_raft::{Partition as AgreedPartition, Stream as AgreedStream};
// The cluster's activity events, for crates that translate them for clients.
pub use liftbridge_metadata_raft::NamedProducer;
pub use liftbridge_metadata_raft::{Activity, ActivityEvent, BrokerChange, ReassignedPartition};
pub use liftbridge_replication::{Body as ReplicaMessageBody, LogTail, Message as ReplicaMessage, ProducerSummary};
