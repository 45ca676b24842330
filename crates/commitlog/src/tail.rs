//! The newest batches of a log, kept in memory for readers near its end. Readers get older batches from the files.

use std::collections::VecDeque;

use liftbridge_types::Offset;

use crate::batch::Batch;

/// The newest batches without gaps, limited in size.
#[derive(Debug, Default)]
pub(crate) struct Tail {
    batches: VecDeque<Batch>,
    bytes: usize,
}

impl Tail {
    /// Adds the newest batch and removes the oldest ones beyond `bytes_max`. If no reader uses the last removed
    /// batch, its memory is returned for building the next one.
    pub(crate) fn push(&mut self, batch: Batch, bytes_max: usize) -> Option<Vec<u8>> {
        self.bytes += batch.bytes().len();
        self.batches.push_back(batch);
        let mut reusable = None;
        while self.bytes > bytes_max {
            let Some(oldest) = self.batches.pop_front() else { break };
            self.bytes -= oldest.bytes().len();
            reusable = oldest.into_bytes().try_into_mut().ok();
        }
        reusable.map(Vec::from)
    }

    /// Total size of the batches in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Removes the batches that end at or before `end`, because the files have newer versions of them.
    pub(crate) fn let_go_before(&mut self, end: Offset) {
        while self.batches.front().is_some_and(|oldest| oldest.header().end_offset() <= end) {
            self.bytes -= self.batches.pop_front().map_or(0, |oldest| oldest.bytes().len());
        }
    }

    /// Removes all batches.
    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Batches that begin before `end`, starting with the one that contains `start`. Returns at least one and up to
    /// about `bytes_max` bytes. `None` if the batch that contains `start` is not in memory.
    pub(crate) fn read(&self, start: Offset, end: Offset, bytes_max: usize) -> Option<Vec<Batch>> {
        let first = self.batches.partition_point(|batch| batch.header().end_offset() <= start);
        let oldest = self.batches.front()?.header().base_offset;
        if start < oldest || first == self.batches.len() {
            return None;
        }
        let mut bytes = 0;
        let fits = |batch: &&Batch| {
            let fits = bytes == 0 || bytes + batch.bytes().len() <= bytes_max;
            bytes += batch.bytes().len();
            fits && batch.header().base_offset < end
        };
        Some(self.batches.range(first..).take_while(fits).cloned().collect())
    }
}
