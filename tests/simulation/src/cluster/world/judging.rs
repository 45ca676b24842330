//! Passes the servers' reports to the rules, and reads the logs for that.

use std::ops::Range;

use liftbridge_metadata_raft::{Applied, ClusterEvent, Stream};
use liftbridge_types::{LeaderEpoch, Offset};

use super::World;
use super::clocks::AGE_MAX;
use crate::cluster::checkers::{Contents, Offsets, Written, check_vouched, members, removals};
use crate::cluster::mqtt::is_mqtt_stream;
use crate::cluster::process::Process;
use crate::cluster::replica::{Replica, is_irreconcilable};
use crate::cluster::words::{
    ACTIVITY, CHECKED, CURSORS, DEAD_LETTERS, DELETIONS, Leadership, PartitionKey, QUEUES, Said, TRANSACTIONS,
    is_output, is_reserved,
};
use crate::cluster::{jetstream, tables};
use crate::read_back::{ReadBack, read};

impl World {
    pub(super) fn judge(&mut self, number: u64, said: Said) -> Result<(), String> {
        self.trace.note(&format!("{number}: {said:?}"));
        match said {
            Said::Packet { .. } | Said::Ended { .. } => Ok(()),
            Said::Answered { request, origin, receipt } => self.on_answered(request, origin, &receipt),
            Said::Acted { request, acted } => self.on_acted(request, acted),
            Said::Position { least, found } => self.on_position(least, found),
            Said::Read(read) if is_output(self.stream_of(read.partition)) => self.on_output_read(&read),
            Said::Read(read) => self.on_read(&read),
            Said::Schema(told) => self.on_schema_told(told),
            Said::Queue(told) => self.on_queue_told(told),
            Said::Archived(block) => self.on_archived(&block),
            Said::Heard { request, response, coordinator } => self.on_heard(request, response, coordinator),
            Said::OutOfRange { partition, offset } => self.on_out_of_range(partition, offset),
            Said::Coordinator(coordinator) => {
                self.kafka_coordinator = Some(coordinator);
                Ok(())
            }
            Said::Bookmark { bookmark, request, told } => self.on_bookmark(bookmark, request, told),
            // The end of a damaged batch is not known.
            Said::Vouched { partition, end, durable_end, .. }
                if end > durable_end && self.may_be_damaged(number, partition) =>
            {
                Ok(())
            }
            Said::Vouched { partition, vouching, end, durable_end } => {
                check_vouched(number, partition, vouching, end, durable_end)
            }
            Said::Committed { partition, end } => self.on_committed(number, partition, end),
            Said::CommittedAtPowerCut { partition, end } => {
                self.note_jetstream_commit(partition, end);
                self.on_committed_at_power_cut(partition, end)
            }
            Said::Leads { partition, leadership } => {
                // Retention may have run as the log was closed for a pause, where no removal is seen.
                self.note_log_start(number, partition);
                self.on_leads(number, partition, leadership)
            }
            Said::Offline { partition, reason } => {
                self.trace.tell(format!("{:?} {partition} is offline on server {number}: {reason}", self.now));
                if is_irreconcilable(&reason) && !self.is_given_up(partition) {
                    return Err(format!("{partition} on server {number}: {reason}"));
                }
                self.rules.watermarks.on_closed(number, partition);
                self.producers.on_ended(number);
                self.offline_count += 1;
                Ok(())
            }
            Said::Vacated { partition } => {
                self.trace.tell(format!("{:?} server {number} keeps {partition} no more", self.now));
                self.rules.watermarks.on_closed(number, partition);
                Ok(())
            }
            Said::Cut { partition, log } => {
                self.trace.tell(format!("{:?} server {number} cuts {log:?} off {partition}", self.now));
                self.suspect(number, partition);
                self.check_output(number, partition)
            }
            Said::LetGo { partition, offsets, remainder } => {
                remainder.map_or(Ok(()), |it| self.on_let_go(number, partition, offsets.clone(), it))?;
                if self.servers[&number].is_short.get() {
                    self.producers.endangered.insert((number, partition));
                }
                self.note_log_start(number, partition);
                self.producers.on_let_go(number, partition, offsets.end);
                self.suspect(number, partition);
                Ok(())
            }
            Said::Removed { partition, holding } => self.on_removed(number, partition, &holding),
            Said::Applied(applied) => self.on_applied(number, &applied),
            Said::Decided { request, outcome } => {
                self.on_removal_decided(request, &outcome);
                self.rules.changes.on_answered(request, &outcome)
            }
            Said::Told { request, told } => self.on_told(request, told),
        }
    }

    fn on_applied(&mut self, number: u64, applied: &Applied) -> Result<(), String> {
        self.rules.agreed.on_applied(number, applied)?;
        let state = self.servers[&number].state();
        if let Some(state) = &state {
            self.rules.copies.on_known(self.servers[&number].applied(), state);
        }
        self.note_agreements(number, applied, state.as_ref());
        self.rules.copies.on_applied(number, applied)?;
        self.rules.activity.on_applied(applied);
        for event in &applied.events {
            match event {
                ClusterEvent::StreamCreated(stream) => self.note_stream(stream),
                ClusterEvent::StreamDeleted(stream) => drop(self.deleted.insert(stream.id)),
                _ => {}
            }
        }
        if applied.events.iter().any(|event| matches!(event, ClusterEvent::GroupChanged(_)))
            && let Some(state) = self.servers[&number].process.as_ref().and_then(Process::state)
        {
            self.rules.groups.on_known(number, &state)?;
            self.rules.memberships.on_known(self.servers[&number].applied(), &members(&state));
        }
        self.rules.changes.on_applied(applied)
    }

    fn note_log_start(&mut self, number: u64, partition: PartitionKey) {
        let start = self.replica(number, partition).and_then(|replica| replica.log_start).unwrap_or_default();
        self.log_starts.entry(partition).and_modify(|known| *known = start.max(*known)).or_insert(start);
    }

    fn on_committed(&mut self, number: u64, partition: PartitionKey, end: Offset) -> Result<(), String> {
        let is_news = end > self.rules.watermarks.highest(partition);
        let before = self.rules.watermarks.on_shown(number, partition, end)?;
        self.note_jetstream_commit(partition, end);
        if before == Offset::ZERO {
            self.rules.decided_ends.on_opened(number, partition);
        }
        self.note_log_start(number, partition);
        let Some(found) = self.stored(number, partition, before..end)? else {
            self.unseen.extend(is_news.then_some(partition));
            return Ok(());
        };
        for seen in &found.seen {
            self.rules.last_copies.on_committed(partition, Written { offset: seen.offset, epoch: seen.epoch });
        }
        if self.is_given_up(partition) {
            return Ok(());
        }
        for seen in found.seen {
            self.rules.replicas.on_committed(partition, number, seen.offset, &seen.value)?;
            match self.names.get(&partition.stream).map(|name| name.as_str()) {
                Some(ACTIVITY) => {
                    self.count("activity events");
                    self.rules.activity.on_published(&seen.value)?;
                }
                Some(CURSORS) => self.on_cursor_stored(&seen)?,
                Some(TRANSACTIONS) => self.on_name_stored(partition, &seen)?,
                Some(QUEUES) => self.on_queue_state_stored(&seen)?,
                Some(CHECKED) => crate::cluster::checkers::Schemas::on_stored(&seen.value)?,
                Some(DELETIONS) => self.rules.deleted_keys.on_committed(&seen, self.now),
                Some(DEAD_LETTERS) => self.on_letter_stored(&seen)?,
                Some(jetstream::STREAM) => self.on_jetstream_stored(&seen)?,
                Some(name) if let Some(stream) = removals::Stream::named(name) => {
                    self.on_removing_stream_stored(stream, &seen)?;
                }
                Some(name) if is_mqtt_stream(name) => self.on_mqtt_stored(partition, &seen)?,
                Some(name) if is_output(name) => self.on_output_stored(partition, &seen)?,
                Some(tables::STREAM) => {
                    self.rules.message_times.entry(partition).or_default().insert(seen.offset, seen.time);
                }
                _ => {}
            }
            self.note_age(partition, &seen);
            self.note_committed(partition, &seen);
        }
        if is_output(self.stream_of(partition)) { self.on_output_committed(number, partition, before) } else { Ok(()) }
    }

    fn on_leads(&mut self, number: u64, partition: PartitionKey, leadership: Leadership) -> Result<(), String> {
        let Leadership { epoch, .. } = leadership;
        self.trace.tell(format!("{:?} server {number} leads {partition} in epoch {epoch}", self.now));
        self.rules.leaders.on_leads(partition, leadership)?;
        self.rules.queued.on_new_leader(partition, self.now);
        self.suspect(number, partition);
        self.check_kept(number, partition, Some(epoch))
    }

    /// Notes a stream, and which other rules apply to it.
    fn note_stream(&mut self, stream: &Stream) {
        if self.names.iter().any(|(id, name)| *name == stream.name && *id < stream.id) {
            self.namesakes.insert(stream.id);
        }
        self.names.insert(stream.id, stream.name.clone());
        if is_reserved(stream.name.as_str()) {
            self.reserved.insert(stream.id);
        } else if stream.overrides.retention_max_age == Some(AGE_MAX) {
            self.aging.insert(stream.id);
        }
        if stream.overrides.compact_enabled == Some(true) {
            self.compacted.insert(stream.id);
        }
    }

    /// Checks that a log has all messages that were acknowledged or read.
    pub(super) fn check_kept(
        &mut self,
        number: u64,
        partition: PartitionKey,
        before: Option<LeaderEpoch>,
    ) -> Result<(), String> {
        self.check_output(number, partition)?;
        if self.stream_of(partition) == DELETIONS {
            self.check_deleted_keys(number)?;
        }
        // The servers' own streams may have the same value more than once.
        if self.reserved.contains(&partition.stream) || self.is_given_up(partition) {
            return Ok(());
        }
        let Some(contents) = self.contents(number, partition)? else { return Ok(()) };
        let of_server = |broken: String| format!("server {number}: {broken}");
        self.rules.acked.check(partition, &contents, before).map_err(of_server)?;
        self.rules.readers.check(partition, &contents, before).map_err(of_server)?;
        let is_gap = |offset: Offset| self.end_of_gap(partition, offset) > offset;
        Offsets::check(partition, &contents, &is_gap).map_err(of_server)
    }

    /// The contents of a log; `None` if it cannot be read.
    pub(super) fn contents(&self, number: u64, partition: PartitionKey) -> Result<Option<Contents>, String> {
        let Some(found) = self.stored(number, partition, Offset::ZERO..Offset::MAX)? else { return Ok(None) };
        let replica = self.replica(number, partition);
        let Some(view) = replica.and_then(Replica::view) else { return Ok(None) };
        let offsets = view.log_start()..view.log_end();
        let records = found.seen.into_iter().map(|seen| (seen.offset, seen.value)).collect();
        let is_compacted = self.compacted.contains(&partition.stream);
        Ok(Some(Contents { offsets, records, damaged: found.damaged, is_compacted }))
    }

    /// The records of a server's log in a range; `None` if they cannot be read because the power has failed.
    pub(super) fn stored(
        &self,
        number: u64,
        partition: PartitionKey,
        offsets: Range<Offset>,
    ) -> Result<Option<ReadBack>, String> {
        let Some(server) = self.servers.get(&number).filter(|server| !server.power.is_off()) else { return Ok(None) };
        let replica = server.process.as_ref().and_then(|process| process.replicas().get(&partition));
        let Some((replica, view)) = replica.and_then(|replica| Some((replica, replica.view()?))) else {
            return Ok(None);
        };
        let found = server.power.volume.with_spare_files(|| read(view, offsets.start, offsets.end));
        if server.power.is_off() {
            return Ok(None);
        }
        let found = found.map_err(|nonsense| format!("{partition} on server {number}: {nonsense}"))?;
        // Records that a failed sync has cut off were never committed.
        match found.damaged.iter().find(|damaged| damaged.start < replica.high_watermark()) {
            Some(damaged) if !self.may_be_damaged(number, partition) => {
                Err(format!("{partition} on server {number} is damaged at {damaged:?}, and nothing flipped a bit"))
            }
            _ => Ok(Some(found)),
        }
    }
}
