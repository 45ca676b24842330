//! The producers of one partition: which sequences each has stored, and which producer is forgotten first.

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_types::{Offset, ProducerEpoch, ProducerId, Sequence, Stamp, Timestamp};

use crate::producers::doubts::{Doubt, Doubts, Lack, is_idle};
use crate::producers::runs::{Origin, Run, Runs};
use crate::producers::{Claim, StoredBatch, Verdict};

/// The memory of a producer without its runs: its entries in two trees whose nodes are half full, and an allocation.
const PRODUCER_BYTES: usize = 176;
/// How many committed runs a producer keeps when memory is short.
const RUNS_KEPT_WHEN_SHORT: usize = 8;
/// Each producer counts with at least this many runs. So producers that were let in never need the room of others.
const RUNS_RESERVED: usize = 2 * RUNS_KEPT_WHEN_SHORT;
/// For how many producers a leader remembers a sequence that it has passed over.
const PASSED_OVER_MAX: usize = 1024;

/// The producers of one partition.
#[derive(Debug, Default)]
pub struct ProducerTable {
    producers: BTreeMap<ProducerId, Producer>,
    /// The producers by the offset after their last message.
    by_last_use: BTreeMap<Offset, ProducerId>,
    /// For how many runs all producers together have memory.
    run_capacity: usize,
    /// The highest high watermark in a batch.
    committed: Offset,
    /// The last message of a producer, if it was not stored because of its id. The next message may follow it. Only a
    /// leader has these. Without one, the producer sends its next message again.
    passed_over: BTreeMap<ProducerId, (ProducerEpoch, Sequence)>,
    pub(super) doubts: Doubts,
}

#[derive(Debug)]
struct Producer {
    /// Never empty.
    runs: Runs,
    last_time: Timestamp,
}

/// One producer of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerSummary {
    /// Its id.
    pub id: ProducerId,
    /// When its last batch was stored. After a cut, this can be the time of a batch that was cut off.
    pub last_time: Timestamp,
    /// Its newest messages, by ascending offset. Never empty.
    pub runs: Vec<Run>,
}

impl ProducerTable {
    /// The least memory that one producer counts with.
    pub const PRODUCER_BYTES_MIN: usize = PRODUCER_BYTES + RUNS_RESERVED * size_of::<Run>();

    /// The number of producers.
    pub fn len(&self) -> usize {
        self.producers.len()
    }

    /// Whether there are no producers.
    pub fn is_empty(&self) -> bool {
        self.producers.is_empty()
    }

    /// The memory that the table takes, with room for each producer to go on publishing.
    pub fn bytes(&self) -> usize {
        let count = self.producers.len();
        count * PRODUCER_BYTES + self.run_capacity.max(count * RUNS_RESERVED) * size_of::<Run>()
    }

    /// Whether the table has a message of this producer.
    pub fn knows(&self, id: ProducerId) -> bool {
        self.producers.contains_key(&id)
    }

    /// The epoch and the sequences of the producer's newest messages.
    pub fn newest_of(&self, id: ProducerId) -> Option<Run> {
        self.producers.get(&id)?.runs.newest().copied()
    }

    /// The producer with this id.
    pub fn summary_of(&self, id: ProducerId) -> Option<ProducerSummary> {
        let Producer { runs, last_time } = self.producers.get(&id)?;
        Some(ProducerSummary { id, last_time: *last_time, runs: runs.iter().copied().collect() })
    }

    /// All producers. Merges come first, so that no limit drops them. Then comes the one that has published last.
    pub fn summaries(&self) -> impl Iterator<Item = ProducerSummary> {
        let of_kind = |is_merge| self.by_last_use.values().rev().filter(move |id| id.is_merge() == is_merge);
        of_kind(true).chain(of_kind(false)).filter_map(|id| self.summary_of(*id))
    }

    /// Forgets producers until the table takes at most `bytes`, if that is possible without a producer that may still
    /// repeat a message. Those lose their older runs.
    pub fn shrink_to(&mut self, bytes: usize, now: Timestamp) {
        self.shrink_sparing(bytes, now, |_| false);
    }

    /// Like [`Self::shrink_to`], but the producers that `is_spared` accepts are not forgotten.
    pub fn shrink_sparing(&mut self, bytes: usize, now: Timestamp, is_spared: impl Fn(ProducerId) -> bool) {
        let mut start = Offset::ZERO;
        while self.bytes() > bytes
            && let Some((&end, &id)) = self.by_last_use.range(start..).next()
            && self.producers.get(&id).is_none_or(|producer| is_idle(producer.last_time, now))
        {
            if is_spared(id) || id.is_merge() {
                start = end.next();
            } else {
                self.by_last_use.remove(&end);
                self.run_capacity -= self.producers.remove(&id).map_or(0, |producer| producer.runs.capacity());
            }
        }
        // With fewer runs, the walk through all producers would free little.
        if self.bytes() > bytes && self.run_capacity > RUNS_RESERVED * self.producers.len() {
            let committed = self.committed;
            self.producers.values_mut().for_each(|producer| producer.runs.thin(committed, RUNS_KEPT_WHEN_SHORT));
            self.run_capacity = self.producers.values().map(|producer| producer.runs.capacity()).sum();
        }
    }

    /// Forgets the producers that have been silent longest, until the table takes at most `bytes`.
    pub fn force_to(&mut self, bytes: usize) {
        while self.bytes() > bytes
            && let Some(Producer { runs, last_time: time }) = self.forget_oldest_if(|_| true)
        {
            runs.iter().next().inspect(|run| self.doubts.add(Lack::Forgotten, Doubt { offset: run.offset, time }));
        }
    }

    pub(super) fn apply(&mut self, batch: &StoredBatch<'_>) {
        self.committed = self.committed.max(batch.committed);
        let Some((id, epoch, mut first)) = batch.stamp else { return };
        self.passed_over.remove(&id);
        let mut offset = batch.offsets.start;
        let origin = if batch.is_kafka { Origin::KafkaBatch } else { Origin::Batch };
        while let Some(run) = (Run { offset, first, count: u16::MAX, epoch }).before(batch.offsets.end) {
            self.add(id, run, batch.time, origin);
            (offset, first) = (run.end(), run.last().plus(1));
        }
    }

    /// Adds a run. Its offsets lie behind all others of its producer, and belong to no other producer.
    pub(super) fn add(&mut self, id: ProducerId, run: Run, time: Timestamp, origin: Origin) {
        let producer = self.producers.entry(id).or_insert_with(|| Producer { runs: Runs::new(), last_time: time });
        if let Some(newest) = producer.runs.newest() {
            self.by_last_use.remove(&newest.end());
            self.run_capacity -= producer.runs.capacity();
        }
        producer.runs.push(run, origin);
        producer.runs.prune(self.committed, origin);
        producer.last_time = time;
        self.run_capacity += producer.runs.capacity();
        self.by_last_use.insert(run.end(), id);
    }

    pub(super) fn expire(&mut self, newest: Timestamp, lifetime: Duration) {
        while self.forget_oldest_if(|time| newest.since(time) >= lifetime).is_some() {}
    }

    /// Forgets the producer that has been silent longest, if the time of its last batch is due. A merge is never
    /// forgotten: after a long cut it would copy everything again.
    fn forget_oldest_if(&mut self, is_due: impl Fn(Timestamp) -> bool) -> Option<Producer> {
        let (&end, &id) = self.by_last_use.iter().find(|(_, id)| !id.is_merge())?;
        if self.producers.get(&id).is_some_and(|producer| !is_due(producer.last_time)) {
            return None;
        }
        self.by_last_use.remove(&end);
        self.producers.remove(&id).inspect(|producer| self.run_capacity -= producer.runs.capacity())
    }

    pub(super) fn truncate(&mut self, end: Offset) {
        self.passed_over.clear();
        self.doubts.truncate(end);
        self.committed = self.committed.min(end);
        for id in self.by_last_use.split_off(&end.next()).into_values() {
            let Some(producer) = self.producers.get_mut(&id) else { continue };
            producer.runs.truncate(end);
            if let Some(newest) = producer.runs.newest() {
                self.by_last_use.insert(newest.end(), id);
            } else {
                self.run_capacity -= producer.runs.capacity();
                self.producers.remove(&id);
            }
        }
    }

    /// Notes that the message with this stamp was in sequence, and was not stored because of its id.
    pub(super) fn pass_over(&mut self, stamp: Stamp) {
        if self.passed_over.len() >= PASSED_OVER_MAX {
            self.passed_over.clear();
        }
        self.passed_over.insert(stamp.producer, (stamp.epoch, stamp.sequence));
    }

    /// Decides about the messages by their stamps alone.
    pub(super) fn judge(&self, stamp: Stamp, claim: &Claim<'_>, now: Timestamp) -> Verdict {
        if Lack::of_stand_in(stamp.producer).is_some() {
            return Verdict::Fenced;
        }
        let verdict = self.judge_by_runs(stamp, claim);
        if self.doubts.is_empty() || matches!(verdict, Verdict::RepeatsStamp(_) | Verdict::Fenced) {
            return verdict;
        }
        let newest = self.producers.get(&stamp.producer).and_then(|producer| producer.runs.newest());
        let is_new = newest.is_none() && verdict == Verdict::Store;
        if is_new && self.doubts.present(Lack::Forgotten, now).is_some() {
            return Verdict::InDoubt(Lack::Forgotten);
        }
        let Some(unread) = self.doubts.present(Lack::Unread, now) else { return verdict };
        match newest.filter(|newest| newest.end() > unread.offset.next()) {
            None => Verdict::InDoubt(Lack::Unread),
            // The producer has published since, so only a gap in its sequences may be among the unread messages.
            Some(newest) if stamp.epoch == newest.epoch && !stamp.sequence.is_after(newest.last()) => {
                Verdict::Forgotten { last: newest.last() }
            }
            Some(_) => verdict,
        }
    }

    fn judge_by_runs(&self, stamp: Stamp, &Claim { count, is_kafka, .. }: &Claim<'_>) -> Verdict {
        let passed_over = self.passed_over.get(&stamp.producer).filter(|(epoch, _)| *epoch == stamp.epoch);
        let follows_passed_over = passed_over.is_some_and(|(_, passed)| stamp.after == Some(*passed));
        let known = self.producers.get(&stamp.producer).and_then(|it| Some((&it.runs, it.runs.newest()?)));
        let Some((runs, newest)) = known else {
            return if stamp.after.is_none() || follows_passed_over {
                Verdict::Store
            } else {
                Verdict::UnknownProducer
            };
        };
        let last = newest.last();
        if stamp.epoch < newest.epoch {
            return Verdict::Fenced;
        }
        if stamp.epoch == newest.epoch && !stamp.sequence.is_after(last) {
            return match runs.judge_repeated(newest, stamp.sequence, count) {
                Verdict::RepeatsStamp(offset) if is_kafka && !runs.has_batch(offset..offset.plus(count.into())) => {
                    Verdict::OutOfSequence { last }
                }
                verdict => verdict,
            };
        }
        let follows = match stamp.after {
            Some(after) => follows_passed_over || (after == last && stamp.sequence.is_after(last)),
            // Kafka's listener does not say which message a batch follows. A new epoch begins with sequence 0.
            None if is_kafka && stamp.epoch > newest.epoch => stamp.sequence == Sequence::ZERO,
            // A request names no message before sequence 0, also when the sequences begin again.
            None => stamp.epoch > newest.epoch || stamp.sequence == last.plus(1),
        };
        if follows { Verdict::Store } else { Verdict::OutOfSequence { last } }
    }
}
