//! Finds positions for a queue, and moves it there. Replays reach the leaders in the same way.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use liftbridge_auth::Authorized;
use liftbridge_metadata_raft::Queue;
use liftbridge_partition::{Isolation, StartPosition};
use liftbridge_queues::{
    ChangePartition, OriginalMessage, PartitionChange, PartitionChanged, QueueError, StreamPartition,
};
use liftbridge_types::{Offset, PartitionId, QueueStart};
use tokio::time::{Instant, sleep};

use super::worker::COMMIT_TIMEOUT;
use crate::broker::QueueCalls;
use crate::queue_state::{PartitionReader, QueueInner, QueueTask};
use crate::reports::CommittedOffsets;
use crate::requests::{Fetch, FetchGoal};
use crate::streams::LocalStream;

/// How many partitions are asked or changed at once.
const AT_ONCE: usize = 32;
/// How long the leaders of a stream may take to know its ends. Those of a new stream need a moment.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Make all messages before a position done, and no others.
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
    /// The start, the end, or a time.
    Start(QueueStart),
    /// One outside of a partition becomes its start or its end.
    Offset(Offset),
    /// The same for each of these partitions. The other ones stay as they are.
    Offsets(BTreeMap<StreamPartition, Offset>),
}

impl QueueCalls<'_> {
    /// The offset of a start in each of these partitions.
    pub(super) async fn offsets_at(
        self,
        stream: &LocalStream,
        partitions: &[PartitionId],
        start: QueueStart,
    ) -> Result<Vec<Offset>, QueueError> {
        let time = match start {
            QueueStart::Time(time) => time,
            QueueStart::Ago(ago) => self.node.replicas.clock.now().minus(ago),
            // A new queue gets the messages of open transactions, because they are committed after it was made.
            QueueStart::New => return self.offsets_of(stream, partitions, |log| log.visible_end).await,
            _ => return self.offsets_of(stream, partitions, |log| log.start).await,
        };
        let find = |partition| async move {
            let (start, isolation) = (StartPosition::Timestamp(time), Isolation::ReadUncommitted);
            let (stream, stream_id) = (stream.name.clone(), stream.id);
            let fetch = Fetch { stream, stream_id, partition, start, isolation, goal: FetchGoal::Position };
            let found = self.broker.reading().fetch(Authorized::internal(fetch)).await;
            found
                .map(|found| found.start)
                .map_err(|error| QueueError::unavailable(format_args!("partition {partition}: {error}")))
        };
        stream::iter(Vec::from_iter(partitions.iter().copied().map(find))).buffered(AT_ONCE).try_collect().await
    }

    async fn offsets_of(
        self,
        stream: &LocalStream,
        partitions: &[PartitionId],
        choose: fn(&CommittedOffsets) -> Offset,
    ) -> Result<Vec<Offset>, QueueError> {
        let (end, mut logs) = (self.broker.end_of(LEADER_TIMEOUT), BTreeMap::new());
        loop {
            let unknown =
                partitions.iter().map(|partition| (stream.id, *partition)).filter(|it| !logs.contains_key(it));
            logs.extend(self.node.ask_committed(unknown.collect()).await);
            let offset = |partition: &PartitionId| logs.get(&(stream.id, *partition)).map(choose).ok_or(*partition);
            match partitions.iter().map(offset).collect() {
                Ok(offsets) => return Ok(offsets),
                Err(_) if Instant::now() < end => sleep(RETRY_PAUSE).await,
                Err(partition) => {
                    let text = format!("the leader of partition {partition} of `{}` does not answer", stream.name);
                    return Err(QueueError::Unavailable(text));
                }
            }
        }
    }

    /// Moves a queue that has no members.
    ///
    /// # Errors
    /// See [`QueueError`]. Some partitions may have moved, and the request can be repeated.
    pub async fn seek(self, request: Authorized<SeekQueue>) -> Result<(), QueueError> {
        let SeekQueue { queue, stream, partition, to } = request.into_request();
        super::worker::check_accepts_workers(&queue)?;
        let mut chosen = self.partitions_of(&queue);
        chosen.retain(|it| stream.as_ref().is_none_or(|name| name == it.stream.name.as_str()));
        chosen.retain(|it| partition.is_none_or(|number| number == it.id.stream_partition.partition.to_wire()));
        if chosen.is_empty() {
            return Err(QueueError::Invalid("the queue has no such stream or partition".to_owned()));
        }
        self.check_no_workers(&queue).await?;
        let mut moves = Vec::new();
        for own in chosen.chunk_by(|one, next| one.stream.id == next.stream.id) {
            let stream_partitions = own.iter().map(|queued| queued.id.stream_partition);
            match &to {
                SeekTo::Start(start) => {
                    let partitions =
                        Vec::from_iter(stream_partitions.clone().map(|stream_partition| stream_partition.partition));
                    let stream = &own[0].stream;
                    let offsets = match start {
                        // The queue may have passed an open transaction, and a move to the end never goes back.
                        QueueStart::New => self.offsets_of(stream, &partitions, |log| log.high_watermark).await?,
                        _ => self.offsets_at(stream, &partitions, *start).await?,
                    };
                    moves.extend(stream_partitions.zip(offsets));
                }
                SeekTo::Offset(offset) => {
                    moves.extend(stream_partitions.map(|stream_partition| (stream_partition, *offset)))
                }
                SeekTo::Offsets(offsets) => moves.extend(
                    stream_partitions
                        .filter_map(|stream_partition| Some((stream_partition, *offsets.get(&stream_partition)?))),
                ),
            }
        }
        let seek =
            |(stream_partition, offset)| self.change_partition(&queue, stream_partition, PartitionChange::Seek(offset));
        stream::iter(Vec::from_iter(moves.into_iter().map(seek))).buffered(AT_ONCE).try_for_each(async |_| Ok(())).await
    }

    /// Asks the leaders.
    ///
    /// # Errors
    /// When one of them has a member, or does not answer.
    pub async fn check_no_workers(self, queue: &Queue) -> Result<(), QueueError> {
        let has_none = |answer: Result<liftbridge_queues::LeaderProgress, _>| {
            answer?.workers.is_empty().then_some(()).ok_or(QueueError::HasWorkers)
        };
        self.ask_leaders(queue).await.into_iter().try_for_each(has_none)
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
        let (ChangePartition { queue, version, stream_partition, change }, end) =
            (call, Instant::now() + LEADER_TIMEOUT);
        let led = self.activate(&self.wait_for_version(queue, version).await?);
        let loaded = |it: &QueueInner| {
            it.reader(stream_partition)
                .filter(|reader| it.reconciled_version >= version && reader.is_still_leader())
                .cloned()
        };
        let Some(reader) = led.wait_until(end, loaded).await else {
            let trouble = led.change(|it| it.troubles.get(&QueueTask::Loading).map(|trouble| trouble.text.clone()));
            return Err(QueueError::Unavailable(
                trouble.unwrap_or_else(|| "the partition has another leader".to_owned()),
            ));
        };
        let mut changed = PartitionChanged::default();
        let receipt = match change {
            PartitionChange::Seek(offset) => {
                let status = reader.replica.status();
                led.change(|it| {
                    it.dispatcher.seek(stream_partition, offset.min(status.high_watermark).max(status.log_start))
                })?
            }
            PartitionChange::Redeliver(originals) => {
                let offsets = existing_offsets(&reader, originals, &mut changed.gone).await?;
                led.change(|it| it.dispatcher.redeliver(stream_partition, &offsets))?
            }
        };
        let is_saved = led.is_saved_by(Instant::now() + COMMIT_TIMEOUT, receipt).await;
        is_saved.then_some(changed).ok_or_else(|| QueueError::unavailable("the change was not stored in time"))
    }
}

/// The offsets of the originals that the partition still has. The other ones are added to `gone`.
async fn existing_offsets(
    reader: &PartitionReader,
    mut originals: Vec<OriginalMessage>,
    gone: &mut Vec<OriginalMessage>,
) -> Result<Vec<Offset>, QueueError> {
    let (mut offsets, mut buffer) = (Vec::new(), None);
    originals.sort();
    for original in originals {
        let record = reader.record(original.offset, &mut buffer).await;
        let unreadable = |it: crate::queue_state::Unreadable| {
            it.trouble.unwrap_or_else(|| "a message cannot be read now".to_owned())
        };
        match record.map_err(unreadable).map_err(QueueError::Unavailable)? {
            Some(record) if record.time == original.time => offsets.push(original.offset),
            _ => gone.push(original),
        }
    }
    Ok(offsets)
}
