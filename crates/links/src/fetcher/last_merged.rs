//! Finds in this log how far a merge has come.

use liftbridge_broker::LedPartition;
use liftbridge_commitlog::{Batch, merged_offset};
use liftbridge_proto::v1::CopyMark;
use liftbridge_types::{ORIGIN_HEADER, Offset, Origin, ProducerId};

use super::not_stored;
use crate::local_log::{READ_BYTES_MAX, batch_at, new_reader_id, read};
use crate::rules::conflicts::{Version, with_incarnation};
use crate::rules::marks::checksum;
use crate::state::CopyStatus;

/// A search begins with so many of the newest offsets.
const FIRST_SEARCH_OFFSETS: u64 = 1024;
/// The search for incarnations ends after so many in a row that have stored nothing, and before ids repeat.
const EMPTY_INCARNATIONS_MAX: u32 = 4;
const INCARNATIONS_MAX: u32 = 250;

/// The last message that a merge has stored.
#[derive(Clone, Copy)]
pub(super) struct LastMerged {
    pub(super) source_offset: Offset,
    local_offset: Offset,
    pub(super) producer: ProducerId,
}

impl LastMerged {
    /// Looks it up in the partition's table of producers.
    pub(super) async fn of(led: &LedPartition, producer: ProducerId) -> Result<Option<Self>, CopyStatus> {
        let run = led.producer(producer).await.map_err(not_stored)?.and_then(|it| it.runs.last().copied());
        Ok(run.and_then(|run| {
            Some(Self {
                source_offset: merged_offset(run.epoch.get(), run.last().get()),
                local_offset: run.end().previous()?,
                producer,
            })
        }))
    }

    /// What the table has for each incarnation of `producer`, in their order.
    pub(super) async fn of_incarnations(led: &LedPartition, producer: ProducerId) -> Result<Vec<Self>, CopyStatus> {
        let mut all = Vec::new();
        let mut incarnation = 0;
        let mut newest = 0;
        while incarnation <= newest + EMPTY_INCARNATIONS_MAX && led.status().log_end > Offset::ZERO {
            if let Some(found) = Self::of(led, with_incarnation(producer, incarnation)).await? {
                all.push(found);
                newest = incarnation.min(INCARNATIONS_MAX);
            }
            incarnation += 1;
        }
        Ok(all)
    }

    /// Searches the batches before `end`, also those of other incarnations. After a restore, the table of producers
    /// lacks the batches that only the archive has.
    pub(super) async fn before(
        led: &LedPartition,
        producer: ProducerId,
        mut end: Offset,
    ) -> Result<Option<Self>, CopyStatus> {
        let log_start = led.status().log_start;
        let reader = new_reader_id();
        let mut count = FIRST_SEARCH_OFFSETS;
        while end > log_start {
            let start = Offset::new(end.get().saturating_sub(count)).max(log_start);
            let mut next = start;
            let mut last = None;
            while next < end {
                let found = read(led, next, READ_BYTES_MAX, reader).await?;
                last = found.batches.iter().rev().find_map(|batch| Self::in_batch(batch, producer)).or(last);
                next = found.next;
            }
            if last.is_some() {
                return Ok(last);
            }
            end = start;
            count = count.saturating_mul(2);
        }
        Ok(None)
    }

    /// The last offset of the batch, if this merge has stored it under any of its producer ids.
    fn in_batch(batch: &Batch, producer: ProducerId) -> Option<Self> {
        if !batch.is_merged() {
            return None;
        }
        let header = batch.header();
        let stamp = header.producer?;
        let local_offset = header.end_offset().previous()?;
        let source_offset =
            merged_offset(stamp.epoch, stamp.base_sequence).plus(local_offset.since(header.base_offset));
        let found = Self { source_offset, local_offset, producer: ProducerId::stored(stamp.id) };
        Version::new(header.append_time, found.producer).is_from(producer).then_some(found)
    }

    /// The mark that the message has in the source, if it is still here.
    pub(super) async fn mark(self, led: &LedPartition) -> Result<Option<CopyMark>, CopyStatus> {
        let Self { source_offset, local_offset, .. } = self;
        let record = batch_at(led, local_offset)
            .await?
            .and_then(|it| it.records().flatten().find(|it| it.offset == local_offset));
        Ok(record.and_then(|record| {
            let origin = Origin::parse(&record.headers.iter().rfind(|header| header.name == ORIGIN_HEADER)?.value)?;
            // An expired message is merged without its value.
            let checksum = (!record.value.is_empty()).then(|| checksum(&record));
            Some(CopyMark { offset: source_offset.get(), time: origin.time.as_nanos(), checksum })
        }))
    }
}
