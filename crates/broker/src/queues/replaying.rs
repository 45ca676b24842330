//! Lists, replays and discards the dead letters of a queue. A replay redelivers the originals in this queue only, so
//! other queues and subscribers see nothing. Each call reads a bounded part of the dead letter stream.

mod scanning;
mod superseding;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::join_all;
use liftbridge_auth::Authorized;
use liftbridge_commitlog::Record;
use liftbridge_metadata_raft::Queue;
use liftbridge_partition::PartitionRoute;
use liftbridge_queues::{
    DeadLetter, OriginalMessage, PartitionChange, QueueError, Reason, RetryHeaders, StreamPartition, copy_for_replay,
    retry_stream,
};
use liftbridge_types::{Offset, PartitionId, Timestamp};
use thiserror::Error;

use self::scanning::ScanPurpose;
pub(super) use self::superseding::{LetterEnds, Redelivered};
use super::named_streams;
use super::owners::OnBehalf;
use super::targets::{CopyError, Destination, PendingCopy, SchemaValidation};
use crate::access_follower::Principal;
use crate::broker::QueueCalls;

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
    /// What becomes of a letter whose original is gone.
    pub if_gone: IfGone,
}

/// What a replay does with a letter whose original is gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfGone {
    /// The letter keeps waiting.
    Keep,
    /// It is published to the original's stream, for all readers, unless it could replace a newer value of its key.
    Publish,
    /// It is published even then.
    Overwrite,
}

/// Mark dead letters as handled without a replay. They stay in their stream.
#[derive(Clone, Debug)]
pub struct Discard(pub ReadDeadLetters);

/// Why a letter was not replayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ReplayObstacle {
    /// It needs [`IfGone::Publish`].
    #[error("its stream no longer has the original: a replay with `--publish` sends it to all readers again")]
    OriginalGone,
    /// It needs [`IfGone::Overwrite`].
    #[error(
        "its stream is compacted and may have a newer value of its key: a replay with `--overwrite` replaces that value"
    )]
    NewerValue,
    /// It was made without `dead-letter-body`.
    #[error("its stream no longer has the original, and the letter has no copy: it can only be discarded")]
    BodyLeftOut,
    /// Its stream was deleted, or taken out of the queue.
    #[error("its stream is deleted or is no stream of the queue: add that stream, or discard the letter")]
    NoStream,
    /// The check of the stream refuses it.
    #[error("it does not fit the schema of its stream: change the schema, or discard the letter")]
    SchemaMismatch,
    /// Its reason is `report`.
    #[error("it is a wrong report, and has no message to retry: it can only be discarded")]
    WrongReport,
}

/// Equal for all letters about one message. It has no id of a stream, because a restore changes those.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct MessageIdentity {
    stream: String,
    partition: PartitionId,
    original: OriginalMessage,
}

impl MessageIdentity {
    fn of(stored: &StoredDeadLetter) -> Self {
        let origin = &stored.letter.origin;
        let original = OriginalMessage { offset: origin.offset, time: origin.time };
        Self { stream: origin.stream.clone(), partition: origin.partition, original }
    }
}

/// Why the original of a letter is not redelivered.
enum NotRedelivered {
    Gone,
    Failed(QueueError),
}

impl NotRedelivered {
    fn error(&self) -> Option<QueueError> {
        if let Self::Failed(error) = self { Some(error.clone()) } else { None }
    }
}

/// What a replay does with one letter.
enum ReplayStep {
    Redelivered,
    Retried(PendingCopy),
    Published(PendingCopy),
    Kept(ReplayObstacle),
}

impl ReplayStep {
    /// A letter that does not fit a schema keeps waiting, and must not hold up the others.
    fn after_refusal(error: CopyError) -> Result<Self, QueueError> {
        match error {
            CopyError::SchemaMismatch(_) => Ok(Self::Kept(ReplayObstacle::SchemaMismatch)),
            CopyError::Refused(reason) => Err(QueueError::Unavailable(reason)),
        }
    }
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
    /// Whether those count that no longer wait: see [`StoredDeadLetter::is_replayed`].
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
    /// Whether it no longer waits: it was replayed, discarded or superseded, or an earlier queue of this name made it.
    pub is_replayed: bool,
    /// After a replay: why it was left.
    pub obstacle: Option<ReplayObstacle>,
}

/// The result of one call.
#[derive(Clone, Debug, Default)]
pub struct DeadLetters {
    /// The letters that count. After a replay: those with an obstacle. After a discard: none.
    pub letters: Vec<StoredDeadLetter>,
    /// How many the queue will redeliver.
    pub replayed_count: u64,
    /// How many were published again.
    pub published_count: u64,
    /// How many were discarded.
    pub discarded_count: u64,
    /// `None` at the end.
    pub next: Option<DeadLetterCursor>,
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
        let Replay { letters: request, if_gone } = request.into_request();
        let queue = &request.queue;
        let mut scan = self.scan(&request, ScanPurpose::Mark).await?;
        let letters = std::mem::take(&mut scan.found.letters);
        if letters.is_empty() {
            return self.save_marks(queue, scan).await;
        }
        let ends = self.letter_ends(queue).await;
        // A queue with reports needs no originals.
        let mut left = if queue.settings().reports { BTreeMap::new() } else { self.redeliver(queue, &letters).await };
        // The other letters are marked in spite of a failure. Otherwise each repeated call would run their jobs again.
        let mut failure = left.values().find_map(NotRedelivered::error);

        let mut replayed = BTreeSet::new();
        let mut copies = BTreeMap::new();
        for letter in letters {
            let offset = letter.record.offset;
            let message = MessageIdentity::of(&letter);
            if replayed.contains(&message) {
                scan.waiting.remove(&offset);
                continue;
            }
            let step = match left.remove(&offset) {
                None if !queue.settings().reports => Ok(ReplayStep::Redelivered),
                _ if failure.is_some() => continue,
                None => self.retry(&on_behalf, queue, &letter).await,
                Some(NotRedelivered::Gone) => self.republish(&on_behalf, queue, &letter, if_gone).await,
                Some(NotRedelivered::Failed(error)) => Err(error),
            };
            match step {
                Err(error) => {
                    failure = Some(error);
                    continue;
                }
                Ok(ReplayStep::Redelivered) => scan.found.replayed_count += 1,
                Ok(ReplayStep::Retried(copy)) => {
                    copies.insert(offset, copy);
                    scan.found.replayed_count += 1;
                }
                Ok(ReplayStep::Published(copy)) => {
                    copies.insert(offset, copy);
                    scan.found.published_count += 1;
                }
                Ok(ReplayStep::Kept(obstacle)) => {
                    scan.found.letters.push(StoredDeadLetter { obstacle: Some(obstacle), ..letter });
                    continue;
                }
            }
            scan.waiting.remove(&offset);
            replayed.insert(message);
        }

        let failure = failure.or(wait_for_copies(copies, &mut scan.waiting).await.err());
        let found = self.save_marks(queue, scan).await?;
        failure.map_or(Ok(()), Err)?;
        if !replayed.is_empty() {
            let goes_on = found.next.is_some_and(|next| next.partition == request.from.partition);
            let messages =
                if goes_on { Redelivered::ByPartOfReplay(replayed) } else { Redelivered::ByReplay(replayed) };
            self.supersede_letters(queue, ends, messages).await;
        }
        Ok(found)
    }

    /// Discards dead letters. A call that fails can be repeated.
    ///
    /// # Errors
    /// As for [`Self::dead_letters`].
    pub async fn discard(self, request: Authorized<Discard>) -> Result<DeadLetters, QueueError> {
        let Discard(request) = request.into_request();
        let mut scan = self.scan(&request, ScanPurpose::Mark).await?;
        for letter in std::mem::take(&mut scan.found.letters) {
            if scan.waiting.remove(&letter.record.offset) {
                scan.found.discarded_count += 1;
            }
        }
        self.save_marks(&request.queue, scan).await
    }

    /// Publishes the message in a letter to the stream of its original.
    async fn republish(
        self,
        on_behalf: &OnBehalf,
        queue: &Queue,
        stored: &StoredDeadLetter,
        if_gone: IfGone,
    ) -> Result<ReplayStep, QueueError> {
        // Any publisher of the dead letter stream can write a letter. So it may only go to a stream of the queue, for
        // which the client's right was checked, and it has to fit the schema there.
        let origin = &stored.letter.origin;
        if !named_streams(queue).any(|name| name == origin.stream) {
            return Ok(ReplayStep::Kept(ReplayObstacle::NoStream));
        }
        let Some(stream) = self.node.replicas.streams.get(&origin.stream) else {
            return Ok(ReplayStep::Kept(ReplayObstacle::NoStream));
        };
        if !stored.letter.has_body {
            return Ok(ReplayStep::Kept(ReplayObstacle::BodyLeftOut));
        }
        // A search for the key would prove nothing: its tombstone may be gone, and a value may come after the search.
        if stream.settings.compact_enabled && stored.record.key.is_some() && if_gone != IfGone::Overwrite {
            return Ok(ReplayStep::Kept(ReplayObstacle::NewerValue));
        }
        if if_gone == IfGone::Keep {
            return Ok(ReplayStep::Kept(ReplayObstacle::OriginalGone));
        }

        let partition = stream.partition(origin.partition).map(|_| origin.partition);
        let destination = Destination { stream: &origin.stream, partition, schemas: SchemaValidation::Checked };
        let copy = copy_for_replay(&stored.record, &self.copy_id(queue, stored));
        self.publish_copy(on_behalf, destination, copy)
            .await
            .map(ReplayStep::Published)
            .or_else(ReplayStep::after_refusal)
    }

    /// A repeated call makes the same id, so the copy is stored once. A letter that is replayed on purpose once more
    /// gets another one.
    fn copy_id(self, queue: &Queue, StoredDeadLetter { route, record, is_replayed, .. }: &StoredDeadLetter) -> String {
        let time = if *is_replayed { self.node.replicas.clock.now() } else { record.time };
        format!("{}.replay.{}.{}.{}", queue.id, route.partition, record.offset, time.as_nanos())
    }

    /// Has the leaders redeliver the originals. Returns the letters for which they have not, by offset.
    async fn redeliver(self, queue: &Queue, letters: &[StoredDeadLetter]) -> BTreeMap<Offset, NotRedelivered> {
        let mut left = BTreeMap::new();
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
                    left.insert(record.offset, NotRedelivered::Gone);
                }
            }
        }

        let redeliver = |(stream_partition, own): (StreamPartition, Vec<(Offset, OriginalMessage)>)| async move {
            let change = PartitionChange::Redeliver(own.iter().map(|(_, original)| *original).collect());
            let changed = self.change_partition(queue, stream_partition, change).await;
            let gone = changed.map(|changed| BTreeSet::from_iter(changed.gone));
            own.into_iter().filter_map(move |(letter, original)| match &gone {
                Ok(gone) => gone.contains(&original).then_some((letter, NotRedelivered::Gone)),
                Err(error) => Some((letter, NotRedelivered::Failed(error.clone()))),
            })
        };
        left.extend(join_all(by_partition.into_iter().map(redeliver)).await.into_iter().flatten());
        left
    }

    /// Copies a letter to the retry stream.
    async fn retry(
        self,
        on_behalf: &OnBehalf,
        queue: &Queue,
        stored: &StoredDeadLetter,
    ) -> Result<ReplayStep, QueueError> {
        if stored.letter.reason == Reason::Report {
            return Ok(ReplayStep::Kept(ReplayObstacle::WrongReport));
        }
        let target = retry_stream(queue.name.as_str());
        let headers = RetryHeaders { origin: stored.letter.origin.clone(), tries: 1 };
        let copy = headers.copy_of(&stored.record, &self.copy_id(queue, stored));
        self.copy_to(on_behalf, queue, &target, copy).await.map(ReplayStep::Retried).or_else(ReplayStep::after_refusal)
    }
}

/// Takes the copies by the offsets of their letters. A letter whose copy is not committed keeps waiting.
async fn wait_for_copies(
    copies: BTreeMap<Offset, PendingCopy>,
    waiting: &mut BTreeSet<Offset>,
) -> Result<(), QueueError> {
    let mut result = Ok(());
    for (offset, copy) in copies {
        if let Err(error) = copy.committed().await {
            waiting.insert(offset);
            result = Err(QueueError::unavailable(error));
        }
    }
    result
}
