//! One queue in the partitions that one server leads. It decides who gets which message, and what each answer means.
//! Its shell reads the messages, writes the states and copies the dead letters.
//!
//! Invariants:
//! - Every offset before a partition's `reach` is done or in exactly one open range.
//! - A message has at most one serial that settles it.
//! - Each change of an open range marks its page. A write has all marked pages and `reach`, so what is stored was the
//!   whole state at one moment.
//! - An answer or a copy that needs a change waits for the [`Receipt`] of that change.

mod giving;
mod members;
mod operating;
mod saving;
mod settling;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use liftbridge_coordinator::Millis;
use liftbridge_types::{Offset, QueueSettings};

use crate::open_ranges::OpenRanges;
use crate::state::{Head, Open, Page, Phase, State, StreamPartition};

pub use giving::{Given, Offer};
use members::Members;
pub use members::{Interest, MemberId, Parting};
pub use operating::{Fate, Leaving};
pub use saving::Receipt;
use saving::Writes;
pub use settling::{NotHeld, Settled, retry_delay};

/// The memory of an open message that has a range of its own. Each counts so much from the start, because an answer
/// can split a range and must never be refused.
const OPEN_BYTES: u64 = 256;
/// The memory of a partition without open messages.
const PARTITION_BYTES: u64 = 512;

/// One queue on one server.
#[derive(Debug)]
pub struct Dispatcher {
    settings: QueueSettings,
    now: Millis,
    partitions: BTreeMap<StreamPartition, Partition>,
    open: OpenRanges,
    /// The partitions that have offsets from their `reach` on.
    behind: BTreeSet<StreamPartition>,
    /// The partition that gave new messages last. The others come first.
    last_served: Option<StreamPartition>,
    /// Partitions whose new messages cannot be read, with the time of the next attempt.
    postponed: BTreeMap<StreamPartition, Millis>,
    members: Members,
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
        let (partitions, open, behind, postponed, members, writes) = Default::default();
        Self { settings, now, partitions, open, behind, last_served: None, postponed, members, writes, room: u64::MAX }
    }

    /// The settings count from the next try on.
    pub fn set_settings(&mut self, settings: QueueSettings) {
        self.settings = settings;
    }

    /// Tells how many more bytes it may take. Without any, it gives no new message.
    pub fn set_room(&mut self, bytes: u64) {
        self.room = bytes;
    }

    /// The memory that it counts for.
    pub fn bytes(&self) -> u64 {
        self.open.count() * OPEN_BYTES + self.open.error_bytes() + self.partitions.len() as u64 * PARTITION_BYTES
    }

    /// Begins to serve a partition, whose log agrees with the state only before `agreed_end`.
    pub fn load(&mut self, mut state: State, agreed_end: Offset) {
        let (stored, place) = (state.clone(), state.head.id.place);
        self.unload(place);
        state.cut_at(agreed_end);
        let changed = state.pages.iter().zip(&stored.pages).filter(|(page, before)| page != before);
        let changed_pages = changed.map(|(page, _)| page.number).collect();
        let head = Head { reach_epoch: state.head.leader_epoch, ..state.head };
        // The tickets of other loads must not fit. 0 is no serial.
        let last_serial = (u64::from(crc32fast::hash(&head.encode())) + 1) << 30;
        let (end, trouble) = (head.reach, None);
        let partition = Partition { head, end, last_serial, changed_pages, unsaved_count: 0, saved_write: 0, trouble };
        self.partitions.insert(place, partition);
        if state != stored {
            self.save(place);
        }
        for mut open in state.pages.into_iter().flat_map(|page| page.open) {
            if let Phase::Waiting { due, delay } = &mut open.phase {
                *due = self.now.saturating_add(*delay).min(*due);
            }
            self.open.put(place, open);
        }
    }

    /// Forgets a partition. Its tickets are over, and its changes that are not committed are in doubt.
    pub fn unload(&mut self, place: StreamPartition) {
        if self.partitions.remove(&place).is_some() {
            self.open.cut(place, &(Offset::ZERO..Offset::MAX), |_| true);
            self.behind.remove(&place);
            self.postponed.remove(&place);
            self.writes.forget(place);
        }
    }

    /// The head of a partition that is loaded.
    pub fn head(&self, place: StreamPartition) -> Option<&Head> {
        self.partitions.get(&place).map(|partition| &partition.head)
    }

    /// Tells how far a partition can be read.
    pub fn note_end(&mut self, place: StreamPartition, end: Offset) {
        let Some(partition) = self.partitions.get_mut(&place) else { return };
        partition.end = end;
        self.note_reach(place, None);
    }

    /// Ends the locks and the delays that are due. Call it before each request.
    pub fn pass_time(&mut self, now: Millis) {
        self.now = self.now.max(now);
        self.postponed.retain(|_, until| *until > now);
        while let Some((_, key @ (place, _))) = self.open.first_timer().filter(|(due, _)| *due <= self.now) {
            match self.open.take(key) {
                Some(open @ Open { phase: Phase::Given { .. }, .. }) => {
                    self.on_silence(place, open, "the member did not answer before the lock was over");
                }
                Some(open) => self.open.put(place, Open { phase: Phase::Free, ..open }),
                None => break,
            }
        }
    }

    /// The earliest time at which [`Self::pass_time`] has something to do.
    pub fn deadline(&self) -> Option<Millis> {
        self.open.first_timer().map(|(due, _)| due).into_iter().chain(self.postponed.values().copied()).min()
    }

    /// Whether nothing is lost or delayed if it is dropped.
    pub fn is_idle(&self) -> bool {
        self.members.is_empty() && !self.open.has_work_under_way() && self.writes.is_idle()
    }

    fn note_reach(&mut self, place: StreamPartition, reach: Option<Offset>) {
        let Some(partition) = self.partitions.get_mut(&place) else { return };
        partition.head.reach = reach.unwrap_or(partition.head.reach);
        if partition.head.reach < partition.end {
            self.behind.insert(place);
        } else {
            self.behind.remove(&place);
        }
    }

    /// Marks the pages of these offsets for the next write of their partition, and returns the partition.
    fn touch(&mut self, place: StreamPartition, offsets: &Range<Offset>) -> &mut Partition {
        let partition = self.partitions.get_mut(&place).expect("only loaded partitions have open messages");
        let last = offsets.end.previous().unwrap_or_default();
        partition.changed_pages.extend(Page::number_of(offsets.start)..=Page::number_of(last));
        partition
    }
}

fn millis(duration: Duration) -> Millis {
    duration.as_millis().try_into().unwrap_or(Millis::MAX)
}
