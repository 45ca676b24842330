//! The end of a message that has failed for good. It is saved as dead-lettering, then the broker copies it to the dead
//! letter stream, and only then is it done.

use std::ops::Range;
use std::sync::Arc;

use liftbridge_types::Offset;

use super::Dispatcher;
use crate::state::{FinalFailure, PendingRange, Phase, Reason, StreamPartition};

/// How much of an error is kept when the memory for queues is full.
const SHORT_ERROR_BYTES: usize = 64;

/// Messages that are saved as dead-lettering, and wait for their copies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetterRange {
    /// The partition.
    pub stream_partition: StreamPartition,
    /// The messages.
    pub offsets: Range<Offset>,
    /// How often they were delivered.
    pub tries: u16,
    /// How they have failed.
    pub final_failure: Arc<FinalFailure>,
}

/// How the dead-lettering of a message has ended.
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
    /// Begins to dead-letter messages that were taken out of the pending ranges. A queue without a dead letter stream
    /// drops them.
    pub(super) fn fail_permanently(
        &mut self,
        stream_partition: StreamPartition,
        pending: PendingRange,
        reason: Reason,
        error: &str,
    ) {
        if self.settings.dead_letter.is_none() {
            self.drop_failed(stream_partition, &pending, reason);
            return;
        }

        // A verdict is never refused for lack of memory. Its error is shortened instead.
        let bytes = if self.free_bytes >= error.len() as u64 { error.len() } else { SHORT_ERROR_BYTES };
        let error = error[..error.floor_char_boundary(bytes)].to_owned();
        self.free_bytes = self.free_bytes.saturating_sub(error.len() as u64);
        let final_failure = Arc::new(FinalFailure { reason, error, at: self.now });

        self.mark_dirty(stream_partition, &pending.offsets);
        let write = self.schedule_save(stream_partition);
        let phase = Phase::DeadLettering { final_failure, write };
        // The ticket expires here. Otherwise a late ack could be confirmed for a message that also has a dead letter.
        self.pending.put(stream_partition, PendingRange { serial: 0, phase, ..pending });
    }

    /// The messages whose dead letters may be published now, ordered by partition and offset. The list begins at
    /// `from`, or with the first of them.
    pub fn dead_lettering(&self, from: Option<(StreamPartition, Offset)>) -> impl Iterator<Item = DeadLetterRange> {
        self.pending.dead_lettering_after(from).filter_map(move |((stream_partition, _), pending)| {
            let Phase::DeadLettering { final_failure, write } = &pending.phase else { return None };
            if self.held_streams.contains(&stream_partition.stream) {
                return None;
            }
            // Until the failure is saved, the next leader would redeliver the message. It could then be acked in spite
            // of its dead letter, or fail again and get a second letter under another id.
            if self.partitions.get(&stream_partition)?.saved_write < *write {
                return None;
            }

            let mut offsets = pending.offsets.clone();
            if let Some((from_partition, from_offset)) = from
                && from_partition == stream_partition
            {
                offsets.start = offsets.start.max(from_offset);
            }
            Some(DeadLetterRange {
                stream_partition,
                offsets,
                tries: pending.tries,
                final_failure: Arc::clone(final_failure),
            })
        })
    }

    /// Makes messages done that [`Self::dead_lettering`] has listed.
    pub fn finish_dead_lettering(&mut self, range: &DeadLetterRange, result: DeadLetterResult) {
        // A replay or a seek may have revived a message while its copy was under way, and it may even have failed
        // again. Making it done would lose that redelivery, or its new dead letter.
        let is_same_failure = |pending: &PendingRange| match &pending.phase {
            Phase::DeadLettering { final_failure, .. } => Arc::ptr_eq(final_failure, &range.final_failure),
            _ => false,
        };
        for pending in self.pending.cut(range.stream_partition, &range.offsets, is_same_failure) {
            let reason = range.final_failure.reason;
            match result {
                DeadLetterResult::Copied => {
                    self.finish(range.stream_partition, &pending.offsets).totals.dead[reason as usize] +=
                        pending.count();
                }
                DeadLetterResult::Dropped => self.drop_failed(range.stream_partition, &pending, reason),
                DeadLetterResult::Missed => self.miss(range.stream_partition, &pending.offsets),
            }
        }
    }

    /// Ends messages that have failed for good and get no dead letter.
    fn drop_failed(&mut self, stream_partition: StreamPartition, pending: &PendingRange, reason: Reason) {
        self.finish(stream_partition, &pending.offsets).totals.dropped += pending.count();
        if reason == Reason::Tries && self.settings.keeps_exhausted {
            let offsets = pending.offsets.start.get()..pending.offsets.end.get();
            offsets.for_each(|offset| self.deferred.exhaust(stream_partition, Offset::new(offset)));
        }
    }

    /// Counts a message that a report of this partition has named, and that has failed for good.
    pub fn count_final_failure(&mut self, stream_partition: StreamPartition, reason: Reason) {
        let Some(partition) = self.partitions.get_mut(&stream_partition) else { return };
        if self.settings.dead_letter.is_some() {
            partition.head.totals.dead[reason as usize] += 1;
        } else {
            partition.head.totals.dropped += 1;
        }
    }
}
