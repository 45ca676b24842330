//! The rules for idempotent producers and for publishers with message ids. They hold for all their messages,
//! acknowledged or not. That each is stored at most once, and at the offset of its ack, is checked for all publishers.

use std::collections::HashMap;

use super::{Copy, Judgement};
use crate::cluster_test::ledger::Told;
use crate::cluster_test::message_id::MessageId;
use crate::cluster_test::read_back::Record;
use crate::cluster_test::workload::{ATOMIC_MESSAGES, Once};

impl Judgement {
    /// Checks the longest copy of a partition. The others have to be the same.
    pub(in crate::cluster_test) fn weigh_once(&mut self, partition: usize, told: &Told, copies: &[Copy]) {
        let Some(Copy { records, .. }) = copies.iter().max_by_key(|copy| copy.records.len()) else { return };
        let mut newest: HashMap<u16, (MessageId, u64)> = HashMap::new();
        for (place, &Record { offset, id, .. }) in records.iter().enumerate() {
            let Some((id, once)) = id.and_then(|id| Some((id, Once::of(id.publisher)?))) else { continue };
            let before = newest.insert(id.publisher, (id, offset));
            if let Some((before, at)) = before.filter(|(before, _)| before.sequence > id.sequence) {
                self.reordered.add(|| format!("{before} at {at}, then {id} at {offset} of partition {partition}"));
            }
            if told.once.get(&once).is_some_and(|outcomes| outcomes.refused.contains(&id.sequence)) {
                self.denied.add(|| format!("{id} was refused, and is at {offset} of partition {partition}"));
            }
            if once == Once::Atomic && !is_in_whole_batch(records, place, id) {
                self.torn.add(|| format!("{id} is at {offset} of partition {partition} without all of its batch"));
            }
        }
    }

    /// Counts the losses that the clients have found themselves.
    pub(in crate::cluster_test) fn weigh_losses(&mut self, told: &Told) {
        for (once, outcomes) in &told.once {
            for lost in &outcomes.losses {
                self.lost.add(|| format!("the client of `{}` says: {lost}", once.name()));
            }
        }
    }
}

/// Whether the message `id` at `place` lies among all messages of its atomic batch, in a row.
fn is_in_whole_batch(records: &[Record], place: usize, id: MessageId) -> bool {
    let position = id.sequence % ATOMIC_MESSAGES;
    let Some(start) = place.checked_sub(position as usize) else { return false };
    let expected = (0..ATOMIC_MESSAGES).map(|index| Some(MessageId { sequence: id.sequence - position + index, ..id }));
    records[start..].iter().take(ATOMIC_MESSAGES as usize).map(|record| record.id).eq(expected)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use liftbridge_client::{Lost, PartitionId, PublishError};

    use super::super::Evidence;
    use super::super::tests::{broken, log};
    use super::*;
    use crate::cluster_test::ledger::{AckedOffset, Ledger};

    type Answer = Result<AckedOffset, PublishError>;

    const REFUSED: Answer = Err(PublishError::Closed);
    const UNKNOWN: Answer = Err(PublishError::AckTimeout { after: Duration::ZERO });

    fn duplicate(offset: u64) -> Answer {
        Ok(AckedOffset { offset, is_duplicate: true })
    }

    /// Checks which rules are broken by a log with these sequences of one publisher, and by the answers to them.
    #[track_caller]
    fn check(once: Once, stored: &[u32], answers: &[(u32, Answer)], expected: &[(&str, u64)]) {
        let id = |sequence| MessageId { publisher: once.number(), sequence, attempt: 0 };
        let ledger = Ledger::new(1);
        for (sequence, answer) in answers {
            ledger.answered(0, id(*sequence), Duration::ZERO, answer.clone());
        }
        let ids: Vec<MessageId> = stored.iter().copied().map(id).collect();
        let (told, copies) = (ledger.told(), [Copy { node: "node-0".to_owned(), records: log(&ids) }]);
        let mut judgement = Judgement::default();
        judgement.weigh(&Evidence { partition: 0, acked: &told.acked[0], copies: &copies, seen: &[] });
        judgement.weigh_once(0, &told, &copies);
        assert_eq!(broken(&judgement), expected);
    }

    #[test]
    fn a_message_with_an_unknown_outcome_may_be_stored_or_missing() {
        check(Once::Hasty, &[0, 3], &[(0, UNKNOWN), (1, UNKNOWN), (2, REFUSED), (3, duplicate(1))], &[]);
    }

    #[test]
    fn a_message_is_never_stored_twice_whether_it_was_acknowledged_or_not() {
        check(Once::Pipelined, &[0, 0], &[(0, duplicate(0))], &[("duplicated", 1)]);
        check(Once::InBatches, &[0, 0], &[(0, UNKNOWN)], &[("duplicated", 1)]);
        check(Once::ById, &[0, 0], &[], &[("duplicated", 1)]);
    }

    #[test]
    fn the_answer_to_a_duplicate_has_the_offset_of_the_stored_message() {
        check(Once::Single, &[0, 1], &[(0, duplicate(1))], &[("changed", 1)]);
        check(Once::Single, &[0], &[(1, duplicate(0))], &[("lost", 1)]);
    }

    #[test]
    fn messages_without_an_ack_keep_their_order_too() {
        check(Once::Hasty, &[1, 0], &[(0, UNKNOWN), (1, duplicate(0))], &[("reordered", 1)]);
    }

    #[test]
    fn a_refused_message_that_is_stored_is_counted() {
        check(Once::Unbatched, &[0, 1], &[(1, REFUSED)], &[("denied", 1)]);
    }

    #[test]
    fn an_atomic_batch_is_stored_whole_or_not_at_all() {
        check(Once::Atomic, &[0, 1, 2, 6, 7, 8], &[], &[]);
        check(Once::Atomic, &[0, 1, 2, 3, 4], &[], &[("torn", 2)]);
        check(Once::Atomic, &[2, 3, 4, 5], &[], &[("torn", 1)]);
        check(Once::Atomic, &[0, 2, 3, 4, 5], &[], &[("torn", 2)]);
    }

    #[test]
    fn a_loss_that_a_client_reports_is_counted() {
        let ledger = Ledger::new(1);
        let lost = Lost { stream: "orders".to_owned(), partition: PartitionId::default(), count: 2 };
        ledger.lost(Once::Single.number(), vec![lost]);
        let mut judgement = Judgement::default();
        judgement.weigh_losses(&ledger.told());
        assert_eq!(broken(&judgement), [("lost", 1)]);
    }
}
