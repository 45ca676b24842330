//! Replays the letters of one part of a dead letter stream, and marks those whose messages are back in the queue.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use liftbridge_metadata_raft::Queue;
use liftbridge_queues::{
    DeadLetter, OriginalMessage, PartitionChange, QueueError, Reason, RetryHeaders, StreamPartition, copy_for_replay,
    retry_stream,
};
use liftbridge_types::Offset;
use tokio::time::Instant;

use super::scanning::ScanPurpose;
use super::{
    DeadLetterCursor, DeadLetters, IfGone, MessageIdentity, Redelivered, Replay, ReplayObstacle, StoredDeadLetter,
};
use crate::broker::QueueCalls;
use crate::queues::named_streams;
use crate::queues::owners::OnBehalf;
use crate::queues::targets::{CopyError, Destination, PendingCopy, SchemaValidation};

/// After this time a call begins no further batch of letters, because other replays of the queue wait for it.
const PART_TIME_MAX: Duration = Duration::from_secs(1);

/// Why the original of a letter is not redelivered.
enum NotRedelivered {
    Gone,
    Failed(QueueError),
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

/// What has become of the letters so far.
#[derive(Default)]
struct Outcome {
    replayed: BTreeSet<MessageIdentity>,
    result: DeadLetters,
    /// By the offsets of the letters.
    failures: BTreeMap<Offset, QueueError>,
}

impl Outcome {
    async fn add(&mut self, letter: &StoredDeadLetter, step: ReplayStep) -> Result<(), QueueError> {
        match step {
            ReplayStep::Redelivered => self.result.replayed_count += 1,
            ReplayStep::Retried(copy) => {
                copy.committed().await.map_err(QueueError::unavailable)?;
                self.result.replayed_count += 1;
            }
            ReplayStep::Published(copy) => {
                copy.committed().await.map_err(QueueError::unavailable)?;
                self.result.published_count += 1;
            }
            ReplayStep::Kept(obstacle) => {
                self.result.letters.push(StoredDeadLetter { obstacle: Some(obstacle), ..letter.clone() });
                return Ok(());
            }
        }
        self.replayed.insert(MessageIdentity::of(letter));
        Ok(())
    }
}

impl Replay {
    /// Whether two neighbouring letters are replayed at the same time.
    fn is_one_batch(&self, one: &StoredDeadLetter, next: &StoredDeadLetter) -> bool {
        if !self.letters.filter.with_replayed {
            return true;
        }
        // This replay ignores the marks, so only its cursor says what is done, and no letter may succeed behind one
        // that fails. A leader redelivers all of a batch or nothing.
        let may_copy = self.if_gone != IfGone::Keep || self.letters.queue.settings().reports;
        let one = &one.letter.origin;
        let next = &next.letter.origin;
        !may_copy && one.stream == next.stream && one.partition == next.partition
    }
}

impl QueueCalls<'_> {
    pub(super) async fn replay_part(self, on_behalf: &OnBehalf, replay: &Replay) -> Result<DeadLetters, QueueError> {
        let queue = &replay.letters.queue;
        let partition = replay.letters.from.partition;
        let mut scan = self.scan(&replay.letters, ScanPurpose::Mark).await?;
        self.check_not_moved(&replay.letters.queue, &scan.found.letters)?;
        let letters = std::mem::take(&mut scan.found.letters);
        if letters.is_empty() {
            return self.save_marks(scan).await;
        }

        let ends = self.letter_ends(queue).await;
        let deadline = Instant::now() + PART_TIME_MAX;
        let mut outcome = Outcome::default();
        let mut stopped_at = None;
        let chosen = if replay.letters.filter.with_replayed { last_of_each_message(&letters) } else { letters.clone() };
        for batch in Vec::from_iter(chosen.chunk_by(|one, next| replay.is_one_batch(one, next))) {
            if Instant::now() >= deadline {
                stopped_at = batch.first().map(|letter| letter.record.offset);
                break;
            }
            self.replay_batch(on_behalf, replay, batch, &mut outcome).await;
            if let Some(failed) = outcome.failures.keys().next() {
                stopped_at = Some(*failed);
                break;
            }
        }

        let Outcome { replayed, mut result, mut failures } = outcome;
        if replayed.is_empty()
            && let Some((_, failure)) = failures.pop_first()
        {
            return Err(failure);
        }
        for letter in letters.iter().filter(|letter| replayed.contains(&MessageIdentity::of(letter))) {
            scan.waiting.remove(&letter.record.offset);
        }
        let end = Some(scan.end);
        result.next = self.save_marks(scan).await?.next;
        if let Some(offset) = stopped_at {
            result.letters.retain(|letter| letter.record.offset < offset);
            result.next = Some(DeadLetterCursor { partition, offset, end });
        }

        if !replayed.is_empty() {
            let goes_on = result.next.is_some_and(|next| next.partition == partition);
            let messages =
                if goes_on { Redelivered::ByPartOfReplay(replayed) } else { Redelivered::ByReplay(replayed) };
            self.supersede_letters(queue, ends, messages).await;
        }
        Ok(result)
    }

    async fn replay_batch(
        self,
        on_behalf: &OnBehalf,
        replay: &Replay,
        batch: &[StoredDeadLetter],
        outcome: &mut Outcome,
    ) {
        let queue = &replay.letters.queue;
        // A queue with reports needs no originals.
        let mut left = if queue.settings().reports { BTreeMap::new() } else { self.redeliver(queue, batch).await };

        // All copies are sent before the first is awaited, so that they share their commits.
        let mut steps = Vec::new();
        let mut begun = BTreeSet::new();
        for letter in batch {
            let message = MessageIdentity::of(letter);
            if begun.contains(&message) {
                continue;
            }
            let step = match left.remove(&letter.record.offset) {
                None if !queue.settings().reports => Ok(ReplayStep::Redelivered),
                _ if !outcome.failures.is_empty() => continue,
                None => self.retry(on_behalf, queue, letter).await,
                Some(NotRedelivered::Gone) => self.republish(on_behalf, queue, letter, replay.if_gone).await,
                Some(NotRedelivered::Failed(error)) => Err(error),
            };
            match step {
                Ok(step) => {
                    if !matches!(step, ReplayStep::Kept(_)) {
                        begun.insert(message);
                    }
                    steps.push((letter, step));
                }
                Err(error) => {
                    outcome.failures.insert(letter.record.offset, error);
                }
            }
        }
        for (letter, step) in steps {
            let offset = letter.record.offset;
            if let Err(error) = outcome.add(letter, step).await {
                outcome.failures.insert(offset, error);
            }
        }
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
        if stream.settings.replaces_messages() && stored.record.key.is_some() && if_gone != IfGone::Overwrite {
            return Ok(ReplayStep::Kept(ReplayObstacle::NewerValue));
        }
        if if_gone == IfGone::Keep {
            return Ok(ReplayStep::Kept(ReplayObstacle::OriginalGone));
        }

        // The original's partition is where its producer puts this key, whichever way that producer hashes.
        let by_key = || stored.record.key.as_deref().map(|key| stream.partition_of_key(key));
        let partition = stream.partition(origin.partition).map(|_| origin.partition).or_else(by_key);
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

/// Without this, a call that ends between two letters about one message would let the next call replay it again.
fn last_of_each_message(letters: &[StoredDeadLetter]) -> Vec<StoredDeadLetter> {
    let mut seen = BTreeSet::new();
    let mut last = Vec::from_iter(letters.iter().rev().filter(|it| seen.insert(MessageIdentity::of(it))).cloned());
    last.reverse();
    last
}
