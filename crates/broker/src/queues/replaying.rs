//! Lists the dead letters of a queue, and replays them. A replay redelivers the originals in this queue only, so other
//! queues and subscribers see nothing. Each call reads a bounded part of the dead letter stream.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::try_join_all;
use liftbridge_auth::Authorized;
use liftbridge_commitlog::Record;
use liftbridge_metadata_raft::Queue;
use liftbridge_partition::{Isolation, PartitionRoute, StartPosition};
use liftbridge_queues::{
    DeadLetter, Head, OriginalMessage, PartitionChange, QueueError, Reason, ReplayState, RetryHeaders, State, StateId,
    StoreAction, StreamPartition, copy_for_replay, retry_stream,
};
use liftbridge_types::{LeaderEpoch, Offset, PartitionId, Timestamp};

use super::named_streams;
use super::owners::OnBehalf;
use super::targets::{CopyError, Destination, PendingCopy, SchemaValidation};
use crate::access_follower::Principal;
use crate::broker::QueueCalls;
use crate::requests::{Fetch, FetchGoal, Fetched};
use crate::streams::{LocalPartition, LocalStream};

/// How long a call waits for letters that are on their way from the archive.
const ARCHIVE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(1);

/// Read a part of the dead letters of a queue.
#[derive(Clone, Debug)]
pub struct ReadDeadLetters {
    /// The queue.
    pub queue: Arc<Queue>,
    /// Which letters count.
    pub filter: DeadLetterFilter,
    /// Where to go on.
    pub from: DeadLetterCursor,
}

/// Redeliver the messages of dead letters in their queue.
#[derive(Clone, Debug)]
pub struct Replay {
    /// The letters.
    pub letters: ReadDeadLetters,
    /// Whether a letter whose original is gone is published to the original's stream, for all readers.
    pub publishes: bool,
}

/// Which dead letters count. `None` = any.
#[derive(Clone, Copy, Debug, Default)]
pub struct DeadLetterFilter {
    /// Their reason.
    pub reason: Option<Reason>,
    /// The earliest time at which they were stored.
    pub since: Option<Timestamp>,
    /// Their partition of the dead letter stream.
    pub partition: Option<i32>,
    /// Their offset there.
    pub offset: Option<Offset>,
    /// Whether those count that were replayed before.
    pub with_replayed: bool,
}

/// A position in the dead letter stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeadLetterCursor {
    /// The partition.
    pub partition: PartitionId,
    /// The offset.
    pub offset: Offset,
    /// The end of the partition when the calls reached it. So a replay ends even if its messages keep failing and add
    /// new letters.
    pub end: Option<Offset>,
}

/// One dead letter.
#[derive(Clone, Debug)]
pub struct StoredDeadLetter {
    /// Its partition.
    pub route: Arc<PartitionRoute>,
    /// It as a message.
    pub record: Record,
    /// What its headers say.
    pub letter: DeadLetter,
    /// Whether it was replayed before.
    pub is_replayed: bool,
}

/// The result of one call.
#[derive(Clone, Debug, Default)]
pub struct DeadLetters {
    /// The letters that count. After a replay: those whose original is gone, and that were not published.
    pub letters: Vec<StoredDeadLetter>,
    /// How many the queue will redeliver.
    pub replayed_count: u64,
    /// How many were published again.
    pub published_count: u64,
    /// `None` at the end.
    pub next: Option<DeadLetterCursor>,
}

/// Why dead letters are read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ScanPurpose {
    List,
    /// It claims the state of replays, so that an earlier replay that still runs cannot overwrite it.
    Replay,
}

/// One read of the dead letter stream.
struct Scan {
    replays: ReplayState,
    span: std::ops::Range<Offset>,
    /// The letters of the queue in `span` that wait for a replay, whether they count or not.
    waiting: BTreeSet<Offset>,
    found: DeadLetters,
}

impl QueueCalls<'_> {
    /// Lists dead letters.
    ///
    /// # Errors
    /// When the queue has no dead letter stream, or that cannot be read.
    pub async fn dead_letters(self, request: Authorized<ReadDeadLetters>) -> Result<DeadLetters, QueueError> {
        Ok(self.scan(request.request(), ScanPurpose::List).await?.found)
    }

    /// Replays dead letters for a client. A call that fails can be repeated.
    ///
    /// # Errors
    /// As for [`Self::dead_letters`], and when a partition has no room for more pending messages.
    pub async fn replay(
        self,
        request: Authorized<Replay>,
        client: Box<dyn Principal>,
    ) -> Result<DeadLetters, QueueError> {
        let on_behalf = OnBehalf(Some(client));
        let Replay { letters: request, publishes } = request.into_request();
        let Scan { mut replays, span, mut waiting, mut found } = self.scan(&request, ScanPurpose::Replay).await?;
        let queue = &*request.queue;
        let letters = std::mem::take(&mut found.letters);
        let gone = if queue.settings().reports {
            self.retry(&on_behalf, queue, &letters).await?
        } else {
            self.redeliver(queue, &letters).await?
        };

        // A queue with reports needs no originals, so it leaves a letter for other reasons than a lost one.
        let publishes = publishes && !queue.settings().reports;
        let mut copies = Vec::new();
        for letter in letters {
            let offset = letter.record.offset;
            if !gone.contains(&offset) {
                found.replayed_count += 1;
                waiting.remove(&offset);
            } else if publishes && let Some(copy) = self.republish(&on_behalf, queue, &letter).await? {
                copies.push(copy);
                found.published_count += 1;
                waiting.remove(&offset);
            } else {
                found.letters.push(letter);
            }
        }

        // The letters are marked as replayed last. After a failure before that they still wait, and none is lost.
        try_join_all(copies.into_iter().map(PendingCopy::committed)).await.map_err(QueueError::unavailable)?;
        replays.set_waiting(&span, &waiting);
        let saved = self.ask_store(queue.id, StoreAction::Save, vec![replays.into_change()]).await?;
        if saved.states.is_empty() {
            Err(QueueError::unavailable("another replay of the queue is running"))
        } else {
            Ok(found)
        }
    }

    /// Publishes the message in a letter to the stream of its original. `None` if this letter cannot be published.
    async fn republish(
        self,
        on_behalf: &OnBehalf,
        queue: &Queue,
        stored: &StoredDeadLetter,
    ) -> Result<Option<PendingCopy>, QueueError> {
        // Any publisher of the dead letter stream can write a letter. So it may only go to a stream of the queue, for
        // which the client's right was checked, and it has to fit the schema there.
        let origin = &stored.letter.origin;
        if !stored.letter.has_body || !named_streams(queue).any(|name| name == origin.stream) {
            return Ok(None);
        }

        let Some(stream) = self.node.replicas.streams.get(&origin.stream) else { return Ok(None) };

        let partition = stream.partition(origin.partition).map(|_| origin.partition);
        let destination = Destination { stream: &origin.stream, partition, schemas: SchemaValidation::Checked };
        let copy = copy_for_replay(&stored.record, &self.copy_id(queue, stored));
        match self.publish_copy(on_behalf, destination, copy).await {
            Ok(copy) => Ok(Some(copy)),
            // This letter keeps waiting, and must not hold up the others.
            Err(CopyError::SchemaMismatch(_)) => Ok(None),
            Err(CopyError::Refused(reason)) => Err(QueueError::Unavailable(reason)),
        }
    }

    /// A repeated call makes the same id, so the copy is stored once. A letter that is replayed on purpose once more
    /// gets another one.
    fn copy_id(self, queue: &Queue, StoredDeadLetter { route, record, is_replayed, .. }: &StoredDeadLetter) -> String {
        let time = if *is_replayed { self.node.replicas.clock.now() } else { record.time };
        format!("{}.replay.{}.{}.{}", queue.id, route.partition, record.offset, time.as_nanos())
    }

    /// Has the leaders redeliver the originals. Returns the offsets of the letters whose original is gone.
    async fn redeliver(self, queue: &Queue, letters: &[StoredDeadLetter]) -> Result<BTreeSet<Offset>, QueueError> {
        let mut gone = BTreeSet::new();
        let mut by_partition = BTreeMap::<_, Vec<_>>::new();
        for StoredDeadLetter { record, letter: DeadLetter { origin, .. }, .. } in letters {
            let stream =
                self.node.replicas.streams.get(&origin.stream).filter(|it| queue.streams.contains_key(&it.name));
            match stream.filter(|stream| stream.partition(origin.partition).is_some()) {
                Some(stream) => {
                    let own = by_partition
                        .entry(StreamPartition { stream: stream.id, partition: origin.partition })
                        .or_default();
                    own.push((record.offset, OriginalMessage { offset: origin.offset, time: origin.time }));
                }
                None => {
                    gone.insert(record.offset);
                }
            }
        }

        let redeliver = |(stream_partition, own): (StreamPartition, Vec<(Offset, OriginalMessage)>)| async move {
            let change = PartitionChange::Redeliver(own.iter().map(|(_, original)| *original).collect());
            let missing = BTreeSet::from_iter(self.change_partition(queue, stream_partition, change).await?.gone);
            Ok::<_, QueueError>(own.into_iter().filter(move |(_, it)| missing.contains(it)).map(|(letter, _)| letter))
        };
        gone.extend(try_join_all(by_partition.into_iter().map(redeliver)).await?.into_iter().flatten());
        Ok(gone)
    }

    /// Copies the letters to the retry stream. Returns the offsets of those that are about a wrong report, or that do
    /// not fit its schema.
    async fn retry(
        self,
        on_behalf: &OnBehalf,
        queue: &Queue,
        letters: &[StoredDeadLetter],
    ) -> Result<BTreeSet<Offset>, QueueError> {
        let target = retry_stream(queue.name.as_str());
        let mut copies = Vec::new();
        let (wrong, right): (Vec<_>, Vec<_>) = letters.iter().partition(|it| it.letter.reason == Reason::Report);
        let mut left = BTreeSet::from_iter(wrong.iter().map(|found| found.record.offset));
        for found in right {
            let copy = RetryHeaders { origin: found.letter.origin.clone(), tries: 1 }
                .copy_of(&found.record, &self.copy_id(queue, found));
            match self.copy_to(on_behalf, queue, &target, copy).await {
                Ok(copy) => copies.push(copy),
                Err(CopyError::SchemaMismatch(_)) => {
                    left.insert(found.record.offset);
                }
                Err(CopyError::Refused(reason)) => return Err(QueueError::Unavailable(reason)),
            }
        }
        try_join_all(copies.into_iter().map(PendingCopy::committed)).await.map_err(QueueError::unavailable)?;
        Ok(left)
    }

    async fn scan(
        self,
        ReadDeadLetters { queue, filter, from }: &ReadDeadLetters,
        purpose: ScanPurpose,
    ) -> Result<Scan, QueueError> {
        let no_target = || QueueError::Invalid("the queue drops failed messages: set `dead-letter`".to_owned());
        let target = queue.settings().dead_letter.as_ref().ok_or_else(no_target)?;
        let stream =
            self.node.replicas.streams.get(target.as_str()).ok_or_else(|| QueueError::NoStream(target.to_string()))?;
        let partition =
            stream.partition(from.partition).ok_or_else(|| QueueError::Invalid("`from` is no partition".to_owned()))?;
        let replays =
            self.replays(queue, StreamPartition { stream: stream.id, partition: from.partition }, purpose).await?;
        let mut start = from.offset.max(filter.offset.unwrap_or_default());

        // A replay must not jump ahead. The letters before `next_offset` that it has not noted as waiting would count
        // as replayed.
        if purpose == ScanPurpose::Replay {
            start = start.min(replays.next_offset());
        }
        if !filter.with_replayed {
            start = replays.next_waiting(start);
        }

        let is_wanted = filter.partition.is_none_or(|wanted| wanted == from.partition.to_wire());
        let Fetched { records, next, high_watermark, .. } =
            if is_wanted { self.read_letters(&stream, partition, start).await? } else { Fetched::default() };
        let end = from.end.unwrap_or(high_watermark).min(filter.offset.map_or(Offset::MAX, Offset::next));
        let span = start..next.min(end).max(start);
        let mut waiting = BTreeSet::new();
        let mut found = DeadLetters::default();
        for record in records.into_iter().filter(|record| span.contains(&record.offset)) {
            let Some(letter) = DeadLetter::of(&record).filter(|it| it.queue == queue.name.as_str()) else { continue };
            let is_replayed = replays.next_waiting(record.offset) != record.offset;
            if !is_replayed {
                waiting.insert(record.offset);
            }
            if filter.passes(&record, &letter) && (filter.with_replayed || !is_replayed) {
                found.letters.push(StoredDeadLetter {
                    route: Arc::clone(partition.route()),
                    record,
                    letter,
                    is_replayed,
                });
            }
        }

        let later = PartitionId::new(from.partition.get() + 1).filter(|id| stream.partition(*id).is_some());
        found.next = if span.end < end.min(high_watermark) {
            Some(DeadLetterCursor { offset: span.end, end: Some(end), ..*from })
        } else {
            later.map(|partition| DeadLetterCursor { partition, ..DeadLetterCursor::default() })
        };
        Ok(Scan { replays, span, waiting, found })
    }

    async fn replays(
        self,
        queue: &Queue,
        stream_partition: StreamPartition,
        purpose: ScanPurpose,
    ) -> Result<ReplayState, QueueError> {
        let id = StateId { queue: queue.id, generation: StateId::REPLAYS, stream_partition };
        let new = State { head: Head::new(id, LeaderEpoch::default(), Offset::ZERO), pages: Vec::new() };
        let action = match purpose {
            ScanPurpose::List => StoreAction::Read,
            ScanPurpose::Replay => StoreAction::Load,
        };
        let mut answer = self.ask_store(queue.id, action, vec![new.clone()]).await?;
        if answer.is_full && purpose == ScanPurpose::Replay {
            return Err(QueueError::Full("the memory for queues is full: see `limits.queues.bytes`".to_owned()));
        }
        Ok(ReplayState::new(answer.states.pop().unwrap_or(new)))
    }

    async fn read_letters(
        self,
        stream: &LocalStream,
        partition: &LocalPartition,
        start: Offset,
    ) -> Result<Fetched, QueueError> {
        let fetch = async |goal| {
            let partition = partition.route().partition;
            let start = StartPosition::Offset(liftbridge_commitlog::kafka_offset(start));
            let name = stream.name.clone();
            let isolation = Isolation::ReadCommitted;
            let fetch = Fetch { stream: name, stream_id: stream.id, partition, start, isolation, goal };
            let fetched = self.broker.reading().fetch(Authorized::internal(fetch)).await;
            fetched.map_err(|error| QueueError::unavailable(format_args!("`{}` cannot be read: {error}", stream.name)))
        };
        let fetched = fetch(FetchGoal::Records).await?;
        if fetched.is_damaged {
            let start = fetched.start;
            let end = fetched.next;
            let text =
                format!("offsets {start} to {end} of `{}` are damaged: repair or truncate the stream", stream.name);
            return Err(QueueError::Unavailable(text));
        }
        if fetched.next <= start && start < fetched.high_watermark {
            fetch(FetchGoal::Wait(ARCHIVE_TIMEOUT)).await?;
        }
        Ok(fetched)
    }
}

impl DeadLetterFilter {
    fn passes(&self, record: &Record, letter: &DeadLetter) -> bool {
        self.reason.is_none_or(|reason| reason == letter.reason)
            && self.since.is_none_or(|since| since <= record.time)
            && self.offset.is_none_or(|offset| offset == record.offset)
    }
}
