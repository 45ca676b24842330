//! Order by key in one partition. A pending message holds the lock of its key, and later messages wait for that lock.
//!
//! Nothing of this is stored. A leader reads the keys from the log when it loads a state, so the keys of an encrypted
//! stream do not get into `__queues`.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};

use foldhash::fast::RandomState;
use liftbridge_types::Offset;

use crate::log_slice::KeyHash;

/// No result depends on the order of its hash tables.
#[derive(Debug, Default)]
pub(crate) struct KeyLocks {
    locks: HashMap<KeyHash, Lock, RandomState>,
    holders: HashMap<Offset, KeyHash, RandomState>,
    /// Each is ascending, and none is empty. Most locks have none, and their table is faster without them.
    waiting: HashMap<KeyHash, VecDeque<Offset>, RandomState>,
}

#[derive(Debug, Default)]
struct Lock {
    /// More than 1 only for messages that were pending before the queue got its order.
    holder_count: u32,
    /// The message that has got it last.
    holder: Offset,
}

impl KeyLocks {
    /// The number of keys for which a message waits.
    pub(crate) fn contended_count(&self) -> usize {
        self.waiting.len()
    }

    pub(crate) fn is_locked(&self, key: KeyHash) -> bool {
        self.locks.contains_key(&key)
    }

    pub(crate) fn hold(&mut self, key: KeyHash, offset: Offset) {
        if self.holders.insert(offset, key).is_none() {
            let lock = self.locks.entry(key).or_default();
            lock.holder_count += 1;
            lock.holder = offset;
        }
    }

    pub(crate) fn only_holder(&self, key: KeyHash) -> Option<Offset> {
        let lock = self.locks.get(&key)?;
        (lock.holder_count == 1 && self.holders.contains_key(&lock.holder)).then_some(lock.holder)
    }

    /// Gives a lock to another message, and lets its only holder wait.
    pub(crate) fn replace_holder(&mut self, key: KeyHash, offset: Offset) {
        let Some(lock) = self.locks.get_mut(&key) else { return };
        let former = std::mem::replace(&mut lock.holder, offset);
        self.holders.remove(&former);
        self.holders.insert(offset, key);
        self.wait(key, former);
    }

    pub(crate) fn first_waiting(&self, key: KeyHash) -> Option<Offset> {
        self.waiting.get(&key)?.front().copied()
    }

    pub(crate) fn wait(&mut self, key: KeyHash, offset: Offset) {
        self.locks.entry(key).or_default();
        let waiting = self.waiting.entry(key).or_default();
        // Only a delayed or replayed message comes out of turn.
        if waiting.back().is_some_and(|last| *last > offset) {
            waiting.insert(waiting.partition_point(|earlier| *earlier < offset), offset);
        } else {
            waiting.push_back(offset);
        }
    }

    /// A message is done. Returns the one that holds its lock now: the first waiting one that `unblock` accepts.
    pub(crate) fn release(&mut self, offset: Offset, unblock: impl FnMut(Offset) -> bool) -> Option<Offset> {
        let key = self.holders.remove(&offset)?;
        self.pass_on(key, 1, unblock)
    }

    /// Gives each lock without a holder to its first waiting message, and returns these messages in any order.
    pub(crate) fn grant_free_locks(&mut self, mut unblock: impl FnMut(Offset) -> bool) -> Vec<Offset> {
        let keys = Vec::from_iter(self.locks.keys().copied());
        keys.into_iter().filter_map(|key| self.pass_on(key, 0, &mut unblock)).collect()
    }

    fn pass_on(&mut self, key: KeyHash, released_count: u32, unblock: impl FnMut(Offset) -> bool) -> Option<Offset> {
        let Entry::Occupied(mut entry) = self.locks.entry(key) else { return None };
        let lock = entry.get_mut();
        lock.holder_count -= released_count;
        if lock.holder_count > 0 {
            return None;
        }
        let Some(next) = take_first(self.waiting.entry(key), unblock) else {
            entry.remove();
            return None;
        };
        *lock = Lock { holder_count: 1, holder: next };
        self.holders.insert(next, key);
        Some(next)
    }

    /// Forgets the waiting messages that the log no longer has.
    pub(crate) fn forget_before(&mut self, log_start: Offset) {
        self.waiting.retain(|_, waiting| {
            waiting.drain(..waiting.partition_point(|offset| *offset < log_start));
            !waiting.is_empty()
        });
    }

    /// Gives back the memory of a peak, which is no longer counted.
    pub(crate) fn shrink(&mut self) {
        if self.locks.len() < self.locks.capacity() / 8 {
            self.locks.shrink_to_fit();
            self.holders.shrink_to_fit();
            self.waiting.shrink_to_fit();
        }
    }
}

/// Takes out the waiting messages of a key, up to the first that `unblock` accepts.
fn take_first(entry: Entry<'_, KeyHash, VecDeque<Offset>>, mut unblock: impl FnMut(Offset) -> bool) -> Option<Offset> {
    let Entry::Occupied(mut entry) = entry else { return None };
    let waiting = entry.get_mut();
    let first = std::iter::from_fn(|| waiting.pop_front()).find(|offset| unblock(*offset));
    if waiting.is_empty() {
        entry.remove();
    } else if waiting.len() < waiting.capacity() / 4 {
        waiting.shrink_to(waiting.len() * 2);
    }
    first
}
