//! What the answer of a member does, and what its silence does. One place decides both, so a lock cannot end while its
//! ack is being written.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_types::{Offset, QueueSettings};

use super::{Dispatcher, MemberId, Receipt, millis};
use crate::state::{Death, Open, Phase, Reason, StreamPartition};
use crate::ticket::{Settlement, Verdict};

/// How much of an error is kept when the memory for queues is full.
const SHORT_ERROR_BYTES: usize = 64;

/// The result of a [`Settlement`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settled {
    /// The messages whose ticket no longer counts.
    pub over: Vec<Range<Offset>>,
    /// What the answer for the other ones waits for.
    pub receipt: Option<Receipt>,
}

/// A member has answered for a message that it does not hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotHeld {
    /// No member has had the message.
    NeverGiven,
    /// It is not this member's now.
    Over,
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
    pub fn settle(&mut self, Settlement { place, offsets, serial, verdict }: &Settlement) -> Settled {
        let counts = |open: &Open| {
            let is_locked = matches!(open.phase, Phase::Given { .. });
            *serial != 0 && open.serial == *serial && (is_locked || *verdict != Verdict::Extend)
        };
        let (mut over, mut next) = (Vec::new(), offsets.start);
        for open in self.open.cut(*place, offsets, counts) {
            over.extend((next < open.offsets.start).then_some(next..open.offsets.start));
            next = open.offsets.end;
            self.apply(*place, open, verdict);
        }
        over.extend((next < offsets.end).then_some(next..offsets.end));
        let is_stored = next > offsets.start && !matches!(verdict, Verdict::Extend | Verdict::Release);
        Settled { over, receipt: is_stored.then(|| self.receipt(*place)).flatten() }
    }

    /// Applies all of these verdicts or none, as Kafka's share groups do. There, a member has no tickets. Offsets
    /// before the oldest open one need no holder.
    ///
    /// # Errors
    /// When the member does not hold one of the other messages.
    pub fn settle_held(
        &mut self,
        member: MemberId,
        place: StreamPartition,
        verdicts: &[(Range<Offset>, Verdict)],
    ) -> Result<Option<Receipt>, NotHeld> {
        let reach = self.head(place).ok_or(NotHeld::Over)?.reach;
        let oldest = self.open.of(place).next().map_or(reach, |open| open.offsets.start);
        let is_held = |open: &Open| matches!(open.phase, Phase::Given { member: holder, .. } if holder == member);
        for (offsets, _) in verdicts {
            let offsets = offsets.start.max(oldest)..offsets.end;
            let held = self.open.overlapping(place, &offsets).take_while(|open| is_held(open));
            let count: u64 = held.filter_map(|open| open.within(&offsets)).map(|open| open.count()).sum();
            if count < offsets.end.since(offsets.start) {
                return Err(if offsets.end > reach && oldest < reach { NotHeld::NeverGiven } else { NotHeld::Over });
            }
        }
        for (offsets, verdict) in verdicts {
            self.open.cut(place, offsets, is_held).into_iter().for_each(|open| self.apply(place, open, verdict));
        }
        Ok(self.receipt(place))
    }

    /// `open` was taken out of the open ranges.
    pub(super) fn apply(&mut self, place: StreamPartition, mut open: Open, verdict: &Verdict) {
        match verdict {
            Verdict::Ack => self.finish(place, &open).totals.acked += open.count(),
            Verdict::Retry { error, delay } => self.fail(place, Open { serial: 0, silences: 0, ..open }, error, *delay),
            Verdict::Reject { error, reason } => self.kill(place, open, *reason, error),
            Verdict::Extend => {
                if let Phase::Given { until, .. } = &mut open.phase {
                    *until = self.now + millis(self.settings.lock);
                }
                self.open.put(place, open);
            }
            Verdict::Release => {
                self.touch(place, &open.offsets);
                self.open
                    .put(place, Open { tries: open.tries.saturating_sub(1), serial: 0, phase: Phase::Free, ..open });
            }
        }
    }

    /// A try has ended without an answer. The ticket stays valid, because the member may only be slow.
    pub(super) fn on_silence(&mut self, place: StreamPartition, mut open: Open, error: &str) {
        open.silences = open.silences.saturating_add(1);
        // With few tries, the neighbours of a message that kills its reader would otherwise die with it.
        if open.tries.saturating_add(1) >= self.settings.tries {
            open.silences = open.silences.max(Open::SUSPECT_SILENCES);
        }
        self.fail(place, open, error, None);
    }

    fn fail(&mut self, place: StreamPartition, open: Open, error: &str, delay: Option<Duration>) {
        if open.tries >= self.settings.tries && !self.settings.reports {
            return self.kill(place, open, Reason::Tries, error);
        }
        let delay = millis(delay.unwrap_or_else(|| retry_delay(&self.settings, open.tries, open.offsets.start)));
        // A late answer is about a try that has been counted.
        let count = if matches!(open.phase, Phase::Given { .. }) { open.count() } else { 0 };
        self.touch(place, &open.offsets).head.totals.retried += count;
        // The present millisecond has begun already, and a retry must not come early.
        let phase = if delay == 0 { Phase::Free } else { Phase::Waiting { due: self.now + delay + 1, delay } };
        self.open.put(place, Open { phase, ..open });
        self.save(place);
    }

    fn kill(&mut self, place: StreamPartition, open: Open, reason: Reason, error: &str) {
        if self.settings.dead_letter.is_none() {
            self.finish(place, &open).totals.dropped += open.count();
            return;
        }
        let bytes = if self.room >= error.len() as u64 { error.len() } else { SHORT_ERROR_BYTES };
        let error = error[..error.floor_char_boundary(bytes)].to_owned();
        self.room = self.room.saturating_sub(error.len() as u64);
        self.touch(place, &open.offsets);
        let (death, write) = (Arc::new(Death { reason, error, at: self.now }), self.save(place));
        self.open.put(place, Open { serial: 0, phase: Phase::Leaving { death, write }, ..open });
    }
}
