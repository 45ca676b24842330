//! How the calls that publish tell of a message that was not stored, or may not have been.

use liftbridge_broker::{AckRefusal, Acked, Classified, Duplicate, ErrorClass, ErrorKind, PublishError};
use liftbridge_gate::Refusal;
use liftbridge_proto::api::publish_async_error::Code as AsyncCode;
use liftbridge_proto::api::{PublishAsyncError, ack};
use liftbridge_proto::{IN_DOUBT, LAST_SEQUENCE, MAY_BE_STORED, NOT_STORED, NOT_STORED_REFUSED, NOT_STORED_YET};
use liftbridge_transactions::TransactionError;
use liftbridge_types::Sequence;
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

use super::{NOT_RESUMED, not_committed, of, status, with_code};

/// The status of a message without an ack.
pub(crate) fn publish(error: &PublishError) -> Status {
    let ErrorClass { kind, may_be_stored, .. } = error.class();
    let mut status = match error {
        PublishError::Resume(cause) => not_committed(NOT_RESUMED, cause),
        // No client publishes again on its own after this code, and all clients treat it as a missing ack.
        _ if may_be_stored && kind.passes() => with_code(Code::DeadlineExceeded, error),
        _ => of(error),
    };
    if let Some(last) = last_sequence(error) {
        status.metadata_mut().insert(LAST_SEQUENCE, last.get().into());
    }
    if may_be_stored { with_trailer(status, IN_DOUBT, "true") } else { status }
}

/// The status of a message whose outcome did not come in this time.
pub(crate) fn unacknowledged(after: &str) -> Status {
    let text = format!("the message was not acknowledged within {after}{MAY_BE_STORED}");
    with_trailer(status(Code::DeadlineExceeded, text, "late"), IN_DOUBT, "true")
}

/// The end of an `Append` call. A trailer tells the client what to do with the batches that were not answered.
pub(crate) fn append(error: &PublishError) -> Status {
    match error.class() {
        ErrorClass { may_be_stored: true, .. } => publish(error),
        ErrorClass { kind, .. } if kind.passes() => not_stored_yet(publish(error)),
        _ => refused_for_good(publish(error)),
    }
}

/// The status of a call whose next batch was not stored. The client can send it again.
pub(crate) fn not_stored_yet(status: Status) -> Status {
    with_trailer(status, NOT_STORED, NOT_STORED_YET)
}

/// The status of a call whose next batch can never be stored.
pub(crate) fn refused_for_good(status: Status) -> Status {
    with_trailer(status, NOT_STORED, NOT_STORED_REFUSED)
}

fn with_trailer(mut status: Status, name: &'static str, value: &'static str) -> Status {
    status.metadata_mut().insert(name, MetadataValue::from_static(value));
    status
}

/// The error for a message of `PublishAsync` without an ack.
pub(crate) fn publish_async(error: &PublishError) -> PublishAsyncError {
    let ErrorClass { kind, reason, may_be_stored } = error.class();
    let code = match (error, kind) {
        // For this call, an empty name is the name of a stream that does not exist.
        (PublishError::NoStream, _) => return publish_async(&PublishError::StreamNotFound { stream: String::new() }),
        (PublishError::UnknownProducer, _) => AsyncCode::UnknownProducer,
        (PublishError::Transaction(TransactionError::Over), _) => AsyncCode::TransactionOver,
        (_, ErrorKind::NotFound) => AsyncCode::NotFound,
        (_, ErrorKind::Denied) => AsyncCode::PermissionDenied,
        (_, ErrorKind::Readonly) => AsyncCode::Readonly,
        (_, ErrorKind::WrongOffset) => AsyncCode::IncorrectOffset,
        (_, ErrorKind::OutOfSequence) => AsyncCode::OutOfSequence,
        (_, ErrorKind::Fenced) => AsyncCode::Fenced,
        _ if kind.passes() => AsyncCode::Internal,
        _ => AsyncCode::BadRequest,
    };
    let last_sequence = last_sequence(error).map(Sequence::get);
    PublishAsyncError { last_sequence, in_doubt: may_be_stored, ..async_error(code, error, reason) }
}

/// The error for an invalid message of `PublishAsync`.
pub(crate) fn invalid_async(error: &impl ToString) -> PublishAsyncError {
    async_error(AsyncCode::BadRequest, error, "invalid")
}

/// The error for a message of `PublishAsync` that the gate has refused.
pub(crate) fn denied_async(refusal: &Refusal) -> PublishAsyncError {
    async_error(AsyncCode::PermissionDenied, refusal, refusal.reason())
}

/// The error that goes with the ack of a duplicate. A message id alone causes none: existing clients would take the
/// stored message for a failed one.
#[inline]
pub(crate) fn duplicate(acked: &Acked) -> Option<PublishAsyncError> {
    acked.duplicate.filter(|duplicate| *duplicate != Duplicate::Id).map(|_| {
        let message = format!("duplicate: the message is stored at offset {}", acked.offset);
        async_error(AsyncCode::Duplicate, &message, "duplicate")
    })
}

/// The error of a message that was refused for its stamp. `None` for other refusals.
pub(crate) fn of_stamp(error: &PublishError) -> Option<PublishAsyncError> {
    let is_over = *error == PublishError::Transaction(TransactionError::Over);
    (is_over || matches!(error.class().kind, ErrorKind::OutOfSequence | ErrorKind::Fenced))
        .then(|| publish_async(error))
}

/// The error code in the ack, for calls that report this refusal with an ack. `None` = only a status reports it.
pub(crate) fn nack(error: &PublishError) -> Option<ack::Error> {
    error.in_ack().map(|refusal| match refusal {
        AckRefusal::IncorrectOffset => ack::Error::IncorrectOffset,
        AckRefusal::TooLarge => ack::Error::TooLarge,
    })
}

fn async_error(code: AsyncCode, text: &impl ToString, reason: &str) -> PublishAsyncError {
    PublishAsyncError { code: code.into(), message: text.to_string(), reason: reason.to_owned(), ..Default::default() }
}

fn last_sequence(error: &PublishError) -> Option<Sequence> {
    match error {
        PublishError::OutOfSequence { last } | PublishError::SequenceForgotten { last } => Some(*last),
        _ => None,
    }
}
