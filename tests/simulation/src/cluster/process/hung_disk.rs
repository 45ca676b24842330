//! A disk that does not answer. No sync may block the world's thread. So the work that would wait for the disk gets no
//! turn, and the broker's disk watch sees a sync that stays open. The tasks go on, and so do the heartbeats.

use std::any::Any;

use super::Process;

/// The work that waits for a hung disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cluster) enum Blocked {
    Partitions,
    PartitionsAndRaft,
}

#[derive(Debug)]
pub(super) struct HungDisk {
    blocked: Blocked,
    _open_sync: Box<dyn Any>,
}

impl Process {
    /// Does nothing before the metadata is open.
    pub(in crate::cluster) fn hang_disk(&mut self, blocked: Blocked) {
        let _entered = self.tasks.enter();
        self.hung_disk = self.probe().map(|probe| HungDisk { blocked, _open_sync: Box::new(probe.begin_sync()) });
    }

    /// Lets the open sync return.
    pub(in crate::cluster) fn release_disk(&mut self) {
        let _entered = self.tasks.enter();
        self.hung_disk = None;
    }

    /// `None` while its disk answers.
    pub(in crate::cluster) fn blocked(&self) -> Option<Blocked> {
        self.hung_disk.as_ref().map(|disk| disk.blocked)
    }
}
