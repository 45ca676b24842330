//! What is asked of a coordinator, and its answers. The broker fills in each `client` from the gate.

use std::time::Duration;

use liftbridge_auth::Owner;
use liftbridge_coordinator::Millis;
use liftbridge_partition::{Marker, Outcome, Producer};
use liftbridge_types::{PartitionId, Sequence};

use crate::access::Grants;
use crate::name::{AbortCause, Participant};

/// The most names in one answer.
pub const LIST_NAMES_MAX: usize = 1000;

/// The limits of one coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rules {
    /// The longest time-out that a producer may choose.
    pub timeout_max: Duration,
    /// How long a name is kept without use.
    pub expiry: Duration,
    /// The same while its owner needs room.
    pub expiry_min: Duration,
    /// The memory of all names.
    pub bytes_max: u64,
    /// The most partitions in one transaction.
    pub participants_max: usize,
}

impl Default for Rules {
    fn default() -> Self {
        Self {
            timeout_max: Duration::from_mins(15),
            expiry: Duration::from_hours(7 * 24),
            expiry_min: Duration::from_hours(1),
            bytes_max: 64 << 20,
            participants_max: 10_000,
        }
    }
}

/// Gives a name to a new process, and fences the one before.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OpenName {
    /// The name.
    pub name: String,
    /// Who asks.
    pub client: Option<Owner>,
    /// How long each transaction may be open.
    pub timeout: Millis,
    /// Set if a process only wants its next epoch. It is refused if another one has replaced it.
    pub present: Option<Producer>,
    /// What the rules grant the client.
    pub grants: Grants,
}

/// Puts partitions into the open transaction, which begins with the first of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinTransaction {
    /// Whose transaction it is.
    pub producer: Producer,
    /// Who writes.
    pub client: Option<Owner>,
    /// What the rules grant the client. `None` if its request does not carry the name.
    pub grants: Option<Grants>,
    /// The partitions.
    pub participants: Vec<Participant>,
    /// Whether they must be in it already. Kafka's older clients add them with a request of their own.
    pub only_checks: bool,
}

/// The protocol of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// Each transaction has its own epoch, and may be empty.
    Native,
    /// Kafka's first generation. All transactions of a process have one epoch.
    Kafka1,
    /// Kafka's second generation. Each transaction has its own epoch.
    Kafka2,
}

/// The last message of a transaction in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LastMessage {
    /// The stream's name.
    pub stream: String,
    /// The partition.
    pub partition: PartitionId,
    /// The sequence of the message.
    pub sequence: Sequence,
}

/// Ends the open transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndTransaction {
    /// The name.
    pub name: String,
    /// Who asks.
    pub client: Option<Owner>,
    /// What the rules grant the client.
    pub grants: Grants,
    /// The producer of the transaction.
    pub producer: Producer,
    /// What it asks for.
    pub outcome: Outcome,
    /// Its protocol.
    pub dialect: Dialect,
    /// The leaders of these partitions vote before a commit. For Kafka's clients the acks are the votes.
    pub last_messages: Vec<LastMessage>,
}

/// The decision about a transaction. A repeated request gets the same one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ended {
    /// It may differ from the request.
    pub outcome: Outcome,
    /// It counts only for an abort.
    pub cause: AbortCause,
    /// The producer for the next transaction.
    pub next: Producer,
    /// Whether all markers are committed.
    pub is_complete: bool,
}

/// A decided transaction whose markers have to be written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ending {
    /// The marker.
    pub marker: Marker,
    /// Where it goes.
    pub participants: Vec<Participant>,
}

/// Asks what becomes of a transaction that is open in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AskOutcome {
    /// The producer in its batches.
    pub producer: Producer,
    /// The partition.
    pub participant: Participant,
}

/// Asks for names of one coordinator, in their order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListNames {
    /// The coordinator's partition.
    pub partition: PartitionId,
    /// Only those that this client may use.
    pub of_client: Option<Owner>,
    /// What the rules grant the client.
    pub grants: Grants,
    /// Only this name. Otherwise the answer has no participants.
    pub name: Option<String>,
    /// Only the name of this producer.
    pub id: Option<liftbridge_types::ProducerId>,
    /// Only the names after this one.
    pub after: String,
    /// Only those whose transaction is under way, for at least this long.
    pub older_than: Option<Millis>,
}

/// What an operator does to a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// Aborts its open transaction.
    Abort,
    /// Forgets it, unless a transaction is under way.
    Delete,
}

/// An operator's request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeName {
    /// The name.
    pub name: String,
    /// Set unless the client is an operator, who may change every name.
    pub of_client: Option<Owner>,
    /// What the rules grant the client.
    pub grants: Grants,
    /// What to do.
    pub change: Change,
}
