//! The status of what the gate refuses. None is `RESOURCE_EXHAUSTED`: existing clients take that for the end of a
//! read-only stream, or for a message that is too large.

use liftbridge_gate::{AccessError, Refusal, RefusalKind};
use tonic::{Code, Status};

/// Tells a client's retry logic how many milliseconds to wait.
const RETRY_PUSHBACK: &str = "grpc-retry-pushback-ms";

/// The status of a request that the gate has refused.
pub(crate) fn refused(refusal: Refusal) -> Status {
    let code = match refusal.kind() {
        RefusalKind::Unauthenticated => Code::Unauthenticated,
        RefusalKind::Denied => Code::PermissionDenied,
        RefusalKind::Unavailable => Code::Unavailable,
    };
    let mut status = super::status(code, refusal.to_string(), refusal.reason());
    if let Refusal::Throttled { wait, .. } = refusal {
        status.metadata_mut().insert(RETRY_PUSHBACK, u64::try_from(wait.as_millis()).unwrap_or(u64::MAX).into());
    }
    status
}

/// The status of rules, users or quotas that were not changed.
pub(crate) fn access(error: AccessError) -> Status {
    match error {
        AccessError::Refused(refusal) => refused(refusal),
        AccessError::NotAgreed(error) => super::of_change("Failed to change access", &error),
        AccessError::NoAdministrator => super::status(Code::FailedPrecondition, error.to_string(), "no-administrator"),
    }
}
