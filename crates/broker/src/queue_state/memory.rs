//! Keeps all states of queues on this server within `limits.queues.bytes`, and each owner within its share. A part of
//! that share is reserved for the owner's small queues, so that a failing queue does not stop them.

use liftbridge_auth::{Owner, Share};
use liftbridge_coordinator::{Holdings, TableUse};
use parking_lot::Mutex;

/// The reserve of an owner is this part of the memory.
const RESERVE_DIVISOR: u64 = 16;
/// A queue may use the reserve while it holds less than this part of what is left of it.
const SMALL_QUEUE_DIVISOR: u64 = 32;
/// For that, only this part of its pages counts. A healthy queue can have many, for its delayed messages.
const PAGES_DIVISOR: u64 = 64;
/// Verdicts are never refused, so their errors can use up the reserve. Even then each queue gets this much, about 30
/// messages, unless three quarters of the memory are used.
const QUEUE_BYTES_MIN: u64 = 8 * 1024;

#[derive(Debug)]
pub(crate) struct QueueMemory {
    bytes_max: u64,
    counted: Mutex<Counted>,
}

#[derive(Debug, Default)]
struct Counted {
    all: Holdings,
    /// The part of `all` that the partitions of `__queues` have.
    stored: Holdings,
}

impl QueueMemory {
    pub(super) fn new(bytes_max: u64) -> Self {
        Self { bytes_max, counted: Mutex::default() }
    }

    /// How many more bytes a queue of an owner may take, which has so many for its pending messages and its pages.
    pub(crate) fn room(&self, owner: Option<&Owner>, pending_bytes: u64, page_bytes: u64) -> u64 {
        let queue_bytes = pending_bytes + page_bytes / PAGES_DIVISOR;
        let Share { size, used, held } = self.counted.lock().all.share(owner, self.bytes_max);
        let owner_room = size.saturating_sub(used).saturating_sub(held) / 2;
        let least = QUEUE_BYTES_MIN.min((size / 4 * 3).saturating_sub(used));
        let small_queue_bytes = (owner_room / SMALL_QUEUE_DIVISOR).max(least);
        owner_room.saturating_sub(size / RESERVE_DIVISOR).max(small_queue_bytes.saturating_sub(queue_bytes))
    }

    /// Counts a state that had `before` bytes and has `after`.
    pub(super) fn resize(&self, owner: Option<&Owner>, before: u64, after: u64) {
        if before != after {
            let all = &mut self.counted.lock().all;
            all.add(owner, after);
            all.remove(owner, before);
        }
    }

    /// Replaces what the partitions of `__queues` count for.
    pub(crate) fn note_stored(&self, now: Holdings) {
        let Counted { all, stored } = &mut *self.counted.lock();
        all.remove_all(stored);
        all.add_all(&now);
        *stored = now;
    }

    pub(crate) fn table_use(&self) -> TableUse {
        self.counted.lock().all.table_use(self.bytes_max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIZE: u64 = 64 << 20;

    /// Lets a new queue take all that it can, and returns how much that is.
    fn fill_queue(memory: &QueueMemory, owner: &Owner) -> u64 {
        let mut bytes = 0;
        while let room @ 1.. = memory.room(Some(owner), bytes, 0) {
            memory.resize(Some(owner), bytes, bytes + room);
            bytes += room;
        }
        bytes
    }

    #[test]
    fn failing_queues_leave_room_for_the_next_queue_and_for_other_owners() {
        let memory = QueueMemory::new(SIZE);
        let ada = Owner::user("ada");
        assert!(fill_queue(&memory, &ada) > 100_000 * 256, "one partition can reach `open-max`");
        assert!(fill_queue(&memory, &ada) > 500 * 256);
        assert!(memory.room(Some(&ada), 0, 5 << 20) > 100 * 256, "a queue with many delayed messages goes on");
        assert!((0..1000).all(|_| fill_queue(&memory, &ada) >= QUEUE_BYTES_MIN));

        while fill_queue(&memory, &ada) > 0 {}
        assert!(fill_queue(&memory, &Owner::user("bob")) >= SIZE / 16);
    }
}
