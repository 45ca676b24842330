//! The machine: its records, its timers, and the second phase. `producing` has the requests of producers.

mod operating;
mod producing;
#[cfg(test)]
mod tests;
mod usual;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use liftbridge_commitlog::Record;
use liftbridge_coordinator::{Effects, Machine, Millis, Refused, SharedTable, TableUse, Ticket};
use liftbridge_partition::{Marker, Outcome, TransactionError};
use liftbridge_types::ProducerId;

use self::usual::UsualPartitions;
use crate::name::{AbortCause, Name, Phase};
use crate::record::{self, Slot};
use crate::requests::{AskOutcome, Ending, Rules};
use crate::table::{Table, bytes_of};

/// The record in this slot only proves that the coordinator still leads.
const PROOF_SLOT: Slot = 0;
/// How long `Ended` may lack its record. Usually the record of the next transaction replaces it, which saves a sync.
/// Without the record, a new coordinator only writes the markers again.
const ENDED_DELAY: Millis = 1000;
/// How long a request waits for the markers of a transaction.
const MARKERS_TIMEOUT: Millis = 1000;
/// How many names expire at once. Their records delay those of requests.
const EXPIRED_MAX: usize = 256;

/// The answer to a request that has waited.
#[derive(Debug, PartialEq, Eq)]
pub enum Woken {
    /// See [`Coordinator::next_endings`].
    Endings(Vec<Ending>),
    /// All markers are committed.
    Complete,
    /// Some are not.
    Late,
}

/// The names in one partition of `__transactions`.
#[derive(Debug)]
pub struct Coordinator {
    rules: Rules,
    now: Millis,
    table: Table,
    usual: UsualPartitions,
    /// The names with a record that is not committed.
    uncommitted: BTreeSet<Slot>,
    /// The decided transactions that the shell has not taken yet, and its request for them.
    untaken: BTreeSet<Slot>,
    taker: Option<Ticket>,
    /// The names that are `Ended` only in memory, and when their records are due.
    unwritten: BTreeSet<Slot>,
    write_at: Millis,
    /// The requests that wait for markers, oldest first: each with its name and the end of its wait.
    waiting: BTreeMap<Ticket, (Slot, Millis)>,
    effects: Effects<Woken>,
}

impl Machine for Coordinator {
    type Answer = Woken;

    const TABLE: &'static SharedTable = &SharedTable {
        label: "transactions",
        name: "the memory for transactional names in a partition of `__transactions`",
        unit: "bytes",
        remedy: "names that are idle for an hour make room by themselves; see `liftbridge-admin transactions list`",
    };
    const LOAD_TIMEOUT: Duration = Duration::from_secs(2);
    const FOLLOWS_LOG: bool = false;
    /// Without the record of a commit, it would abort that transaction.
    const NEEDS_ALL_RECORDS: bool = true;

    fn replay(&mut self, Record { key, value, .. }: &Record) -> Result<(), String> {
        let slot = key.as_deref().and_then(record::slot_in).ok_or("its key is no slot")?;
        let mut name = (!value.is_empty()).then(|| Name::decode(value.clone()).ok_or("it is malformed")).transpose()?;
        // The clock of the coordinator before may have been ahead, and readers must not wait for that.
        name.iter_mut().for_each(|name| name.began_at = name.began_at.min(self.now));
        if slot != PROOF_SLOT {
            self.table.put(slot, name);
        }
        Ok(())
    }

    fn pass_time(&mut self, now: Millis) {
        self.now = self.now.max(now);
        while let Some(mut name) = self.next_to_time_out().filter(|name| name.timeout_at() <= self.now).cloned() {
            name.force_abort(AbortCause::TimedOut);
            self.store(name);
        }
        while let Some(first) = self.waiting.first_entry().filter(|first| first.get().1 <= self.now) {
            self.effects.answers.push((first.remove_entry().0, Woken::Late));
        }
        while self.write_at <= self.now
            && let Some(slot) = self.unwritten.pop_first()
        {
            self.write(slot);
        }
        while self.effects.records.len() < EXPIRED_MAX
            && let Some(name) = self.table.longest_idle().filter(|name| after(name, self.rules.expiry) <= self.now)
        {
            self.remove(self.table.slot_for(&name.name));
        }
    }

    fn deadline(&self) -> Option<Millis> {
        let times = [
            self.next_to_time_out().map(Name::timeout_at),
            self.waiting.first_key_value().map(|(_, (_, end))| *end),
            self.unwritten.first().map(|_| self.write_at),
            self.table.longest_idle().map(|name| after(name, self.rules.expiry)),
        ];
        times.into_iter().flatten().min()
    }

    fn effects(&mut self) -> &mut Effects<Woken> {
        &mut self.effects
    }

    fn on_committed(&mut self) {
        self.uncommitted = self.effects.records.iter().filter_map(|it| record::slot_in(it.key.as_ref()?)).collect();
    }

    fn table_use(&self) -> TableUse {
        self.table.holdings.table_use(self.rules.bytes_max)
    }
}

impl Coordinator {
    /// The machine of a partition without records.
    pub fn new(rules: Rules, now: Millis) -> Self {
        let (table, usual, uncommitted, untaken, unwritten, waiting, effects) = Default::default();
        Self { rules, now, table, usual, uncommitted, untaken, taker: None, unwritten, write_at: now, waiting, effects }
    }

    /// Whether this producer has a name, and all records of that name are committed.
    pub fn is_stored(&self, id: ProducerId) -> bool {
        self.table.with_id(id).is_some_and(|name| !self.uncommitted.contains(&self.table.slot_for(&name.name)))
    }

    /// Hands out all decided transactions again, because their markers may not be on their way.
    pub fn repeat_endings(&mut self) {
        let ending = self.table.busy().filter(|name| name.phase != Phase::Open);
        self.untaken = ending.map(|name| self.table.slot_for(&name.name)).collect();
    }

    /// Answers with the transactions whose markers have to be written, as soon as there are any.
    pub fn next_endings(&mut self, ticket: Ticket) {
        self.effects.answers.extend(self.taker.replace(ticket).map(|former| (former, Woken::Late)));
        self.hand_out();
    }

    /// All participants have committed this marker. Returns whether that is news.
    pub fn complete(&mut self, marker: &Marker) -> bool {
        let is_due = |name: &&Name| name.serial == marker.serial && name.phase == Phase::Ending(marker.outcome);
        let Some(mut name) = self.table.with_id(marker.producer.id).filter(is_due).cloned() else { return false };
        let slot = self.table.slot_for(&name.name);
        name.phase = Phase::Ended(marker.outcome);
        self.usual.note(slot, std::mem::take(&mut name.participants));
        self.table.put(slot, Some(name));
        self.untaken.remove(&slot);
        if self.unwritten.is_empty() {
            self.write_at = self.now + ENDED_DELAY;
        }
        self.unwritten.insert(slot);
        let woken = self.waiting.extract_if(.., |_, (awaited, _)| *awaited == slot);
        self.effects.answers.extend(woken.map(|(ticket, _)| (ticket, Woken::Complete)));
        true
    }

    /// Answers when the markers of this producer are committed, or after a second.
    pub fn await_markers(&mut self, id: Option<ProducerId>, ticket: Ticket) {
        match id.and_then(|id| self.table.with_id(id)).filter(|name| matches!(name.phase, Phase::Ending(_))) {
            Some(name) => {
                _ = self.waiting.insert(ticket, (self.table.slot_for(&name.name), self.now + MARKERS_TIMEOUT))
            }
            None => self.effects.answers.push((ticket, Woken::Complete)),
        }
    }

    /// The marker for a transaction that is open in a partition. `None` = it may stay open. An unknown one is aborted.
    pub fn outcome_of(&mut self, AskOutcome { producer, participant }: AskOutcome) -> Option<Marker> {
        let abort = |serial| Marker { producer, serial, outcome: Outcome::Abort };
        let marker = match self.table.with_id(producer.id) {
            None => abort(u64::MAX),
            Some(name) if name.phase == Phase::Empty => abort(name.serial),
            Some(name) if name.writer != producer => abort(name.serial.saturating_sub(1)),
            Some(name) if name.phase.is_under_way() && !name.participants.contains(&participant) => {
                abort(name.serial.saturating_sub(1))
            }
            Some(name) => name.marker(name.phase.outcome()?),
        };
        // A replaced coordinator would not know the newest transaction. It cannot commit a record.
        self.write(PROOF_SLOT);
        Some(marker)
    }

    fn next_to_time_out(&self) -> Option<&Name> {
        self.table.busy().next().filter(|name| name.phase == Phase::Open)
    }

    fn hand_out(&mut self) {
        let Some(ticket) = self.taker.take_if(|_| !self.untaken.is_empty()) else { return };
        let endings = std::mem::take(&mut self.untaken).into_iter().filter_map(|slot| {
            let name = self.table.get(slot)?;
            Some(Ending {
                marker: name.marker(name.phase.outcome()?),
                participants: name.participants.iter().copied().collect(),
            })
        });
        self.effects.answers.push((ticket, Woken::Endings(endings.collect())));
    }

    /// Stores a name that may take more memory now. Its owner's idle names make room, and no other user's.
    fn store_grown(&mut self, name: Name) -> Result<(), TransactionError> {
        let held = self.table.named(&name.name).filter(|known| known.owner == name.owner).map_or(0, bytes_of);
        let (more, owner) = (bytes_of(&name).saturating_sub(held), name.owner.as_ref());
        while more > 0 && !self.table.holdings.share(owner, self.rules.bytes_max).allows(more) {
            let idle = self.table.longest_idle_of(owner).filter(|idle| idle.name != name.name);
            let Some(idle) = idle.filter(|idle| after(idle, self.rules.expiry_min) <= self.now) else {
                self.effects.refusals.push(Refused { table: Self::TABLE, owner: name.owner });
                return Err(TransactionError::Full);
            };
            self.remove(self.table.slot_for(&idle.name));
        }
        self.store(name);
        Ok(())
    }

    /// A repeated request changes nothing, and costs no record.
    fn store(&mut self, name: Name) {
        let slot = self.table.slot_for(&name.name);
        let before = self.table.get(slot);
        if before == Some(&name) {
            return;
        }
        if matches!(name.phase, Phase::Ending(_)) && before.is_some_and(|before| before.phase == Phase::Open) {
            self.untaken.insert(slot);
        }
        let has_record = before.is_some_and(|before| self.usual.cover(slot, before, &name));
        if name.phase == Phase::Empty {
            // The slot may be another user's now.
            self.usual.forget(slot);
        }
        self.table.put(slot, Some(Name { changed_at: self.now, ..name }));
        if !has_record {
            self.write(slot);
        }
        self.hand_out();
    }

    fn remove(&mut self, slot: Slot) {
        self.table.put(slot, None);
        self.write(slot);
    }

    fn write(&mut self, slot: Slot) {
        let name = self.table.get(slot);
        let widened = name.and_then(|name| self.usual.add_to(slot, name, self.rules.participants_max));
        let stored = widened.or_else(|| name.cloned()).map(|name| self.by_wall_clock(name));
        let record = record::message(slot, stored.as_ref());
        self.uncommitted.insert(slot);
        self.unwritten.remove(&slot);
        // Many partitions join at once, and each record has all before it.
        self.effects.records.pop_if(|last| last.key == record.key);
        self.effects.records.push(record);
    }

    /// The name with the times that records and operators get.
    fn by_wall_clock(&self, name: Name) -> Name {
        let clock = self.effects.wall_clock;
        Name { began_at: clock.time_of(name.began_at), changed_at: clock.time_of(name.changed_at), ..name }
    }
}

/// When a name has been idle for this long.
fn after(name: &Name, idle: Duration) -> Millis {
    name.changed_at.saturating_add(millis(idle))
}

fn millis(time: Duration) -> Millis {
    time.as_millis().try_into().unwrap_or(Millis::MAX)
}
