//! One queue in the partitions that one server leads. It decides who gets which message, and what each answer means.
//! Its shell reads the messages, writes the states and copies the dead letters.
//!
//! Invariants:
//! - Every offset before a partition's `next_offset` is done or in exactly one open range.
//! - A message has at most one serial that settles it.
//! - Each change of an open range marks its page. A write has all marked pages and `next_offset`, so what is stored was
//!   the whole state at one moment.
//! - An answer or a copy that needs a change waits for the [`Receipt`] of that change.

mod admin;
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

pub use admin::{DeadLetterRange, DeadLetterResult};
pub use delivery::{DeliveredOffsets, Offer};
pub use saving::Receipt;
use saving::Writes;
pub use settling::{AppliedSettlement, NotHeld, retry_delay};
use workers::Workers;
pub use workers::{Assignment, LeaveReason, WorkerId};

/// The memory of an open message that has a range of its own. Each counts so much from the start, because an answer
/// can split a range and must never be refused.
const PENDING_MESSAGE_BYTES: u64 = 256;
/// The memory of a partition without open messages.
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
    /// The partition that gave new messages last. The others come first.
    last_served: Option<StreamPartition>,
    /// Partitions whose new messages cannot be read, with the time of the next attempt.
    postponed: BTreeMap<StreamPartition, Millis>,
    workers: Workers,
    writes: Writes,
    /// How many more bytes it may take.
    room: u64,
}

#[derive(Debug)]
struct Partition {
    head: Head,
    /// The end of what can be given.
    end: Offset,
    last_serial: u64,
    changed_pages: BTreeSet<u64>,
    /// Messages that are done, and are not stored as done yet.
    unsaved_count: u64,
    /// The newest write that has this partition and is committed.
    saved_write: u64,
    trouble: Option<String>,
}

impl Dispatcher {
    /// A queue without partitions and members.
    pub fn new(settings: QueueSettings, now: Millis) -> Self {
        let (partitions, pending, with_backlog, postponed, workers, writes) = Default::default();
        Self {
            settings,
            now,
            partitions,
            pending,
            with_backlog,
            last_served: None,
            postponed,
            workers,
            writes,
            room: u64::MAX,
        }
    }

    /// The settings count from the next try on.
    pub fn set_settings(&mut self, settings: QueueSettings) {
        self.settings = settings;
    }

    /// Tells how many more bytes it may take. Without any, it gives no new message.
    pub fn set_free_bytes(&mut self, bytes: u64) {
        self.room = bytes;
    }

    /// The memory that it counts for.
    pub fn bytes(&self) -> u64 {
        self.pending.count() * PENDING_MESSAGE_BYTES
            + self.pending.error_bytes()
            + self.partitions.len() as u64 * PARTITION_BYTES
    }

    /// Begins to serve a partition, whose log agrees with the state only before `agreed_end`.
    pub fn load(&mut self, mut state: State, agreed_end: Offset) {
        let (stored, stream_partition) = (state.clone(), state.head.id.stream_partition);
        self.unload(stream_partition);
        state.cut_at(agreed_end);
        let changed = state.pages.iter().zip(&stored.pages).filter(|(page, before)| page != before);
        let changed_pages = changed.map(|(page, _)| page.number).collect();
        let head = Head { next_offset_epoch: state.head.leader_epoch, ..state.head };
        // The tickets of other loads must not fit. 0 is no serial.
        let last_serial = (u64::from(crc32fast::hash(&head.encode())) + 1) << 30;
        let (end, trouble) = (head.next_offset, None);
        let partition = Partition { head, end, last_serial, changed_pages, unsaved_count: 0, saved_write: 0, trouble };
        self.partitions.insert(stream_partition, partition);
        if state != stored {
            self.save(stream_partition);
        }
        for mut pending in state.pages.into_iter().flat_map(|page| page.pending) {
            if let Phase::Waiting { due, delay } = &mut pending.phase {
                *due = self.now.saturating_add(*delay).min(*due);
            }
            self.pending.put(stream_partition, pending);
        }
    }

    /// Forgets a partition. Its tickets are over, and its changes that are not committed are in doubt.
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
        self.update_next_offset(stream_partition, None);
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

    fn update_next_offset(&mut self, stream_partition: StreamPartition, next_offset: Option<Offset>) {
        let Some(partition) = self.partitions.get_mut(&stream_partition) else { return };
        partition.head.next_offset = next_offset.unwrap_or(partition.head.next_offset);
        if partition.head.next_offset < partition.end {
            self.with_backlog.insert(stream_partition);
        } else {
            self.with_backlog.remove(&stream_partition);
        }
    }

    /// Marks the pages of these offsets for the next write of their partition, and returns the partition.
    fn mark_dirty(&mut self, stream_partition: StreamPartition, offsets: &Range<Offset>) -> &mut Partition {
        let partition = self.partitions.get_mut(&stream_partition).expect("only loaded partitions have open messages");
        let last = offsets.end.previous().unwrap_or_default();
        partition.changed_pages.extend(Page::number_of(offsets.start)..=Page::number_of(last));
        partition
    }
}

fn millis(duration: Duration) -> Millis {
    duration.as_millis().try_into().unwrap_or(Millis::MAX)
}
