//! The queues that are JetStream consumers. Each has one partition, so each call goes to one leader.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::Queue;
use liftbridge_queues::{AskProgress, Delivery, Progress, QueueError, RangeResult, Settlement, Take, TakeLimits};
use liftbridge_subject_index::{OffsetSet, SubjectFilter};
use liftbridge_types::{BrokerId, Offset};
use tokio::time::Instant;

use super::UseQueue;
use crate::broker::QueueCalls;
use crate::jetstream_state::ConsumerNeeds;
use crate::queue_state::ActiveQueue;

/// How long retention waits for a consumer's state to be loaded and saved.
const STATE_TIMEOUT: Duration = Duration::from_secs(1);

impl QueueCalls<'_> {
    /// The JetStream consumers whose names as queues begin with this text, by name.
    pub fn consumers(self, prefix: &str) -> Vec<Arc<Queue>> {
        let state = self.node.member.metadata.state();
        state.queues().with_prefix(prefix).filter(|queue| queue.is_jetstream_consumer()).cloned().collect()
    }

    /// The JetStream consumer with this name as a queue, as far as this server knows now.
    pub fn consumer(self, name: &str) -> Option<Arc<Queue>> {
        self.known(name).filter(|queue| queue.is_jetstream_consumer())
    }

    /// Takes messages from the leader of a consumer. With a count of 0 it locks nothing, and only waits until there is
    /// a message. Only then may the caller drop the future.
    ///
    /// # Errors
    /// When the leader cannot deliver messages.
    #[boxed]
    pub async fn take_for_consumer(
        self,
        request: &Authorized<UseQueue>,
        want: TakeLimits,
        wait: Duration,
    ) -> Result<Vec<Delivery>, QueueError> {
        let UseQueue(queue) = request.request();
        let take = Take {
            queue: queue.id,
            version: queue.version,
            owner: request.owner().cloned(),
            limit: want.count,
            bytes_max: want.bytes,
            wait,
            holds_others: false,
        };
        self.take_at(&self.leader_of_consumer(queue)?, take).await
    }

    /// Hands verdicts to the leader of a consumer, and waits until they are stored.
    #[boxed]
    pub async fn settle_for_consumer(
        self,
        request: &Authorized<UseQueue>,
        verdicts: Vec<Settlement>,
    ) -> Vec<RangeResult> {
        self.settle_at_leaders(request.request().0.id, verdicts).await
    }

    /// How far a consumer has come, according to its leader.
    ///
    /// # Errors
    /// When the leader has not loaded it.
    #[boxed]
    pub async fn consumer_progress(self, _request: &Authorized<()>, queue: &Queue) -> Result<Progress, QueueError> {
        let leader = self.leader_of_consumer(queue)?;
        let answer = self.node.member.ask(&leader, AskProgress { queue: queue.id, activates: true }).await;
        let mut answer = answer.map_err(QueueError::unavailable)?;
        let trouble = answer.trouble.unwrap_or_else(|| "its leader has not loaded the consumer yet".to_owned());
        answer.partitions.pop().ok_or(QueueError::Unavailable(trouble))
    }

    /// For how long a queue that is loaded here has had no worker and no verdict. `None` if it has had neither since it
    /// was loaded, or is not loaded.
    pub fn idle_time(self, queue: u64) -> Option<Duration> {
        self.node.queues.get(queue)?.change(|inner| match inner.dispatcher.worker_names().len() {
            0 => inner.worked_at.map(|worked_at| worked_at.elapsed()),
            _ => Some(Duration::ZERO),
        })
    }

    /// The messages that a consumer needs according to its saved state. This server must lead its stream. It loads the
    /// queue only if what is `known` may be outdated. `None` if the state is not available now.
    pub(crate) async fn needs_of_consumer(
        self,
        queue: &Arc<Queue>,
        known: Option<&ConsumerNeeds>,
    ) -> Option<ConsumerNeeds> {
        let id = self.partitions_of(queue).pop()?.id;
        let known = known.filter(|known| known.version == queue.version && known.head.is_some());
        let active = match (self.node.queues.get(queue.id), known) {
            (Some(active), Some(_)) => active,
            (None, Some(known)) => return Some(known.clone()),
            (_, None) => self.check_running().ok().map(|()| self.activate(queue))?,
        };
        let deadline = Instant::now() + STATE_TIMEOUT;
        active.wait_until(deadline, |inner| (inner.reconciled_version >= queue.version).then_some(())).await?;
        let mut receipt = None;
        let needs = active.change(|inner| {
            let is_current = inner.queue.version == queue.version && inner.serves(id.stream_partition);
            let head = *inner.dispatcher.head(id.stream_partition).filter(|head| is_current && head.id == id)?;
            if let Some(known) = known.filter(|known| known.head == Some(head)) {
                return Some(known.clone());
            }
            receipt = inner.dispatcher.receipt(id.stream_partition);
            let mut offsets = OffsetSet::from_iter(inner.dispatcher.unfinished_offsets(id.stream_partition));
            offsets.insert(head.next_offset..Offset::MAX);
            let filter = SubjectFilter(queue.settings().subjects.clone());
            let start = queue.streams.values().next().and_then(|it| it.starts.first().copied()).unwrap_or_default();
            Some(ConsumerNeeds { version: queue.version, filter, start, offsets: Arc::new(offsets), head: Some(head) })
        })?;
        active.is_saved_by(deadline, receipt).await.then_some(needs)
    }

    fn leader_of_consumer(self, queue: &Queue) -> Result<BrokerId, QueueError> {
        let leader = self.leaders_of(queue).into_keys().next().flatten();
        leader.ok_or_else(|| QueueError::unavailable("the stream has no leader"))
    }

    /// Has the advisories published for the messages that run out of attempts.
    pub(super) async fn advise_of_exhausted(self, active: &ActiveQueue) -> Infallible {
        loop {
            active.exhausted.notified().await;
            let (queue, exhausted) =
                active.change(|inner| (Arc::clone(&inner.queue), inner.dispatcher.take_exhausted()));
            if let Some(service) = self.node.jetstream_service() {
                service.advise(&queue, exhausted).await;
            }
        }
    }
}
