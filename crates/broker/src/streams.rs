//! The streams of the cluster as this broker knows them, and the location of their partitions.

pub(crate) mod forwarding_queue;
mod in_sync_minimum;
mod inflow;
mod internal;
mod local_replicas;
mod local_streams;
mod relay_queue;
mod replicate;
mod resume_flag;
mod schema_rules;
mod subjects;
mod subscriber_changes;
mod target;

pub(crate) use forwarding_queue::Forwarding;
pub(crate) use in_sync_minimum::{in_sync_limit, in_sync_minimum};
pub(crate) use inflow::{Inflow, is_half_restored};
pub(crate) use internal::definition_of;
pub(crate) use liftbridge_types::internal_streams::{
    ACTIVITY, AUDIT, CURSORS, GROUPS_OF_KAFKA, InternalStream, QUEUES, TRANSACTIONS, is_reserved, was_free,
};
pub(crate) use local_replicas::{LocalReplicas, replica_assignment};
pub(crate) use local_streams::{LocalPartition, LocalStream, LocalStreams, PublishGuard, Purpose, ReplicaAssignment};
pub(crate) use relay_queue::{LateRelay, Stored};
pub(crate) use resume_flag::ResumeAll;
pub(crate) use schema_rules::{CheckResult, SchemaRules};
pub(crate) use subjects::{Attachment, Served, Subjects};
pub(crate) use subscriber_changes::SubscriberChanges;
pub(crate) use target::Target;
