//! The cluster's metadata and the raft node that replicates it.
//!
//! [`ClusterState`] is a pure state machine that holds the brokers, streams and partitions. [`Metadata`] keeps it in
//! a log and in snapshots, so that every server reaches the same state. This crate does not know message data, client
//! protocols or tokio. It only decides: it reports what changed as [`ClusterEvent`]s, and the broker acts on them.
//!
//! Commands (streams, brokers, who leads and who is in sync) are proposed to the controller, the leader of a raft
//! group; a server alone is a group of one, which needs no clock and no message. Entries are kept in a commit log of
//! their own, synced before anything is applied; snapshots are separate files, taken only up to what the broker has
//! carried out, so that a crash between "deleted" and "files removed" is finished by the next start. `apply/` holds
//! what each command means, one file per noun; `failover` elects the leader of a partition, and `planner` decides
//! where replicas and votes belong.
//!
//! New formats wait for the cluster's feature level. It rises to the lowest level that the brokers registered with, so
//! one server can hold it. A server uses the journal only when all its snapshots have the journal's level
//! (`raft_node/feature_level`): then older releases refuse its data directory.
//!
//! `raft_node` is raft without thread, clock or chance: time comes in as an argument, messages leave through a port,
//! election timeouts follow from a seed. So several of them run in one test (`raft_node/simulation`). `controller` and
//! `sessions` are what the controller does by itself: it hears brokers, fences the silent ones, gives leaderships back,
//! and moves the votes. New servers are let in as learners (`admission`); a server that lags too far
//! behind the log gets the whole state.
//!
//! # Invariants
//!
//! - `ClusterState::apply` is pure and total: a command that cannot be applied is a rejection, on every server the
//!   same.
//! - Data is deleted only because a logged command says so; damaged metadata is an error at start, never "no such
//!   stream".
//! - A leader is in sync and heard of; the last in-sync replica stays in sync when it is gone, and one that lost its
//!   log is elected only by force.
//! - A broker that was promised its leaderships for a while is not fenced before that while is over.

mod admission;
mod agreed_state;
mod apply;
mod assignment;
mod balance;
mod balancing_hold;
mod call_reply;
mod catalogue;
mod cluster_event;
mod cluster_state;
mod codec;
mod command;
mod controller;
mod controller_reach;
mod digest;
mod disk_reports;
mod encryption_at_rest;
mod failover;
mod framed_file;
mod incomplete_pauses;
mod log_index;
mod member_file;
mod metadata;
mod node_id;
mod planner;
mod proposal;
mod raft_log;
mod raft_logger;
mod raft_node;
mod raft_status;
mod raft_storage;
mod rejection;
mod reserve;
mod scrub;
mod sessions;
mod snapshot_store;
mod state;
mod stored_level;
#[cfg(test)]
mod test_brokers;
#[cfg(test)]
mod test_commands;
mod vote_changes;

pub use admission::{Admitted, Join, JoinRefusal};
pub use apply::MembershipChange;
pub use assignment::{Assignment, assign};
pub use balancing_hold::BalancingHold;
pub use call_reply::{CallReply, JoinAnswer, Unanswered};
pub use catalogue::{Catalogue, CataloguedCursor, CataloguedStream, CataloguedWriter};
pub use cluster_event::{AlteredStream, Applied, ChangedPartitions, ClusterEvent, DeletedStream, ReassignedPartitions};
pub use cluster_state::{
    CLUSTER_LEVEL, ClusterState, FEATURE_LEVEL, JOURNAL_LEVEL, JOURNAL_RING_LEVEL, MQTT_LEVEL, MQTT_PARTS_LEVEL,
};
pub use codec::DecodeError;
pub use codec::links::{decode_settings, encode_settings};
pub use command::{
    ACCESS_LEVEL, ARCHIVE_ITEMS_MAX, ARCHIVE_LEVEL, AddPartitions, AdvertiseKafka, AlterStream, AnnounceUploader,
    ArchiveCommand, ArchivedPartition, AssignReplicas, AttachArchive, BALANCING_LEVEL, BrokerLife,
    CONSUMER_GROUPS_LEVEL, ChangeInSync, ChangeLinked, ChosenNames, Command, CommitArchive, CreateStream, DELAYS_LEVEL,
    DeclareSettings, DeleteStream, DrainBroker, ElectUnclean, FAILOVER_LEVEL, FinalizeUpgrade, GROUP_SIZE_MAX, GiveWay,
    HOUSEKEEPING_LEVEL, JETSTREAM_LEVEL, JoinGroup, KAFKA_LEVEL, LINK_VERSIONS_LEVEL, LINKS_LEVEL, LOST_PARTITIONS_MAX,
    LeaveGroup, LinkCommand, LinkVersion, MarkInternal, Member, MoveLeader, MoveSelection, NETWORK_LEVEL,
    OPERATIONS_LEVEL, OWNERS_LEVEL, OpenProducer, PARTITIONS_PER_STREAM_MAX, PRODUCER_NAMES_MAX, PRODUCERS_LEVEL,
    PartitionChange, PartitionName, PauseStream, PreferLeader, QUEUE_OWNERS_LEVEL, QUEUES_LEVEL, QUEUES_MAX,
    REMOVALS_LEVEL, REPAIRS_LEVEL, RegisterBroker, ReleaseProducerNames, RemoveBroker, ReplicaCount, ReportCoordinator,
    ReportLoss, ReportUnreachable, ResumeStream, SCHEMAS_LEVEL, SUBJECT_SETTINGS_LEVEL, SetBalancing, SetDisk,
    SetMaintenance, SetReadonly, SetReplicaCount, TABLES_LEVEL, TABLES_MAX, TRANSACTIONS_LEVEL, TombstonesUpdate,
    TrimPartition, WriteTable, WriterAction,
};
pub use encryption_at_rest::{EncryptionAtRest, RewrapMetadataError, metadata_keys_in_use};
pub use framed_file::FramedReadError;
pub use incomplete_pauses::IncompletePause;
pub use log_index::LogIndex;
pub use member_file::{NoteJoinedError, Presence, metadata_presence, note_joined};
pub use metadata::{Metadata, MetadataOptions, PROPOSALS_WAITING_MAX, Recovery};
pub use node_id::{DirectoryId, RaftId};
pub use planner::{
    Breaches, Goal, PartitionSizes, PlanOptions, SpaceShortage, VoterSettings, plan, postpone_moves_without_room,
    space_shortage,
};
pub use proposal::{ProposalOutcome, ProposalReply, ProposeError, Unavailable};
pub use raft_log::RaftLogError;
pub use raft_node::{Ports, SendMessage};
pub use raft_status::{CONTROLLER_LEASE, ControllerAddress, Part, RaftProgress, RaftStatus};
pub use raft_storage::OpenMetadataError;
pub use rejection::Rejection;
pub use sessions::{Heartbeat, HeartbeatAnswer, SESSION_TIMEOUT_MAX};
pub use state::{
    Activity, ActivityBacklog, ActivityEvent, AgreedSettings, AgreedStreams, ArchiveLocation, ArchiveState, Balancing,
    BrokenLink, Broker, BrokerChange, Brokers, ChangeTimes, CoordinatorReports, Disk, DiskSpace, DiskSpeed, Group,
    GroupMember, Groups, IN_SYNC_MIN_SETTING, InvalidTableObject, KAFKA_LISTENER_SETTING, LinkEntry, Linked,
    LinkedPartition, Links, Load, Loss, MOVES_MAX, Move, MoveOrigin, MoveReason, MoveStage, Moves, NamedProducer, Node,
    Nodes, Partition, PartitionArchive, Producers, Queue, QueueOwner, QueuedStream, Queues, RankedSettings,
    ReassignedPartition, RoundAnswer, Stream, Streams, Table, TableContents, TableId, TableLife, TableObject,
    TableObjectKind, TableProgress, TableSettings, Tables, TimedEnd, Tombstones, UNCLEAN_ELECTIONS_SETTING, Uploader,
    in_sync_min_of_rank, rank_of_in_sync_min,
};
