//! Why a message was not acknowledged, and for each reason whether the message may have been stored.

use liftbridge_types::{InvalidDelay, InvalidMessageId, InvalidTimeToLive, Offset, PartitionId, Sequence};
use thiserror::Error;

use crate::classes;
use crate::errors::{Classified, ErrorClass, MetadataUnavailable, NoMajority};

/// The refusals that an acknowledgement can name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AckRefusal {
    /// The message would not get the offset its publisher expects.
    IncorrectOffset,
    /// The message is larger than messages may be.
    TooLarge,
}

/// Why a message was not acknowledged: it was not stored, or the server cannot say whether it was. In the second
/// case the text ends with "it may have been stored", because older clients know it only by that.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PublishError {
    /// The request named no stream.
    #[error("no stream provided")]
    NoStream,
    /// No such stream.
    #[error("no such stream: {stream}")]
    StreamNotFound {
        /// The name asked for.
        stream: String,
    },
    /// No such partition.
    #[error("no such partition: {partition}")]
    PartitionNotFound {
        /// The number asked for.
        partition: i32,
    },
    /// A subject to publish on must be literal and legal.
    #[error("Subject is invalid")]
    InvalidSubject,
    /// The partition refuses publishes.
    #[error("readonly partition: {partition}")]
    Readonly {
        /// The partition.
        partition: PartitionId,
    },
    /// The partition refuses publishes, because its stream mirrors one of another cluster.
    #[error("readonly partition: {partition}: the stream mirrors {origin}, so publish there")]
    Mirrored {
        /// The partition.
        partition: PartitionId,
        /// The link and the stream in its cluster.
        origin: String,
    },
    /// The stream is between two clusters. Soon it is writable here, or says where to publish.
    #[error("a switch moves the writers of the stream between two clusters: try again")]
    Switching,
    /// On a stream with optimistic concurrency control, a publisher must ask for an acknowledgement.
    #[error("stream with concurrency control must have AckPolicy set")]
    AckPolicyRequired,
    /// Resuming the paused partition failed.
    #[error("failed to resume stream: {0}")]
    Resume(MetadataUnavailable),
    /// The offset the publisher expected is not the one the message would get.
    #[error("incorrect expected offset")]
    IncorrectOffset {
        /// The offset that the publisher expected.
        expected: i64,
        /// The offset that the message would have got.
        next: Offset,
    },
    /// The message is larger than a message may be.
    #[error("message exceeds max replication size")]
    TooLarge {
        /// Its size in bytes.
        bytes: usize,
        /// The limit in bytes.
        limit: usize,
    },
    /// The message has more headers than a record can hold.
    #[error("message has {headers} headers, the limit is {limit}")]
    TooManyHeaders {
        /// How many it has.
        headers: usize,
        /// The limit.
        limit: usize,
    },
    /// The message's time to live is invalid.
    #[error(transparent)]
    InvalidTimeToLive(#[from] InvalidTimeToLive),
    /// The message cannot be delayed as it asks.
    #[error(transparent)]
    InvalidDelay(#[from] InvalidDelay),
    /// The message's id is invalid.
    #[error(transparent)]
    InvalidMessageId(#[from] InvalidMessageId),
    /// The message does not fit the schema of its stream.
    #[error("{reason}")]
    Schema {
        /// Names the field, and never has its value.
        reason: String,
    },
    /// The message cannot be checked now.
    #[error("the schema of the message cannot be checked now, {reason}: publish again later")]
    SchemaUnknown {
        /// Why the registry gives no answer.
        reason: String,
    },
    /// A new leader may lack messages that were acknowledged under another policy, and would store them again.
    #[error("a message with a producer's stamp needs the ack policy `ALL`")]
    StampNeedsAll,
    /// The message does not follow the producer's last one.
    #[error("the producer's last message in this partition has sequence {last}, and this one does not follow it")]
    OutOfSequence {
        /// The sequence of that message.
        last: Sequence,
    },
    /// The message is older than those that the partition remembers of its producer.
    #[error("the message is too far behind sequence {last} to be recognised: it may have been stored")]
    SequenceForgotten {
        /// The sequence of the producer's last message.
        last: Sequence,
    },
    /// A later process has the producer's name.
    #[error("the producer is fenced: another process has opened its name")]
    Fenced,
    /// The stamp has the id of a producer that is not the publisher's.
    #[error("the producer's id belongs to another user: open a producer with this login, and use its id")]
    ProducerOfAnother,
    /// The stamp of a producer without a name has an epoch.
    #[error("the cluster has not given out this epoch: a producer without a name has the epoch 0")]
    EpochNotGiven,
    /// The epoch of a producer with a name is higher than this server knows. Its metadata may be behind.
    #[error("the cluster has not given out this epoch, as far as this server knows: use the one from opening the name")]
    EpochAhead,
    /// The message has to follow another one, and the partition knows none of its producer.
    #[error("the partition knows no message of this producer that this one could follow")]
    UnknownProducer,
    /// The publisher's share of the memory for producers is full of producers that have published lately.
    #[error("too many producers: publish again later, use fewer producers, or raise `limits.producers.bytes`")]
    TooManyProducers,
    /// The message may repeat one whose stamp or id the leader lacks.
    #[error(
        "the leader has lost the stamps or ids of recent messages, and cannot recognise a repetition: publish again later"
    )]
    StampsLost,
    /// Messages that are stored together or not at all are neither all new nor the repetition of a stored batch.
    #[error("nothing was stored now: some messages of the batch are duplicates, and the others are new or have no id")]
    PartlyStored,
    /// The message does not fit the transaction of its producer.
    #[error(transparent)]
    Transaction(#[from] super::TransactionError),
    /// The message does not fit a JetStream stream.
    #[error(transparent)]
    JetStream(#[from] super::JetStreamRefusal),
    /// The message repeats one that cannot be committed now.
    #[error("too few replicas are in sync to commit the first copy of this message: it may have been stored")]
    NotCommitted,
    /// The disk is full. Reads go on; publishing works again when there is space.
    #[error(
        "disk is full: free space or inodes on the volume of the data directory, then publish again. With tiered \
         storage, uploads may be behind: see `archive status`"
    )]
    DiskFull,
    /// No more files can be opened. Files that are open go on working. Publishing works again when files or
    /// connections were closed.
    #[error(
        "no more files can be opened: raise the limit of open files, close connections or free memory, then publish again"
    )]
    FilesExhausted,
    /// The partition is offline because of a storage fault, which the text names. The message was not stored.
    #[error("partition is offline: {reason}")]
    Offline {
        /// The storage's error text.
        reason: String,
    },
    /// Fewer replicas are in sync than a message under `ALL` needs. A message under `LEADER` would be stored.
    #[error("{in_sync_count} replicas are in sync, `ALL` needs {minimum}: publish again when there are more")]
    TooFewInSync {
        /// How many replicas are in sync.
        in_sync_count: usize,
        /// How many `ALL` needs.
        minimum: usize,
    },
    /// More bytes wait to be stored than the server accepts: slow down and try again.
    #[error("server is overloaded: {waiting_bytes} bytes are waiting to be stored")]
    Overloaded {
        /// How many bytes wait.
        waiting_bytes: usize,
    },
    /// This broker does not lead the partition, and forwarding is not possible.
    #[error("Server not partition leader")]
    NotLeader,
    /// The publisher sends batches in a fixed order, and an earlier one was not stored. So this one was not stored
    /// either.
    #[error("an earlier batch was not stored")]
    AfterRefused,
    /// No broker can become the partition's leader, and this one does not lead it. The message was not stored.
    #[error("Server not partition leader: {0}")]
    NoMajority(NoMajority),
    /// Another broker leads, or none does. The next leader decides whether unacknowledged messages stay.
    #[error("the partition's leadership moved before the message was acknowledged: it may have been stored")]
    LeadershipMoved,
    /// This server handed the message to the partition's leader and lost the connection before the answer came.
    #[error(
        "the connection to the partition's leader was lost before the message was acknowledged: it may have been stored"
    )]
    LeaderLost,
    /// The partition was deleted or paused, or the part of the server that owed the answer has ended. It is unknown
    /// whether the message was stored.
    #[error("partition was closed before the message was acknowledged: it may have been stored")]
    Closed,
    /// The partition went offline because of a storage fault while it stored the message. It is unknown whether the
    /// message was stored.
    #[error("partition went offline before the message was acknowledged, {reason}: it may have been stored")]
    WentOffline {
        /// The storage's error text.
        reason: String,
    },
    /// The server stopped while it stored the message. It is unknown whether the message was stored, and whether it
    /// stays.
    #[error("server shut down before the message was acknowledged: it may have been stored")]
    Stopped,
    /// The server is stopping, and the message was not stored.
    #[error("server is shutting down")]
    ShuttingDown,
    /// The partition refused a message that other streams on its subject have stored. It may accept the message
    /// later, but if the message is published again, those other streams have it twice.
    #[error("this stream refused the message after others on its subject got it, {refusal}: it may have been stored")]
    OthersReached {
        /// Why the partition refused it.
        refusal: Box<PublishError>,
    },
}

classes!(PublishError {
    Self::NoStream => BadName.because("no-stream"),
    Self::StreamNotFound { .. } => NotFound.because("no-stream"),
    Self::PartitionNotFound { .. } => NotFound.because("no-partition"),
    Self::InvalidSubject => BadName.because("bad-subject"),
    Self::Readonly { .. } | Self::Mirrored { .. } => Readonly.because("readonly"),
    Self::Switching => Unavailable.because("switching"),
    Self::AckPolicyRequired => Invalid.because("needs-ack"),
    Self::Resume(cause) => Unavailable.because(cause.class().reason),
    Self::IncorrectOffset { .. } => WrongOffset.because("wrong-offset"),
    Self::TooLarge { .. } => TooLarge.because("too-large"),
    Self::TooManyHeaders { .. } => TooLarge.because("too-many-headers"),
    Self::InvalidTimeToLive(_) => BadMessage.because("bad-time-to-live"),
    Self::InvalidDelay(_) => BadMessage.because("bad-delay"),
    Self::InvalidMessageId(_) => BadMessage.because("bad-message-id"),
    Self::Schema { .. } => BadMessage.because("schema"),
    Self::SchemaUnknown { .. } => Unavailable.because("schema-unknown"),
    Self::StampNeedsAll => Invalid.because("stamp-needs-all"),
    Self::OutOfSequence { .. } => OutOfSequence.because("out-of-sequence"),
    Self::SequenceForgotten { .. } => OutOfSequence.in_doubt("out-of-sequence"),
    Self::Fenced => Fenced.because("fenced"),
    Self::ProducerOfAnother => Denied.because("producer-of-another"),
    Self::EpochNotGiven => Invalid.because("epoch-not-given"),
    Self::EpochAhead => Unavailable.because("epoch-ahead"),
    Self::UnknownProducer => OutOfSequence.because("unknown-producer"),
    Self::TooManyProducers => Busy.because("too-many-producers"),
    Self::StampsLost => Busy.because("stamps-lost"),
    Self::PartlyStored => Exists.because("partly-stored"),
    Self::Transaction(refusal) => refusal.class(),
    Self::JetStream(refusal) => refusal.class(),
    Self::NotCommitted => Busy.in_doubt("not-committed"),
    Self::DiskFull => Storage.because("disk-full"),
    Self::FilesExhausted => Storage.because("too-many-files"),
    Self::Offline { .. } => Storage.because("offline"),
    Self::TooFewInSync { .. } => Busy.because("too-few-in-sync"),
    Self::Overloaded { .. } => Busy.because("overloaded"),
    Self::NotLeader | Self::NoMajority(_) => NotLeader.because("not-leader"),
    Self::AfterRefused => Unavailable.because("after-refused"),
    Self::LeadershipMoved => NotLeader.in_doubt("leadership-moved"),
    Self::LeaderLost => Unavailable.in_doubt("leader-lost"),
    Self::Closed => Unavailable.in_doubt("closed"),
    Self::WentOffline { .. } => Storage.in_doubt("offline"),
    Self::Stopped => Unavailable.in_doubt("stopped"),
    Self::ShuttingDown => Unavailable.because("shutting-down"),
    Self::OthersReached { refusal } => refusal.class().kind.in_doubt("others-reached"),
});

impl PublishError {
    /// Whether the message may be stored twice if it is published again.
    pub fn may_be_stored(&self) -> bool {
        self.class().may_be_stored
    }

    /// The same refusal of a message that other streams on the subject already have.
    pub fn after_others(self) -> Self {
        let ErrorClass { kind, may_be_stored, .. } = self.class();
        if kind.passes() && !may_be_stored { Self::OthersReached { refusal: Box::new(self) } } else { self }
    }

    /// How an acknowledgement names the refusal; `None` = acknowledgements have no name for it.
    pub fn in_ack(&self) -> Option<AckRefusal> {
        match self {
            Self::IncorrectOffset { .. } => Some(AckRefusal::IncorrectOffset),
            Self::TooLarge { .. } => Some(AckRefusal::TooLarge),
            _ => None,
        }
    }
}
