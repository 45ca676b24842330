//! Makes delayed messages available when they are due and a worker asks. `deferred` says how they are kept.

use liftbridge_types::Offset;

use super::workers::Worker;
use super::{Dispatcher, Offer, OfferKind};
use crate::deferred::{DUE_AT_ONCE, DelayedMessage, PageId, PageRead};
use crate::log_slice::LogSlice;
use crate::state::{Page, StreamPartition};

/// How many messages that are not due yet a read of their page lists. So a page is read about 32 times at most.
const LISTED_AHEAD: usize = 32;
/// So many messages may be pending even if the memory is full. Delayed messages that have filled it could otherwise
/// never leave it.
const PENDING_MIN: u64 = 16;

impl Dispatcher {
    pub(super) fn offer_due(&self, worker: &Worker) -> Option<Offer> {
        let page = self.deferred.due_pages().find(|&PageId { stream_partition, .. }| {
            self.is_assigned(worker, stream_partition)
                && !self.is_unreadable(stream_partition)
                && self.knows_keys(stream_partition)
                && self.capacity_for_due(stream_partition) > 0
        })?;
        let span = Page::span(page.number);
        let read = self.partitions.get(&page.stream_partition)?.page_read.as_ref();
        let from = read.filter(|read| read.number == page.number).map_or(span.start, |read| read.next);
        let offsets = self.next_delayed(page, from)?..span.end;
        Some(Offer { stream_partition: page.stream_partition, offsets, kind: OfferKind::DueTimes, count_max: 0 })
    }

    fn next_delayed(&self, page: PageId, from: Offset) -> Option<Offset> {
        self.deferred.page(page).delayed.offsets(page.number).find(|offset| *offset >= from)
    }

    fn capacity_for_due(&self, stream_partition: StreamPartition) -> u64 {
        // Each due message may be blocked, and take more memory than before.
        if self.is_memory_full() && self.deferred.blocked_bytes() > 0 {
            return 0;
        }
        let by_memory = self.free_bytes / self.pending_message_bytes();
        self.room_below_open_max(stream_partition).min(by_memory.max(PENDING_MIN.saturating_sub(self.pending.count())))
    }

    pub(super) fn read_due_times(&mut self, offer: &Offer, slice: &LogSlice) {
        let stream_partition = offer.stream_partition;
        let page = PageId::of(stream_partition, offer.offsets.start);
        let Some(partition) = self.partitions.get_mut(&stream_partition) else { return };
        // Messages from the next offset on may still be delayed while this page is being read.
        let passed = offer.offsets.start..offer.offsets.end.min(slice.end).min(partition.head.next_offset);
        let earlier = partition.page_read.take().filter(|read| read.number == page.number);
        let mut found = earlier.map(|read| read.found).unwrap_or_default();
        for message in slice.messages_in(&passed) {
            let due = message.due.unwrap_or(DUE_AT_ONCE);
            found.push(DelayedMessage { offset: message.offset, due, key: message.key });
        }
        if self.next_delayed(page, passed.end).is_some() {
            let read = PageRead { number: page.number, next: passed.end, found };
            self.partitions.entry(stream_partition).and_modify(|partition| partition.page_read = Some(read));
            return;
        }

        let ahead = if self.is_memory_full() { 0 } else { LISTED_AHEAD };
        let missed_count = self.deferred.list(page, found, ahead);
        self.count_missed(stream_partition, missed_count);
        self.admit_due(page);
    }

    /// Makes the listed messages of a page available that are due, or blocks them behind their keys.
    pub(super) fn admit_due(&mut self, page: PageId) {
        let stream_partition = page.stream_partition;
        let mut due = self.deferred.take_due(page, self.capacity_for_due(stream_partition));
        due.retain(|message| {
            self.take_key_over(stream_partition, message)
                || self.lock_key_or_block(stream_partition, message.offset, message.key)
        });
        self.make_available(stream_partition, due.iter().map(|message| message.offset));
        self.on_delayed_changed(page);
        // The stored page must not keep looking overdue while its messages are in flight.
        self.schedule_save(stream_partition);
    }

    /// Treats a message like a delayed one that is due now. So it waits for room, and its key is looked up.
    pub(super) fn defer_until_now(&mut self, stream_partition: StreamPartition, offset: Offset) {
        self.deferred.delay(stream_partition, offset, DUE_AT_ONCE);
        self.on_delayed_changed(PageId::of(stream_partition, offset));
    }

    /// Marks a page for the next write. A read of it begins again, because it would take a message that was added
    /// behind it for removed.
    pub(super) fn on_delayed_changed(&mut self, PageId { stream_partition, number }: PageId) {
        self.mark_dirty(stream_partition, &Page::span(number)).page_read.take_if(|read| read.number == number);
    }
}
