//! Rule: offsets have no gaps, each belongs to one message, and a message that expects an offset gets that one or
//! is refused.

use liftbridge_replication::Refusal;
use liftbridge_types::Offset;

use super::Verdict;
use crate::partition::Publish;

/// Checks the offsets that messages get. It keeps no state, because each rule is about a single answer.
#[derive(Debug, Default)]
pub(crate) struct Offsets;

impl Offsets {
    /// Checks a batch of `count` messages that was written.
    pub(crate) fn on_append(&self, expected: Offset, given: &std::ops::Range<Offset>, count: usize) -> Verdict {
        let count = u64::try_from(count).expect("batches are small");
        if *given == (expected..expected.plus(count)) {
            return Ok(());
        }
        Err(format!("{count} messages at {expected} got the offsets {}..{}", given.start, given.end))
    }

    /// Checks the offset that a publisher got.
    pub(crate) fn on_ack(&self, publish: &Publish, offset: Offset) -> Verdict {
        match publish.expected_offset {
            Some(expected) if expected != offset => Err(format!("a message that expected {expected} got {offset}")),
            _ => Ok(()),
        }
    }

    /// Checks a refusal of a publisher.
    pub(crate) fn on_refusal(&self, publish: &Publish, refusal: Refusal) -> Verdict {
        match (refusal, publish.expected_offset) {
            (Refusal::IncorrectOffset { next }, Some(expected)) if next == expected => {
                Err(format!("a message that expected {expected} was refused, though that is next"))
            }
            (Refusal::IncorrectOffset { .. }, None) => {
                Err("a message without expectation was refused for one".to_owned())
            }
            _ => Ok(()),
        }
    }
}
