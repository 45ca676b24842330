//! The memory for the producers and message ids of all partitions of a server.
//!
//! The partition that finds a limit exceeded makes room in the largest state, whichever partition has it. So a quiet
//! partition with a large state cannot starve the others. No thread ever holds the locks of two states.
//!
//! A new producer needs room in the share of its owner. Room is made with idle producers: first with those of that
//! owner, of the largest owner, and without an owner. So a user who fills the memory does not push out the others.

use std::collections::BTreeMap;
use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use liftbridge_auth::{Owner, Share};
use liftbridge_replication::{ProducerTable, Producers};
use liftbridge_types::{ProducerId, Timestamp};
use parking_lot::Mutex;

use crate::producers::owners::Owners;

/// A state that has to shrink loses at least its size divided by this, so that the next append finds room.
const SHRINK_DIVISOR: usize = 8;
/// The part of the memory for producers that new producers cannot take: the limit divided by this. It is left for the
/// known ones, and for the partitions that this server follows.
const RESERVE_DIVISOR: usize = 16;
/// An owner may hold this many times the memory that stays free. With the usual half, a server with one user would hold
/// only half as many producers as its setting says. So one owner gets 7/8 of the limit, and leaves 1/16 for the others.
const SHARE_FACTOR: usize = 14;
/// For how long after a refusal the largest owner counts as being at the end of its share.
const REFUSAL_SHOWN: Duration = Duration::from_secs(60);
/// The shortest time between two searches of all partitions for idle producers.
const SEARCH_PAUSE: Duration = Duration::from_secs(1);

/// The limits on what the partitions of a server remember.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerLimits {
    /// Most bytes of memory for producers.
    pub producers_bytes_max: usize,
    /// Most bytes of memory for message ids.
    pub ids_bytes_max: usize,
    /// How long after its last message a partition forgets a producer.
    pub expire_after: Duration,
}

impl Default for ProducerLimits {
    fn default() -> Self {
        let bytes = 64 * 1024 * 1024;
        Self { producers_bytes_max: bytes, ids_bytes_max: bytes, expire_after: Duration::from_hours(24) }
    }
}

/// The bytes of producers and of ids.
#[derive(Debug, Default)]
struct Used {
    producers: AtomicUsize,
    ids: AtomicUsize,
}

/// How full the memory for producers is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerMemoryUse {
    /// The owner that holds the most, if a new producer was refused lately.
    pub owner: Option<Owner>,
    /// The limit, the use, and what that owner holds.
    pub share: Share,
}

/// What the last search of all partitions has found.
#[derive(Debug, Default)]
struct Search {
    at: Option<Timestamp>,
    /// The bytes of each owner, with the producers that it got since while memory was short.
    held: BTreeMap<Option<Owner>, usize>,
    refused_at: Option<Timestamp>,
}

type TellRefusal = Box<dyn Fn(Option<&Owner>) + Send + Sync>;

/// The states that are in memory.
pub(crate) struct ProducerMemory {
    pub(crate) limits: ProducerLimits,
    /// It replaces the time in `limits` when the cluster agrees on another one.
    pub(crate) expire_after: parking_lot::RwLock<Duration>,
    pub(crate) salt: u64,
    used: Arc<Used>,
    states: Mutex<Vec<Weak<HeldProducers>>>,
    search: Mutex<Search>,
    tell_refusal: OnceLock<TellRefusal>,
}

/// What is in memory now.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ProducerCensus {
    pub(crate) producer_count: usize,
    pub(crate) producers_bytes: usize,
    pub(crate) id_count: usize,
    pub(crate) ids_bytes: usize,
    /// The shortest time for which a partition with ids remembers them.
    pub(crate) shortest_window: Option<Duration>,
}

/// The state of one partition. Its memory counts until it is dropped.
#[derive(Debug)]
pub(crate) struct HeldProducers {
    state: Mutex<Producers>,
    /// Locked only while `state` is.
    owners: Mutex<Owners>,
    window_millis: AtomicU64,
    own: Used,
    of_server: Arc<Used>,
}

impl ProducerMemory {
    pub(crate) fn new(limits: ProducerLimits) -> Self {
        let (salt, states) = (RandomState::new().hash_one(()), Mutex::default());
        Self {
            expire_after: limits.expire_after.into(),
            limits,
            salt,
            used: Arc::default(),
            states,
            search: Mutex::default(),
            tell_refusal: OnceLock::new(),
        }
    }

    /// Begins to count a state.
    pub(crate) fn hold(&self, state: Producers, window: Duration) -> Arc<HeldProducers> {
        let (own, of_server) = (Used::default(), Arc::clone(&self.used));
        let (state, owners) = (Mutex::new(state), Mutex::default());
        let held = Arc::new(HeldProducers { state, owners, window_millis: 0.into(), own, of_server });
        held.set_window(window);
        held.with(|_| ());
        let mut states = self.states.lock();
        if states.len() == states.capacity() {
            states.retain(|state| state.strong_count() > 0);
        }
        states.push(Arc::downgrade(&held));
        held
    }

    /// Whether the owner has room for a producer that a partition does not know yet.
    pub(crate) fn takes_new_producer(&self, owner: Option<&Owner>, now: Timestamp) -> bool {
        self.make_room(now);
        if self.has_room_beside(self.producers_bytes()) {
            return true;
        }
        self.forget_idle_producers(owner, now);
        let (mut search, key) = (self.search.lock(), owner.cloned());
        if self.has_room_beside(search.held.get(&key).copied().unwrap_or(0)) {
            *search.held.entry(key).or_default() += ProducerTable::PRODUCER_BYTES_MIN;
            return true;
        }
        search.refused_at = Some(now);
        drop(search);
        self.tell_refusal.get().inspect(|tell| tell(owner));
        false
    }

    pub(crate) fn on_refusal(&self, tell: TellRefusal) {
        self.tell_refusal.get_or_init(|| tell);
    }

    /// Idle producers stay until their room is needed. So only a refusal shows that an owner has used up its share.
    pub(crate) fn present_use(&self, now: Timestamp) -> ProducerMemoryUse {
        let search = self.search.lock();
        let is_short = search.refused_at.is_some_and(|at| now.since(at) < REFUSAL_SHOWN);
        let (owner, held) = search.largest().filter(|_| is_short).unzip();
        let (size, used) = (self.limits.producers_bytes_max as u64, self.producers_bytes() as u64);
        ProducerMemoryUse { owner: owner.cloned(), share: Share { size, used, held: held.unwrap_or(0) as u64 } }
    }

    /// Shrinks states until both limits hold.
    pub(crate) fn make_room(&self, now: Timestamp) {
        if self.producers_bytes() > self.new_producers_bytes_max() {
            self.forget_idle_producers(None, now);
            let limit = self.limits.producers_bytes_max;
            self.force(limit, |used| &used.producers, |state, bytes| state.table.force_to(bytes));
        }
        self.force(self.limits.ids_bytes_max, |used| &used.ids, |state, bytes| state.ids.force_to(bytes));
    }

    /// Counts what is in memory.
    pub(crate) fn census(&self, now: Timestamp) -> ProducerCensus {
        let (producers_bytes, ids_bytes) =
            (self.used.producers.load(Ordering::Relaxed), self.used.ids.load(Ordering::Relaxed));
        let mut census = ProducerCensus { producers_bytes, ids_bytes, ..ProducerCensus::default() };
        for held in self.all() {
            let window = Duration::from_millis(held.window_millis.load(Ordering::Relaxed));
            let state = held.state.lock();
            census.producer_count += state.table.len();
            census.id_count += state.ids.len();
            let kept = (!state.ids.is_empty()).then(|| state.ids.kept_window(now, window));
            census.shortest_window = census.shortest_window.into_iter().chain(kept).min();
        }
        census
    }

    fn new_producers_bytes_max(&self) -> usize {
        self.limits.producers_bytes_max - self.limits.producers_bytes_max / RESERVE_DIVISOR
    }

    fn all(&self) -> Vec<Arc<HeldProducers>> {
        self.states.lock().iter().filter_map(Weak::upgrade).collect()
    }

    fn producers_bytes(&self) -> usize {
        self.used.producers.load(Ordering::Relaxed)
    }

    /// Whether an owner that holds this much may have one more producer.
    fn has_room_beside(&self, held: usize) -> bool {
        let (size, used) = (self.new_producers_bytes_max() as u64, self.producers_bytes() as u64);
        Share { size, used, held: (held / SHARE_FACTOR) as u64 }.allows(ProducerTable::PRODUCER_BYTES_MIN as u64)
    }

    /// Makes room for a new producer of `owner`, and finds out what each owner holds.
    fn forget_idle_producers(&self, owner: Option<&Owner>, now: Timestamp) {
        // Other partitions wait for the search, because its result decides about their new producers.
        let mut search = self.search.lock();
        // Above the limit, the next step would forget producers that are busy.
        let may_wait = self.producers_bytes() <= self.limits.producers_bytes_max;
        if may_wait && search.at.is_some_and(|at| at <= now && now.since(at) < SEARCH_PAUSE) {
            return;
        }
        let all = self.all();
        (search.at, search.held) = (Some(now), bytes_by_owner(&all));
        let giving_way = Vec::from_iter(search.largest().map(|(largest, _)| largest).into_iter().chain(owner));
        // The room has to last for the new producers until the next search.
        let excess = || self.producers_bytes().saturating_sub(self.limits.producers_bytes_max / 4 * 3);
        for held in &all {
            held.with(|state| {
                let spared = held.owners.lock().of_others(&giving_way);
                let bytes = state.table.bytes().saturating_sub(excess());
                state.table.shrink_sparing(bytes, now, |id| spared.binary_search(&id).is_ok());
            });
        }
        if !self.has_room_beside(0) {
            for held in &all {
                held.with(|state| state.table.shrink_to(state.table.bytes().saturating_sub(excess()), now));
            }
        }
        search.held = bytes_by_owner(&all);
    }

    fn force(&self, limit: usize, kind: fn(&Used) -> &AtomicUsize, shrink: fn(&mut Producers, usize)) {
        let bytes_of = |used: &Used| kind(used).load(Ordering::Relaxed);
        while bytes_of(&self.used) > limit
            && let Some(largest) = self.all().into_iter().max_by_key(|held| bytes_of(&held.own))
            && let bytes @ 1.. = bytes_of(&largest.own)
        {
            largest.with(|state| shrink(state, bytes - bytes.div_ceil(SHRINK_DIVISOR)));
        }
    }
}

impl fmt::Debug for ProducerMemory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProducerMemory").field("limits", &self.limits).field("used", &self.used).finish_non_exhaustive()
    }
}

impl Search {
    fn largest(&self) -> Option<(&Owner, usize)> {
        self.held.iter().filter_map(|(owner, held)| Some((owner.as_ref()?, *held))).max_by_key(|(_, held)| *held)
    }
}

fn bytes_by_owner(all: &[Arc<HeldProducers>]) -> BTreeMap<Option<Owner>, usize> {
    let mut bytes = BTreeMap::new();
    for held in all {
        held.with(|state| held.owners.lock().add_to(&mut bytes, &state.table));
    }
    bytes
}

impl HeldProducers {
    /// Notes the owner of a producer that is about to get into the state.
    pub(crate) fn note_owner(&self, id: ProducerId, owner: &Owner) {
        self.with(|state| self.owners.lock().note(id, owner, &state.table));
    }

    /// Reads or changes the state.
    pub(crate) fn with<T>(&self, work: impl FnOnce(&mut Producers) -> T) -> T {
        let mut state = self.state.lock();
        let result = work(&mut state);
        self.count(state.table.bytes(), state.ids.bytes());
        result
    }

    /// Notes the stream's window for ids, for the census.
    pub(crate) fn set_window(&self, window: Duration) {
        self.window_millis.store(u64::try_from(window.as_millis()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    fn count(&self, producers_bytes: usize, ids_bytes: usize) {
        let count = |own: &AtomicUsize, of_server: &AtomicUsize, bytes: usize| {
            let before = own.swap(bytes, Ordering::Relaxed);
            if before != bytes {
                of_server.fetch_add(bytes.wrapping_sub(before), Ordering::Relaxed);
            }
        };
        count(&self.own.producers, &self.of_server.producers, producers_bytes);
        count(&self.own.ids, &self.of_server.ids, ids_bytes);
    }
}

impl Drop for HeldProducers {
    fn drop(&mut self) {
        self.count(0, 0);
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_replication::{IdHash, Lifetimes, StoredBatch};
    use liftbridge_types::{Offset, ProducerEpoch, Sequence};

    use super::*;

    const LIFETIMES: Lifetimes = Lifetimes { producers: Duration::from_hours(24), ids: Duration::from_hours(1) };

    /// Adds a batch of a new producer, or with a new id.
    fn add(memory: &ProducerMemory, held: &HeldProducers, number: u64, is_id: bool, time: Timestamp) {
        let stamp = (!is_id).then(|| (ProducerId::wrapping(number), ProducerEpoch::default(), Sequence::ZERO));
        let ids = Vec::from_iter(is_id.then(|| (0, IdHash::of(&number.to_le_bytes()))));
        let offsets = Offset::new(number)..Offset::new(number + 1);
        let batch = StoredBatch { offsets, time, committed: Offset::new(number), stamp, is_kafka: false, ids: &ids };
        held.with(|state| state.apply(&batch, LIFETIMES));
        memory.make_room(time);
    }

    #[test]
    fn a_million_producers_stay_within_the_limit_and_new_ones_wait_until_others_are_idle() {
        let (memory, now) = (ProducerMemory::new(ProducerLimits::default()), Timestamp::EPOCH);
        let held = memory.hold(Producers::new(1), LIFETIMES.ids);
        let mut taken_count = 0;
        for number in 0..1_000_000 {
            taken_count += usize::from(memory.takes_new_producer(None, now));
            // A follower has to add them all.
            add(&memory, &held, number, false, now);
            assert!(memory.used.producers.load(Ordering::Relaxed) <= memory.limits.producers_bytes_max);
        }
        assert!((130_000..140_000).contains(&taken_count), "{taken_count}");
        assert!(held.with(|state| state.table.knows(ProducerId::wrapping(999_999))));
        assert!(memory.takes_new_producer(None, now.plus(Duration::from_mins(15))));
        drop(held);
        assert_eq!(memory.census(now).producers_bytes, 0);
    }

    #[test]
    fn a_producer_that_was_let_in_is_not_forgotten_while_all_go_on_publishing() {
        let memory = ProducerMemory::new(ProducerLimits { producers_bytes_max: 100_000, ..ProducerLimits::default() });
        let (held, now) = (memory.hold(Producers::new(1), LIFETIMES.ids), Timestamp::EPOCH);
        let mut count = 0;
        while memory.takes_new_producer(None, now) {
            add(&memory, &held, count, false, now);
            count += 1;
        }
        for number in count..100 * count {
            let stamp =
                (ProducerId::wrapping(number % count), ProducerEpoch::default(), Sequence::wrapping(number / count));
            let (offsets, committed) = (Offset::new(number)..Offset::new(number + 1), Offset::new(number));
            let batch = StoredBatch { offsets, time: now, committed, stamp: Some(stamp), is_kafka: false, ids: &[] };
            held.with(|state| state.apply(&batch, LIFETIMES));
            memory.make_room(now);
            assert_eq!(held.with(|state| state.table.len()) as u64, count);
        }
    }

    #[test]
    fn an_owner_that_fills_the_memory_leaves_room_for_others_and_does_not_push_them_out() {
        let limits = ProducerLimits { producers_bytes_max: 1_000_000, ..ProducerLimits::default() };
        let (memory, [ada, bob]) = (ProducerMemory::new(limits), ["ada", "bob"].map(Owner::user));
        let (held, mut next) = (memory.hold(Producers::new(1), LIFETIMES.ids), 0);
        let at = |minutes| Timestamp::EPOCH.plus(Duration::from_mins(minutes));
        // Returns how many of the producers were let in.
        let mut open = |owner: &Owner, count: u64, now| {
            let first = next;
            while next < first + count && memory.takes_new_producer(Some(owner), now) {
                held.note_owner(ProducerId::wrapping(next), owner);
                add(&memory, &held, next, false, now);
                next += 1;
            }
            next - first
        };
        assert_eq!(open(&bob, 5, at(0)), 5);
        assert!((2000..2100).contains(&open(&ada, 5000, at(20))), "7/8 of the memory");
        assert_eq!(memory.present_use(at(20)).owner.as_ref(), Some(&ada));
        assert_eq!((open(&bob, 100, at(20)), open(&ada, 1, at(21))), (100, 0));
        assert!(open(&ada, 100, at(40)) == 100 && memory.present_use(at(40)).owner.is_none());
        assert!(held.with(|state| state.table.knows(ProducerId::wrapping(0))), "bob's idle producer");
    }

    #[test]
    fn the_largest_state_loses_ids_whichever_partition_needs_the_room() {
        let memory = ProducerMemory::new(ProducerLimits { ids_bytes_max: 100_000, ..ProducerLimits::default() });
        let [quiet, busy] = [(); 2].map(|()| memory.hold(Producers::new(1), LIFETIMES.ids));
        let at = |number: u64| Timestamp::EPOCH.plus(Duration::from_millis(number));
        (0..5000).for_each(|number| add(&memory, &quiet, number, true, at(number)));
        (5000..5500).for_each(|number| add(&memory, &busy, number, true, at(number)));
        let census = memory.census(at(5500));
        assert_eq!(busy.with(|state| state.ids.len()), 500);
        assert!(census.ids_bytes <= 100_000 && census.id_count > 1500, "{census:?}");
        assert!(census.shortest_window.is_some_and(|window| window < Duration::from_secs(3)), "{census:?}");
    }
}
