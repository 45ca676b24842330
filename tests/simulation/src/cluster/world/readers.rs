//! Readers without a group: they fetch through any server, subscribe, or use Kafka's protocol. Also checks what any
//! reader gets.

use futures_util::FutureExt as _;
use liftbridge_types::Offset;

use super::{Step, World};
use crate::cluster::excuse::Excuse;
use crate::cluster::replica::Replica;
use crate::cluster::words::{PartitionKey, Read, ReadWay, is_output};

/// The most bytes that a client of Kafka's asks for.
const KAFKA_BYTES_MAX: u64 = 3000;

impl World {
    /// A client reads committed records.
    pub(super) fn read(&mut self) -> Step {
        self.read_one_of(Replica::is_for_clients)
    }

    pub(super) fn read_one_of(&mut self, which: fn(&Replica) -> bool) -> Step {
        let way = [ReadWay::Fetch, ReadWay::Subscription, ReadWay::Kafka, ReadWay::Log][self.dice.index(4)];
        let is_wanted = |it: &Replica| it.is_readable() && which(it) && (way != ReadWay::Kafka || it.sight.leads);
        let Some((number, key)) = self.some_replica(is_wanted) else { return Ok(self.idle("no readable replica")) };
        let replica = self.replica(number, key).expect("it was chosen just now");
        let (target, start, end) = (replica.target(), replica.log_start.unwrap_or_default(), replica.high_watermark());
        let start = if self.is_kept_in_archive(key) { self.removed_to(key) } else { start };
        // Another server may have shown more. Readers near the end meet commits, new leaders and the cache.
        let newest = self.rules.watermarks.highest(key);
        let span = if self.dice.percent(50) { newest.since(start.min(newest)) } else { newest.get().min(3) };
        let from = Offset::new(newest.get() - self.dice.below(span + 1));
        let bytes_max = i32::try_from(1 + self.dice.below(KAFKA_BYTES_MAX)).expect("it is small");
        match way {
            ReadWay::Fetch => {
                let entry = self.some_serving().unwrap_or(number);
                self.serve(entry, |client| client.fetch(target, from))?;
            }
            ReadWay::Kafka => self.serve(number, |client| client.fetch_by_kafka(target, from, bytes_max).map(drop))?,
            ReadWay::Log if is_output(target.name.as_str()) => self.check_output(number, key)?,
            ReadWay::Log => self.read_log(number, key, from.min(end), end)?,
            _ => self.serve(number, |client| client.listen(target, from))?,
        }
        Ok(format!("{key} from {from} on server {number}: {way:?}"))
    }

    /// Reads a replica's files, also where no client would.
    fn read_log(&mut self, number: u64, key: PartitionKey, from: Offset, end: Offset) -> Result<(), String> {
        self.rules.watermarks.check_read(number, key, end)?;
        let Some(found) = self.stored(number, key, from..end)? else { return Ok(()) };
        let log_start = self.replica(number, key).and_then(|replica| replica.log_start).unwrap_or_default();
        let (mut next, is_compacted) = (from.max(log_start), self.compacted.contains(&key.stream));
        for seen in &found.seen {
            if next < seen.offset {
                next = self.end_of_gap(key, next);
            }
            let is_gap = next < seen.offset && !found.damaged.iter().any(|damaged| damaged.contains(&next));
            // After an unclean election, readers skip the offsets of the lost messages.
            if is_gap && !is_compacted && !self.is_given_up(key) {
                return Err(format!("{key} on server {number} has no offset {next}"));
            }
            next = seen.offset.next();
            if !self.is_given_up(key) {
                self.rules.readers.on_read(key, self.rules.leaders.newest(key), seen.offset, &seen.value)?;
            }
        }
        found.damaged.into_iter().try_for_each(|damaged| self.with(number, |it| it.note_damage(key, damaged)))
    }

    /// Checks that a client gets committed records, in their order and without a gap.
    pub(super) fn on_read(&mut self, read: &Read) -> Result<(), String> {
        let Read { way, partition, from, records, .. } = read;
        if self.is_given_up(*partition) {
            return Ok(());
        }
        let (mut next, end) = (*from, self.rules.watermarks.highest(*partition));
        for (offset, value) in records {
            let broken = |what| Err(format!("a reader of {partition} ({way:?}) is at {next}, and gets {offset}{what}"));
            if *offset >= end {
                return broken(", which is not committed");
            }
            if *offset < next || *offset > next && !self.may_skip_to(read, next, *offset) {
                return broken("");
            }
            self.rules.replicas.check_read(*partition, *offset, value)?;
            self.rules.readers.on_read(*partition, self.rules.leaders.newest(*partition), *offset, value)?;
            self.count(way.name());
            next = offset.next();
        }
        match read.end.filter(|passed| *passed > next && (*passed > end || !self.may_skip_to(read, next, *passed))) {
            Some(passed) => Err(format!("a reader of {partition} ({way:?}) is at {next}, and is sent on to {passed}")),
            None => Ok(()),
        }
    }

    /// Kafka's clients never pass removed messages. They get an error, and decide by themselves.
    fn may_skip_to(&self, Read { way, partition, .. }: &Read, next: Offset, offset: Offset) -> bool {
        let first_kept = if *way == ReadWay::Kafka { next } else { next.max(self.removed_to(*partition)) };
        self.excuses(Excuse::CompactedGap, self.compacted.contains(&partition.stream))
            || self.excuses(Excuse::RemovedGap, offset <= first_kept)
            || offset <= self.end_of_gap(*partition, first_kept)
    }

    /// Kafka's clients start anew when they get this answer. They ask only for offsets that were committed.
    pub(super) fn on_out_of_range(&self, partition: PartitionKey, offset: Offset) -> Result<(), String> {
        if offset < self.removed_to(partition) || self.is_given_up(partition) {
            return Ok(());
        }
        let leads = |number| self.replica(number, partition).is_some_and(|replica| replica.sight.leads);
        if self.excuses(Excuse::Rot, self.rotten.is_some_and(leads)) {
            return Ok(());
        }
        Err(format!("Kafka's client is told that {partition} does not have offset {offset}"))
    }

    /// The offset before which some server has removed the messages of a partition, or was asked to.
    pub(super) fn removed_to(&self, partition: PartitionKey) -> Offset {
        if self.is_kept_in_archive(partition) {
            return self.trimmed.get(&partition).copied().unwrap_or_default();
        }
        let starts = self.servers.keys().filter_map(|number| self.replica(*number, partition)?.log_start);
        let noted = [&self.log_starts, &self.trimmed].into_iter().filter_map(|it| it.get(&partition).copied());
        starts.chain(noted).max().unwrap_or_default()
    }
}
