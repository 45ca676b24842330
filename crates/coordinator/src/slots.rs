//! Keys for tables whose entries come and go. Compaction keeps a deleted key for ever, so such a table uses numbers as
//! keys, and uses each one again.

use std::collections::BTreeSet;

/// The key of a record.
pub type Slot = u32;

/// Which slots of one partition have no entry.
#[derive(Debug, Default)]
pub struct Slots {
    /// All slots from this one on were never used.
    end: Slot,
    free: BTreeSet<Slot>,
}

impl Slots {
    /// A slot for a new entry.
    pub fn take(&mut self) -> Slot {
        self.free.pop_first().unwrap_or_else(|| {
            self.end += 1;
            self.end - 1
        })
    }

    /// Notes that the log has this key, and that no entry uses it.
    pub fn free(&mut self, slot: Slot) {
        self.end = self.end.max(slot.saturating_add(1));
        self.free.insert(slot);
    }

    /// Takes a free slot for the entry that the log has there.
    pub fn keep(&mut self, slot: Slot) {
        self.free.remove(&slot);
    }
}
