//! Writes the changes of all partitions together. One write is under way at a time, and later changes share the next.
//!
//! Writes are numbered in two ways, which are never compared with each other:
//!
//! | numbering | newest begun | newest committed | purpose |
//! |---|---|---|---|
//! | per dispatcher, in memory | `Writes::count` | `Partition::saved_write` | receipts and dead letters wait for it |
//! | per partition and term, stored | `Head::write` | `Head::confirmed` | the store detects late and lost writes |

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use liftbridge_types::Offset;

use super::Dispatcher;
use crate::deferred::PageId;
use crate::state::{FinalFailure, Head, Page, PendingRange, Phase, State, StreamPartition};

/// The error in a dead letter that a later leader makes, if the real one was not saved.
const WITHHELD_ERROR: &str = "the error was lost with its leader: the stream is encrypted";

/// What has become of a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriteOutcome {
    /// The store has committed the changes of these partitions, and has refused those of the others.
    Stored(BTreeSet<StreamPartition>),
    /// The call has failed. The changes may or may not be committed.
    Unknown,
}

/// Stands for the changes of a partition up to one moment. A verdict is confirmed only when [`Dispatcher::is_saved`]
/// accepts its receipt, because until then a crash would undo it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Receipt {
    stream_partition: StreamPartition,
    term: u64,
    write: u64,
}

#[derive(Debug, Default)]
pub(super) struct Writes {
    /// The number of the newest write that has begun.
    count: u64,
    /// The partitions for the next write.
    wanted: BTreeSet<StreamPartition>,
    under_way: BTreeMap<StreamPartition, PartitionWrite>,
}

/// What the write under way has of a partition.
#[derive(Debug)]
struct PartitionWrite {
    pages: BTreeSet<u64>,
    done_count: u64,
}

impl Writes {
    pub(super) fn is_idle(&self) -> bool {
        self.wanted.is_empty() && self.under_way.is_empty()
    }

    pub(super) fn forget(&mut self, stream_partition: StreamPartition) {
        self.wanted.remove(&stream_partition);
        self.under_way.remove(&stream_partition);
    }
}

impl Dispatcher {
    /// Puts a partition into the next write, and returns the number of that write.
    pub(super) fn schedule_save(&mut self, stream_partition: StreamPartition) -> u64 {
        self.writes.wanted.insert(stream_partition);
        self.writes.count + 1
    }

    /// These messages, which were taken out of the pending ranges, are done. Returns the head for counting them.
    pub(super) fn finish(&mut self, stream_partition: StreamPartition, offsets: &Range<Offset>) -> &mut Head {
        let write = self.schedule_save(stream_partition);
        let partition = self.mark_dirty(stream_partition, offsets);
        partition.unsaved_count += offsets.end.since(offsets.start);
        if let Some(order) = &mut partition.order {
            order.on_done(offsets.clone(), write);
        }
        &mut partition.head
    }

    /// The receipt for all changes of a partition so far. `None` if they are committed.
    pub fn receipt(&self, stream_partition: StreamPartition) -> Option<Receipt> {
        let write = self.last_unsaved_write(stream_partition)?;
        Some(Receipt { stream_partition, term: self.head(stream_partition)?.term, write })
    }

    pub(super) fn last_unsaved_write(&self, stream_partition: StreamPartition) -> Option<u64> {
        if self.writes.wanted.contains(&stream_partition) {
            return Some(self.writes.count + 1);
        }
        self.writes.under_way.contains_key(&stream_partition).then_some(self.writes.count)
    }

    /// Whether the changes are committed. `None` means not yet. `false` means that the partition was unloaded
    /// meanwhile, so this server will never know.
    pub fn is_saved(&self, Receipt { stream_partition, term, write }: Receipt) -> Option<bool> {
        match self.partitions.get(&stream_partition).filter(|partition| partition.head.term == term) {
            Some(partition) => (partition.saved_write >= write).then_some(true),
            None => Some(false),
        }
    }

    /// Whether [`Self::begin_write`] has something to write.
    pub fn wants_write(&self) -> bool {
        !self.writes.wanted.is_empty() && self.writes.under_way.is_empty()
    }

    /// The changes since the last committed write. The caller tells [`Self::end_write`] what became of them.
    pub fn begin_write(&mut self) -> Vec<State> {
        self.writes.count += 1;
        let mut states = Vec::new();
        for stream_partition in std::mem::take(&mut self.writes.wanted) {
            let Some(partition) = self.partitions.get_mut(&stream_partition) else { continue };
            let pages = std::mem::take(&mut partition.changed_pages);
            partition.head.write += 1;
            let head = partition.head;
            let done_count = partition.unsaved_count;
            let stored = pages.iter().map(|&number| self.stored_page(PageId { stream_partition, number }));
            states.push(State { head, pages: stored.collect() });
            self.writes.under_way.insert(stream_partition, PartitionWrite { pages, done_count });
        }
        states
    }

    fn stored_page(&self, id @ PageId { stream_partition, number }: PageId) -> Page {
        let span = Page::span(number);
        let stored = |mut pending: PendingRange| {
            if !self.saves_ticket_of(stream_partition, &pending) {
                pending.release_lock();
            }
            if let Phase::Waiting { due: time, .. } | Phase::InFlight { until: time, .. } = &mut pending.phase {
                *time = time.saturating_add(self.wall_clock_lead);
            }
            if let Phase::DeadLettering { final_failure, .. } = &mut pending.phase
                && self.confidential.contains(&stream_partition.stream)
            {
                *final_failure = Arc::new(FinalFailure { error: WITHHELD_ERROR.to_owned(), ..**final_failure });
            }
            pending
        };
        let pending = self.pending.overlapping(stream_partition, &span).filter_map(|pending| pending.within(&span));
        Page { number, pending: pending.map(stored).collect(), deferred: self.deferred.page(id) }
    }

    /// Ends the write under way.
    pub fn end_write(&mut self, outcome: &WriteOutcome) {
        for (stream_partition, PartitionWrite { pages, done_count }) in std::mem::take(&mut self.writes.under_way) {
            let Some(partition) = self.partitions.get_mut(&stream_partition) else { continue };
            match outcome {
                WriteOutcome::Stored(stored) if stored.contains(&stream_partition) => {
                    partition.saved_write = self.writes.count;
                    partition.head.confirmed = partition.head.write;
                    partition.unsaved_count -= done_count;
                    self.free_saved_keys(stream_partition);
                }
                // Another leader has loaded the state, or the store has lost a write. What is in memory here no longer
                // builds on the stored state.
                WriteOutcome::Stored(_) => self.unload(stream_partition),
                // The next write repeats these pages. Without them, its `next_offset` could pass pending messages that
                // the store has never heard of.
                WriteOutcome::Unknown => {
                    partition.changed_pages.extend(pages);
                    self.schedule_save(stream_partition);
                }
            }
        }
    }
}
