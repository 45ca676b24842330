//! Delivers messages in two steps. An [`Offer`] says where to read. With what the log has there, the messages are
//! delivered.

use std::ops::Bound::{Excluded, Unbounded};
use std::ops::Range;
use std::time::Duration;

use liftbridge_types::Offset;

use super::workers::Draining;
use super::{Dispatcher, PENDING_MESSAGE_BYTES, Suspects, WorkerId, millis};
use crate::pending_ranges::RangeKind;
use crate::state::{PendingRange, Phase, StreamPartition};

/// Offsets that a worker can get. It is valid until the next change of the dispatcher.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Offer {
    /// The partition.
    pub stream_partition: StreamPartition,
    /// The offsets. Not each of them has a message.
    pub offsets: Range<Offset>,
    /// Whether they were never delivered.
    pub is_new: bool,
    /// The most messages that can be delivered.
    pub count_max: u64,
}

/// Messages that a worker has got.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeliveredOffsets {
    /// Their offsets, ascending. No other message lies between them.
    pub offsets: Vec<Range<Offset>>,
    /// The number of this attempt, from 1.
    pub tries: u16,
    /// See [`Ticket::serial`](crate::Ticket::serial).
    pub serial: u64,
    /// Whether it is a suspect.
    pub is_suspect: bool,
}

impl Dispatcher {
    /// What a worker gets next: a suspect, a due retry, or new messages. New messages of the `buffered` partitions come
    /// first, because they need no read. Otherwise the partitions take turns.
    pub fn offer(&mut self, worker: WorkerId, buffered: &[StreamPartition]) -> Option<Offer> {
        let lock = millis(self.settings.lock);
        let may_begin_draining = match self.workers.draining {
            None => true,
            // This worker was drained for the time of one lock, and is still busy. It gets ordinary messages for the
            // same time before it is drained again, so that one long job does not starve it.
            Some(draining) if draining.worker == worker => self.now >= draining.until + lock,
            Some(draining) => self.now >= draining.until,
        };
        if may_begin_draining && self.offer_available(worker, RangeKind::Suspect).is_some() {
            self.workers.draining = Some(Draining { worker, until: self.now + lock });
        }
        self.offer_for(worker, buffered)
    }

    /// The same without choosing a worker to drain.
    pub(super) fn offer_for(&self, worker: WorkerId, buffered: &[StreamPartition]) -> Option<Offer> {
        // A suspect never shares its worker. If it crashes the worker, the other messages would use up their attempts
        // with it, and become dead letters too.
        let held = self.pending.held_by(worker).next().map(|(_, pending)| pending);
        if held.is_some_and(PendingRange::is_suspect) {
            return None;
        }
        if let Some(suspect) = self.offer_available(worker, RangeKind::Suspect) {
            if held.is_none() {
                return Some(suspect);
            }
            if self.workers.draining.is_some_and(|draining| draining.worker == worker && self.now < draining.until) {
                return None;
            }
        }
        self.offer_available(worker, RangeKind::Ordinary).or_else(|| self.offer_new(worker, buffered))
    }

    /// Offers pending messages for redelivery.
    fn offer_available(&self, worker: WorkerId, kind: RangeKind) -> Option<Offer> {
        let worker = self.workers.all.get(&worker)?;
        if kind == RangeKind::Suspect && worker.suspects == Suspects::Refused {
            return None;
        }
        let is_assigned = |stream_partition| self.head(stream_partition).is_some_and(|head| worker.reads(head));
        let (stream_partition, pending) = self.pending.first_available(kind, is_assigned)?;
        let count_max = match kind {
            RangeKind::Suspect => 1,
            RangeKind::Ordinary => pending.count(),
        };
        Some(Offer { stream_partition, offsets: pending.offsets.clone(), is_new: false, count_max })
    }

    /// Offers messages of the backlog.
    fn offer_new(&self, worker: WorkerId, buffered: &[StreamPartition]) -> Option<Offer> {
        let worker = self.workers.all.get(&worker)?;
        let later = self.with_backlog.range((self.last_served.map_or(Unbounded, Excluded), Unbounded));
        for &stream_partition in buffered.iter().chain(later).chain(&self.with_backlog) {
            let Some(partition) = self.partitions.get(&stream_partition) else { continue };
            if worker.reads(&partition.head) && self.has_new(stream_partition) {
                let offsets = partition.head.next_offset..partition.end;
                let count_max = self.capacity_left(stream_partition);
                return Some(Offer { stream_partition, offsets, is_new: true, count_max });
            }
        }
        None
    }

    pub(super) fn has_new(&self, stream_partition: StreamPartition) -> bool {
        self.with_backlog.contains(&stream_partition)
            && !self.postponed.contains_key(&stream_partition)
            && self.capacity_left(stream_partition) > 0
    }

    /// How many more messages of a partition may become pending. Those that are done but not saved count too, so that a
    /// crash redelivers at most `open-max` messages.
    pub(super) fn capacity_left(&self, stream_partition: StreamPartition) -> u64 {
        let pending_count = self.pending.count_in(stream_partition)
            + self.partitions.get(&stream_partition).map_or(0, |it| it.unsaved_count);
        u64::from(self.settings.open_max).saturating_sub(pending_count).min(self.free_bytes / PENDING_MESSAGE_BYTES)
    }

    /// Delivers up to `limit` of the offered messages. Before `known_end`, the log has only the messages at `present`.
    /// The other offsets are done. `None` if the offer had no message there.
    pub fn deliver(
        &mut self,
        worker: WorkerId,
        offer: &Offer,
        present: &[Range<Offset>],
        known_end: Offset,
        limit: u64,
    ) -> Option<DeliveredOffsets> {
        let stream_partition = offer.stream_partition;
        let mut left = limit.min(offer.count_max);

        // The part of the offer that this call uses up, including the offsets without a message.
        let mut passed = offer.offsets.start..offer.offsets.end.min(known_end);
        let mut offsets = Vec::new();
        for range in present.iter().map(|range| range.start.max(offer.offsets.start)..range.end) {
            let start = range.start;
            let end = range.end.min(passed.end);
            let count = end.since(start).min(left);
            if count > 0 {
                offsets.push(start..start.plus(count));
            }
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
        // The new serial expires the tickets of earlier deliveries, so only one worker can settle a message.
        partition.last_serial += 1;
        partition.head.totals.delivered += count;
        let serial = partition.last_serial;
        let tries = before.tries.saturating_add(1);
        let phase = Phase::InFlight { worker, until: self.now + millis(self.settings.lock) };
        for offsets in &offsets {
            // Any later write saves the new `next_offset`. Without this page in it, these messages would count as done.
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
            && offer.is_new
            && let Some(partition) = self.partitions.get_mut(&offer.stream_partition)
        {
            partition.head.totals.missed += missed.end.since(missed.start);
        }
    }

    /// Takes `passed` out of an offer. `count` of these offsets have a message. Returns their history.
    fn consume_offer(&mut self, offer: &Offer, passed: &Range<Offset>, count: u64) -> Option<PendingRange> {
        let stream_partition = offer.stream_partition;
        if passed.is_empty() {
            return None;
        }

        let before = if offer.is_new {
            self.last_served = Some(stream_partition);
            self.free_bytes = self.free_bytes.saturating_sub(count * PENDING_MESSAGE_BYTES);
            self.set_next_offset(stream_partition, passed.end);
            PendingRange::available(passed.clone(), self.now)
        } else {
            let pending =
                self.pending.cut(stream_partition, passed, |pending| pending.phase == Phase::Available).pop()?;
            self.mark_dirty(stream_partition, passed).head.totals.missed += pending.count().saturating_sub(count);
            pending
        };

        // A delivery starts no write, because its verdict will. But no verdict comes for offsets without a message.
        if count == 0 {
            self.schedule_save(stream_partition);
        }
        Some(before)
    }

    /// The offered messages cannot be read now. They stay as they are, and the other ones go first.
    pub fn postpone(&mut self, offer: &Offer, pause: Duration, trouble: Option<String>) {
        let Some(partition) = self.partitions.get_mut(&offer.stream_partition) else { return };
        partition.trouble = trouble;
        let due = self.now + millis(pause);
        let delay = millis(pause);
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
