//! Removes the beginning of a log, after a user had everything before some offset removed.
//!
//! The new start is committed to the metadata log, and not only told by the leader. So it also holds for later
//! leaders, and for replicas that are down or closed meanwhile: they remove the records when they open their log.

use liftbridge_commitlog::AppendError;
use liftbridge_types::Offset;

use crate::housekeeping::begin_at::begin_at;
use crate::housekeeping::maintenance::LogMaintenance;

impl LogMaintenance<'_> {
    /// Removes the records before the committed start, which the log must reach.
    pub(crate) fn trim(&mut self, start: Offset) -> Result<(), AppendError> {
        let route = self.partition.route();
        tracing::info!(stream = %route.stream, partition = %route.partition, %start,
            "the local files begin at this offset from now on");
        let open = &mut self.replica.open;
        open.log.set_removal_rules(self.partition.context.server.removal_rules(self.settings));
        let trimmed = begin_at(&mut open.log, (&mut open.producers, &mut open.damaged), start);
        // Nothing else plans a parking for an idle log, which brings the file of its subject index up to date.
        if std::mem::take(&mut open.parked) && open.context.indexing.get().is_some() {
            self.partition.touch();
        }
        self.replica.follow_log_start();
        self.tolerate_shortage(trimmed)
    }
}
