//! Passes the coordinators' records, reads, logs and positions to the rules about transactions.

use std::ops::Range;

use liftbridge_commitlog::ReadError;
use liftbridge_transactions::{AbortCause, Dialect, Name, Outcome};
use liftbridge_types::Offset;

use super::World;
use crate::cluster::checkers::{Position, Verdict};
use crate::cluster::excuse::Excuse;
use crate::cluster::network::Meddling;
use crate::cluster::parcel::number_of;
use crate::cluster::settings::NAMES_MAX;
use crate::cluster::transactor::{TransactionId, name_of};
use crate::cluster::words::{Archived, CURSORS, OUTPUT, PartitionKey, Read, ReadWay, TRANSACTIONS, is_output};
use crate::read_back::Seen;

/// The key of the record that a coordinator writes before it tells a leader to end a transaction.
const PROOF_KEY: &[u8] = &[0; 4];

impl World {
    pub(super) fn stream_of(&self, partition: PartitionKey) -> &str {
        self.names.get(&partition.stream).map_or("", |name| name.as_str())
    }

    /// Whether transactions depend on this partition.
    pub(super) fn serves_transactions(&self, partition: PartitionKey) -> bool {
        is_output(self.stream_of(partition)) || [TRANSACTIONS, CURSORS].contains(&self.stream_of(partition))
    }

    /// Whether its files leave the disks, and the archive keeps all messages that no operator removes.
    pub(super) fn is_kept_in_archive(&self, partition: PartitionKey) -> bool {
        self.bucket.is_some() && self.stream_of(partition) == OUTPUT
    }

    pub(super) fn has_given_up_transactions(&self) -> bool {
        self.excuses(Excuse::GivenUp, self.given_up.iter().any(|key| self.serves_transactions(*key)))
    }

    fn may_lack_records(&self, number: u64, partition: PartitionKey) -> bool {
        self.excuses(Excuse::Rot, self.transacting.rotted.contains(&(number, partition))) || self.is_harmed(number)
    }

    /// Checks a committed record of `__transactions`. Each replica shows it.
    pub(super) fn on_name_stored(&mut self, partition: PartitionKey, seen: &Seen) -> Verdict {
        let checked_end = self.transacting.checked_ends.entry(partition.partition).or_default();
        if seen.offset < *checked_end {
            return Ok(());
        }
        *checked_end = seen.offset.next();
        let name = Name::decode(seen.value.clone().into());
        tracing::debug!("{:?} {partition} commits at {}: {name:?}", self.now, seen.offset);
        self.transacting.slots.insert((partition.partition, seen.key.clone()), name.clone());
        self.check_keys(partition)?;
        if name.as_ref().is_some_and(|name| name.name.starts_with("checkpoint")) {
            self.count("names that are used once");
        }
        if seen.key == PROOF_KEY {
            let is_repair = self.network.meddling == Meddling::NoMarkers;
            self.count(if is_repair {
                "transactions repaired without a marker"
            } else {
                "transactions settled by a leader"
            });
        }
        let Some(name) = name.filter(|_| !self.has_given_up_transactions()) else { return Ok(()) };
        let serial = (name.name == name_of(Dialect::Kafka1)).then_some(name.serial);
        let id = TransactionId { producer: name.writer, serial };
        self.rules.transactions.on_joined(id, &name.participants);
        if let Some(outcome) = name.phase.outcome()
            && self.rules.transactions.on_outcome(id, outcome, "a coordinator's record")?
        {
            self.count(match name.cause {
                _ if outcome == Outcome::Commit && serial.is_some() => "transactions committed in a shared epoch",
                _ if outcome == Outcome::Commit => "transactions committed",
                AbortCause::Asked => "transactions aborted by their producer",
                AbortCause::TimedOut => "transactions timed out",
                AbortCause::Replaced => "transactions aborted for another process",
                AbortCause::Operator => "transactions aborted by an operator",
                AbortCause::Incomplete => "transactions aborted by a vote",
            });
        }
        Ok(())
    }

    /// Compaction keeps each key for ever, so ever new names must not get ever new keys.
    fn check_keys(&self, partition: PartitionKey) -> Verdict {
        let slots = self.transacting.slots.keys().filter(|(of, key)| *of == partition.partition && key != PROOF_KEY);
        match slots.count() as u64 {
            count if count > NAMES_MAX => Err(format!("{partition} has {count} keys for at most {NAMES_MAX} names")),
            _ => Ok(()),
        }
    }

    /// Checks a message below the high watermark of a stream with transactions.
    pub(super) fn on_output_stored(&mut self, partition: PartitionKey, seen: &Seen) -> Verdict {
        if self.has_given_up_transactions() {
            return Ok(());
        }
        let number = number_of(&seen.value).unwrap_or_default();
        self.rules.transactions.on_stored(partition, seen.offset, number)?;
        if self.queueing.is_on && self.stream_of(partition) == OUTPUT {
            self.rules.queued.on_stored(Position { partition, offset: seen.offset }, number, seen.time);
        }
        let has_unseen = || self.unseen.iter().any(|key| self.stream_of(*key) == TRANSACTIONS);
        if self.rules.transactions.has_joined(number) || self.excuses(Excuse::Unseen, has_unseen()) {
            return Ok(());
        }
        Err(format!("{partition} has a message at {} before a coordinator has committed its join", seen.offset))
    }

    /// Checks a replica whose high watermark has moved on from `before`.
    pub(super) fn on_output_committed(&mut self, number: u64, partition: PartitionKey, before: Offset) -> Verdict {
        let open = self.replica(number, partition).filter(|replica| replica.committed_end().is_some());
        let Some(sight) = open.map(|replica| replica.sight.clone()) else { return Ok(()) };
        // Damage makes a log pass its open transactions until it is repaired.
        if !self.has_given_up_transactions() && !self.may_lack_records(number, partition) {
            self.rules.decided_ends.on_shown(number, partition, &sight)?;
        }
        if before == Offset::ZERO { self.check_output(number, partition) } else { Ok(()) }
    }

    /// Checks what a reader of committed messages gets, and what it does not get.
    pub(super) fn on_output_read(&mut self, read: &Read) -> Verdict {
        let Read { way, partition, from, records, end } = read;
        if self.has_given_up_transactions() {
            return Ok(());
        }
        let of_reader = |broken: String| format!("a reader of {partition} ({way:?}) from {from} {broken}");
        // The message that explains a gap of compaction may be new to the rules, if its log was closed at its commit.
        for (offset, value) in records.iter().filter(|_| self.unseen.contains(partition)) {
            self.rules.transactions.on_stored(*partition, *offset, number_of(value).unwrap_or_default())?;
        }
        let mut next = *from;
        for (offset, value) in records {
            if !(next..self.rules.watermarks.highest(*partition)).contains(offset) {
                return Err(of_reader(format!("is at {next}, and gets {offset}")));
            }
            self.on_passed(read, next..*offset).map_err(of_reader)?;
            self.rules
                .transactions
                .on_read(*partition, *offset, number_of(value).unwrap_or_default())
                .map_err(of_reader)?;
            self.count(if *way == ReadWay::Log { "outputs checked in logs" } else { "outputs read by clients" });
            if *way != ReadWay::Log && self.log_starts.get(partition).is_some_and(|start| offset < start) {
                self.count("outputs read before a local start");
            }
            next = offset.next();
        }
        self.on_passed(read, next..end.unwrap_or(next)).map_err(of_reader)
    }

    /// The archive has no filter. So a block must have just the committed messages, and nothing of a transaction.
    pub(super) fn on_archived(&mut self, Archived { read, is_whole, is_plain }: &Archived) -> Verdict {
        let in_archive = |broken: &str| format!("the archive of {} from {}: {broken}", read.partition, read.from);
        self.count("blocks checked in the archive");
        if !is_plain {
            return Err(in_archive("a batch has a flag of transactions"));
        }
        if *is_whole {
            return self.on_output_read(read).map_err(|broken| in_archive(&broken));
        }
        let has_rotted = self.transacting.rotted.iter().any(|(_, key)| *key == read.partition);
        let is_excused = self.excuses(Excuse::Rot, has_rotted) || self.has_given_up_transactions();
        if is_excused { Ok(()) } else { Err(in_archive("some offsets have no batch")) }
    }

    fn on_passed(&mut self, Read { way, partition, .. }: &Read, mut offsets: Range<Offset>) -> Verdict {
        let may_skip = !offsets.is_empty() && !matches!(way, ReadWay::Kafka | ReadWay::Log);
        if self.excuses(Excuse::RemovedGap, may_skip && offsets.start < self.removed_to(*partition)) {
            offsets.start = self.removed_to(*partition);
        }
        if self.rules.transactions.on_passed(*partition, offsets, self.compacted.contains(&partition.stream))? {
            self.count("gaps of compacted outputs");
        }
        Ok(())
    }

    /// Reads all decided messages of a replica, whether it has their outcomes from its file, its batches or a cut.
    pub(super) fn check_output(&mut self, number: u64, partition: PartitionKey) -> Verdict {
        let replica = self.replica(number, partition).filter(|it| it.is_output() && it.committed_end().is_some());
        // A turn's commit is reported after its other changes. The rules do not know those messages before that.
        let replica = replica.filter(|it| it.high_watermark() <= self.rules.watermarks.highest(partition));
        let Some((view, ends)) = replica.and_then(|it| Some((it.view()?.clone(), it.sight.decided))) else {
            return Ok(());
        };
        let of_server = |broken: String| format!("server {number}, {ends:?}: {broken}");
        let (from, end) = (view.log_start(), ends.decided_end);
        let mut read = Read { way: ReadWay::Log, partition, from, records: Vec::new(), end: Some(end) };
        let power = self.servers[&number].power.clone();
        for found in power.volume.with_spare_files(|| Vec::from_iter(view.records(from))) {
            match found {
                _ if power.is_off() => return Ok(()),
                Ok(record) if record.offset >= end => break,
                Ok(record) if record.offset >= ends.visible_end => {
                    return Err(of_server(format!("{partition} has a newer message at {}", record.offset)));
                }
                Ok(record) => read.records.push((record.offset, record.value.to_vec())),
                Err(ReadError::Damaged { offsets, .. }) if offsets.start >= end => break,
                Err(ReadError::Damaged { offsets, .. }) if self.may_lack_records(number, partition) => {
                    let records = std::mem::take(&mut read.records);
                    self.on_output_read(&Read { records, end: None, ..read }).map_err(of_server)?;
                    read.from = offsets.end;
                }
                Err(damage @ ReadError::Damaged { .. }) => return Err(of_server(format!("{partition}: {damage}"))),
                // A planned fault has hit this read.
                Err(_) => return Ok(()),
            }
        }
        self.on_output_read(&read).map_err(of_server)
    }

    pub(super) fn on_position(&mut self, least: u64, found: u64) -> Verdict {
        if self.has_given_up_transactions() {
            return Ok(());
        }
        self.count("positions of transactions");
        // A coordinator that cannot read a pending position takes its marker without an effect.
        let has_rotted = self.transacting.rotted.iter().any(|(_, key)| self.stream_of(*key) == CURSORS);
        let least = if self.excuses(Excuse::Rot, found < least && has_rotted) { 0 } else { least };
        self.rules.transactions.on_position(least, found)
    }

    pub(super) fn check_transactions_whole(&self) -> Verdict {
        let is_excused = |key| {
            self.has_given_up_transactions()
                || self.excuses(Excuse::Unseen, self.unseen.contains(&key))
                || self.excuses(Excuse::Namesake, self.is_ambiguous(key))
        };
        self.rules.transactions.check_whole(is_excused)
    }
}
