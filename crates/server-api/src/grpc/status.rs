//! The status code and text of every error, as clients of the API expect them.
//!
//! Each error type has one exhaustive match, so the compiler finds a new variant that is missing here.

mod access;
mod append;
mod groups;
mod producers;

use liftbridge_broker::{
    AckRefusal, AddPartitionsError, ChangeStreamError, CreateStreamError, DescribeError, ElectLeaderError,
    ExplainError, GoOn, KafkaGroupsError, MetadataUnavailable, MoveReplicasError, PreferLeaderError, PublishError,
    RemoveMemberError, SubscribeError, SubscriptionEnd, TrimError,
};
use liftbridge_gate::Refusal;
use liftbridge_proto::api::{PublishAsyncError, ack, publish_async_error};
use liftbridge_proto::{DETAIL, GO_ON_AT, NOTHING_TO_READ, PAUSED, REASON};
use liftbridge_types::Sequence;
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

use super::convert::InvalidRequest;

pub(crate) use access::{access, refused};
pub(crate) use append::{append, not_stored_yet, refused_for_good};
pub(crate) use groups::{cursor, fetch_assignments, join_group, leave_group, report_coordinator};
pub(crate) use producers::{describe_producers, duplicate, of_stamp, open_producer};

/// The status of an invalid request.
pub(crate) fn invalid(error: &InvalidRequest) -> Status {
    Status::invalid_argument(error.to_string())
}

/// The status of a stream that was not created.
pub(crate) fn create_stream(error: &CreateStreamError) -> Status {
    let code = match error {
        CreateStreamError::Reserved
        | CreateStreamError::NoPartitions
        | CreateStreamError::TooManyPartitions { .. }
        | CreateStreamError::NoReplicas { .. }
        | CreateStreamError::TooManyReplicas { .. } => Code::InvalidArgument,
        CreateStreamError::Exists => Code::AlreadyExists,
        CreateStreamError::DiskFull { .. } => Code::ResourceExhausted,
        CreateStreamError::NoMasterKey(_) | CreateStreamError::Level(_) => Code::FailedPrecondition,
        CreateStreamError::Metadata(reason) => return metadata("Failed to replicate partition", reason),
    };
    Status::new(code, error.to_string())
}

/// The status of a stream that was not deleted.
pub(crate) fn delete_stream(error: &ChangeStreamError) -> Status {
    // A delete always concerns all partitions. For a missing stream, clients expect the text of `StreamNotFound`.
    match error {
        ChangeStreamError::NotFoundForAll => change_stream("", &ChangeStreamError::StreamNotFound),
        error => change_stream("Failed to delete stream", error),
    }
}

/// The status of a stream whose settings were not changed.
pub(crate) fn alter_stream(error: &ChangeStreamError) -> Status {
    change_stream("Failed to alter stream", error)
}

/// The status of partitions that were not added.
pub(crate) fn add_partitions(error: &AddPartitionsError) -> Status {
    let code = match error {
        AddPartitionsError::Reserved | AddPartitionsError::Count(_) => Code::InvalidArgument,
        AddPartitionsError::NotFound => Code::NotFound,
        AddPartitionsError::Level(_) => Code::FailedPrecondition,
        AddPartitionsError::DiskFull { .. } => Code::ResourceExhausted,
        AddPartitionsError::Metadata(reason) => return metadata("Failed to add partitions", reason),
    };
    Status::new(code, error.to_string())
}

/// The status of Kafka groups that were not listed, or not moved.
pub(crate) fn kafka_groups(error: KafkaGroupsError) -> Status {
    let code = match error {
        KafkaGroupsError::NotLeader | KafkaGroupsError::HasMembers | KafkaGroupsError::Taken => {
            Code::FailedPrecondition
        }
        KafkaGroupsError::Loading | KafkaGroupsError::NoCoordinator => Code::Unavailable,
        KafkaGroupsError::OldCoordinator => Code::Unimplemented,
        KafkaGroupsError::Full => Code::ResourceExhausted,
        KafkaGroupsError::NoPartition => Code::NotFound,
        KafkaGroupsError::IllegalId => Code::InvalidArgument,
    };
    Status::new(code, error.to_string())
}

/// The status of partitions that were not paused.
pub(crate) fn pause_stream(error: &ChangeStreamError) -> Status {
    change_stream("Failed to pause stream", error)
}

/// The status of partitions that were not made read-only or writable.
pub(crate) fn set_stream_readonly(error: &ChangeStreamError) -> Status {
    change_stream("Failed to set stream readonly flag", error)
}

fn change_stream(operation: &str, error: &ChangeStreamError) -> Status {
    let code = match error {
        ChangeStreamError::Reserved | ChangeStreamError::Minimum(_) => Code::InvalidArgument,
        ChangeStreamError::NoMasterKey(_) | ChangeStreamError::Level(_) => Code::FailedPrecondition,
        ChangeStreamError::NotFoundForAll
        | ChangeStreamError::StreamNotFound
        | ChangeStreamError::PartitionNotFound => Code::NotFound,
        ChangeStreamError::Metadata(reason) => return metadata(operation, reason),
    };
    Status::new(code, error.to_string())
}

/// The status when the cluster could not commit a metadata change. Clients wait and retry only if they get exactly
/// the code and text of a missing leader. So that status has no prefix, and its details are in a separate header.
fn metadata(operation: &str, reason: &MetadataUnavailable) -> Status {
    match reason {
        MetadataUnavailable::NoLeader { why } => {
            let mut status = Status::internal(reason.to_string());
            if let Some(why) = why {
                status.metadata_mut().insert_bin(DETAIL, MetadataValue::from_bytes(why.to_string().as_bytes()));
            }
            status
        }
        MetadataUnavailable::LogFailed { .. } => Status::internal(format!("{operation}: {reason}")),
        MetadataUnavailable::TooLarge { .. } => Status::resource_exhausted(format!("{operation}: {reason}")),
        MetadataUnavailable::ShuttingDown => Status::unavailable(reason.to_string()),
    }
}

/// The status of a message that was not stored.
pub(crate) fn publish(error: &PublishError) -> Status {
    let code = match error {
        PublishError::NoStream
        | PublishError::InvalidSubject
        | PublishError::AckPolicyRequired
        | PublishError::TooLarge { .. }
        | PublishError::TooManyHeaders { .. }
        | PublishError::InvalidMessageId(_)
        | PublishError::StampNeedsAll
        | PublishError::EpochNotGiven
        | PublishError::InvalidTimeToLive(_) => Code::InvalidArgument,
        PublishError::ProducerOfAnother => Code::PermissionDenied,
        PublishError::OutOfSequence { .. }
        | PublishError::SequenceForgotten { .. }
        | PublishError::Fenced
        | PublishError::UnknownProducer => Code::Aborted,
        PublishError::PartlyStored => Code::AlreadyExists,
        PublishError::StreamNotFound { .. } | PublishError::PartitionNotFound { .. } => Code::NotFound,
        PublishError::Readonly { .. } | PublishError::NotLeader | PublishError::NoMajority(_) => {
            Code::FailedPrecondition
        }
        PublishError::Resume(reason) => return metadata("Failed to resume stream", reason),
        PublishError::IncorrectOffset { .. } => Code::Unknown,
        // The message was not stored. Clients publish again on their own after this code. After `RESOURCE_EXHAUSTED`
        // some would take the message for too large, and leave it out.
        PublishError::DiskFull
        | PublishError::FilesExhausted
        | PublishError::Overloaded { .. }
        | PublishError::Offline { .. }
        | PublishError::TooFewInSync { .. }
        | PublishError::AfterRefused
        | PublishError::TooManyProducers
        | PublishError::EpochAhead
        | PublishError::ShuttingDown => Code::Unavailable,
        // The message may have been stored. No client publishes again on its own after this code, and all clients
        // treat it as a missing ack.
        PublishError::LeadershipMoved
        | PublishError::LeaderLost
        | PublishError::Closed
        | PublishError::WentOffline { .. }
        | PublishError::Stopped
        | PublishError::NotCommitted
        | PublishError::OthersReached { .. } => Code::DeadlineExceeded,
    };
    producers::with_reason(Status::new(code, error.to_string()), error)
}

/// The error for a message of `PublishAsync` that was not stored.
pub(crate) fn publish_async(error: &PublishError) -> PublishAsyncError {
    use publish_async_error::Code;
    let code = match error {
        PublishError::NoStream => {
            // For this call, an empty name is the name of a stream that does not exist.
            return publish_async(&PublishError::StreamNotFound { stream: String::new() });
        }
        PublishError::StreamNotFound { .. } | PublishError::PartitionNotFound { .. } => Code::NotFound,
        PublishError::InvalidSubject
        | PublishError::AckPolicyRequired
        | PublishError::TooLarge { .. }
        | PublishError::TooManyHeaders { .. }
        | PublishError::InvalidMessageId(_)
        | PublishError::StampNeedsAll
        | PublishError::PartlyStored
        | PublishError::EpochNotGiven
        | PublishError::InvalidTimeToLive(_) => Code::BadRequest,
        PublishError::ProducerOfAnother => Code::PermissionDenied,
        PublishError::OutOfSequence { .. } | PublishError::SequenceForgotten { .. } => Code::OutOfSequence,
        PublishError::Fenced => Code::Fenced,
        PublishError::UnknownProducer => Code::UnknownProducer,
        PublishError::Readonly { .. } => Code::Readonly,
        PublishError::IncorrectOffset { .. } => Code::IncorrectOffset,
        PublishError::Resume(_)
        | PublishError::DiskFull
        | PublishError::FilesExhausted
        | PublishError::Offline { .. }
        | PublishError::TooFewInSync { .. }
        | PublishError::Overloaded { .. }
        | PublishError::NotLeader
        | PublishError::AfterRefused
        | PublishError::NoMajority(_)
        | PublishError::LeadershipMoved
        | PublishError::LeaderLost
        | PublishError::Closed
        | PublishError::WentOffline { .. }
        | PublishError::Stopped
        | PublishError::ShuttingDown
        | PublishError::TooManyProducers
        | PublishError::EpochAhead
        | PublishError::NotCommitted
        | PublishError::OthersReached { .. } => Code::Internal,
    };
    PublishAsyncError { last_sequence: producers::last_sequence(error).map(Sequence::get), ..async_error(code, error) }
}

/// The error for an invalid message of `PublishAsync`.
pub(crate) fn invalid_async(error: &InvalidRequest) -> PublishAsyncError {
    async_error(publish_async_error::Code::BadRequest, error)
}

/// The error for a message of `PublishAsync` that the access policy forbids.
pub(crate) fn denied_async(error: &Refusal) -> PublishAsyncError {
    async_error(publish_async_error::Code::PermissionDenied, error)
}

fn async_error(code: publish_async_error::Code, error: &impl ToString) -> PublishAsyncError {
    PublishAsyncError { code: code.into(), message: error.to_string(), last_sequence: None }
}

/// The error code in the ack, for calls that report this refusal with an ack. `None` = only a status reports it.
pub(crate) fn nack(error: &PublishError) -> Option<ack::Error> {
    error.in_ack().map(|refusal| match refusal {
        AckRefusal::IncorrectOffset => ack::Error::IncorrectOffset,
        AckRefusal::TooLarge => ack::Error::TooLarge,
    })
}

/// The status of a subscription that did not start.
pub(crate) fn subscribe(error: &SubscribeError) -> Status {
    let code = match error {
        SubscribeError::NotFound => Code::NotFound,
        SubscribeError::NotLeader | SubscribeError::Paused | SubscribeError::NotAssigned => Code::FailedPrecondition,
        SubscribeError::Resume(MetadataUnavailable::ShuttingDown)
        | SubscribeError::PositionNotKept
        | SubscribeError::Archive { .. }
        | SubscribeError::TooManySubscriptions { .. }
        | SubscribeError::ShuttingDown => Code::Unavailable,
        SubscribeError::Resume(
            MetadataUnavailable::NoLeader { .. }
            | MetadataUnavailable::LogFailed { .. }
            | MetadataUnavailable::TooLarge { .. },
        )
        | SubscribeError::TimestampLookup { .. }
        | SubscribeError::BeforeBeginning
        | SubscribeError::NoTimes
        | SubscribeError::Reader { .. } => Code::Internal,
        // The Go client takes this code to mean that it has read every message. So no other error here may use it.
        SubscribeError::Empty => Code::ResourceExhausted,
        SubscribeError::StopBeforeStart { .. }
        | SubscribeError::StopAfterStart { .. }
        | SubscribeError::StopNegative { .. }
        | SubscribeError::GroupOnReplica => Code::InvalidArgument,
    };
    let reason = match error {
        SubscribeError::Paused => Some(PAUSED),
        SubscribeError::Empty
        | SubscribeError::NoTimes
        | SubscribeError::BeforeBeginning
        | SubscribeError::StopBeforeStart { .. }
        | SubscribeError::StopAfterStart { .. } => Some(NOTHING_TO_READ),
        _ => None,
    };
    let mut status = Status::new(code, error.to_string());
    if let Some(reason) = reason {
        status.metadata_mut().insert(REASON, MetadataValue::from_static(reason));
    }
    status
}

/// The status with which a running subscription ends.
pub(crate) fn subscription_end(end: &SubscriptionEnd) -> Status {
    let code = match end {
        SubscriptionEnd::StopReached | SubscriptionEnd::ReadonlyEnd => Code::ResourceExhausted,
        SubscriptionEnd::Deleted => Code::NotFound,
        SubscriptionEnd::Paused => Code::FailedPrecondition,
        SubscriptionEnd::DataLoss { .. } => Code::DataLoss,
        SubscriptionEnd::Storage { .. } => Code::Internal,
        SubscriptionEnd::Archive { .. } => Code::Unavailable,
        SubscriptionEnd::Superseded => Code::Ok,
        // This is the only status that the Go client does not report to its user as an error. The client learns from
        // its coordinator what to read.
        SubscriptionEnd::NotAssigned => Code::Cancelled,
        // Clients continue at the new leader on their own.
        SubscriptionEnd::LeadershipMoved | SubscriptionEnd::PausedItself | SubscriptionEnd::ShuttingDown => {
            Code::Unavailable
        }
    };
    let mut status = Status::new(code, end.to_string());
    if let SubscriptionEnd::DataLoss { go_on: GoOn::Upward(offset) | GoOn::Downward(offset), .. } = end {
        status.metadata_mut().insert(GO_ON_AT, offset.get().into());
    }
    status
}

/// The status of a partition that was not described.
pub(crate) fn describe(error: &DescribeError) -> Status {
    let code = match error {
        DescribeError::NotFound => Code::NotFound,
        DescribeError::NotLeader => Code::FailedPrecondition,
    };
    Status::new(code, error.to_string())
}

/// The status of a member that was not removed.
pub(crate) fn remove_member(error: &RemoveMemberError) -> Status {
    let code = match error {
        RemoveMemberError::NotFound { .. } => Code::NotFound,
        RemoveMemberError::Refused(_) => Code::FailedPrecondition,
        RemoveMemberError::Metadata(reason) => return metadata("Failed to remove member", reason),
    };
    Status::new(code, error.to_string())
}

/// The status of a partition that was not explained.
pub(crate) fn explain_partition(error: &ExplainError) -> Status {
    let code = match error {
        ExplainError::NotFound => Code::NotFound,
        ExplainError::NotLeader { .. } => Code::FailedPrecondition,
    };
    Status::new(code, error.to_string())
}

/// The status of a partition whose oldest messages were not removed.
pub(crate) fn trim_partition(error: &TrimError) -> Status {
    let code = match error {
        TrimError::Reserved | TrimError::NotCommitted { .. } => Code::InvalidArgument,
        TrimError::NotFound => Code::NotFound,
        TrimError::NotLeader { .. } => Code::FailedPrecondition,
        TrimError::NoLeader => Code::Unavailable,
        TrimError::Lookup(reason) => subscribe(reason).code(),
        TrimError::Metadata(reason) => return metadata("Failed to truncate partition", reason),
    };
    Status::new(code, error.to_string())
}

/// The status of a server that was not made the preferred leader.
pub(crate) fn prefer_leader(error: &PreferLeaderError) -> Status {
    let code = match error {
        PreferLeaderError::NotFound => Code::NotFound,
        PreferLeaderError::NoReplica { .. } => Code::FailedPrecondition,
        PreferLeaderError::Metadata(reason) => return metadata("Failed to choose a leader", reason),
    };
    Status::new(code, error.to_string())
}

/// The status of replicas that were not moved.
pub(crate) fn move_replicas(error: &MoveReplicasError) -> Status {
    let code = match error {
        MoveReplicasError::NotFound | MoveReplicasError::NoStream { .. } | MoveReplicasError::NoServer { .. } => {
            Code::NotFound
        }
        MoveReplicasError::NamedTwice { .. } | MoveReplicasError::Minimum(_) => Code::InvalidArgument,
        MoveReplicasError::Refused(_) => Code::FailedPrecondition,
        MoveReplicasError::Metadata(reason) => return metadata("Failed to move replicas", reason),
    };
    Status::new(code, error.to_string())
}

/// The status of a partition that got no new leader.
pub(crate) fn elect_leader(error: &ElectLeaderError) -> Status {
    let code = match error {
        ElectLeaderError::NotFound => Code::NotFound,
        ElectLeaderError::HasLeader
        | ElectLeaderError::NoReplica { .. }
        | ElectLeaderError::NotHeardOf { .. }
        | ElectLeaderError::NoLiveReplica { .. } => Code::FailedPrecondition,
        ElectLeaderError::Metadata(reason) => return metadata("Failed to elect a leader", reason),
    };
    Status::new(code, error.to_string())
}

#[cfg(test)]
mod recorded;
#[cfg(test)]
mod tests;
