//! The queues that are JetStream consumers. Each has one partition, so each call goes to one leader.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::Queue;
use liftbridge_queues::{AskProgress, Delivery, Progress, QueueError, RangeResult, Settlement, Take, TakeLimits};
use liftbridge_types::BrokerId;

use super::UseQueue;
use crate::broker::QueueCalls;
use crate::queue_state::ActiveQueue;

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
