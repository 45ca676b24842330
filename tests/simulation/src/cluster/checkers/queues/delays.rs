//! Rule: a delayed message is not delivered before some server's clock has reached its time. When all clocks have, it
//! must end like any other message.

use liftbridge_types::Timestamp;

use super::{QueuedMessages, ROUNDING, Verdict};
use crate::cluster::parcel::Delay;

/// A message with a header that delays it.
#[derive(Debug)]
pub(super) struct DelayedMessage {
    delay: Delay,
    /// `None` until it was read from a log.
    due: Option<Timestamp>,
    /// The latest time that a server may have gone by since it was published. It may stay due when a clock is set back.
    latest_clock: Timestamp,
}

impl DelayedMessage {
    pub(super) fn on_stored(&mut self, time: Timestamp) {
        self.due = Some(match self.delay {
            Delay::For(delay) => time.plus(delay),
            Delay::Until { unix_seconds } => Timestamp::from_nanos(unix_seconds * 1_000_000_000),
        });
    }
}

impl QueuedMessages {
    pub(in crate::cluster) fn on_delayed(&mut self, number: u64, delay: Delay, fastest_clock: Timestamp) {
        self.delayed.insert(number, DelayedMessage { delay, due: None, latest_clock: fastest_clock });
    }

    pub(in crate::cluster) fn on_clocks_moved(&mut self, fastest_clock: Timestamp) {
        for delayed in self.delayed.values_mut() {
            delayed.latest_clock = delayed.latest_clock.max(fastest_clock);
        }
    }

    pub(in crate::cluster) fn is_delayed(&self, number: u64) -> bool {
        self.delayed.contains_key(&number)
    }

    pub(super) fn is_due(&self, number: u64, slowest_clock: Timestamp) -> bool {
        let Some(delayed) = self.delayed.get(&number) else { return true };
        delayed.due.is_some_and(|due| due.plus(ROUNDING) <= slowest_clock)
    }

    pub(super) fn check_due(&self, number: u64) -> Verdict {
        let Some(delayed) = self.delayed.get(&number) else { return Ok(()) };
        if delayed.due.is_some_and(|due| delayed.latest_clock < due) {
            return Err(format!("message {number} is delivered before its time: {delayed:?}"));
        }
        Ok(())
    }
}
