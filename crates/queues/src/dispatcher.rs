//! One queue in the partitions that one server leads. It decides who gets which message, and what each answer means.
//! The broker reads the messages, writes the states and copies the dead letters.
//!
//! Invariants:
//! - Every offset before a partition's `next_offset` is done or in exactly one pending range.
//! - A message has at most one serial that settles it.
//! - Each change of a pending range marks its page. A write has all marked pages and `next_offset`, so what is stored
//!   was the whole state at one moment.
//! - No ack, retry or reject is confirmed and no dead letter is published before the write with that change is
//!   committed.

mod admin;
mod dead_lettering;
mod delivery;
mod saving;
mod settling;
#[cfg(test)]
mod tests;
mod workers;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use liftbridge_coordinator::Millis;
use liftbridge_types::{Offset, QueueSettings};

use crate::pending_ranges::PendingRanges;
use crate::state::{Head, Page, PendingRange, Phase, State, StreamPartition};

pub use dead_lettering::{DeadLetterRange, DeadLetterResult};
pub use delivery::{DeliveredOffsets, Offer};
use saving::Writes;
pub use saving::{Receipt, WriteOutcome};
pub use settling::{AppliedSettlement, NotHeld, retry_delay};
use workers::Workers;
pub use workers::{Assignment, LeaveReason, Suspects, WorkerId};

/// The memory of a pending message that has a range of its own. Each counts so much from the start, because an answer
/// can split a range and must never be refused.
const PENDING_MESSAGE_BYTES: u64 = 256;
/// The memory of a partition without pending messages.
const PARTITION_BYTES: u64 = 512;

/// One queue on one server.
#[derive(Debug)]
pub struct Dispatcher {
    settings: QueueSettings,
    now: Millis,
    partitions: BTreeMap<StreamPartition, Partition>,
    pending: PendingRanges,
    /// The partitions that have offsets from their `next_offset` on.
    with_backlog: BTreeSet<StreamPartition>,
    /// The partition that delivered new messages last. The others come first.
    last_served: Option<StreamPartition>,
    /// Partitions whose new messages cannot be read, with the time of the next attempt.
    postponed: BTreeMap<StreamPartition, Millis>,
    workers: Workers,
    writes: Writes,
    /// How many more bytes it may take.
    free_bytes: u64,
}

#[derive(Debug)]
struct Partition {
    head: Head,
    /// The end of what can be delivered.
    end: Offset,
    /// The serial in the tickets of the newest delivery.
    last_serial: u64,
    /// The numbers of the pages that the next write must include.
    changed_pages: BTreeSet<u64>,
    /// Messages that are done, and are not stored as done yet.
    unsaved_count: u64,
    /// The newest write that has this partition and is committed.
    saved_write: u64,
    /// Why its messages cannot be read.
    trouble: Option<String>,
}

impl Dispatcher {
    /// A queue without partitions and workers.
    pub fn new(settings: QueueSettings, now: Millis) -> Self {
        Self {
            settings,
            now,
            partitions: BTreeMap::new(),
            pending: PendingRanges::default(),
            with_backlog: BTreeSet::new(),
            last_served: None,
            postponed: BTreeMap::new(),
            workers: Workers::default(),
            writes: Writes::default(),
            free_bytes: u64::MAX,
        }
    }

    /// The settings count from the next attempt on.
    pub fn set_settings(&mut self, settings: QueueSettings) {
        self.settings = settings;
    }

    /// Tells how many more bytes it may take. Without any, it delivers no new message.
    pub fn set_free_bytes(&mut self, bytes: u64) {
        self.free_bytes = bytes;
    }

    /// The memory that it counts for.
    pub fn bytes(&self) -> u64 {
        self.pending.count() * PENDING_MESSAGE_BYTES
            + self.pending.error_bytes()
            + self.partitions.len() as u64 * PARTITION_BYTES
    }

    /// Begins to serve a partition, whose log agrees with the state only before `agreed_end`.
    pub fn load(&mut self, mut state: State, agreed_end: Offset) {
        let stored = state.clone();
        let stream_partition = state.head.id.stream_partition;
        self.unload(stream_partition);

        // The log may have lost its tail and reused those offsets. Without the cut, the new messages there would count
        // as done and never be delivered.
        state.cut_at(agreed_end);
        let changed = state.pages.iter().zip(&stored.pages).filter(|(page, before)| page != before);
        let changed_pages = changed.map(|(page, _)| page.number).collect();
        let head = Head { next_offset_epoch: state.head.leader_epoch, ..state.head };

        // A ticket from an earlier load must not settle a delivery of this one. Each load has another term in its head,
        // so the checksum starts it in another block of serials. 0 is reserved for "no ticket".
        let last_serial = (u64::from(crc32fast::hash(&head.encode())) + 1) << 30;
        let partition = Partition {
            head,
            end: head.next_offset,
            last_serial,
            changed_pages,
            unsaved_count: 0,
            saved_write: 0,
            trouble: None,
        };
        self.partitions.insert(stream_partition, partition);
        if state != stored {
            self.schedule_save(stream_partition);
        }

        for mut pending in state.pages.into_iter().flat_map(|page| page.pending) {
            if let Phase::Waiting { due, delay } = &mut pending.phase {
                // The former leader's clock may have been ahead. No message waits for more than its whole delay.
                *due = self.now.saturating_add(*delay).min(*due);
            }
            self.pending.put(stream_partition, pending);
        }
    }

    /// Forgets a partition. Its tickets expire, and its changes that are not committed are in doubt.
    pub fn unload(&mut self, stream_partition: StreamPartition) {
        if self.partitions.remove(&stream_partition).is_some() {
            self.pending.cut(stream_partition, &(Offset::ZERO..Offset::MAX), |_| true);
            self.with_backlog.remove(&stream_partition);
            self.postponed.remove(&stream_partition);
            self.writes.forget(stream_partition);
        }
    }

    /// The head of a partition that is loaded.
    pub fn head(&self, stream_partition: StreamPartition) -> Option<&Head> {
        self.partitions.get(&stream_partition).map(|partition| &partition.head)
    }

    /// Tells how far a partition can be read.
    pub fn set_readable_end(&mut self, stream_partition: StreamPartition, end: Offset) {
        let Some(partition) = self.partitions.get_mut(&stream_partition) else { return };
        partition.end = end;
        self.update_backlog(stream_partition);
    }

    /// Ends the locks and the delays that are due. Call it before each request.
    pub fn advance_time(&mut self, now: Millis) {
        self.now = self.now.max(now);
        self.postponed.retain(|_, until| *until > now);
        while let Some((_, key @ (stream_partition, _))) =
            self.pending.first_timer().filter(|(due, _)| *due <= self.now)
        {
            match self.pending.take(key) {
                Some(pending @ PendingRange { phase: Phase::InFlight { .. }, .. }) => {
                    self.fail_unanswered(
                        stream_partition,
                        pending,
                        "the member did not answer before the lock was over",
                    );
                }
                Some(pending) => {
                    self.pending.put(stream_partition, PendingRange { phase: Phase::Available, ..pending })
                }
                None => break,
            }
        }
    }

    /// The earliest time at which [`Self::advance_time`] has something to do.
    pub fn deadline(&self) -> Option<Millis> {
        self.pending.first_timer().map(|(due, _)| due).into_iter().chain(self.postponed.values().copied()).min()
    }

    /// Whether nothing is lost or delayed if it is dropped.
    pub fn is_idle(&self) -> bool {
        self.workers.is_empty() && !self.pending.has_work_under_way() && self.writes.is_idle()
    }

    fn set_next_offset(&mut self, stream_partition: StreamPartition, next_offset: Offset) {
        let Some(partition) = self.partitions.get_mut(&stream_partition) else { return };
        partition.head.next_offset = next_offset;
        self.update_backlog(stream_partition);
    }

    fn update_backlog(&mut self, stream_partition: StreamPartition) {
        let Some(partition) = self.partitions.get(&stream_partition) else { return };
        if partition.head.next_offset < partition.end {
            self.with_backlog.insert(stream_partition);
        } else {
            self.with_backlog.remove(&stream_partition);
        }
    }

    /// Marks the pages of these offsets for the next write of their partition, and returns the partition.
    fn mark_dirty(&mut self, stream_partition: StreamPartition, offsets: &Range<Offset>) -> &mut Partition {
        let partition =
            self.partitions.get_mut(&stream_partition).expect("only loaded partitions have pending messages");
        let last = offsets.end.previous().unwrap_or_default();
        partition.changed_pages.extend(Page::number_of(offsets.start)..=Page::number_of(last));
        partition
    }
}

fn millis(duration: Duration) -> Millis {
    duration.as_millis().try_into().unwrap_or(Millis::MAX)
}
