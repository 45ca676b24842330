//! Passes the answers to parcels, the logs and the tables of producers to their rules.

use std::time::Duration;

use liftbridge_types::{AckPolicy, Offset};

use super::World;
use super::producers::Request;
use crate::simulation::cluster::checkers::producers::{
    IdWindow, Records, check_atomic, check_committed_first, check_denial, check_id_count, check_ids, check_memory,
    check_once, check_order, check_table_is_complete, check_table_is_true,
};
use crate::simulation::cluster::parcel::Receipt;
use crate::simulation::cluster::replica::Replica;
use crate::simulation::cluster::settings::Repeating;
use crate::simulation::cluster::words::{Leadership, PartitionKey, Publish, Said};
use crate::simulation::read_back::Seen;

impl World {
    pub(super) fn repeating(&self) -> Repeating {
        self.servers[&1].settings.repeating
    }

    /// Checks the answer to a parcel.
    pub(super) fn on_answered(
        &mut self,
        number: u64,
        request: u64,
        leadership: Leadership,
        receipt: &Receipt,
    ) -> Result<(), String> {
        let Some(Request { partition, parcel, was_committed }) = self.producers.requests.remove(&request) else {
            return Err(format!("request {request} is answered twice"));
        };
        tracing::debug!("{:?} the answer to message {} is {receipt:?}", self.now, parcel.number());
        self.pass_on_receipt(partition, &parcel, receipt);
        self.rules.sent.on_answer(&parcel, receipt);
        if self.excused.contains(&partition) {
            return Ok(());
        }
        let of_server = |broken: String| format!("{partition} on server {number}: {broken}");
        let ack_policy = parcel.ack_policy;
        match receipt {
            Ok((offset, None)) => parcel.messages.into_iter().zip(0..).try_for_each(|((value, _), index)| {
                let publish = Publish { value, ack_policy, expected_offset: None };
                self.judge(number, Said::Acked { partition, leadership, publish, offset: offset.plus(index) })
            }),
            // Under another policy, a new leader may lack the first copy.
            Ok(_) if ack_policy != AckPolicy::All => Ok(()),
            Ok((offset, Some(duplicate))) => {
                let offsets = *offset..offset.plus(parcel.count().into());
                let process = self.servers[&number].process.as_ref();
                if let Some(committed_end) = process.and_then(|process| process.committed_end(partition)) {
                    check_committed_first(&offsets, committed_end).map_err(of_server)?;
                }
                self.rules.duplicates.on_answer(partition, &parcel, *offset, *duplicate);
                for seen in self.stored(number, partition, offsets)?.into_iter().flat_map(|found| found.seen) {
                    self.rules.acked.on_duplicate(partition, leadership.epoch, seen.offset, &seen.value);
                }
                Ok(())
            }
            Err(refusal) if was_committed && !self.repeating().forgets() => {
                check_denial(parcel.number(), refusal).map_err(of_server)
            }
            Err(_) => Ok(()),
        }
    }

    /// Notes a record that a server shows as committed.
    pub(super) fn note_committed(&mut self, partition: PartitionKey, seen: &Seen) {
        if self.repeating().is_on() && self.cursors != Some(partition.stream) {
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
        let is_skipped = self.excused.contains(&partition) || self.cursors == Some(partition.stream);
        if is_skipped || !self.repeating().is_on() || !self.servers[&number].is_moving() {
            return Ok(());
        }
        let mut report = None;
        self.with(number, |process| report = process.producers(partition))?;
        let found = self.stored(number, partition, Offset::ZERO..Offset::MAX)?;
        let replica = self.servers[&number].process.as_ref().and_then(|process| process.replicas().get(&partition));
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
        if !found.damaged.is_empty() || self.repeating().forgets() || self.producers.gapped.contains(&partition) {
            return Ok(());
        }
        check_table_is_complete(&report.producers, &records).map_err(of_server)?;
        let now = self.servers[&number].wall(self.now);
        check_id_count(report.id_count, &records, self.id_window(partition), now).map_err(of_server)
    }

    /// Checks all that was ever committed, also in streams that are deleted by now.
    pub(super) fn check_history(&self) -> Result<(), String> {
        let mut partitions = self.rules.history.partitions().filter(|(key, _)| !self.excused.contains(key));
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
        check_order(records, !self.repeating().forgets())?;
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
