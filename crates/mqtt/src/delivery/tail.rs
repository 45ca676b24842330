//! Reads the new messages of one partition for all sessions of this server.
//!
//! A tail ends when it meets anything but the next messages, such as damage or removed offsets. Its sessions are then
//! behind the next tail, and deal with that as they catch up.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use liftbridge_broker::{FetchError, FetchGoal, Fetched, Record, record_memory_bytes};
use liftbridge_mqtt_state::{Filter, subject_of};
use liftbridge_subject_tree::SubjectTree;
use parking_lot::{Mutex, RwLock};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};

use super::mailbox::{Cursor, Mailbox, Route, TailId};
use super::topic_index::{Block, BlockBuilder, TopicIndex};
use super::topic_partition::TopicPartition;

/// The memory of the indexes of all tails, and of their recent records. Each tail gets an equal part.
const INDEX_BYTES_MAX: usize = 64 << 20;
const RECENT_BYTES_MAX: usize = 32 << 20;
const RECENT_BYTES_OF_ONE_MAX: usize = 2 << 20;
/// Recent records are kept only briefly, because an operator may remove them from the log.
const RECENT_AGE_MAX: Duration = Duration::from_secs(1);
/// How often a join compares a topic with a filter, at most. The tail waits meanwhile.
const JOIN_COMPARISONS_MAX: usize = 32_768;
/// The most reads of one partition for sessions that are behind.
const READS_MAX: usize = 4;
/// One wait for new messages. It is short, because a frozen leader is noticed only after it.
const WAIT: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// So many messages are handed out before other tasks get their turn.
const MESSAGES_IN_A_ROW: usize = 64;

/// What all tails of a server share. Lock a tail's progress first, then the tree, and then a mailbox.
#[derive(Debug, Default)]
pub(super) struct Subscribers {
    pub(super) tree: RwLock<SubjectTree<Route>>,
    pub(super) tail_count: AtomicUsize,
    next_tail_id: AtomicU64,
}

#[derive(Debug)]
pub(super) struct Tail {
    id: TailId,
    pub(super) partition: Arc<TopicPartition>,
    subscribers: Arc<Subscribers>,
    /// `None` until it knows the end of the partition.
    progress: Mutex<Option<Progress>>,
    pub(super) is_over: AtomicBool,
    /// It keeps its index up to date until then, for sessions that are away.
    pub(super) wanted_until: Mutex<Instant>,
    pub(super) trouble: Mutex<Option<String>>,
    pub(super) index: RwLock<TopicIndex>,
    pub(super) reads: Semaphore,
    /// Only one session at a time reads what is not indexed. The others can then use the index.
    pub(super) scans: Semaphore,
}

#[derive(Debug)]
struct Progress {
    /// All messages before this offset were offered to their subscribers.
    next: u64,
    /// The records from `recent_start` to `next`. Without them, a session could never join a busy tail.
    recent: VecDeque<Record>,
    recent_start: u64,
    recent_bytes: usize,
}

impl Progress {
    fn at(next: u64) -> Self {
        Self { next, recent: VecDeque::new(), recent_start: next, recent_bytes: 0 }
    }

    fn push(&mut self, record: Record, bytes_max: usize) {
        self.next = record.offset.get() + 1;
        self.recent_bytes += record_memory_bytes(&record);
        let oldest_time = record.time.minus(RECENT_AGE_MAX);
        self.recent.push_back(record);
        while (self.recent_bytes > bytes_max || self.recent.front().is_some_and(|it| it.time < oldest_time))
            && let Some(oldest) = self.recent.pop_front()
        {
            self.recent_bytes -= record_memory_bytes(&oldest);
            self.recent_start = oldest.offset.get() + 1;
        }
    }
}

impl Tail {
    pub(super) fn new(partition: Arc<TopicPartition>, subscribers: Arc<Subscribers>) -> Self {
        Self {
            id: TailId(subscribers.next_tail_id.fetch_add(1, Ordering::Relaxed)),
            partition,
            subscribers,
            progress: Mutex::default(),
            is_over: AtomicBool::new(false),
            wanted_until: Mutex::new(Instant::now()),
            trouble: Mutex::default(),
            index: RwLock::default(),
            reads: Semaphore::new(READS_MAX),
            scans: Semaphore::new(1),
        }
    }

    /// The offset before which it has offered all messages.
    pub(super) fn next(&self) -> Option<u64> {
        self.progress.lock().as_ref().map(|progress| progress.next)
    }

    /// Lets a session join at its position. Returns `false` if it is too far behind.
    pub(super) fn join(&self, mailbox: &Mailbox, position: u64, filters: &[Filter]) -> bool {
        let progress = self.progress.lock();
        let Some(Progress { recent, .. }) = progress.as_ref().filter(|it| it.recent_start <= position) else {
            return false;
        };
        let missing = recent.range(recent.partition_point(|record| record.offset.get() < position)..);
        if missing.len() * filters.len() > JOIN_COMPARISONS_MAX {
            return false;
        }
        mailbox.contents.lock().cursors.insert(self.partition.key, Cursor::AtTail(position, self.id));
        for record in missing {
            if self.partition.message_for(filters, record).is_some_and(|message| !mailbox.offer(self.id, &message)) {
                break;
            }
        }
        true
    }

    pub(super) fn add_to_index(&self, block: Block) {
        self.index.write().insert(block, self.own_part_of(INDEX_BYTES_MAX));
    }

    /// Returns when the tail has to end, or when `is_wanted` says no.
    pub(super) async fn follow(&self, is_wanted: impl Fn() -> bool) {
        let mut next = loop {
            match self.partition.end(Instant::now() + WAIT).await {
                Ok(end) => break end,
                Err(error) if self.outlasts(&error).await && is_wanted() => {}
                Err(_) => return,
            }
        };
        *self.progress.lock() = Some(Progress::at(next));
        let mut blocks = BlockBuilder::new(next);
        let mut end = next;
        while is_wanted() {
            let fetched = match self.read(next, end).await {
                Ok(fetched) if fetched.start.get() != next || fetched.is_damaged => return,
                Ok(fetched) => fetched,
                Err(error) if self.outlasts(&error).await => continue,
                Err(_) => return,
            };
            *self.trouble.lock() = None;
            next = fetched.next.get();
            end = fetched.high_watermark.get();
            let mut records = fetched.records.into_iter();
            while records.len() > 0 {
                self.hand_out(records.by_ref().take(MESSAGES_IN_A_ROW), &mut blocks);
                tokio::task::yield_now().await;
            }
            self.progress.lock().iter_mut().for_each(|progress| progress.next = next);
        }
    }

    /// It waits before it reads, because a read would resume a paused partition.
    async fn read(&self, next: u64, known_end: u64) -> Result<Fetched, FetchError> {
        let began = Instant::now();
        let reading = async {
            if next >= known_end {
                let waiting = timeout(2 * WAIT, self.partition.read(next, FetchGoal::Wait(WAIT)));
                let waited = waiting.await.map_err(|_| FetchError::unavailable(&"its leader does not answer"))??;
                if waited.high_watermark.get() <= next {
                    *self.progress.lock() = Some(Progress::at(next));
                    return Ok(waited);
                }
            }
            self.partition.read(next, FetchGoal::Records).await
        };
        let fetched = reading.await?;
        if fetched.next.get() == next {
            tokio::time::sleep_until(began + RETRY_PAUSE).await;
        }
        Ok(fetched)
    }

    /// Pauses after a failure. Returns whether the partition still exists.
    async fn outlasts(&self, error: &FetchError) -> bool {
        *self.trouble.lock() = Some(self.partition.trouble(error));
        sleep(RETRY_PAUSE).await;
        *error != FetchError::NotFound
    }

    fn hand_out(&self, records: impl Iterator<Item = Record>, blocks: &mut BlockBuilder) {
        let mut progress = self.progress.lock();
        let Some(progress) = progress.as_mut() else { return };
        let tree = self.subscribers.tree.read();
        for record in records {
            let topic = self.partition.topic_of(&record);
            if let Some(block) = blocks.push(record.offset.get(), topic.as_deref()) {
                self.add_to_index(block);
            }
            if let Some(subject) = topic.and_then(|topic| subject_of(&topic).ok()) {
                let message = std::cell::LazyCell::new(|| self.partition.message_of(&record));
                tree.find(&subject, |route| {
                    message.iter().for_each(|message| _ = route.mailbox.offer(self.id, message));
                    true
                });
            }
            progress.push(record, self.own_part_of(RECENT_BYTES_MAX).min(RECENT_BYTES_OF_ONE_MAX));
        }
    }

    fn own_part_of(&self, bytes: usize) -> usize {
        bytes / self.subscribers.tail_count.load(Ordering::Relaxed).max(1)
    }
}
