//! Lets jobs go on while their partition gets another leader, or their server restarts.
//!
//! Ordinary writes have no tickets and no locks, so that a delivery needs no write and a crash frees its messages at
//! once. From [`Dispatcher::hand_over`] until the partition's next delivery, on any server, writes have both.

use std::ops::Range;

use liftbridge_coordinator::Millis;
use liftbridge_types::Offset;

use super::{Dispatcher, Receipt, StateFormat, WorkerId, WorkerKind, millis};
use crate::state::{ABSENT_WORKER, PendingRange, Phase, StreamPartition};
use crate::ticket::{Settlement, Verdict};

/// How long a worker has to reach the next leader, if its lock has run out while there was none.
const RECONNECT_TIME: Millis = 10_000;

impl Dispatcher {
    /// Saves the tickets and the locks of a partition for its next load. The receipt covers its verdicts too.
    pub fn hand_over(&mut self, stream_partition: StreamPartition) -> Option<Receipt> {
        // The worker of a queue with reports is this server.
        if self.format == StateFormat::Level17
            && !self.settings.reports
            && !std::mem::replace(&mut self.partitions.get_mut(&stream_partition)?.saves_tickets, true)
        {
            self.save_pages_with_tickets(stream_partition);
        }
        self.receipt(stream_partition)
    }

    /// The server stops. A partition without other replicas delivers until the end, and goes on saving its locks.
    pub fn begin_stop(&mut self) {
        self.is_stopping = true;
    }

    /// The partition delivers again, so its saved tickets will be out of date.
    pub(super) fn end_handover(&mut self, stream_partition: StreamPartition) {
        let Some(partition) = self.partitions.get_mut(&stream_partition) else { return };
        if self.is_stopping {
            self.schedule_save(stream_partition);
        } else if std::mem::take(&mut partition.saves_tickets) {
            self.save_pages_with_tickets(stream_partition);
            self.schedule_save(stream_partition);
        }
    }

    fn save_pages_with_tickets(&mut self, stream_partition: StreamPartition) {
        let with_tickets = self.pending.of(stream_partition).filter(|pending| pending.serial != 0);
        for offsets in Vec::from_iter(with_tickets.map(|pending| pending.offsets.clone())) {
            self.mark_dirty(stream_partition, &offsets);
            self.schedule_save(stream_partition);
        }
    }

    pub(super) fn saves_tickets(&self, stream_partition: StreamPartition) -> bool {
        self.partitions.get(&stream_partition).is_some_and(|partition| partition.saves_tickets)
    }

    /// Kafka's clients drop their acks when the leader changes. A lock would only make their records wait.
    pub(super) fn saves_ticket_of(&self, stream_partition: StreamPartition, pending: &PendingRange) -> bool {
        self.saves_tickets(stream_partition)
            && pending.holder().is_none_or(|worker| self.workers.kind_of(worker) != WorkerKind::ShareSession)
    }

    /// The lock of these messages was extended or released. That needs a write only while locks are saved.
    pub(super) fn on_lock_changed(&mut self, stream_partition: StreamPartition, offsets: &Range<Offset>) {
        if self.saves_tickets(stream_partition) {
            self.mark_dirty(stream_partition, offsets);
            self.schedule_save(stream_partition);
        }
    }

    /// The lock for a worker that has lost contact through no fault of its own.
    pub(super) fn inherited_lock(&self, until: Millis) -> Phase {
        // The former leader's clock may have been ahead.
        let until = until.min(self.now + millis(self.settings.lock)).max(self.now + RECONNECT_TIME);
        Phase::InFlight { worker: ABSENT_WORKER, until }
    }

    /// The worker has not come back. That may be the server's fault, so the attempt does not count. A late ack does.
    pub(super) fn end_inherited_lock(&mut self, stream_partition: StreamPartition, mut pending: PendingRange) {
        let serial = pending.serial;
        pending.release_lock();
        self.on_lock_changed(stream_partition, &pending.offsets);
        self.pending.put(stream_partition, PendingRange { serial, ..pending });
    }

    /// A connected worker that extends a lock still runs the job. If it has lost the lock, for example with its last
    /// connection, and the message was not redelivered, it holds the message again.
    pub fn reclaim(
        &mut self,
        worker: WorkerId,
        Settlement { stream_partition, offsets, serial, verdict }: &Settlement,
    ) {
        if *verdict != Verdict::Extend || *serial == 0 {
            return;
        }
        let is_free = |pending: &PendingRange| {
            pending.serial == *serial && pending.holder().is_none_or(|holder| holder == ABSENT_WORKER)
        };
        for pending in self.pending.cut(*stream_partition, offsets, is_free) {
            self.mark_dirty(*stream_partition, &pending.offsets);
            let phase = Phase::InFlight { worker, until: self.now + millis(self.settings.lock) };
            self.pending.put(*stream_partition, PendingRange { phase, ..pending });
        }
    }
}
