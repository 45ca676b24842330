//! Finds the strays that the new source has already. An idempotent producer whose ack was lost in the failure sends
//! its batch there again, and publishing the stray would store it a second time.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

use liftbridge_broker::LedPartition;
use liftbridge_commitlog::{Batch, ProducerStamp};
use liftbridge_types::Offset;
use tokio::time::{Instant, timeout_at};

use super::Fetcher;
use crate::local_log::{READ_BYTES_MAX, new_reader_id, read};
use crate::state::CopyStatus;

/// Only the last strays can have lost their acks. These limits bound the search, and the ranges in the metadata.
const OFFSETS_MAX: u64 = 100_000;
const BATCHES_MAX: usize = 1000;
const SEARCH_TIMEOUT: Duration = Duration::from_secs(5);

/// The last stray batches of idempotent producers.
#[derive(Default)]
pub(super) struct LastStrays(BTreeMap<BatchId, StrayBatch>);

/// What stays the same when a producer sends a batch again.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct BatchId {
    producer: u64,
    epoch: u16,
    base_sequence: u32,
    record_count: u32,
}

struct StrayBatch {
    offsets: Range<u64>,
    /// Two clusters may give one id to different producers.
    checksum: u32,
}

impl BatchId {
    fn of(batch: &Batch) -> Option<Self> {
        let ProducerStamp { id, epoch, base_sequence } = batch.header().producer?;
        Some(Self { producer: id, epoch, base_sequence, record_count: batch.header().record_count })
    }
}

impl LastStrays {
    /// The offsets of the stray that has the same messages from the same producer.
    pub(super) fn take_same_as(&mut self, copied: &Batch) -> Option<Range<u64>> {
        let stray = self.0.remove(&BatchId::of(copied)?)?;
        (checksum_of(copied)? == stray.checksum).then_some(stray.offsets)
    }
}

impl Fetcher {
    /// Returns those whose copies are not in the log yet, which ends at `end`. It hides the others: an earlier attempt
    /// may have failed between storing a copy and hiding its stray.
    pub(super) async fn last_strays(&self, led: &LedPartition, end: Offset) -> Result<LastStrays, CopyStatus> {
        let state = self.links.partition_state(&self.stream, self.assignment.partition);
        let Some(last) = state.stored.strays.last() else { return Ok(LastStrays::default()) };
        let Some(gap) = state.gaps.iter().find(|gap| (gap.start..gap.end).contains(&last.start)) else {
            return Ok(LastStrays::default());
        };

        let mut found = VecDeque::new();
        let note_stray = |batch: &Batch| {
            let Some(id) = BatchId::of(batch) else { return };
            let Some(checksum) = checksum_of(batch) else { return };
            let offsets = batch.header().base_offset.get()..batch.header().end_offset().get();
            if found.len() == BATCHES_MAX {
                found.pop_front();
            }
            found.push_back((id, StrayBatch { offsets, checksum }));
        };
        visit_batches(led, gap.start.max(last.end.saturating_sub(OFFSETS_MAX))..last.end, note_stray).await;

        let mut strays = LastStrays(found.into_iter().collect());
        if !strays.0.is_empty() {
            let mut resent = Vec::new();
            let first_copied = gap.end..end.get().min(gap.end.saturating_add(OFFSETS_MAX));
            visit_batches(led, first_copied, |batch| resent.extend(strays.take_same_as(batch))).await;
            self.hide_resent(&resent).await?;
        }
        Ok(strays)
    }

    /// Treats these strays as published. Their copies must be committed here.
    pub(super) async fn hide_resent(&self, resent: &[Range<u64>]) -> Result<(), CopyStatus> {
        if resent.is_empty() || self.links.local().check_failover_level().is_err() {
            return Ok(());
        }
        let saving = self.links.update_partition_state(&self.stream, self.assignment.partition, |state| {
            let removed = resent.iter().flat_map(|offsets| state.remove_strays(offsets.clone())).collect();
            state.hide(removed);
        });
        Ok(saving.await?)
    }
}

/// It ends early if the log cannot be read or the search takes too long, because neither must stop the copy.
async fn visit_batches(led: &LedPartition, offsets: Range<u64>, mut visit: impl FnMut(&Batch)) {
    let reader = new_reader_id();
    let deadline = Instant::now() + SEARCH_TIMEOUT;
    let mut next = Offset::new(offsets.start);
    while next.get() < offsets.end && Instant::now() < deadline {
        let Ok(Ok(part)) = timeout_at(deadline, read(led, next, READ_BYTES_MAX, reader)).await else { return };
        part.batches.iter().filter(|batch| offsets.contains(&batch.header().base_offset.get())).for_each(&mut visit);
        next = part.next;
    }
}

fn checksum_of(batch: &Batch) -> Option<u32> {
    let mut hasher = crc32fast::Hasher::new();
    for record in batch.records() {
        let record = record.ok()?;
        hasher.update(record.key.as_deref().unwrap_or_default());
        hasher.update(&record.value);
    }
    Some(hasher.finalize())
}
