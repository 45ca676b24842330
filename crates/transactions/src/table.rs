//! The names of one coordinator in their slots, with every way to find them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use liftbridge_auth::Owner;
use liftbridge_coordinator::{Holdings, Millis};
use liftbridge_types::ProducerId;

use crate::name::{Name, Phase};
use crate::record::Slot;

/// The memory of a name without its text, and that of a participant. Estimates.
const NAME_BYTES: usize = 512;
const PARTICIPANT_BYTES: usize = 32;
/// So many participants are part of each name's memory. A usual transaction then needs no room.
const PARTICIPANTS_INCLUDED: usize = 8;

#[derive(Debug, Default)]
pub(crate) struct Table {
    slots: BTreeMap<Slot, Name>,
    free: BTreeSet<Slot>,
    last_slot: Slot,
    by_name: BTreeMap<String, Slot>,
    by_id: BTreeMap<ProducerId, Slot>,
    /// The names whose transactions are under way: the open ones by their time-outs, and then the decided ones.
    busy: BTreeSet<(Millis, Slot)>,
    /// The other names, by the time of their last change.
    idle: BTreeSet<(Millis, Slot)>,
    idle_by_owner: BTreeSet<(Option<Owner>, Millis, Slot)>,
    pub(crate) holdings: Holdings,
}

pub(crate) fn bytes_of(name: &Name) -> u64 {
    let further = name.participants.len().saturating_sub(PARTICIPANTS_INCLUDED);
    (NAME_BYTES + 2 * name.name.len() + further * PARTICIPANT_BYTES) as u64
}

fn due_at(name: &Name) -> Millis {
    if name.phase == Phase::Open { name.timeout_at() } else { Millis::MAX }
}

impl Table {
    pub(crate) fn get(&self, slot: Slot) -> Option<&Name> {
        self.slots.get(&slot)
    }

    pub(crate) fn named(&self, name: &str) -> Option<&Name> {
        self.get(*self.by_name.get(name)?)
    }

    pub(crate) fn with_id(&self, id: ProducerId) -> Option<&Name> {
        self.get(*self.by_id.get(&id)?)
    }

    /// The slot that has this name, or else a free one. Slot 0 is never used.
    pub(crate) fn slot_for(&self, name: &str) -> Slot {
        self.by_name.get(name).or(self.free.first()).copied().unwrap_or(self.last_slot.saturating_add(1))
    }

    pub(crate) fn after(&self, name: &str) -> impl Iterator<Item = &Name> {
        self.by_name.range::<str, _>((Bound::Excluded(name), Bound::Unbounded)).filter_map(|(_, slot)| self.get(*slot))
    }

    /// The names whose transactions are under way. The open one with the earliest time-out comes first.
    pub(crate) fn busy(&self) -> impl Iterator<Item = &Name> {
        self.busy.iter().filter_map(|(_, slot)| self.get(*slot))
    }

    pub(crate) fn longest_idle(&self) -> Option<&Name> {
        self.get(self.idle.first()?.1)
    }

    pub(crate) fn longest_idle_of(&self, owner: Option<&Owner>) -> Option<&Name> {
        let (found, _, slot) = self.idle_by_owner.range((owner.cloned(), Millis::MIN, 0)..).next()?;
        self.get(*slot).filter(|_| found.as_ref() == owner)
    }

    pub(crate) fn put(&mut self, slot: Slot, name: Option<Name>) {
        self.last_slot = self.last_slot.max(slot);
        self.clear(slot);
        let Some(mut name) = name else { return };
        // The record that has freed its former slot may be damaged or compacted away.
        self.by_name.get(&name.name).copied().inspect(|former| self.clear(*former));
        self.free.remove(&slot);
        name.owner = name.owner.map(|owner| self.holdings.shared(owner));
        self.holdings.add(name.owner.as_ref(), bytes_of(&name));
        self.by_name.insert(name.name.clone(), slot);
        self.by_id.extend([(name.producer.id, slot), (name.writer.id, slot)]);
        if name.phase.is_under_way() {
            self.busy.insert((due_at(&name), slot));
        } else {
            self.idle.insert((name.changed_at, slot));
            self.idle_by_owner.insert((name.owner.clone(), name.changed_at, slot));
        }
        self.slots.insert(slot, name);
    }

    fn clear(&mut self, slot: Slot) {
        self.free.insert(slot);
        let Some(name) = self.slots.remove(&slot) else { return };
        self.holdings.remove(name.owner.as_ref(), bytes_of(&name));
        self.by_name.remove(&name.name);
        self.by_id.remove(&name.producer.id);
        self.by_id.remove(&name.writer.id);
        self.busy.remove(&(due_at(&name), slot));
        self.idle.remove(&(name.changed_at, slot));
        self.idle_by_owner.remove(&(name.owner, name.changed_at, slot));
    }
}
