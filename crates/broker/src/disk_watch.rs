//! What this server knows about its disk: the operations that have not returned, its speed, and its space.
//!
//! No method here touches the disk, so all of them return while it hangs.

mod watched_volume;

use std::sync::Arc;

use liftbridge_metadata_raft::{Disk, DiskSpeed};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::rules::DiskCheck;

/// The kinds of operations that are watched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DiskOperation {
    Write,
    Sync,
    /// Opens, creates, renames or removes a file. This may include several syncs, so its duration proves nothing.
    Directory,
}

/// What this server knows about its disk.
#[derive(Debug, Default)]
pub(crate) struct DiskWatch {
    operations: Mutex<Operations>,
    /// What the next heartbeat reports.
    pub(crate) report: Mutex<Disk>,
    is_out_of_service: watch::Sender<bool>,
}

#[derive(Debug, Default)]
struct Operations {
    /// The number of checks so far. It serves as the time, so an operation reads no clock.
    now: u64,
    /// Each thread has one of them at most.
    open: Vec<Begun>,
    /// The number of the syncs that have returned since the last check, and the sum of their durations.
    sync_count: u64,
    sync_sum: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Begun {
    operation: DiskOperation,
    at: u64,
}

/// An operation on the disk. It counts as returned when this is dropped.
#[derive(Debug)]
#[must_use]
pub struct OpenOperation {
    watch: Arc<DiskWatch>,
    begun: Begun,
}

impl DiskWatch {
    pub(crate) fn begin(self: &Arc<Self>, operation: DiskOperation) -> OpenOperation {
        let mut operations = self.operations.lock();
        let begun = Begun { operation, at: operations.now };
        operations.open.push(begun);
        OpenOperation { watch: Arc::clone(self), begun }
    }

    /// Makes the next check.
    pub(crate) fn check(&self) -> DiskCheck {
        let mut operations = self.operations.lock();
        let age_of = |operation| {
            let open = operations.open.iter().filter(|begun| begun.operation == operation);
            open.map(|begun| operations.now - begun.at).max()
        };
        let check = DiskCheck {
            write_age: age_of(DiskOperation::Write).max(age_of(DiskOperation::Sync)),
            directory_age: age_of(DiskOperation::Directory),
            sync_mean: operations.sync_sum.checked_div(operations.sync_count),
        };
        operations.now += 1;
        operations.sync_count = 0;
        operations.sync_sum = 0;
        check
    }

    /// The speed that this server has measured. The metadata has it only if most other disks do better.
    pub(crate) fn speed(&self) -> DiskSpeed {
        self.report.lock().speed
    }

    /// Whether the disk hangs and the lease is over. Other servers take over then. This one cannot store that news, so
    /// it would keep its clients waiting for ever. It has to send them away.
    pub(crate) fn is_out_of_service(&self) -> bool {
        *self.is_out_of_service.borrow()
    }

    pub(crate) fn set_out_of_service(&self, is_out: bool) {
        self.is_out_of_service.send_if_modified(|known| std::mem::replace(known, is_out) != is_out);
    }

    /// Returns as soon as [`Self::is_out_of_service`] is true.
    pub(crate) async fn until_out_of_service(&self) {
        // This cannot fail, because `self` has the sender.
        let _ = self.is_out_of_service.subscribe().wait_for(|is_out| *is_out).await;
    }

    /// Returns as soon as [`Self::is_out_of_service`] is false.
    pub(crate) async fn until_in_service(&self) {
        let _ = self.is_out_of_service.subscribe().wait_for(|is_out| !is_out).await;
    }
}

impl Drop for OpenOperation {
    fn drop(&mut self) {
        let mut operations = self.watch.operations.lock();
        if let Some(index) = operations.open.iter().position(|begun| *begun == self.begun) {
            operations.open.swap_remove(index);
        }
        if self.begun.operation == DiskOperation::Sync {
            operations.sync_count += 1;
            operations.sync_sum += operations.now - self.begun.at;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_finds_the_oldest_open_operation_and_the_syncs_since_the_last_one() {
        let watch = Arc::<DiskWatch>::default();
        let sync = watch.begin(DiskOperation::Sync);
        watch.check();
        let others = [DiskOperation::Write, DiskOperation::Directory].map(|operation| watch.begin(operation));
        assert_eq!(watch.check(), DiskCheck { write_age: Some(1), directory_age: Some(0), sync_mean: None });
        drop(sync);
        drop(watch.begin(DiskOperation::Sync));
        assert_eq!(watch.check(), DiskCheck { write_age: Some(1), directory_age: Some(1), sync_mean: Some(1) });
        drop(others);
        assert_eq!(watch.check(), DiskCheck::default());
    }
}
