//! Reads one part of a dead letter stream, with the state that says which of its letters wait.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::Authorized;
use liftbridge_commitlog::{Record, kafka_offset};
use liftbridge_metadata_raft::Queue;
use liftbridge_partition::{Isolation, StartPosition};
use liftbridge_queues::{DeadLetter, Head, QueueError, ReplayState, State, StateId, StoreAction, StreamPartition};
use liftbridge_types::{LeaderEpoch, Offset, PartitionId};
use tokio::time::{Instant, sleep};

use super::{DeadLetterCursor, DeadLetterFilter, DeadLetters, ReadDeadLetters, StoredDeadLetter};
use crate::broker::{Broker, QueueCalls};
use crate::requests::{Fetch, FetchGoal, Fetched};
use crate::streams::LocalStream;

/// How long a call waits for letters that are on their way from the archive.
const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long marks wait for a new leader of `__queues`. Without them, the next replay would run the same jobs again.
const SAVE_TIMEOUT: Duration = Duration::from_secs(20);
const SAVE_PAUSE: Duration = Duration::from_millis(100);

/// Why dead letters are read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ScanPurpose {
    List,
    /// It takes the lease of the state of replays, so that no other call replays the same letters.
    Mark,
}

/// One read of the dead letter stream.
pub(super) struct Scan {
    replays: ReplayState,
    lease: Option<Lease>,
    span: std::ops::Range<Offset>,
    /// See [`DeadLetterCursor::end`].
    pub(super) end: Offset,
    /// The letters of the queue in `span` that wait for a replay, whether they count or not.
    pub(super) waiting: BTreeSet<Offset>,
    pub(super) found: DeadLetters,
}

/// Gives the lease of a state back if its call fails or is cancelled. Otherwise the next call would have to wait until
/// the lease has expired.
struct Lease {
    broker: Broker,
    /// As it was loaded. `None` once a write has ended the lease.
    head: Option<Head>,
}

impl Drop for Lease {
    fn drop(&mut self) {
        let Some(head) = self.head else { return };
        let broker = self.broker.clone();
        let unchanged = vec![State { head: Head { write: 1, ..head }, pages: Vec::new() }];
        let release = async move { broker.queues().ask_store(head.id.queue, StoreAction::Save, unchanged).await };
        self.broker.node.runtime.spawn(release);
    }
}

impl QueueCalls<'_> {
    pub(in crate::queues) fn dead_letter_stream(self, queue: &Queue) -> Result<Arc<LocalStream>, QueueError> {
        let Some(target) = &queue.settings().dead_letter else {
            return Err(QueueError::Invalid("the queue drops failed messages: set `dead-letter`".to_owned()));
        };
        self.node.replicas.streams.get(target.as_str()).ok_or_else(|| QueueError::NoStream(target.to_string()))
    }

    /// Stores which letters of a scan still wait.
    pub(super) async fn save_marks(self, scan: Scan) -> Result<DeadLetters, QueueError> {
        let Scan { mut replays, mut lease, span, waiting, found, .. } = scan;
        replays.set_waiting(&span, &waiting);
        let mut change = replays.into_change();
        let deadline = Instant::now() + SAVE_TIMEOUT;
        let saved = loop {
            match self.ask_store(change.head.id.queue, StoreAction::Save, vec![change.clone()]).await {
                Err(QueueError::Unavailable(_)) if Instant::now() < deadline => self.check_running()?,
                answer => break answer?,
            }
            // The failed write may have been stored, and the store refuses a number that it has seen.
            change.head.write += 1;
            sleep(SAVE_PAUSE).await;
        };
        if let Some(lease) = &mut lease {
            lease.head = None;
        }
        if saved.states.is_empty() {
            return Err(QueueError::unavailable("another replay of the queue is running"));
        }
        Ok(found)
    }

    pub(super) async fn scan(
        self,
        ReadDeadLetters { queue, filter, from }: &ReadDeadLetters,
        purpose: ScanPurpose,
    ) -> Result<Scan, QueueError> {
        let stream = self.dead_letter_stream(queue)?;
        let partition =
            stream.partition(from.partition).ok_or_else(|| QueueError::Invalid("`from` is no partition".to_owned()))?;
        let stream_partition = StreamPartition { stream: stream.id, partition: from.partition };
        let state = self.replays(queue, stream_partition, purpose).await?;
        let lease =
            (purpose == ScanPurpose::Mark).then(|| Lease { broker: self.broker.clone(), head: Some(state.head) });
        let replays = ReplayState::new(state);
        let mut start = from.offset.max(filter.offset.unwrap_or_default());

        // A replay must not jump ahead. The letters before `next_offset` that it has not noted as waiting would count
        // as replayed.
        if purpose == ScanPurpose::Mark {
            start = start.min(replays.next_offset());
        }
        if !filter.with_replayed {
            start = replays.next_waiting(start);
        }

        let is_wanted = filter.partition.is_none_or(|wanted| wanted == from.partition.to_wire());
        let Fetched { records, next, high_watermark, .. } = if is_wanted {
            self.read_part(fetch_at(&stream, from.partition, start)).await?
        } else {
            Fetched::default()
        };
        let end = from.end.unwrap_or(high_watermark).min(filter.offset.map_or(Offset::MAX, Offset::next));
        let span = start..next.min(end).max(start);
        let mut waiting = BTreeSet::new();
        let mut found = DeadLetters::default();
        for record in records.into_iter().filter(|record| span.contains(&record.offset)) {
            let Some(letter) = DeadLetter::of(&record).filter(|it| it.queue == queue.name.as_str()) else { continue };
            // The marks of an earlier queue of this name were deleted with it, so any of its letters may be done.
            let is_replayed = !letter.is_of_queue_created_at(queue.created_at(), record.time)
                || replays.next_waiting(record.offset) != record.offset;
            if !is_replayed {
                waiting.insert(record.offset);
            }
            if record.offset >= from.offset && filter.passes(&record, &letter) && (filter.with_replayed || !is_replayed)
            {
                found.letters.push(StoredDeadLetter {
                    route: Arc::clone(partition.route()),
                    record,
                    letter,
                    is_replayed,
                    obstacle: None,
                });
            }
        }

        let later = PartitionId::new(from.partition.get() + 1).filter(|id| stream.partition(*id).is_some());
        found.next = if span.end < end.min(high_watermark) {
            Some(DeadLetterCursor { offset: span.end.max(from.offset), end: Some(end), ..*from })
        } else {
            later.map(|partition| DeadLetterCursor { partition, ..DeadLetterCursor::default() })
        };
        Ok(Scan { replays, lease, span, end, waiting, found })
    }

    pub(super) async fn replays(
        self,
        queue: &Queue,
        stream_partition: StreamPartition,
        purpose: ScanPurpose,
    ) -> Result<State, QueueError> {
        let id = StateId { queue: queue.id, generation: StateId::REPLAYS, stream_partition };
        let new = State { head: Head::new(id, LeaderEpoch::default(), Offset::ZERO), pages: Vec::new() };
        let action = match purpose {
            ScanPurpose::List => StoreAction::Read,
            ScanPurpose::Mark => StoreAction::Load,
        };
        let mut answer = self.ask_store(queue.id, action, vec![new.clone()]).await?;
        if answer.is_full && purpose == ScanPurpose::Mark {
            drop(Lease { broker: self.broker.clone(), head: answer.states.pop().map(|state| state.head) });
            return Err(QueueError::Full("the memory for queues is full: see `limits.queues.bytes`".to_owned()));
        }
        Ok(answer.states.pop().unwrap_or(new))
    }

    /// The result has no records while they are on their way from the archive.
    pub(super) async fn read_part(self, request: Fetch) -> Result<Fetched, QueueError> {
        let name = &request.stream;
        let fetch = async |goal| {
            let fetched = self.broker.reading().fetch(Authorized::internal(Fetch { goal, ..request.clone() })).await;
            fetched.map_err(|error| QueueError::unavailable(format_args!("`{name}` cannot be read: {error}")))
        };
        let fetched = fetch(FetchGoal::Records).await?;
        if fetched.is_damaged {
            let start = fetched.start;
            let end = fetched.next;
            let text = format!("offsets {start} to {end} of `{name}` are damaged: repair or truncate the stream");
            return Err(QueueError::Unavailable(text));
        }
        if fetched.next <= fetched.start && fetched.start < fetched.high_watermark {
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

/// A read of committed records.
pub(super) fn fetch_at(stream: &LocalStream, partition: PartitionId, start: Offset) -> Fetch {
    Fetch {
        stream: stream.name.clone(),
        stream_id: stream.id,
        partition,
        start: StartPosition::Offset(kafka_offset(start)),
        isolation: Isolation::ReadCommitted,
        goal: FetchGoal::Records,
    }
}
