//! Surveys many queues at once for a link. A store or a leader that does not answer hides only its own queues.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use liftbridge_metadata_raft::Queue;
use liftbridge_queues::{Progress, QueueError, StoreAction, store_partition_of};
use liftbridge_types::StreamName;
use tokio::time::{Instant, timeout_at};

use super::LEADERS_TIMEOUT;
use super::survey::{QUESTIONS_AT_ONCE, QueueSurvey};
use crate::broker::QueueCalls;

const STORES_TIMEOUT: Duration = Duration::from_secs(3);

/// A queue, and its work in each stream that it delivers.
pub(crate) struct QueueWork {
    pub(crate) queue: Arc<Queue>,
    pub(crate) streams: BTreeMap<StreamName, StreamWork>,
}

/// The work of a queue in one stream.
#[derive(Default)]
pub(crate) struct StreamWork {
    pub(crate) partitions: Vec<Progress>,
    /// Whether workers have its messages, or could get them.
    pub(crate) has_workers: bool,
    /// Whether a job is locked, or its outcome is not stored. Also if a leader has not said.
    pub(crate) has_running_jobs: bool,
}

impl StreamWork {
    pub(crate) fn has_delivered(&self) -> bool {
        self.partitions.iter().any(|progress| progress.head.totals.delivered > 0)
    }
}

impl QueueCalls<'_> {
    /// One result for each queue, in another order.
    pub(crate) async fn survey_work(self, queues: Vec<Arc<Queue>>) -> Vec<Result<QueueWork, QueueError>> {
        let mut by_store = BTreeMap::<_, Vec<_>>::new();
        for queue in queues {
            by_store.entry(store_partition_of(queue.id)).or_default().push(queue);
        }
        let mut results = Vec::new();
        let mut surveys = Vec::new();
        for stored in join_all(by_store.values().map(|own| self.stored_surveys(own))).await.into_iter().flatten() {
            match stored {
                Ok(survey) => surveys.push(survey),
                Err(error) => results.push(Err(error)),
            }
        }
        if surveys.is_empty() {
            return results;
        }

        let backlogs = self.complete_surveys(&mut surveys, LEADERS_TIMEOUT).await;
        for survey in surveys {
            let mut streams = BTreeMap::<_, StreamWork>::new();
            for partition in self.described_partitions(&survey, &backlogs) {
                let progress = partition.progress;
                let leader = self.leader_of(progress.head.id.stream_partition);
                let is_known = leader.is_ok_and(|leader| survey.has_answer_of(&leader));
                let work = streams.entry(partition.stream).or_default();
                work.has_running_jobs |= !is_known || progress.in_flight > 0 || progress.has_unsaved_changes;
                work.partitions.push(progress);
            }
            if !survey.workers().is_empty() {
                for (stream, work) in &mut streams {
                    work.has_workers = work.has_running_jobs || !self.is_held(&survey.queue, stream.as_str());
                }
            }
            results.push(Ok(QueueWork { queue: survey.queue, streams }));
        }
        results
    }

    /// Reads the queues of one store.
    async fn stored_surveys(self, queues: &[Arc<Queue>]) -> Vec<Result<QueueSurvey, QueueError>> {
        let deadline = Instant::now() + STORES_TIMEOUT;
        let mut surveys = Vec::new();
        for turn in queues.chunks(QUESTIONS_AT_ONCE) {
            surveys.extend(join_all(turn.iter().map(|queue| self.stored_survey(queue, deadline))).await);
        }
        surveys
    }

    async fn stored_survey(self, queue: &Arc<Queue>, deadline: Instant) -> Result<QueueSurvey, QueueError> {
        let answer = timeout_at(deadline, self.ask_store(queue.id, StoreAction::Describe, Vec::new())).await;
        let stored = answer.map_err(|_| QueueError::unavailable("`__queues` has not answered in time"))??;
        Ok(QueueSurvey::new(Arc::clone(queue), self.partitions_of(queue), stored.progress))
    }
}
