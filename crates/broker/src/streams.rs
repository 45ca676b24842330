//! The streams of the cluster as this broker knows them, and the location of their partitions.

mod activity;
mod add_partitions;
mod audit;
mod change_streams;
mod inflow;
mod internal;
mod local_replicas;
mod local_streams;
mod own_streams;
mod resume_all;
mod resume_flag;
mod subjects;

pub(crate) use activity::publish_activity;
pub use audit::AuditStreamError;
pub(crate) use change_streams::check_minimum;
pub(crate) use inflow::{Inflow, is_half_restored};
pub(crate) use internal::{ACTIVITY, CURSORS, GROUPS_OF_KAFKA, InternalStream, is_reserved};
pub(crate) use local_replicas::{LocalReplicas, assignment, replica_assignment, route};
pub(crate) use local_streams::{Entering, LocalPartition, LocalStream, LocalStreams, Purpose, ReplicaAssignment};
pub(crate) use own_streams::{make_own_stream, own_subject, wait_for_own_stream};
pub(crate) use resume_flag::ResumeAll;
pub(crate) use subjects::{Attachment, Served, Subjects};
