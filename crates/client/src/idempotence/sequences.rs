//! The sequences of one producer in one partition: which number a message gets, which message it has to follow, and
//! what the leader's objections mean. It has no clock and sends nothing.

use std::collections::VecDeque;

use liftbridge_types::{ProducerEpoch, ProducerId, Sequence, Stamp};

/// How many runs of acknowledged messages are remembered. A loss that reaches further back is counted too low.
const RUNS_MAX: usize = 256;

/// The state of one producer in one partition.
///
/// Invariants:
/// * A message keeps its sequence in all its tries, so the partition stores it at most once.
/// * A try follows the last earlier message that has no outcome yet. So no message is stored before an earlier one
///   that may still be sent again.
///
/// Example: 4 is stored, and 5, 6 and 7 are under way. The leader refuses 5 as too large, and then 6 and 7 because
/// they do not follow 4. The client sends 6 after 4, and 7 after 6.
#[derive(Debug)]
pub(super) struct Sequences {
    producer: (ProducerId, ProducerEpoch),
    /// Whether the sequences go on from those of an older epoch.
    is_continued: bool,
    /// The highest sequence that a message has got.
    numbered: Option<Sequence>,
    /// The producer's last message in the partition, as far as the client knows.
    stored: Option<Sequence>,
    /// The message that a new one follows, while there are messages without an outcome.
    newest: Option<Sequence>,
    unsettled_count: u64,
    /// The messages that were acknowledged as stored, oldest first.
    acked: VecDeque<Run>,
}

/// Sequences without a gap.
#[derive(Clone, Copy, Debug)]
struct Run {
    last: Sequence,
    count: u64,
}

impl Sequences {
    pub(super) fn new(producer: (ProducerId, ProducerEpoch)) -> Self {
        let acked = VecDeque::new();
        Self { producer, is_continued: false, numbered: None, stored: None, newest: None, unsettled_count: 0, acked }
    }

    /// Continues after the last message of a former process. Has no effect after the first message of this one.
    pub(super) fn continue_after(&mut self, last: Sequence) {
        if self.numbered.is_none() {
            (self.is_continued, self.numbered, self.stored) = (true, Some(last), Some(last));
        }
    }

    /// The stamp of the first of `count` messages that are sent now. Without a `sequence` they get the next numbers.
    pub(super) fn stamp(&mut self, sequence: Option<Sequence>, count: u32) -> Stamp {
        let sequence = sequence.unwrap_or_else(|| self.numbered.map_or(Sequence::ZERO, |last| last.plus(1)));
        let stamp = self.stamp_behind(self.newest, sequence);
        let last = Some(sequence.plus(count - 1));
        (self.numbered, self.newest) = (later(self.numbered, last), later(self.newest, last));
        self.unsettled_count += u64::from(count);
        stamp
    }

    /// The stamp for another try of a message. `previous` is the last earlier message that has no outcome.
    pub(super) fn stamp_behind(&self, previous: Option<Sequence>, sequence: Sequence) -> Stamp {
        // The repetition of a message that is not the last one must not claim to follow a later one.
        let before = |last: Sequence| if sequence.is_after(last) { last } else { sequence.previous() };
        let (producer, epoch) = self.producer;
        Stamp { producer, epoch, sequence, after: later(previous, self.stored).map(before) }
    }

    /// No message is under way any more. The caller stamps those without an outcome again, with their sequences.
    pub(super) fn rewind(&mut self) {
        (self.newest, self.unsettled_count) = (None, 0);
    }

    /// Notes that `count` messages have an outcome that does not say that their sequences are stored.
    pub(super) fn on_settled(&mut self, count: u32) {
        self.unsettled_count = self.unsettled_count.saturating_sub(count.into());
        if self.unsettled_count == 0 {
            self.newest = None;
        }
    }

    /// Notes that `count` messages from `first` on are acknowledged as stored with their sequences.
    pub(super) fn on_stored(&mut self, first: Sequence, count: u32) {
        self.on_settled(count);
        let run = Run { last: first.plus(count - 1), count: count.into() };
        self.stored = later(self.stored, Some(run.last));
        match self.acked.back_mut() {
            Some(newest) if first == newest.last.plus(1) => *newest = Run { count: newest.count + run.count, ..run },
            Some(newest) if !first.is_after(newest.last) => {}
            _ => self.acked.push_back(run),
        }
        if self.acked.len() > RUNS_MAX {
            self.acked.pop_front();
        }
    }

    /// Whether an objection to this try is news. It is not if the try followed a message that is not known as stored.
    /// The leader may then even name the last sequence of an older epoch.
    pub(super) fn expected_success(&self, tried: Stamp) -> bool {
        tried == self.stamp_behind(None, tried.sequence)
    }

    /// Whether the leader's last sequence is of an older epoch whose numbers this one does not continue.
    pub(super) fn is_foreign(&self, last: Sequence) -> bool {
        !self.is_continued && self.numbered.is_some_and(|numbered| last.is_after(numbered))
    }

    /// Takes the leader's word for the last stored message. `None` = the partition has none of this producer. Returns
    /// how many acknowledged messages are later than that.
    pub(super) fn on_last_stored(&mut self, last: Option<Sequence>) -> u64 {
        (self.stored, self.numbered) = (last, later(self.numbered, last));
        let Some(last) = last else { return self.acked.drain(..).map(|run| run.count).sum() };
        let mut missing_count = 0;
        while let Some(run) = self.acked.pop_back_if(|run| run.last.is_after(last)) {
            let count = run.count.min(run.last.since(last).into());
            missing_count += count;
            if count < run.count {
                self.acked.push_back(Run { last, count: run.count - count });
            }
        }
        missing_count
    }
}

fn later(one: Option<Sequence>, other: Option<Sequence>) -> Option<Sequence> {
    match (one, other) {
        (Some(one), Some(other)) => Some(if one.is_after(other) { one } else { other }),
        _ => one.or(other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(number: u32) -> Sequence {
        Sequence::new(number).unwrap()
    }

    fn numbers(stamp: Stamp) -> (u32, Option<u32>) {
        (stamp.sequence.get(), stamp.after.map(Sequence::get))
    }

    /// A producer whose first `count` messages are acknowledged.
    fn with_stored(count: u32) -> Sequences {
        let mut sequences = Sequences::new(Default::default());
        assert_eq!(numbers(sequences.stamp(None, count)), (0, None));
        sequences.on_stored(at(0), count);
        sequences
    }

    #[test]
    fn a_message_follows_the_last_one_that_is_under_way_or_stored() {
        let mut sequences = with_stored(5);
        assert_eq!(numbers(sequences.stamp(None, 2)), (5, Some(4)));
        assert_eq!(numbers(sequences.stamp(None, 1)), (7, Some(6)));
        sequences.on_settled(3);
        assert_eq!(numbers(sequences.stamp(None, 1)), (8, Some(4)), "5 to 7 have failed");
    }

    #[test]
    fn a_repetition_keeps_its_sequence_and_leaves_failed_messages_out() {
        let mut sequences = with_stored(5);
        sequences.stamp(None, 4);
        assert_eq!(numbers(sequences.stamp_behind(Some(at(6)), at(8))), (8, Some(6)));
        assert_eq!(numbers(sequences.stamp_behind(None, at(2))), (2, Some(1)));
        sequences.rewind();
        assert_eq!(numbers(sequences.stamp(Some(at(6)), 1)), (6, Some(4)));
        assert_eq!(numbers(sequences.stamp(None, 1)), (9, Some(6)));
    }

    #[test]
    fn only_an_objection_to_the_successor_of_the_last_stored_message_is_news() {
        let mut sequences = with_stored(5);
        let tries = [sequences.stamp(None, 1), sequences.stamp(None, 1)];
        assert_eq!(tries.map(|tried| sequences.expected_success(tried)), [true, false]);
    }

    #[test]
    fn a_loss_counts_only_acknowledged_messages() {
        let mut sequences = with_stored(5);
        sequences.on_stored(at(10), 3);
        assert_eq!(sequences.on_last_stored(Some(at(13))), 0, "13 was given up and stored late");
        assert_eq!(sequences.on_last_stored(Some(at(2))), 5, "3, 4, 10, 11 and 12");
        assert_eq!(sequences.on_last_stored(Some(at(2))), 0);
        assert_eq!(sequences.on_last_stored(None), 3);
        assert_eq!(numbers(sequences.stamp(None, 1)), (14, None));
    }

    #[test]
    fn a_new_process_continues_after_the_former_one_also_at_the_end_of_the_numbers() {
        let (mut sequences, last) = (Sequences::new(Default::default()), Sequence::ZERO.previous());
        sequences.continue_after(last);
        assert_eq!(numbers(sequences.stamp(None, 1)), (0, Some(last.get())));
        sequences.continue_after(at(70));
        assert_eq!(numbers(sequences.stamp(Some(at(9)), 1)), (9, Some(0)));
    }

    #[test]
    fn a_sequence_that_this_process_never_gave_is_foreign_unless_it_continues_the_former_one() {
        assert_eq!([4, 5].map(|last| with_stored(5).is_foreign(at(last))), [false, true]);
        let mut sequences = Sequences::new(Default::default());
        sequences.continue_after(at(4));
        assert!(!sequences.is_foreign(at(6)));
        sequences.on_last_stored(Some(at(6)));
        assert_eq!(numbers(sequences.stamp(None, 1)), (7, Some(6)));
    }

    #[test]
    fn gaps_take_bounded_memory() {
        let mut sequences = with_stored(1);
        (1..1000).for_each(|number| sequences.on_stored(at(2 * number), 1));
        assert_eq!(sequences.acked.len(), RUNS_MAX);
    }
}
