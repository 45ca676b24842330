//! Passes the servers' reports to the rules, and reads the logs for that.

use std::ops::Range;

use liftbridge_metadata_raft::ClusterEvent;
use liftbridge_types::{AckPolicy, LeaderEpoch, Offset};

use super::World;
use crate::simulation::cluster::checkers::{Contents, Offsets, check_vouched, members};
use crate::simulation::cluster::process::Process;
use crate::simulation::cluster::replica::{Replica, is_irreconcilable};
use crate::simulation::cluster::words::{CURSORS, Leadership, PartitionKey, Said};
use crate::simulation::read_back::{ReadBack, read};

impl World {
    pub(super) fn judge(&mut self, number: u64, said: Said) -> Result<(), String> {
        self.trace.note(&format!("{number}: {said:?}"));
        match said {
            Said::Packet { .. } | Said::Expelled | Said::Superseded | Said::Refused => Ok(()),
            Said::Acked { partition, .. } if self.excused.contains(&partition) => Ok(()),
            Said::Acked { partition, leadership, publish, offset } => {
                let stored = self.stored(number, partition, offset..offset.next())?;
                let stored = stored.as_ref().and_then(|found| found.seen.first());
                self.rules.offsets.on_ack(partition, offset, &publish.value, stored.map(|seen| &seen.value[..]))?;
                if publish.expected_offset.is_some_and(|expected| expected != offset) {
                    return Err(format!("a message that was to be at {:?} is at {offset}", publish.expected_offset));
                }
                if publish.ack_policy == AckPolicy::All {
                    self.acked_at.insert(partition, self.now);
                    self.rules.acked.on_ack(partition, leadership.epoch, offset, &publish.value)?;
                }
                Ok(())
            }
            Said::Answered { request, leadership, receipt } => self.on_answered(number, request, leadership, &receipt),
            // The end of a damaged batch is not known.
            Said::Vouched { .. } if self.rotten == Some(number) => Ok(()),
            Said::Vouched { partition, vouching, end, durable_end } => {
                check_vouched(number, partition, vouching, end, durable_end)
            }
            Said::Committed { partition, end } => self.on_committed(number, partition, end),
            Said::Leads { partition, leadership } => self.on_leads(number, partition, leadership),
            Said::Offline { partition, reason } => {
                self.trace.tell(format!("{:?} {partition} is offline on server {number}: {reason}", self.now));
                if is_irreconcilable(&reason) && !self.excused.contains(&partition) {
                    return Err(format!("{partition} on server {number}: {reason}"));
                }
                self.rules.watermarks.on_closed(number, partition);
                self.producers.on_ended(number);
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
                Ok(())
            }
            Said::LetGo { partition, offsets, may_be_reset } => {
                if self.servers[&number].is_short.get() {
                    self.producers.endangered.insert((number, partition));
                }
                self.producers.on_let_go(number, partition, offsets.end);
                self.suspect(number, partition);
                self.on_let_go(number, partition, offsets, may_be_reset)
            }
            Said::Applied(applied) => {
                self.rules.agreed.on_applied(number, &applied)?;
                self.rules.activity.on_applied(&applied);
                self.note_streams(&applied.events);
                if applied.events.iter().any(|event| matches!(event, ClusterEvent::GroupChanged(_)))
                    && let Some(state) = self.servers[&number].process.as_ref().and_then(Process::state)
                {
                    self.rules.groups.on_known(number, &state)?;
                    self.rules.memberships.on_known(self.servers[&number].applied(), &members(&state));
                }
                self.rules.changes.on_applied(&applied)
            }
            Said::Decided { request, outcome } => {
                self.on_removal_decided(request, &outcome);
                self.rules.changes.on_answered(request, &outcome)?;
                self.decided.insert(request, outcome);
                Ok(())
            }
            Said::Told { request, told } => self.on_told(request, told),
        }
    }

    fn on_committed(&mut self, number: u64, partition: PartitionKey, end: Offset) -> Result<(), String> {
        let before = self.rules.watermarks.on_shown(number, partition, end)?;
        let Some(found) = self.stored(number, partition, before..end)? else { return Ok(()) };
        if self.excused.contains(&partition) {
            return Ok(());
        }
        for seen in found.seen {
            self.rules.replicas.on_committed(partition, number, seen.offset, &seen.value)?;
            self.note_age(partition, &seen);
            self.note_committed(partition, &seen);
        }
        Ok(())
    }

    fn on_leads(&mut self, number: u64, partition: PartitionKey, leadership: Leadership) -> Result<(), String> {
        let Leadership { epoch, .. } = leadership;
        self.trace.tell(format!("{:?} server {number} leads {partition} in epoch {epoch}", self.now));
        self.rules.leaders.on_leads(partition, leadership)?;
        self.suspect(number, partition);
        // With its older files it may begin to lead, and then has to find out that others have more.
        if self.set_back == Some(number) {
            return Ok(());
        }
        self.check_kept(number, partition, Some(epoch))
    }

    /// Notes the streams for which other rules apply.
    fn note_streams(&mut self, events: &[ClusterEvent]) {
        for event in events {
            match event {
                // The stream for positions may have the same value more than once.
                ClusterEvent::StreamCreated(stream) if stream.name.as_str() == CURSORS => {
                    self.cursors = Some(stream.id);
                }
                ClusterEvent::StreamCreated(stream) => {
                    if stream.overrides.compact_enabled == Some(true) {
                        self.compacted.insert(stream.id);
                    }
                    if stream.overrides.retention_max_age.is_some() {
                        self.aging.insert(stream.id);
                    }
                }
                _ => {}
            }
        }
    }

    /// Checks that a log has all messages that were acknowledged or read.
    pub(super) fn check_kept(
        &mut self,
        number: u64,
        partition: PartitionKey,
        before: Option<LeaderEpoch>,
    ) -> Result<(), String> {
        if self.excused.contains(&partition) || self.cursors == Some(partition.stream) {
            return Ok(());
        }
        let Some(contents) = self.contents(number, partition)? else { return Ok(()) };
        let of_server = |broken: String| format!("server {number}: {broken}");
        self.rules.acked.check(partition, &contents, before).map_err(of_server)?;
        self.rules.readers.check(partition, &contents, before).map_err(of_server)?;
        Offsets::check(partition, &contents).map_err(of_server)
    }

    /// The contents of a log; `None` if it cannot be read.
    pub(super) fn contents(&self, number: u64, partition: PartitionKey) -> Result<Option<Contents>, String> {
        let Some(found) = self.stored(number, partition, Offset::ZERO..Offset::MAX)? else { return Ok(None) };
        let replica = self.servers[&number].process.as_ref().and_then(|process| process.replicas().get(&partition));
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
            Some(damaged) if self.rotten != Some(number) => {
                Err(format!("{partition} on server {number} is damaged at {damaged:?}, and nothing flipped a bit"))
            }
            _ => Ok(Some(found)),
        }
    }
}
