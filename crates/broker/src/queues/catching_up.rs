//! A queue moves only when a worker asks. This brings the figures of a queue without workers up to date.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_queues::StreamPartition;
use tokio::time::{Instant, timeout_at};

use crate::broker::QueueCalls;
use crate::queue_state::{ActiveQueue, QueueInner, TakeStep};

/// An operator or a scrape waits meanwhile. The next one goes on where this one has stopped.
const TIME_MAX: Duration = Duration::from_millis(500);

impl QueueCalls<'_> {
    /// Counts the waiting messages as missed that have left their logs, and passes the delayed messages at the head of
    /// each backlog.
    pub(super) async fn catch_up(self, active: &Arc<ActiveQueue>) {
        let deadline = Instant::now() + TIME_MAX;
        active.wait_until(deadline, |inner| (inner.reconciled_version == inner.queue.version).then_some(())).await;
        let stream_partitions = active.change(|inner| {
            inner.drop_removed();
            inner.refresh_readable_ends();
            inner.stream_partitions()
        });
        for stream_partition in stream_partitions {
            pass_delayed(active, stream_partition, deadline).await;
        }
    }
}

async fn pass_delayed(active: &Arc<ActiveQueue>, stream_partition: StreamPartition, deadline: Instant) {
    let next_offset = |inner: &mut QueueInner| inner.dispatcher.head(stream_partition).map(|head| head.next_offset);
    while Instant::now() < deadline {
        let read_ended = pin!(active.read_ended.notified());
        let before = active.change(next_offset);
        match active.change(|inner| inner.look(stream_partition)) {
            TakeStep::Read(read) => {
                tokio::spawn(read.run(Arc::clone(active), None));
                let _ = timeout_at(deadline, read_ended).await;
            }
            TakeStep::Reading => {
                let _ = timeout_at(deadline, read_ended).await;
            }
            TakeStep::Again if active.change(next_offset) != before => tokio::task::yield_now().await,
            _ => return,
        }
    }
}
