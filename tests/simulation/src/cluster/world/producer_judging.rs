//! Passes the answers to parcels, the logs and the tables of producers to their rules.

use std::time::Duration;

use liftbridge_broker::PublishError;
use liftbridge_types::{AckPolicy, Offset};

use super::World;
use super::producers::Request;
use crate::cluster::checkers::producers::{
    IdWindow, Records, check_atomic, check_committed_first, check_denial, check_id_count, check_ids, check_memory,
    check_once, check_order, check_table_is_complete, check_table_is_true,
};
use crate::cluster::excuse::Excuse;
use crate::cluster::parcel::{Encoding, Parcel, Receipt};
use crate::cluster::replica::Replica;
use crate::cluster::settings::Repeating;
use crate::cluster::words::{Origin, PartitionKey};
use crate::read_back::Seen;

impl World {
    pub(super) fn repeating(&self) -> Repeating {
        self.servers[&1].settings.repeating
    }

    /// Checks the answer to a parcel.
    pub(super) fn on_answered(&mut self, number: u64, origin: Option<Origin>, receipt: &Receipt) -> Result<(), String> {
        let Some(request) = self.producers.requests.remove(&number) else {
            return Err(format!("request {number} is answered twice"));
        };
        let Request { partition, parcel, server, .. } = &request;
        tracing::debug!("{:?} the answer to message {} is {receipt:?} from {origin:?}", self.now, parcel.number());
        self.pass_on_receipt(*partition, parcel, receipt);
        self.rules.sent.on_answer(parcel, receipt);
        match receipt {
            Err(PublishError::TooManyProducers) => self.count("producers refused for lack of memory"),
            Err(PublishError::StampsLost) => self.count("messages refused for lost stamps"),
            _ => {}
        }
        let judged = match (receipt, origin) {
            _ if self.is_given_up(origin.map_or(*partition, |origin| origin.partition)) => Ok(()),
            (Ok((offset, None)), Some(origin)) => self.on_acked(&request, number, origin, *offset),
            // Under another policy, a new leader may lack the first copy.
            (Ok(_), _) if parcel.ack_policy != AckPolicy::All => Ok(()),
            (Ok((offset, Some(duplicate))), Some(origin)) => {
                self.rules.duplicates.on_answer(origin.partition, parcel, *offset, *duplicate);
                self.on_recognised(&request, origin, *offset)
            }
            (Err(refusal), _) if request.must_succeed => Err(format!("message {} fails: {refusal}", parcel.number())),
            (Err(refusal), _) if request.was_committed && !self.is_ambiguous(*partition) && !self.forgets() => {
                check_denial(parcel.number(), refusal)
            }
            _ => Ok(()),
        };
        judged.map_err(|broken| format!("{partition} through server {server}: {broken}"))
    }

    fn on_acked(&mut self, request: &Request, number: u64, origin: Origin, first: Offset) -> Result<(), String> {
        let Parcel { messages, stamp, ack_policy, expected_offset, encoding, .. } = &request.parcel;
        let (partition, is_committed) = (origin.partition, *ack_policy == AckPolicy::All);
        if expected_offset.is_some_and(|expected| expected != first) {
            return Err(format!("a message that was to be at {expected_offset:?} is at {first}"));
        }
        // While the answer to an uncommitted message is on its way, another leader may replace that message.
        let is_there = is_committed || origin.server == request.server && *encoding != Encoding::Kafka;
        for ((value, _), index) in messages.iter().zip(0..) {
            let offset = first.plus(index);
            let stored = if is_there { self.committed_or_led(origin, offset, is_committed)? } else { None };
            self.rules.offsets.on_ack(partition, offset, value, stored.as_deref())?;
            if is_committed {
                self.acked_at.insert(partition, self.now);
                self.rules.acked.on_ack(partition, origin.epoch, offset, value)?;
            }
            if origin.server != request.server {
                self.count("messages forwarded");
            } else if *encoding == Encoding::Kafka {
                self.count("messages from Kafka's clients");
            }
        }
        if is_committed && stamp.is_none() && *encoding == Encoding::Messages {
            self.rules.bursts.on_ack(partition, request.burst, number, first)?;
        }
        Ok(())
    }

    /// The value of a record on the server that has acknowledged it, if that can still be read.
    fn committed_or_led(&self, origin: Origin, offset: Offset, is_committed: bool) -> Result<Option<Vec<u8>>, String> {
        // A server that has lost its files since may have other records there.
        let replica = self.replica(origin.server, origin.partition);
        if is_committed && replica.is_none_or(|replica| replica.high_watermark() <= offset) {
            return Ok(None);
        }
        let found = self.stored(origin.server, origin.partition, offset..offset.next())?;
        Ok(found.and_then(|mut found| found.seen.pop()).map(|seen| seen.value))
    }

    fn on_recognised(&mut self, request: &Request, origin: Origin, first: Offset) -> Result<(), String> {
        let (partition, offsets) = (origin.partition, first..first.plus(request.parcel.count().into()));
        let shown = self.replica(origin.server, partition).and_then(Replica::committed_end);
        let shown = shown.filter(|_| origin.server == request.server);
        let known = shown.unwrap_or_else(|| self.rules.watermarks.highest(partition));
        check_committed_first(&offsets, known.max(origin.committed_end))?;
        for offset in (0..request.parcel.count()).map(|index| first.plus(index.into())) {
            if let Some(value) = self.committed_or_led(origin, offset, true)? {
                self.rules.acked.on_duplicate(partition, origin.epoch, offset, &value);
            }
        }
        Ok(())
    }

    /// Whether a table may lack any producer or id.
    fn forgets(&self) -> bool {
        self.excuses(Excuse::ShortMemory, self.repeating().forgets())
    }

    /// Notes a record that a server shows as committed.
    pub(super) fn note_committed(&mut self, partition: PartitionKey, seen: &Seen) {
        if !self.reserved.contains(&partition.stream) {
            self.rules.history.on_committed(partition, seen.offset, self.rules.sent.record(seen));
        }
    }

    /// Has a replica checked after the present beat.
    pub(super) fn suspect(&mut self, number: u64, partition: PartitionKey) {
        // A check reads the table into memory. Some tables must be read by a publish or an append instead.
        if self.repeating().is_on() && self.dice.percent(50) {
            self.producers.suspects.insert((number, partition));
        }
    }

    pub(super) fn check_suspects(&mut self) -> Result<(), String> {
        let suspects = std::mem::take(&mut self.producers.suspects);
        suspects.into_iter().try_for_each(|(number, partition)| self.check_producers(number, partition))
    }

    /// Checks the messages of a replica, also the uncommitted and the removed ones, and its table.
    pub(super) fn check_producers(&mut self, number: u64, partition: PartitionKey) -> Result<(), String> {
        let is_wanted = self.repeating().is_on() && !self.reserved.contains(&partition.stream);
        if !is_wanted || !self.servers[&number].is_moving() || self.is_given_up(partition) {
            return Ok(());
        }
        let mut report = None;
        self.with(number, |process| report = process.producers(partition))?;
        let found = self.stored(number, partition, Offset::ZERO..Offset::MAX)?;
        let replica = self.replica(number, partition);
        let (Some(report), Some(found), Some(view)) = (report, found, replica.and_then(Replica::view)) else {
            return Ok(());
        };
        let (start, end) = (view.log_start(), view.log_end());
        let mut records = self.rules.history.before(partition, report.high_watermark.max(start));
        records.extend(found.seen.iter().map(|seen| (seen.offset, self.rules.sent.record(seen))));
        let of_server = |broken: String| format!("{partition} on server {number}, {start}..{end}: {broken}");
        // An empty follower begins where its leader does. After a trim, that can be inside a batch.
        self.check_records(partition, &records, if start == end { Offset::MAX } else { end }).map_err(of_server)?;
        // An empty follower gets the table with the first append, and cannot lead before that.
        if start == end && !report.is_authoritative {
            return Ok(());
        }
        check_table_is_true(&report.producers, &records, end).map_err(of_server)?;
        self.rules.tables.on_report(partition, number, &report).map_err(of_server)?;
        // A damaged batch cannot be read into the table.
        if self.excuses(Excuse::Rot, !found.damaged.is_empty())
            || self.forgets()
            || self.excuses(Excuse::UnreadStamps, self.producers.gapped.contains(&partition))
        {
            return Ok(());
        }
        check_table_is_complete(&report.producers, &records).map_err(of_server)?;
        let now = self.servers[&number].wall(self.now);
        check_id_count(report.id_count, &records, self.id_window(partition), now).map_err(of_server)
    }

    /// Checks all that was ever committed, also in streams that are deleted by now.
    pub(super) fn check_history(&self) -> Result<(), String> {
        let mut partitions = self.rules.history.partitions().filter(|(key, _)| !self.is_given_up(*key));
        partitions.try_for_each(|(key, records)| {
            self.check_records(key, records, Offset::MAX).map_err(|broken| format!("{key}: {broken}"))?;
            self.rules.duplicates.check(key, records).map_err(|broken| format!("{key}: {broken}"))
        })
    }

    fn check_records(&self, partition: PartitionKey, records: &Records, end: Offset) -> Result<(), String> {
        check_once(records)?;
        check_atomic(records, end)?;
        self.rules.sent.check_refused(records)?;
        // A server that has forgotten the later process and lags in the metadata cannot know of it.
        check_order(records, !self.forgets())?;
        check_ids(records, self.id_window(partition))
    }

    /// The least that a partition has to remember of ids. Each server lets them expire by the times of its leaders.
    fn id_window(&self, partition: PartitionKey) -> IdWindow {
        let repeating = self.repeating();
        let time = if repeating.forgets() { Duration::ZERO } else { repeating.id_window };
        let start = self.trimmed.get(&partition).copied().unwrap_or_default();
        IdWindow { time: time.saturating_sub(self.clocks.widest_difference()), start }
    }

    /// Checks the memory that the tables of a server take together.
    pub(super) fn check_memory(&mut self, number: u64) -> Result<(), String> {
        if !self.repeating().forgets() {
            return Ok(());
        }
        let mut reports = Vec::new();
        self.with(number, |process| {
            let keys: Vec<PartitionKey> = process.replicas().keys().copied().collect();
            // A table that is read into memory makes others smaller. So only the second round counts.
            for _ in 0..2 {
                reports = keys.iter().filter_map(|key| process.producers(*key)).collect();
            }
        })?;
        check_memory(&reports, self.repeating().limits).map_err(|broken| format!("server {number}: {broken}"))
    }
}
