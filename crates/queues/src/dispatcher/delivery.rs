//! Gives messages in two steps. An [`Offer`] says where to read. With what the log has there, the messages are given.

use std::ops::Bound::{Excluded, Unbounded};
use std::ops::Range;
use std::time::Duration;

use liftbridge_types::Offset;

use super::workers::Draining;
use super::{Dispatcher, PENDING_MESSAGE_BYTES, WorkerId, millis};
use crate::state::{PendingRange, Phase, StreamPartition};

/// Offsets that a member can get. It is valid until the next change of the dispatcher.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Offer {
    /// The partition.
    pub stream_partition: StreamPartition,
    /// The offsets. Not each of them has a message.
    pub offsets: Range<Offset>,
    /// Whether they were never given.
    pub is_new: bool,
    /// The most messages that can be given.
    pub count_max: u64,
}

/// Messages that a member has got.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeliveredOffsets {
    /// Their offsets, ascending. No other message lies between them.
    pub offsets: Vec<Range<Offset>>,
    /// The number of this try, from 1.
    pub tries: u16,
    /// See [`Ticket::serial`](crate::Ticket::serial).
    pub serial: u64,
    /// Whether it is a suspect.
    pub is_suspect: bool,
}

impl Dispatcher {
    /// What a member gets next: a suspect, a due retry, or new messages. Those of the partitions `at_hand` come first,
    /// and otherwise the partitions take turns.
    pub fn offer(&mut self, worker: WorkerId, at_hand: &[StreamPartition]) -> Option<Offer> {
        let lock = millis(self.settings.lock);
        // A member that did not get empty in time takes messages again, for as long.
        let is_over = |it: Draining| self.now >= it.until + if it.worker == worker { lock } else { 0 };
        if self.workers.draining.is_none_or(is_over) && self.offer_available(worker, true).is_some() {
            self.workers.draining = Some(Draining { worker, until: self.now + lock });
        }
        self.offer_for(worker, at_hand)
    }

    pub(super) fn offer_for(&self, worker: WorkerId, at_hand: &[StreamPartition]) -> Option<Offer> {
        let held = self.pending.held_by(worker).next().map(|(_, pending)| pending);
        if held.is_some_and(PendingRange::is_suspect) {
            return None;
        }
        if let Some(suspect) = self.offer_available(worker, true) {
            if held.is_none() {
                return Some(suspect);
            }
            if self.workers.draining.is_some_and(|it| it.worker == worker && self.now < it.until) {
                return None;
            }
        }
        self.offer_available(worker, false).or_else(|| self.offer_new(worker, at_hand))
    }

    fn offer_available(&self, worker: WorkerId, is_suspect: bool) -> Option<Offer> {
        let worker = self.workers.all.get(&worker).filter(|worker| worker.takes_suspects || !is_suspect)?;
        let (stream_partition, pending) =
            self.pending.first_available(is_suspect, |it| self.head(it).is_some_and(|it| worker.reads(it)))?;
        let count_max = if is_suspect { 1 } else { pending.count() };
        Some(Offer { stream_partition, offsets: pending.offsets.clone(), is_new: false, count_max })
    }

    fn offer_new(&self, worker: WorkerId, at_hand: &[StreamPartition]) -> Option<Offer> {
        let worker = self.workers.all.get(&worker)?;
        let later = self.with_backlog.range((self.last_served.map_or(Unbounded, Excluded), Unbounded));
        let mut in_turn = at_hand.iter().chain(later).chain(&self.with_backlog);
        in_turn.find_map(|&stream_partition| {
            let partition = self
                .partitions
                .get(&stream_partition)
                .filter(|it| worker.reads(&it.head) && self.has_new(stream_partition))?;
            let offsets = partition.head.next_offset..partition.end;
            Some(Offer { stream_partition, offsets, is_new: true, count_max: self.capacity_left(stream_partition) })
        })
    }

    pub(super) fn has_new(&self, stream_partition: StreamPartition) -> bool {
        self.with_backlog.contains(&stream_partition)
            && !self.postponed.contains_key(&stream_partition)
            && self.capacity_left(stream_partition) > 0
    }

    /// How many more messages a partition may open. Those whose end is not stored would all come again after a crash,
    /// so they count too.
    pub(super) fn capacity_left(&self, stream_partition: StreamPartition) -> u64 {
        let pending_count = self.pending.count_in(stream_partition)
            + self.partitions.get(&stream_partition).map_or(0, |it| it.unsaved_count);
        u64::from(self.settings.open_max).saturating_sub(pending_count).min(self.room / PENDING_MESSAGE_BYTES)
    }

    /// Gives up to `limit` of the offered messages. Before `known_end`, the log has only the messages at `present`.
    /// The other offsets are done. `None` if the offer had no message there.
    pub fn deliver(
        &mut self,
        worker: WorkerId,
        offer: &Offer,
        present: &[Range<Offset>],
        known_end: Offset,
        limit: u64,
    ) -> Option<DeliveredOffsets> {
        let (stream_partition, mut left) = (offer.stream_partition, limit.min(offer.count_max));
        let (mut passed, mut offsets) = (offer.offsets.start..offer.offsets.end.min(known_end), Vec::new());
        for range in present.iter().map(|range| range.start.max(offer.offsets.start)..range.end) {
            let (start, end) = (range.start, range.end.min(passed.end));
            let count = end.since(start).min(left);
            offsets.extend((count > 0).then(|| start..start.plus(count)));
            left -= count;
            if start.plus(count) < end {
                passed.end = start.plus(count);
                break;
            }
        }
        let count = limit.min(offer.count_max) - left;
        let before = self.consume_offer(offer, &passed, count)?;
        let partition = self.partitions.get_mut(&stream_partition)?;
        partition.trouble = None;
        partition.last_serial += 1;
        partition.head.totals.delivered += count;
        let (serial, tries) = (partition.last_serial, before.tries.saturating_add(1));
        let phase = Phase::InFlight { worker, until: self.now + millis(self.settings.lock) };
        for offsets in &offsets {
            self.mark_dirty(stream_partition, offsets);
            self.pending.put(
                stream_partition,
                PendingRange { offsets: offsets.clone(), tries, serial, phase: phase.clone(), ..before },
            );
        }
        if before.is_suspect() {
            self.workers.draining = None;
        }
        (count > 0).then_some(DeliveredOffsets { offsets, tries, serial, is_suspect: before.is_suspect() })
    }

    /// The log no longer has the offered offsets before `log_start`.
    pub fn skip_removed(&mut self, offer: &Offer, log_start: Offset) {
        let missed = offer.offsets.start..offer.offsets.end.min(log_start);
        if self.consume_offer(offer, &missed, 0).is_some()
            && let Some(partition) = self.partitions.get_mut(&offer.stream_partition).filter(|_| offer.is_new)
        {
            partition.head.totals.missed += missed.end.since(missed.start);
        }
    }

    /// Takes `passed` out of an offer. `count` of these offsets have a message. Returns their history.
    fn consume_offer(&mut self, offer: &Offer, passed: &Range<Offset>, count: u64) -> Option<PendingRange> {
        let stream_partition = offer.stream_partition;
        let before = match offer.is_new {
            _ if passed.is_empty() => return None,
            true => {
                (self.last_served, self.room) =
                    (Some(stream_partition), self.room.saturating_sub(count * PENDING_MESSAGE_BYTES));
                self.update_next_offset(stream_partition, Some(passed.end));
                PendingRange::available(passed.clone(), self.now)
            }
            false => {
                let pending =
                    self.pending.cut(stream_partition, passed, |pending| pending.phase == Phase::Available).pop()?;
                self.mark_dirty(stream_partition, passed).head.totals.missed += pending.count().saturating_sub(count);
                pending
            }
        };
        // Giving writes nothing. But no answer will come for offsets without a message.
        if count == 0 {
            self.save(stream_partition);
        }
        Some(before)
    }

    /// The offered messages cannot be read now. They stay as they are, and the other ones go first.
    pub fn postpone(&mut self, offer: &Offer, pause: Duration, trouble: Option<String>) {
        let Some(partition) = self.partitions.get_mut(&offer.stream_partition) else { return };
        partition.trouble = trouble;
        let (due, delay) = (self.now + millis(pause), millis(pause));
        if offer.is_new {
            self.postponed.insert(offer.stream_partition, due);
        }
        for pending in
            self.pending.cut(offer.stream_partition, &offer.offsets, |pending| pending.phase == Phase::Available)
        {
            self.pending.put(offer.stream_partition, PendingRange { phase: Phase::Waiting { due, delay }, ..pending });
        }
    }
}
