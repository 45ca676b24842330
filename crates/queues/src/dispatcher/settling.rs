//! What the answer of a member does, and what its silence does. One place decides both, so a lock cannot end while its
//! ack is being written.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_types::{Offset, QueueSettings};

use super::{Dispatcher, Receipt, WorkerId, millis};
use crate::state::{FinalFailure, PendingRange, Phase, Reason, StreamPartition};
use crate::ticket::{Settlement, Verdict};

/// How much of an error is kept when the memory for queues is full.
const SHORT_ERROR_BYTES: usize = 64;

/// The result of a [`Settlement`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppliedSettlement {
    /// The messages whose ticket no longer counts.
    pub expired: Vec<Range<Offset>>,
    /// What the answer for the other ones waits for.
    pub receipt: Option<Receipt>,
}

/// A member has answered for a message that it does not hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotHeld {
    /// No member has had the message.
    NeverDelivered,
    /// It is not this member's now.
    Expired,
}

/// The delay after a failed try. It is up to a fifth longer, so that messages that failed together do not all come
/// back together.
pub fn retry_delay(settings: &QueueSettings, tries: u16, offset: Offset) -> Duration {
    let position = usize::from(tries.saturating_sub(1));
    let delay = settings.retry.get(position).or(settings.retry.last()).copied().unwrap_or_default();
    let spread = crc32fast::hash(&offset.plus(tries.into()).get().to_le_bytes()) % 1000;
    delay + delay / 5000 * spread
}

impl Dispatcher {
    /// Applies a verdict to the messages whose ticket counts. A late one counts until its message is given again, or
    /// is leaving.
    pub fn settle(
        &mut self,
        Settlement { stream_partition, offsets, serial, verdict }: &Settlement,
    ) -> AppliedSettlement {
        let counts = |pending: &PendingRange| {
            let is_locked = matches!(pending.phase, Phase::InFlight { .. });
            *serial != 0 && pending.serial == *serial && (is_locked || *verdict != Verdict::Extend)
        };
        let (mut expired, mut next) = (Vec::new(), offsets.start);
        for pending in self.pending.cut(*stream_partition, offsets, counts) {
            expired.extend((next < pending.offsets.start).then_some(next..pending.offsets.start));
            next = pending.offsets.end;
            self.apply(*stream_partition, pending, verdict);
        }
        expired.extend((next < offsets.end).then_some(next..offsets.end));
        let is_stored = next > offsets.start && !matches!(verdict, Verdict::Extend | Verdict::Release);
        AppliedSettlement { expired, receipt: is_stored.then(|| self.receipt(*stream_partition)).flatten() }
    }

    /// Applies all of these verdicts or none, as Kafka's share groups do. There, a member has no tickets. Offsets
    /// before the oldest open one need no holder.
    ///
    /// # Errors
    /// When the member does not hold one of the other messages.
    pub fn settle_held(
        &mut self,
        worker: WorkerId,
        stream_partition: StreamPartition,
        verdicts: &[(Range<Offset>, Verdict)],
    ) -> Result<Option<Receipt>, NotHeld> {
        let next_offset = self.head(stream_partition).ok_or(NotHeld::Expired)?.next_offset;
        let oldest = self.pending.of(stream_partition).next().map_or(next_offset, |pending| pending.offsets.start);
        let is_held = |pending: &PendingRange| matches!(pending.phase, Phase::InFlight { worker: holder, .. } if holder == worker);
        for (offsets, _) in verdicts {
            let offsets = offsets.start.max(oldest)..offsets.end;
            let held = self.pending.overlapping(stream_partition, &offsets).take_while(|pending| is_held(pending));
            let count: u64 = held.filter_map(|pending| pending.within(&offsets)).map(|pending| pending.count()).sum();
            if count < offsets.end.since(offsets.start) {
                return Err(if offsets.end > next_offset && oldest < next_offset {
                    NotHeld::NeverDelivered
                } else {
                    NotHeld::Expired
                });
            }
        }
        for (offsets, verdict) in verdicts {
            self.pending
                .cut(stream_partition, offsets, is_held)
                .into_iter()
                .for_each(|pending| self.apply(stream_partition, pending, verdict));
        }
        Ok(self.receipt(stream_partition))
    }

    /// `pending` was taken out of the open ranges.
    pub(super) fn apply(&mut self, stream_partition: StreamPartition, mut pending: PendingRange, verdict: &Verdict) {
        match verdict {
            Verdict::Ack => self.finish(stream_partition, &pending).totals.acked += pending.count(),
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

    /// A try has ended without an answer. The ticket stays valid, because the member may only be slow.
    pub(super) fn fail_unanswered(
        &mut self,
        stream_partition: StreamPartition,
        mut pending: PendingRange,
        error: &str,
    ) {
        pending.unanswered_tries = pending.unanswered_tries.saturating_add(1);
        // With few tries, the neighbours of a message that kills its reader would otherwise die with it.
        if pending.tries.saturating_add(1) >= self.settings.tries {
            pending.unanswered_tries = pending.unanswered_tries.max(PendingRange::SUSPECT_UNANSWERED_TRIES);
        }
        self.fail(stream_partition, pending, error, None);
    }

    fn fail(&mut self, stream_partition: StreamPartition, pending: PendingRange, error: &str, delay: Option<Duration>) {
        if pending.tries >= self.settings.tries && !self.settings.reports {
            return self.fail_permanently(stream_partition, pending, Reason::Tries, error);
        }
        let delay = millis(delay.unwrap_or_else(|| retry_delay(&self.settings, pending.tries, pending.offsets.start)));
        // A late answer is about a try that has been counted.
        let count = if matches!(pending.phase, Phase::InFlight { .. }) { pending.count() } else { 0 };
        self.mark_dirty(stream_partition, &pending.offsets).head.totals.retried += count;
        // The present millisecond has begun already, and a retry must not come early.
        let phase = if delay == 0 { Phase::Available } else { Phase::Waiting { due: self.now + delay + 1, delay } };
        self.pending.put(stream_partition, PendingRange { phase, ..pending });
        self.save(stream_partition);
    }

    fn fail_permanently(
        &mut self,
        stream_partition: StreamPartition,
        pending: PendingRange,
        reason: Reason,
        error: &str,
    ) {
        if self.settings.dead_letter.is_none() {
            self.finish(stream_partition, &pending).totals.dropped += pending.count();
            return;
        }
        let bytes = if self.room >= error.len() as u64 { error.len() } else { SHORT_ERROR_BYTES };
        let error = error[..error.floor_char_boundary(bytes)].to_owned();
        self.room = self.room.saturating_sub(error.len() as u64);
        self.mark_dirty(stream_partition, &pending.offsets);
        let (final_failure, write) =
            (Arc::new(FinalFailure { reason, error, at: self.now }), self.save(stream_partition));
        self.pending.put(
            stream_partition,
            PendingRange { serial: 0, phase: Phase::DeadLettering { final_failure, write }, ..pending },
        );
    }
}
