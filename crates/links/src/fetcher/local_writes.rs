//! The records of this log that can beat those of a merge: the ones that were stored after their origin time.

use std::collections::HashSet;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use liftbridge_broker::{LedPartition, ReadClient};
use liftbridge_commitlog::Batch;
use liftbridge_types::{ORIGIN_HEADER, Offset, Origin, ProducerId, Timestamp};

use crate::Links;
use crate::local_log::{READ_BYTES_MAX, new_reader_id, read};
use crate::rules::conflicts::{KeyIndex, LocalWrite, Version};
use crate::state::{CopyStatus, waiting};

/// Fewer offsets are read faster than a time is found.
const OFFSETS_WORTH_A_SEARCH: u64 = 4096;

/// An index of the keys in this log, which one merge brings up to date before each append.
pub(super) struct LocalWrites<'a> {
    pub(super) index: KeyIndex,
    /// The index has seen the log up to here.
    pub(super) end: Option<Offset>,
    /// Set while not all keys fit. Then the index has only those of the present round.
    wanted: Option<HashSet<Bytes>>,
    /// The ids of this partition, and of the merge.
    own: ProducerId,
    merged: ProducerId,
    reader: ReadClient,
    /// Its indexes share the memory for keys.
    links: &'a Links,
}

impl<'a> LocalWrites<'a> {
    pub(super) fn new(own: ProducerId, merged: ProducerId, links: &'a Links) -> Self {
        links.index_count.fetch_add(1, Ordering::Relaxed);
        Self { index: KeyIndex::default(), end: None, wanted: None, own, merged, reader: new_reader_id(), links }
    }

    /// Reads what the log has new. Afterwards the index has each write that can beat `incoming`, whose first time is
    /// `since`.
    pub(super) async fn catch_up(
        &mut self,
        led: &LedPartition,
        incoming: &[Batch],
        since: Timestamp,
    ) -> Result<(), CopyStatus> {
        let bytes_max = self.links.config.keys_bytes_max / self.links.index_count.load(Ordering::Relaxed).max(1);
        let log_end = led.readable_end();
        let first = async || led.first_stored_at(since).await.map_err(waiting);
        let mut next = match self.end {
            Some(end) if log_end.since(end) < OFFSETS_WORTH_A_SEARCH => end,
            end => first().await?.min(log_end).max(end.unwrap_or_default()),
        };
        while next < log_end {
            let found = read(led, next, READ_BYTES_MAX, self.reader).await?;
            found.batches.iter().try_for_each(|batch| self.add(batch))?;
            next = found.next;
            if self.wanted.is_none() && self.index.bytes() > bytes_max {
                self.index.forget_before(since);

                // Forgetting more would let an older value win. So the log is read again, for this round's keys only.
                if self.index.bytes() > bytes_max / 2 {
                    self.index = KeyIndex::default();
                    next = first().await?.min(log_end);
                    self.wanted = Some(keys_of(incoming));
                }
            }
            tokio::task::yield_now().await;
        }
        self.end = Some(next);
        Ok(())
    }

    /// Drops an index that has only this round's keys, because it would miss the conflicts of the next round.
    pub(super) fn end_round(&mut self) {
        if self.wanted.take().is_some() {
            self.index = KeyIndex::default();
            self.end = None;
        }
    }

    /// Indexes the records that have a key. Those of this merge are left out, because they come in the source's order.
    fn add(&mut self, batch: &Batch) -> Result<(), CopyStatus> {
        let stamp = if batch.is_merged() { batch.header().producer } else { None };
        let producer = stamp.map_or(self.own, |stamp| ProducerId::stored(stamp.id));
        if Version::new(Timestamp::EPOCH, producer).is_from(self.merged) {
            return Ok(());
        }
        for record in batch.records() {
            let record = record.map_err(waiting)?;
            let Some(key) = record.key.filter(|key| self.wanted.as_ref().is_none_or(|wanted| wanted.contains(key)))
            else {
                continue;
            };

            // Only a merged record has a real origin. A publisher could otherwise win conflicts with a made-up time.
            let header = record.headers.iter().rfind(|header| stamp.is_some() && header.name == ORIGIN_HEADER);
            let time = header.and_then(|it| Origin::parse(&it.value)).map_or(record.time, |origin| origin.time);
            let origin = header.map(|it| Bytes::copy_from_slice(&it.value)).unwrap_or_default();
            self.index.add(&key, LocalWrite { version: Version::new(time, producer), offset: record.offset, origin });
        }
        Ok(())
    }
}

impl Drop for LocalWrites<'_> {
    fn drop(&mut self) {
        self.links.index_count.fetch_sub(1, Ordering::Relaxed);
    }
}

fn keys_of(batches: &[Batch]) -> HashSet<Bytes> {
    batches.iter().flat_map(Batch::records).filter_map(|record| record.ok()?.key).collect()
}
