//! Finds positions for a queue, and moves it there. Replays reach the leaders in the same way.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use liftbridge_auth::Authorized;
use liftbridge_metadata_raft::Queue;
use liftbridge_partition::{Isolation, StartPosition};
use liftbridge_queues::{ChangePartition, Changed, Original, PartitionChange, QueueError, StreamPartition};
use liftbridge_types::{Offset, PartitionId, QueueStart};
use tokio::time::{Instant, sleep};

use super::member::COMMIT_TIMEOUT;
use crate::broker::QueueCalls;
use crate::queue_state::{Led, Source, Work};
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
        super::member::check_takes_members(&queue)?;
        let mut chosen = self.partitions_of(&queue);
        chosen.retain(|it| stream.as_ref().is_none_or(|name| name == it.stream.name.as_str()));
        chosen.retain(|it| partition.is_none_or(|number| number == it.id.place.partition.to_wire()));
        if chosen.is_empty() {
            return Err(QueueError::Invalid("the queue has no such stream or partition".to_owned()));
        }
        self.check_no_members(&queue).await?;
        let mut moves = Vec::new();
        for own in chosen.chunk_by(|one, next| one.stream.id == next.stream.id) {
            let places = own.iter().map(|queued| queued.id.place);
            match &to {
                SeekTo::Start(start) => {
                    let partitions = Vec::from_iter(places.clone().map(|place| place.partition));
                    let stream = &own[0].stream;
                    let offsets = match start {
                        // The queue may have passed an open transaction, and a move to the end never goes back.
                        QueueStart::New => self.offsets_of(stream, &partitions, |log| log.high_watermark).await?,
                        _ => self.offsets_at(stream, &partitions, *start).await?,
                    };
                    moves.extend(places.zip(offsets));
                }
                SeekTo::Offset(offset) => moves.extend(places.map(|place| (place, *offset))),
                SeekTo::Offsets(offsets) => {
                    moves.extend(places.filter_map(|place| Some((place, *offsets.get(&place)?))))
                }
            }
        }
        let seek = |(place, offset)| self.change_partition(&queue, place, PartitionChange::Seek(offset));
        stream::iter(Vec::from_iter(moves.into_iter().map(seek))).buffered(AT_ONCE).try_for_each(async |_| Ok(())).await
    }

    /// Asks the leaders.
    ///
    /// # Errors
    /// When one of them has a member, or does not answer.
    pub async fn check_no_members(self, queue: &Queue) -> Result<(), QueueError> {
        let has_none = |answer: Result<liftbridge_queues::LedProgress, _>| {
            answer?.members.is_empty().then_some(()).ok_or(QueueError::HasMembers)
        };
        self.ask_leaders(queue).await.into_iter().try_for_each(has_none)
    }

    pub(super) async fn change_partition(
        self,
        queue: &Queue,
        place: StreamPartition,
        change: PartitionChange,
    ) -> Result<Changed, QueueError> {
        let call = ChangePartition { queue: queue.id, version: queue.version, place, change };
        self.node.member.ask(&self.leader_of(place)?, call).await.map_err(QueueError::unavailable)?
    }

    pub(crate) async fn change_partition_here(self, call: ChangePartition) -> Result<Changed, QueueError> {
        let (ChangePartition { queue, version, place, change }, end) = (call, Instant::now() + LEADER_TIMEOUT);
        let led = self.led(&self.known_elsewhere(queue, version).await?);
        let loaded = |it: &Led| it.source(place).filter(|source| it.surveyed >= version && source.lasts()).cloned();
        let Some(source) = led.until(end, loaded).await else {
            let trouble = led.change(|it| it.troubles.get(&Work::Loading).map(|trouble| trouble.text.clone()));
            return Err(QueueError::Unavailable(
                trouble.unwrap_or_else(|| "the partition has another leader".to_owned()),
            ));
        };
        let mut changed = Changed::default();
        let receipt = match change {
            PartitionChange::Seek(offset) => {
                let status = source.replica.status();
                led.change(|it| it.dispatcher.seek(place, offset.min(status.high_watermark).max(status.log_start)))?
            }
            PartitionChange::Reopen(originals) => {
                let offsets = still_there(&source, originals, &mut changed.gone).await?;
                led.change(|it| it.dispatcher.reopen(place, &offsets))?
            }
        };
        let is_saved = led.is_saved_by(Instant::now() + COMMIT_TIMEOUT, receipt).await;
        is_saved.then_some(changed).ok_or_else(|| QueueError::unavailable("the change was not stored in time"))
    }
}

/// The offsets of the originals that the partition still has. The other ones are added to `gone`.
async fn still_there(
    source: &Source,
    mut originals: Vec<Original>,
    gone: &mut Vec<Original>,
) -> Result<Vec<Offset>, QueueError> {
    let (mut offsets, mut shelf) = (Vec::new(), None);
    originals.sort();
    for original in originals {
        let record = source.record(original.offset, &mut shelf).await;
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
