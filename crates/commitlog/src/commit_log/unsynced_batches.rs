//! The newest batches of the active file as they are stored, until they are durable. So the journal need not read
//! them back.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use smallvec::SmallVec;

/// Enough for the largest sync that a server gives to its journal, and for the next one.
const BYTES_MAX: u64 = 512 * 1024;

/// The batches of one sync.
pub(super) type SyncBatches = SmallVec<Bytes, 2>;

#[derive(Clone, Debug, Default)]
pub(super) struct UnsyncedBatches {
    batches: VecDeque<Bytes>,
    /// The part of the file that they fill.
    place: Range<u64>,
}

impl UnsyncedBatches {
    pub(super) fn push(&mut self, position: u64, stored: Bytes) {
        if position != self.place.end {
            self.batches.clear();
            self.place.start = position;
        }
        self.place.end = position + stored.len() as u64;
        self.batches.push_back(stored);
        self.drop_before(self.place.end.saturating_sub(BYTES_MAX));
    }

    pub(super) fn drop_before(&mut self, position: u64) {
        while self.place.start < position
            && let Some(oldest) = self.batches.pop_front()
        {
            self.place.start += oldest.len() as u64;
        }
    }

    /// The batches, if they fill exactly this part of the file.
    pub(super) fn filling(&self, place: &Range<u64>) -> Option<SyncBatches> {
        (self.place == *place).then(|| self.batches.iter().cloned().collect())
    }
}
