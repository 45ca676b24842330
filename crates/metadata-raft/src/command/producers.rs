//! The commands that open and release the names of producers.

use liftbridge_auth::Owner;
use liftbridge_types::{ProducerId, ProducerName, Timestamp};

/// The feature level from which a cluster may have idempotent producers, message ids and atomic batches.
pub const PRODUCERS_LEVEL: u32 = 6;

/// The most names of producers that a cluster keeps. One owner may have half of them.
pub const PRODUCER_NAMES_MAX: u32 = 20_000;

/// A process begins to publish under a producer's name. The process that had the name before is fenced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenProducer {
    /// The name.
    pub name: ProducerName,
    /// The user who asks. Empty for a client without a name.
    pub owner: String,
    /// The address of a client without a name, from feature level 10 on. It has a share of the names, and owns none.
    pub address: Option<Owner>,
    /// An id that no producer has. A new name gets it. It also tells this command apart from all others.
    pub fresh_id: ProducerId,
    /// When the client asked for it.
    pub at: Timestamp,
}

impl OpenProducer {
    /// Whose share the name counts towards.
    pub fn holder(&self) -> Option<Owner> {
        if self.owner.is_empty() { self.address.clone() } else { Some(Owner::user(&self.owner)) }
    }
}

/// An operator takes names from their owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReleaseProducerNames {
    /// The names.
    pub names: ChosenNames,
    /// The user who gets them, with their ids. `None` = they are removed.
    pub new_user: Option<String>,
}

/// Some names of producers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChosenNames {
    /// This one.
    One(ProducerName),
    /// All that count towards the share of this owner.
    AllOf(Owner),
}
