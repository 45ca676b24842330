//! The statuses of errors of cursors and consumer groups.

use liftbridge_broker::{CursorError, FetchAssignmentsError, JoinGroupError, LeaveGroupError, ReportCoordinatorError};
use liftbridge_proto::{NOT_IN_GROUP, REASON};
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

use super::{metadata, publish};

/// The status of a cursor that was not set or not fetched.
pub(crate) fn cursor(error: &CursorError) -> Status {
    let code = match error {
        CursorError::NotLeader { .. } | CursorError::GroupHasMembers { .. } => Code::FailedPrecondition,
        // After another code, clients would try again for a while.
        CursorError::GroupStays { .. } | CursorError::FromBeforeMove { .. } => Code::AlreadyExists,
        CursorError::NotInGroup { .. } => return not_in_group(error.to_string()),
        CursorError::NoStream | CursorError::Unreadable { .. } => Code::Internal,
        CursorError::DataLoss { .. } => Code::DataLoss,
        CursorError::NoPartition { .. } => Code::NotFound,
        CursorError::Full { .. } => Code::ResourceExhausted,
        CursorError::BeyondEnd { .. } | CursorError::NotGiven { .. } => Code::OutOfRange,
        CursorError::Late { .. }
        | CursorError::NoAnswer { .. }
        | CursorError::Behind { .. }
        | CursorError::ShuttingDown => Code::Unavailable,
        CursorError::Resume(reason) => return metadata("Failed to resume stream", reason),
        // Setting a cursor again does no harm, so clients may retry.
        CursorError::Publish(error) => match publish(error).code() {
            again @ (Code::Unavailable | Code::FailedPrecondition) => again,
            Code::DeadlineExceeded => Code::Unavailable,
            _ => Code::Internal,
        },
    };
    Status::new(code, error.to_string())
}

/// The status of a consumer that is not in its group. A header distinguishes it from other refusals, because this
/// consumer can join again.
fn not_in_group(text: String) -> Status {
    let mut status = Status::failed_precondition(text);
    status.metadata_mut().insert(REASON, MetadataValue::from_static(NOT_IN_GROUP));
    status
}

/// The status of a consumer that did not join.
pub(crate) fn join_group(error: &JoinGroupError) -> Status {
    let code = match error {
        JoinGroupError::AlreadyInGroup | JoinGroupError::StreamNotFound | JoinGroupError::Refused(_) => {
            Code::FailedPrecondition
        }
        JoinGroupError::Full => Code::ResourceExhausted,
        JoinGroupError::GroupNotFound => Code::NotFound,
        JoinGroupError::Metadata(reason) => return metadata("Failed to join consumer group", reason),
    };
    Status::new(code, error.to_string())
}

/// The status of a consumer that did not leave.
pub(crate) fn leave_group(error: &LeaveGroupError) -> Status {
    let code = match error {
        LeaveGroupError::GroupNotFound => Code::NotFound,
        LeaveGroupError::NotInGroup => return not_in_group(error.to_string()),
        LeaveGroupError::Refused(_) => Code::FailedPrecondition,
        LeaveGroupError::Metadata(reason) => return metadata("Failed to leave consumer group", reason),
    };
    Status::new(code, error.to_string())
}

/// The status of a member that did not get its assignment.
pub(crate) fn fetch_assignments(error: &FetchAssignmentsError) -> Status {
    let code = match error {
        FetchAssignmentsError::GroupNotFound => Code::NotFound,
        FetchAssignmentsError::NotCoordinator | FetchAssignmentsError::OtherEpoch => Code::FailedPrecondition,
        FetchAssignmentsError::NotInGroup => return not_in_group(error.to_string()),
        FetchAssignmentsError::ShuttingDown => Code::Unavailable,
    };
    Status::new(code, error.to_string())
}

/// The status of a report about a coordinator that was not accepted.
pub(crate) fn report_coordinator(error: &ReportCoordinatorError) -> Status {
    let code = match error {
        ReportCoordinatorError::GroupNotFound { .. }
        | ReportCoordinatorError::OtherCoordinator { .. }
        | ReportCoordinatorError::NotInGroup { .. }
        | ReportCoordinatorError::NoCoordinator
        | ReportCoordinatorError::Refused(_) => Code::FailedPrecondition,
        ReportCoordinatorError::Metadata(reason) => return metadata("Failed to replicate coordinator change", reason),
    };
    Status::new(code, error.to_string())
}
