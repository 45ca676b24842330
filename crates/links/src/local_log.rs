//! Reads a partition that is led here, from both tiers.

use std::sync::atomic::{AtomicU64, Ordering};

use liftbridge_broker::{LedPartition, ReadClient, ReadFailure, ReadOutcome};
use liftbridge_commitlog::{Batch, BatchRole};
use liftbridge_proto::v1::CopyMark;
use liftbridge_types::Offset;

use crate::rules::marks::mark_in;
use crate::state::{CopyStatus, waiting};

/// About the most bytes of one read.
pub(crate) const READ_BYTES_MAX: usize = 1024 * 1024;

/// The archive holds blocks and reads ahead for each reader, so each pass through a log needs its own id.
pub(crate) fn new_reader_id() -> ReadClient {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    ReadClient::Link(NEXT.fetch_add(1, Ordering::Relaxed))
}

/// Batches, and the offset after them. There are none where the log has lost its messages.
pub(crate) struct Read {
    pub(crate) batches: Vec<Batch>,
    pub(crate) next: Offset,
}

/// Reads once from `start` on, and waits for the archive if necessary. Removed or damaged offsets are no error: `next`
/// is behind them.
pub(crate) async fn read(
    led: &LedPartition,
    start: Offset,
    bytes_max: usize,
    reader: ReadClient,
) -> Result<Read, CopyStatus> {
    let unreadable = |failure: &dyn std::fmt::Display| waiting(format_args!("the partition cannot be read: {failure}"));
    let log_start = led.status().log_start;
    if start < log_start {
        return Ok(Read { batches: Vec::new(), next: log_start });
    }
    loop {
        match led.read_for_copy(start, bytes_max, reader, ()).await {
            Ok(ReadOutcome::Waited) => {}
            Ok(ReadOutcome::Ready(mut read, ())) => {
                let next = read.batches.last().ok_or_else(|| unreadable(&"its end has moved"))?.header().end_offset();
                read.batches.retain(|batch| batch.role() != BatchRole::Lost);
                return Ok(Read { batches: std::mem::take(&mut read.batches), next });
            }
            Err(ReadFailure::Damaged(offsets)) => return Ok(Read { batches: Vec::new(), next: offsets.end }),
            Err(failure) => return Err(unreadable(&failure)),
        }
    }
}

/// The batch that covers a decided offset, unless it is gone.
pub(crate) async fn batch_at(led: &LedPartition, offset: Offset) -> Result<Option<Batch>, CopyStatus> {
    let covers = |batch: &Batch| (batch.header().base_offset..batch.header().end_offset()).contains(&offset);
    Ok(read(led, offset, 1, new_reader_id()).await?.batches.into_iter().find(covers))
}

pub(crate) async fn mark_at(led: &LedPartition, offset: Offset) -> Result<Option<CopyMark>, CopyStatus> {
    Ok(batch_at(led, offset).await?.map(|batch| mark_in(&batch, offset)))
}

/// `None` if `end` is 0, or if the log no longer has the offset before it.
pub(crate) async fn mark_before(led: &LedPartition, end: Offset) -> Result<Option<CopyMark>, CopyStatus> {
    let Some(last) = end.previous() else { return Ok(None) };
    mark_at(led, last).await
}
