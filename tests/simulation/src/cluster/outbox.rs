//! All messages and reports of a server go through here, so that a server without power cannot send any.
//! Only the world still learns of its commits.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use liftbridge_commitlog::FaultyVolume;
use liftbridge_types::Offset;
use parking_lot::Mutex;

use super::words::{PartitionKey, Said};

/// The power supply of a server, and the volume that depends on it.
#[derive(Clone, Debug)]
pub(super) struct Power {
    pub(super) volume: FaultyVolume,
    /// The number of the last storage operation that still has power.
    last_operation: Arc<AtomicU64>,
    /// How often the machine was started after a power cut.
    boots: Arc<AtomicU64>,
}

impl Power {
    /// Power that stays on.
    pub(super) fn new(volume: FaultyVolume) -> Self {
        Self { volume, last_operation: Arc::new(AtomicU64::new(u64::MAX)), boots: Arc::default() }
    }

    /// The number of the machine's present boot.
    pub(super) fn boot(&self) -> u64 {
        self.boots.load(Ordering::Relaxed)
    }

    /// Cuts the power after `operations` more storage operations.
    pub(super) fn cut_after(&self, operations: u64) {
        self.volume.cut_power(Some(operations));
        self.last_operation.store(self.volume.operation_count() + operations, Ordering::Relaxed);
    }

    /// Whether the server has tried an operation after the power was cut.
    pub(super) fn is_off(&self) -> bool {
        self.volume.operation_count() > self.last_operation.load(Ordering::Relaxed)
    }

    /// Loses all data that was not synced, and turns the power on again.
    pub(super) fn crash(&self) {
        self.volume.crash();
        self.boots.fetch_add(1, Ordering::Relaxed);
        self.last_operation.store(u64::MAX, Ordering::Relaxed);
    }
}

/// The messages and reports of a server that are not delivered yet. Clones share them.
#[derive(Clone, Debug)]
pub(super) struct Outbox {
    power: Power,
    said: Arc<Mutex<Vec<Said>>>,
}

impl Outbox {
    pub(super) fn new(power: Power) -> Self {
        Self { power, said: Arc::default() }
    }

    pub(super) fn has_power(&self) -> bool {
        !self.power.is_off()
    }

    pub(super) fn say(&self, said: Said) {
        if self.has_power() {
            self.said.lock().push(said);
        }
    }

    /// A partition acknowledges in its turn, and the commit is reported after all turns and the journal's sync. If the
    /// power fails in between, the ack has left the server, so the world must learn of the commit too.
    pub(super) fn say_committed(&self, partition: PartitionKey, end: Offset) {
        let said = if self.has_power() {
            Said::Committed { partition, end }
        } else {
            Said::CommittedAtPowerCut { partition, end }
        };
        self.said.lock().push(said);
    }

    pub(super) fn take(&self) -> Vec<Said> {
        std::mem::take(&mut *self.said.lock())
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_commitlog::Volume as _;
    use liftbridge_types::{PartitionId, StreamId};

    use super::*;

    #[test]
    fn a_server_without_power_reports_only_its_commits() {
        let partition = PartitionKey { stream: StreamId::new(1), partition: PartitionId::default() };
        let power = Power::new(FaultyVolume::new(1));
        let outbox = Outbox::new(power.clone());
        outbox.say_committed(partition, Offset::new(11));
        power.cut_after(0);
        assert!(power.volume.list_directories("streams").is_err());
        outbox.say(Said::Vacated { partition });
        outbox.say_committed(partition, Offset::new(13));
        assert!(matches!(outbox.take()[..], [Said::Committed { .. }, Said::CommittedAtPowerCut { .. }]));
    }
}
