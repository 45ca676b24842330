//! The answers that a partition owes its publishers, by id.

use liftbridge_replication::ProposalId;

use crate::requests::Duplicate;
use crate::write::admission::AdmissionPermit;
use crate::write::publish_reply::PublishReply;

/// What is kept of a publish once its message is in a batch.
#[derive(Debug)]
pub(crate) struct PendingReply {
    /// The answer that is pending.
    pub(crate) reply: PublishReply,
    /// The offset that the publisher expected, for the text of a refusal.
    pub(crate) expected_offset: i64,
    /// Set if the message was stored before.
    pub(crate) duplicate: Option<Duplicate>,
    /// Its share of the limit on waiting bytes, given back with the answer.
    pub(crate) _permit: AdmissionPermit,
}

/// The answers that a partition owes, by the ids that its leader uses. The id of an answer that was taken is used
/// again.
#[derive(Debug, Default)]
pub(crate) struct PendingReplies {
    slots: Vec<Option<PendingReply>>,
    free: Vec<usize>,
}

impl PendingReplies {
    /// Stores an answer that is pending, and returns its id.
    pub(crate) fn insert(&mut self, pending: PendingReply) -> ProposalId {
        match self.free.pop() {
            Some(index) => {
                self.slots[index] = Some(pending);
                ProposalId::new(index)
            }
            None => {
                self.slots.push(Some(pending));
                ProposalId::new(self.slots.len() - 1)
            }
        }
    }

    /// Takes the answer out, so that the caller can give it.
    pub(crate) fn take(&mut self, id: ProposalId) -> Option<PendingReply> {
        let pending = self.slots.get_mut(id.get())?.take();
        if pending.is_some() {
            self.free.push(id.get());
        }
        pending
    }

    /// How many answers are pending.
    pub(crate) fn len(&self) -> usize {
        self.slots.len() - self.free.len()
    }

    /// Frees memory that a burst left behind. Does nothing while answers are pending.
    pub(crate) fn shrink(&mut self) {
        if self.free.len() == self.slots.len() {
            *self = Self::default();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pending(expected_offset: i64) -> PendingReply {
        PendingReply {
            reply: PublishReply::unheard(),
            expected_offset,
            duplicate: None,
            _permit: AdmissionPermit::none(),
        }
    }

    #[test]
    fn an_id_stands_for_one_answer_until_that_is_taken() {
        let mut answers = PendingReplies::default();
        let (first, second) = (answers.insert(pending(1)), answers.insert(pending(2)));
        assert_ne!(first, second);
        assert_eq!(answers.take(first).map(|pending| pending.expected_offset), Some(1));
        assert!(answers.take(first).is_none());
        assert_eq!(answers.insert(pending(3)), first, "ids are used again");
        assert_eq!(answers.take(second).map(|pending| pending.expected_offset), Some(2));
        answers.shrink();
        assert_eq!(
            answers.take(first).map(|pending| pending.expected_offset),
            Some(3),
            "what is pending survives shrinking"
        );
    }
}
