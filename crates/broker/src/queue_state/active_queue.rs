//! One queue on this server: its dispatcher behind a lock, and the signals for its tasks and its workers.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use liftbridge_commitlog::kafka_time;
use liftbridge_metadata_raft::Queue;
use liftbridge_partition::{Clock, Isolation};
use liftbridge_queues::{Dispatcher, Millis, QueueError, Receipt, State, StreamPartition, WorkerId};
use liftbridge_types::Offset;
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
    clock: Arc<dyn Clock>,
    /// Its start by both clocks. Locks must not end because the wall clock jumps.
    began_at: Millis,
    began: Instant,
    /// For the task that runs the timers: there is an earlier deadline.
    pub(crate) timer_moved: Notify,
    /// For the task that writes.
    pub(crate) write_wanted: Notify,
    /// For the task that loads and unloads partitions.
    pub(crate) reconcile_wanted: Notify,
    /// For all that wait: a write or a reconciliation of the partitions has ended.
    pub(crate) stored: Notify,
    /// For all workers that wait for a buffer.
    pub(crate) read_ended: Notify,
    /// For the task that publishes JetStream's advisories.
    pub(crate) exhausted: Notify,
}

#[derive(Debug)]
pub(crate) struct QueueInner {
    pub(crate) queue: Arc<Queue>,
    pub(crate) dispatcher: Dispatcher,
    /// The partitions that the dispatcher has loaded.
    pub(super) readers: BTreeMap<StreamPartition, WatchedReader>,
    pub(super) buffers: Vec<BufferSlot>,
    pub(crate) wakers: BTreeMap<WorkerId, Arc<Notify>>,
    /// The version of the queue whose partitions were looked for last. 0 before the first reconciliation has ended.
    pub(crate) reconciled_version: u64,
    pub(crate) is_store_full: bool,
    pub(crate) troubles: BTreeMap<QueueTask, Trouble>,
    /// When a request has needed it last.
    pub(crate) used_at: Instant,
    /// When it last had a worker or a verdict.
    pub(crate) worked_at: Option<Instant>,
    /// Why it has ended.
    pub(crate) close_reason: Option<QueueError>,
    counted_bytes: u64,
}

/// The reader of a partition, and the task that tells the dispatcher about its new messages.
#[derive(Debug)]
pub(super) struct WatchedReader {
    pub(super) reader: Arc<PartitionReader>,
    task: AbortHandle,
    /// The removals of single messages up to here are known to the dispatcher.
    removals_end: Offset,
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
    pub(crate) fn new(queue: Arc<Queue>, memory: Arc<QueueMemory>, clock: Arc<dyn Clock>) -> Self {
        let id = queue.id;
        let began_at = kafka_time(clock.now());
        let began = Instant::now();
        let inner = QueueInner {
            dispatcher: Dispatcher::new(queue.settings().clone(), began_at),
            queue,
            readers: BTreeMap::new(),
            buffers: Vec::new(),
            wakers: BTreeMap::new(),
            reconciled_version: 0,
            is_store_full: false,
            troubles: BTreeMap::new(),
            used_at: began,
            worked_at: None,
            close_reason: None,
            counted_bytes: 0,
        };
        Self {
            id,
            inner: Mutex::new(inner),
            memory,
            clock,
            began_at,
            began,
            timer_moved: Notify::new(),
            write_wanted: Notify::new(),
            reconcile_wanted: Notify::new(),
            stored: Notify::new(),
            read_ended: Notify::new(),
            exhausted: Notify::new(),
        }
    }

    pub(crate) fn now(&self) -> Millis {
        self.began_at.saturating_add(self.began.elapsed().as_millis().try_into().unwrap_or(Millis::MAX))
    }

    /// Makes a change, and wakes the tasks and the worker for which it means work.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut QueueInner) -> T) -> T {
        let inner = &mut *self.inner.lock();
        let deadline = inner.dispatcher.deadline().unwrap_or(Millis::MAX);
        self.count_memory(inner);
        let wall_time = kafka_time(self.clock.now());
        inner.dispatcher.set_wall_time(wall_time);
        inner.dispatcher.set_wall_clock_lead(liftbridge_coordinator::WallClock::new(self.now(), wall_time).lead);
        inner.dispatcher.advance_time(self.now());
        let result = change(inner);
        self.count_memory(inner);
        if let Some(waker) = inner.dispatcher.next_to_wake().and_then(|worker| inner.wakers.get(&worker)) {
            waker.notify_one();
        }
        if inner.dispatcher.has_exhausted() {
            self.exhausted.notify_one();
        }
        if inner.dispatcher.wants_write() {
            self.write_wanted.notify_one();
        }
        if inner.dispatcher.deadline().is_some_and(|due| due < deadline) {
            self.timer_moved.notify_one();
        }
        result
    }

    fn count_memory(&self, inner: &mut QueueInner) {
        let owner = inner.queue.creator.as_ref();
        let bytes = inner.dispatcher.bytes();
        self.memory.resize(owner, std::mem::replace(&mut inner.counted_bytes, bytes), bytes);
        let room = self.memory.room(owner, inner.dispatcher.pending_bytes(), inner.dispatcher.deferred_bytes());
        inner.dispatcher.set_free_bytes(if inner.is_store_full { 0 } else { room });
    }

    /// Waits until `look` has a result, which a write or a reconciliation brings. `None` if that takes until
    /// `deadline`.
    pub(crate) async fn wait_until<T>(&self, deadline: Instant, look: impl Fn(&QueueInner) -> Option<T>) -> Option<T> {
        loop {
            // Listening begins before the look, so that a signal between the two is not missed.
            let stored = pin!(self.stored.notified());
            if let Some(found) = look(&self.inner.lock()) {
                return Some(found);
            }
            timeout_at(deadline, stored).await.ok()?;
        }
    }

    /// Whether the changes are committed by `deadline`.
    pub(crate) async fn is_saved_by(&self, deadline: Instant, receipt: Option<Receipt>) -> bool {
        let Some(receipt) = receipt else { return true };
        self.wait_until(deadline, |inner| inner.dispatcher.is_saved(receipt)).await.unwrap_or(false)
    }

    /// Begins to serve a partition. See [`Dispatcher::load`].
    pub(crate) fn load(self: &Arc<Self>, reader: Arc<PartitionReader>, state: State, agreed_end: Offset) {
        self.change(|inner| {
            inner.unload(reader.stream_partition);
            inner.dispatcher.load(state, agreed_end);
            inner.dispatcher.set_readable_end(reader.stream_partition, reader.replica.readable_end(inner.isolation()));
            let task = tokio::spawn(follow_end(Arc::downgrade(self), Arc::clone(&reader))).abort_handle();
            inner.readers.insert(reader.stream_partition, WatchedReader { reader, task, removals_end: Offset::ZERO });
        });
    }

    /// Ends it for its workers, and frees its memory.
    pub(crate) fn close(&self, reason: QueueError) {
        self.change(|inner| {
            for stream_partition in inner.stream_partitions() {
                inner.unload(stream_partition);
            }
            inner.wakers.values().for_each(|waker| waker.notify_one());
            inner.close_reason.get_or_insert(reason);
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
        queue.change(|inner| {
            inner.dispatcher.set_readable_end(reader.stream_partition, reader.replica.readable_end(inner.isolation()))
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

    /// Uses a newer version of the queue. Workers that wait return, because their rights have to be checked again.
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
        // The limits of a JetStream stream remove messages with each commit, which makes room below `open-max`.
        if self.queue.is_jetstream_consumer() {
            self.drop_removed();
        }
    }

    /// Gives up the waiting messages that the stream has removed.
    pub(crate) fn drop_removed(&mut self) {
        for (&stream_partition, watched) in self.readers.iter_mut().filter(|(_, it)| it.reader.may_deliver()) {
            self.dispatcher.drop_removed(stream_partition, &(Offset::ZERO..watched.reader.log_start()));
            let Some(removed) = watched.reader.replica.removals_since(&mut watched.removals_end) else { continue };
            let unfinished = self.dispatcher.unfinished_offsets(stream_partition);
            let removed = removed.read();
            for offsets in unfinished.into_iter().flat_map(|offsets| removed.among(offsets)) {
                self.dispatcher.drop_removed(stream_partition, &offsets);
            }
        }
    }

    /// See [`Dispatcher::hand_over`].
    pub(crate) fn hand_over(&mut self, is_wanted: impl Fn(&PartitionReader) -> bool) -> Vec<Receipt> {
        let wanted = self.readers.values().filter(|watched| is_wanted(&watched.reader));
        wanted.filter_map(|watched| self.dispatcher.hand_over(watched.reader.stream_partition)).collect()
    }

    /// Whether the verdicts for a partition are applied here.
    pub(crate) fn serves(&self, stream_partition: StreamPartition) -> bool {
        self.reader(stream_partition).is_some_and(|reader| reader.is_still_leader())
    }

    /// The partition, if it is loaded.
    pub(crate) fn reader(&self, stream_partition: StreamPartition) -> Option<&Arc<PartitionReader>> {
        // After a refused write, the dispatcher has unloaded a partition whose reader is still here.
        self.dispatcher.head(stream_partition)?;
        self.readers.get(&stream_partition).map(|watched| &watched.reader)
    }

    pub(crate) fn stream_partitions(&self) -> Vec<StreamPartition> {
        self.readers.keys().copied().collect()
    }

    pub(crate) fn unload(&mut self, stream_partition: StreamPartition) {
        self.dispatcher.unload(stream_partition);
        self.readers.remove(&stream_partition);
        self.buffers.retain(|slot| slot.stream_partition != stream_partition);
    }

    /// Notes why a kind of work fails, or that it works. The log has each trouble once.
    pub(crate) fn set_trouble(&mut self, task: QueueTask, text: Option<String>) {
        let before = self.troubles.remove(&task);
        let Some(text) = text else { return };
        if before.is_none() && task >= QueueTask::DeadLetters {
            tracing::warn!(queue = ?self.queue.name.as_str(), trouble = text, "failed messages wait for their copies");
        }
        self.troubles.insert(task, Trouble { text, since: before.map_or_else(Instant::now, |before| before.since) });
    }
}
