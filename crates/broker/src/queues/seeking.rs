//! Finds positions for a queue, and moves it there. Replays reach the leaders in the same way.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::{LINK_VERSIONS_LEVEL, Queue};
use liftbridge_partition::{Classified, Isolation};
use liftbridge_queues::{
    ChangePartition, DelayedMessages, OriginalMessage, PartitionChange, PartitionChanged, QueueError, StreamPartition,
};
use liftbridge_types::{LogPosition, Offset, PartitionId, QueueStart};
use tokio::time::Instant;

use super::InputPartition;
use super::worker::COMMIT_TIMEOUT;
use crate::broker::QueueCalls;
use crate::errors::SeekError;
use crate::queue_state::{PartitionReader, QueueInner, QueueTask, Unreadable};
use crate::read::{CurrentPositions, PartitionMove, ReaderKind, Seek, SeekMode};
use crate::streams::LocalStream;

/// How many partitions are changed at once.
pub(super) const AT_ONCE: usize = 32;
/// How long the leader of a partition may take to load the queue.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);

/// Make the messages before a position done, and deliver all later ones. A move back keeps delayed messages.
#[derive(Clone, Debug)]
pub struct SeekQueue {
    /// The queue.
    pub queue: Arc<Queue>,
    /// `None` = all its streams.
    pub stream: Option<String>,
    /// `None` = all their partitions.
    pub partition: Option<i32>,
    /// The position.
    pub to: SeekTo,
}

/// A position for a queue.
#[derive(Clone, Debug)]
pub enum SeekTo {
    /// The same position in each partition. An offset beyond the end is refused.
    Position(LogPosition),
    /// An offset for each of these partitions. The other ones stay as they are. Kafka's call takes any offset, so one
    /// outside of a partition becomes its start or its end.
    Offsets(BTreeMap<StreamPartition, Offset>),
}

impl SeekTo {
    /// The offsets to which these moves lead.
    pub fn offsets_of(moves: &[PartitionMove]) -> BTreeMap<StreamPartition, Offset> {
        moves
            .iter()
            .map(|planned| (StreamPartition { stream: planned.stream_id, partition: planned.partition }, planned.to))
            .collect()
    }
}

/// Where a request leads in one partition.
pub(super) struct Target {
    pub(super) input: InputPartition,
    pub(super) offset: Offset,
}

/// A move of which only the offsets are needed. They are the same for each isolation, and this one costs no read.
fn uncounted(to: LogPosition, mode: SeekMode) -> Seek {
    Seek { reader: ReaderKind::Queue(Isolation::ReadCommitted), to, mode }
}

fn refused(error: SeekError) -> QueueError {
    match error {
        SeekError::NoStream(name) => QueueError::NoStream(name),
        SeekError::BeyondEnd { .. } => QueueError::BeyondEnd(error.to_string()),
        _ if error.class().kind.passes() => QueueError::unavailable(error),
        _ => QueueError::Invalid(error.to_string()),
    }
}

impl QueueCalls<'_> {
    /// Where a queue begins in each partition of a stream that it gets.
    pub(super) async fn start_offsets(
        self,
        stream: &LocalStream,
        start: QueueStart,
    ) -> Result<Vec<Offset>, QueueError> {
        let partitions = stream.partitions.iter().map(|partition| (partition.route().partition, None)).collect();
        let position = start.position_at(self.node.replicas.clock.now());
        let moves = self.plan_moves(stream, &partitions, uncounted(position, SeekMode::Apply)).await?;
        // A new queue gets the messages of open transactions, because they are committed after it was made.
        Ok(moves
            .iter()
            .map(|planned| if position == LogPosition::End { planned.log.visible_end } else { planned.to })
            .collect())
    }

    async fn plan_moves(
        self,
        stream: &LocalStream,
        current: &CurrentPositions,
        seek: Seek,
    ) -> Result<Vec<PartitionMove>, QueueError> {
        let agreed = self.broker.agreed(stream.name.as_str()).filter(|agreed| agreed.id == stream.id);
        let agreed = agreed.ok_or_else(|| QueueError::NoStream(stream.name.to_string()))?;
        self.broker.reading().plan_moves(&agreed, current, seek).await.map_err(refused)
    }

    /// Plans the move of a queue in one of its streams. `current` has its oldest message that is not done in each of
    /// the partitions that move.
    ///
    /// # Errors
    /// As for [`Self::seek`].
    #[boxed]
    pub async fn plan_seek(
        self,
        _request: &Authorized<()>,
        queue: &Queue,
        stream: &str,
        current: &BTreeMap<PartitionId, Option<Offset>>,
        to: LogPosition,
        mode: SeekMode,
    ) -> Result<Vec<PartitionMove>, QueueError> {
        let local = self.node.replicas.streams.get(stream).ok_or_else(|| QueueError::NoStream(stream.to_owned()))?;
        let isolation =
            if queue.settings().reads_committed { Isolation::ReadCommitted } else { Isolation::ReadUncommitted };
        self.plan_moves(&local, current, Seek { reader: ReaderKind::Queue(isolation), to, mode }).await
    }

    /// Moves a queue that has no workers, and returns how many unfinished jobs it has skipped. All partitions are
    /// checked before the first one moves.
    ///
    /// # Errors
    /// See [`QueueError`]. If a leader fails, some partitions may have moved, and the request can be repeated.
    #[boxed]
    pub async fn seek(self, request: Authorized<SeekQueue>) -> Result<u64, QueueError> {
        let request = request.into_request();
        let queue = &request.queue;
        super::worker::check_accepts_workers(queue)?;
        self.check_no_workers(queue).await?;
        let all_passed = self.passed_jobs(self.partitions_of(queue), &request, SeekMode::Apply).await?;
        if all_passed.iter().any(|passed| passed.delayed == DelayedMessages::Keep && passed.jobs.delayed > 0) {
            self.check_leaders_keep_delayed()?;
        }
        let mut skipped_count = 0;
        let mut changes = Vec::new();
        for passed in all_passed {
            skipped_count += passed.jobs.skipped(passed.delayed);
            let Target { input, offset } = passed.target;
            // The leader of a paused partition does not load its queues.
            let resumed = self.broker.streams().resume(&input.stream, input.id.stream_partition.partition).await;
            resumed.map_err(|error| error.translate(QueueError::Metadata, |_| None))?;
            let change = PartitionChange::Seek(offset, passed.delayed);
            changes.push(self.change_partition(queue, input.id.stream_partition, change));
        }
        stream::iter(changes).buffered(AT_ONCE).try_for_each(async |_| Ok(())).await?;
        Ok(skipped_count)
    }

    /// A leader of an earlier release drops all delayed messages at a seek. It is enough that the servers run a newer
    /// one, because nothing new is stored.
    fn check_leaders_keep_delayed(self) -> Result<(), QueueError> {
        let state = self.node.member.metadata.state();
        match state.brokers().iter().find(|(_, broker)| broker.feature_level < LINK_VERSIONS_LEVEL) {
            Some((id, _)) => Err(QueueError::Invalid(format!(
                "the queue has delayed jobs before that position, which the server `{id}` would drop: upgrade it first"
            ))),
            None => Ok(()),
        }
    }

    /// Those of some partitions that a request moves, by stream name.
    pub(super) async fn targets(
        self,
        mut chosen: Vec<InputPartition>,
        request: &SeekQueue,
        mode: SeekMode,
    ) -> Result<Vec<Target>, QueueError> {
        let SeekQueue { stream, partition, to, .. } = request;
        chosen.retain(|input| stream.as_ref().is_none_or(|name| name == input.stream.name.as_str()));
        chosen.retain(|input| partition.is_none_or(|number| number == input.id.stream_partition.partition.to_wire()));
        if chosen.is_empty() {
            return Err(QueueError::Invalid("the queue has no such stream or partition".to_owned()));
        }

        let offsets = match to {
            SeekTo::Offsets(offsets) => offsets.clone(),
            SeekTo::Position(position) => {
                let mut moves = Vec::new();
                for of_stream in chosen.chunk_by(|one, next| one.stream.id == next.stream.id) {
                    let partitions =
                        of_stream.iter().map(|input| (input.id.stream_partition.partition, None)).collect();
                    moves.extend(self.plan_moves(&of_stream[0].stream, &partitions, uncounted(*position, mode)).await?);
                }
                SeekTo::offsets_of(&moves)
            }
        };
        let target = |input: InputPartition| Some(Target { offset: *offsets.get(&input.id.stream_partition)?, input });
        Ok(chosen.into_iter().filter_map(target).collect())
    }

    /// Asks the leaders.
    ///
    /// # Errors
    /// When one of them has a worker, or does not answer.
    #[boxed]
    pub async fn check_no_workers(self, queue: &Queue) -> Result<(), QueueError> {
        for answer in self.ask_leaders(queue).await {
            if !answer?.workers.is_empty() {
                return Err(QueueError::HasWorkers);
            }
        }
        Ok(())
    }

    pub(super) async fn change_partition(
        self,
        queue: &Queue,
        stream_partition: StreamPartition,
        change: PartitionChange,
    ) -> Result<PartitionChanged, QueueError> {
        let call = ChangePartition { queue: queue.id, version: queue.version, stream_partition, change };
        self.node.member.ask(&self.leader_of(stream_partition)?, call).await.map_err(QueueError::unavailable)?
    }

    pub(crate) async fn change_partition_here(self, call: ChangePartition) -> Result<PartitionChanged, QueueError> {
        let ChangePartition { queue, version, stream_partition, change } = call;
        let deadline = Instant::now() + LEADER_TIMEOUT;
        let active = self.activate(&self.wait_for_version(queue, version).await?);
        let loaded = |inner: &QueueInner| {
            inner
                .reader(stream_partition)
                .filter(|reader| inner.reconciled_version >= version && reader.is_still_leader())
                .cloned()
        };
        let Some(reader) = active.wait_until(deadline, loaded).await else {
            let trouble =
                active.change(|inner| inner.troubles.get(&QueueTask::Loading).map(|trouble| trouble.text.clone()));
            return Err(QueueError::Unavailable(
                trouble.unwrap_or_else(|| "the partition has another leader".to_owned()),
            ));
        };
        let mut changed = PartitionChanged::default();
        let receipt = match change {
            PartitionChange::Seek(offset, delayed) => {
                let status = reader.replica.status();
                let offset = offset.min(status.high_watermark).max(status.log_start);
                active.change(|inner| {
                    inner.dispatcher.miss_removed_before_seek(stream_partition, status.log_start);
                    inner.dispatcher.seek(stream_partition, offset, delayed)
                })?
            }
            PartitionChange::Redeliver(originals) => {
                let offsets = existing_offsets(&reader, originals, &mut changed.gone).await?;
                active.change(|inner| inner.dispatcher.redeliver(stream_partition, &offsets))?
            }
        };
        let is_saved = active.is_saved_by(Instant::now() + COMMIT_TIMEOUT, receipt).await;
        if !is_saved {
            return Err(QueueError::unavailable("the change was not stored in time"));
        }
        Ok(changed)
    }
}

/// The offsets of the originals that the partition still has. The other ones are added to `gone`.
async fn existing_offsets(
    reader: &PartitionReader,
    mut originals: Vec<OriginalMessage>,
    gone: &mut Vec<OriginalMessage>,
) -> Result<Vec<Offset>, QueueError> {
    let mut offsets = Vec::new();
    let mut buffer = None;
    originals.sort();
    for original in originals {
        let record = reader.record(original.offset, &mut buffer).await;
        let unreadable = |error: Unreadable| error.trouble.unwrap_or_else(|| "a message cannot be read now".to_owned());
        match record.map_err(unreadable).map_err(QueueError::Unavailable)? {
            // With another time, it is another message that has reused the offset.
            Some(record) if record.time == original.time => offsets.push(original.offset),
            _ => gone.push(original),
        }
    }
    Ok(offsets)
}
