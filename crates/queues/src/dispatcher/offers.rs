//! Chooses what is read for a worker next.

use std::ops::Bound::{Excluded, Unbounded};
use std::ops::Range;
use std::time::Duration;

use liftbridge_commitlog::kafka_time;
use liftbridge_types::{Offset, QueueSettings};

use super::workers::Worker;
use super::{Dispatcher, StateFormat, Trouble, WorkerId, millis};
use crate::Millis;
use crate::deferred::PageId;
use crate::log_slice::Detail;
use crate::pending_ranges::RangeKind;
use crate::state::{PendingRange, Phase, StreamPartition};

/// Blocked messages may take this much even if the queue has only its reserve.
const BLOCKED_BYTES_MIN: u64 = 1024 * 1024;

/// Offsets that have to be read for a worker. It is valid until the next change of the dispatcher.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Offer {
    /// The partition.
    pub stream_partition: StreamPartition,
    /// The offsets. Not each of them has a message.
    pub offsets: Range<Offset>,
    /// Why they are read.
    pub kind: OfferKind,
    /// The most messages that can be delivered. With 0, the dispatcher only has to look at them.
    pub count_max: u64,
}

/// Why the offsets of an [`Offer`] are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OfferKind {
    /// The queue reaches them for the first time.
    New,
    /// They are pending and available.
    Available,
    /// Some delayed messages among them are due.
    DueTimes,
    /// The keys of the pending and blocked messages among them are not known.
    Keys,
}

impl Offer {
    /// Whether it begins at the partition's next offset.
    pub fn is_new(&self) -> bool {
        self.kind == OfferKind::New
    }
}

impl Dispatcher {
    /// What a worker gets next: a suspect, a due retry, a due delayed message, or new messages. New messages of the
    /// `buffered` partitions come first, because they need no read. Otherwise the partitions take turns.
    pub fn offer(&mut self, worker: WorkerId, buffered: &[StreamPartition]) -> Option<Offer> {
        self.consider_draining(worker);
        loop {
            let offer = self.offer_for(worker, buffered)?;
            let page = PageId::of(offer.stream_partition, offer.offsets.start);
            if offer.kind != OfferKind::DueTimes || self.deferred.needs_read(page) {
                return Some(offer);
            }
            self.admit_due(page);
        }
    }

    /// For how much longer `paused-until` holds.
    pub(super) fn pause_left(&self) -> Option<Millis> {
        Some(kafka_time(self.settings.paused_until?).saturating_sub(self.deferred.now())).filter(|left| *left > 0)
    }

    /// The same without any change.
    pub(super) fn offer_for(&self, id: WorkerId, buffered: &[StreamPartition]) -> Option<Offer> {
        if self.settings.is_paused || self.pause_left().is_some() {
            return None;
        }
        let worker = self.workers.all.get(&id)?;
        let available = || self.offer_available(worker, RangeKind::Ordinary);
        let new = || self.offer_new(worker, buffered);
        let ordinary = if self.is_ordered() {
            // A due message has to take its place behind its key before later messages of that key go out.
            let look = self.offer_keys(worker).or_else(|| self.offer_due(worker));
            look.or_else(|| if self.is_turn_of_new { new().or_else(available) } else { available().or_else(new) })
        } else {
            available().or_else(|| self.offer_due(worker)).or_else(new)
        };
        self.suspect_or(ordinary, id, worker)
    }

    /// Whether any worker might get an offer. It is cheaper than asking for each.
    pub(super) fn may_have_offer(&self) -> bool {
        self.pending.has_available()
            || !self.reading_keys.is_empty()
            || self.deferred.due_pages().next().is_some()
            || self.with_backlog.iter().any(|stream_partition| self.has_new(*stream_partition))
    }

    /// How much [`Self::deliver`] has to know about the messages of an offer.
    pub fn detail_for(&self, offer: &Offer) -> Detail {
        match offer.kind {
            OfferKind::DueTimes | OfferKind::Keys => Detail::Full,
            OfferKind::New if self.is_ordered() => Detail::Full,
            OfferKind::New if self.format == StateFormat::Level17 => Detail::Delays,
            OfferKind::New | OfferKind::Available => Detail::Offsets,
        }
    }

    pub(super) fn is_assigned(&self, worker: &Worker, stream_partition: StreamPartition) -> bool {
        !self.held_streams.contains(&stream_partition.stream)
            && self.head(stream_partition).is_some_and(|head| worker.reads(head))
    }

    pub(super) fn offer_available(&self, worker: &Worker, kind: RangeKind) -> Option<Offer> {
        let (stream_partition, pending) =
            self.pending.first_available(kind, self.last_available, |it| self.is_assigned(worker, it))?;
        let mut offsets = pending.offsets.clone();
        let mut count_max = pending.count();
        // Messages whose keys have become free lie scattered. One delivery takes all of them in a batch.
        if pending.tries == 0 && kind == RangeKind::Ordinary {
            offsets.end = self.head(stream_partition)?.next_offset;
            count_max += self.pending.available_range_count(kind) - 1;
        }
        Some(Offer { stream_partition, offsets, kind: OfferKind::Available, count_max })
    }

    fn offer_new(&self, worker: &Worker, buffered: &[StreamPartition]) -> Option<Offer> {
        let later = self.with_backlog.range((self.last_served.map_or(Unbounded, Excluded), Unbounded));
        let mut in_turn = buffered.iter().chain(later).chain(&self.with_backlog).copied();
        let stream_partition = in_turn.find(|it| self.is_assigned(worker, *it) && self.has_new(*it))?;
        Some(Offer { count_max: self.capacity_left(stream_partition), ..self.offer_to_look(stream_partition)? })
    }

    /// An offer that needs no worker. It passes the delayed messages at the head of the backlog, and delivers nothing.
    pub fn offer_to_look(&self, stream_partition: StreamPartition) -> Option<Offer> {
        let partition = self.partitions.get(&stream_partition)?;
        let offsets = partition.head.next_offset..partition.end;
        if offsets.is_empty() || self.postponed.contains_key(&stream_partition) || self.is_memory_full() {
            return None;
        }
        Some(Offer { stream_partition, offsets, kind: OfferKind::New, count_max: 0 })
    }

    fn has_new(&self, stream_partition: StreamPartition) -> bool {
        self.with_backlog.contains(&stream_partition)
            && !self.postponed.contains_key(&stream_partition)
            && self.knows_keys(stream_partition)
            && self.capacity_left(stream_partition) > 0
    }

    /// Idle workers make an ordered queue read ahead in search of a free key. It stops at half of its memory, so that
    /// a large backlog alone does not leave other queues with only their reserve.
    pub(super) fn is_memory_full(&self) -> bool {
        self.free_bytes
            < self.pending_message_bytes().max(self.deferred.blocked_bytes().saturating_sub(BLOCKED_BYTES_MIN))
    }

    /// How many more messages of a partition may become pending.
    pub(super) fn capacity_left(&self, stream_partition: StreamPartition) -> u64 {
        if self.is_memory_full() {
            return 0;
        }
        self.room_below_open_max(stream_partition).min(self.free_bytes / self.pending_message_bytes())
    }

    /// Messages that are done but not saved count too, so that a crash redelivers at most `open-max` messages.
    pub(super) fn room_below_open_max(&self, stream_partition: StreamPartition) -> u64 {
        let unsaved_count = self.partitions.get(&stream_partition).map_or(0, |partition| partition.unsaved_count);
        // JetStream's clients expect the next message as soon as they have sent an ack. So a crash may repeat more.
        let uncounted = if self.is_jetstream_consumer() { QueueSettings::OPEN_MAX.into() } else { 0 };
        let unsaved_count = unsaved_count.saturating_sub(uncounted);
        u64::from(self.settings.open_max).saturating_sub(self.pending.count_in(stream_partition) + unsaved_count)
    }

    /// The offered messages cannot be read now. They stay as they are, and the other ones go first.
    pub fn postpone(&mut self, offer: &Offer, pause: Duration, trouble: Option<String>) {
        self.postpone_for(offer, pause, trouble.map(Trouble::Unreadable));
    }

    pub(super) fn postpone_for(&mut self, offer: &Offer, pause: Duration, trouble: Option<Trouble>) {
        let stream_partition = offer.stream_partition;
        let Some(partition) = self.partitions.get_mut(&stream_partition) else { return };
        partition.trouble = trouble;
        let delay = millis(pause);
        let due = self.now + delay;
        match offer.kind {
            OfferKind::Available => {
                let is_available = |pending: &PendingRange| pending.phase == Phase::Available;
                if let Some(pending) = self.pending.cut_first(stream_partition, &offer.offsets, is_available) {
                    self.pending
                        .put(stream_partition, PendingRange { phase: Phase::Waiting { due, delay }, ..pending });
                }
            }
            // With order by key, the later messages have to wait too, because any of them may have the same key.
            OfferKind::DueTimes if !self.is_ordered() => {
                self.deferred.postpone(PageId::of(stream_partition, offer.offsets.start), delay);
            }
            OfferKind::New | OfferKind::Keys | OfferKind::DueTimes => {
                self.postponed.insert(stream_partition, due);
            }
        }
    }
}
