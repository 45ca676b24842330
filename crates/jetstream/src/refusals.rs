//! JetStream's errors for what the gate refuses.

use liftbridge_gate::{QueueRefusal, Refusal, RefusalKind};
use liftbridge_nats::ApiError;

pub(crate) fn refused(refusal: Refusal) -> ApiError {
    match refusal.kind() {
        RefusalKind::Unauthenticated | RefusalKind::Denied => ApiError::denied(refusal),
        RefusalKind::Unavailable => ApiError::full(refusal),
    }
}

/// The error for a request about a queue that has failed.
pub(crate) fn queue_refused(refusal: QueueRefusal) -> ApiError {
    match refusal {
        QueueRefusal::Gate(refusal) => refused(refusal),
        QueueRefusal::Queue(error) => ApiError::of(&error),
    }
}
