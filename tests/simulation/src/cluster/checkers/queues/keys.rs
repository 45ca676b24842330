//! Rule: with order by key, a message is delivered only after the earlier ones of its key and partition have ended.
//! That end is committed, so they do not come again after a crash. Delayed messages have no place in the order.

use liftbridge_types::Offset;

use super::{DeliveredMessage, Exchange, Position, QueuedMessages, Revival, Verdict};
use crate::cluster::words::key_of;

impl QueuedMessages {
    fn are_ordered(&self, one: u64, other: u64) -> bool {
        key_of(&one.to_be_bytes()) == key_of(&other.to_be_bytes()) && !self.is_delayed(one) && !self.is_delayed(other)
    }

    /// The earlier messages of its key that lack an end. Each must be aborted or removed.
    pub(in crate::cluster) fn overtaken_by(&self, delivered: DeliveredMessage, taken: Exchange) -> Vec<Position> {
        let first = Position { offset: Offset::ZERO, ..delivered.position };
        let mut overtaken = Vec::new();
        for (&position, &number) in self.log.range(first..delivered.position) {
            if !self.are_ordered(number, delivered.number) || self.may_be_skipped(position) {
                continue;
            }
            // A seek begins the order anew. A replay cannot, because later messages are done already.
            let seek = self.revival_by_seek(position).filter(|seek| seek.is_confirmed_before(taken.sent_at));
            if !self.messages[&number].may_have_ended(seek.and_then(Revival::counts_from)) {
                overtaken.push(position);
            }
        }
        overtaken
    }

    /// Checks that no later message of its key was delivered before this take began.
    pub(in crate::cluster) fn check_not_overtaken(&self, delivered: DeliveredMessage, taken: Exchange) -> Verdict {
        let DeliveredMessage { position, number, .. } = delivered;
        if self.revival_count(number) > 0 {
            return Ok(());
        }
        let next = Position { offset: position.offset.next(), ..position };
        let end = Position { offset: Offset::MAX, ..position };
        for (later, &other) in self.log.range(next..end) {
            let came_first = self.messages[&other].tries.iter().any(|own| own.taken.answered_at < taken.sent_at);
            if came_first && self.are_ordered(number, other) {
                return Err(format!("{position} is delivered after {later}, which has the same key"));
            }
        }
        Ok(())
    }
}
