//! The error code for each error of the broker and the gate. The matches have no catch-all, so the compiler finds a
//! new error.
//!
//! A state that passes by itself never gets `UNKNOWN_SERVER_ERROR`, because most clients then give up.

use std::fmt::{self, Display};

use liftbridge_auth::Kind;
use liftbridge_broker::{
    AddPartitionsError, ChangeStreamError, CreateStreamError, ElectLeaderError, MetadataUnavailable, MoveReplicasError,
    NotLed, PreferLeaderError, PublishError, ReadFailure, SubscribeError, TrimError,
};
use liftbridge_commitlog::RecordFault;
use liftbridge_commitlog::kafka::KafkaBatchError;
use liftbridge_gate::{Refusal, RefusalKind};
use liftbridge_kafka_codec::ErrorCode as Code;

/// A code with a text for people. Not every response has a field for the text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub(crate) code: Code,
    pub(crate) text: Option<String>,
    /// The records for which a batch was refused.
    pub(crate) records: Vec<KafkaBatchError>,
}

impl Failure {
    pub(crate) fn new(code: Code, text: impl Display) -> Self {
        Self { code, text: Some(text.to_string()), records: Vec::new() }
    }

    /// The gate has refused a request for a resource of this kind.
    pub(crate) fn refused(kind: Kind, refusal: &Refusal) -> Self {
        let code = match (refusal.kind(), kind) {
            (RefusalKind::Unavailable, _) if matches!(refusal, Refusal::Throttled { .. }) => {
                Code::THROTTLING_QUOTA_EXCEEDED
            }
            (RefusalKind::Unavailable, _) => Code::REQUEST_TIMED_OUT,
            (_, Kind::Stream | Kind::Subject) => Code::TOPIC_AUTHORIZATION_FAILED,
            (_, Kind::Group) => Code::GROUP_AUTHORIZATION_FAILED,
            (_, Kind::Cluster) => Code::CLUSTER_AUTHORIZATION_FAILED,
        };
        Self::new(code, refusal)
    }

    /// The outcome of a change of a stream, as [`liftbridge_gate::Caller::change`] returns it.
    pub(crate) fn of_change<T, E: Into<Self>>(changed: Result<Result<T, E>, Refusal>) -> Result<T, Self> {
        changed.map_err(|refusal| Self::refused(Kind::Stream, &refusal))?.map_err(Into::into)
    }

    /// The two fields of a response.
    pub(crate) fn fields<T>(outcome: &Result<T, Self>) -> (Code, Option<String>) {
        outcome.as_ref().map_or_else(|failure| (failure.code, failure.text.clone()), |_| (Code::NONE, None))
    }
}

impl Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.text.as_ref().map_or(&self.code as &dyn Display, |text| text).fmt(f)
    }
}

impl From<Code> for Failure {
    fn from(code: Code) -> Self {
        Self { code, text: None, records: Vec::new() }
    }
}

impl From<Failure> for Code {
    fn from(failure: Failure) -> Self {
        failure.code
    }
}

macro_rules! failures {
    ($($error:ident: |$it:ident| $code:expr;)*) => {$(
        impl From<$error> for Failure {
            fn from(error: $error) -> Self {
                let $it = &error;
                Self::new($code, &error)
            }
        }
    )*};
}

failures! {
    PublishError: |error| of_publish(error);
    CreateStreamError: |error| match error {
        CreateStreamError::Reserved => Code::INVALID_TOPIC_EXCEPTION,
        CreateStreamError::NoPartitions | CreateStreamError::TooManyPartitions { .. } => Code::INVALID_PARTITIONS,
        CreateStreamError::NoReplicas { .. } | CreateStreamError::TooManyReplicas { .. } => Code::INVALID_REPLICATION_FACTOR,
        CreateStreamError::Exists => Code::TOPIC_ALREADY_EXISTS,
        CreateStreamError::NoMasterKey(_) | CreateStreamError::Level(_) => Code::INVALID_CONFIG,
        CreateStreamError::DiskFull { .. } => Code::POLICY_VIOLATION,
        CreateStreamError::Metadata(reason) => of_metadata(reason),
    };
    ChangeStreamError: |error| match error {
        ChangeStreamError::Reserved => Code::INVALID_TOPIC_EXCEPTION,
        ChangeStreamError::NoMasterKey(_) | ChangeStreamError::Level(_) | ChangeStreamError::Minimum(_) => Code::INVALID_CONFIG,
        ChangeStreamError::NotFoundForAll | ChangeStreamError::StreamNotFound | ChangeStreamError::PartitionNotFound => {
            Code::UNKNOWN_TOPIC_OR_PARTITION
        }
        ChangeStreamError::Metadata(reason) => of_metadata(reason),
    };
    AddPartitionsError: |error| match error {
        AddPartitionsError::Reserved => Code::INVALID_TOPIC_EXCEPTION,
        AddPartitionsError::NotFound => Code::UNKNOWN_TOPIC_OR_PARTITION,
        AddPartitionsError::Count(_) => Code::INVALID_PARTITIONS,
        AddPartitionsError::Level(_) | AddPartitionsError::DiskFull { .. } => Code::POLICY_VIOLATION,
        AddPartitionsError::Metadata(reason) => of_metadata(reason),
    };
    TrimError: |error| match error {
        TrimError::Reserved => Code::INVALID_TOPIC_EXCEPTION,
        TrimError::NotFound => Code::UNKNOWN_TOPIC_OR_PARTITION,
        TrimError::NoLeader | TrimError::NotLeader { .. } | TrimError::Lookup(_) => Code::NOT_LEADER_OR_FOLLOWER,
        TrimError::NotCommitted { .. } => Code::OFFSET_OUT_OF_RANGE,
        TrimError::Metadata(reason) => of_metadata(reason),
    };
    MoveReplicasError: |error| match error {
        MoveReplicasError::NotFound | MoveReplicasError::NoStream { .. } => Code::UNKNOWN_TOPIC_OR_PARTITION,
        MoveReplicasError::NoServer { .. }
        | MoveReplicasError::NamedTwice { .. }
        | MoveReplicasError::Minimum(_)
        | MoveReplicasError::Refused(_) => Code::INVALID_REPLICA_ASSIGNMENT,
        MoveReplicasError::Metadata(reason) => of_metadata(reason),
    };
    PreferLeaderError: |error| match error {
        PreferLeaderError::NotFound => Code::UNKNOWN_TOPIC_OR_PARTITION,
        PreferLeaderError::NoReplica { .. } => Code::PREFERRED_LEADER_NOT_AVAILABLE,
        PreferLeaderError::Metadata(reason) => of_metadata(reason),
    };
    ElectLeaderError: |error| match error {
        ElectLeaderError::NotFound => Code::UNKNOWN_TOPIC_OR_PARTITION,
        ElectLeaderError::HasLeader => Code::ELECTION_NOT_NEEDED,
        ElectLeaderError::NoReplica { .. } | ElectLeaderError::NotHeardOf { .. } | ElectLeaderError::NoLiveReplica { .. } => {
            Code::ELIGIBLE_LEADERS_NOT_AVAILABLE
        }
        ElectLeaderError::Metadata(reason) => of_metadata(reason),
    };
    // Java's consumer fails on most other codes.
    ReadFailure: |error| match error {
        ReadFailure::Closed(SubscribeError::Reader { .. }) | ReadFailure::Storage(_) => Code::KAFKA_STORAGE_ERROR,
        ReadFailure::Closed(_) | ReadFailure::Healing => Code::NOT_LEADER_OR_FOLLOWER,
        ReadFailure::Damaged(_) => Code::CORRUPT_MESSAGE,
    };
}

impl From<NotLed> for Failure {
    fn from(error: NotLed) -> Self {
        match error {
            NotLed::NotFound => Code::UNKNOWN_TOPIC_OR_PARTITION.into(),
            NotLed::NotLeader => Code::NOT_LEADER_OR_FOLLOWER.into(),
        }
    }
}

impl From<KafkaBatchError> for Failure {
    fn from(error: KafkaBatchError) -> Self {
        let code = match error {
            // These may have happened on the way, so clients send the batch again.
            KafkaBatchError::Truncated | KafkaBatchError::Checksum { .. } => Code::CORRUPT_MESSAGE,
            KafkaBatchError::TooLarge { .. } | KafkaBatchError::Record { fault: RecordFault::Headers { .. }, .. } => {
                Code::MESSAGE_TOO_LARGE
            }
            KafkaBatchError::Time { .. } => Code::INVALID_TIMESTAMP,
            KafkaBatchError::Magic { .. }
            | KafkaBatchError::Field { .. }
            | KafkaBatchError::Transaction
            | KafkaBatchError::Compressed { .. }
            | KafkaBatchError::Record { .. }
            | KafkaBatchError::NoKey { .. } => Code::INVALID_RECORD,
        };
        Self::new(code, error)
    }
}

fn of_metadata(reason: &MetadataUnavailable) -> Code {
    match reason {
        MetadataUnavailable::TooLarge { .. } => Code::INVALID_REQUEST,
        MetadataUnavailable::NoLeader { .. }
        | MetadataUnavailable::LogFailed { .. }
        | MetadataUnavailable::ShuttingDown => Code::REQUEST_TIMED_OUT,
    }
}

/// All producers send a batch again after the codes 6, 7, 19, 20 and 56.
fn of_publish(error: &PublishError) -> Code {
    use PublishError as E;
    match error {
        E::NoStream | E::InvalidSubject => Code::INVALID_TOPIC_EXCEPTION,
        E::StreamNotFound { .. } | E::PartitionNotFound { .. } => Code::UNKNOWN_TOPIC_OR_PARTITION,
        E::Readonly { .. } | E::AckPolicyRequired | E::StampNeedsAll => Code::POLICY_VIOLATION,
        E::TooLarge { .. } | E::TooManyHeaders { .. } => Code::MESSAGE_TOO_LARGE,
        E::InvalidTimeToLive(_) | E::InvalidMessageId(_) => Code::INVALID_RECORD,
        E::IncorrectOffset { .. }
        | E::OutOfSequence { .. }
        | E::SequenceForgotten { .. }
        | E::UnknownProducer
        | E::PartlyStored => Code::OUT_OF_ORDER_SEQUENCE_NUMBER,
        E::Fenced | E::EpochNotGiven | E::EpochAhead => Code::INVALID_PRODUCER_EPOCH,
        // Producers give up after this code. After the others they would raise their epoch, and keep the id.
        E::ProducerOfAnother => Code::CLUSTER_AUTHORIZATION_FAILED,
        E::TooFewInSync { .. } | E::TooManyProducers | E::Overloaded { .. } => Code::NOT_ENOUGH_REPLICAS,
        E::NotCommitted => Code::NOT_ENOUGH_REPLICAS_AFTER_APPEND,
        E::DiskFull | E::FilesExhausted | E::Offline { .. } | E::WentOffline { .. } => Code::KAFKA_STORAGE_ERROR,
        E::NotLeader
        | E::NoMajority(_)
        | E::Resume(_)
        | E::AfterRefused
        | E::ShuttingDown
        | E::LeadershipMoved
        | E::LeaderLost
        | E::Closed
        | E::Stopped => Code::NOT_LEADER_OR_FOLLOWER,
        E::OthersReached { refusal } => of_publish(refusal),
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_broker::testing::{assert_recorded, publish_errors};

    use super::*;

    #[test]
    fn each_refusal_of_a_batch_keeps_its_code_and_text() {
        let failures = publish_errors().into_iter().map(Failure::from);
        assert_recorded("tests/refusals.txt", failures.map(|failure| format!("{} | {failure}", failure.code)));
    }
}
