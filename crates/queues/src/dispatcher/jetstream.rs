//! What is different in a queue that is a JetStream consumer.
//!
//! - A verdict has no ticket, so it counts for whichever attempt is the present one.
//! - The serial of a delivery is the consumer sequence of its first message.
//! - An ack with the serial 0 names each of its messages. One with a consumer sequence is an ack of all earlier ones.
//! - No message becomes a suspect, and an expired lock always uses up its attempt.
//! - The end of a message's last attempt is announced, because applications build on that advisory.
//! - Where acks remove messages from the stream, such a message stays unfinished. The application can then still get it
//!   by its sequence.

use std::ops::Range;

use liftbridge_types::{Offset, QueueApi};

use super::{AppliedSettlement, Dispatcher};
use crate::state::{ALL_OFFSETS, PendingRange, Phase, StreamPartition, push_offset};
use crate::ticket::{Settlement, Verdict};

/// Messages whose last attempt has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exhausted {
    /// The messages.
    pub offsets: Range<Offset>,
    /// How often they were delivered.
    pub tries: u16,
}

impl Dispatcher {
    pub(super) fn is_jetstream_consumer(&self) -> bool {
        self.settings.api == QueueApi::JetStream
    }

    /// Applies a verdict to those of its messages that are pending. One that is done stays done, so repeating an ack
    /// succeeds.
    pub(super) fn settle_without_ticket(&mut self, settlement: &Settlement) -> AppliedSettlement {
        let Settlement { stream_partition, offsets, verdict, .. } = settlement;
        let needs_lock = matches!(verdict, Verdict::Extend | Verdict::Release);
        let is_named = settlement.serial == 0;
        let takes_verdict = |pending: &PendingRange| match pending.phase {
            Phase::InFlight { .. } => true,
            // An ack of all earlier messages must not finish one that no client has got.
            Phase::Available | Phase::Waiting { .. } => !needs_lock && (is_named || pending.tries > 0),
            Phase::DeadLettering { .. } => false,
        };
        let mut count = 0;
        for pending in self.pending.cut(*stream_partition, offsets, takes_verdict) {
            count += pending.count();
            self.apply(*stream_partition, pending, verdict);
        }
        if is_named && matches!(verdict, Verdict::Ack | Verdict::Reject { .. }) {
            for offset in self.deferred.take_exhausted(*stream_partition, offsets) {
                self.finish(*stream_partition, &(offset..offset.next()));
            }
        }
        // No client has seen the consumer sequences of released messages. The newest ones are used again.
        if let Some(partition) = self.partitions.get_mut(stream_partition).filter(|_| *verdict == Verdict::Release)
            && settlement.serial.checked_add(count) == Some(partition.head.totals.delivered + 1)
        {
            partition.head.totals.delivered = partition.head.totals.delivered.saturating_sub(count);
        }
        // A leader that has crashed may have delivered further messages. They come again, so no ack of theirs counts.
        let next_offset = self.head(*stream_partition).map_or(Offset::ZERO, |head| head.next_offset);
        let unreached = offsets.start.max(next_offset)..offsets.end;
        let named_start = if is_named { offsets.start } else { offsets.end.previous().unwrap_or_default() };
        let named = named_start..offsets.end;
        let mut expired = if needs_lock { Vec::new() } else { self.undelivered(*stream_partition, &named) };
        expired.extend(Some(unreached).filter(|offsets| !offsets.is_empty()));
        AppliedSettlement { expired, receipt: self.receipt(*stream_partition) }
    }

    /// Those of these messages that the queue has reached, and that still wait for their first delivery.
    fn undelivered(&mut self, stream_partition: StreamPartition, offsets: &Range<Offset>) -> Vec<Range<Offset>> {
        let mut undelivered = Vec::new();
        for released in self.pending.cut(stream_partition, offsets, |pending| pending.tries == 0) {
            undelivered.push(released.offsets.clone());
            self.pending.put(stream_partition, released);
        }
        let delayed =
            self.deferred.pages(stream_partition, offsets).flat_map(|(id, page)| page.delayed.offsets(id.number));
        undelivered.extend(delayed.filter(|offset| offsets.contains(offset)).map(|offset| offset..offset.next()));
        undelivered
    }

    /// The messages that the queue has reached and has not finished, in no order.
    pub fn unfinished_offsets(&self, stream_partition: StreamPartition) -> Vec<Range<Offset>> {
        let mut offsets = Vec::from_iter(self.pending.of(stream_partition).map(|pending| pending.offsets.clone()));
        for (id, page) in self.deferred.pages(stream_partition, &ALL_OFFSETS) {
            let deferred = [page.delayed, page.blocked, page.exhausted].map(|set| set.offsets(id.number));
            deferred.into_iter().flatten().for_each(|offset| push_offset(&mut offsets, offset));
        }
        offsets
    }

    /// Whether [`Self::take_exhausted`] has anything.
    pub fn has_exhausted(&self) -> bool {
        !self.exhausted.is_empty()
    }

    /// The messages of a JetStream consumer that have run out of attempts since the last call.
    pub fn take_exhausted(&mut self) -> Vec<Exhausted> {
        std::mem::take(&mut self.exhausted)
    }
}
