//! Lets the partitions of a process work, and reports how their state has changed.

use std::collections::btree_map::Entry;
use std::ops::Range;
use std::sync::Arc;

use futures_util::FutureExt as _;
use liftbridge_broker::{Probe, ProducersQuery, ProducersReport, ReplicaProbe};
use liftbridge_commitlog::LogView;
use liftbridge_types::Offset;

use super::{Parts, Process};
use crate::cluster::checkers::Remainder;
use crate::cluster::replica::{Replica, Sight};
use crate::cluster::words::{PartitionKey, Said, Vouching};

impl Process {
    /// No task runs between the turns and the look. So the world knows of each commit before a reader does.
    pub(super) fn work_on_partitions(&mut self, probe: &Probe) {
        let entered = self.tasks.enter();
        let worked = if self.blocked().is_some() { Vec::new() } else { probe.work() };
        drop(entered);
        let present = probe.replicas();
        let key_of = |it: &ReplicaProbe| PartitionKey { stream: it.stream, partition: it.route().partition };
        for found in &present {
            let (key, parts) = (key_of(found), &self.parts);
            match self.replicas.entry(key) {
                Entry::Occupied(_) if !worked.iter().any(|it| Arc::ptr_eq(it, found)) => {}
                Entry::Occupied(known) => parts.watch(key, known.into_mut()),
                Entry::Vacant(new) => {
                    parts.witness.watch(key, found);
                    let incarnation = probe.incarnation().unwrap_or_default();
                    parts.watch(key, new.insert(Replica::new(found.clone(), parts.number, incarnation)));
                }
            }
        }
        if self.replicas.len() > present.len() {
            self.replicas.retain(|key, _| present.iter().any(|found| key_of(found) == *key));
        }
    }

    /// Reports a damaged range that a reader has found.
    pub(in crate::cluster) fn note_damage(&self, key: PartitionKey, offsets: Range<Offset>) {
        self.replicas.get(&key).inspect(|replica| replica.probe.on_damage(offsets));
    }

    /// All that a partition knows of producers, at the end of its log as `replicas` shows it afterwards.
    pub(in crate::cluster) fn producers(&mut self, key: PartitionKey) -> Option<ProducersReport> {
        let probe = self.probe()?;
        self.work_on_partitions(&probe);
        let replica = self.replicas.get(&key)?;
        let (log_end, report) = (replica.log_end(), replica.probe.producers(ProducersQuery::Latest(usize::MAX)));
        self.work_on_partitions(&probe);
        report.now_or_never()?.filter(|_| self.replicas.get(&key).is_some_and(|it| it.log_end() == log_end))
    }
}

impl Parts {
    fn watch(&self, partition: PartitionKey, replica: &mut Replica) {
        let say = |said| self.outbox.say(said);
        let mut before = std::mem::replace(&mut replica.sight, Sight::of(&replica.probe, replica.server));
        if before.release_count != replica.sight.release_count {
            // If the partition returns to this server, its log begins anew.
            before = Sight::default();
            (replica.log_start, replica.leadership_told) = (None, None);
            say(Said::Vacated { partition });
        }
        let log_start = replica.view().filter(|_| !replica.is_offline()).map(LogView::log_start);
        if let (Some(start), Some(end)) = (std::mem::replace(&mut replica.log_start, log_start), log_start)
            && start < end
        {
            // A follower whose log ends before its leader's log begins starts anew there.
            let is_reset = !replica.sight.leads && end > before.log_end;
            let offsets = replica.log_end().max(before.log_end).since(end);
            let bytes = replica.view().map_or(0, LogView::size_bytes);
            let remainder = (!is_reset).then_some(Remainder { offsets, bytes });
            say(Said::LetGo { partition, offsets: start..end, remainder });
        }
        if replica.probe.is_released() {
            (replica.sight.log_end, replica.sight.high_watermark) = (Offset::ZERO, Offset::ZERO);
            return;
        }
        let (end, log_end, leadership) = (replica.high_watermark(), replica.log_end(), replica.leadership());
        let leadership_told = std::mem::replace(&mut replica.leadership_told, leadership);
        if let Some(reason) = &replica.sight.offline
            && before.offline.is_none()
        {
            say(Said::Offline { partition, reason: reason.clone() });
        }
        if log_end < before.log_end {
            say(Said::Cut { partition, log: log_end..before.log_end });
        }
        if let Some(leadership) = leadership.filter(|_| leadership != leadership_told) {
            say(Said::Leads { partition, leadership });
        }
        // After a log was opened again, report its high watermark even if it is the same.
        let is_back = before.offline.is_some() && replica.sight.offline.is_none();
        if end != before.high_watermark || is_back {
            self.witness.on_vouched(partition, Vouching::Showing, end);
            self.outbox.say_committed(partition, end);
        }
    }
}
