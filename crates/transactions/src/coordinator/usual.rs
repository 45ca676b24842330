//! The partitions of each name's last transaction. A job tends to write to the same ones again. So the first record of
//! its next transaction has them all, and their joins need no further sync.
//!
//! The decision has only the partitions that have joined. A coordinator that takes over before it cannot tell them
//! apart, so the others get a marker, too. That marker takes an offset, and ends no batch.

use std::collections::{BTreeMap, BTreeSet};

use crate::Participant;
use crate::name::{Name, Phase};
use crate::record::Slot;

/// The most names, and the most partitions of one. To forget them costs only syncs.
const NAMES_MAX: usize = 1024;
const PARTITIONS_MAX: usize = 128;

/// Invariant: while a name's transaction is open, its newest record has all partitions that are noted here.
#[derive(Debug, Default)]
pub(super) struct UsualPartitions(BTreeMap<Slot, BTreeSet<Participant>>);

impl UsualPartitions {
    /// Call this only between two transactions of the name.
    pub(super) fn note(&mut self, slot: Slot, participants: BTreeSet<Participant>) {
        self.forget(slot);
        if self.0.len() >= NAMES_MAX {
            self.0.clear();
        }
        if (2..=PARTITIONS_MAX).contains(&participants.len()) {
            self.0.insert(slot, participants);
        }
    }

    pub(super) fn forget(&mut self, slot: Slot) {
        self.0.remove(&slot);
    }

    /// Whether the record of `before` will do for `after`.
    pub(super) fn cover(&self, slot: Slot, before: &Name, after: &Name) -> bool {
        let mut joined = after.participants.difference(&before.participants);
        (before.phase, after.phase) == (Phase::Open, Phase::Open)
            && self.0.get(&slot).is_some_and(|usual| joined.all(|it| usual.contains(it)))
    }

    /// The name as its record has it, if that is another one.
    pub(super) fn add_to(&mut self, slot: Slot, name: &Name, participants_max: usize) -> Option<Name> {
        let participants = self.0.get(&slot).filter(|_| name.phase == Phase::Open)? | &name.participants;
        if participants.len() > participants_max {
            self.forget(slot);
            return None;
        }
        Some(Name { participants, ..name.clone() })
    }
}
