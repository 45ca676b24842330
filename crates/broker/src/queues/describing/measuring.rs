//! Measures queues for scrapes, the history, and the list of what needs attention. The server that keeps the states of
//! a queue does it, so idle queues count too.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_boxed::boxed;
use liftbridge_commitlog::kafka_time;
use liftbridge_queues::store_partition_of;
use tokio::time::{Instant, timeout, timeout_at};

use super::survey::QueueSurvey;
use super::{DescribedQueue, QueuePartition};
use crate::broker::QueueCalls;
use crate::node::Backlogs;
use crate::reports::QueueMetrics;

/// How long each step of a scrape waits: for the stores, the leaders, and the owners.
const STEP_TIMEOUT: Duration = Duration::from_secs(1);

impl QueueCalls<'_> {
    /// Measures the queues whose states are kept here, for the next scrape.
    #[boxed]
    pub async fn measure(self) {
        let mut surveys = self.local_surveys().await;
        let backlogs = self.complete_surveys(&mut surveys, STEP_TIMEOUT).await;

        let mut measured = Vec::new();
        let deadline = Instant::now() + STEP_TIMEOUT;
        for survey in &surveys {
            let queue = &survey.queue;
            // An owner may have to be looked up in a store that does not answer.
            let owner_lacks_right = timeout_at(deadline, self.owner_trouble(queue)).await.ok().map(|it| it.is_some());
            let worker_count = survey.worker_count();
            for own in self.described_partitions(survey, &backlogs).chunk_by(|one, next| one.stream == next.stream) {
                let mut sums = QueueMetrics::new(queue.name.clone(), own[0].stream.clone());
                for partition in own {
                    add(&mut sums, partition);
                }
                // The backlog of a held stream is that of another cluster, and must fire no alert here.
                let is_paused = queue.settings().is_paused || self.is_held(queue, own[0].stream.as_str());
                measured.push(QueueMetrics { worker_count, is_paused, owner_lacks_right, ..sums });
            }
        }
        *self.node.queues.measured.lock() = measured.into();
    }

    /// The queues whose states are kept here, with only the troubles of their leaders.
    #[boxed]
    pub(crate) async fn describe_kept(self) -> Vec<DescribedQueue> {
        let mut surveys = self.local_surveys().await;
        let backlogs = self.complete_surveys(&mut surveys, STEP_TIMEOUT).await;
        self.described_queues(&surveys, &backlogs)
    }

    /// The same with only [their counts](Self::count_surveys).
    #[boxed]
    pub(crate) async fn count_kept(self) -> Vec<DescribedQueue> {
        let mut surveys = self.local_surveys().await;
        let backlogs = self.count_surveys(&mut surveys, STEP_TIMEOUT).await;
        self.described_queues(&surveys, &backlogs)
    }

    /// How many queues have their states here.
    pub(crate) fn kept_queue_count(self) -> usize {
        let partitions = Vec::from_iter(self.local_store_partitions());
        self.all().iter().filter(|queue| partitions.contains(&store_partition_of(queue.id))).count()
    }

    fn described_queues(self, surveys: &[QueueSurvey], backlogs: &Backlogs) -> Vec<DescribedQueue> {
        let describe = |survey: &QueueSurvey| DescribedQueue {
            queue: Arc::clone(&survey.queue),
            workers: survey.workers(),
            lacks_workers: survey.lacks_workers(),
            partitions: self.described_partitions(survey, backlogs),
            troubles: survey.troubles(),
        };
        surveys.iter().map(describe).collect()
    }

    /// The queues of the local stores that answer in time.
    async fn local_surveys(self) -> Vec<QueueSurvey> {
        let mut surveys = Vec::new();
        let _ = timeout(STEP_TIMEOUT, self.add_stored_surveys(&mut surveys)).await;
        surveys
    }

    /// Adds the queues of each local store. If the caller stops waiting, it has those of the stores that have answered.
    async fn add_stored_surveys(self, surveys: &mut Vec<QueueSurvey>) {
        let queues = self.all();
        let now = kafka_time(self.node.replicas.clock.now());
        for partition in Vec::from_iter(self.local_store_partitions()) {
            let mut own = Vec::from_iter(queues.iter().filter(|queue| store_partition_of(queue.id) == partition));
            own.truncate(QueueMetrics::COUNT_MAX - surveys.len());
            if own.is_empty() {
                continue;
            }
            let Ok(store) = self.store(partition).await else { continue };
            let read = store.apply(|store| Vec::from_iter(own.iter().map(|queue| store.progress(queue.id, now))));
            let Ok((states, _)) = read.await else { continue };
            for (queue, stored) in own.into_iter().zip(states) {
                surveys.push(QueueSurvey::new(Arc::clone(queue), self.partitions_of(queue), stored));
            }
        }
    }
}

fn add(sums: &mut QueueMetrics, partition: &QueuePartition) {
    let progress = &partition.progress;
    sums.backlog = sums.backlog.zip(partition.backlog).map(|(sum, backlog)| sum + backlog);
    sums.backlog_age = sums.backlog_age.zip(partition.backlog_age).map(|(highest, age)| highest.max(age));
    sums.delayed += progress.delayed;
    sums.blocked += progress.blocked;
    sums.pending += progress.pending_count();
    sums.waiting += progress.waiting;
    sums.dead_lettering += progress.dead_lettering;
    sums.pending_for = sums.pending_for.max(partition.pending_for);
    sums.totals = sums.totals.plus(progress.head.totals);
}
