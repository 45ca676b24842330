//! The states in one partition of `__queues`. The leaders of the queues' partitions load and write them.
//!
//! The coordinator stores no record without those before it, and a head follows its pages. So `next_offset` never
//! passes a pending message that no page lists, wherever a write ends.

mod record;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_auth::Owner;
use liftbridge_commitlog::Record;
use liftbridge_coordinator::{Effects, Holdings, Machine, Millis, SharedTable, Slot, Slots, TableUse};
use liftbridge_types::internal_streams::QUEUES;
use liftbridge_types::{Offset, PartitionId, StreamId};

use crate::progress::Progress;
use crate::state::{Head, Page, Phase, State, StateId, StreamPartition};
use record::{Entry, StoredHead};

/// All states of a server: those that it keeps in `__queues`, and those of the partitions that it leads.
pub const MEMORY: SharedTable = SharedTable {
    label: "queue_states",
    name: "the memory for queues",
    unit: "bytes",
    remedy: "let workers settle their messages, delete queues that are not used, or raise `limits.queues.bytes`",
};

/// The memory of a state without pages, and that of a page besides its bytes.
const STATE_BYTES: u64 = 512;
const PAGE_BYTES: u64 = 96;
/// A replay whose server has crashed holds up the next one for this long.
const LEASE_MILLIS: Millis = 60_000;

/// The partition of `__queues` that has all states of a queue. So its partitions share their writes.
pub fn store_partition_of(queue: u64) -> PartitionId {
    PartitionId::new(crc32fast::hash(&queue.to_be_bytes()) % QUEUES.partitions).unwrap_or_default()
}

/// What [`Store::load`] does about a state that does not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfMissing {
    /// The claim becomes the state.
    Create,
    /// Nothing is loaded, because there is no memory for another state.
    Skip,
}

/// Where a page comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PageSource {
    /// It was read from this slot of the log, and needs no write.
    Log(Slot),
    /// It is a change that has to be written.
    Change,
}

/// The machine of one partition of `__queues`.
#[derive(Debug, Default)]
pub struct Store {
    bytes_max: u64,
    /// The newest entry of each slot with its offset, while the log is read.
    replayed: BTreeMap<Slot, (Offset, Entry)>,
    has_damage: bool,
    states: BTreeMap<StateId, StoredState>,
    slots: Slots,
    holdings: Holdings,
    /// The memory of the pages of each queue that has any.
    page_bytes: BTreeMap<u64, u64>,
    effects: Effects<()>,
}

#[derive(Debug)]
struct StoredState {
    slot: Slot,
    head: Head,
    owner: Option<Owner>,
    pages: BTreeMap<u64, StoredPage>,
    /// See [`StoredHead::digest`].
    digest: u32,
    /// See [`Store::begin_lease`]. It is not stored.
    leased_at: Option<Millis>,
}

#[derive(Debug)]
struct StoredPage {
    slot: Slot,
    bytes: Box<[u8]>,
    has_dead_lettering: bool,
}

impl Machine for Store {
    type Answer = ();
    const TABLE: &'static SharedTable = &MEMORY;
    const LOAD_TIMEOUT: Duration = Duration::from_secs(2);
    const FOLLOWS_LOG: bool = false;
    const NEEDS_ALL_RECORDS: bool = true;
    const NEEDS_ORDER: bool = true;

    fn replay(&mut self, Record { offset, key, value, .. }: &Record) -> Result<(), String> {
        let slot = record::slot(key.as_deref().unwrap_or_default()).map_err(|error| error.to_string())?;
        self.replayed.remove(&slot);
        let entry = match record::decode(value) {
            Ok(entry) => entry,
            Err(error) => {
                self.has_damage = true;
                return Err(error.to_string());
            }
        };

        self.slots.free(slot);
        if let Some(entry) = entry {
            self.replayed.insert(slot, (*offset, entry));
        }
        Ok(())
    }

    fn on_damage(&mut self, _end: Offset) {
        self.has_damage = true;
    }

    fn begin(&mut self, now: Millis) {
        let mut entries = Vec::from_iter(std::mem::take(&mut self.replayed));
        // Heads first. Of two entries for the same thing, which only damage leaves, the newer one counts.
        entries.sort_by_key(|(_, (offset, entry))| (matches!(entry, Entry::Page(..)), std::cmp::Reverse(*offset)));
        let mut stored_heads = Vec::new();
        for (slot, (_, entry)) in entries {
            let is_kept = match entry {
                Entry::Head(stored) if !self.states.contains_key(&stored.head.id) => {
                    self.add(slot, stored.head, stored.owner.clone());
                    stored_heads.push(stored);
                    true
                }
                Entry::Page(id, page)
                    if self.states.get(&id).is_some_and(|it| !it.pages.contains_key(&page.number)) =>
                {
                    self.set_page(id, &page, PageSource::Log(slot));
                    true
                }
                _ => false,
            };
            if is_kept {
                self.slots.keep(slot);
            } else {
                self.effects.records.push(record::of_free(slot));
            }
        }

        // A lost page would make its pending messages look done. So the state goes back to its first page, and the
        // queue redelivers from there. The new term makes the leader load it again.
        for StoredHead { head, floor, digest, .. } in stored_heads {
            // The replay that has loaded this state from the former leader may still be running.
            if head.write == 0 {
                self.begin_lease(head.id, now);
            }
            if self.has_damage
                && let Some(state) = self.states.get_mut(&head.id)
                && state.digest != digest
            {
                state.head = Head { next_offset: floor.min(head.next_offset), term: head.term + 1, ..head };
                self.write_head(head.id);
            }
        }
    }

    fn effects(&mut self) -> &mut Effects<()> {
        &mut self.effects
    }

    fn table_use(&self) -> TableUse {
        self.holdings.table_use(self.bytes_max)
    }
}

impl Store {
    /// A store without states. The broker keeps the server within `bytes_max`.
    pub fn new(bytes_max: u64) -> Self {
        Self { bytes_max, ..Self::default() }
    }

    /// Hands a state to the leader that claims it, and fences all that have loaded it before. Returns `None` if a later
    /// leader has loaded it, or if it is missing and is not created.
    pub fn load(&mut self, claim: Head, owner: Option<&Owner>, if_missing: IfMissing) -> Option<State> {
        if if_missing == IfMissing::Create && !self.states.contains_key(&claim.id) {
            let slot = self.slots.take();
            self.add(slot, claim, owner.cloned());
        }
        let state = self.states.get_mut(&claim.id)?;
        // A deposed leader must not take the state back from its successor.
        if claim.leader_epoch < state.head.leader_epoch {
            return None;
        }
        let leader_epoch = claim.leader_epoch;
        let term = state.head.term + 1;
        state.head = Head { leader_epoch, term, write: 0, confirmed: 0, ..state.head };
        self.write_head(claim.id);
        self.read(claim.id)
    }

    /// Reserves a state of replays for the call that has just loaded it, until that call saves it. Any server can
    /// replay, and fencing would stop the first of two only after both have run the same jobs. Other states need no
    /// lease, because only the leader of their partition loads them.
    pub fn begin_lease(&mut self, id: StateId, now: Millis) {
        if id.generation == StateId::REPLAYS {
            self.states.entry(id).and_modify(|state| state.leased_at = Some(now));
        }
    }

    /// Whether a load of this state has to wait. A clock that is set back does not prolong the lease.
    pub fn is_leased(&self, id: StateId, now: Millis) -> bool {
        let leased_at = self.states.get(&id).and_then(|state| state.leased_at);
        leased_at.is_some_and(|start| (start..start.saturating_add(LEASE_MILLIS)).contains(&now))
    }

    /// Stores the changed pages and the head of a state. Returns `false` if it refuses them.
    pub fn save(&mut self, State { head, pages }: &State) -> bool {
        let Some(state) = self.states.get_mut(&head.id) else { return false };
        // Only the last load may write. A former leader would overwrite acks that its successor has confirmed.
        if state.head.leader_epoch != head.leader_epoch || state.head.term != head.term {
            return false;
        }

        // A write that arrives late would undo a newer one.
        if head.write <= state.head.write {
            return false;
        }
        // The store has lost a write that it had confirmed. This one lacks those pages, so their pending messages would
        // count as done.
        if state.head.write < head.confirmed {
            return false;
        }

        // A seek to an earlier offset deletes the pages of messages that are to be redelivered. Its head goes first,
        // because after a crash in between, those messages would count as done under the old head.
        let goes_back = head.next_offset < state.head.next_offset;
        state.head = *head;
        state.leased_at = None;
        if goes_back {
            self.write_head(head.id);
        }

        for page in pages {
            self.set_page(head.id, page, PageSource::Change);
        }
        self.write_head(head.id);
        true
    }

    /// One state with all its pages.
    pub fn read(&self, id: StateId) -> Option<State> {
        self.states.get(&id).map(|state| State { head: state.head, pages: state.pages().collect() })
    }

    /// The progress of each state of a queue.
    pub fn progress(&self, queue: u64, now: Millis) -> Vec<Progress> {
        let stream_partition = StreamPartition { stream: StreamId::new(0), partition: PartitionId::default() };
        let later = self.states.range(StateId { queue, generation: StateId::REPLAYS + 1, stream_partition }..);
        let progress = |(_, state): (_, &StoredState)| {
            let mut progress = Progress::of(state.head);
            for page in state.pages() {
                for mut pending in page.pending {
                    // No leader ends a saved lock before a worker comes.
                    if matches!(pending.phase, Phase::InFlight { until, .. } if until < now) {
                        pending.release_lock();
                    }
                    progress.add(&pending);
                }
                progress.add_deferred(page.number, &page.deferred, now);
            }
            progress
        };
        later.take_while(|(id, _)| id.queue == queue).map(progress).collect()
    }

    /// All states.
    pub fn ids(&self) -> impl Iterator<Item = StateId> {
        self.states.keys().copied()
    }

    /// The states in which a message waits for its copy.
    pub fn with_dead_lettering(&self) -> impl Iterator<Item = StateId> {
        self.states
            .iter()
            .filter(|(_, state)| state.pages.values().any(|page| page.has_dead_lettering))
            .map(|(id, _)| *id)
    }

    /// Deletes a state whose queue or stream is gone.
    pub fn remove(&mut self, id: StateId) {
        for number in Vec::from_iter(self.states.get(&id).iter().flat_map(|state| state.pages.keys().copied())) {
            self.set_page(id, &Page::empty(number), PageSource::Change);
        }
        let Some(StoredState { slot, owner, .. }) = self.states.remove(&id) else { return };
        self.holdings.remove(owner.as_ref(), STATE_BYTES);
        self.slots.free(slot);
        self.effects.records.push(record::of_free(slot));
    }

    /// The memory of its states, by the owners of their queues.
    pub fn holdings(&self) -> &Holdings {
        &self.holdings
    }

    /// The memory of the pages of one queue.
    pub fn page_bytes_of(&self, queue: u64) -> u64 {
        self.page_bytes.get(&queue).copied().unwrap_or(0)
    }

    fn add(&mut self, slot: Slot, head: Head, owner: Option<Owner>) {
        self.holdings.add(owner.as_ref(), STATE_BYTES);
        self.states
            .insert(head.id, StoredState { slot, head, owner, pages: BTreeMap::new(), digest: 0, leased_at: None });
    }

    /// Replaces a page. An empty one is deleted.
    fn set_page(&mut self, id: StateId, page: &Page, source: PageSource) {
        let Some(state) = self.states.get_mut(&id) else { return };
        let before = state.pages.remove(&page.number);
        let queue_bytes = self.page_bytes.entry(id.queue).or_default();
        if let Some(before) = &before {
            state.digest = state.digest.wrapping_sub(crc32fast::hash(&before.bytes));
            self.holdings.remove(state.owner.as_ref(), PAGE_BYTES + before.bytes.len() as u64);
            *queue_bytes -= PAGE_BYTES + before.bytes.len() as u64;
        }
        if page.is_empty() {
            if *queue_bytes == 0 {
                self.page_bytes.remove(&id.queue);
            }
            if let Some(before) = before {
                self.slots.free(before.slot);
                self.effects.records.push(record::of_free(before.slot));
            }
            return;
        }

        let slot = match (source, &before) {
            (PageSource::Log(slot), _) => slot,
            (PageSource::Change, Some(before)) => before.slot,
            (PageSource::Change, None) => self.slots.take(),
        };
        let bytes = page.encode().into_boxed_slice();
        state.digest = state.digest.wrapping_add(crc32fast::hash(&bytes));
        self.holdings.add(state.owner.as_ref(), PAGE_BYTES + bytes.len() as u64);
        *queue_bytes += PAGE_BYTES + bytes.len() as u64;
        if source == PageSource::Change && before.is_none_or(|before| before.bytes != bytes) {
            self.effects.records.push(record::of_page(slot, id, &bytes));
        }
        let has_dead_lettering =
            page.pending.iter().any(|pending| matches!(pending.phase, Phase::DeadLettering { .. }));
        state.pages.insert(page.number, StoredPage { slot, bytes, has_dead_lettering });
    }

    fn write_head(&mut self, id: StateId) {
        let Some(StoredState { slot, head, owner, pages, digest, .. }) = self.states.get(&id) else { return };
        let floor = pages.keys().next().map_or(head.next_offset, |number| Page::span(*number).start);
        let stored = StoredHead { head: *head, floor, digest: *digest, owner: owner.clone() };
        self.effects.records.push(record::of_head(*slot, &stored));
    }
}

impl StoredState {
    fn pages(&self) -> impl Iterator<Item = Page> {
        self.pages.values().map(|page| Page::decode(&page.bytes).expect("the store has encoded the page"))
    }
}
