//! The rules for the data that was read back, and the text for each broken rule. It does not know which faults
//! there were.

mod copy_job;
mod group;
mod kafka;
mod mqtt;
mod once;

use std::collections::{BTreeMap, HashMap};

use super::copy_job::JobCounts;
use super::ledger::Acked;
use super::message_id::MessageId;
use super::mqtt::MqttCounts;
use super::raw_copy::RawCopy;
use super::read_back::Record;
use super::workload::may_be_stored_twice;

/// How many examples of each broken rule are kept.
const EXAMPLES_MAX: usize = 5;

/// One server's copy of a partition.
#[derive(Clone, Debug)]
pub(super) struct Copy {
    pub(super) node: String,
    pub(super) records: Vec<Record>,
}

/// All data about one partition.
#[derive(Debug)]
pub(super) struct Evidence<'a> {
    pub(super) partition: usize,
    pub(super) acked: &'a [Acked],
    pub(super) copies: &'a [Copy],
    /// The messages that a consumer got during the run.
    pub(super) seen: &'a [Record],
}

/// How often a rule was broken, with some examples.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Findings {
    pub(super) count: u64,
    pub(super) examples: Vec<String>,
}

impl Findings {
    fn add(&mut self, example: impl FnOnce() -> String) {
        self.count += 1;
        if self.examples.len() < EXAMPLES_MAX {
            self.examples.push(example());
        }
    }
}

/// The result of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Judgement {
    /// Acknowledged messages that a copy lacks.
    pub(super) lost: Findings,
    /// Acknowledged messages that are not at the offset of their ack, and messages that no publisher wrote like
    /// this.
    pub(super) changed: Findings,
    /// Offsets at which copies differ, and missing offsets in a copy.
    pub(super) diverged: Findings,
    /// Messages that are stored more than once, although they were sent once, or with a stamp or a message id.
    pub(super) duplicated: Findings,
    /// Acknowledged messages of one publisher that are not stored in the order in which it sent them. With a stamp or a
    /// message id, messages without an ack count too.
    pub(super) reordered: Findings,
    /// Messages that are stored although their client said that they certainly are not.
    pub(super) denied: Findings,
    /// Messages of an atomic batch that are not stored in a row with all the others.
    pub(super) torn: Findings,
    /// Messages that a consumer got and that are not stored any more, or that it did not get in order.
    pub(super) forgotten: Findings,
    /// Messages that were published until they were acknowledged, and that are missing or stored behind a later
    /// one.
    pub(super) incomplete: Findings,
    /// Batches below the high watermark whose bytes are not the same on every disk.
    pub(super) unlike: Findings,
    /// Acknowledged messages that no member of the consumer group has processed.
    pub(super) unprocessed: Findings,
    /// Positions of the group that went back.
    pub(super) taken_back: Findings,
    /// Partitions that were assigned to two members in the same epoch of the group.
    pub(super) contended: Findings,
    /// Answers to Kafka's or MQTT's clients that make them skip records, store them twice, or give up.
    pub(super) misled: Findings,
    /// Inputs of the copy job that a reader does not get once and in order, and outputs against the outcome of their
    /// transaction.
    pub(super) miscopied: Findings,
    /// Acknowledged MQTT messages that have not reached a session.
    pub(super) undelivered: Findings,
    /// The number of acknowledged messages.
    pub(super) acked: u64,
    /// The number of stored messages, in the longest copy of each partition.
    pub(super) stored: u64,
    /// The number of stored messages whose publisher got no ack.
    pub(super) unacked: u64,
    /// The number of messages that are stored more than once because their publisher repeated them.
    pub(super) repeated: u64,
    /// The number of copies that were read.
    pub(super) copies: u64,
    /// The number of messages that consumers got.
    pub(super) seen: u64,
    /// The same for Kafka's consumers.
    pub(super) seen_by_kafka: u64,
    /// The number of records in all copies, and how many of them were no longer on the disk of their server.
    pub(super) read_back: u64,
    pub(super) from_archive: u64,
    /// The bytes below the high watermark that are the same on every disk, and the number of their batches.
    pub(super) alike_bytes: u64,
    pub(super) alike_batches: u64,
    /// The number of messages that the group has processed, and the number of its epochs that were seen.
    pub(super) processed: u64,
    pub(super) group_epochs: u64,
    pub(super) job: JobCounts,
    pub(super) mqtt: MqttCounts,
}

impl Judgement {
    /// The rules, each with the cases in which it was broken.
    pub(super) fn rules(&self) -> [(&'static str, &Findings); 16] {
        [
            ("lost", &self.lost),
            ("changed", &self.changed),
            ("diverged", &self.diverged),
            ("duplicated", &self.duplicated),
            ("reordered", &self.reordered),
            ("denied", &self.denied),
            ("torn", &self.torn),
            ("forgotten", &self.forgotten),
            ("incomplete", &self.incomplete),
            ("unlike", &self.unlike),
            ("unprocessed", &self.unprocessed),
            ("taken back", &self.taken_back),
            ("contended", &self.contended),
            ("misled", &self.misled),
            ("miscopied", &self.miscopied),
            ("undelivered", &self.undelivered),
        ]
    }

    /// Whether no rule was broken.
    pub(super) fn is_clean(&self) -> bool {
        self.rules().iter().all(|(_, findings)| findings.count == 0)
    }

    /// Checks one partition.
    pub(super) fn weigh(&mut self, evidence: &Evidence<'_>) {
        let Evidence { partition, acked, copies, seen } = evidence;
        let Some(longest) = copies.iter().max_by_key(|copy| copy.records.len()) else {
            acked.iter().for_each(|acked| self.lost.add(|| format!("{} of partition {partition}: no copy", acked.id)));
            return;
        };
        self.acked += acked.len() as u64;
        self.copies += copies.len() as u64;
        self.stored += longest.records.len() as u64;
        self.seen += seen.len() as u64;
        for copy in copies.iter() {
            self.read_back += copy.records.len() as u64;
            self.weigh_acked(*partition, acked, copy);
            self.weigh_copy(*partition, copy, longest);
        }
        self.weigh_copies_of_messages(*partition, acked, longest);
        self.weigh_order(*partition, acked);
        self.weigh_seen(*partition, seen, longest);
    }

    /// Checks publishers that repeat each message until they get its ack. Every copy must have all their messages,
    /// and the first copies of these must be in the order of sending. `promised` has the number of messages of each
    /// publisher.
    pub(super) fn weigh_promised(&mut self, partition: usize, promised: &[(u16, u32)], copies: &[Copy]) {
        for Copy { node, records } in copies {
            let mut next: BTreeMap<u16, u32> = promised.iter().map(|(publisher, _)| (*publisher, 0)).collect();
            for id in records.iter().filter_map(|record| record.id) {
                let Some(next) = next.get_mut(&id.publisher) else { continue };
                if id.sequence > *next {
                    self.incomplete.add(|| format!("{id} of partition {partition} is before {next} on {node}"));
                }
                *next = (*next).max(id.sequence + 1);
            }
            for (publisher, count) in promised {
                let there = next.get(publisher).copied().unwrap_or(0);
                if there != *count {
                    let whose = format!("partition {partition} has {there} of {count} messages of {publisher}");
                    self.incomplete.add(|| format!("{whose} on {node}"));
                }
            }
        }
    }

    /// Checks that the bytes below the high watermark are the same on all disks.
    pub(super) fn weigh_raw(&mut self, partition: usize, copies: &[RawCopy]) {
        let Some((first, others)) = copies.split_first() else { return };
        for copy in copies {
            for damaged in &copy.damaged {
                self.unlike.add(|| format!("{damaged} of partition {partition} on {}", copy.node));
            }
        }
        for other in others {
            let (a, b) = (&first.node, &other.node);
            for (number, (one, another)) in first.batches.iter().zip(&other.batches).enumerate() {
                if one != another {
                    self.unlike
                        .add(|| format!("batch {number} of partition {partition} is not the same on {a} and {b}"));
                }
            }
            let (one, another) = (first.batches.len(), other.batches.len());
            if one != another {
                self.unlike.add(|| format!("partition {partition} has {one} batches on {a}, {another} on {b}"));
            }
        }
        self.alike_batches += first.batches.len() as u64;
        self.alike_bytes += first.batches.iter().map(|batch| batch.len() as u64).sum::<u64>();
    }

    /// Checks that every copy has every acknowledged message at the offset of its ack.
    fn weigh_acked(&mut self, partition: usize, acked: &[Acked], copy: &Copy) {
        let elsewhere: HashMap<MessageId, u64> =
            copy.records.iter().filter_map(|record| Some((record.id?, record.offset))).collect();
        for Acked { id, offset, acked, .. } in acked {
            let there = usize::try_from(*offset).ok().and_then(|place| copy.records.get(place));
            if there.is_some_and(|record| record.id == Some(*id)) {
                continue;
            }
            let place = format!("{id}, acked at offset {offset} of partition {partition} after {acked:.1?}");
            match elsewhere.get(id) {
                Some(found) => self.changed.add(|| format!("{place}, is at {found} on {}", copy.node)),
                None => self.lost.add(|| format!("{place}, is not on {}", copy.node)),
            }
        }
    }

    /// Checks that a copy has no missing offsets, has the same records as the longest copy, and has only messages
    /// that a publisher wrote.
    fn weigh_copy(&mut self, partition: usize, copy: &Copy, longest: &Copy) {
        let node = &copy.node;
        for (expected, record) in (0..).zip(&copy.records) {
            if record.offset != expected {
                self.diverged
                    .add(|| format!("{node}: {} instead of {expected} in partition {partition}", record.offset));
            }
            if record.id.is_none() {
                self.changed
                    .add(|| format!("{node}: no client wrote the message at {expected} of partition {partition}"));
            }
        }
        for (record, other) in copy.records.iter().zip(&longest.records) {
            if record.digest != other.digest {
                let (a, b) = (named(record), named(other));
                let place = format!("offset {} of partition {partition}", record.offset);
                self.diverged.add(|| format!("{place} is {a} on {node}, {b} on {}", longest.node));
            }
        }
        if copy.records.len() < longest.records.len() {
            let (short, long) = (copy.records.len(), longest.records.len());
            self.diverged
                .add(|| format!("partition {partition} ends at {short} on {node}, at {long} on {}", longest.node));
        }
    }

    /// Checks that no attempt to publish a message is stored twice.
    fn weigh_copies_of_messages(&mut self, partition: usize, acked: &[Acked], copy: &Copy) {
        let mut places: BTreeMap<MessageId, Vec<u64>> = BTreeMap::new();
        for record in &copy.records {
            places.entry(record.id.unwrap_or(UNKNOWN_ID)).or_default().push(record.offset);
        }
        places.remove(&UNKNOWN_ID);
        let mut messages = 0;
        let mut last = None;
        for (id, offsets) in &places {
            // Attempts of the same message follow each other in this order.
            if last != Some((id.publisher, id.sequence)) {
                messages += 1;
                last = Some((id.publisher, id.sequence));
            }
            if offsets.len() > 1 && !may_be_stored_twice(id.publisher) {
                self.duplicated.add(|| format!("{id} is at {offsets:?} of partition {partition}"));
            }
        }
        self.repeated += copy.records.len() as u64 - messages;
        self.unacked += (copy.records.len() as u64).saturating_sub(acked.len() as u64);
    }

    /// Checks that each publisher's acknowledged messages are stored in the order in which it sent them.
    fn weigh_order(&mut self, partition: usize, acked: &[Acked]) {
        let mut in_order: Vec<&Acked> = acked.iter().collect();
        in_order.sort_by_key(|acked| acked.offset);
        let mut newest: HashMap<u16, &Acked> = HashMap::new();
        for acked in in_order {
            let before = newest.insert(acked.id.publisher, acked);
            let Some(before) = before.filter(|before| before.id.sequence >= acked.id.sequence) else { continue };
            let (a, b) = (format!("{} at {}", before.id, before.offset), format!("{} at {}", acked.id, acked.offset));
            self.reordered.add(|| format!("{a}, then {b} of partition {partition}"));
        }
    }

    /// Checks that a consumer got its messages in order, and that they are still stored.
    fn weigh_seen(&mut self, partition: usize, seen: &[Record], copy: &Copy) {
        for (expected, record) in (0..).zip(seen) {
            if record.offset != expected {
                self.forgotten
                    .add(|| format!("shown {} instead of {expected} of partition {partition}", record.offset));
                return;
            }
            let now = usize::try_from(expected).ok().and_then(|place| copy.records.get(place));
            if now.is_none_or(|now| now.digest != record.digest) {
                let (then, now) = (named(record), now.map_or_else(|| "nothing".to_owned(), named));
                self.forgotten.add(|| format!("offset {expected} of partition {partition} was {then}, is {now}"));
            }
        }
    }
}

/// Counts messages that no publisher wrote.
const UNKNOWN_ID: MessageId = MessageId { publisher: u16::MAX, sequence: u32::MAX, attempt: u16::MAX };

fn named(record: &Record) -> String {
    record.id.map_or_else(|| format!("unknown ({:x})", record.digest), |id| format!("{id} ({:x})", record.digest))
}

#[cfg(test)]
mod tests;
