//! What operators see of queues. The store has the state of each partition, and a leader that has loaded it knows a
//! newer one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use liftbridge_auth::Authorized;
use liftbridge_commitlog::kafka_time;
use liftbridge_metadata_raft::Queue;
use liftbridge_queues::{
    AskProgress, Head, LeaderProgress, Progress, QueueError, StateId, StoreAction, store_partition_of,
};
use liftbridge_types::{LeaderEpoch, PartitionId, StreamId, StreamName};
use tokio::time::{Instant, timeout, timeout_at};

use super::InputPartition;
use crate::broker::QueueCalls;
use crate::reports::CommittedOffsets;
use crate::reports::QueueMetrics;

/// How long a scrape waits for the stores.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(1);

/// A queue, and how far it has come.
#[derive(Clone, Debug)]
pub struct DescribedQueue {
    /// The queue.
    pub queue: Arc<Queue>,
    /// The names of its workers, each once.
    pub workers: Vec<String>,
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
    /// The offsets that were never delivered. `None` if the leader has not answered.
    pub backlog: Option<u64>,
    /// For how long the oldest pending message has been pending.
    pub pending_for: Duration,
}

type Logs = BTreeMap<(StreamId, PartitionId), CommittedOffsets>;

impl QueueCalls<'_> {
    /// Describes a queue.
    ///
    /// # Errors
    /// When its states cannot be read.
    pub async fn describe(self, _request: &Authorized<()>, queue: Arc<Queue>) -> Result<DescribedQueue, QueueError> {
        let partitions = self.partitions_of(&queue);
        let (stored, answers, logs) = tokio::join!(
            self.ask_store(queue.id, StoreAction::Describe, Vec::new()),
            self.ask_leaders(&queue),
            self.logs_of(partitions.iter())
        );
        let mut states = by_id(stored?.progress);
        let mut workers = BTreeSet::new();
        let mut troubles = BTreeSet::new();
        for answer in answers {
            let LeaderProgress { partitions, workers: names, trouble } = answer.unwrap_or_else(|error| {
                LeaderProgress { trouble: Some(error.to_string()), ..LeaderProgress::default() }
            });
            // A deposed leader may still answer with the state of an earlier load.
            let is_newest = |loaded: &Progress| {
                states.get(&loaded.head.id).is_none_or(|stored| stored.head.term <= loaded.head.term)
            };
            let newest = Vec::from_iter(partitions.into_iter().filter(is_newest));
            states.extend(by_id(newest));
            // The only worker of a queue with reports is the server itself.
            if !queue.settings().reports {
                workers.extend(names);
            }
            troubles.extend(trouble);
        }
        troubles.extend(self.owner_trouble(&queue).await);
        let gone = queue.streams.keys().filter(|name| self.broker.agreed(name.as_str()).is_none());
        troubles.extend(gone.map(|name| format!("the stream `{name}` does not exist")));
        let partitions = partitions.iter().map(|input| self.partition(input, &mut states, &logs)).collect();
        Ok(DescribedQueue {
            queue,
            workers: workers.into_iter().collect(),
            partitions,
            troubles: troubles.into_iter().collect(),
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

    pub(crate) fn progress_here(self, AskProgress { queue, activates }: AskProgress) -> LeaderProgress {
        if activates
            && self.check_running().is_ok()
            && let Some(queue) = self.with_id(queue)
        {
            self.activate(&queue);
        }
        let Some(active) = self.node.queues.get(queue) else { return LeaderProgress::default() };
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

    async fn logs_of(self, partitions: impl Iterator<Item = &InputPartition>) -> Logs {
        let partitions =
            partitions.map(|input| (input.id.stream_partition.stream, input.id.stream_partition.partition));
        self.node.ask_committed(partitions.collect()).await.into_iter().collect()
    }

    fn partition(
        self,
        input: &InputPartition,
        states: &mut BTreeMap<StateId, Progress>,
        logs: &Logs,
    ) -> QueuePartition {
        let InputPartition { id, stream, start, .. } = input;
        let mut progress =
            states.remove(id).unwrap_or_else(|| Progress::of(Head::new(*id, LeaderEpoch::default(), *start)));
        let log = logs.get(&(id.stream_partition.stream, id.stream_partition.partition));
        if let Some(log) = log {
            progress.head.totals.missed += log.start.since(progress.head.next_offset);
            progress.oldest = progress.oldest.max(log.start);
        }

        let now = kafka_time(self.node.replicas.clock.now());
        let pending_for =
            progress.pending_since.and_then(|since| u64::try_from(now.saturating_sub(since)).ok()).unwrap_or(0);
        let backlog = log.map(|log| {
            let rest = progress.head.next_offset.max(log.start)..log.message_end;
            self.node.messages_in(stream.name.as_str(), id.stream_partition.partition, log, &rest)
        });
        QueuePartition {
            stream: stream.name.clone(),
            progress,
            backlog,
            pending_for: Duration::from_millis(pending_for),
        }
    }

    /// Measures the queues whose states are kept here, for the next scrape. So queues without workers count too.
    pub async fn measure(self) {
        let stores = BTreeSet::from_iter(self.local_store_partitions());
        let mut queues = self.all();
        let mut states = BTreeMap::new();
        let mut read = BTreeSet::new();
        let reading = async {
            for partition in stores {
                let own = queues.iter().filter(|queue| store_partition_of(queue.id) == partition);
                let Ok(store) = self.store(partition).await else { continue };
                if let Ok((progress, _)) =
                    store.apply(|it| Vec::from_iter(own.flat_map(|queue| it.progress(queue.id)))).await
                {
                    states.extend(by_id(progress));
                    read.insert(partition);
                }
            }
        };
        let _ = timeout(SCRAPE_TIMEOUT, reading).await;
        queues.retain(|queue| read.contains(&store_partition_of(queue.id)));
        let partitions = Vec::from_iter(queues.iter().map(|queue| self.partitions_of(queue)));
        let logs = self.logs_of(partitions.iter().flatten()).await;
        let mut measured = Vec::new();
        let deadline = Instant::now() + SCRAPE_TIMEOUT;
        for (queue, partitions) in queues.iter().zip(&partitions) {
            // An owner may have to be looked up in a store that does not answer.
            let is_blocked = timeout_at(deadline, self.owner_trouble(queue)).await.ok().map(|it| it.is_some());
            for own in partitions.chunk_by(|one, next| one.stream.id == next.stream.id) {
                let mut sums = QueueMetrics::new(queue.name.clone(), own[0].stream.name.clone());
                for QueuePartition { progress, backlog, pending_for, .. } in
                    own.iter().map(|input| self.partition(input, &mut states, &logs))
                {
                    sums.backlog = sums.backlog.zip(backlog).map(|(sum, backlog)| sum + backlog);
                    sums.pending += progress.pending_count();
                    sums.dead_lettering += progress.dead_lettering;
                    sums.pending_for = sums.pending_for.max(pending_for);
                    sums.totals = sums.totals.plus(progress.head.totals);
                }
                measured.push(QueueMetrics { is_blocked, ..sums });
            }
        }
        *self.node.queues.measured.lock() = measured.into();
    }
}

fn by_id(progress: Vec<Progress>) -> BTreeMap<StateId, Progress> {
    progress.into_iter().map(|progress| (progress.head.id, progress)).collect()
}
