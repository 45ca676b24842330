//! Limits how fast an ordered queue reads ahead in search of free keys.
//!
//! A fast worker with room for more messages than there are keys would make the queue block its whole backlog. The next
//! messages of the keys would then lie far apart, and each delivery would read a batch for a few of them. So while many
//! keys have blocked messages and are being passed on, the queue waits a moment for those keys. A few hot keys do not
//! cause a pause, and neither do keys that are stuck.

use liftbridge_coordinator::Millis;

/// With fewer keys that have blocked messages, the queue reads ahead at full speed.
const CONTENDED_KEYS_MAX: usize = 1024;
/// With more, it blocks this many messages between two pauses.
const BLOCKED_PER_PAUSE: u32 = 128;
const PAUSE_MILLIS: Millis = 5;
/// The keys count as stuck when no write has passed on this many of them for this long.
const MOVING_KEYS_MIN: usize = 64;
const STUCK_AFTER_MILLIS: Millis = 50;

/// The pace of one partition.
#[derive(Debug, Default)]
pub(crate) struct ReadAhead {
    passed_on_at: Option<Millis>,
    blocked_count: u32,
    paused_until: Option<Millis>,
}

impl ReadAhead {
    pub(crate) fn is_paused_until(&self, time: Millis) -> bool {
        self.paused_until == Some(time)
    }

    /// A new message was blocked. Returns the end of the pause that begins, if one does.
    pub(crate) fn on_blocked(&mut self, contended_keys: usize, now: Millis) -> Option<Millis> {
        let keys_move = self.passed_on_at.is_some_and(|time| now < time + STUCK_AFTER_MILLIS);
        if contended_keys < CONTENDED_KEYS_MAX || !keys_move {
            return None;
        }
        self.blocked_count += 1;
        if self.blocked_count < BLOCKED_PER_PAUSE {
            return None;
        }
        self.blocked_count = 0;
        self.paused_until = Some(now + PAUSE_MILLIS);
        self.paused_until
    }

    /// A write has passed `count` keys on to blocked messages. Returns the end of a pause that is no longer needed.
    pub(crate) fn on_passed_on(&mut self, count: usize, contended_keys: usize, now: Millis) -> Option<Millis> {
        if count >= MOVING_KEYS_MIN {
            self.passed_on_at = Some(now);
        }
        self.paused_until.take_if(|_| contended_keys < CONTENDED_KEYS_MAX)
    }
}
