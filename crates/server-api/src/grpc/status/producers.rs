//! The statuses and error codes for idempotent producers and message ids.

use liftbridge_broker::{Acked, DescribeProducersError, Duplicate, OpenProducerError, PublishError};
use liftbridge_proto::api::{PublishAsyncError, publish_async_error};
use liftbridge_proto::{FENCED, LAST_SEQUENCE, OUT_OF_SEQUENCE, PARTLY_STORED, REASON, UNKNOWN_PRODUCER};
use liftbridge_types::Sequence;
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

/// The status of a producer that got no id.
pub(crate) fn open_producer(error: &OpenProducerError) -> Status {
    let code = match error {
        OpenProducerError::Level(level) if level.old_servers.is_empty() => Code::Unavailable,
        OpenProducerError::Level(_) => Code::Unimplemented,
        OpenProducerError::OfAnother(_) => Code::PermissionDenied,
        OpenProducerError::TooManyNames(_) => Code::ResourceExhausted,
        OpenProducerError::Overtaken => Code::Aborted,
        OpenProducerError::Metadata(reason) => return super::metadata("Failed to open producer", reason),
    };
    Status::new(code, error.to_string())
}

/// The status of a partition whose producers were not described.
pub(crate) fn describe_producers(error: &DescribeProducersError) -> Status {
    let code = match error {
        DescribeProducersError::NotFound => Code::NotFound,
        DescribeProducersError::NotLeader | DescribeProducersError::Paused => Code::FailedPrecondition,
    };
    Status::new(code, error.to_string())
}

/// The error that goes with the ack of a duplicate. A message id alone causes none: existing clients would take the
/// stored message for a failed one.
#[inline]
pub(crate) fn duplicate(acked: &Acked) -> Option<PublishAsyncError> {
    acked.duplicate.filter(|duplicate| *duplicate != Duplicate::Id).map(|_| {
        let message = format!("duplicate: the message is stored at offset {}", acked.offset);
        super::async_error(publish_async_error::Code::Duplicate, &message)
    })
}

/// The error of a message that was refused for its stamp. `None` for other refusals.
pub(crate) fn of_stamp(error: &PublishError) -> Option<PublishAsyncError> {
    let is_of_stamp = reason(error).is_some_and(|reason| reason != PARTLY_STORED);
    is_of_stamp.then(|| super::publish_async(error))
}

/// Adds the trailers by which a client tells the refusals of stamps and ids apart.
pub(super) fn with_reason(mut status: Status, error: &PublishError) -> Status {
    if let Some(reason) = reason(error) {
        status.metadata_mut().insert(REASON, MetadataValue::from_static(reason));
    }
    if let Some(last) = last_sequence(error) {
        status.metadata_mut().insert(LAST_SEQUENCE, last.get().into());
    }
    status
}

pub(super) fn last_sequence(error: &PublishError) -> Option<Sequence> {
    match error {
        PublishError::OutOfSequence { last } | PublishError::SequenceForgotten { last } => Some(*last),
        _ => None,
    }
}

fn reason(error: &PublishError) -> Option<&'static str> {
    match error {
        PublishError::OutOfSequence { .. } | PublishError::SequenceForgotten { .. } => Some(OUT_OF_SEQUENCE),
        PublishError::Fenced => Some(FENCED),
        PublishError::UnknownProducer => Some(UNKNOWN_PRODUCER),
        PublishError::PartlyStored => Some(PARTLY_STORED),
        _ => None,
    }
}
