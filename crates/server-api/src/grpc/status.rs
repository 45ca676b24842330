//! The status of every error. Its code follows from the error's kind, and the trailer `liftbridge-reason` has its
//! reason. Each exception here is one that existing clients rely on. `tests/refusals` records all answers.

mod access;
mod publishing;

use liftbridge_broker::{
    AddPartitionsError, ChangeStreamError, Classified, CreateStreamError, CursorError, ElectLeaderError, ErrorKind,
    GoOn, JoinGroupError, LeaveGroupError, MetadataUnavailable, MoveReplicasError, OpenProducerError,
    PreferLeaderError, PublishError, RemoveMemberError, ReportCoordinatorError, SubscribeError, SubscriptionEnd,
    TrimError,
};
use liftbridge_proto::{DETAIL, GO_ON_AT, REASON};
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

pub(crate) use access::{access, refused};
pub(crate) use publishing::{
    append, denied_async, duplicate, invalid_async, nack, not_stored_yet, of_stamp, publish, publish_async,
    refused_for_good, unacknowledged,
};

fn code_of(kind: ErrorKind) -> Code {
    match kind {
        ErrorKind::Invalid | ErrorKind::BadName | ErrorKind::BadMessage | ErrorKind::TooLarge => Code::InvalidArgument,
        ErrorKind::NotFound => Code::NotFound,
        ErrorKind::Exists => Code::AlreadyExists,
        ErrorKind::Denied => Code::PermissionDenied,
        ErrorKind::Readonly | ErrorKind::WrongState | ErrorKind::NotLeader => Code::FailedPrecondition,
        ErrorKind::WrongOffset => Code::Unknown,
        ErrorKind::OutOfRange => Code::OutOfRange,
        ErrorKind::OutOfSequence | ErrorKind::Fenced => Code::Aborted,
        // In a subscription, the Go client takes this code to mean that it has read every message.
        ErrorKind::Full | ErrorKind::End => Code::ResourceExhausted,
        ErrorKind::Damaged => Code::DataLoss,
        ErrorKind::Unsupported => Code::Unimplemented,
        ErrorKind::Internal => Code::Internal,
        // Clients try again on their own after this code. After `RESOURCE_EXHAUSTED` some would take a message for
        // too large, and leave it out.
        ErrorKind::Busy | ErrorKind::Storage | ErrorKind::Unavailable => Code::Unavailable,
    }
}

fn status(code: Code, text: String, reason: &'static str) -> Status {
    because(reason, Status::new(code, text))
}

/// Gives a reason to a status that no error of the broker stands behind.
pub(crate) fn because(reason: &'static str, mut status: Status) -> Status {
    status.metadata_mut().insert(REASON, MetadataValue::from_static(reason));
    status
}

/// The status of an error.
pub(crate) fn of(error: &impl Classified) -> Status {
    with_code(code_of(error.class().kind), error)
}

fn with_code(code: Code, error: &impl Classified) -> Status {
    status(code, error.to_string(), error.class().reason)
}

/// The status of a request for something that does not exist.
pub(crate) fn not_found(text: &str, reason: &'static str) -> Status {
    status(Code::NotFound, text.to_owned(), reason)
}

/// The status of an invalid request.
pub(crate) fn invalid(error: &impl ToString) -> Status {
    status(Code::InvalidArgument, error.to_string(), "invalid")
}

/// The status of a change that was not made. `failed` names the operation, if the cluster could not commit it.
fn of_change(failed: &str, error: &impl Classified) -> Status {
    error.metadata().map_or_else(|| of(error), |cause| not_committed(failed, cause))
}

/// Clients wait and retry only if they get exactly the code and text of a missing leader. So that status has no
/// prefix, and its details are in a separate trailer.
fn not_committed(failed: &str, cause: &MetadataUnavailable) -> Status {
    match cause {
        MetadataUnavailable::NoLeader { why } => {
            let mut status = with_code(Code::Internal, cause);
            if let Some(why) = why {
                status.metadata_mut().insert_bin(DETAIL, MetadataValue::from_bytes(why.to_string().as_bytes()));
            }
            status
        }
        MetadataUnavailable::ShuttingDown => of(cause),
        _ => status(code_of(cause.class().kind), format!("{failed}: {cause}"), cause.class().reason),
    }
}

macro_rules! changes {
    ($($call:ident($error:ty): $failed:literal;)*) => {$(
        pub(crate) fn $call(error: &$error) -> Status {
            of_change($failed, error)
        }
    )*};
}

changes! {
    create_stream(CreateStreamError): "Failed to replicate partition";
    alter_stream(ChangeStreamError): "Failed to alter stream";
    pause_stream(ChangeStreamError): "Failed to pause stream";
    set_stream_readonly(ChangeStreamError): "Failed to set stream readonly flag";
    add_partitions(AddPartitionsError): "Failed to add partitions";
    remove_member(RemoveMemberError): "Failed to remove member";
    prefer_leader(PreferLeaderError): "Failed to choose a leader";
    move_replicas(MoveReplicasError): "Failed to move replicas";
    elect_leader(ElectLeaderError): "Failed to elect a leader";
    open_producer(OpenProducerError): "Failed to open producer";
    join_group(JoinGroupError): "Failed to join consumer group";
    leave_group(LeaveGroupError): "Failed to leave consumer group";
    report_coordinator(ReportCoordinatorError): "Failed to replicate coordinator change";
}

const NOT_RESUMED: &str = "Failed to resume stream";

/// The status of a stream that was not deleted.
pub(crate) fn delete_stream(error: &ChangeStreamError) -> Status {
    match error {
        ChangeStreamError::NotFoundForAll => of(&ChangeStreamError::StreamNotFound),
        error => of_change("Failed to delete stream", error),
    }
}

/// The status of a partition whose oldest messages were not removed.
pub(crate) fn trim_partition(error: &TrimError) -> Status {
    match error {
        TrimError::Lookup(cause) => with_code(subscribe(cause).code(), error),
        _ => of_change("Failed to truncate partition", error),
    }
}

/// The status of a cursor that was not set or not fetched.
pub(crate) fn cursor(error: &CursorError) -> Status {
    match error {
        CursorError::Publish(PublishError::Resume(cause)) => not_committed(NOT_RESUMED, cause),
        _ => of_change(NOT_RESUMED, error),
    }
}

/// The status of a subscription that did not start.
pub(crate) fn subscribe(error: &SubscribeError) -> Status {
    match error {
        SubscribeError::Resume(MetadataUnavailable::ShuttingDown) => of(error),
        SubscribeError::Resume(_) | SubscribeError::BeforeBeginning | SubscribeError::NoTimes => {
            with_code(Code::Internal, error)
        }
        _ => of(error),
    }
}

/// The status with which a running subscription ends.
pub(crate) fn subscription_end(end: &SubscriptionEnd) -> Status {
    let mut status = match end {
        SubscriptionEnd::Superseded => with_code(Code::Ok, end),
        // This is the only status that the Go client does not report to its user as an error. The client learns from
        // its coordinator what to read.
        SubscriptionEnd::NotAssigned => with_code(Code::Cancelled, end),
        _ => of(end),
    };
    if let SubscriptionEnd::DataLoss { go_on: GoOn::Upward(offset) | GoOn::Downward(offset), .. } = end {
        status.metadata_mut().insert(GO_ON_AT, offset.get().into());
    }
    status
}

#[cfg(test)]
mod recorded;
