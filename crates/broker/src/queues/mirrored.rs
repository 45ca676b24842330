//! Queues whose streams are mirrors, or were before a failover.

use liftbridge_auth::Authorized;
use liftbridge_metadata_raft::Queue;
use liftbridge_queues::{QueueError, failed_stream};

use super::{StoredDeadLetter, named_streams, sources};
use crate::broker::QueueCalls;
use crate::queue_state::ActiveQueue;
use crate::queue_state::topic_filter::stays_in_its_cluster;
use crate::streams::Inflow;

fn moved_text(stream: &str) -> String {
    format!("the queue has moved to another cluster with `{stream}`")
}

impl QueueCalls<'_> {
    pub(super) fn is_mirror(self, stream: &str) -> bool {
        let inflow = self.broker.agreed(stream).and_then(|stream| Inflow::of(&stream.overrides.topic_configs));
        inflow == Some(Inflow::Link)
    }

    fn reads_mirror(self, queue: &Queue) -> bool {
        queue.streams.keys().any(|stream| self.is_mirror(stream.as_str()))
    }

    /// Until the links have started, any queue on a mirror may have moved.
    fn has_moved(self, queue: &Queue, stream: &str) -> bool {
        self.is_mirror(stream)
            && !stays_in_its_cluster(queue)
            && self.node.link_service().is_none_or(|links| links.has_queue_moved(stream, queue.name.as_str()))
    }

    /// Whether another cluster does the work of a queue in one of the streams that it delivers. The reports in a mirror
    /// are always handled by its source.
    pub(super) fn is_held(self, queue: &Queue, stream: &str) -> bool {
        if queue.settings().reports { self.is_mirror(stream) } else { self.has_moved(queue, stream) }
    }

    /// Tells the dispatcher which streams are held now.
    pub(super) fn update_held_streams(self, active: &ActiveQueue) {
        // The metadata is read under the lock of the queue, so that an older answer cannot replace a newer one.
        active.change(|inner| {
            let held = sources(&inner.queue).filter(|(name, _)| self.is_held(&inner.queue, name));
            let held = held.filter_map(|(name, _)| self.broker.agreed(name)).map(|stream| stream.id).collect();
            let released = inner.dispatcher.set_held_streams(held);
            if released.is_empty() {
                return;
            }
            // A link may have replaced these states since they were loaded, and workers wait for them already.
            for stream_partition in inner.stream_partitions() {
                let is_copy = inner.dispatcher.head(stream_partition).is_some_and(|head| head.totals.delivered == 0);
                if is_copy && released.contains(&stream_partition.stream) {
                    inner.unload(stream_partition);
                }
            }
            active.reconcile_wanted.notify_one();
        });
    }

    /// What a description says about held streams, and about a stream for reports that has stayed behind.
    pub(super) fn mirror_troubles(self, queue: &Queue) -> Vec<String> {
        let mut troubles = Vec::new();
        for (stream, _) in sources(queue) {
            if self.has_moved(queue, stream) {
                troubles.push(format!("{}, and delivers nothing from it here: see `links status`", moved_text(stream)));
            } else if self.is_held(queue, stream) {
                troubles.push(format!("`{stream}` is a mirror, so its source handles the reports until a failover"));
            }
        }
        if queue.settings().reports && sources(queue).next().is_none() && !self.reads_mirror(queue) {
            let name = queue.name.as_str();
            let letters = queue.settings().dead_letter.as_ref().map_or("drop", |stream| stream.as_str());
            troubles.push(format!(
                "`{}` was not mirrored, so no report is handled: `queues alter {name} --dead-letter {letters}` adds it",
                failed_stream(name)
            ));
        }
        troubles
    }

    /// Refuses to replay or discard letters whose work has moved. The next copy from the other cluster would undo it.
    pub(super) fn check_not_moved(self, queue: &Queue, letters: &[StoredDeadLetter]) -> Result<(), QueueError> {
        let moved = Vec::from_iter(named_streams(queue).filter(|stream| self.has_moved(queue, stream)));
        let have_all_moved = moved.len() == named_streams(queue).count();
        for stream in moved {
            if have_all_moved || letters.iter().any(|stored| stored.letter.origin.stream == stream) {
                let text = format!("{}: replay or discard its dead letters there", moved_text(stream));
                return Err(QueueError::Invalid(text));
            }
        }
        Ok(())
    }

    /// Creates a dead letter or retry stream that did not come along with a copied queue. The caller has checked that
    /// the owner of the queue may publish to it.
    pub(super) async fn make_missing_target(self, queue: &Queue, target: &str) -> Result<(), QueueError> {
        if self.broker.agreed(target).is_some() || !self.has_come_by_link(queue) {
            return Ok(());
        }
        if self.reads_mirror(queue) {
            return Err(QueueError::unavailable(format_args!(
                "`{target}` does not exist, and its name is kept for its mirror while the queue reads a mirror"
            )));
        }
        self.check_target(queue, target).map_err(QueueError::Invalid)?;
        self.make_stream(Authorized::internal(self.own_stream_request(queue, target)?)).await?;
        tracing::info!(queue = ?queue.name.as_str(), stream = target, "created a stream that a copied queue lacked");
        Ok(())
    }

    /// Its owner would not tell, because `queues give` changes that.
    fn has_come_by_link(self, queue: &Queue) -> bool {
        let state = self.node.member.metadata.state();
        queue.creator.is_none() && queue.streams.keys().any(|name| state.links().streams.contains_key(name.as_str()))
    }
}
