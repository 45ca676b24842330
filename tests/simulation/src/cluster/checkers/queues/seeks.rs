//! Rule: after a confirmed seek, no message before its position is delivered, and each later one must end once more.
//! Delayed messages are exempt, because a move back keeps them.
//!
//! A world has one seek, in one partition, after its last replay.

use std::time::Duration;

use super::{Exchange, Position, QueuedMessages, Revival, Verdict};

/// The seek of a world.
#[derive(Debug)]
pub(super) struct Seek {
    to: Position,
    requests: Revival,
}

impl QueuedMessages {
    pub(in crate::cluster) fn on_seek_sent(&mut self, to: Position, now: Duration) {
        self.seek.get_or_insert(Seek { to, requests: Revival::default() }).requests.on_sent(now);
    }

    pub(in crate::cluster) fn on_seek_confirmed(&mut self, now: Duration) {
        self.seek.as_mut().expect("it was sent").requests.on_confirmed(now);
    }

    pub(in crate::cluster) fn is_seek_confirmed(&self) -> bool {
        self.seek.as_ref().is_some_and(|seek| seek.requests.counts_from().is_some())
    }

    /// Whether a seek has asked for this message again.
    pub(in crate::cluster) fn is_after_seek(&self, position: Position) -> bool {
        self.revival_by_seek(position).is_some()
    }

    fn seek_near(&self, position: Position) -> Option<&Seek> {
        self.seek.as_ref().filter(|seek| seek.to.partition == position.partition)
    }

    pub(super) fn revival_by_seek(&self, position: Position) -> Option<&Revival> {
        self.seek_near(position).filter(|seek| seek.to <= position).map(|seek| &seek.requests)
    }

    pub(super) fn may_be_skipped(&self, position: Position) -> bool {
        self.seek_near(position).is_some_and(|seek| position < seek.to)
    }

    pub(super) fn check_not_skipped(&self, number: u64, position: Position, taken: Exchange) -> Verdict {
        let Some(Seek { to, requests }) = self.seek_near(position) else { return Ok(()) };
        if position < *to && !self.delayed.contains_key(&number) && requests.is_confirmed_before(taken.sent_at) {
            return Err(format!("{position} is delivered after a seek to {}", to.offset));
        }
        Ok(())
    }
}
