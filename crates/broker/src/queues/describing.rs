//! What operators see of queues. The store has the state of each partition, and a leader that has loaded it knows a
//! newer one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use liftbridge_auth::Authorized;
use liftbridge_commitlog::kafka_time;
use liftbridge_metadata_raft::Queue;
use liftbridge_queues::{AskProgress, Head, LedProgress, Progress, QueueError, StateId, StoreAction, home_of};
use liftbridge_types::{LeaderEpoch, PartitionId, StreamId, StreamName};
use tokio::time::{Instant, timeout, timeout_at};

use super::Queued;
use crate::broker::QueueCalls;
use crate::reports::CommittedOffsets;
use crate::reports::QueueLoad;

/// How long a scrape waits for the stores.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(1);

/// A queue, and how far it has come.
#[derive(Clone, Debug)]
pub struct DescribedQueue {
    /// The queue.
    pub queue: Arc<Queue>,
    /// The names of its members, each once.
    pub members: Vec<String>,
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
    /// The state. It counts the messages as missed that retention has removed before they were given.
    pub progress: Progress,
    /// The offsets that were never given. `None` if the leader has not answered.
    pub backlog: Option<u64>,
    /// For how long the oldest open message has been open.
    pub open_for: Duration,
}

type Logs = BTreeMap<(StreamId, PartitionId), CommittedOffsets>;

impl QueueCalls<'_> {
    /// Describes a queue.
    ///
    /// # Errors
    /// When its states cannot be read.
    pub async fn describe(self, _request: &Authorized<()>, queue: Arc<Queue>) -> Result<DescribedQueue, QueueError> {
        let partitions = self.partitions_of(&queue);
        let (stored, led, logs) = tokio::join!(
            self.ask_store(queue.id, StoreAction::Describe, Vec::new()),
            self.ask_leaders(&queue),
            self.logs_of(partitions.iter())
        );
        let mut states = by_id(stored?.progress);
        let (mut members, mut troubles) = (BTreeSet::new(), BTreeSet::new());
        for answer in led {
            let LedProgress { partitions, members: names, trouble } = answer
                .unwrap_or_else(|error| LedProgress { trouble: Some(error.to_string()), ..LedProgress::default() });
            let is_newest =
                |it: &Progress| states.get(&it.head.id).is_none_or(|stored| stored.head.term <= it.head.term);
            let newest = Vec::from_iter(partitions.into_iter().filter(is_newest));
            states.extend(by_id(newest));
            members.extend(names.into_iter().filter(|_| !queue.settings().reports));
            troubles.extend(trouble);
        }
        troubles.extend(self.owner_trouble(&queue).await);
        let gone = queue.streams.keys().filter(|name| self.broker.agreed(name.as_str()).is_none());
        troubles.extend(gone.map(|name| format!("the stream `{name}` does not exist")));
        let partitions = partitions.iter().map(|queued| self.partition(queued, &mut states, &logs)).collect();
        Ok(DescribedQueue {
            queue,
            members: members.into_iter().collect(),
            partitions,
            troubles: troubles.into_iter().collect(),
        })
    }

    /// What each leader of the queue knows.
    pub(super) async fn ask_leaders(self, queue: &Queue) -> Vec<Result<LedProgress, QueueError>> {
        let ask = async |leader: Option<_>| {
            let leader = leader.ok_or_else(|| QueueError::unavailable("a partition has no leader"))?;
            self.node
                .member
                .ask(&leader, AskProgress { queue: queue.id, wakes: false })
                .await
                .map_err(QueueError::unavailable)
        };
        join_all(self.leaders_of(queue).into_keys().map(ask)).await
    }

    pub(crate) fn progress_here(self, AskProgress { queue, wakes }: AskProgress) -> LedProgress {
        if let Some(queue) = self.with_id(queue).filter(|_| wakes && self.check_running().is_ok()) {
            self.led(&queue);
        }
        let Some(led) = self.node.queues.get(queue) else { return LedProgress::default() };
        led.change(|it| LedProgress {
            partitions: it.dispatcher.progress(),
            members: it.dispatcher.member_names().map(str::to_owned).collect(),
            trouble: it
                .troubles
                .values()
                .map(|trouble| trouble.text.clone())
                .reduce(|one, next| format!("{one}; {next}")),
        })
    }

    async fn logs_of(self, partitions: impl Iterator<Item = &Queued>) -> Logs {
        let partitions = partitions.map(|it| (it.id.place.stream, it.id.place.partition));
        self.node.ask_committed(partitions.collect()).await.into_iter().collect()
    }

    fn partition(self, queued: &Queued, states: &mut BTreeMap<StateId, Progress>, logs: &Logs) -> QueuePartition {
        let Queued { id, stream, start, .. } = queued;
        let mut progress =
            states.remove(id).unwrap_or_else(|| Progress::of(Head::new(*id, LeaderEpoch::default(), *start)));
        let log = logs.get(&(id.place.stream, id.place.partition));
        if let Some(log) = log {
            progress.head.totals.missed += log.start.since(progress.head.reach);
            progress.oldest = progress.oldest.max(log.start);
        }
        let now = kafka_time(self.node.replicas.clock.now());
        let open_for = progress.open_since.and_then(|since| u64::try_from(now.saturating_sub(since)).ok()).unwrap_or(0);
        let backlog = log.map(|log| {
            let rest = progress.head.reach.max(log.start)..log.message_end;
            self.node.messages_in(stream.name.as_str(), id.place.partition, log, &rest)
        });
        QueuePartition { stream: stream.name.clone(), progress, backlog, open_for: Duration::from_millis(open_for) }
    }

    /// Measures the queues whose states are kept here, for the next scrape. So queues without members count too.
    pub async fn measure(self) {
        let (stores, mut queues, mut states) = (BTreeSet::from_iter(self.led_stores()), self.all(), BTreeMap::new());
        let mut read = BTreeSet::new();
        let reading = async {
            for partition in stores {
                let own = queues.iter().filter(|queue| home_of(queue.id) == partition);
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
        queues.retain(|queue| read.contains(&home_of(queue.id)));
        let partitions = Vec::from_iter(queues.iter().map(|queue| self.partitions_of(queue)));
        let (logs, mut loads) = (self.logs_of(partitions.iter().flatten()).await, Vec::new());
        let deadline = Instant::now() + SCRAPE_TIMEOUT;
        for (queue, partitions) in queues.iter().zip(&partitions) {
            // An owner may have to be looked up in a store that does not answer.
            let is_blocked = timeout_at(deadline, self.owner_trouble(queue)).await.ok().map(|it| it.is_some());
            for own in partitions.chunk_by(|one, next| one.stream.id == next.stream.id) {
                let mut load = QueueLoad::new(queue.name.clone(), own[0].stream.name.clone());
                for QueuePartition { progress, backlog, open_for, .. } in
                    own.iter().map(|it| self.partition(it, &mut states, &logs))
                {
                    load.backlog = load.backlog.zip(backlog).map(|(sum, backlog)| sum + backlog);
                    (load.open, load.leaving) = (load.open + progress.open_count(), load.leaving + progress.leaving);
                    (load.open_for, load.totals) =
                        (load.open_for.max(open_for), load.totals.plus(progress.head.totals));
                }
                loads.push(QueueLoad { is_blocked, ..load });
            }
        }
        *self.node.queues.measured.lock() = loads.into();
    }
}

fn by_id(progress: Vec<Progress>) -> BTreeMap<StateId, Progress> {
    progress.into_iter().map(|progress| (progress.head.id, progress)).collect()
}
