//! Converts between protobuf messages and domain types.
//!
//! This module defines the meaning of absent, negative and unknown values on the wire. It also converts the inclusive
//! offsets of the API, where -1 means none. It does not check whether a stream exists or a request is allowed.

mod access;
mod activity;
mod admin;
mod create_stream;
mod cursors;
mod groups;
mod metadata;
mod producers;
mod publish;
mod subscribe;
mod transactions;

use liftbridge_broker::InvalidCursorName;
use liftbridge_types::{
    ATOMIC_MESSAGES_MAX, InvalidCompression, InvalidName, InvalidSetting, InvalidStamp, InvalidStreamCompression,
    InvalidSubject, InvalidSyncPolicy, NAME_BYTES_MAX, UnknownSetting,
};
use thiserror::Error;

pub(crate) use access::{access_status, applied_limit};
pub use activity::activity_event;
pub(crate) use admin::{
    cluster_status, explained_partition, keys_change, keys_report, milliseconds, move_replicas, replica_move,
    trim_partition, troubled_page,
};
pub(crate) use create_stream::{alter_stream, create_stream};
pub(crate) use cursors::{fetch_cursor, found_cursor, set_cursor};
pub(crate) use groups::{
    fetch_assignments, group, group_assignment, group_member, group_summary, join_group, joined_group, leave_group,
    report_coordinator, unknown_group,
};
pub(crate) use metadata::{broker, inclusive, partition, stream, unknown_stream};
pub(crate) use producers::described_producers;
pub(crate) use publish::{
    ReplyTo, ack, ack_policy, atomic_batch, batch_ack_policy, nack, publish, publish_to_subject, stamp,
    wanted_compression, wire_ack_policy,
};
pub(crate) use subscribe::subscribe;
pub(crate) use transactions::{
    described_transaction, end_transaction, ended_transaction, list_names, open_name, transactional_producer,
};

/// A request that is invalid in any state of the server.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum InvalidRequest {
    #[error(transparent)]
    Name(#[from] InvalidName),
    #[error(transparent)]
    Subject(#[from] InvalidSubject),
    #[error("Subject is invalid: no message can match a subject with something behind its `>`")]
    UnreachableSubject,
    #[error(transparent)]
    Setting(#[from] InvalidSetting),
    #[error(transparent)]
    Compression(#[from] InvalidCompression),
    #[error(transparent)]
    StreamCompression(#[from] InvalidStreamCompression),
    #[error(transparent)]
    Sync(#[from] InvalidSyncPolicy),
    #[error(transparent)]
    UnknownSetting(#[from] UnknownSetting),
    #[error(transparent)]
    Stamp(#[from] InvalidStamp),
    #[error(transparent)]
    CursorName(#[from] InvalidCursorName),
    #[error("a batch has 1 to {ATOMIC_MESSAGES_MAX} messages, and this one has {count}")]
    BatchCount { count: usize },
    #[error("Group is {bytes} bytes long, the limit is {NAME_BYTES_MAX}")]
    Group { bytes: usize },
    #[error("Invalid partitions {partitions}")]
    Partitions { partitions: i32 },
    #[error("Invalid partition {partition}")]
    Partition { partition: i32 },
    #[error("a transaction has at most {limit} partitions")]
    LastMessages { limit: usize },
    #[error("Invalid replicationFactor {factor}")]
    ReplicationFactor { factor: i32 },
    #[error("Correlation id is {bytes} bytes long, the limit is {limit}")]
    CorrelationId { bytes: usize, limit: usize },
    #[error("Unknown KeysChange {number}")]
    KeysChange { number: i32 },
    #[error("Unknown AckPolicy {number}")]
    AckPolicy { number: i32 },
    #[error("Unknown StartPosition {number}")]
    StartPosition { number: i32 },
    #[error("Unknown StopPosition {number}")]
    StopPosition { number: i32 },
    #[error("Unknown Isolation {number}")]
    Isolation { number: i32 },
    #[error("Consumer id cannot be empty when group id is provided")]
    ConsumerId,
    #[error("No {field} provided")]
    Missing { field: &'static str },
}

/// Refuses a required text that is empty.
fn required(field: &'static str, text: &str) -> Result<(), InvalidRequest> {
    if text.is_empty() { Err(InvalidRequest::Missing { field }) } else { Ok(()) }
}
