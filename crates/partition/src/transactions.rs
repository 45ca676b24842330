//! What a leader knows of transactions besides its log: which producers may write, and which markers come too late.

mod joins;

use liftbridge_types::{ProducerEpoch, ProducerId};

pub use joins::{JoinTicket, Joins};

/// One process of a transactional producer, or one of its transactions if each has an epoch of its own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Producer {
    /// Its id.
    pub id: ProducerId,
    /// Its epoch.
    pub epoch: ProducerEpoch,
}

impl From<liftbridge_types::Stamp> for Producer {
    fn from(stamp: liftbridge_types::Stamp) -> Self {
        Self { id: stamp.producer, epoch: stamp.epoch }
    }
}

/// Counts the transactions of one name, from 1. The epoch would not do: older Kafka clients keep theirs.
pub type Serial = u64;

/// How a transaction ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// All of it counts.
    Commit,
    /// None of it counts.
    Abort,
}

/// A coordinator's decision, on its way to a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    /// The id of the transaction's batches, and the epoch that Kafka's consumers see in the marker.
    pub producer: Producer,
    /// The transaction.
    pub serial: Serial,
    /// The decision.
    pub outcome: Outcome,
}
