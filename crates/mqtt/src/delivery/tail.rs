//! Reads the new messages of one partition for all sessions of this server.
//!
//! A tail ends when it meets anything but the next messages, such as damage, removed offsets or another leader. Its
//! sessions are then behind the next tail, and deal with that as they catch up.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use liftbridge_broker::{FetchError, FetchGoal, Fetched, LogEnds, Record, record_memory_bytes};
use liftbridge_mqtt_state::{EpochOffset, subject_of};
use liftbridge_subject_tree::SubjectTree;
use liftbridge_types::{LeaderEpoch, Offset};
use parking_lot::{Mutex, RwLock};
use tokio::sync::{Notify, OnceCell, Semaphore};
use tokio::time::{Instant, sleep, timeout};

use super::mailbox::{Mailbox, ReadPosition, Route, TailId};
use super::routes::Cover;
use super::topic_index::{Block, BlockBuilder, TopicIndex};
use super::topic_partition::{TopicPartition, Unreadable};

/// The memory of the indexes of all tails, and of their recent records. Each tail gets an equal part.
const INDEX_BYTES_MAX: usize = 64 << 20;
const RECENT_BYTES_MAX: usize = 32 << 20;
const RECENT_BYTES_OF_ONE_MAX: usize = 2 << 20;
/// Recent records are kept only briefly, because an operator may remove them from the log.
const RECENT_AGE_MAX: Duration = Duration::from_secs(1);
/// How many records a join looks at for a session with one filter, at most. The tail waits meanwhile.
const JOIN_RECORDS_MAX: usize = 32_768;
/// The most reads of one partition for sessions that are behind.
const READS_MAX: usize = 4;
/// One wait for new messages. It is short, because a frozen leader is noticed only after it.
const WAIT: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The pause grows up to this while a failure lasts, as in a paused partition. A change of the metadata ends it.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(2);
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
    pub(super) start: OnceLock<Start>,
    /// Notified when a session has met a later leader. The tail may be waiting for a frozen one.
    pub(super) outdated: Notify,
    pub(super) restored_end: OnceCell<Offset>,
    /// `None` until it knows the end of the partition.
    progress: Mutex<Option<Progress>>,
    pub(super) is_over: AtomicBool,
    /// It keeps its index up to date until then, for sessions that are away.
    pub(super) wanted_until: Mutex<Instant>,
    pub(super) trouble: Mutex<Option<Unreadable>>,
    pub(super) index: RwLock<TopicIndex>,
    pub(super) reads: Semaphore,
    /// Only one session at a time reads what is not indexed. The others can then use the index.
    pub(super) scans: Semaphore,
}

/// What the leader has told a tail at its start. The tail and its index know only the log of this leader.
#[derive(Clone, Copy, Debug)]
pub(super) struct Start {
    pub(super) ends: LogEnds,
    /// The epoch about which it has asked. Sessions of that epoch need not ask again.
    pub(super) epoch_before: Option<LeaderEpoch>,
}

/// What a tail leaves to the one for the next leader.
#[derive(Debug)]
pub(super) struct Predecessor {
    seen: EpochOffset,
    index: TopicIndex,
}

#[derive(Debug)]
struct Progress {
    /// All messages before this offset were offered to their subscribers.
    next: Offset,
    /// The records from `recent_start` to `next`. Without them, a session could never join a busy tail.
    recent: VecDeque<Record>,
    recent_start: Offset,
    recent_bytes: usize,
}

impl Progress {
    fn at(next: Offset) -> Self {
        Self { next, recent: VecDeque::new(), recent_start: next, recent_bytes: 0 }
    }

    fn push(&mut self, record: Record, bytes_max: usize) {
        self.next = record.offset.next();
        self.recent_bytes += record_memory_bytes(&record);
        let oldest_time = record.time.minus(RECENT_AGE_MAX);
        self.recent.push_back(record);
        while (self.recent_bytes > bytes_max || self.recent.front().is_some_and(|it| it.time < oldest_time))
            && let Some(oldest) = self.recent.pop_front()
        {
            self.recent_bytes -= record_memory_bytes(&oldest);
            self.recent_start = oldest.offset.next();
        }
    }
}

impl Tail {
    pub(super) fn new(partition: Arc<TopicPartition>, subscribers: Arc<Subscribers>) -> Self {
        Self {
            id: TailId(subscribers.next_tail_id.fetch_add(1, Ordering::Relaxed)),
            partition,
            subscribers,
            start: OnceLock::new(),
            outdated: Notify::new(),
            restored_end: OnceCell::new(),
            progress: Mutex::default(),
            is_over: AtomicBool::new(false),
            wanted_until: Mutex::new(Instant::now()),
            trouble: Mutex::default(),
            index: RwLock::default(),
            reads: Semaphore::new(READS_MAX),
            scans: Semaphore::new(1),
        }
    }

    pub(super) fn successor(&self) -> Self {
        // The sessions need a moment to find it.
        let wanted_until = Mutex::new((Instant::now() + WAIT).max(*self.wanted_until.lock()));
        Self { wanted_until, ..Self::new(Arc::clone(&self.partition), Arc::clone(&self.subscribers)) }
    }

    pub(super) fn epoch(&self) -> Option<LeaderEpoch> {
        self.start.get().map(|start| start.ends.epoch)
    }

    /// The offset before which it has offered all messages.
    pub(super) fn next(&self) -> Option<Offset> {
        self.progress.lock().as_ref().map(|progress| progress.next)
    }

    /// Lets a session join at its position. Returns `false` if it is too far behind.
    pub(super) fn join(&self, mailbox: &Mailbox, position: Offset, cover: &Cover) -> bool {
        let progress = self.progress.lock();
        let Some(Progress { recent, .. }) = progress.as_ref().filter(|it| it.recent_start <= position) else {
            return false;
        };
        let missing = recent.range(recent.partition_point(|record| record.offset < position)..);
        if missing.len() > JOIN_RECORDS_MAX / cover.filters().len().clamp(1, 16) {
            return false;
        }
        mailbox.contents.lock().positions.insert(self.partition.key, ReadPosition::AtTail(position, self.id));
        for record in missing {
            if self.partition.message_for(cover, record).is_some_and(|message| !mailbox.offer(self.id, &message)) {
                break;
            }
        }
        true
    }

    pub(super) fn add_to_index(&self, block: Block) {
        self.index.write().insert(block, self.own_part_of(INDEX_BYTES_MAX));
    }

    /// Returns when the tail has to end, or when `is_wanted` says no. It has a result if the leader has changed.
    pub(super) async fn follow(
        &self,
        predecessor: Option<Predecessor>,
        is_wanted: impl Fn() -> bool,
    ) -> Option<Predecessor> {
        let mut worked_at = Instant::now();
        let ends = loop {
            match self.partition.ends_by(None, Instant::now() + WAIT).await {
                Ok(ends) => break ends,
                Err(error) if self.outlasts(&error, worked_at).await && is_wanted() => {}
                Err(_) => return None,
            }
        };
        let EpochOffset { epoch, offset: mut end } = self.begin(ends, predecessor).await;
        let mut next = end;
        let mut blocks = BlockBuilder::new(next);
        while is_wanted() {
            let answer = tokio::select! {
                biased;
                () = self.outdated.notified() => break,
                answer = self.read(next, end) => answer,
            };
            let fetched = match answer {
                Ok(fetched) if fetched.leader_epoch != Some(epoch) => break,
                Ok(fetched) if fetched.start != next || fetched.is_damaged => return None,
                Ok(fetched) => fetched,
                Err(error) if self.outlasts(&error, worked_at).await => continue,
                Err(_) => return None,
            };
            worked_at = Instant::now();
            *self.trouble.lock() = None;
            next = fetched.next;
            end = fetched.high_watermark;
            let mut records = fetched.records.into_iter();
            while records.len() > 0 {
                self.hand_out(records.by_ref().take(MESSAGES_IN_A_ROW), &mut blocks);
                tokio::task::yield_now().await;
            }
            self.progress.lock().iter_mut().for_each(|progress| progress.next = next);
        }
        self.add_to_index(blocks.finish(next));
        is_wanted().then(|| Predecessor {
            seen: EpochOffset { epoch, offset: next },
            index: std::mem::take(&mut *self.index.write()),
        })
    }

    /// Goes on where the predecessor has stopped, as far as the log is unchanged. Otherwise it begins at the end.
    async fn begin(&self, ends: LogEnds, predecessor: Option<Predecessor>) -> EpochOffset {
        let mut start = Start { ends, epoch_before: None };
        let mut next = ends.committed;
        // Sessions may have read further than the predecessor, so it asks about the whole epoch.
        if let Some(Predecessor { seen, mut index }) = predecessor
            && let Ok(ends) = self.partition.ends(Some(EpochOffset { offset: Offset::MAX, ..seen })).await
        {
            start = Start { ends, epoch_before: Some(seen.epoch) };
            next = seen.offset.min(ends.unchanged);
            index.cut_at(ends.unchanged);
            *self.index.write() = index;
        }
        self.start.get_or_init(|| start);
        *self.progress.lock() = Some(Progress::at(next));
        *self.trouble.lock() = None;
        EpochOffset { epoch: start.ends.epoch, offset: next }
    }

    /// It waits before it reads, because a read would resume a paused partition.
    async fn read(&self, next: Offset, known_end: Offset) -> Result<Fetched, FetchError> {
        let began = Instant::now();
        let reading = async {
            if next >= known_end {
                let waiting = timeout(2 * WAIT, self.partition.read(next, FetchGoal::Wait(WAIT)));
                let waited = waiting.await.map_err(|_| FetchError::unavailable(&"its leader does not answer"))??;
                if waited.high_watermark <= next {
                    *self.progress.lock() = Some(Progress::at(next));
                    return Ok(waited);
                }
            }
            self.partition.read(next, FetchGoal::Records).await
        };
        let fetched = reading.await?;
        if fetched.next == next {
            tokio::time::sleep_until(began + RETRY_PAUSE).await;
        }
        Ok(fetched)
    }

    /// Pauses after a failure. Returns whether the partition still exists.
    async fn outlasts(&self, error: &FetchError, worked_at: Instant) -> bool {
        *self.trouble.lock() = Some(self.partition.trouble(error));
        let mqtt = self.partition.broker.mqtt();
        let changed = mqtt.metadata_version_after(mqtt.metadata_version());
        sleep(RETRY_PAUSE).await;
        let _ = timeout((worked_at.elapsed() / 32).min(RETRY_PAUSE_MAX), changed).await;
        *error != FetchError::NotFound
    }

    fn hand_out(&self, records: impl Iterator<Item = Record>, blocks: &mut BlockBuilder) {
        let mut progress = self.progress.lock();
        let Some(progress) = progress.as_mut() else { return };
        let tree = self.subscribers.tree.read();
        for record in records {
            let topic = self.partition.topic_of(&record);
            if let Some(block) = blocks.push(record.offset, topic.as_deref()) {
                self.add_to_index(block);
            }
            if let Some(subject) = topic.and_then(|topic| subject_of(&topic).ok()) {
                let mut message = None;
                tree.find(&subject, |route| {
                    // Sessions that are behind read the record by themselves.
                    if message.is_none() && route.mailbox.is_at_tail(self.partition.key) {
                        message = self.partition.message_of(&record);
                    }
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
