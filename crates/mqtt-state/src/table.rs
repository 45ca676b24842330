//! A sorted table on a partition of an internal stream. Each entry is one record, and its key there is a slot.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::RangeBounds;

use bytes::Bytes;
use liftbridge_auth::Owner;
use liftbridge_commitlog::Record;
use liftbridge_coordinator::{Effects, Holdings, Millis, Refused, SharedTable, Slot, Slots, TableUse};
use liftbridge_types::{Message, Offset};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::calls::MqttError;
use crate::encoding::{decode, encode};

/// The most entries that expire in one step, so that requests get their turn.
pub(crate) const EXPIRED_AT_ONCE_MAX: usize = 1000;

pub(crate) trait Entry: Clone + Serialize + DeserializeOwned {
    type Key: Clone + Debug + Ord;
    const MEMORY: &'static SharedTable;
    const TABLE_BYTES_MAX: u64;

    fn key(&self) -> &Self::Key;
    fn owner(&self) -> Option<&Owner>;
    fn memory_bytes(&self) -> u64;
    /// The time from which its expiry counts.
    fn stored_time(&mut self) -> Option<&mut Millis>;
}

#[derive(Debug)]
struct Row<E> {
    slot: Slot,
    entry: Box<E>,
}

#[derive(Debug)]
pub(crate) struct Table<E: Entry> {
    rows: BTreeMap<E::Key, Row<E>>,
    /// The newest entry of each slot with its offset, while the log is read.
    replayed: BTreeMap<Slot, (Offset, Box<E>)>,
    slots: Slots,
    holdings: Holdings,
    pub(crate) effects: Effects<()>,
}

impl<E: Entry> Default for Table<E> {
    fn default() -> Self {
        Self {
            rows: BTreeMap::new(),
            replayed: BTreeMap::new(),
            slots: Slots::default(),
            holdings: Holdings::default(),
            effects: Effects::default(),
        }
    }
}

impl<E: Entry> Table<E> {
    pub(crate) fn replay(&mut self, record: &Record) -> Result<(), String> {
        let key = record.key.as_deref().and_then(|key| key.try_into().ok());
        let slot = Slot::from_be_bytes(key.ok_or("its key is no slot")?);
        self.slots.free(slot);
        self.replayed.remove(&slot);
        if !record.value.is_empty() {
            self.replayed.insert(slot, (record.offset, decode(&record.value)?));
        }
        Ok(())
    }

    /// Ends the replay. Of two entries with one key, which only damage leaves, the newer one counts.
    pub(crate) fn begin(&mut self) {
        let mut replayed = Vec::from_iter(std::mem::take(&mut self.replayed));
        replayed.sort_by_key(|(_, (offset, _))| *offset);
        for (slot, (_, entry)) in replayed {
            self.remove(entry.key());
            self.slots.keep(slot);
            self.link(Row { slot, entry });
        }
    }

    pub(crate) fn get(&self, key: &E::Key) -> Option<&E> {
        self.rows.get(key).map(|row| &*row.entry)
    }

    pub(crate) fn range<R: RangeBounds<E::Key>>(&self, keys: R) -> impl Iterator<Item = &E> {
        self.rows.range(keys).map(|(_, row)| &*row.entry)
    }

    /// Refuses an entry that would take its owner beyond its share.
    pub(crate) fn check_room(&mut self, entry: &E) -> Result<(), MqttError> {
        let replaced = self.get(entry.key()).filter(|before| before.owner() == entry.owner());
        let growth = entry.memory_bytes().saturating_sub(replaced.map_or(0, E::memory_bytes));
        if growth == 0 || self.holdings.share(entry.owner(), E::TABLE_BYTES_MAX).allows(growth) {
            return Ok(());
        }
        self.effects.refusals.push(Refused { table: E::MEMORY, owner: entry.owner().cloned() });
        Err(MqttError::Full(format!("this client has its share of {}: {}", E::MEMORY.name, E::MEMORY.remedy)))
    }

    pub(crate) fn put(&mut self, entry: E) {
        let slot = self.unlink(entry.key()).unwrap_or_else(|| self.slots.take());
        self.write(slot, self.record_of(&entry));
        self.link(Row { slot, entry: Box::new(entry) });
    }

    pub(crate) fn remove(&mut self, key: &E::Key) {
        if let Some(slot) = self.unlink(key) {
            self.slots.free(slot);
            self.write(slot, Bytes::new());
        }
    }

    pub(crate) fn table_use(&self) -> TableUse {
        self.holdings.table_use(E::TABLE_BYTES_MAX)
    }

    /// The next leader compares the entry's time with the wall clock.
    fn record_of(&self, entry: &E) -> Bytes {
        let clock = self.effects.wall_clock;
        if clock.lead == 0 {
            return encode(entry);
        }
        let mut entry = entry.clone();
        entry.stored_time().into_iter().for_each(|time| *time = clock.time_of(*time));
        encode(&entry)
    }

    fn link(&mut self, row: Row<E>) {
        self.holdings.add(row.entry.owner(), row.entry.memory_bytes());
        self.rows.insert(row.entry.key().clone(), row);
    }

    fn unlink(&mut self, key: &E::Key) -> Option<Slot> {
        let Row { slot, entry } = self.rows.remove(key)?;
        self.holdings.remove(entry.owner(), entry.memory_bytes());
        Some(slot)
    }

    fn write(&mut self, slot: Slot, value: Bytes) {
        let key = Some(Bytes::copy_from_slice(&slot.to_be_bytes()));
        self.effects.records.push(Message { key, value, headers: Vec::new() });
    }
}

#[cfg(test)]
pub(crate) mod testing {
    use liftbridge_coordinator::{Machine, Millis};
    use liftbridge_types::Timestamp;

    use super::*;

    pub(crate) fn record_of(Message { key, value, headers }: Message) -> Record {
        Record { offset: Offset::ZERO, time: Timestamp::EPOCH, key, value, headers }
    }

    /// The machine of the next leader.
    pub(crate) fn reloaded<M: Machine + Default>(machine: &mut M, now: Millis) -> M {
        let mut next = M::default();
        machine.effects().records.iter().for_each(|record| next.replay(&record_of(record.clone())).unwrap());
        next.begin(now);
        next.pass_time(now);
        next
    }
}
