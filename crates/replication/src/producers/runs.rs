//! The newest messages of one producer in one partition, as runs of sequences with their offsets.
//!
//! The highest sequence alone would not do. A producer may leave a sequence out, and a late message with that sequence
//! must not pass for a duplicate.

use std::collections::VecDeque;
use std::ops::Range;

use liftbridge_types::{Offset, ProducerEpoch, Sequence};

use crate::producers::Verdict;

/// How many committed runs are kept at least. The Rust client has up to 64 batches without an answer.
const RUNS_KEPT: usize = 64;
/// The same for Kafka's producers, which have up to 5.
const KAFKA_RUNS_KEPT: usize = 8;
/// How many committed messages are kept at least. It is the default window of the Rust client.
const MESSAGES_KEPT: u64 = 4096;
/// Batches join a run only up to this length. Compaction keeps the headers of all batches in the runs.
const JOINED_MESSAGES_MAX: u16 = 1024;

/// Messages whose sequences and offsets both rise by one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Run {
    /// The offset of the first message.
    pub offset: Offset,
    /// The sequence of the first message.
    pub first: Sequence,
    /// The number of messages, at least one.
    pub count: u16,
    /// The producer's epoch.
    pub epoch: ProducerEpoch,
}

impl Run {
    /// The offset after the last message.
    pub fn end(&self) -> Offset {
        self.offset.plus(self.count.into())
    }

    /// The sequence of the last message.
    pub fn last(&self) -> Sequence {
        self.first.plus(self.count.into()).previous()
    }

    /// The part before `end`. `None` if there is none.
    pub(super) fn before(self, end: Offset) -> Option<Self> {
        let count = u16::try_from(end.since(self.offset)).map_or(self.count, |count| count.min(self.count));
        (count > 0).then_some(Self { count, ..self })
    }

    fn is_continued_by(&self, next: &Self) -> bool {
        (self.epoch, self.end(), self.last().plus(1)) == (next.epoch, next.offset, next.first)
    }
}

/// Where a new run comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// It may join the run before it.
    Batch,
    /// It stays a run of its own, so that the borders of the batch are known.
    KafkaBatch,
    /// It stays as it was when the state was encoded.
    EncodedState,
}

/// The runs of one producer, by ascending offset.
#[derive(Debug)]
pub(super) struct Runs {
    runs: VecDeque<Run>,
    message_count: u64,
}

impl Runs {
    /// No runs yet. Most producers never get a second one.
    pub(super) fn new() -> Self {
        Self { runs: VecDeque::with_capacity(1), message_count: 0 }
    }

    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &Run> {
        self.runs.iter()
    }

    pub(super) fn newest(&self) -> Option<&Run> {
        self.runs.back()
    }

    /// For how many runs there is memory.
    pub(super) fn capacity(&self) -> usize {
        self.runs.capacity()
    }

    /// Adds messages behind all others.
    pub(super) fn push(&mut self, run: Run, origin: Origin) {
        self.message_count += u64::from(run.count);
        match self.runs.back_mut().filter(|_| origin == Origin::Batch) {
            Some(last) if last.is_continued_by(&run) && last.count.saturating_add(run.count) <= JOINED_MESSAGES_MAX => {
                last.count += run.count;
            }
            _ => self.runs.push_back(run),
        }
    }

    /// Drops the runs that no client repeats any more.
    pub(super) fn prune(&mut self, committed: Offset, origin: Origin) {
        match origin {
            Origin::KafkaBatch => self.keep(committed, KAFKA_RUNS_KEPT, 0),
            Origin::Batch | Origin::EncodedState => self.keep(committed, RUNS_KEPT, MESSAGES_KEPT),
        }
    }

    /// Keeps only `count` committed runs, and frees the memory of the others.
    pub(super) fn thin(&mut self, committed: Offset, count: usize) {
        self.keep(committed, count, 0);
        self.runs.shrink_to_fit();
    }

    /// Runs that a cut may still remove do not count, so that enough are left after the cut.
    fn keep(&mut self, committed: Offset, runs_min: usize, messages_min: u64) {
        if self.runs.len() <= runs_min || self.message_count <= messages_min {
            return;
        }
        let uncommitted = self.runs.iter().rev().take_while(|run| run.end() > committed);
        let (runs_min, messages_min) = uncommitted
            .fold((runs_min, messages_min), |(runs, messages), run| (runs + 1, messages + u64::from(run.count)));
        while let Some(oldest) = self.runs.front().map(|run| u64::from(run.count))
            && self.runs.len() > runs_min
            && self.message_count - oldest >= messages_min
        {
            self.message_count -= oldest;
            self.runs.pop_front();
        }
    }

    /// Drops the messages at and after `end`.
    pub(super) fn truncate(&mut self, end: Offset) {
        while let Some(cut) = self.runs.pop_back_if(|run| run.end() > end) {
            self.message_count -= u64::from(cut.count);
            if let Some(rest) = cut.before(end) {
                self.message_count += u64::from(rest.count);
                self.runs.push_back(rest);
            }
        }
    }

    /// Decides about `count` messages from `first` on. `first` is not after the last sequence of the `newest` run, and
    /// has its epoch.
    pub(super) fn judge_repeated(&self, newest: &Run, first: Sequence, count: u32) -> Verdict {
        let last = newest.last();
        let (distance, mut later_count) = (last.since(first), 0);
        let of_epoch = self.runs.iter().enumerate().rev().take_while(|(_, run)| run.epoch == newest.epoch);
        for (index, run) in of_epoch {
            if last.since(run.last()) > distance {
                // No run has the sequence. Far back, the gap may also be one that compaction has left.
                let is_certain = later_count <= MESSAGES_KEPT;
                return match count {
                    1 if is_certain => Verdict::OutOfSequence { last },
                    1 => Verdict::Forgotten { last },
                    _ => Verdict::Mixed,
                };
            }
            if last.since(run.first) >= distance {
                let skipped = first.since(run.first);
                let is_whole = self.length_from(index) >= u64::from(skipped) + u64::from(count);
                return if is_whole { Verdict::RepeatsStamp(run.offset.plus(skipped.into())) } else { Verdict::Mixed };
            }
            later_count += u64::from(run.count);
        }
        Verdict::Forgotten { last }
    }

    /// Whether one batch of Kafka has exactly these offsets. A very large batch has several runs, and all but its last
    /// one are full.
    pub(super) fn has_batch(&self, offsets: Range<Offset>) -> bool {
        let mut runs = self.runs.iter().skip_while(|run| run.offset != offsets.start);
        runs.find(|run| run.count < u16::MAX || run.end() >= offsets.end).is_some_and(|run| run.end() == offsets.end)
    }

    /// The number of messages from the run at `index` up to the next gap in sequences or offsets.
    fn length_from(&self, index: usize) -> u64 {
        let pairs = self.runs.range(index..).zip(self.runs.range(index..).skip(1));
        let following = pairs.take_while(|(run, next)| run.is_continued_by(next)).map(|(_, next)| next);
        self.runs.get(index).into_iter().chain(following).map(|run| u64::from(run.count)).sum()
    }
}
