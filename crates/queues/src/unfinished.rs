//! Counts the messages that a queue would lose if some offsets were skipped or removed.

use std::ops::{AddAssign, Range};

use liftbridge_types::{Offset, Timestamp};

use crate::calls::DelayedMessages;
use crate::offset_set::OffsetSet;
use crate::state::State;

/// Messages that are not done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Unfinished {
    /// The offsets that the queue has not reached.
    pub unread: u64,
    /// The messages that wait for an outcome, a retry or their dead letter.
    pub pending: u64,
    /// The messages that wait for an earlier one with their key.
    pub blocked: u64,
    /// The messages that wait for their time.
    pub delayed: u64,
}

impl Unfinished {
    /// Those that a state lists among `offsets`. Only the log knows the unread ones.
    pub fn among(state: &State, offsets: &Range<Offset>) -> Self {
        let mut found = Self::default();
        for page in &state.pages {
            let count = |set: OffsetSet| set.offsets(page.number).filter(|it| offsets.contains(it)).count() as u64;
            found.pending += page.offsets().filter(|offset| offsets.contains(offset)).count() as u64;
            found.blocked += count(page.deferred.blocked);
            found.delayed += count(page.deferred.delayed);
        }
        found
    }

    /// Those of all kinds.
    pub fn total(self) -> u64 {
        self.unread + self.pending + self.blocked + self.delayed
    }

    /// How many of them a seek past them skips.
    pub fn skipped(self, delayed: DelayedMessages) -> u64 {
        match delayed {
            DelayedMessages::Keep => self.total() - self.delayed,
            DelayedMessages::Skip => self.total(),
        }
    }
}

impl AddAssign for Unfinished {
    fn add_assign(&mut self, other: Self) {
        self.unread += other.unread;
        self.pending += other.pending;
        self.blocked += other.blocked;
        self.delayed += other.delayed;
    }
}

impl State {
    /// When its last delayed message is due.
    pub fn latest_due(&self) -> Option<Timestamp> {
        let with_delayed = self.pages.iter().map(|page| &page.deferred).filter(|it| it.delayed.count() > 0);
        let millis = with_delayed.map(|deferred| deferred.latest_due).max()?;
        Some(Timestamp::from_nanos(millis.saturating_mul(1_000_000)))
    }
}
