//! The command that opens a producer's name.

use liftbridge_types::{ProducerId, ProducerName, Timestamp};

/// The feature level from which a cluster may have idempotent producers, message ids and atomic batches.
pub const PRODUCERS_LEVEL: u32 = 6;

/// The most names of producers that a cluster keeps.
pub const PRODUCER_NAMES_MAX: u32 = 10_000;

/// A process begins to publish under a producer's name. The process that had the name before is fenced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenProducer {
    /// The name.
    pub name: ProducerName,
    /// The user who asks. Empty on a cluster without users.
    pub owner: String,
    /// An id that no producer has. A new name gets it. It also tells this command apart from all others.
    pub fresh_id: ProducerId,
    /// When the client asked for it.
    pub at: Timestamp,
}
