//! The memory for the producers and message ids of all partitions of a server.
//!
//! The partition that finds a limit exceeded makes room in the largest state, whichever partition has it. So a quiet
//! partition with a large state cannot starve the others. No thread ever holds the locks of two states.

use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use liftbridge_replication::Producers;
use liftbridge_types::Timestamp;
use parking_lot::Mutex;

/// A state that has to shrink loses at least its size divided by this, so that the next append finds room.
const SHRINK_DIVISOR: usize = 8;
/// The part of the memory for producers that new producers cannot take: the limit divided by this. It is left for the
/// known ones, and for the partitions that this server follows.
const RESERVE_DIVISOR: usize = 8;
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

/// The states that are in memory.
#[derive(Debug)]
pub(crate) struct ProducerMemory {
    pub(crate) limits: ProducerLimits,
    pub(crate) salt: u64,
    used: Arc<Used>,
    states: Mutex<Vec<Weak<HeldProducers>>>,
    searched_at: Mutex<Option<Timestamp>>,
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
    window_millis: AtomicU64,
    own: Used,
    of_server: Arc<Used>,
}

impl ProducerMemory {
    pub(crate) fn new(limits: ProducerLimits) -> Self {
        let (salt, states) = (RandomState::new().hash_one(()), Mutex::default());
        Self { limits, salt, used: Arc::default(), states, searched_at: Mutex::default() }
    }

    /// Begins to count a state.
    pub(crate) fn hold(&self, state: Producers, window: Duration) -> Arc<HeldProducers> {
        let (own, of_server) = (Used::default(), Arc::clone(&self.used));
        let held = Arc::new(HeldProducers { state: Mutex::new(state), window_millis: 0.into(), own, of_server });
        held.set_window(window);
        held.with(|_| ());
        let mut states = self.states.lock();
        if states.len() == states.capacity() {
            states.retain(|state| state.strong_count() > 0);
        }
        states.push(Arc::downgrade(&held));
        held
    }

    /// Whether there is room for a producer that a partition does not know yet.
    pub(crate) fn takes_new_producer(&self, now: Timestamp) -> bool {
        self.make_room(now);
        self.used.producers.load(Ordering::Relaxed) <= self.new_producers_bytes_max()
    }

    /// Shrinks states until both limits hold.
    pub(crate) fn make_room(&self, now: Timestamp) {
        if self.used.producers.load(Ordering::Relaxed) > self.new_producers_bytes_max() {
            self.forget_idle_producers(now);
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

    fn forget_idle_producers(&self, now: Timestamp) {
        {
            let mut searched_at = self.searched_at.lock();
            // Above the limit, the next step would forget producers that are busy.
            let may_wait = self.used.producers.load(Ordering::Relaxed) <= self.limits.producers_bytes_max;
            if may_wait && searched_at.is_some_and(|at| at <= now && now.since(at) < SEARCH_PAUSE) {
                return;
            }
            *searched_at = Some(now);
        }
        // The room has to last for the new producers until the next search.
        let goal = self.limits.producers_bytes_max / 4 * 3;
        for held in self.all() {
            let excess = self.used.producers.load(Ordering::Relaxed).saturating_sub(goal);
            held.with(|state| state.table.shrink_to(state.table.bytes().saturating_sub(excess), now));
        }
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

impl HeldProducers {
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
    use liftbridge_types::{Offset, ProducerEpoch, ProducerId, Sequence};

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
            taken_count += usize::from(memory.takes_new_producer(now));
            // A follower has to add them all.
            add(&memory, &held, number, false, now);
            assert!(memory.used.producers.load(Ordering::Relaxed) <= memory.limits.producers_bytes_max);
        }
        assert!((130_000..140_000).contains(&taken_count), "{taken_count}");
        assert!(held.with(|state| state.table.knows(ProducerId::wrapping(999_999))));
        assert!(memory.takes_new_producer(now.plus(Duration::from_mins(15))));
        drop(held);
        assert_eq!(memory.census(now).producers_bytes, 0);
    }

    #[test]
    fn a_producer_that_was_let_in_is_not_forgotten_while_all_go_on_publishing() {
        let memory = ProducerMemory::new(ProducerLimits { producers_bytes_max: 100_000, ..ProducerLimits::default() });
        let (held, now) = (memory.hold(Producers::new(1), LIFETIMES.ids), Timestamp::EPOCH);
        let mut count = 0;
        while memory.takes_new_producer(now) {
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
