//! Order by key: only one message of a key is pending, and the later ones are blocked.
//!
//! A key is free again when its message is *saved* as done. If the next one went out earlier, a crash could bring the
//! first one back after it.

use std::ops::Range;
use std::time::Duration;

use liftbridge_types::{Offset, QueueOrder};

use super::workers::Worker;
use super::{Dispatcher, Offer, OfferKind, Trouble};
use crate::deferred::DelayedMessage;
use crate::key_locks::KeyLocks;
use crate::log_slice::{KeyHash, LogSlice};
use crate::read_ahead::ReadAhead;
use crate::state::{ALL_OFFSETS, PendingRange, Phase, StreamPartition};

/// How often a partition looks whether the job with an unknown key has ended.
const UNKNOWN_KEY_PAUSE: Duration = Duration::from_millis(250);

/// The order in one partition.
#[derive(Debug)]
pub(super) struct KeyOrder {
    pub(super) locks: KeyLocks,
    stage: Stage,
    read_ahead: ReadAhead,
    /// The messages that are done and still hold their keys, in the order of their writes.
    done: Vec<DoneRange>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The keys of the pending and blocked messages from this offset on are not known.
    Reading {
        next: Offset,
    },
    /// A message may have been done before its key was read. So all keys wait until this write is committed.
    Saving {
        write: u64,
    },
    Ready,
}

#[derive(Debug)]
struct DoneRange {
    offsets: Range<Offset>,
    write: u64,
}

impl KeyOrder {
    /// These messages give up their keys once this write is committed.
    pub(super) fn on_done(&mut self, offsets: Range<Offset>, write: u64) {
        self.done.push(DoneRange { offsets, write });
    }
}

impl Dispatcher {
    pub(super) fn is_ordered(&self) -> bool {
        self.settings.order == QueueOrder::Key
    }

    fn stage(&self, stream_partition: StreamPartition) -> Stage {
        let order = self.partitions.get(&stream_partition).and_then(|partition| partition.order.as_ref());
        order.map_or(Stage::Ready, |order| order.stage)
    }

    /// Whether further messages of a partition may become pending.
    pub(super) fn knows_keys(&self, stream_partition: StreamPartition) -> bool {
        !self.is_ordered() || self.stage(stream_partition) == Stage::Ready
    }

    /// Forgets the keys of a partition. An ordered queue reads them again, and any other frees its blocked messages.
    pub(super) fn reset_order(&mut self, stream_partition: StreamPartition) {
        let order = self.is_ordered().then(|| KeyOrder {
            locks: KeyLocks::default(),
            stage: Stage::Ready,
            read_ahead: ReadAhead::default(),
            done: Vec::new(),
        });
        self.partitions.entry(stream_partition).and_modify(|partition| partition.order = order);
        self.reading_keys.remove(&stream_partition);
        if self.is_ordered() {
            return self.read_keys_from(stream_partition, Offset::ZERO);
        }
        for offset in Vec::from_iter(self.deferred.blocked(stream_partition, ALL_OFFSETS)) {
            self.deferred.unblock(stream_partition, offset);
            self.defer_until_now(stream_partition, offset);
            self.schedule_save(stream_partition);
        }
    }

    /// Goes on with the first pending or blocked message from this offset on.
    pub(super) fn read_keys_from(&mut self, stream_partition: StreamPartition, from: Offset) {
        let rest = from..Offset::MAX;
        let pending = self.pending.overlapping(stream_partition, &rest).next().map(|it| it.offsets.start.max(from));
        let blocked = self.deferred.blocked(stream_partition, from..pending.unwrap_or(Offset::MAX)).next();
        let last_write = self.last_unsaved_write(stream_partition);
        let Some(order) = self.partitions.get_mut(&stream_partition).and_then(|it| it.order.as_mut()) else { return };
        if let Some(next) = blocked.or(pending) {
            order.stage = Stage::Reading { next };
            self.reading_keys.insert(stream_partition);
        } else {
            order.stage = Stage::Saving { write: last_write.unwrap_or(0) };
            self.reading_keys.remove(&stream_partition);
            self.free_saved_keys(stream_partition);
        }
    }

    pub(super) fn offer_keys(&self, worker: &Worker) -> Option<Offer> {
        let can_read = |it: &StreamPartition| self.is_assigned(worker, *it) && !self.postponed.contains_key(it);
        let stream_partition = self.reading_keys.iter().copied().find(can_read)?;
        let Stage::Reading { next } = self.stage(stream_partition) else { return None };
        let offsets = next..self.head(stream_partition)?.next_offset;
        Some(Offer { stream_partition, offsets, kind: OfferKind::Keys, count_max: 0 })
    }

    pub(super) fn read_keys(&mut self, offer: &Offer, slice: &LogSlice) {
        let stream_partition = offer.stream_partition;
        let passed = offer.offsets.start..offer.offsets.end.min(slice.end);
        if self.waits_for_unknown_key(offer, &passed, |offsets| slice.messages_in(offsets).len() as u64) {
            return;
        }
        let Some(order) = self.partitions.get_mut(&stream_partition).and_then(|it| it.order.as_mut()) else { return };
        for pending in self.pending.overlapping(stream_partition, &passed).filter_map(|it| it.within(&passed)) {
            for message in slice.messages_in(&pending.offsets) {
                if let Some(key) = message.key {
                    order.locks.hold(key, message.offset);
                }
            }
        }

        let mut without_key = Vec::new();
        for offset in self.deferred.blocked(stream_partition, passed.clone()) {
            match slice.messages_in(&(offset..offset.next())).first().and_then(|message| message.key) {
                Some(key) => order.locks.wait(key, offset),
                None => without_key.push(offset),
            }
        }
        // Compaction or a time to live has removed these. The read of their page will count them as missed.
        for offset in without_key {
            self.deferred.unblock(stream_partition, offset);
            self.defer_until_now(stream_partition, offset);
        }
        self.read_keys_from(stream_partition, passed.end);
    }

    /// A job may still run whose message has left the log. Its key cannot be read, so all keys wait for its end.
    pub(super) fn waits_for_unknown_key(
        &mut self,
        offer: &Offer,
        offsets: &Range<Offset>,
        present_count: impl Fn(&Range<Offset>) -> u64,
    ) -> bool {
        let is_unknown =
            |pending: PendingRange| pending.holder().is_some() && present_count(&pending.offsets) < pending.count();
        let waits = self
            .pending
            .overlapping(offer.stream_partition, offsets)
            .filter_map(|it| it.within(offsets))
            .any(is_unknown);
        if waits {
            self.postpone_for(offer, UNKNOWN_KEY_PAUSE, Some(Trouble::UnknownKey));
        }
        waits
    }

    /// Lets a due or replayed message take its key from a later message that was never delivered. Returns whether it
    /// has.
    pub(super) fn take_key_over(&mut self, stream_partition: StreamPartition, message: &DelayedMessage) -> bool {
        let order = self.partitions.get_mut(&stream_partition).and_then(|partition| partition.order.as_mut());
        let Some((KeyOrder { locks, .. }, key)) = order.zip(message.key) else { return false };
        let Some(holder) = locks.only_holder(key) else { return false };
        if holder <= message.offset || locks.first_waiting(key).is_some_and(|first| first < message.offset) {
            return false;
        }
        let is_untouched =
            |pending: &PendingRange| pending.phase == Phase::Available && pending.tries == 0 && pending.serial == 0;
        let Some(later) = self.pending.cut_first(stream_partition, &(holder..holder.next()), is_untouched) else {
            return false;
        };
        locks.replace_holder(key, message.offset);
        self.deferred.block(stream_partition, holder);
        self.mark_dirty(stream_partition, &later.offsets);
        true
    }

    /// Returns whether a message may become pending. Otherwise it is blocked now. The caller marks its page.
    pub(super) fn lock_key_or_block(
        &mut self,
        stream_partition: StreamPartition,
        offset: Offset,
        key: Option<KeyHash>,
    ) -> bool {
        let Some(key) = key else { return true };
        let Some(order) = self.partitions.get_mut(&stream_partition).and_then(|it| it.order.as_mut()) else {
            return true;
        };
        if order.locks.is_locked(key) {
            order.locks.wait(key, offset);
            self.deferred.block(stream_partition, offset);
            return false;
        }
        order.locks.hold(key, offset);
        true
    }

    /// Call it when a new message was blocked. Returns whether the partition's later messages wait for a moment.
    pub(super) fn pause_read_ahead(&mut self, stream_partition: StreamPartition) -> bool {
        let order = self.partitions.get_mut(&stream_partition).and_then(|partition| partition.order.as_mut());
        let Some(KeyOrder { locks, read_ahead, .. }) = order else { return false };
        let Some(until) = read_ahead.on_blocked(locks.contended_count(), self.now) else { return false };
        self.postponed.insert(stream_partition, until);
        true
    }

    /// Whether a partition is postponed for another reason than the pace of reading ahead.
    pub(super) fn is_unreadable(&self, stream_partition: StreamPartition) -> bool {
        let Some(until) = self.postponed.get(&stream_partition) else { return false };
        let order = self.partitions.get(&stream_partition).and_then(|partition| partition.order.as_ref());
        !order.is_some_and(|order| order.read_ahead.is_paused_until(*until))
    }

    /// Passes the keys of the messages that are saved as done to the next messages. Each of those takes the place of
    /// the one before it, so it needs no room.
    pub(super) fn free_saved_keys(&mut self, stream_partition: StreamPartition) {
        let Some(partition) = self.partitions.get_mut(&stream_partition) else { return };
        let Some(KeyOrder { locks, stage, read_ahead, done }) = &mut partition.order else { return };
        let mut unblock = |offset| self.deferred.unblock(stream_partition, offset);
        let mut next = Vec::new();
        let saved_count = done.partition_point(|range| range.write <= partition.saved_write);
        for DoneRange { offsets, .. } in done.drain(..saved_count) {
            let offsets = (offsets.start.get()..offsets.end.get()).map(Offset::new);
            next.extend(offsets.filter_map(|offset| locks.release(offset, &mut unblock)));
        }
        if matches!(*stage, Stage::Saving { write } if write <= partition.saved_write) {
            *stage = Stage::Ready;
            next.extend(locks.grant_free_locks(unblock));
        }
        locks.shrink();
        if let Some(until) = read_ahead.on_passed_on(next.len(), locks.contended_count(), self.now)
            && self.postponed.get(&stream_partition) == Some(&until)
        {
            self.postponed.remove(&stream_partition);
        }
        next.sort_unstable();
        self.make_available(stream_partition, next);
    }
}
