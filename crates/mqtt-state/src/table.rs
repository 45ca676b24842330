//! What both tables need of a partition of an internal stream: the key of each record is a slot, and each user has a
//! share of the memory.

use std::collections::BTreeMap;

use bytes::Bytes;
use liftbridge_auth::Owner;
use liftbridge_commitlog::Record;
use liftbridge_coordinator::{Effects, Holdings, Millis, Refused, SharedTable, Slot, Slots, TableUse};
use liftbridge_types::{Message, Offset};

use crate::calls::MqttError;
use crate::encoding::DecodeError;

/// The most entries that expire in one step, so that requests get their turn.
pub(crate) const EXPIRED_AT_ONCE_MAX: usize = 1000;

/// The record of a table.
pub(crate) trait TableRecord: Sized {
    const MEMORY: &'static SharedTable;
    const TABLE_BYTES_MAX: u64;

    fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError>;
    fn to_bytes(&self) -> Bytes;
}

#[derive(Debug)]
pub(crate) struct Table<R> {
    /// The newest record of each slot with its offset, while the log is read.
    replayed: BTreeMap<Slot, (Offset, R)>,
    slots: Slots,
    pub(crate) holdings: Holdings,
    pub(crate) effects: Effects<()>,
}

impl<R> Default for Table<R> {
    fn default() -> Self {
        Self {
            replayed: BTreeMap::new(),
            slots: Slots::default(),
            holdings: Holdings::default(),
            effects: Effects::default(),
        }
    }
}

impl<R: TableRecord> Table<R> {
    pub(crate) fn replay(&mut self, record: &Record) -> Result<(), String> {
        let key = record.key.as_deref().and_then(|key| key.try_into().ok());
        let slot = Slot::from_be_bytes(key.ok_or("its key is no slot")?);
        self.slots.free(slot);
        self.replayed.remove(&slot);
        if !record.value.is_empty() {
            let decoded = R::from_bytes(&record.value).map_err(|error| error.to_string())?;
            self.replayed.insert(slot, (record.offset, decoded));
        }
        Ok(())
    }

    /// Ends the replay, and returns the records in their order. Damage can leave two for one entry.
    pub(crate) fn take_replayed(&mut self) -> Vec<(Slot, R)> {
        let mut replayed = Vec::from_iter(std::mem::take(&mut self.replayed));
        replayed.sort_by_key(|(_, (offset, _))| *offset);
        replayed.iter().for_each(|(slot, _)| self.slots.keep(*slot));
        replayed.into_iter().map(|(slot, (_, record))| (slot, record)).collect()
    }

    /// Refuses a change that would take its owner beyond its share.
    pub(crate) fn check_room(&mut self, owner: Option<&Owner>, growth: u64) -> Result<(), MqttError> {
        if growth == 0 || self.holdings.share(owner, R::TABLE_BYTES_MAX).allows(growth) {
            return Ok(());
        }
        self.effects.refusals.push(Refused { table: R::MEMORY, owner: owner.cloned() });
        Err(MqttError::Full(format!("this client has its share of {}: {}", R::MEMORY.name, R::MEMORY.remedy)))
    }

    pub(crate) fn new_slot(&mut self) -> Slot {
        self.slots.take()
    }

    pub(crate) fn write(&mut self, slot: Slot, record: &R) {
        self.push(slot, record.to_bytes());
    }

    pub(crate) fn delete(&mut self, slot: Slot) {
        self.slots.free(slot);
        self.push(slot, Bytes::new());
    }

    /// A time of the machine as a record has it. The next leader compares that with the wall clock.
    pub(crate) fn wall_time(&self, time: Millis) -> Millis {
        self.effects.wall_clock.time_of(time)
    }

    pub(crate) fn table_use(&self) -> TableUse {
        self.holdings.table_use(R::TABLE_BYTES_MAX)
    }

    fn push(&mut self, slot: Slot, value: Bytes) {
        let key = Some(Bytes::copy_from_slice(&slot.to_be_bytes()));
        self.effects.records.push(Message { key, value, headers: Vec::new() });
    }
}

#[cfg(test)]
pub(crate) mod testing {
    use liftbridge_coordinator::Machine;
    use liftbridge_types::Timestamp;

    use super::*;

    pub(crate) fn record_of(Message { key, value, headers }: Message) -> Record {
        Record { offset: Offset::ZERO, time: Timestamp::EPOCH, key, value, headers }
    }

    /// The machine of the next leader. Its effects begin with the records that it has read, so it can be reloaded too.
    pub(crate) fn reloaded<M: Machine + Default>(machine: &mut M, now: Millis) -> M {
        let mut next = M::default();
        next.effects().records.clone_from(&machine.effects().records);
        machine.effects().records.iter().for_each(|record| next.replay(&record_of(record.clone())).unwrap());
        next.begin(now);
        next.pass_time(now);
        next
    }
}
