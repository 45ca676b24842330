//! The error code for each error of the broker and the gate. It follows from the error's kind, unless Kafka has a
//! code of its own for the case.
//!
//! A state that passes by itself never gets `UNKNOWN_SERVER_ERROR`, because most clients then give up.

use std::fmt::{self, Display};

use liftbridge_auth::Kind;
use liftbridge_broker::{
    AddPartitionsError, ChangeStreamError, Classified, CreateStreamError, ElectLeaderError, ErrorClass, ErrorKind,
    KafkaRefusal, MetadataUnavailable, MoveReplicasError, NotLed, OperationError, PreferLeaderError, PublishError,
    ReadFailure, SubscribeError, TrimError,
};
use liftbridge_commitlog::RecordFault;
use liftbridge_commitlog::kafka::KafkaBatchError;
use liftbridge_gate::{AccessError, QueueRefusal, Refusal, RefusalKind};
use liftbridge_kafka_codec::ErrorCode as Code;
use liftbridge_queues::QueueError;
use liftbridge_transactions::TransactionError;

/// A code with a text for people. Not every response has a field for the text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub(crate) code: Code,
    pub(crate) text: Option<String>,
    /// The records for which a batch was refused.
    pub(crate) records: Vec<BadRecord>,
}

/// A record by its position in its batch, and what is wrong with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BadRecord {
    pub(crate) index: u32,
    pub(crate) text: String,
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

    /// Refuses batches or offsets in a transaction. `try_again` is the request's code for a state that passes.
    pub(crate) fn of_transactional_write(error: TransactionError, try_again: Code) -> Self {
        let failure = Self::from(error);
        let code = match failure.code {
            // The client aborts, and learns from the coordinator whether it is fenced.
            Code::PRODUCER_FENCED => Code::INVALID_PRODUCER_EPOCH,
            Code::CONCURRENT_TRANSACTIONS | Code::COORDINATOR_NOT_AVAILABLE => try_again,
            code => code,
        };
        Self { code, ..failure }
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

impl From<AccessError> for Failure {
    fn from(error: AccessError) -> Self {
        let code = match &error {
            AccessError::Refused(refusal) => return Self::refused(Kind::Cluster, refusal),
            AccessError::NotAgreed(cause) => match cause.class().kind {
                ErrorKind::NotFound => Code::RESOURCE_NOT_FOUND,
                _ => cause.metadata().map_or(Code::INVALID_REQUEST, of_metadata),
            },
            AccessError::NoAdministrator => Code::INVALID_REQUEST,
        };
        Self::new(code, error)
    }
}

/// Converts errors of the broker. Only the variants with a code of their own are listed.
macro_rules! failures {
    ($($error:ident { $($($variant:ident)|+ => $code:ident,)* })*) => {$(
        impl From<$error> for Failure {
            fn from(error: $error) -> Self {
                let code = match error {
                    $($($error::$variant { .. })|+ => Code::$code,)*
                    _ => error.metadata().map_or_else(|| of_class(error.class()), of_metadata),
                };
                Self::new(code, error)
            }
        }
    )*};
}

failures! {
    CreateStreamError {
        NoPartitions | TooManyPartitions => INVALID_PARTITIONS,
        NoReplicas | TooManyReplicas => INVALID_REPLICATION_FACTOR,
        NoMasterKey | Level => INVALID_CONFIG,
    }
    ChangeStreamError { NoMasterKey | Level | Minimum => INVALID_CONFIG, Linked => POLICY_VIOLATION, }
    AddPartitionsError { Count => INVALID_PARTITIONS, }
    TrimError {
        Lookup => NOT_LEADER_OR_FOLLOWER, NotCommitted => OFFSET_OUT_OF_RANGE, NotDecided => OFFSET_OUT_OF_RANGE,
        Mirror => POLICY_VIOLATION,
    }
    MoveReplicasError { NoServer | NamedTwice | Minimum | NoSpace | Refused => INVALID_REPLICA_ASSIGNMENT, }
    OperationError { Level | Invalid => INVALID_CONFIG, Metadata => REQUEST_TIMED_OUT, }
    PreferLeaderError { NoReplica => PREFERRED_LEADER_NOT_AVAILABLE, }
    ElectLeaderError {
        HasLeader => ELECTION_NOT_NEEDED,
        NoReplica | NotHeardOf | NoLiveReplica => ELIGIBLE_LEADERS_NOT_AVAILABLE,
    }
}

impl From<PublishError> for Failure {
    fn from(error: PublishError) -> Self {
        let code = match error {
            PublishError::Transaction(error) => return Self::of_transactional_write(error, Code::NOT_ENOUGH_REPLICAS),
            PublishError::Switching => Code::NOT_ENOUGH_REPLICAS,
            PublishError::PartlyStored => Code::OUT_OF_ORDER_SEQUENCE_NUMBER,
            PublishError::EpochNotGiven | PublishError::EpochAhead => Code::INVALID_PRODUCER_EPOCH,
            PublishError::NotCommitted => Code::NOT_ENOUGH_REPLICAS_AFTER_APPEND,
            _ => error.metadata().map_or_else(|| of_class(error.class()), of_metadata),
        };
        Self::new(code, error)
    }
}

/// The codes of a transaction's coordinator. For a write, see [`Failure::of_transactional_write`].
impl From<TransactionError> for Failure {
    fn from(error: TransactionError) -> Self {
        use TransactionError as E;
        let code = match error {
            E::LevelNotReached | E::BadName => Code::INVALID_REQUEST,
            E::StreamTaken | E::Unsupported | E::TooManyPartitions | E::Full => Code::POLICY_VIOLATION,
            E::BadTimeout => Code::INVALID_TRANSACTION_TIMEOUT,
            E::OfAnother => Code::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
            E::UnknownName | E::UnknownProducer => Code::INVALID_PRODUCER_ID_MAPPING,
            E::Fenced | E::Over => Code::PRODUCER_FENCED,
            E::NothingOpen | E::NotAdded | E::StillOpen => Code::INVALID_TXN_STATE,
            E::Ending | E::NotJoined => Code::CONCURRENT_TRANSACTIONS,
            E::Unavailable => Code::COORDINATOR_NOT_AVAILABLE,
        };
        Self::new(code, error)
    }
}

/// The codes of a share group's coordinator.
impl From<QueueRefusal> for Failure {
    fn from(refusal: QueueRefusal) -> Self {
        let error = match refusal {
            QueueRefusal::Gate(refusal) if refusal.kind() == RefusalKind::Unavailable => {
                return Self::new(Code::COORDINATOR_NOT_AVAILABLE, refusal);
            }
            QueueRefusal::Gate(refusal @ Refusal::Denied { action, .. }) => {
                return Self::refused(action.kinds()[0], &refusal);
            }
            QueueRefusal::Gate(refusal) => return Self::refused(Kind::Group, &refusal),
            QueueRefusal::Queue(error) => error,
        };
        let code = match error {
            QueueError::NotFound(_) => Code::GROUP_ID_NOT_FOUND,
            QueueError::NoStream(_) => Code::UNKNOWN_TOPIC_OR_PARTITION,
            QueueError::HasWorkers => Code::NON_EMPTY_GROUP,
            QueueError::LevelNotReached | QueueError::Exists(_) | QueueError::Invalid(_) => Code::INVALID_REQUEST,
            QueueError::Full(_) => Code::GROUP_MAX_SIZE_REACHED,
            QueueError::BeyondEnd(_) => Code::OFFSET_OUT_OF_RANGE,
            QueueError::Unavailable(_) | QueueError::Metadata(_) => Code::COORDINATOR_NOT_AVAILABLE,
        };
        Self::new(code, error)
    }
}

impl From<QueueError> for Failure {
    fn from(error: QueueError) -> Self {
        QueueRefusal::from(error).into()
    }
}

/// Java's consumer fails on most other codes.
impl From<ReadFailure> for Failure {
    fn from(error: ReadFailure) -> Self {
        let code = match error {
            ReadFailure::Closed(SubscribeError::Reader { .. }) | ReadFailure::Storage(_) | ReadFailure::Archive(_) => {
                Code::KAFKA_STORAGE_ERROR
            }
            ReadFailure::OutOfRange => Code::OFFSET_OUT_OF_RANGE,
            ReadFailure::Closed(_) | ReadFailure::Healing => Code::NOT_LEADER_OR_FOLLOWER,
            ReadFailure::Damaged(_) => Code::CORRUPT_MESSAGE,
        };
        Self::new(code, error)
    }
}

impl From<KafkaRefusal> for Failure {
    fn from(refusal: KafkaRefusal) -> Self {
        match refusal {
            KafkaRefusal::Writer(_) => Self::new(Code::POLICY_VIOLATION, refusal),
            KafkaRefusal::Switch => Self::new(Code::NOT_ENOUGH_REPLICAS, refusal),
            KafkaRefusal::BatchTooLarge { .. } => Self::new(Code::MESSAGE_TOO_LARGE, refusal),
            KafkaRefusal::Expanded(_) => Self::new(Code::INVALID_RECORD, refusal),
            KafkaRefusal::Message(message) => Self { text: Some(message.to_string()), ..message.refusal.into() },
            KafkaRefusal::Records { first, offences } => {
                let named = |it: &KafkaBatchError| Some(BadRecord { index: it.record_index()?, text: it.to_string() });
                Self { records: offences.iter().filter_map(named).collect(), ..first.into() }
            }
            KafkaRefusal::Schema(ref refused) => {
                let mismatches = refused.iter().filter(|it| matches!(it.refusal, PublishError::Schema { .. }));
                let records =
                    Vec::from_iter(mismatches.map(|it| BadRecord { index: it.index, text: it.refusal.to_string() }));
                match records.first() {
                    Some(first) => Self { text: Some(first.text.clone()), code: Code::INVALID_RECORD, records },
                    // The registry does not answer. Every producer sends its batch again after this code.
                    None => Self::new(Code::REQUEST_TIMED_OUT, &refusal),
                }
            }
        }
    }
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
fn of_class(class: ErrorClass) -> Code {
    use ErrorKind as K;
    match class.kind {
        K::BadName => Code::INVALID_TOPIC_EXCEPTION,
        K::NotFound => Code::UNKNOWN_TOPIC_OR_PARTITION,
        K::Exists => Code::TOPIC_ALREADY_EXISTS,
        K::Invalid | K::Readonly | K::WrongState | K::Full | K::Unsupported => Code::POLICY_VIOLATION,
        K::BadMessage => Code::INVALID_RECORD,
        K::TooLarge => Code::MESSAGE_TOO_LARGE,
        K::WrongOffset | K::OutOfSequence => Code::OUT_OF_ORDER_SEQUENCE_NUMBER,
        K::OutOfRange | K::End => Code::OFFSET_OUT_OF_RANGE,
        K::Fenced => Code::INVALID_PRODUCER_EPOCH,
        // Producers give up after this code. After the others they would raise their epoch, and keep the id.
        K::Denied => Code::CLUSTER_AUTHORIZATION_FAILED,
        K::Damaged => Code::CORRUPT_MESSAGE,
        K::Busy => Code::NOT_ENOUGH_REPLICAS,
        K::Storage | K::Internal => Code::KAFKA_STORAGE_ERROR,
        K::NotLeader | K::Unavailable => Code::NOT_LEADER_OR_FOLLOWER,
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
