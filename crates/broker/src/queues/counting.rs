//! Counts the unfinished jobs before a position, so that a command can say what it would lose.
//!
//! The stored states are enough for that. They lack only deliveries and unconfirmed outcomes, and those jobs count as
//! unfinished either way.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::Queue;
use liftbridge_partition::Isolation;
use liftbridge_queues::{DelayedMessages, Head, QueueError, State, StateId, StoreAction, Unfinished};
use liftbridge_types::{LeaderEpoch, LogPosition, Offset, QueueOrder, StreamName, Timestamp};

use super::seeking::{AT_ONCE, SeekQueue, SeekTo, Target};
use super::{InputPartition, named_streams, sources};
use crate::broker::{LinkCalls, QueueCalls};
use crate::read::{ReaderKind, Seek, SeekMode};
use crate::reports::CommittedOffsets;

/// The unfinished jobs of one queue before a position in one stream.
#[derive(Clone, Debug)]
pub struct UnfinishedJobs {
    /// The queue.
    pub queue: Arc<Queue>,
    /// The stream.
    pub stream: StreamName,
    /// Whether the queue keeps the order of each key among them.
    pub is_ordered: bool,
    /// The jobs. In the queue's dead letter stream, they are the letters that wait for a replay.
    pub jobs: Unfinished,
    /// How many of them a seek to the position would skip.
    pub skipped_by_seek: u64,
}

/// The delayed jobs of a queue that may be due only after retention has removed them.
#[derive(Clone, Copy, Debug)]
pub struct JobsDueTooLate {
    /// A state does not have each due time, so some of these may run in time.
    pub count_max: u64,
    /// Whether at least one of them cannot.
    pub is_certain: bool,
}

/// What lies before the target of a request in one partition.
pub(super) struct PassedJobs {
    pub(super) target: Target,
    pub(super) jobs: Unfinished,
    /// What a seek does with the delayed ones.
    pub(super) delayed: DelayedMessages,
    /// When the last delayed job of the whole partition is due.
    latest_due: Option<Timestamp>,
}

impl LinkCalls<'_> {
    /// Finds the delayed jobs that this retention can remove before they are due. `None` if there is none.
    ///
    /// # Errors
    /// When a state or a log cannot be read now.
    #[boxed]
    pub async fn jobs_due_after_retention(
        self,
        queue: Arc<Queue>,
        stream: &str,
        retention: Duration,
    ) -> Result<Option<JobsDueTooLate>, QueueError> {
        let queues = self.broker.queues();
        let passed_before = async |position| {
            let stream = Some(stream.to_owned());
            let seek = SeekQueue { queue: Arc::clone(&queue), stream, partition: None, to: SeekTo::Position(position) };
            queues.passed_jobs(queues.partitions_of(&queue), &seek, SeekMode::DryRun).await
        };
        let all = passed_before(LogPosition::End).await?;
        let Some(latest_due) = all.iter().filter_map(|passed| passed.latest_due).max() else { return Ok(None) };
        let stored_too_early = latest_due.minus(retention);
        let too_old = passed_before(LogPosition::Time(stored_too_early)).await?;
        let count_max = too_old.iter().map(|passed| passed.jobs.delayed).sum();
        // If all jobs of its partition are too old for the latest due time, so is the job that has this time.
        let loses_latest = |(all, too_old): (&PassedJobs, &PassedJobs)| {
            all.latest_due == Some(latest_due) && too_old.jobs.delayed == all.jobs.delayed
        };
        let is_certain = all.iter().zip(&too_old).any(loses_latest);
        Ok((count_max > 0).then_some(JobsDueTooLate { count_max, is_certain }))
    }
}

impl QueueCalls<'_> {
    /// Counts the unfinished jobs before the position of a seek, for each stream. It changes nothing.
    ///
    /// # Errors
    /// When the position is wrong, or a state or a log cannot be read now.
    #[boxed]
    pub async fn count_jobs(
        self,
        _request: &Authorized<()>,
        seek: &SeekQueue,
    ) -> Result<Vec<UnfinishedJobs>, QueueError> {
        self.count_in(self.partitions_of(&seek.queue), seek).await
    }

    /// Counts the jobs of all queues that would go with the messages before a position in a stream.
    ///
    /// # Errors
    /// As for [`Self::count_jobs`].
    #[boxed]
    pub async fn count_jobs_in(
        self,
        request: &Authorized<()>,
        stream: &str,
        partition: Option<i32>,
        before: LogPosition,
    ) -> Result<Vec<UnfinishedJobs>, QueueError> {
        let mut counts = Vec::new();
        for queue in self.all() {
            let seek = SeekQueue { queue, stream: Some(stream.to_owned()), partition, to: SeekTo::Position(before) };
            let queue = &seek.queue;
            if sources(queue).any(|(name, _)| name == stream) {
                counts.extend(self.count_jobs(request, &seek).await?);
            } else if named_streams(queue).any(|name| name == stream) {
                // Its jobs are reports, and any of them may be about one of those messages.
                let to = SeekTo::Position(LogPosition::End);
                counts
                    .extend(self.count_jobs(request, &SeekQueue { stream: None, partition: None, to, ..seek }).await?);
            } else if let Ok(letters) = self.dead_letter_stream(queue)
                && letters.name.as_str() == stream
            {
                // A letter is all that is left of its job. The state of the replays says which letters still wait.
                let partitions = InputPartition::all_of(&letters, queue, StateId::REPLAYS, |_| Offset::ZERO).collect();
                let waiting = self.count_in(partitions, &seek).await?;
                counts.extend(waiting.into_iter().map(|count| UnfinishedJobs { is_ordered: false, ..count }));
            }
        }
        Ok(counts)
    }

    async fn count_in(
        self,
        partitions: Vec<InputPartition>,
        seek: &SeekQueue,
    ) -> Result<Vec<UnfinishedJobs>, QueueError> {
        let mut counts = BTreeMap::new();
        for PassedJobs { target, jobs, delayed, .. } in self.passed_jobs(partitions, seek, SeekMode::DryRun).await? {
            let stream = &target.input.stream.name;
            let count = counts.entry(stream.clone()).or_insert_with(|| UnfinishedJobs {
                queue: Arc::clone(&seek.queue),
                stream: stream.clone(),
                is_ordered: seek.queue.settings().order == QueueOrder::Key,
                jobs: Unfinished::default(),
                skipped_by_seek: 0,
            });
            count.jobs += jobs;
            count.skipped_by_seek += jobs.skipped(delayed);
        }
        Ok(counts.into_values().collect())
    }

    #[boxed]
    pub(super) async fn passed_jobs(
        self,
        partitions: Vec<InputPartition>,
        seek: &SeekQueue,
        mode: SeekMode,
    ) -> Result<Vec<PassedJobs>, QueueError> {
        let targets = self.targets(partitions, seek, mode).await?;
        let key_of = |target: &Target| (target.input.stream.id, target.input.id.stream_partition.partition);
        let logs = BTreeMap::from_iter(self.node.ask_committed(targets.iter().map(key_of).collect()).await);
        let mut counts = Vec::new();
        for target in targets {
            let log = logs.get(&key_of(&target)).ok_or_else(|| QueueError::unavailable("a partition has no leader"))?;
            counts.push(self.passed_in(target, *log, seek, mode));
        }
        stream::iter(counts).buffered(AT_ONCE).try_collect().await
    }

    async fn passed_in(
        self,
        target: Target,
        mut log: CommittedOffsets,
        seek: &SeekQueue,
        mode: SeekMode,
    ) -> Result<PassedJobs, QueueError> {
        let input = &target.input;
        let unused = State { head: Head::new(input.id, LeaderEpoch::default(), input.start), pages: Vec::new() };
        let mut stored = self.ask_store(input.id.queue, StoreAction::Read, vec![unused.clone()]).await?;
        let state = stored.states.pop().unwrap_or(unused);
        let next_offset = state.head.next_offset;

        let partition = input.id.stream_partition.partition;
        if !seek.queue.settings().reads_committed
            && target.offset > log.message_end
            && let Some(agreed) = self.broker.agreed(input.stream.name.as_str())
        {
            let to_end = Seek { reader: ReaderKind::Queue(Isolation::ReadUncommitted), to: LogPosition::End, mode };
            log = self.broker.reading().ends_with_aborted(&agreed, partition, log, to_end).await;
        }
        let lag_at = |offset| self.node.lag(input.stream.name.as_str(), partition, &log, Some(offset)).unwrap_or(0);
        let unread = lag_at(next_offset).saturating_sub(lag_at(target.offset));
        let jobs = Unfinished { unread, ..Unfinished::among(&state, &(log.start..target.offset)) };

        // A move to a recent time leads to the end of an idle stream, and is still a move back. Only an operator who
        // names the end wants an empty queue.
        let empties = matches!(seek.to, SeekTo::Position(LogPosition::End));
        let is_forward = unread > 0;
        let delayed = if empties || is_forward { DelayedMessages::Skip } else { DelayedMessages::Keep };
        Ok(PassedJobs { target, jobs, delayed, latest_due: state.latest_due() })
    }
}
