//! Delivers the messages that the log has for an [`Offer`], and locks them for their worker.

use std::ops::Range;

use liftbridge_types::Offset;

use super::{Dispatcher, Offer, OfferKind, WorkerId, millis};
use crate::log_slice::LogSlice;
use crate::pending_ranges::RangeKind;
use crate::state::{PendingRange, Phase, StreamPartition, push_offset};

/// Messages that a worker has got.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeliveredOffsets {
    /// Their offsets, ascending. Other messages may lie between them.
    pub offsets: Vec<Range<Offset>>,
    /// The number of this attempt, from 1.
    pub tries: u16,
    /// See [`Ticket::serial`](crate::Ticket::serial).
    pub serial: u64,
    /// Whether they are suspects.
    pub is_suspect: bool,
}

/// The messages that are chosen from some offsets.
struct Choice {
    offsets: Vec<Range<Offset>>,
    /// The offsets that are used up, including those without a message.
    passed: Range<Offset>,
}

impl Choice {
    /// The first `limit` messages among `offsets`.
    fn first(limit: u64, offsets: &Range<Offset>, slice: &LogSlice) -> Self {
        let mut choice = Self { offsets: Vec::new(), passed: offsets.start..offsets.end.min(slice.end) };
        let mut left = limit;
        for present in &slice.present[slice.present.partition_point(|range| range.end <= offsets.start)..] {
            let start = present.start.max(offsets.start);
            let end = present.end.min(choice.passed.end).min(start.plus(left));
            if start < end {
                choice.offsets.push(start..end);
                left -= end.since(start);
            }
            if end < present.end {
                choice.passed.end = end;
                break;
            }
        }
        choice
    }
}

impl Dispatcher {
    /// Delivers up to `limit` of the offered messages. The offsets of the slice without a message are done. `None` if
    /// it had nothing to deliver. Then the next offer may have.
    pub fn deliver(
        &mut self,
        worker: WorkerId,
        offer: &Offer,
        slice: &LogSlice,
        limit: u64,
    ) -> Option<DeliveredOffsets> {
        let chosen = self.consume(offer, slice, limit.min(offer.count_max));
        self.lock(worker, offer.stream_partition, chosen)
    }

    /// The same without a worker, for [`Self::offer_to_look`].
    pub fn look(&mut self, offer: &Offer, slice: &LogSlice) {
        self.consume(offer, slice, 0);
    }

    /// Returns the messages to deliver. They are in no pending range, so the caller must lock them.
    fn consume(&mut self, offer: &Offer, slice: &LogSlice, limit: u64) -> Vec<PendingRange> {
        self.note_trouble(offer.stream_partition, None);
        self.is_turn_of_new = self.is_ordered() && offer.kind == OfferKind::Available;
        if self.is_turn_of_new {
            self.last_available = Some(offer.stream_partition);
        }
        match offer.kind {
            OfferKind::New => return self.consume_new(offer, slice, limit),
            OfferKind::Available => return self.consume_available(offer, slice, limit),
            OfferKind::DueTimes => self.read_due_times(offer, slice),
            OfferKind::Keys => self.read_keys(offer, slice),
        }
        Vec::new()
    }

    fn consume_new(&mut self, offer: &Offer, slice: &LogSlice, limit: u64) -> Vec<PendingRange> {
        let stream_partition = offer.stream_partition;
        let Choice { offsets, passed } = if slice.messages.is_empty() {
            Choice::first(limit, &offer.offsets, slice)
        } else {
            self.choose_and_defer(offer, slice, limit)
        };
        if passed.is_empty() {
            return Vec::new();
        }

        self.last_served = Some(stream_partition);
        self.set_next_offset(stream_partition, passed.end);
        // Any later write saves the new `next_offset`. Without these pages in it, their messages would count as done.
        for present in Choice::first(u64::MAX, &passed, slice).offsets {
            self.mark_dirty(stream_partition, &present);
        }
        // A delivery starts no write, because its verdict will.
        if offsets.is_empty() {
            self.schedule_save(stream_partition);
        }
        offsets.into_iter().map(|offsets| self.new_pending(offsets)).collect()
    }

    /// Chooses the first `limit` messages that are due and whose keys are free. Those between them are deferred.
    fn choose_and_defer(&mut self, offer: &Offer, slice: &LogSlice, limit: u64) -> Choice {
        let stream_partition = offer.stream_partition;
        let mut choice = Choice { offsets: Vec::new(), passed: offer.offsets.start..offer.offsets.end.min(slice.end) };
        let mut left = limit;
        for message in slice.messages_in(&offer.offsets) {
            if let Some(due) = message.due.filter(|due| *due > self.deferred.now()) {
                self.deferred.delay(stream_partition, message.offset, due);
            } else if left == 0 {
                choice.passed.end = message.offset;
                break;
            } else if self.lock_key_or_block(stream_partition, message.offset, message.key) {
                push_offset(&mut choice.offsets, message.offset);
                left -= 1;
            } else if self.pause_read_ahead(stream_partition) {
                choice.passed.end = message.offset.next();
                break;
            }
        }
        choice
    }

    /// Takes the first range of the offer, and the later ones with the same number of attempts.
    fn consume_available(&mut self, offer: &Offer, slice: &LogSlice, limit: u64) -> Vec<PendingRange> {
        let stream_partition = offer.stream_partition;
        let mut chosen = Vec::new();
        let mut rest = offer.offsets.start..offer.offsets.end.min(slice.end);
        let Some(first) = self.pending.overlapping(stream_partition, &rest).next().cloned() else { return chosen };
        let is_alike = |pending: &PendingRange| {
            pending.phase == Phase::Available && pending.tries == first.tries && pending.suspicion == first.suspicion
        };

        let mut left = limit;
        while left > 0
            && let Some(pending) = self.pending.cut_first(stream_partition, &rest, is_alike)
        {
            let Choice { offsets, passed } = Choice::first(left, &pending.offsets, slice);
            rest.start = passed.end;
            if let Some(surplus) = pending.within(&rest) {
                self.pending.put(stream_partition, surplus);
            }
            let mut next = passed.start;
            for offsets in offsets {
                self.miss(stream_partition, &(next..offsets.start));
                self.mark_dirty(stream_partition, &offsets);
                next = offsets.end;
                left -= offsets.end.since(offsets.start);
                chosen.push(PendingRange { offsets, ..pending.clone() });
            }
            self.miss(stream_partition, &(next..passed.end));
        }
        chosen
    }

    fn lock(
        &mut self,
        worker: WorkerId,
        stream_partition: StreamPartition,
        chosen: Vec<PendingRange>,
    ) -> Option<DeliveredOffsets> {
        let first = chosen.first()?;
        let tries = first.tries.saturating_add(1);
        let is_suspect = first.is_suspect();
        self.on_delivery(worker, RangeKind::of(first));
        self.end_handover(stream_partition);

        let is_jetstream_consumer = self.is_jetstream_consumer();
        let partition = self.partitions.get_mut(&stream_partition)?;
        // The new serial expires the tickets of earlier deliveries, so only one worker can settle a message.
        partition.last_serial += 1;
        let serial = if is_jetstream_consumer { partition.head.totals.delivered + 1 } else { partition.last_serial };
        let until = self.now + millis(self.settings.lock_of(tries));
        let mut offsets = Vec::with_capacity(chosen.len());
        for pending in chosen {
            partition.head.totals.delivered += pending.count();
            offsets.push(pending.offsets.clone());
            let phase = Phase::InFlight { worker, until };
            self.pending.put(stream_partition, PendingRange { tries, serial, phase, ..pending });
        }
        Some(DeliveredOffsets { offsets, tries, serial, is_suspect })
    }

    /// Makes messages pending that were deferred or done. The offsets are ascending.
    pub(super) fn make_available(
        &mut self,
        stream_partition: StreamPartition,
        offsets: impl IntoIterator<Item = Offset>,
    ) {
        let mut ranges = Vec::new();
        offsets.into_iter().for_each(|offset| push_offset(&mut ranges, offset));
        for offsets in ranges {
            self.mark_dirty(stream_partition, &offsets);
            let pending = self.new_pending(offsets);
            self.pending.put(stream_partition, pending);
        }
    }

    fn new_pending(&mut self, offsets: Range<Offset>) -> PendingRange {
        let pending = PendingRange::available(offsets, self.now);
        self.free_bytes = self.free_bytes.saturating_sub(pending.count() * self.pending_message_bytes());
        pending
    }
}
