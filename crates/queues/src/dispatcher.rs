//! One queue in the partitions that one server leads. It decides who gets which message, and what each answer means.
//! The broker reads the messages, writes the states and copies the dead letters.
//!
//! Invariants:
//! - Every offset before a partition's `next_offset` is done, delayed, blocked, or in exactly one pending range.
//! - A message has at most one serial that settles it.
//! - Each change of such a message marks its page. A write has all marked pages and `next_offset`, so what is stored
//!   was the whole state at one moment.
//! - No ack, retry or reject is confirmed and no dead letter is published before the write with that change is
//!   committed.

mod admin;
mod dead_lettering;
mod delays;
mod delivery;
mod failing;
mod handover;
mod jetstream;
mod offers;
mod ordering;
mod removal;
mod saving;
mod settling;
mod suspects;
#[cfg(test)]
mod tests;
mod workers;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use liftbridge_coordinator::Millis;
use liftbridge_types::{Offset, QueueSettings, StreamId};

use crate::deferred::{DeferredMessages, PageId, PageRead};
use crate::pending_ranges::PendingRanges;
use crate::state::{ABSENT_WORKER, ALL_OFFSETS, Head, Page, PendingRange, Phase, State, StreamPartition};

pub use dead_lettering::{DeadLetterRange, DeadLetterResult};
pub use delivery::DeliveredOffsets;
pub use failing::retry_delay;
pub use jetstream::Exhausted;
pub use offers::{Offer, OfferKind};
use ordering::KeyOrder;
use saving::Writes;
pub use saving::{Receipt, WriteOutcome};
pub use settling::{AppliedSettlement, NotHeld};
pub use workers::{Assignment, LeaveReason, WorkerId, WorkerKind};
use workers::{SuspectPacing, Workers};

/// The memory of a pending message that has a range of its own. Each counts so much from the start, because an answer
/// can split a range and must never be refused.
const PENDING_MESSAGE_BYTES: u64 = 256;
/// What the lock of its key adds to that.
const KEY_LOCK_BYTES: u64 = 128;
/// The memory of a partition without pending messages.
const PARTITION_BYTES: u64 = 512;

/// What all servers of the cluster can read in a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StateFormat {
    /// Only pending messages. Delays have no effect, and tickets end with their leadership.
    Level13,
    /// Also deferred messages, tickets and locks.
    Level17,
}

/// One queue on one server.
#[derive(Debug)]
pub struct Dispatcher {
    settings: QueueSettings,
    now: Millis,
    wall_clock_lead: Millis,
    partitions: BTreeMap<StreamPartition, Partition>,
    pending: PendingRanges,
    deferred: DeferredMessages,
    /// The partitions whose keys have to be read before they deliver new messages.
    reading_keys: BTreeSet<StreamPartition>,
    /// The partitions that have offsets from their `next_offset` on.
    with_backlog: BTreeSet<StreamPartition>,
    /// The partition that delivered new messages last. The others come first.
    last_served: Option<StreamPartition>,
    /// With order by key, each ack can make another message available. So that a hot key starves no others, the
    /// partitions take turns at those too, and new messages get every other turn.
    last_available: Option<StreamPartition>,
    is_turn_of_new: bool,
    /// Whether this server stops. Then a delivery does not end a handover.
    is_stopping: bool,
    /// Partitions whose new messages cannot be read or are not to be read yet, with the time of the next attempt.
    postponed: BTreeMap<StreamPartition, Millis>,
    workers: Workers,
    suspects: SuspectPacing,
    format: StateFormat,
    /// The streams whose errors are kept only in memory.
    confidential: BTreeSet<StreamId>,
    /// See [`Self::set_held_streams`].
    held_streams: BTreeSet<StreamId>,
    writes: Writes,
    exhausted: Vec<Exhausted>,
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
    trouble: Option<Trouble>,
    /// Whether writes have the tickets and the locks: see `handover`.
    saves_tickets: bool,
    /// The page whose due times are being read.
    page_read: Option<PageRead>,
    /// `None` in a queue without order.
    order: Option<KeyOrder>,
}

/// Why a partition delivers nothing.
#[derive(Debug)]
enum Trouble {
    /// Its messages cannot be read, for this reason.
    Unreadable(String),
    /// A job still runs whose message has left the log, so its key cannot be read.
    UnknownKey,
}

impl Trouble {
    fn text(&self) -> String {
        match self {
            Self::Unreadable(reason) => reason.clone(),
            Self::UnknownKey => "a running job's message has left the stream, so all keys wait for that job".to_owned(),
        }
    }
}

impl Dispatcher {
    /// A queue without partitions and workers.
    pub fn new(settings: QueueSettings, now: Millis) -> Self {
        Self {
            settings,
            now,
            wall_clock_lead: 0,
            partitions: BTreeMap::new(),
            pending: PendingRanges::default(),
            deferred: DeferredMessages::default(),
            reading_keys: BTreeSet::new(),
            with_backlog: BTreeSet::new(),
            last_served: None,
            last_available: None,
            is_turn_of_new: false,
            is_stopping: false,
            postponed: BTreeMap::new(),
            workers: Workers::default(),
            suspects: SuspectPacing::default(),
            format: StateFormat::Level13,
            confidential: BTreeSet::new(),
            held_streams: BTreeSet::new(),
            writes: Writes::default(),
            exhausted: Vec::new(),
            free_bytes: u64::MAX,
        }
    }

    /// The settings count from the next attempt on.
    pub fn set_settings(&mut self, settings: QueueSettings) {
        let changes_order = self.settings.order != settings.order;
        self.settings = settings;
        if changes_order {
            for stream_partition in Vec::from_iter(self.partitions.keys().copied()) {
                self.reset_order(stream_partition);
            }
        }
    }

    /// Tells what it may write.
    pub fn set_format(&mut self, format: StateFormat) {
        self.format = format;
    }

    /// Names the streams that are encrypted while the states are not. An error often quotes its message, so the errors
    /// of their messages are not written to the store.
    pub fn set_confidential_streams(&mut self, streams: BTreeSet<StreamId>) {
        self.confidential = streams;
    }

    /// Names the streams whose work another cluster does. Their messages are neither delivered nor copied as dead
    /// letters, but verdicts still count. Returns the streams that are no longer held.
    pub fn set_held_streams(&mut self, streams: BTreeSet<StreamId>) -> BTreeSet<StreamId> {
        let released = &self.held_streams - &streams;
        self.held_streams = streams;
        released
    }

    /// Tells how many more bytes it may take. Without any, it delivers no new message.
    pub fn set_free_bytes(&mut self, bytes: u64) {
        self.free_bytes = bytes;
    }

    /// The memory that it counts for.
    pub fn bytes(&self) -> u64 {
        self.pending_bytes() + self.deferred_bytes() + self.partitions.len() as u64 * PARTITION_BYTES
    }

    /// The part of that for pending messages.
    pub fn pending_bytes(&self) -> u64 {
        self.pending.count() * self.pending_message_bytes() + self.pending.error_bytes()
    }

    /// The part for delayed and blocked messages.
    pub fn deferred_bytes(&self) -> u64 {
        self.deferred.bytes()
    }

    fn pending_message_bytes(&self) -> u64 {
        if self.is_ordered() { PENDING_MESSAGE_BYTES + KEY_LOCK_BYTES } else { PENDING_MESSAGE_BYTES }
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
            saves_tickets: state.pages.iter().flat_map(|page| &page.pending).any(|pending| pending.serial != 0),
            page_read: None,
            order: None,
        };
        self.partitions.insert(stream_partition, partition);
        if state != stored {
            self.schedule_save(stream_partition);
        }

        for Page { number, pending, deferred } in state.pages {
            self.deferred.load(PageId { stream_partition, number }, deferred);
            for mut pending in pending {
                match &mut pending.phase {
                    // The former leader's clock may have been ahead. No message waits for more than its whole delay.
                    Phase::Waiting { due, delay } => {
                        *due = self.now.saturating_add(*delay).min(due.saturating_sub(self.wall_clock_lead));
                    }
                    Phase::InFlight { until, .. } => {
                        pending.phase = self.inherited_lock(until.saturating_sub(self.wall_clock_lead));
                    }
                    Phase::Available | Phase::DeadLettering { .. } => {}
                }
                self.pending.put(stream_partition, pending);
            }
        }
        self.reset_order(stream_partition);
    }

    /// Forgets a partition. Its changes that are not committed are in doubt.
    pub fn unload(&mut self, stream_partition: StreamPartition) {
        self.remove_deferred(stream_partition, &ALL_OFFSETS);
        if self.partitions.remove(&stream_partition).is_some() {
            self.pending.cut(stream_partition, &ALL_OFFSETS, |_| true);
            self.reading_keys.remove(&stream_partition);
            self.forget_settled_failures();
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

    /// Tells the time of the wall clock, by which delayed messages are due. Call it before each request.
    pub fn set_wall_time(&mut self, now: Millis) {
        self.deferred.set_time(now);
    }

    /// Tells how far the wall clock is ahead of the time of [`Self::advance_time`], which never jumps. Stored times go
    /// by the wall clock, because the next leader compares them with that.
    pub fn set_wall_clock_lead(&mut self, lead: Millis) {
        self.wall_clock_lead = lead;
    }

    /// Ends the locks and the retry delays that are due. Call it before each request.
    pub fn advance_time(&mut self, now: Millis) {
        self.now = self.now.max(now);
        self.postponed.retain(|_, until| *until > now);
        while let Some((_, key @ (stream_partition, _))) =
            self.pending.first_timer().filter(|(due, _)| *due <= self.now)
        {
            match self.pending.take(key) {
                Some(pending) if pending.holder() == Some(ABSENT_WORKER) => {
                    self.end_inherited_lock(stream_partition, pending);
                }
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

    /// The earliest time at which a lock, a delay or a pause ends.
    pub fn deadline(&self) -> Option<Millis> {
        let pending = self.pending.first_timer().map(|(due, _)| due);
        let waits = self.deferred.time_to_next().into_iter().chain(self.pause_left());
        pending
            .into_iter()
            .chain(waits.map(|wait| self.now.saturating_add(wait)))
            .chain(self.postponed.values().copied())
            .min()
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
