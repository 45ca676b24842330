//! Positions in a transaction. Such a position is *pending*: it is stored beside the one that counts, in the same
//! record, and the marker of its transaction replaces one by the other. So no reader of a table needs to know of
//! transactions, and an open one holds back neither the other groups, nor compaction, nor a backup.

use liftbridge_coordinator::Machine;
use liftbridge_partition::{Marker, Outcome, Producer, Serial};
use liftbridge_types::StreamId;

use crate::outputs::OutputIds;

/// A transaction that the partition of a position has joined.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Transaction {
    /// Its producer.
    pub producer: Producer,
    /// The coordinator's answer to the join.
    pub serial: Serial,
}

impl Transaction {
    /// Tells it from other transactions, on each server and after a restart.
    pub fn number(self) -> u64 {
        // The odd factor moves neighbouring ids far apart, so that their serials do not meet.
        self.producer.id.get().wrapping_mul(0x9E37_79B9_7F4A_7C15).wrapping_add(self.serial)
    }

    /// What a marker means for its positions. `None` = nothing. Those that came after their own marker never count.
    pub(crate) fn outcome_by(self, marker: &Marker) -> Option<Outcome> {
        let is_over = self.producer.id == marker.producer.id && self.serial <= marker.serial;
        is_over.then_some(if self.serial == marker.serial { marker.outcome } else { Outcome::Abort })
    }
}

/// A machine whose positions can be part of transactions.
pub trait KeepsPositions: Machine {
    /// The transactions that have pending positions.
    fn open_transactions(&self) -> Vec<Transaction>;

    /// Makes the pending positions of the marker's transaction count, or drops them. It has written `outputs`.
    fn end_transaction(&mut self, marker: &Marker, outputs: &OutputIds, is_deleted: impl Fn(StreamId) -> bool);
}
