//! What operators see of queues. The store has the state of each partition, and a leader that has loaded it knows a
//! newer one.

mod measuring;
mod positions;
mod survey;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::Queue;
use liftbridge_queues::{AskProgress, LeaderProgress, Progress, QueueError, StoreAction};
use liftbridge_types::StreamName;

use self::survey::QueueSurvey;
use crate::broker::QueueCalls;

/// How long a description waits for the leaders.
const LEADERS_TIMEOUT: Duration = Duration::from_secs(3);

/// A queue, and how far it has come.
#[derive(Clone, Debug)]
pub struct DescribedQueue {
    /// The queue.
    pub queue: Arc<Queue>,
    /// The names of its workers. A name is there as often as workers have it.
    pub workers: Vec<String>,
    /// Whether there may be more workers, because the leader of a partition has not answered.
    pub lacks_workers: bool,
    /// By stream name.
    pub partitions: Vec<QueuePartition>,
    /// Why it does not go on, or why the numbers may be old.
    pub troubles: Vec<String>,
}

/// A queue in one partition.
#[derive(Clone, Debug)]
pub struct QueuePartition {
    /// The stream.
    pub stream: StreamName,
    /// The state. It counts the messages as missed that retention has removed before they were delivered.
    pub progress: Progress,
    /// The offsets that were never delivered, without the delayed messages that the queue has found and that are not
    /// due. `None` if the leader has not answered, or the queue is beyond the end.
    pub backlog: Option<u64>,
    /// For how long the oldest message of the backlog has been due. Zero without a backlog. `None` if it is not known.
    pub backlog_age: Option<Duration>,
    /// For how long the oldest pending message has been pending.
    pub pending_for: Duration,
    /// Whether the leader has answered. Only it knows which messages the workers have.
    pub is_current: bool,
}

impl QueueCalls<'_> {
    /// Describes a queue.
    ///
    /// # Errors
    /// When its states cannot be read.
    #[boxed]
    pub async fn describe(self, _request: &Authorized<()>, queue: Arc<Queue>) -> Result<DescribedQueue, QueueError> {
        let stored = self.ask_store(queue.id, StoreAction::Describe, Vec::new()).await?;
        let mut survey = QueueSurvey::new(Arc::clone(&queue), self.partitions_of(&queue), stored.progress);
        let backlogs = self.complete_surveys(std::slice::from_mut(&mut survey), LEADERS_TIMEOUT).await;

        let mut troubles = BTreeSet::from_iter(survey.troubles());
        if queue.settings().is_paused {
            troubles.insert(format!("the queue is paused: `queues resume {}` lets it deliver again", queue.name));
        }
        troubles.extend(self.mirror_troubles(&queue));
        troubles.extend(self.owner_trouble(&queue).await);
        troubles.extend(self.replica_troubles(&queue));
        let gone = queue.streams.keys().filter(|name| self.broker.agreed(name.as_str()).is_none());
        troubles.extend(gone.map(|name| format!("the stream `{name}` does not exist")));
        let partitions = self.described_partitions(&survey, &backlogs);
        let troubles = troubles.into_iter().collect();
        Ok(DescribedQueue {
            queue,
            workers: survey.workers(),
            lacks_workers: survey.lacks_workers(),
            partitions,
            troubles,
        })
    }

    /// What each leader of the queue knows.
    pub(super) async fn ask_leaders(self, queue: &Queue) -> Vec<Result<LeaderProgress, QueueError>> {
        let ask = async |leader: Option<_>| {
            let leader = leader.ok_or_else(|| QueueError::unavailable("a partition has no leader"))?;
            self.node
                .member
                .ask(&leader, AskProgress { queue: queue.id, activates: false })
                .await
                .map_err(QueueError::unavailable)
        };
        join_all(self.leaders_of(queue).into_keys().map(ask)).await
    }

    pub(crate) async fn progress_here(self, AskProgress { queue, activates }: AskProgress) -> LeaderProgress {
        if activates
            && self.check_running().is_ok()
            && let Some(queue) = self.with_id(queue)
        {
            self.catch_up(&self.activate(&queue)).await;
        }
        let Some(active) = self.node.queues.get(queue) else { return LeaderProgress::default() };
        // A switch that hears of no running job relies on it that none begins after this answer.
        self.update_held_streams(&active);
        active.change(|inner| LeaderProgress {
            partitions: inner.dispatcher.progress(),
            workers: inner.dispatcher.worker_names().map(str::to_owned).collect(),
            trouble: inner
                .troubles
                .values()
                .map(|trouble| trouble.text.clone())
                .reduce(|one, next| format!("{one}; {next}")),
        })
    }
}
