//! What servers report of one partition, to explain why it commits or does not.

use std::time::Duration;

use liftbridge_types::{Offset, PartitionId};

use crate::admin::ReplicaStorage;
use crate::error::CallError;

/// A partition, and the reasons why it commits or does not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExplainedPartition {
    /// Its stream.
    pub stream: String,
    /// Its number.
    pub partition: PartitionId,
    /// The server that answered.
    pub answered_by: String,
    /// The server that leads it.
    pub leader: Option<String>,
    /// The epoch of this leadership.
    pub leader_epoch: u64,
    /// The epoch of the partition's leader and in-sync replicas, as committed to the metadata log.
    pub partition_epoch: u64,
    /// Whether it is paused until the next publish.
    pub paused: bool,
    /// Whether it refuses publishes.
    pub readonly: bool,
    /// How many in-sync replicas a message under `ALL` needs.
    pub in_sync_min: u32,
    /// Its replicas, in order of preference.
    pub replicas: Vec<ExplainedReplica>,
    /// The leader's log; `None` when no leader answered.
    pub log: Option<ExplainedLog>,
    /// What has to happen before more is committed, in words. Empty = everything is committed.
    pub waits_for: Vec<String>,
    /// The state of the partition's files on the server that answered.
    pub storage: ReplicaStorage,
    /// Where the log of the server that answered ends; `None` when that server does not keep the partition, or cannot
    /// read it.
    pub own_log_end: Option<Offset>,
    /// Why the leader did not answer, if there is a leader and another server answered.
    pub leader_failure: Option<CallError>,
}

/// One replica of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExplainedReplica {
    /// The broker.
    pub id: String,
    /// Whether it is in sync according to the metadata log.
    pub in_sync: bool,
    /// Whether the leader has proposed an in-sync set that contains it, and the proposal is not answered yet.
    pub proposed: bool,
    /// Whether it may lead although it is out of sync, because it is known to have everything committed.
    pub eligible: bool,
    /// Whether it is to be removed as soon as the replicas that stay have everything.
    pub leaving: bool,
    /// Whether the cluster does not hear from it.
    pub fenced: bool,
    /// Where its log ends: the part on stable storage, as the leader knows it, or else as the replica's own server
    /// reports it.
    pub durable_end: Option<Offset>,
    /// For how long it has been behind its leader.
    pub lag: Option<Duration>,
    /// For how long its leader has heard nothing from it.
    pub silent_for: Option<Duration>,
    /// Whether its leader has a connection to it.
    pub linked: Option<bool>,
    /// Whether it reported that its log is damaged.
    pub damaged: bool,
    /// Whether it reported that its disk is full.
    pub full: bool,
    /// The state of its files, as its own server reports it; `None` when that server did not answer, or was not asked
    /// because the replica is in sync.
    pub storage: Option<ReplicaStorage>,
}

/// The extent of the log of a partition's leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExplainedLog {
    /// The oldest offset that it still has.
    pub log_start: Offset,
    /// The high watermark: the offset after the last committed message.
    pub high_watermark: Offset,
    /// The offset after the last message in the log.
    pub log_end: Offset,
}
