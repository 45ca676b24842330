//! Keeps a producer from taking a gap that this server has caused for a loss of its messages.
//!
//! A producer has several batches under way. If one is refused for a state that passes, the next may arrive when that
//! state is over, and its partition finds a gap. After `OUT_OF_ORDER_SEQUENCE_NUMBER`, librdkafka raises its epoch, and
//! sends all unacknowledged batches again with new sequences, also those that other partitions have stored. So such a
//! gap gets a code after which the producer only repeats its batches.
//!
//! Every refusal passes this file, wherever it comes from, because the responses of a connection are made in the order
//! of its requests. A real gap is hidden at most once: the repeated batch follows no refused one.

use std::collections::HashMap;
use std::hash::BuildHasher as _;

use liftbridge_kafka_codec::ErrorCode as Code;
use liftbridge_types::{Sequence, Stamp};

use super::sequences::TopicPartition;
use crate::failure::Failure;

/// The most refusals that a connection remembers. They can name any topic and any producer.
const REFUSALS_MAX: usize = 4096;

/// The codes of `Produce` after which a producer sends the same batch again.
const RETRIABLE: [Code; 14] = [
    Code::CORRUPT_MESSAGE,
    Code::UNKNOWN_TOPIC_OR_PARTITION,
    Code::LEADER_NOT_AVAILABLE,
    Code::NOT_LEADER_OR_FOLLOWER,
    Code::REQUEST_TIMED_OUT,
    Code::COORDINATOR_LOAD_IN_PROGRESS,
    Code::COORDINATOR_NOT_AVAILABLE,
    Code::NOT_COORDINATOR,
    Code::NOT_ENOUGH_REPLICAS,
    Code::NOT_ENOUGH_REPLICAS_AFTER_APPEND,
    Code::CONCURRENT_TRANSACTIONS,
    Code::KAFKA_STORAGE_ERROR,
    Code::THROTTLING_QUOTA_EXCEEDED,
    Code::UNKNOWN_TOPIC_ID,
];

/// Who has sent a batch.
#[derive(Clone, Copy, Debug)]
pub(super) enum Sender {
    /// A producer without sequences.
    Plain,
    /// An idempotent producer, with the stamp of the batch's first record.
    Idempotent(Stamp),
    /// The batch is too damaged to tell.
    Unknown,
}

/// The batches of one connection that their producers have to send again.
#[derive(Debug, Default)]
pub(crate) struct Refusals {
    /// By the hash of partition, producer and epoch: where the batch begins that was refused last.
    latest: HashMap<u64, Sequence>,
    /// Whether `latest` lacks a refusal. Then any gap may follow from that one.
    is_incomplete: bool,
}

impl Refusals {
    /// Notes the outcome of a batch, and returns the outcome that its producer is told.
    pub(super) fn answer<T>(
        &mut self,
        topic_partition: TopicPartition<'_>,
        sender: Sender,
        outcome: Result<T, Failure>,
    ) -> Result<T, Failure> {
        let code = outcome.as_ref().map_or_else(|failure| failure.code, |_| Code::NONE);
        if code == Code::NONE && self.latest.is_empty() {
            return outcome;
        }
        let Stamp { producer, epoch, sequence, .. } = match sender {
            Sender::Idempotent(stamp) => stamp,
            Sender::Plain => return outcome,
            Sender::Unknown => {
                self.is_incomplete |= RETRIABLE.contains(&code);
                return outcome;
            }
        };
        let key = self.latest.hasher().hash_one((topic_partition, producer.get(), epoch.get()));
        let refused = self.latest.get(&key).copied();
        let follows_refusal = refused.map_or(self.is_incomplete, |refused| sequence.is_after(refused));
        if code == Code::OUT_OF_ORDER_SEQUENCE_NUMBER && follows_refusal {
            self.note(key, sequence);
            let text = "an earlier batch of the producer was refused: send both again";
            return Err(Failure::new(Code::NOT_ENOUGH_REPLICAS, text));
        }

        if RETRIABLE.contains(&code) {
            self.note(key, sequence);
        } else if code == Code::NONE {
            // The producer repeats its batches in order, so a later one is still to come.
            if refused.is_some_and(|refused| !refused.is_after(sequence)) {
                self.latest.remove(&key);
            }
        } else if !follows_refusal {
            // The producer gives up on this batch, so the gap behind it is real.
            self.latest.remove(&key);
        }
        outcome
    }

    fn note(&mut self, key: u64, sequence: Sequence) {
        if self.latest.len() >= REFUSALS_MAX && !self.latest.contains_key(&key) {
            self.latest.clear();
            self.is_incomplete = true;
        }
        self.latest.insert(key, sequence);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GAP: Code = Code::OUT_OF_ORDER_SEQUENCE_NUMBER;
    const AGAIN: Code = Code::NOT_ENOUGH_REPLICAS;

    impl Refusals {
        /// The code that the producer gets for a batch whose own outcome is `code`.
        fn told(&mut self, partition: i32, sequence: u32, code: Code) -> Code {
            let stamp = Stamp::from_wire((7, 0, sequence), None, false).unwrap();
            let topic_partition = TopicPartition { partition, ..TopicPartition::default() };
            let answer = self.answer(topic_partition, Sender::Idempotent(stamp), code.check().map_err(Failure::from));
            Failure::fields(&answer).0
        }
    }

    #[test]
    fn the_gap_behind_each_retriable_refusal_is_retriable() {
        for code in RETRIABLE {
            let mut refusals = Refusals::default();
            for _attempt in 0..3 {
                assert_eq!(refusals.told(0, 10, code), code);
                assert_eq!([20, 30].map(|sequence| refusals.told(0, sequence, GAP)), [AGAIN; 2]);
            }
            assert_eq!(refusals.told(1, 20, GAP), GAP, "another partition");
            assert_eq!(refusals.told(0, 10, Code::NONE), Code::NONE);
            assert_eq!(refusals.told(0, 40, GAP), AGAIN, "two batches are still to come");
            assert_eq!([20, 30, 40].map(|sequence| refusals.told(0, sequence, Code::NONE)), [Code::NONE; 3]);
            assert!(refusals.latest.is_empty());
        }
    }

    #[test]
    fn a_real_gap_is_hidden_at_most_once() {
        let mut refusals = Refusals::default();
        refusals.told(0, 10, Code::MESSAGE_TOO_LARGE);
        assert_eq!(refusals.told(0, 20, GAP), GAP, "the producer does not repeat the first batch");
        refusals.told(0, 10, Code::NOT_LEADER_OR_FOLLOWER);
        assert_eq!([50, 60, 50, 60].map(|sequence| refusals.told(0, sequence, GAP)), [AGAIN, AGAIN, GAP, GAP]);
    }

    #[test]
    fn a_forgotten_refusal_still_excuses_its_gap() {
        let mut refusals = Refusals::default();
        for partition in 0..20_000 {
            refusals.told(partition, 10, Code::UNKNOWN_TOPIC_OR_PARTITION);
            assert!(refusals.latest.len() <= REFUSALS_MAX);
        }
        assert_eq!([20, 20].map(|sequence| refusals.told(0, sequence, GAP)), [AGAIN, GAP]);
    }

    #[test]
    fn a_batch_that_was_damaged_on_its_way_excuses_a_gap() {
        let mut refusals = Refusals::default();
        let damaged = Err::<(), _>(Code::CORRUPT_MESSAGE.into());
        refusals.answer(TopicPartition::default(), Sender::Unknown, damaged).unwrap_err();
        assert_eq!([20, 20].map(|sequence| refusals.told(0, sequence, GAP)), [AGAIN, GAP]);
    }
}
