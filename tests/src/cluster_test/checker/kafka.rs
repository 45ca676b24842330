//! The rules for Kafka's consumers: they get the records that readers of the API get. The messages of Kafka's producers
//! are under the rules for all publishers.

use super::{Copy, Judgement};
use crate::cluster_test::kafka_readers::KafkaReading;
use crate::cluster_test::ledger::Told;
use crate::cluster_test::read_back::Record;

impl Judgement {
    /// Checks the readings of one partition: those during the run, and the last one, which must be complete.
    pub(in crate::cluster_test) fn weigh_kafka(
        &mut self,
        during: &[KafkaReading],
        last: &KafkaReading,
        copies: &[Copy],
    ) {
        let Some(longest) = copies.iter().max_by_key(|copy| copy.records.len()) else { return };
        let shown = |record: &Record| Record { digest: record.kafka_digest, ..*record };
        let stored = Copy { node: longest.node.clone(), records: longest.records.iter().map(shown).collect() };
        let partition = last.partition;
        for reading in during.iter().filter(|reading| reading.partition == partition).chain([last]) {
            self.weigh_seen(partition, &reading.records, &stored);
            self.seen_by_kafka += reading.records.len() as u64;
        }
        let (read, end) = (last.records.len(), stored.records.len());
        if read < end {
            self.lost.add(|| format!("partition {partition} ends at {read} for Kafka's clients, not at {end}"));
        }
    }

    /// Counts the answers that Kafka's clients have found wrong themselves.
    pub(in crate::cluster_test) fn weigh_misled(&mut self, told: &Told) {
        told.kafka_misled.iter().for_each(|example| self.misled.add(|| example.clone()));
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_kafka_codec::ErrorCode;

    use super::super::tests::{broken, log};
    use super::*;
    use crate::cluster_test::kafka::Setback;
    use crate::cluster_test::ledger::Ledger;
    use crate::cluster_test::message_id::MessageId;

    fn id(sequence: u32) -> MessageId {
        MessageId { publisher: 1, sequence, attempt: 0 }
    }

    /// The rules that two readings break, if the sequences 0, 1 and 2 are stored.
    fn broken_by(during: &[u32], last: &[u32]) -> Vec<(&'static str, u64)> {
        let records = |sequences: &[u32]| log(&sequences.iter().copied().map(id).collect::<Vec<_>>());
        let reading = |sequences| KafkaReading { partition: 0, records: records(sequences) };
        let copies = [Copy { node: "node-0".to_owned(), records: records(&[0, 1, 2]) }];
        let mut judgement = Judgement::default();
        judgement.weigh_kafka(&[reading(during)], &reading(last), &copies);
        broken(&judgement)
    }

    #[test]
    fn consumers_get_what_is_stored_and_the_last_one_all_of_it() {
        assert_eq!(broken_by(&[0, 1], &[0, 1, 2]), []);
        assert_eq!(broken_by(&[0, 7], &[0, 1, 2]), [("forgotten", 1)]);
        assert_eq!(broken_by(&[], &[0, 1, 2, 3]), [("forgotten", 1)]);
        assert_eq!(broken_by(&[], &[0, 1]), [("lost", 1)]);
    }

    #[test]
    fn out_of_range_and_a_repetition_at_another_offset_are_wrong_answers() {
        let misled = |ledger: &Ledger| {
            let mut judgement = Judgement::default();
            judgement.weigh_misled(&ledger.told());
            broken(&judgement)
        };
        let ledger = Ledger::new(1);
        ledger.kafka_failed("reader", &Setback::Refused(ErrorCode::NOT_LEADER_OR_FOLLOWER), String::new);
        ledger.kafka_repeated(0, &[id(0)], 5, 5);
        assert_eq!(misled(&ledger), []);
        ledger.kafka_failed("reader", &Setback::Refused(ErrorCode::OFFSET_OUT_OF_RANGE), String::new);
        ledger.kafka_repeated(0, &[id(0)], 5, 6);
        assert_eq!(misled(&ledger), [("misled", 2)]);
    }
}
