//! One transactional name with its newest transaction.

use std::collections::BTreeSet;

use liftbridge_auth::Owner;
use liftbridge_coordinator::Millis;
use liftbridge_partition::{Marker, Outcome, Producer, Serial};
use liftbridge_types::internal_streams::TRANSACTIONS;
use liftbridge_types::{PartitionId, ProducerEpoch, ProducerId, StreamId};

/// The longest name.
pub const NAME_BYTES_MAX: usize = 1024;

/// The partition of `__transactions` that keeps a name.
pub fn partition_of_name(name: &str) -> PartitionId {
    partition_of(crc32fast::hash(name.as_bytes()).into())
}

/// The same for the id of its producer, so that a batch alone leads to its coordinator. The lowest bit of an id has
/// another meaning.
pub fn partition_of_id(id: ProducerId) -> PartitionId {
    partition_of(id.get() >> 1)
}

fn partition_of(number: u64) -> PartitionId {
    (number % u64::from(TRANSACTIONS.partitions)).try_into().ok().and_then(PartitionId::new).unwrap_or_default()
}

/// A partition in a transaction. One of `__cursors` or `__kafka_groups` stands for the positions in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Participant {
    /// Its stream.
    pub stream: StreamId,
    /// Its number.
    pub partition: PartitionId,
}

/// How far the newest transaction of a name is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// The present process has begun none.
    #[default]
    Empty,
    /// It takes messages.
    Open,
    /// It is decided, and some markers may be missing.
    Ending(Outcome),
    /// All its markers are committed.
    Ended(Outcome),
}

impl Phase {
    /// Each phase at the place of its number in records and between servers.
    pub const ALL: [Self; 6] = [
        Self::Empty,
        Self::Open,
        Self::Ending(Outcome::Commit),
        Self::Ending(Outcome::Abort),
        Self::Ended(Outcome::Commit),
        Self::Ended(Outcome::Abort),
    ];

    /// Whether the transaction may hold readers back.
    pub fn is_under_way(self) -> bool {
        matches!(self, Self::Open | Self::Ending(_))
    }

    /// The decision, if there is one.
    pub fn outcome(self) -> Option<Outcome> {
        match self {
            Self::Ending(outcome) | Self::Ended(outcome) => Some(outcome),
            Self::Empty | Self::Open => None,
        }
    }
}

/// Why a transaction was aborted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AbortCause {
    /// Its producer has asked for that.
    #[default]
    Asked,
    /// It was open for too long.
    TimedOut,
    /// Its name was opened again.
    Replaced,
    /// An operator has asked for that.
    Operator,
    /// A partition lacks some of its messages, or was deleted.
    Incomplete,
}

impl AbortCause {
    /// Each cause at the place of its number in records and between servers.
    pub const ALL: [Self; 5] = [Self::Asked, Self::TimedOut, Self::Replaced, Self::Operator, Self::Incomplete];
}

/// A transactional name. One record has all of it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Name {
    /// The name itself.
    pub name: String,
    /// Whose share it takes. If that is a user, other clients need a grant to use it.
    pub owner: Option<Owner>,
    /// The client that has opened it last, if that is another user than the owner.
    pub opened_by: Option<Owner>,
    /// The only producer that may write.
    pub producer: Producer,
    /// What the same process had before. It may not have heard of the change.
    pub former: Option<Producer>,
    /// How long a transaction may be open.
    pub timeout: Millis,
    /// The time of its last change.
    pub changed_at: Millis,
    /// The number of the newest transaction. The next fields are about that one.
    pub serial: Serial,
    /// How far it is.
    pub phase: Phase,
    /// It counts only after an abort.
    pub cause: AbortCause,
    /// The producer in its batches.
    pub writer: Producer,
    /// When its first partition has joined.
    pub began_at: Millis,
    /// Empty unless it is under way.
    pub participants: BTreeSet<Participant>,
}

impl Name {
    /// When its newest transaction times out.
    pub fn timeout_at(&self) -> Millis {
        self.began_at.saturating_add(self.timeout)
    }

    /// Whether a client has this producer. No client gets the last epoch, so that an abort can always fence one.
    pub(crate) fn is_present(&self, producer: Producer) -> bool {
        producer == self.producer && producer.epoch < ProducerEpoch::MAX
    }

    pub(crate) fn knows(&self, id: ProducerId) -> bool {
        id == self.producer.id || self.former.is_some_and(|former| former.id == id)
    }

    pub(crate) fn begin(&mut self, now: Millis) {
        if self.owner.is_none() {
            self.owner = self.opened_by.take();
        }
        self.serial += 1;
        (self.phase, self.writer, self.former, self.began_at) = (Phase::Open, self.producer, None, now);
    }

    pub(crate) fn decide(&mut self, outcome: Outcome, cause: AbortCause) {
        self.phase = if self.participants.is_empty() { Phase::Ended(outcome) } else { Phase::Ending(outcome) };
        self.cause = cause;
    }

    /// Aborts the open transaction against the will of its producer, whose later requests must fail.
    pub(crate) fn force_abort(&mut self, cause: AbortCause) {
        self.decide(Outcome::Abort, cause);
        self.raise_epoch();
    }

    pub(crate) fn raise_epoch(&mut self) {
        self.former = Some(self.producer);
        self.producer.epoch = self.producer.epoch.next().unwrap_or(ProducerEpoch::MAX);
    }

    /// The producer for a client. It gets the spare id if the epochs are used up.
    pub(crate) fn give_out(&mut self, spare: ProducerId) -> Producer {
        if self.producer.epoch == ProducerEpoch::MAX {
            self.producer = Producer { id: spare, epoch: ProducerEpoch::default() };
        }
        self.producer
    }

    pub(crate) fn marker(&self, outcome: Outcome) -> Marker {
        let epoch = if self.producer.id == self.writer.id { self.producer.epoch } else { ProducerEpoch::MAX };
        Marker { producer: Producer { id: self.writer.id, epoch }, serial: self.serial, outcome }
    }
}
