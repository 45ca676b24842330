//! What one partition knows of idempotent producers and message ids, and the rule that recognises a repeated message.
//!
//! The state follows from the batches of the log. Every replica applies each batch that it appends, so a new leader
//! knows the state at once. Only a leader judges. A message counts from the moment it is in the log, never earlier: an
//! append can fail, and the repetition of such a message is no duplicate.
//!
//! The state can be cut back to any offset that is not below the high watermark. So it follows a cut of the log without
//! reading the log, and the committed part of it can be stored or sent at any time.

mod codec;
mod doubts;
mod message_ids;
mod runs;
mod table;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use liftbridge_types::{Offset, ProducerEpoch, ProducerId, Sequence, Stamp, Timestamp};

use doubts::Doubt;
pub use doubts::Lack;
pub use message_ids::{IdHash, MessageIds};
pub use runs::Run;
pub use table::{ProducerSummary, ProducerTable};

/// The producers and the message ids of one partition.
#[derive(Debug)]
pub struct Producers {
    /// The stored sequences of each producer.
    pub table: ProducerTable,
    /// The ids of the newest messages.
    pub ids: MessageIds,
}

/// What a stored batch adds to the state.
#[derive(Clone, Debug)]
pub struct StoredBatch<'a> {
    /// Its offsets.
    pub offsets: Range<Offset>,
    /// The time of its first record. Record `n` is `n` nanoseconds later.
    pub time: Timestamp,
    /// The high watermark in its header. The log is never cut below it.
    pub committed: Offset,
    /// Its producer, and the sequence of its first record.
    pub stamp: Option<(ProducerId, ProducerEpoch, Sequence)>,
    /// Whether a producer of Kafka has encoded it. See [`Claim::is_kafka`].
    pub is_kafka: bool,
    /// The ids of its records, each with its position in the batch, ascending.
    pub ids: &'a [(u32, IdHash)],
}

/// For how long the state remembers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lifetimes {
    /// A producer is forgotten this long after its last message.
    pub producers: Duration,
    /// An id is forgotten this long after its message was stored.
    pub ids: Duration,
}

/// Messages in a row that a publisher wants stored.
#[derive(Clone, Copy, Debug)]
pub struct Claim<'a> {
    /// How many, at least one.
    pub count: u32,
    /// The stamp of the first one. The others have the next sequences.
    pub stamp: Option<Stamp>,
    /// Whether they are a batch from a producer of Kafka. Such a producer repeats only whole batches. If it gives up
    /// on a batch, it may use those sequences for other messages.
    pub is_kafka: bool,
    /// Their ids, each with the position of its message, ascending.
    pub ids: &'a [(u32, IdHash)],
}

/// What a leader does with a [`Claim`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// All messages are new.
    Store,
    /// The messages are in the log in a row from this offset on, with these sequences.
    RepeatsStamp(Offset),
    /// The messages are in the log in a row from this offset on, with these ids.
    RepeatsId(Offset),
    /// The messages have different verdicts. A single message never has this one.
    Mixed,
    /// The messages do not follow the producer's last one. They are not in the log.
    OutOfSequence {
        /// The sequence of that message.
        last: Sequence,
    },
    /// The messages are older than those that the table remembers. They may be in the log.
    Forgotten {
        /// The sequence of the producer's last message.
        last: Sequence,
    },
    /// The producer has published under a later epoch.
    Fenced,
    /// The messages have to follow another one, and the table has no message of the producer.
    UnknownProducer,
    /// The messages may be among those whose stamps the table lacks. In a while they cannot be a repetition any more.
    InDoubt(Lack),
}

impl Producers {
    /// The state of an empty log. `salt` should be a secret: it keeps publishers from choosing ids that are slow to
    /// find. It has no effect on any verdict.
    pub fn new(salt: u64) -> Self {
        Self { table: ProducerTable::default(), ids: MessageIds::new(salt) }
    }

    /// Whether there is no producer, no id, and no doubt.
    pub fn is_empty(&self) -> bool {
        self.table.is_empty() && self.ids.is_empty() && self.table.doubts.is_empty()
    }

    /// Notes that batches before `end` were removed before they were applied. None of them was newer than `time`.
    pub fn note_unread(&mut self, end: Offset, time: Timestamp) {
        end.previous().inspect(|offset| self.table.doubts.add(Lack::Unread, Doubt { offset: *offset, time }));
    }

    /// Adds the next batch of the log.
    pub fn apply(&mut self, batch: &StoredBatch<'_>, lifetimes: Lifetimes) {
        self.expire(batch.time, lifetimes);
        self.table.apply(batch);
        self.ids.apply(batch);
    }

    /// Forgets what is too old at the time of the log's newest record. Replicas must not use their own clocks for this,
    /// or their states would differ.
    pub fn expire(&mut self, newest: Timestamp, lifetimes: Lifetimes) {
        self.table.expire(newest, lifetimes.producers);
        self.table.doubts.expire(newest, lifetimes.ids);
        self.ids.expire(newest, lifetimes.ids);
    }

    /// Forgets the records at and after `end`.
    pub fn truncate(&mut self, end: Offset) {
        self.table.truncate(end);
        self.ids.truncate(end);
    }

    /// Decides about messages that would be stored at `now`. Ids count for `window`.
    pub fn judge(&mut self, claim: &Claim<'_>, now: Timestamp, window: Duration) -> Verdict {
        let Some(stamp) = claim.stamp else { return self.judge_ids(claim, now, window) };
        let by_stamp = self.table.judge(stamp, claim, now);
        let is_behind = |last: Sequence| !stamp.sequence.is_after(last);
        match by_stamp {
            Verdict::Store => {
                let by_id = self.judge_ids(claim, now, window);
                if matches!(by_id, Verdict::RepeatsId(_)) {
                    self.table.pass_over(stamp.plus(claim.count - 1));
                }
                by_id
            }
            // The sequence may be missing because the message was passed over for its id.
            Verdict::OutOfSequence { last } | Verdict::Forgotten { last } if is_behind(last) => {
                match self.judge_ids(claim, now, window) {
                    Verdict::Store => by_stamp,
                    by_id => by_id,
                }
            }
            _ => by_stamp,
        }
    }

    /// Decides by the ids alone.
    pub fn judge_ids(&self, claim: &Claim<'_>, now: Timestamp, window: Duration) -> Verdict {
        let stored = |id: &IdHash| self.ids.offset_of(*id, now, window);
        if claim.ids.iter().all(|(_, id)| stored(id).is_none()) {
            let unread = self.table.doubts.get(Lack::Unread).filter(|_| !claim.ids.is_empty());
            if unread.is_some_and(|doubt| now.since(doubt.time) < window) {
                return Verdict::InDoubt(Lack::Unread);
            }
            let mut seen = BTreeSet::new();
            let differ = claim.ids.len() < 2 || claim.ids.iter().all(|(_, id)| seen.insert(id));
            return if differ { Verdict::Store } else { Verdict::Mixed };
        }
        let first = claim.ids.first().and_then(|(_, id)| stored(id));
        let is_in_a_row = |first: &Offset| {
            claim.ids.len() == claim.count as usize
                && claim.ids.iter().all(|(position, id)| stored(id) == Some(first.plus((*position).into())))
        };
        first.filter(is_in_a_row).map_or(Verdict::Mixed, Verdict::RepeatsId)
    }
}
