//! Batches that were read for a queue. Workers take a few messages at a time, and a batch can have thousands. So a
//! large batch is halved until its first part is small. Cutting each delivery from the whole would take quadratic time.

use std::collections::VecDeque;

use liftbridge_commitlog::{Batch, BatchError, Record};
use liftbridge_types::Offset;

use crate::log_slice::has_messages;

/// A batch with no more records is not halved for the sake of their number.
const SMALL_RECORDS_MAX: u64 = 64;

/// How much a worker takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TakeLimits {
    /// The most messages.
    pub count: u64,
    /// About the most bytes. The first message may have more.
    pub bytes: usize,
    /// Whether it takes more new messages than `count`, up to the end of their batch.
    pub takes_whole_batches: bool,
}

/// The result of one read.
#[derive(Debug)]
pub struct ReadBuffer {
    /// The log has no message from here to the first batch.
    start: Offset,
    batches: VecDeque<Batch>,
}

impl ReadBuffer {
    /// The batches of a read that began at `start`.
    pub fn new(start: Offset, batches: Vec<Batch>) -> Self {
        Self { start, batches: batches.into() }
    }

    /// Whether it can tell what the log has at this offset.
    pub fn covers(&self, offset: Offset) -> bool {
        self.start <= offset && self.batches.back().is_some_and(|last| offset < last.header().end_offset())
    }

    /// The first batch from an offset on that it [covers](Self::covers), cut to about the wanted size. The batches
    /// before that one are dropped.
    ///
    /// # Errors
    /// When a record is malformed although the checksums match.
    pub fn batch_slice(&mut self, offset: Offset, want: TakeLimits) -> Result<Option<Batch>, BatchError> {
        while let Some(batch) = self.batches.pop_front() {
            let start = batch.header().base_offset;
            let end = batch.header().end_offset();
            let count = u64::from(batch.header().record_count);
            if end <= offset {
                self.start = end;
                continue;
            }
            let has_too_many = !want.takes_whole_batches && count > SMALL_RECORDS_MAX.max(want.count.saturating_mul(2));
            if count > 1 && (has_too_many || batch.unpacked_bytes().max(batch.bytes().len()) / 2 > want.bytes) {
                let middle = start.plus(end.since(start) / 2);
                let halves = [batch.part(&(middle..end))?, batch.part(&(start..middle))?];
                for half in halves.into_iter().flatten() {
                    self.batches.push_front(half);
                }
                continue;
            }
            self.batches.push_front(batch.clone());
            return Ok(Some(batch));
        }
        Ok(None)
    }

    /// The record at an offset that it [covers](Self::covers). `None` if the log has no message there.
    ///
    /// # Errors
    /// See [`Self::batch_slice`].
    pub fn record(&mut self, offset: Offset) -> Result<Option<Record>, BatchError> {
        let batch_slice =
            self.batch_slice(offset, TakeLimits { count: 1, bytes: usize::MAX, takes_whole_batches: false })?;
        let Some(batch) = batch_slice.filter(has_messages) else {
            return Ok(None);
        };
        for record in batch.records() {
            let record = record?;
            if record.offset == offset {
                return Ok(Some(record));
            }
        }
        Ok(None)
    }
}
