//! Applies the verdicts of workers, and fails the attempts that get no verdict. An ack removes its message from the
//! pending ranges at once, so the lock cannot expire while the ack is being saved.

use std::ops::Range;
use std::time::Duration;

use liftbridge_types::{Offset, QueueSettings};

use super::{Dispatcher, Receipt, WorkerId, millis};
use crate::state::{PendingRange, Phase, Reason, StreamPartition};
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

/// The delay after a failed attempt. It is up to a fifth longer, so that messages that failed together do not all come
/// back together.
pub fn retry_delay(settings: &QueueSettings, tries: u16, offset: Offset) -> Duration {
    let position = usize::from(tries.saturating_sub(1));
    let delay = settings.retry.get(position).or(settings.retry.last()).copied().unwrap_or_default();
    let spread = crc32fast::hash(&offset.plus(tries.into()).get().to_le_bytes()) % 1000;
    delay + delay / 5000 * spread
}

impl Dispatcher {
    /// Applies a verdict to the messages whose ticket counts. A late one counts until its message is redelivered, or
    /// is being dead-lettered.
    pub fn settle(
        &mut self,
        Settlement { stream_partition, offsets, serial, verdict }: &Settlement,
    ) -> AppliedSettlement {
        // An ack after the lock has expired still avoids a redelivery. But an expired lock cannot be extended.
        let ticket_counts = |pending: &PendingRange| {
            let is_locked = matches!(pending.phase, Phase::InFlight { .. });
            *serial != 0 && pending.serial == *serial && (is_locked || *verdict != Verdict::Extend)
        };
        let mut expired = Vec::new();
        let mut next = offsets.start;
        for pending in self.pending.cut(*stream_partition, offsets, ticket_counts) {
            if next < pending.offsets.start {
                expired.push(next..pending.offsets.start);
            }
            next = pending.offsets.end;
            self.apply(*stream_partition, pending, verdict);
        }
        if next < offsets.end {
            expired.push(next..offsets.end);
        }

        // An extension and a release wait for no write, because a message in flight is saved as available anyway.
        let has_applied = next > offsets.start;
        let needs_write = has_applied && !matches!(verdict, Verdict::Extend | Verdict::Release);
        let receipt = if needs_write { self.receipt(*stream_partition) } else { None };
        AppliedSettlement { expired, receipt }
    }

    /// Applies all of these verdicts or none, as Kafka's share groups do. There, a worker has no tickets. Offsets
    /// before the oldest pending one need no holder.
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
        let is_held = |pending: &PendingRange| match pending.phase {
            Phase::InFlight { worker: holder, .. } => holder == worker,
            _ => false,
        };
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
            for pending in self.pending.cut(stream_partition, offsets, is_held) {
                self.apply(stream_partition, pending, verdict);
            }
        }
        Ok(self.receipt(stream_partition))
    }

    /// Applies a verdict to messages that the caller has taken out of the pending ranges. Each arm must put them back
    /// or finish them, because a message that is in no range counts as done.
    pub(super) fn apply(&mut self, stream_partition: StreamPartition, mut pending: PendingRange, verdict: &Verdict) {
        match verdict {
            Verdict::Ack => {
                let head = self.finish(stream_partition, &pending);
                head.totals.acked += pending.count();
            }
            Verdict::Retry { error, delay } => {
                self.fail(stream_partition, PendingRange { serial: 0, unanswered_tries: 0, ..pending }, error, *delay)
            }
            Verdict::Reject { error, reason } => self.fail_permanently(stream_partition, pending, *reason, error),
            Verdict::Extend => {
                if let Phase::InFlight { until, .. } = &mut pending.phase {
                    *until = self.now + millis(self.settings.lock);
                }
                self.pending.put(stream_partition, pending);
            }
            Verdict::Release => {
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

    /// An attempt has ended without an answer. The ticket stays valid, because the worker may only be slow.
    pub(super) fn fail_unanswered(
        &mut self,
        stream_partition: StreamPartition,
        mut pending: PendingRange,
        error: &str,
    ) {
        pending.unanswered_tries = pending.unanswered_tries.saturating_add(1);
        // The next attempt is the last, so it is made alone. Otherwise a message that crashes its worker would turn
        // those that are delivered with it into dead letters too.
        if pending.tries.saturating_add(1) >= self.settings.tries {
            pending.mark_suspect();
        }
        self.fail(stream_partition, pending, error, None);
    }

    /// Schedules the next attempt, or begins dead-lettering after the last one. `delay` overrides the queue's delay.
    fn fail(&mut self, stream_partition: StreamPartition, pending: PendingRange, error: &str, delay: Option<Duration>) {
        // In a queue with reports, a retry only postpones a report. It must never run out of attempts.
        if pending.tries >= self.settings.tries && !self.settings.reports {
            return self.fail_permanently(stream_partition, pending, Reason::Tries, error);
        }
        let delay = millis(delay.unwrap_or_else(|| retry_delay(&self.settings, pending.tries, pending.offsets.start)));
        // A late answer is about an attempt that has been counted.
        let count = if matches!(pending.phase, Phase::InFlight { .. }) { pending.count() } else { 0 };
        let partition = self.mark_dirty(stream_partition, &pending.offsets);
        partition.head.totals.retried += count;
        // The present millisecond has begun already, and a retry must not come early.
        let phase = if delay == 0 { Phase::Available } else { Phase::Waiting { due: self.now + delay + 1, delay } };
        self.pending.put(stream_partition, PendingRange { phase, ..pending });
        self.schedule_save(stream_partition);
    }
}
