//! Keeps all states of queues on this server within `limits.queues.bytes`, and each owner within its share.

use liftbridge_auth::{Owner, Share};
use liftbridge_coordinator::{Holdings, TableUse};
use parking_lot::Mutex;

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

    /// How many more bytes the queues of an owner may take.
    pub(crate) fn room(&self, owner: Option<&Owner>) -> u64 {
        let Share { size, used, held } = self.counted.lock().all.share(owner, self.bytes_max);
        size.saturating_sub(used).saturating_sub(held) / 2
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
