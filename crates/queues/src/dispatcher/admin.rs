//! What operators see and change: progress, seeks and replays.

use liftbridge_types::Offset;

use super::{Dispatcher, Receipt, Trouble};
use crate::calls::DelayedMessages;
use crate::error::QueueError;
use crate::progress::Progress;
use crate::state::{ALL_OFFSETS, PendingRange, Phase, StreamPartition};

const MEMORY_IS_FULL: &str = "the memory for queues is full, so no new message is delivered: see `limits.queues.bytes`";

impl Dispatcher {
    /// Makes the messages before `offset` done, and all later ones new.
    ///
    /// # Errors
    /// When the queue has workers here, or the partition is not loaded.
    pub fn seek(
        &mut self,
        stream_partition: StreamPartition,
        offset: Offset,
        delayed: DelayedMessages,
    ) -> Result<Option<Receipt>, QueueError> {
        self.head(stream_partition).ok_or_else(not_loaded)?;
        if !self.workers.is_empty() {
            return Err(QueueError::HasWorkers);
        }

        // A skipped message that is being dead-lettered still gets its letter. The exception is a partition that cannot
        // be read, because a seek is the operator's way past damage.
        let trouble = self.partitions.get(&stream_partition).and_then(|partition| partition.trouble.as_ref());
        let is_stuck = matches!(trouble, Some(Trouble::Unreadable(_)));
        let stays = |pending: &PendingRange| matches!(pending.phase, Phase::DeadLettering { .. }) && !is_stuck;
        let mut passed = self.pending.cut(stream_partition, &(Offset::ZERO..offset), |pending| !stays(pending));
        passed.extend(self.pending.cut(stream_partition, &(offset..Offset::MAX), |_| true));
        for pending in passed {
            self.mark_dirty(stream_partition, &pending.offsets);
        }

        let first_removed = match delayed {
            DelayedMessages::Keep => offset,
            DelayedMessages::Skip => Offset::ZERO,
        };
        // No preview counts these as skipped, and their stream would remove them.
        let exhausted = self.deferred.take_exhausted(stream_partition, &(first_removed..offset));
        self.remove_deferred(stream_partition, &(first_removed..Offset::MAX));
        exhausted.into_iter().for_each(|offset| self.deferred.exhaust(stream_partition, offset));
        for blocked in Vec::from_iter(self.deferred.blocked(stream_partition, Offset::ZERO..first_removed)) {
            self.deferred.unblock(stream_partition, blocked);
            self.mark_dirty(stream_partition, &(blocked..blocked.next()));
        }
        self.forget_settled_failures();

        self.note_trouble(stream_partition, None);
        self.postponed.remove(&stream_partition);
        self.set_next_offset(stream_partition, offset);
        self.schedule_save(stream_partition);
        self.reset_order(stream_partition);
        Ok(self.receipt(stream_partition))
    }

    /// Makes messages available again, with a delivery count of 0. One that will be delivered anyway stays as it is.
    ///
    /// # Errors
    /// When the partition has no room for pending messages, or is not loaded.
    pub fn redeliver(
        &mut self,
        stream_partition: StreamPartition,
        offsets: &[Offset],
    ) -> Result<Option<Receipt>, QueueError> {
        let next_offset = self.head(stream_partition).ok_or_else(not_loaded)?.next_offset;
        if !offsets.is_empty()
            && let Some(limit) = self.reached_limit(stream_partition)
        {
            return Err(QueueError::Full(limit));
        }

        for offsets in offsets.iter().filter(|offset| **offset < next_offset).map(|offset| *offset..offset.next()) {
            // A replay can read a dead letter before this leader learns that it is committed. If the message stayed
            // dead-lettering, it would be done in a moment, and the replay would be lost.
            let is_dead_lettering = |pending: &PendingRange| matches!(pending.phase, Phase::DeadLettering { .. });
            let still_holds_key = self.pending.cut_first(stream_partition, &offsets, is_dead_lettering).is_some();
            if self.pending.overlapping(stream_partition, &offsets).next().is_some()
                || self.deferred.contains(stream_partition, offsets.start)
            {
                continue;
            }
            if self.is_ordered() && !still_holds_key {
                self.defer_until_now(stream_partition, offsets.start);
            } else {
                self.make_available(stream_partition, [offsets.start]);
            }
        }
        self.schedule_save(stream_partition);
        Ok(self.receipt(stream_partition))
    }

    /// Notes why a partition cannot be read.
    pub fn note_trouble(&mut self, stream_partition: StreamPartition, trouble: Option<String>) {
        let trouble = trouble.map(Trouble::Unreadable);
        self.partitions.entry(stream_partition).and_modify(|partition| partition.trouble = trouble);
    }

    /// The progress in each partition.
    pub fn progress(&self) -> Vec<Progress> {
        let mut all = Vec::with_capacity(self.partitions.len());
        for (&stream_partition, partition) in &self.partitions {
            let trouble = partition.trouble.as_ref().map(Trouble::text);
            let mut progress = Progress { trouble, ..Progress::of(partition.head) };
            progress.has_unsaved_changes = self.receipt(stream_partition).is_some();
            if progress.trouble.is_none() && self.with_backlog.contains(&stream_partition) {
                progress.trouble = self.reached_limit(stream_partition);
            }
            for pending in self.pending.of(stream_partition) {
                progress.add(pending);
            }
            for (id, page) in self.deferred.pages(stream_partition, &ALL_OFFSETS) {
                progress.add_deferred(id.number, page, self.deferred.now());
            }
            all.push(progress);
        }
        all
    }

    /// The limit that keeps a partition from delivering its backlog.
    fn reached_limit(&self, stream_partition: StreamPartition) -> Option<String> {
        let open_max = self.settings.open_max;
        match self.capacity_left(stream_partition) {
            0 if self.is_memory_full() => Some(MEMORY_IS_FULL.to_owned()),
            0 => Some(format!("{open_max} messages are pending, which is `open-max`, so no new message is delivered")),
            _ => None,
        }
    }
}

fn not_loaded() -> QueueError {
    QueueError::unavailable("the leader of the partition has not loaded the queue")
}
