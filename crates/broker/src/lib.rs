//! The broker of one server: it publishes, serves subscribers, routes messages, takes part in the cluster, and starts
//! and stops.
//!
//! It carries out what the replication core decides. It contains no gRPC, HTTP, NATS or protobuf.
//!
//! A module uses only the modules above it in this table.
//!
//! | module | job |
//! |---|---|
//! | `rules` | what a server decides as a member of its cluster: leases, proposals, committed changes; no I/O |
//! | `defaults`, `cluster_clock` | the settings and the time that this server goes by, as its cluster agrees on them |
//! | `housekeeping_state` | the files of former replicas, and how far links have copied |
//! | `peers`, `external_subscribers`, `link_service` | the ports to other servers, to NATS, and to links |
//! | `disk_watch` | the operations on the disk that have not returned, its speed and its space |
//! | `cluster` | agreement on the metadata, and this server's role in the cluster |
//! | `streams` | which streams exist, where their partitions are, and what waits for them |
//! | `coordinators`, `group_state`, `queue_state` | the machines of the internal streams; the members of groups; queues at work |
//! | `schema_state` | the copy of the registry, and compiled schemas |
//! | `balancing_state` | the settings of balancing, and how long each server has been away |
//! | `table_state` | the lags of the Iceberg tables that this server writes |
//! | `mqtt_candidates` | the retained messages of MQTT's clients, on their way to their table |
//! | `mqtt_connections` | the MQTT connections of this server, for other servers to end |
//! | `node`, `broker` | the parts of one running broker, and the handle on them |
//! | `housekeeping` | agrees with the other servers on time, settings, former replicas and tombstones |
//! | `changes` | creates, alters, pauses, resumes and deletes streams |
//! | `schemas` | the registry, and the checks of messages; it reads and writes `__schemas` like a client |
//! | `publish` | from a publish request to the partitions that store it |
//! | `own_streams` | what the servers write to their own streams |
//! | `transactions` | the way to their coordinators, votes, markers, and the repair of those that hang |
//! | `read` | subscriptions, single reads, consumer groups, cursors |
//! | `queues` | gives the messages of queues, stores their states, copies and replays dead letters |
//! | `kafka` | what only the Kafka listener asks for: addresses, and the way to its groups |
//! | `mqtt` | the way to MQTT's sessions and retained messages; wills; the queues of shared subscriptions |
//! | `follow` | carries out what was committed to the metadata log, and keeps the session with the controller |
//! | `access` | commits changes of rules, users and quotas, and tells the gate about them |
//! | `inflows` | streams that the servers fill, and the one way of copied batches into them |
//! | `links` | what links to other clusters need: agreed state, positions of groups, questions to other servers |
//! | `tables` | the definitions of Iceberg tables, and what their readers and writers need |
//! | `archive` | uploads to an object store, backups, restores and imports |
//! | `admin` | descriptions, troubles, metrics, moves of replicas and leaders |
//! | `balancing` | heals and balances the cluster without an operator |
//! | `inbox` | answers the other servers |
//! | `start` | from a data directory to a running server, and back to a stopped one |
//! | `simulation` | what the simulator looks at and breaks |
//!
//! # Invariants
//!
//! - The `ClusterMember` knows no partition. The `LocalReplicas` know no consumer group and no client. The `Node` holds
//!   both.
//! - No partition is open before the cluster has registered this incarnation of the broker.
//! - The server that has the client checks each stamp (`publish/stamp_check`). The agreed table decides about a
//!   producer with a name, and the id itself about all others.

mod access;
mod access_follower;
mod admin;
mod archive;
mod archive_access;
mod attention;
mod balancing;
mod balancing_state;
mod broker;
mod changes;
mod clients;
mod cluster;
mod cluster_clock;
mod cluster_config;
mod config;
mod coordinators;
mod defaults;
mod directories;
mod disk_watch;
mod errors;
mod external_subscribers;
mod follow;
mod group_state;
mod histories;
mod housekeeping;
mod housekeeping_state;
mod inbox;
mod inflows;
mod jetstream;
mod jetstream_service;
mod jetstream_state;
mod kafka;
mod link_service;
mod links;
mod long_work;
mod mqtt;
mod mqtt_candidates;
mod mqtt_connections;
mod node;
mod own_streams;
mod peers;
mod publish;
mod queue_state;
mod queues;
mod read;
mod reports;
mod requests;
mod rules;
mod samples;
mod schema_state;
mod schemas;
mod simulation;
mod start;
mod streams;
mod table_state;
mod tables;
#[cfg(feature = "testing")]
pub mod testing;
mod transactions;
mod viewer;

pub use access::ChangeAccessError;
pub use access_follower::{AbsentOwner, AccessFollower, AccessStatus, Decision, Principal};
pub use admin::{
    AwaitedRecords, ChangeKeysError, CloseClientError, ClusterDescription, ClusterHealth, DescribedServer,
    DescribedServers, DrainProgress, ExplainedFollower, ExplainedLog, ExplainedReplica, FinalizeUpgrade,
    HoldingTransaction, KeysReport, MemberDescription, MemberRegistration, MemberState, MoveProgress, MovesReport,
    Obstacle, OperationError, PartitionCounts, PartitionExplanation, PartitionLag, PartitionTrouble, ReleaseNames,
    RemoveMember, ReplicaMove, ReplicaStorage, Reported, SeekGroup, SetMaintenance, StorageTroubles, StreamSize,
    TroubledPage, TroubledPartition, TroubledReplica, UpgradeState,
};
pub use admin::{BalancingStatus, CancelMoves, PlacementTrouble, PlacementTroubleKind, SetBalancing};
pub use archive::{
    ArchiveStatus, Backup, BeginImport, ChangeArchive, ImportBatches, LaggingPartition, Restore, RestoreMode, Restored,
    RestoredStream,
};
pub use archive_access::ArchiveConfig;
pub use attention::{Attention, AttentionItem, AttentionKind};
pub use broker::{
    AccessCalls, AdminCalls, Broker, CursorCalls, GroupCalls, JetStreamCalls, KafkaCalls, LeadershipCalls, LinkCalls,
    MqttCalls, OwnStreamCalls, PublishCalls, QueueCalls, ReadCalls, SchemaCalls, StreamCalls, TableCalls,
    TransactionCalls,
};
pub use changes::REPLICAS_DEFAULT;
pub use clients::{ClientConnections, ClientQuery, ClientRefusal, CloseClient, ConnectedClient, FoundClients};
pub use cluster::{FrameInbox, PeerFrames};
pub use cluster_config::{ClusterConfig, Discovery, Found};
pub use config::{ActivityConfig, BrokerConfig, CursorsConfig, GroupTimeouts, KeySource, ScrubConfig};
pub use errors::{
    AddPartitionsError, ArchiveCallError, ChangeStreamError, CreateStreamError, DescribeError, DescribeProducersError,
    DiscardCopiesError, ElectLeaderError, ExplainError, LevelNotReached, LinkError, LinkRefusal, MinimumAboveReplicas,
    MoveReplicasError, OpenProducerError, PreferLeaderError, RemoveMemberError, SeekError, StartError, TableError,
    TrimError, TrimStreamError,
};
pub use external_subscribers::{AckInbox, ExternalSubscribers, InboxAcks, OutboundMessage};
pub use follow::TransferPace;
pub use housekeeping::{CopyStart, CopyingLink, TrackLinkError};
pub use housekeeping_state::LinkProgress;
pub use inflows::Copier;
pub use jetstream::{IndexEffort, JetStreamUnavailable, Purge, StoredMessage, SweepCause};
pub use jetstream_service::{Bucket, BucketKind, JetStreamService, KeyPage, KeySearch, ListedKey};
pub use kafka::{AdvertiseError, KafkaNode};
pub use liftbridge_coordinator::{CoordinatorError, Holdings, SharedTable, SharedTables, TableUse, WARNING_PREFIX};
pub use liftbridge_groups::cursors::{
    ConnectionId, CursorError, CursorName, FetchCursor, FoundCursor, GroupPartition, InTransaction, InvalidCursorName,
    PartitionExtent, PositionCorrection, SetCursor, cursor_for_next, next_of_cursor,
};
pub use liftbridge_groups::kafka::{
    KAFKA_GROUP_BYTES_MAX, KafkaGroup, KafkaGroupsError, KafkaMove, KafkaOffsetChange, KafkaOffsetChanges,
    MoveKafkaGroup, OffsetSource, partition_of_kafka_group,
};
pub use liftbridge_groups::members::{
    FetchAssignments, FetchAssignmentsError, GroupAssignment, GroupDescription, JoinGroup, LeaveGroup,
    ReportCoordinator, UnreadPartitions,
};
pub use liftbridge_groups::view::MemberView;
pub use liftbridge_groups::{CopiedPosition, OutputIds};
pub use liftbridge_metadata_raft::{BALANCING_LEVEL, Balancing, Disk, DiskSpeed, Move, MoveReason, MoveStage};
pub use liftbridge_metadata_raft::{QueueOwner, QueuedStream};
pub use liftbridge_partition::{
    AckRefusal, Acked, BatchDelivery, BatchOrder, BatchRefusal, ChangeKeys, CheckedBatch, Classified, Copies,
    CopyRates, DamagedTier, Delivery, Duplicate, ErrorClass, ErrorKind, EventTimes, GoOn, Isolation, JetStreamRefusal,
    KafkaRefusal, LeaseChange, MergeTerms, MetadataUnavailable, MoveTraffic, NewReplica, NoMajority, PartitionLinks,
    PartitionMessage, PartitionRoute, PartitionStatus, PlannedRead, ProducerLimits, ProducersQuery, ProducersReport,
    Publish, PublishError, PublishOutcome, PublishReply, QueuedOutcome, ReadAhead, ReadBatches, ReadClient,
    ReadFailure, ReadOutcome, Refusals, RefusedMessage, ReplyQueue, ServerShortage, StartPosition, StopPosition,
    StreamMetrics, StreamPolicy, SubscribeError, SubscriptionEnd, SwitchPhase, SyncRules, Writer, hand_over_together,
    record_bytes, record_copy, record_memory_bytes, topic_config,
};
pub use link_service::{DegradedLink, FailoverReadiness, FirstStream, LinkService, MirroredStream};
pub use links::{
    CopiedState, FoundPositions, Outputs, PositionCopy, PositionKind, Positions, QueueDefinition, QueueReplays,
    RegistrySubjects, ReplaysCopy, ReplaysOutcome, SharedLetters,
};
pub use long_work::run_long_work;
pub use mqtt::{
    HeldSession, KickMqttSession, LogEnds, MessageSource, OpenedSession, SessionSave, TopicError, TopicStream,
};
pub use mqtt_candidates::ProposedCandidate;
pub use own_streams::AuditStreamError;
pub use peers::calls::{self, ProposeAnswer, StoredPosition};
pub use peers::{Join, JoinAnswer, NoPeers, PeerError, PeerFuture, PeerInbox, Peers};
pub use publish::{
    BatchPublisher, DescribedProducers, DirectPublisher, JetStreamTarget, PublishedBatch, Publisher, SubjectOutcome,
    SubjectPublisher, SubjectRefusal, SubjectReply, SubjectSubscriber, SubjectSubscribers, Waiting,
};
pub use queue_state::topic_filter::{is_shared_subscription, stays_in_its_cluster};
pub use queues::{
    BlockedQueue, CopyRight, DeadLetterCursor, DeadLetterFilter, DeadLetters, DescribedQueue, Discard, GiveQueue,
    IfGone, JobsDueTooLate, PutQueue, PutQueueMode, QueuePartition, QueuePlan, QueueWorker, ReadDeadLetters,
    RemoveQueue, Replay, ReplayObstacle, SETTLE_TICKETS_MAX, SeekQueue, SeekTo, SettleResult, StoredDeadLetter,
    StreamsChange, TAKE_MESSAGES_MAX, TAKE_WAIT_MAX, TakenMessage, UnfinishedJobs, UseQueue, named_streams,
    own_streams_of, rights_for_copies, targets_of,
};
pub use read::{
    JoinGroupError, LeaveGroupError, LedPartition, NotLed, PartitionMove, ReportCoordinatorError, SeekMode,
    Subscription,
};
pub use reports::{
    CommittedOffsets, CommittedRanges, ConfigTroubles, GroupLag, GroupName, GroupStream, KafkaGroupSize, KeptGroup,
    PartitionUse, RATE_INTERVAL, RELEASE, ReplicaSizes, ReportTopic, ServerReport, ShownSetting, StreamDetails,
    StreamUse, TrafficRates,
};
pub use requests::{
    AddPartitions, AlterStream, AppendBatches, BrokerDescription, CreateStream, DeleteStream, DiscardCopies,
    ElectLeader, GroupReader, MoveReplicas, PartitionDescription, PauseStream, PreferLeader, PublishToSubject,
    RemoveMessages, ReplicaChange, ReplicationFactor, SetStreamReadonly, Shutdown, StreamDescription, SubjectMessage,
    Subscribe, TrimPartition, TrimPoint, TrimStream,
};
pub use requests::{Fetch, FetchError, FetchGoal, Fetched, StreamOutline};
pub use samples::{Chart, ChartPeriod, ChartPoints, ChartSubject, Reader, ReaderFigures, Reading, Sample, StreamRates};
pub use schema_state::{OutsideRegistry, RegistrySource, SchemasConfig};
pub use schemas::{
    ChangeSchemas, Checked, ChosenSubject, Decoding, MessagePart, NotDecoded, SchemaChecker, SubjectVersions,
};
pub use simulation::{Probe, ReplicaProbe, is_removal, partition_directory};
pub use start::{Start, check_data_directory};
pub use table_state::TableLag;
pub use tables::{
    AlterTable, CreateTable, DeleteTable, DescribedTable, ListedTable, Ownership, ReadTable, SeekTable, SourceReader,
    TableChanges, TableColumn, TableFiles, TablePartition, TableSource,
};
pub use viewer::Viewer;
// The parts of a `Delivery`, for crates that do not depend on the commit log.
pub use liftbridge_commitlog::{
    Batch, EncodedBatch, EncodedBatchError, Record, buffers, empty_means_null, kafka_producer_time,
};
// The messages between servers, for crates that do not depend on raft or replication.
pub use liftbridge_metadata_raft::{
    BrokerLife, CONSUMER_GROUPS_LEVEL, Command, DecodeError, DiskSpace, Heartbeat, HeartbeatAnswer, LogIndex,
    PARTITIONS_PER_STREAM_MAX, QUEUES_LEVEL, RaftProgress, Rejection, RemoveBroker, SESSION_TIMEOUT_MAX,
    TRANSACTIONS_LEVEL,
};
// Streams as the cluster has agreed on them.
pub use liftbridge_metadata_raft::{Partition as AgreedPartition, Queue, Stream as AgreedStream};
// The same for tables.
pub use liftbridge_metadata_raft::{Table, TableContents, TableId, TableLife, TableObject};
// The cluster's activity events, for crates that translate them for clients.
pub use liftbridge_metadata_raft::NamedProducer;
pub use liftbridge_metadata_raft::{Activity, ActivityEvent, BrokerChange, ReassignedPartition};
pub use liftbridge_replication::{Body as ReplicaMessageBody, LogTail, Message as ReplicaMessage, ProducerSummary};
