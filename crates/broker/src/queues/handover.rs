//! Saves the tickets and the locks of running jobs before a planned change of leader, and before a stop.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::broker::QueueCalls;
use crate::queue_state::PartitionReader;
use crate::streams::LocalPartition;

/// Publishes to the partitions wait meanwhile. After this time the jobs may run again, as after a crash.
const SAVE_TIMEOUT: Duration = Duration::from_secs(2);

impl QueueCalls<'_> {
    /// Call it while these partitions deliver nothing, and before `__queues` stops taking writes.
    pub(crate) async fn hand_over(self, partitions: &[Arc<LocalPartition>]) {
        let addresses = BTreeSet::from_iter(partitions.iter().map(|partition| Arc::as_ptr(partition).addr()));
        self.hand_over_where(|reader| addresses.contains(&Arc::as_ptr(&reader.partition).addr())).await;
    }

    /// The same for all partitions that this server still leads, when it stops.
    pub(crate) async fn hand_over_all(self) {
        for active in self.node.queues.loaded() {
            active.change(|inner| inner.dispatcher.begin_stop());
        }
        self.hand_over_where(|_| true).await;
    }

    async fn hand_over_where(self, is_wanted: impl Fn(&PartitionReader) -> bool) {
        let deadline = Instant::now() + SAVE_TIMEOUT;
        let queues = self.node.queues.loaded();
        let receipts = Vec::from_iter(queues.iter().map(|active| active.change(|inner| inner.hand_over(&is_wanted))));
        for (active, receipts) in queues.iter().zip(receipts) {
            for receipt in receipts {
                if !active.is_saved_by(deadline, Some(receipt)).await {
                    tracing::warn!(queue = ?active.name(), "locks were not saved in time: running jobs may run again");
                    break;
                }
            }
        }
    }
}
