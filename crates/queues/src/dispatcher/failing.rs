//! What a failed attempt means for its message.
//!
//! One bad message can crash a worker, or make it fail a whole batch. So a failure may be another message's fault, and
//! such failures raise the [`Suspicion`]. With five attempts, a batch is delivered twice as it is, then twice message
//! by message, and what still fails gets a worker to itself. `suspects` has these deliveries.
//!
//! If there were too few attempts to separate the messages, the last one does not count and is repeated.

use std::time::Duration;

use liftbridge_types::{Offset, QueueSettings};

use super::workers::LastFailure;
use super::{Dispatcher, WorkerId, WorkerKind, millis};
use crate::state::{ABSENT_WORKER, PendingRange, Phase, Reason, StreamPartition, Suspicion};

/// The delay after a failed attempt. It is up to a fifth longer, so that messages that failed together do not all come
/// back together.
pub fn retry_delay(settings: &QueueSettings, tries: u16, offset: Offset) -> Duration {
    let position = usize::from(tries.saturating_sub(1));
    let delay = settings.retry.get(position).or(settings.retry.last()).copied().unwrap_or_default();
    let spread = crc32fast::hash(&offset.plus(tries.into()).get().to_le_bytes()) % 1000;
    delay + delay / 5000 * spread
}

/// How an attempt has failed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ending {
    /// The worker has asked for a retry.
    Answered,
    /// The worker has left, or its lock has expired.
    Unanswered,
}

impl Dispatcher {
    /// A worker has asked for a retry. `delay` overrides the queue's delay.
    pub(super) fn fail_answered(
        &mut self,
        stream_partition: StreamPartition,
        mut pending: PendingRange,
        error: &str,
        delay: Option<Duration>,
    ) {
        pending.serial = 0;
        self.assign_blame(stream_partition, &mut pending, Ending::Answered);
        self.fail(stream_partition, pending, error, delay);
    }

    /// An attempt has ended without an answer. The ticket stays valid, because the worker may only be slow.
    pub(super) fn fail_unanswered(
        &mut self,
        stream_partition: StreamPartition,
        mut pending: PendingRange,
        error: &str,
    ) {
        self.assign_blame(stream_partition, &mut pending, Ending::Unanswered);
        self.fail(stream_partition, pending, error, None);
    }

    /// Raises the suspicion if the failure may be another message's fault, and takes such a last attempt back.
    fn assign_blame(&mut self, stream_partition: StreamPartition, pending: &mut PendingRange, ending: Ending) {
        if self.is_jetstream_consumer() {
            return;
        }
        let Some(worker) = pending.holder().filter(|worker| *worker != ABSENT_WORKER) else { return };
        let kind = self.workers.kind_of(worker);
        if ending == Ending::Answered && kind == WorkerKind::IndependentJobs {
            pending.suspicion = Suspicion::None;
            return self.end_run_of_failures(worker);
        }

        let previous = self.workers.last_failures.remove(&worker);
        let holds_others = self.pending.held_counts(worker).total() > 0;
        let fails_with_others = pending.count() > 1 || previous.is_some();
        // A retry that a worker asks for on an ordinary message always counts. Otherwise `tries` of 1 would repeat it.
        let is_doubtful = ending == Ending::Unanswered || pending.is_suspect();
        if is_doubtful && (fails_with_others || holds_others) {
            pending.tries = pending.tries.min(self.settings.tries.saturating_sub(1));
        }

        // A batch may have messages of other leaders, so even a single failure here may be part of a larger one.
        let raises_suspicion = is_doubtful || fails_with_others || kind.takes_batches();
        if raises_suspicion {
            self.raise_suspicion(pending, ending);
        }
        if let Some(previous) = previous.filter(|previous| !previous.has_raised_suspicion) {
            self.suspect_in_hindsight(&previous);
        }
        if holds_others {
            let offsets = pending.offsets.clone();
            let failure = LastFailure { stream_partition, offsets, has_raised_suspicion: raises_suspicion };
            self.workers.last_failures.insert(worker, failure);
        }
    }

    fn raise_suspicion(&mut self, pending: &mut PendingRange, ending: Ending) {
        let tries_left = self.settings.tries.saturating_sub(pending.tries);
        // One crash isolates nothing. Most have other causes, and an isolated message keeps a whole worker busy.
        pending.suspicion = if tries_left <= 1 && (pending.is_suspect() || ending == Ending::Answered) {
            Suspicion::Isolated
        } else if tries_left <= 2 || pending.suspicion >= Suspicion::Noticed {
            Suspicion::Suspect
        } else {
            Suspicion::Noticed
        };
        if pending.is_suspect() {
            self.suspects.on_failure();
        }
    }

    /// The first failure of a batch looks like a single one until the second arrives.
    fn suspect_in_hindsight(&mut self, LastFailure { stream_partition, offsets, .. }: &LastFailure) {
        for mut pending in self.pending.cut(*stream_partition, offsets, |pending| pending.holder().is_none()) {
            self.raise_suspicion(&mut pending, Ending::Answered);
            self.mark_dirty(*stream_partition, &pending.offsets);
            self.pending.put(*stream_partition, pending);
        }
    }

    /// The worker has settled a message in another way, so its next failure is not part of the same batch.
    pub(super) fn end_run_of_failures(&mut self, worker: WorkerId) {
        self.workers.last_failures.remove(&worker);
    }

    /// Call it after messages were taken from their workers.
    pub(super) fn forget_settled_failures(&mut self) {
        self.workers.last_failures.retain(|worker, _| self.pending.held_counts(*worker).total() > 0);
    }

    /// Schedules the next attempt, or begins dead-lettering after the last one.
    fn fail(&mut self, stream_partition: StreamPartition, pending: PendingRange, error: &str, delay: Option<Duration>) {
        // In a queue with reports, a retry only postpones a report. It must never run out of attempts.
        if !self.settings.allows_attempt_after(pending.tries) && !self.settings.reports {
            if self.is_jetstream_consumer() {
                self.exhausted.push(super::Exhausted { offsets: pending.offsets.clone(), tries: pending.tries });
            }
            return self.fail_permanently(stream_partition, pending, Reason::Tries, error);
        }
        let delay = millis(delay.unwrap_or_else(|| retry_delay(&self.settings, pending.tries, pending.offsets.start)));
        // A late answer is about an attempt that has been counted.
        let count = if pending.holder().is_some() { pending.count() } else { 0 };
        let partition = self.mark_dirty(stream_partition, &pending.offsets);
        partition.head.totals.retried += count;
        // The present millisecond has begun already, and a retry must not come early.
        let phase = if delay == 0 { Phase::Available } else { Phase::Waiting { due: self.now + delay + 1, delay } };
        self.pending.put(stream_partition, PendingRange { phase, ..pending });
        self.schedule_save(stream_partition);
    }
}
