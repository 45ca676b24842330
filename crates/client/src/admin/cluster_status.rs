//! What servers report of their cluster: its members, and what is wrong.

use std::collections::BTreeMap;
use std::ops::Range;

use liftbridge_types::{Offset, PartitionId};

use crate::error::CallError;

/// Selects a page of the list of partitions in trouble.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TroubledPage {
    /// How many partitions to skip before the first one that is listed.
    pub skipped: u32,
    /// How many partitions to list at most; 0 = the server chooses the number.
    pub max: u32,
}

/// A cluster as one of its members knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterStatus {
    /// The id of the cluster.
    pub cluster_id: String,
    /// The feature level of the cluster: which commands and formats every member may use.
    pub feature_level: u32,
    /// The member that answered.
    pub answered_by: String,
    /// The member that is the controller; `None` when the member that answered knows of none.
    pub controller: Option<String>,
    /// Whether the member that answered has not heard from the controller for a while. Its answer may be out of date.
    pub cut_off: bool,
    /// The members, ordered by id.
    pub members: Vec<Member>,
    /// Partition counts by state.
    pub counts: PartitionCounts,
    /// Partitions in trouble, the worst first.
    pub troubled: Vec<TroubledPartition>,
    /// Storage problems of the member that answered.
    pub storage: StorageTroubles,
    /// Warnings for people: what works now and will soon fail, and what to do about it.
    pub warnings: Vec<String>,
}

/// The storage problems of one server. Only the server itself knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StorageTroubles {
    /// Why its metadata log failed. The server cannot commit metadata changes until it is restarted.
    pub metadata_failure: Option<String>,
    /// Damaged metadata files that the server could not rewrite yet. It may need them after a restart.
    pub damaged_metadata: Vec<String>,
    /// Its data directory, when the disk has no room for more messages.
    pub full_disk: Option<String>,
    /// Other resources that the server has run out of, and what to do, one line each.
    pub shortages: Vec<String>,
    /// Why it is cut off from its NATS servers; `None` = it is connected, or it uses none.
    pub cut_off_from_nats: Option<String>,
    /// How many of its partitions are offline: the server cannot store anything in them.
    pub offline: u32,
    /// How many of its partitions have offsets that are known to be unreadable.
    pub damaged: u32,
    /// A page of these partitions, the offline ones first.
    pub replicas: Vec<TroubledReplica>,
}

/// One server's replica of a partition, and what is wrong with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TroubledReplica {
    /// Its stream.
    pub stream: String,
    /// Its number.
    pub partition: PartitionId,
    /// What is wrong.
    pub storage: ReplicaStorage,
}

/// The state of a partition's files on one server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaStorage {
    /// Why the server cannot store anything in this partition; `None` when it can.
    pub offline: Option<String>,
    /// Ranges of offsets that are known to be unreadable, ascending. When there are many, only the first ones are
    /// listed.
    pub damaged: Vec<Range<Offset>>,
    /// How many such ranges there are.
    pub damaged_range_count: u32,
}

/// The cluster as one of its members knows it, and the storage problems that each member reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterSurvey {
    /// The answer of a member that has contact with the controller, if there is one. Otherwise the first answer.
    pub status: ClusterStatus,
    /// What each member reports of its own files, ordered by id. Members that clients cannot reach are missing.
    pub servers: Vec<SurveyedServer>,
    /// Servers that belong to another cluster, although this client was started with their addresses.
    pub strangers: Vec<Stranger>,
}

/// A survey of a cluster, with what its members have found out about its health.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HealthSurvey {
    /// The cluster, and the storage problems of its members.
    pub survey: ClusterSurvey,
    /// The findings of the members that have answered, by id. Earlier releases have none.
    pub findings: BTreeMap<String, HealthFindings>,
}

/// What one member has found out about the health of its cluster. Each outage keeps some client from working.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct HealthFindings {
    /// Whether the member has not heard from the controller for a while. Its findings may be out of date.
    pub is_cut_off: bool,
    /// The ids of the members to which it has no connection.
    pub unreachable: Vec<String>,
    /// Outages of partitions that have a leader, one line for each kind.
    pub cluster_outages: Vec<String>,
    /// One line for each pair of live servers that do not reach each other.
    pub broken_links: Vec<String>,
    /// Outages that only this member knows. Its [`StorageTroubles`] have the causes.
    pub server_outages: Vec<String>,
}

/// A server of another cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stranger {
    /// The address at which it answered.
    pub address: String,
    /// The id of its cluster.
    pub cluster_id: String,
}

/// What a member reports of its own files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SurveyedServer {
    /// Its id.
    pub id: String,
    /// Its storage problems, or why it did not answer.
    pub storage: Result<StorageTroubles, CallError>,
}

/// A server of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// Its id.
    pub id: String,
    /// Its state.
    pub state: MemberState,
    /// Whether it votes on metadata changes.
    pub vote: MemberVote,
    /// The host clients reach it at.
    pub host: String,
    /// The port clients reach it at.
    pub port: u16,
    /// The address at which other servers reach it, if it listens for them.
    pub peer_address: Option<String>,
    /// Its rack: servers in the same rack may fail together. `None` when no rack is known.
    pub rack: Option<String>,
    /// The newest incarnation of its process that the cluster knows; 0 when it never registered.
    pub incarnation: u64,
    /// The newest feature level it understands.
    pub feature_level_max: u32,
    /// How many partitions it keeps that are not paused. For a drained server: all that it still keeps.
    pub partitions_hosted: u32,
    /// How many of them it leads.
    pub partitions_led: u32,
    /// Whether it is drained: it is to keep no partitions.
    pub drained: bool,
}

/// The state of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberState {
    /// The cluster hears from it.
    Live,
    /// The cluster does not hear from it. It leads nothing.
    Fenced,
    /// It was admitted to the cluster and has not registered yet.
    Joining,
    /// It was removed, and the removal is not complete yet.
    Leaving,
    /// A state that this client does not know.
    Unknown,
}

/// Whether a member votes on metadata changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberVote {
    /// It votes.
    Voter,
    /// It receives metadata changes and does not vote.
    Learner,
    /// A value that this client does not know.
    Unknown,
}

/// Partition counts by state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionCounts {
    /// Streams.
    pub streams: u32,
    /// Partitions of all of them.
    pub partitions: u32,
    /// Those that are paused until the next publish.
    pub paused: u32,
    /// Those that refuse publishes.
    pub readonly: u32,
    /// Those with fewer in-sync replicas than replicas.
    pub under_replicated: u32,
    /// Those without a leader.
    pub leaderless: u32,
    /// Those that refuse messages under `ALL`, or would refuse them with one in-sync replica less.
    pub at_minimum: u32,
    /// Those that are moving: some of their replicas are removed as soon as the new replicas have everything.
    pub moving: u32,
}

/// A partition that is in trouble.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TroubledPartition {
    /// Its stream.
    pub stream: String,
    /// Its number.
    pub partition: PartitionId,
    /// The server that leads it.
    pub leader: Option<String>,
    /// The servers that keep it.
    pub replicas: Vec<String>,
    /// Those of them that have everything committed.
    pub in_sync: Vec<String>,
    /// How many in-sync replicas a message under `ALL` needs.
    pub in_sync_min: u32,
    /// Whether it has no leader.
    pub leaderless: bool,
    /// Whether it refuses messages under `ALL`, or would refuse them with one in-sync replica less.
    pub at_minimum: bool,
    /// Whether it has fewer in-sync replicas than replicas.
    pub under_replicated: bool,
}
