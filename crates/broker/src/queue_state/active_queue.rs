//! One queue on this server: its dispatcher behind a lock, and the signals for its tasks and its members.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use liftbridge_commitlog::kafka_time;
use liftbridge_metadata_raft::Queue;
use liftbridge_partition::Isolation;
use liftbridge_queues::{Dispatcher, Millis, QueueError, Receipt, State, StreamPartition, WorkerId};
use liftbridge_types::{Offset, Timestamp};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout_at};

use super::memory::QueueMemory;
use super::partition_reader::PartitionReader;
use super::read_buffers::BufferSlot;

/// Health has a warning when copies have failed for this long.
const STUCK_AFTER: Duration = Duration::from_mins(1);

#[derive(Debug)]
pub(crate) struct ActiveQueue {
    pub(crate) id: u64,
    inner: Mutex<QueueInner>,
    memory: Arc<QueueMemory>,
    /// Its start by both clocks. Locks must not end because the wall clock jumps.
    began_at: Millis,
    began: Instant,
    /// For the task that runs the timers: there is an earlier deadline.
    pub(crate) timer_moved: Notify,
    /// For the task that writes.
    pub(crate) write_wanted: Notify,
    /// For the task that loads and unloads partitions.
    pub(crate) reconcile_wanted: Notify,
    /// For all that wait: a write or a survey of the partitions has ended.
    pub(crate) stored: Notify,
    /// For all members that wait for a shelf.
    pub(crate) read_ended: Notify,
}

#[derive(Debug)]
pub(crate) struct QueueInner {
    pub(crate) queue: Arc<Queue>,
    pub(crate) dispatcher: Dispatcher,
    /// The partitions that the dispatcher has loaded.
    pub(super) readers: BTreeMap<StreamPartition, WatchedReader>,
    pub(super) buffers: Vec<BufferSlot>,
    pub(crate) wakers: BTreeMap<WorkerId, Arc<Notify>>,
    /// The version of the queue whose partitions were looked for last. 0 before the first survey has ended.
    pub(crate) reconciled_version: u64,
    pub(crate) is_store_full: bool,
    pub(crate) troubles: BTreeMap<QueueTask, Trouble>,
    /// When a request has needed it last.
    pub(crate) used_at: Instant,
    /// Why it has ended.
    pub(crate) close_reason: Option<QueueError>,
    counted_bytes: u64,
}

/// A source, and the task that follows its end.
#[derive(Debug)]
pub(super) struct WatchedReader {
    pub(super) reader: Arc<PartitionReader>,
    task: AbortHandle,
}

impl Drop for WatchedReader {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// What the tasks of a queue do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum QueueTask {
    Loading,
    Writing,
    DeadLetters,
    Reports,
}

#[derive(Debug)]
pub(crate) struct Trouble {
    pub(crate) text: String,
    since: Instant,
}

impl ActiveQueue {
    pub(crate) fn new(queue: Arc<Queue>, memory: Arc<QueueMemory>, now: Timestamp) -> Self {
        let (id, began_at, began) = (queue.id, kafka_time(now), Instant::now());
        let led = QueueInner {
            dispatcher: Dispatcher::new(queue.settings().clone(), began_at),
            queue,
            readers: BTreeMap::new(),
            buffers: Vec::new(),
            wakers: BTreeMap::new(),
            reconciled_version: 0,
            is_store_full: false,
            troubles: BTreeMap::new(),
            used_at: began,
            close_reason: None,
            counted_bytes: 0,
        };
        let [timer_moved, write_wanted, reconcile_wanted, stored, read_ended] = Default::default();
        let inner = Mutex::new(led);
        Self { id, inner, memory, began_at, began, timer_moved, write_wanted, reconcile_wanted, stored, read_ended }
    }

    pub(crate) fn now(&self) -> Millis {
        self.began_at.saturating_add(self.began.elapsed().as_millis().try_into().unwrap_or(Millis::MAX))
    }

    /// Makes a change, and wakes the tasks and the member for which it means work.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut QueueInner) -> T) -> T {
        let led = &mut *self.inner.lock();
        let deadline = led.dispatcher.deadline().unwrap_or(Millis::MAX);
        self.count_memory(led);
        led.dispatcher.advance_time(self.now());
        let result = change(led);
        self.count_memory(led);
        if let Some(waker) = led.dispatcher.next_to_wake().and_then(|member| led.wakers.get(&member)) {
            waker.notify_one();
        }
        if led.dispatcher.wants_write() {
            self.write_wanted.notify_one();
        }
        if led.dispatcher.deadline().is_some_and(|due| due < deadline) {
            self.timer_moved.notify_one();
        }
        result
    }

    fn count_memory(&self, led: &mut QueueInner) {
        let owner = led.queue.creator.as_ref();
        let bytes = led.dispatcher.bytes();
        self.memory.resize(owner, std::mem::replace(&mut led.counted_bytes, bytes), bytes);
        led.dispatcher.set_free_bytes(if led.is_store_full { 0 } else { self.memory.room(owner) });
    }

    /// Waits until `look` has a result, which a write or a survey brings. `None` if that takes until `end`.
    pub(crate) async fn wait_until<T>(&self, end: Instant, look: impl Fn(&QueueInner) -> Option<T>) -> Option<T> {
        loop {
            let stored = pin!(self.stored.notified());
            if let Some(found) = look(&self.inner.lock()) {
                return Some(found);
            }
            timeout_at(end, stored).await.ok()?;
        }
    }

    /// Whether the changes are committed by `end`.
    pub(crate) async fn is_saved_by(&self, end: Instant, receipt: Option<Receipt>) -> bool {
        let Some(receipt) = receipt else { return true };
        self.wait_until(end, |led| led.dispatcher.is_saved(receipt)).await.unwrap_or(false)
    }

    /// Begins to serve a partition. See [`Dispatcher::load`].
    pub(crate) fn load(self: &Arc<Self>, reader: Arc<PartitionReader>, state: State, agreed_end: Offset) {
        self.change(|led| {
            led.unload(reader.stream_partition);
            led.dispatcher.load(state, agreed_end);
            led.dispatcher.set_readable_end(reader.stream_partition, reader.replica.readable_end(led.isolation()));
            let task = tokio::spawn(follow_end(Arc::downgrade(self), Arc::clone(&reader))).abort_handle();
            led.readers.insert(reader.stream_partition, WatchedReader { reader, task });
        });
    }

    /// Ends it for its members, and frees its memory.
    pub(crate) fn close(&self, end: QueueError) {
        self.change(|led| {
            Vec::from_iter(led.readers.keys().copied())
                .into_iter()
                .for_each(|stream_partition| led.unload(stream_partition));
            led.wakers.values().for_each(|waker| waker.notify_one());
            led.close_reason.get_or_insert(end);
        });
        self.stored.notify_waiters();
    }

    pub(crate) fn name(&self) -> String {
        self.inner.lock().queue.name.to_string()
    }

    pub(crate) fn is_stuck(&self) -> bool {
        self.inner
            .lock()
            .troubles
            .range(QueueTask::DeadLetters..)
            .any(|(_, trouble)| trouble.since.elapsed() >= STUCK_AFTER)
    }
}

async fn follow_end(queue: Weak<ActiveQueue>, reader: Arc<PartitionReader>) {
    while let Some(queue) = queue.upgrade() {
        let changed = pin!(reader.replica.published_state().changed());
        if !reader.is_still_leader() {
            return queue.reconcile_wanted.notify_one();
        }
        queue.change(|led| {
            led.dispatcher.set_readable_end(reader.stream_partition, reader.replica.readable_end(led.isolation()))
        });
        drop(queue);
        changed.await;
    }
}

pub(crate) fn isolation_of(queue: &Queue) -> Isolation {
    if queue.settings().reads_committed { Isolation::ReadCommitted } else { Isolation::ReadUncommitted }
}

impl QueueInner {
    pub(crate) fn isolation(&self) -> Isolation {
        isolation_of(&self.queue)
    }

    /// Uses a newer version of the queue. Members that wait return, because their rights have to be checked again.
    pub(crate) fn follow(&mut self, queue: &Arc<Queue>) {
        if queue.version > self.queue.version {
            self.queue = Arc::clone(queue);
            self.dispatcher.set_settings(queue.settings().clone());
            self.buffers.clear();
            self.refresh_readable_ends();
            self.wakers.values().for_each(|waker| waker.notify_one());
        }
    }

    /// Looks how far each partition can be read now. Its task may not have run since the last commit.
    pub(crate) fn refresh_readable_ends(&mut self) {
        for (stream_partition, WatchedReader { reader, .. }) in &self.readers {
            self.dispatcher.set_readable_end(*stream_partition, reader.replica.readable_end(self.isolation()));
        }
    }

    /// The partition, if it is loaded.
    pub(crate) fn reader(&self, stream_partition: StreamPartition) -> Option<&Arc<PartitionReader>> {
        self.readers
            .get(&stream_partition)
            .map(|it| &it.reader)
            .filter(|_| self.dispatcher.head(stream_partition).is_some())
    }

    pub(crate) fn stream_partitions(&self) -> Vec<StreamPartition> {
        self.readers.keys().copied().collect()
    }

    pub(crate) fn unload(&mut self, stream_partition: StreamPartition) {
        self.dispatcher.unload(stream_partition);
        self.readers.remove(&stream_partition);
        self.buffers.retain(|shelved| shelved.stream_partition != stream_partition);
    }

    /// Notes why a kind of work fails, or that it works. The log has each trouble once.
    pub(crate) fn set_trouble(&mut self, work: QueueTask, text: Option<String>) {
        let before = self.troubles.remove(&work);
        let Some(text) = text else { return };
        if before.is_none() && work >= QueueTask::DeadLetters {
            tracing::warn!(queue = ?self.queue.name.as_str(), trouble = text, "failed messages wait for their copies");
        }
        self.troubles.insert(work, Trouble { text, since: before.map_or_else(Instant::now, |before| before.since) });
    }
}
