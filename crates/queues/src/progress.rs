//! A state as operators see it.

use liftbridge_coordinator::Millis;
use liftbridge_types::Offset;

use crate::deferred::{DUE_AT_ONCE, DeferredPage};
use crate::state::{Head, PendingRange, Phase};

/// How far a queue has come in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Progress {
    /// Its head.
    pub head: Head,
    /// The first offset that is not done.
    pub oldest: Offset,
    /// The messages that workers hold.
    pub in_flight: u64,
    /// The pending messages that wait for their retry, or for a worker.
    pub waiting: u64,
    /// The messages that wait for their copy.
    pub dead_lettering: u64,
    /// The pending messages that were delivered more than once.
    pub redelivered: u64,
    /// The pending messages without an attempt that counts, for example after a release.
    pub released: u64,
    /// Since when a message is pending: the earliest such time.
    pub pending_since: Option<Millis>,
    /// The delayed messages that are not known to be due.
    pub delayed: u64,
    /// The delayed messages that are. A page whose messages are only partly due counts one.
    pub due: u64,
    /// The earliest due time among them.
    pub due_since: Option<Millis>,
    /// The messages that wait for an earlier message with their key.
    pub blocked: u64,
    /// The first of them.
    pub first_blocked: Option<Offset>,
    /// Whether its leader has verdicts, or other changes, that the store has not committed yet.
    pub has_unsaved_changes: bool,
    /// Why messages are not delivered or not copied.
    pub trouble: Option<String>,
}

impl Progress {
    /// That of a state without pages.
    pub fn of(head: Head) -> Self {
        Self {
            head,
            oldest: head.next_offset,
            in_flight: 0,
            waiting: 0,
            dead_lettering: 0,
            redelivered: 0,
            released: 0,
            pending_since: None,
            delayed: 0,
            due: 0,
            due_since: None,
            blocked: 0,
            first_blocked: None,
            has_unsaved_changes: false,
            trouble: None,
        }
    }

    /// The messages that count for `open-max`.
    pub fn pending_count(&self) -> u64 {
        self.in_flight + self.waiting + self.dead_lettering
    }

    pub(crate) fn add(&mut self, pending: &PendingRange) {
        match pending.phase {
            Phase::InFlight { .. } => self.in_flight += pending.count(),
            Phase::Available | Phase::Waiting { .. } => self.waiting += pending.count(),
            Phase::DeadLettering { .. } => self.dead_lettering += pending.count(),
        }
        match pending.tries {
            0 => self.released += pending.count(),
            1 => {}
            _ => self.redelivered += pending.count(),
        }
        self.oldest = self.oldest.min(pending.offsets.start);
        lower(&mut self.pending_since, pending.first_delivered_at);
    }

    pub(crate) fn add_deferred(&mut self, number: u64, page: &DeferredPage, now: Millis) {
        if let Some(first) = page.blocked.offsets(number).next() {
            self.oldest = self.oldest.min(first);
            self.blocked += page.blocked.count();
            lower(&mut self.first_blocked, first);
        }
        if let Some(first) = page.delayed.offsets(number).next() {
            self.oldest = self.oldest.min(first);
            let due = if page.latest_due <= now { page.delayed.count() } else { u64::from(page.earliest_due <= now) };
            self.due += due;
            self.delayed += page.delayed.count() - due;
            if due > 0 && page.earliest_due != DUE_AT_ONCE {
                lower(&mut self.due_since, page.earliest_due);
            }
        }
    }
}

fn lower<T: Copy + Ord>(lowest: &mut Option<T>, value: T) {
    *lowest = Some(lowest.map_or(value, |lowest| lowest.min(value)));
}
