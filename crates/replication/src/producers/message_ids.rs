//! The ids of the newest messages of one partition, in the order of their offsets.

use std::collections::VecDeque;
use std::time::Duration;

use hashbrown::HashTable;
use liftbridge_types::{Damage, Offset, Timestamp};
use ring::digest::{SHA256, digest};

use crate::producers::StoredBatch;

/// The queue grows by its length divided by this. Doubling would leave up to half of its memory unused.
const GROWTH_DIVISOR: usize = 8;
const GROWTH_MIN: usize = 16;

/// The first 128 bits of the SHA-256 of a message id. It is stored on disk, so the function must not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct IdHash(pub(super) [u8; 16]);

impl IdHash {
    /// The hash of this id.
    pub fn of(id: &[u8]) -> Self {
        Self(digest(&SHA256, id).as_ref().first_chunk().copied().expect("SHA-256 has 32 bytes"))
    }

    /// Where the index has this id.
    fn place(self, salt: u64) -> u64 {
        let halves = |number: u128| [number >> 64, number & u128::from(u64::MAX)];
        let [high, low] = halves(u128::from_le_bytes(self.0));
        let [high, low] = halves((high ^ u128::from(salt)) * (low | 1));
        u64::try_from(high ^ low).unwrap_or_default()
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct StoredId {
    pub(super) hash: IdHash,
    pub(super) offset: Offset,
    pub(super) time: Timestamp,
}

/// The ids of one partition.
#[derive(Debug)]
pub struct MessageIds {
    /// Offsets ascend, and times never go back.
    queue: VecDeque<StoredId>,
    /// The serial number of the oldest id. Serial numbers count the ids, and wrap.
    first_serial: u32,
    /// The serial number of the newest entry of each id.
    index: HashTable<u32>,
    salt: u64,
    /// The time of the newest id that was forgotten for lack of memory.
    shed_until: Option<Timestamp>,
}

impl MessageIds {
    pub(super) fn new(salt: u64) -> Self {
        Self { queue: VecDeque::new(), first_serial: 0, index: HashTable::new(), salt, shed_until: None }
    }

    /// The number of ids.
    pub fn len(&self) -> usize {
        self.queue.len()
    }

    /// Whether there are no ids.
    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// The memory that the ids take.
    pub fn bytes(&self) -> usize {
        self.queue.capacity() * size_of::<StoredId>() + self.index.allocation_size()
    }

    /// Each id with the offset of its message, by ascending offset.
    pub fn iter(&self) -> impl Iterator<Item = (IdHash, Offset)> {
        self.queue.iter().map(|id| (id.hash, id.offset))
    }

    /// The offset of the oldest message whose id still counts at `now`.
    pub fn oldest_within(&self, now: Timestamp, window: Duration) -> Option<Offset> {
        self.queue.get(self.queue.partition_point(|id| now.since(id.time) >= window)).map(|id| id.offset)
    }

    /// The part of `window` that is left at `now`, after ids were forgotten for lack of memory.
    pub fn kept_window(&self, now: Timestamp, window: Duration) -> Duration {
        self.shed_until.map_or(window, |until| now.since(until).min(window))
    }

    /// Forgets the oldest ids, until the rest takes about `bytes`.
    pub fn force_to(&mut self, bytes: usize) {
        let bytes_of_one = self.bytes().div_ceil(self.queue.capacity().max(1)).max(1);
        while self.queue.len() > bytes / bytes_of_one {
            self.shed_until = self.pop_oldest().map(|id| id.time);
        }
        self.free_unused();
    }

    /// Forgets the ids of the messages before `start`.
    pub fn forget_before(&mut self, start: Offset) {
        self.forget_while(|id| id.offset < start);
    }

    /// Forgets the ids of messages that are lost.
    pub fn forget_lost(&mut self, lost: &Damage) {
        self.index.clear();
        let ids = std::mem::take(&mut self.queue);
        ids.into_iter().filter(|id| lost.at(id.offset).is_none()).for_each(|id| self.push(id));
    }

    pub(super) fn offset_of(&self, hash: IdHash, now: Timestamp, window: Duration) -> Option<Offset> {
        let id = |serial: &u32| at(&self.queue, self.first_serial, *serial);
        let found = self.index.find(hash.place(self.salt), |serial| id(serial).is_some_and(|id| id.hash == hash));
        found.and_then(id).filter(|id| now.since(id.time) < window).map(|id| id.offset)
    }

    /// The newest `count_max` ids before `end`, oldest first.
    pub(super) fn newest_before(&self, end: Offset, count_max: usize) -> impl ExactSizeIterator<Item = &StoredId> {
        let end = self.queue.partition_point(|id| id.offset < end);
        self.queue.range(end.saturating_sub(count_max)..end)
    }

    pub(super) fn apply(&mut self, batch: &StoredBatch<'_>) {
        for (position, hash) in batch.ids {
            let time = batch.time.plus(Duration::from_nanos((*position).into()));
            self.push(StoredId { hash: *hash, offset: batch.offsets.start.plus((*position).into()), time });
        }
    }

    /// Adds an id whose offset is behind all others.
    pub(super) fn push(&mut self, new: StoredId) {
        // A clock was ahead. Without this, its ids would stay until that time.
        self.queue.iter_mut().rev().take_while(|id| id.time > new.time).for_each(|id| id.time = new.time);
        if self.queue.len() == self.queue.capacity() {
            self.queue.reserve_exact(GROWTH_MIN.max(self.queue.len() / GROWTH_DIVISOR));
        }
        let serial = self.serial_at(self.queue.len());
        self.queue.push_back(new);
        let Self { queue, first_serial, index, salt, .. } = self;
        let hash_at = |serial: &u32| at(queue, *first_serial, *serial).map(|id| id.hash);
        let place_of = |serial: &u32| hash_at(serial).map_or(0, |hash| hash.place(*salt));
        index.entry(new.hash.place(*salt), |serial| hash_at(serial) == Some(new.hash), place_of).insert(serial);
    }

    pub(super) fn expire(&mut self, newest: Timestamp, window: Duration) {
        self.forget_while(|id| newest.since(id.time) >= window);
    }

    pub(super) fn truncate(&mut self, end: Offset) {
        while let Some(cut) = self.queue.pop_back_if(|id| id.offset >= end) {
            self.remove_from_index(cut.hash, self.serial_at(self.queue.len()));
        }
    }

    fn forget_while(&mut self, is_due: impl Fn(&StoredId) -> bool) {
        while self.queue.front().is_some_and(&is_due) {
            self.pop_oldest();
        }
        if self.queue.capacity() > 2 * (self.queue.len() + GROWTH_MIN) {
            self.free_unused();
        }
    }

    fn pop_oldest(&mut self) -> Option<StoredId> {
        let oldest = self.queue.pop_front()?;
        self.remove_from_index(oldest.hash, self.first_serial);
        self.first_serial = self.first_serial.wrapping_add(1);
        Some(oldest)
    }

    /// Does nothing if the index has a newer entry of the same id.
    fn remove_from_index(&mut self, hash: IdHash, serial: u32) {
        if let Ok(entry) = self.index.find_entry(hash.place(self.salt), |known| *known == serial) {
            entry.remove();
        }
    }

    fn free_unused(&mut self) {
        self.queue.shrink_to_fit();
        let Self { queue, first_serial, index, salt, .. } = self;
        index.shrink_to_fit(|serial| at(queue, *first_serial, *serial).map_or(0, |id| id.hash.place(*salt)));
    }

    fn serial_at(&self, position: usize) -> u32 {
        self.first_serial.wrapping_add(u32::try_from(position).expect("the limit on memory allows far fewer ids"))
    }
}

fn at(queue: &VecDeque<StoredId>, first_serial: u32, serial: u32) -> Option<&StoredId> {
    queue.get(serial.wrapping_sub(first_serial) as usize)
}
