//! Messages that leave the log before they are done. They count as missed.

use std::ops::Range;

use liftbridge_types::Offset;

use super::{Dispatcher, Offer, OfferKind};
use crate::state::{PendingRange, Phase, StreamPartition};

impl Dispatcher {
    /// The log no longer has the offered offsets before `log_start`.
    pub fn skip_removed(&mut self, offer: &Offer, log_start: Offset) {
        let stream_partition = offer.stream_partition;
        let end = offer.offsets.end.min(log_start);
        self.drop_removed(stream_partition, &(Offset::ZERO..log_start));
        match offer.kind {
            OfferKind::New => {
                self.set_next_offset(stream_partition, end);
                self.count_missed(stream_partition, end.since(offer.offsets.start));
            }
            OfferKind::Keys => {
                if !self.waits_for_unknown_key(offer, &(offer.offsets.start..end), |_| 0) {
                    self.note_trouble(stream_partition, None);
                    self.read_keys_from(stream_partition, end);
                }
            }
            OfferKind::Available | OfferKind::DueTimes => {}
        }
    }

    /// Gives up the removed messages that wait, so that they no longer fill `open-max` or hold a key. One in flight can
    /// still be acked, except in a JetStream consumer, whose clients expect a purge to end it. Only a JetStream stream
    /// removes messages that are not at the start of its log.
    pub fn drop_removed(&mut self, stream_partition: StreamPartition, removed: &Range<Offset>) {
        let is_jetstream_consumer = self.is_jetstream_consumer();
        let is_given_up = |pending: &PendingRange| match pending.phase {
            Phase::Available | Phase::Waiting { .. } => true,
            Phase::InFlight { .. } => is_jetstream_consumer,
            Phase::DeadLettering { .. } => false,
        };
        for pending in self.pending.cut(stream_partition, removed, is_given_up) {
            self.miss(stream_partition, &pending.offsets);
        }

        let deferred_count = self.remove_deferred(stream_partition, removed);
        self.count_missed(stream_partition, deferred_count);
        // A removed message behind others stays in the list of its key, and is passed over when its turn comes.
        if deferred_count > 0
            && removed.start == Offset::ZERO
            && let Some(order) = self.partitions.get_mut(&stream_partition).and_then(|it| it.order.as_mut())
        {
            order.locks.forget_before(removed.end);
        }
    }

    /// Counts all unfinished messages before `log_start` as missed. Usually the next read does that, but after a seek
    /// no read begins there. A queue with workers refuses the seek, so it stays as it is.
    pub fn miss_removed_before_seek(&mut self, stream_partition: StreamPartition, log_start: Offset) {
        let Some(next_offset) = self.head(stream_partition).map(|head| head.next_offset) else { return };
        if !self.workers.is_empty() {
            return;
        }
        self.drop_removed(stream_partition, &(Offset::ZERO..log_start));
        if next_offset < log_start {
            self.set_next_offset(stream_partition, log_start);
            self.count_missed(stream_partition, log_start.since(next_offset));
        }
    }

    /// Makes the deferred messages among `offsets` done, and returns how many of them were waiting.
    pub(super) fn remove_deferred(&mut self, stream_partition: StreamPartition, offsets: &Range<Offset>) -> u64 {
        let mut total = 0;
        for page in Vec::from_iter(self.deferred.pages(stream_partition, offsets).map(|(id, _)| id)) {
            let before = self.deferred.page(page);
            total += self.deferred.remove(page, offsets);
            if self.deferred.page(page) != before {
                self.on_delayed_changed(page);
            }
        }
        total
    }

    /// The log no longer has these messages, which were taken out of the pending ranges.
    pub(super) fn miss(&mut self, stream_partition: StreamPartition, offsets: &Range<Offset>) {
        if !offsets.is_empty() {
            self.finish(stream_partition, offsets).totals.missed += offsets.end.since(offsets.start);
        }
    }

    pub(super) fn count_missed(&mut self, stream_partition: StreamPartition, count: u64) {
        if count > 0
            && let Some(partition) = self.partitions.get_mut(&stream_partition)
        {
            partition.head.totals.missed += count;
            self.schedule_save(stream_partition);
        }
    }
}
