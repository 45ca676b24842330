//! Applies the verdicts of workers. An ack removes its message from the
//! pending ranges at once, so the lock cannot expire while the ack is being saved.

use std::ops::Range;

use liftbridge_types::Offset;

use super::{Dispatcher, Receipt, WorkerId, millis};
use crate::state::{PendingRange, Phase, StreamPartition};
use crate::ticket::{Settlement, Verdict};

/// The result of a [`Settlement`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppliedSettlement {
    /// The messages whose ticket no longer counts.
    pub expired: Vec<Range<Offset>>,
    /// What the answer for the other ones waits for.
    pub receipt: Option<Receipt>,
}

/// A worker has answered for a message that it does not hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotHeld {
    /// No worker has had the message.
    NeverDelivered,
    /// It is not this worker's now.
    Expired,
}

impl Dispatcher {
    /// Applies a verdict to the messages whose ticket counts. A late one counts until its message is redelivered, or
    /// is being dead-lettered.
    pub fn settle(&mut self, settlement: &Settlement) -> AppliedSettlement {
        if self.is_jetstream_consumer() {
            return self.settle_without_ticket(settlement);
        }
        let Settlement { stream_partition, offsets, serial, verdict } = settlement;
        // An ack after the lock has expired still avoids a redelivery. But an expired lock cannot be extended.
        let ticket_counts = |pending: &PendingRange| {
            let is_locked = matches!(pending.phase, Phase::InFlight { .. });
            *serial != 0 && pending.serial == *serial && (is_locked || *verdict != Verdict::Extend)
        };
        let mut expired = Vec::new();
        let mut next = offsets.start;
        // One range at a time, so that a failure sees what else its worker holds.
        while let Some(pending) = self.pending.cut_first(*stream_partition, &(next..offsets.end), ticket_counts) {
            if next < pending.offsets.start {
                expired.push(next..pending.offsets.start);
            }
            next = pending.offsets.end;
            self.apply(*stream_partition, pending, verdict);
        }
        if next < offsets.end {
            expired.push(next..offsets.end);
        }

        let has_applied = next > offsets.start;
        let changes_only_lock = matches!(verdict, Verdict::Extend | Verdict::Release);
        let needs_write = has_applied && (!changes_only_lock || self.saves_tickets(*stream_partition));
        let receipt = if needs_write { self.receipt(*stream_partition) } else { None };
        AppliedSettlement { expired, receipt }
    }

    /// Applies all of these verdicts or none, as Kafka's share groups do. There, a worker has no tickets. Offsets
    /// before the oldest message that is not done need no holder.
    ///
    /// # Errors
    /// When the worker does not hold one of the other messages.
    pub fn settle_held(
        &mut self,
        worker: WorkerId,
        stream_partition: StreamPartition,
        verdicts: &[(Range<Offset>, Verdict)],
    ) -> Result<Option<Receipt>, NotHeld> {
        let next_offset = self.head(stream_partition).ok_or(NotHeld::Expired)?.next_offset;
        let oldest = self.pending.of(stream_partition).next().map_or(next_offset, |pending| pending.offsets.start);
        let oldest = self.deferred.first(stream_partition).map_or(oldest, |deferred| deferred.min(oldest));
        let is_held = |pending: &PendingRange| pending.holder() == Some(worker);
        for (offsets, _) in verdicts {
            let offsets = offsets.start.max(oldest)..offsets.end;
            let held = self.pending.overlapping(stream_partition, &offsets).take_while(|pending| is_held(pending));
            let count: u64 = held.filter_map(|pending| pending.within(&offsets)).map(|pending| pending.count()).sum();
            if count < offsets.end.since(offsets.start) {
                // The two cases become different Kafka errors. With nothing pending, any offset counts as expired.
                return Err(if offsets.end > next_offset && oldest < next_offset {
                    NotHeld::NeverDelivered
                } else {
                    NotHeld::Expired
                });
            }
        }

        for (offsets, verdict) in verdicts {
            let mut rest = offsets.clone();
            while let Some(pending) = self.pending.cut_first(stream_partition, &rest, is_held) {
                rest.start = pending.offsets.end;
                self.apply(stream_partition, pending, verdict);
            }
        }
        Ok(self.receipt(stream_partition))
    }

    /// Applies a verdict to messages that the caller has taken out of the pending ranges. Each arm must put them back
    /// or finish them, because a message that is in no range counts as done.
    pub(super) fn apply(&mut self, stream_partition: StreamPartition, mut pending: PendingRange, verdict: &Verdict) {
        if let Some(worker) = pending.holder()
            && !matches!(verdict, Verdict::Retry { .. } | Verdict::Extend)
        {
            self.end_run_of_failures(worker);
        }
        match verdict {
            Verdict::Ack => {
                self.finish(stream_partition, &pending.offsets).totals.acked += pending.count();
                if pending.is_suspect() {
                    self.suspects.on_ack(pending.count());
                }
            }
            Verdict::Retry { error, delay } => self.fail_answered(stream_partition, pending, error, *delay),
            Verdict::Reject { error, reason } => self.fail_permanently(stream_partition, pending, *reason, error),
            Verdict::Extend => {
                if let Phase::InFlight { until, .. } = &mut pending.phase {
                    *until = self.now + millis(self.settings.lock_of(pending.tries));
                }
                self.on_lock_changed(stream_partition, &pending.offsets);
                self.pending.put(stream_partition, pending);
            }
            Verdict::Release => {
                self.on_lock_changed(stream_partition, &pending.offsets);
                self.mark_dirty(stream_partition, &pending.offsets);
                self.pending.put(
                    stream_partition,
                    PendingRange {
                        tries: pending.tries.saturating_sub(1),
                        serial: 0,
                        phase: Phase::Available,
                        ..pending
                    },
                );
            }
        }
    }
}
