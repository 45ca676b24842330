//! Rule: after a confirmed replay, the message must end once more. No later request replays the same letter.
//!
//! The operator replays only the first letter of a message.

use std::time::Duration;

use super::{Exchange, QueuedMessages, Verdict};

/// The requests for one replay or one seek. They make messages begin anew, even if they fail or get no answer.
#[derive(Debug, Default)]
pub(super) struct Revival {
    sent_at: Vec<Duration>,
    confirmed_at: Option<Duration>,
}

impl Revival {
    pub(super) fn on_sent(&mut self, now: Duration) {
        self.sent_at.push(now);
    }

    pub(super) fn on_confirmed(&mut self, now: Duration) {
        self.confirmed_at.get_or_insert(now);
    }

    pub(super) fn is_confirmed_before(&self, time: Duration) -> bool {
        self.confirmed_at.is_some_and(|confirmed_at| confirmed_at < time)
    }

    /// How many requests may have had an effect.
    pub(super) fn request_count(&self) -> usize {
        self.sent_at.iter().filter(|sent_at| !self.is_confirmed_before(**sent_at)).count()
    }

    /// The earliest time of its effect. `None` if it may have had none.
    pub(super) fn counts_from(&self) -> Option<Duration> {
        self.confirmed_at.and(self.sent_at.first().copied())
    }
}

impl QueuedMessages {
    pub(in crate::cluster) fn on_replay_sent(&mut self, number: u64, now: Duration) {
        self.replays.entry(number).or_default().on_sent(now);
    }

    /// Checks an answer that says that the letter was replayed.
    pub(in crate::cluster) fn on_replayed(&mut self, number: u64, exchange: Exchange) -> Verdict {
        let replay = self.replays.entry(number).or_default();
        if replay.is_confirmed_before(exchange.sent_at) {
            return Err(format!("the letter of message {number} is replayed twice: {replay:?}"));
        }
        replay.on_confirmed(exchange.answered_at);
        Ok(())
    }
}
