//! How an `Append` call ends at a batch that is not stored. The trailer tells the client what to do with the batches
//! that were not answered.

use liftbridge_broker::PublishError;
use liftbridge_proto::{NOT_STORED, NOT_STORED_REFUSED, NOT_STORED_YET};
use tonic::Status;
use tonic::metadata::MetadataValue;

/// The status of a batch that was not stored, or may not have been.
pub(crate) fn append(error: &PublishError) -> Status {
    let status = super::publish(error);
    match error {
        PublishError::NotLeader
        | PublishError::NoMajority(_)
        | PublishError::Resume(_)
        | PublishError::DiskFull
        | PublishError::FilesExhausted
        | PublishError::Offline { .. }
        | PublishError::TooFewInSync { .. }
        | PublishError::Overloaded { .. }
        | PublishError::AfterRefused
        | PublishError::TooManyProducers
        | PublishError::EpochAhead
        | PublishError::ShuttingDown => not_stored_yet(status),
        PublishError::NoStream
        | PublishError::StreamNotFound { .. }
        | PublishError::PartitionNotFound { .. }
        | PublishError::InvalidSubject
        | PublishError::AckPolicyRequired
        | PublishError::TooLarge { .. }
        | PublishError::TooManyHeaders { .. }
        | PublishError::InvalidTimeToLive(_)
        | PublishError::InvalidMessageId(_)
        | PublishError::StampNeedsAll
        | PublishError::OutOfSequence { .. }
        | PublishError::Fenced
        | PublishError::ProducerOfAnother
        | PublishError::EpochNotGiven
        | PublishError::UnknownProducer
        | PublishError::PartlyStored
        | PublishError::Readonly { .. }
        | PublishError::IncorrectOffset { .. } => refused_for_good(status),
        // The batches may have been stored.
        PublishError::LeadershipMoved
        | PublishError::LeaderLost
        | PublishError::Closed
        | PublishError::WentOffline { .. }
        | PublishError::Stopped
        | PublishError::SequenceForgotten { .. }
        | PublishError::NotCommitted
        | PublishError::OthersReached { .. } => status,
    }
}

/// The status of a call whose next batch was not stored. The client can send it again.
pub(crate) fn not_stored_yet(status: Status) -> Status {
    with_trailer(status, NOT_STORED_YET)
}

/// The status of a call whose next batch can never be stored.
pub(crate) fn refused_for_good(status: Status) -> Status {
    with_trailer(status, NOT_STORED_REFUSED)
}

fn with_trailer(mut status: Status, what: &'static str) -> Status {
    status.metadata_mut().insert(NOT_STORED, MetadataValue::from_static(what));
    status
}
