//! The way out for dead letters, and what operators see and change.

use std::ops::Range;
use std::sync::Arc;

use liftbridge_types::Offset;

use super::{Dispatcher, PENDING_MESSAGE_BYTES, Receipt};
use crate::error::QueueError;
use crate::state::{FinalFailure, PendingRange, Phase, Progress, Reason, StreamPartition};

const MEMORY_IS_FULL: &str = "the memory for queues is full, so no new message is given: see `limits.queues.bytes`";

/// Messages that are stored as leaving, and wait for their copies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetterRange {
    /// The partition.
    pub stream_partition: StreamPartition,
    /// The messages.
    pub offsets: Range<Offset>,
    /// How often they were given.
    pub tries: u16,
    /// How they have failed.
    pub final_failure: Arc<FinalFailure>,
}

/// What has become of a leaving message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeadLetterResult {
    /// Its copy is committed.
    Copied,
    /// The queue no longer has a dead letter stream.
    Dropped,
    /// The log no longer has it.
    Missed,
}

impl Dispatcher {
    /// The leaving messages from this offset of this partition on, in order. `None` = all.
    pub fn dead_lettering(&self, from: Option<(StreamPartition, Offset)>) -> impl Iterator<Item = DeadLetterRange> {
        self.pending.dead_lettering_after(from).filter_map(move |((stream_partition, _), pending)| {
            let Phase::DeadLettering { final_failure, write } = &pending.phase else { return None };
            let start = from.filter(|(of, _)| *of == stream_partition).map_or(Offset::ZERO, |(_, start)| start);
            let offsets = pending.offsets.start.max(start)..pending.offsets.end;
            let is_stored = self.partitions.get(&stream_partition)?.saved_write >= *write;
            is_stored.then(|| DeadLetterRange {
                stream_partition,
                offsets,
                tries: pending.tries,
                final_failure: Arc::clone(final_failure),
            })
        })
    }

    /// Ends leaving messages. One that a replay or a seek has changed meanwhile stays as it is.
    pub fn finish_dead_lettering(
        &mut self,
        DeadLetterRange { stream_partition, offsets, final_failure, .. }: &DeadLetterRange,
        fate: DeadLetterResult,
    ) {
        let is_same = |pending: &PendingRange| matches!(&pending.phase, Phase::DeadLettering { final_failure: its, .. } if Arc::ptr_eq(its, final_failure));
        for pending in self.pending.cut(*stream_partition, offsets, is_same) {
            let totals = &mut self.finish(*stream_partition, &pending).totals;
            *match fate {
                DeadLetterResult::Copied => &mut totals.dead[final_failure.reason as usize],
                DeadLetterResult::Dropped => &mut totals.dropped,
                DeadLetterResult::Missed => &mut totals.missed,
            } += pending.count();
        }
    }

    /// Counts a message that a report of this partition has named, and that has failed for good.
    pub fn count_final_failure(&mut self, stream_partition: StreamPartition, reason: Reason) {
        if let Some(totals) = self.partitions.get_mut(&stream_partition).map(|partition| &mut partition.head.totals) {
            *if self.settings.dead_letter.is_some() {
                &mut totals.dead[reason as usize]
            } else {
                &mut totals.dropped
            } += 1;
        }
    }

    /// Makes all messages before `offset` done, and no others.
    ///
    /// # Errors
    /// When the queue has members here, or the partition is not loaded.
    pub fn seek(&mut self, stream_partition: StreamPartition, offset: Offset) -> Result<Option<Receipt>, QueueError> {
        self.head(stream_partition).ok_or_else(not_loaded)?;
        if !self.workers.is_empty() {
            return Err(QueueError::HasWorkers);
        }
        // A message that has failed for good keeps its claim to a dead letter, unless it cannot be read.
        let is_stuck = self.partitions.get(&stream_partition).is_some_and(|partition| partition.trouble.is_some());
        let stays = |pending: &PendingRange| matches!(pending.phase, Phase::DeadLettering { .. }) && !is_stuck;
        let mut passed = self.pending.cut(stream_partition, &(Offset::ZERO..offset), |pending| !stays(pending));
        passed.extend(self.pending.cut(stream_partition, &(offset..Offset::MAX), |_| true));
        for pending in passed {
            self.mark_dirty(stream_partition, &pending.offsets);
        }
        self.note_trouble(stream_partition, None);
        self.postponed.remove(&stream_partition);
        self.update_next_offset(stream_partition, Some(offset));
        self.save(stream_partition);
        Ok(self.receipt(stream_partition))
    }

    /// Opens messages again, without tries. One that is open already, or was never given, needs no change.
    ///
    /// # Errors
    /// When the partition has no room for open messages, or is not loaded.
    pub fn redeliver(
        &mut self,
        stream_partition: StreamPartition,
        offsets: &[Offset],
    ) -> Result<Option<Receipt>, QueueError> {
        let next_offset = self.head(stream_partition).ok_or_else(not_loaded)?.next_offset;
        if let Some(limit) = self.reached_limit(stream_partition).filter(|_| !offsets.is_empty()) {
            return Err(QueueError::Full(limit));
        }
        for offsets in offsets.iter().filter(|offset| **offset < next_offset).map(|offset| *offset..offset.next()) {
            // The replay may have seen the copy before its leader has heard of the commit.
            self.pending
                .cut(stream_partition, &offsets, |pending| matches!(pending.phase, Phase::DeadLettering { .. }));
            if self.pending.overlapping(stream_partition, &offsets).next().is_none() {
                self.mark_dirty(stream_partition, &offsets);
                self.pending.put(stream_partition, PendingRange::available(offsets, self.now));
            }
        }
        self.save(stream_partition);
        Ok(self.receipt(stream_partition))
    }

    /// Notes why a partition cannot be read.
    pub fn note_trouble(&mut self, stream_partition: StreamPartition, trouble: Option<String>) {
        self.partitions.entry(stream_partition).and_modify(|partition| partition.trouble = trouble);
    }

    /// The progress in each partition.
    pub fn progress(&self) -> Vec<Progress> {
        let of_partition = |(&stream_partition, partition): (&StreamPartition, &super::Partition)| {
            let limit =
                || self.reached_limit(stream_partition).filter(|_| self.with_backlog.contains(&stream_partition));
            let mut progress =
                Progress { trouble: partition.trouble.clone().or_else(limit), ..Progress::of(partition.head) };
            self.pending.of(stream_partition).for_each(|pending| progress.add(pending));
            progress
        };
        self.partitions.iter().map(of_partition).collect()
    }

    /// The limit that keeps a partition from opening messages.
    fn reached_limit(&self, stream_partition: StreamPartition) -> Option<String> {
        let open_max = self.settings.open_max;
        match self.capacity_left(stream_partition) {
            0 if self.room < PENDING_MESSAGE_BYTES => Some(MEMORY_IS_FULL.to_owned()),
            0 => Some(format!("{open_max} messages are open, which is `open-max`, so no new message is given")),
            _ => None,
        }
    }
}

fn not_loaded() -> QueueError {
    QueueError::unavailable("the leader of the partition has not loaded the queue")
}
