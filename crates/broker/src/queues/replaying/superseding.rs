//! A letter is *superseded* when the queue gets its message again in another way: by a seek, by getting its stream
//! anew, or by the replay of another letter. It then counts as replayed, because a replay would repeat work that may be
//! finished by then. If the message fails again, it gets a new letter.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::Queue;
use liftbridge_queues::{Origin, QueueError, StoreAction, StreamPartition};
use liftbridge_types::{Offset, PartitionId};
use tokio::time::{sleep, timeout};

use super::scanning::{ScanPurpose, fetch_at};
use super::{DeadLetterCursor, DeadLetterFilter, MessageIdentity, ReadDeadLetters, StoredDeadLetter};
use crate::broker::QueueCalls;
use crate::queue_state::isolation_of;
use crate::queues::dead_lettering::FAILURE_PAUSE;
use crate::requests::{Fetch, FetchGoal, Fetched};

/// How long a request waits for the marks. After that, they are made in the background.
const REQUEST_WAIT_MAX: Duration = Duration::from_secs(3);
/// The bounds of that work.
const MARKING_TIME_MAX: Duration = Duration::from_mins(2);
/// Each attempt waits 2 seconds for the lease, so together they outlast that of a server that has crashed.
const MARKING_ATTEMPTS: usize = 35;
/// How often an original is read while it is on its way from the archive.
const READS_MAX: usize = 5;
/// The parts of the dead letter stream in which each part of a long replay looks for further letters. Without this
/// bound, the time of a replay would grow with the square of its letters.
const NEARBY_PARTS: usize = 4;

/// The end of each partition of the dead letter stream before the queue got messages again. Later letters are about new
/// failures.
#[derive(Default)]
pub(in crate::queues) struct LetterEnds(BTreeMap<PartitionId, Offset>);

/// The messages that a queue gets again.
pub(in crate::queues) enum Redelivered {
    /// All that these partitions have from these offsets on.
    From(BTreeMap<StreamPartition, Offset>),
    /// Those of the last or only part of a replay.
    ByReplay(BTreeSet<MessageIdentity>),
    /// Those of a replay that goes on.
    ByPartOfReplay(BTreeSet<MessageIdentity>),
}

struct Search {
    queue: Arc<Queue>,
    ends: LetterEnds,
    redelivered: Redelivered,
}

/// The last read of originals. Neighbouring letters often share it.
struct ReadOriginals {
    stream_partition: StreamPartition,
    asked_start: Offset,
    fetched: Fetched,
}

fn warn_of_unmarked_letters(queue: &Queue, error: &QueueError) {
    tracing::warn!(queue = %queue.name, %error, "dead letters of messages that are delivered again may still wait");
}

impl QueueCalls<'_> {
    /// Marks the letters whose messages a seek has put into the backlog again. A dead letter stream that cannot be read
    /// does not fail the seek, because a seek is the operator's way past damage.
    #[boxed]
    pub async fn supersede_letters_of_backlog(self, queue: &Arc<Queue>) {
        let ends = self.letter_ends(queue).await;
        if ends.0.is_empty() {
            return;
        }
        let stored = match self.ask_store(queue.id, StoreAction::Describe, Vec::new()).await {
            Ok(answer) => answer.progress,
            Err(error) => return warn_of_unmarked_letters(queue, &error),
        };
        let current = BTreeSet::from_iter(self.partitions_of(queue).iter().map(|input| input.id));
        let mut starts = BTreeMap::new();
        for progress in stored {
            if current.contains(&progress.head.id) {
                starts.insert(progress.head.id.stream_partition, progress.head.next_offset);
            }
        }
        self.supersede_letters(queue, ends, Redelivered::From(starts)).await;
    }

    /// Leaves out the partitions that are empty, and stops at one that cannot be read.
    pub(in crate::queues) async fn letter_ends(self, queue: &Queue) -> LetterEnds {
        let mut ends = LetterEnds::default();
        let Ok(stream) = self.dead_letter_stream(queue) else { return ends };
        for partition in stream.partitions.iter() {
            let partition = partition.route().partition;
            let fetch = Fetch { goal: FetchGoal::Position, ..fetch_at(&stream, partition, Offset::ZERO) };
            match self.broker.reading().fetch(Authorized::internal(fetch)).await {
                Ok(fetched) if fetched.start < fetched.high_watermark => {
                    ends.0.insert(partition, fetched.high_watermark);
                }
                Ok(_) => {}
                Err(error) => {
                    warn_of_unmarked_letters(queue, &QueueError::unavailable(error));
                    break;
                }
            }
        }
        ends
    }

    /// Marks the waiting letters of these messages.
    pub(in crate::queues) async fn supersede_letters(
        self,
        queue: &Arc<Queue>,
        ends: LetterEnds,
        redelivered: Redelivered,
    ) {
        if ends.0.is_empty() {
            return;
        }
        let search = Search { queue: Arc::clone(queue), ends, redelivered };
        let broker = self.broker.clone();
        let marking = tokio::spawn(async move {
            let marked = timeout(MARKING_TIME_MAX, broker.queues().mark_with_retries(&search)).await;
            if let Err(error) = marked.unwrap_or_else(|elapsed| Err(QueueError::unavailable(elapsed))) {
                warn_of_unmarked_letters(&search.queue, &error);
            }
        });
        let _ = timeout(REQUEST_WAIT_MAX, marking).await;
    }

    async fn mark_with_retries(self, search: &Search) -> Result<(), QueueError> {
        for _ in 1..MARKING_ATTEMPTS {
            if self.mark(search).await.is_ok() {
                return Ok(());
            }
            self.check_running()?;
            sleep(FAILURE_PAUSE).await;
        }
        self.mark(search).await
    }

    async fn mark(self, search: &Search) -> Result<(), QueueError> {
        for (&partition, &end) in &search.ends.0 {
            let from = DeadLetterCursor { partition, offset: Offset::ZERO, end: Some(end) };
            // Usually there is none, and a search that only reads disturbs no replay.
            if self.search_partition(search, from, ScanPurpose::List).await? {
                self.search_partition(search, from, ScanPurpose::Mark).await?;
            }
        }
        Ok(())
    }

    /// Returns whether a superseded letter was waiting.
    async fn search_partition(
        self,
        search: &Search,
        from: DeadLetterCursor,
        purpose: ScanPurpose,
    ) -> Result<bool, QueueError> {
        let parts_max = match search.redelivered {
            Redelivered::ByPartOfReplay(_) => NEARBY_PARTS,
            Redelivered::From(_) | Redelivered::ByReplay(_) => usize::MAX,
        };
        let mut request =
            ReadDeadLetters { queue: Arc::clone(&search.queue), filter: DeadLetterFilter::default(), from };
        let mut has_found = false;
        for _ in 0..parts_max {
            self.check_running()?;
            let mut scan = self.scan(&request, purpose).await?;
            let next = scan.found.next;
            for offset in self.superseded_among(search, std::mem::take(&mut scan.found.letters)).await? {
                scan.waiting.remove(&offset);
                has_found = true;
            }
            if purpose == ScanPurpose::Mark {
                self.save_marks(scan).await?;
            } else if has_found {
                break;
            }
            match next {
                Some(next) if next.partition == from.partition => request.from = next,
                _ => break,
            }
        }
        Ok(has_found)
    }

    async fn superseded_among(
        self,
        search: &Search,
        mut letters: Vec<StoredDeadLetter>,
    ) -> Result<Vec<Offset>, QueueError> {
        letters.sort_by_cached_key(MessageIdentity::of);
        let mut offsets = Vec::new();
        let mut last_read = None;
        for stored in letters {
            let is_superseded = match &search.redelivered {
                Redelivered::From(starts) => {
                    self.is_in_backlog(&search.queue, starts, &stored.letter.origin, &mut last_read).await?
                }
                Redelivered::ByReplay(messages) | Redelivered::ByPartOfReplay(messages) => {
                    messages.contains(&MessageIdentity::of(&stored))
                }
            };
            if is_superseded {
                offsets.push(stored.record.offset);
            }
        }
        Ok(offsets)
    }

    /// The original is read, because the letter of one that is gone is its only copy, and has to keep waiting.
    async fn is_in_backlog(
        self,
        queue: &Queue,
        starts: &BTreeMap<StreamPartition, Offset>,
        origin: &Origin,
        last_read: &mut Option<ReadOriginals>,
    ) -> Result<bool, QueueError> {
        let Some(stream) = self.node.replicas.streams.get(&origin.stream) else { return Ok(false) };
        let stream_partition = StreamPartition { stream: stream.id, partition: origin.partition };
        if starts.get(&stream_partition).is_none_or(|start| origin.offset < *start) {
            return Ok(false);
        }
        for _ in 0..READS_MAX {
            if let Some(read) = last_read
                && read.stream_partition == stream_partition
                && read.asked_start <= origin.offset
                && (origin.offset < read.fetched.next || origin.offset >= read.fetched.high_watermark)
            {
                let mut records = read.fetched.records.iter();
                return Ok(records.any(|record| record.offset == origin.offset && record.time == origin.time));
            }
            let fetch = Fetch { isolation: isolation_of(queue), ..fetch_at(&stream, origin.partition, origin.offset) };
            let fetched = self.read_part(fetch).await?;
            *last_read = Some(ReadOriginals { stream_partition, asked_start: origin.offset, fetched });
        }
        Err(QueueError::unavailable(format_args!("`{}` cannot be read now", stream.name)))
    }
}
