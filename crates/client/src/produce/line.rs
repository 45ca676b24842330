//! The way of messages into one partition: they are gathered in an open batch until the task of `append_call` takes it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use liftbridge_commitlog::BatchBuilder;
use liftbridge_types::PartitionId;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use crate::cluster::Router;
use crate::error::PublishError;
use crate::produce::ack::{Fate, Outcome, PendingAck};
use crate::produce::append_call;
use crate::produce::memory::Memory;
use crate::produce::options::Options;
use crate::produce::record::Record;

/// The most messages of a batch. Leaders accept a few more.
const MESSAGES_MAX: u32 = 60_000;
/// What a message takes in memory besides its bytes. Without this, empty messages would cost nothing.
const OVERHEAD_BYTES: usize = 16;
/// The memory that a batch begins with if the one before was small.
const ROOM_BYTES_MIN: usize = 1024;

/// The line to one partition.
pub(super) struct Line {
    pub(super) router: Arc<Router>,
    pub(super) stream: Arc<str>,
    pub(super) partition: PartitionId,
    pub(super) options: Options,
    memory: Arc<Memory>,
    gathered: Mutex<Gathered>,
    /// Notified when there may be a batch to take.
    ready: Notify,
    /// The bytes that the open batch still takes; 0 if it has no message yet.
    room_bytes: AtomicUsize,
    /// Notified when batches get their outcomes and the producer is being flushed.
    settled: Notify,
}

/// The messages that the task has not taken yet.
struct Gathered {
    builder: BatchBuilder,
    /// The outcome of the open batch.
    fate: Arc<Fate>,
    /// What the open batch takes of the producer's memory.
    held_bytes: usize,
    /// When the open batch got its first message.
    began_at: Instant,
    full: VecDeque<Batch>,
    /// How many batches have begun, and how many of them have their outcome.
    begun: u64,
    settled: u64,
    /// Whether there is a task for this line. It begins with the first message.
    has_task: bool,
    /// Whether no more messages come.
    has_ended: bool,
}

/// A batch that takes no more messages.
pub(super) struct Batch {
    pub(super) records: BatchBuilder,
    pub(super) fate: Arc<Fate>,
    pub(super) held_bytes: usize,
    /// When it got its first message.
    pub(super) began_at: Instant,
}

impl Gathered {
    fn new() -> Self {
        Self {
            builder: BatchBuilder::new(),
            fate: Arc::default(),
            held_bytes: 0,
            began_at: Instant::now(),
            full: VecDeque::new(),
            begun: 0,
            settled: 0,
            has_task: false,
            has_ended: false,
        }
    }

    /// Closes the open batch. The next one probably gets as large.
    fn close_batch(&mut self, line: &Line) {
        let room = self.builder.bytes().clamp(ROOM_BYTES_MIN, line.options.batch_bytes.max(ROOM_BYTES_MIN));
        let records = std::mem::replace(&mut self.builder, BatchBuilder::with_room_for(room));
        line.room_bytes.store(0, Ordering::Relaxed);
        let (fate, held_bytes) = (std::mem::take(&mut self.fate), std::mem::take(&mut self.held_bytes));
        self.full.push_back(Batch { records, fate, held_bytes, began_at: self.began_at });
    }
}

impl Line {
    pub(super) fn new(
        router: Arc<Router>,
        (stream, partition): (Arc<str>, PartitionId),
        options: Options,
        memory: Arc<Memory>,
    ) -> Arc<Self> {
        let (ready, settled, gathered) = (Notify::new(), Notify::new(), Mutex::new(Gathered::new()));
        let room_bytes = AtomicUsize::new(0);
        Arc::new(Self { router, stream, partition, options, memory, gathered, ready, room_bytes, settled })
    }

    /// Whether this message would go into a batch that has messages already.
    pub(super) fn has_open_batch_for(&self, record: &Record<'_>) -> bool {
        record.payload_bytes() + OVERHEAD_BYTES <= self.room_bytes.load(Ordering::Relaxed)
    }

    /// Adds a message to the open batch. If there is no room in it, that batch leaves first.
    pub(super) fn push(self: &Arc<Self>, record: Record<'_>) -> Result<PendingAck, PublishError> {
        let headers = record.stored_headers()?;
        let bytes = record.payload_bytes() + OVERHEAD_BYTES;
        let mut gathered = self.gathered.lock();
        if !gathered.builder.is_empty() && !self.has_open_batch_for(&record) {
            gathered.close_batch(self);
        }
        let index = gathered.builder.record_count();
        let pushed = gathered.builder.push(record.key, record.value, &headers);
        pushed.map_err(|error| PublishError::BadRequest { message: error.to_string() })?;
        gathered.held_bytes += bytes;
        self.memory.take(bytes);
        let room_bytes = self.options.batch_bytes.saturating_sub(gathered.builder.bytes());
        self.room_bytes.store(if index + 1 < MESSAGES_MAX { room_bytes } else { 0 }, Ordering::Relaxed);
        let ack = PendingAck { fate: Arc::clone(&gathered.fate), index };
        if index == 0 {
            gathered.began_at = Instant::now();
            gathered.begun += 1;
            if !std::mem::replace(&mut gathered.has_task, true) {
                tokio::spawn(append_call::run(Arc::clone(self)));
            }
            drop(gathered);
            self.ready.notify_one();
        }
        Ok(ack)
    }

    /// The next batch that is due. A batch is due when it is full, when it has waited for the linger time, or when it
    /// `is_alone`: no earlier batch waits for its answer. `None` when no more messages come. Cancel safe.
    pub(super) async fn next_batch(&self, is_alone: bool) -> Option<Batch> {
        loop {
            let ready = self.ready.notified();
            let due = {
                let mut gathered = self.gathered.lock();
                if let Some(batch) = gathered.full.pop_front() {
                    return Some(batch);
                }
                let due = gathered.began_at + self.options.linger;
                match (gathered.builder.is_empty(), gathered.has_ended) {
                    (true, true) => return None,
                    (true, false) => None,
                    (false, has_ended) if is_alone || has_ended || due <= Instant::now() => {
                        gathered.close_batch(self);
                        return gathered.full.pop_front();
                    }
                    (false, _) => Some(due),
                }
            };
            match due {
                None => ready.await,
                Some(due) => tokio::select! {
                    () = ready => {}
                    () = sleep_until(due) => {}
                },
            }
        }
    }

    /// Tells the publishers of a batch its outcome.
    pub(super) fn settle(&self, fate: &Fate, held_bytes: usize, outcome: Outcome) {
        fate.resolve(outcome);
        self.memory.give_back(held_bytes);
        self.gathered.lock().settled += 1;
        self.settled.notify_waiters();
    }

    /// Waits until every batch that has begun by now has its outcome. Batches get their outcomes in their order.
    pub(super) async fn flushed(&self) {
        let begun = self.gathered.lock().begun;
        loop {
            let mut settled = std::pin::pin!(self.settled.notified());
            settled.as_mut().enable();
            if self.gathered.lock().settled >= begun {
                return;
            }
            settled.await;
        }
    }

    /// No more messages come. The task ends after the last batch.
    pub(super) fn end(&self) {
        self.gathered.lock().has_ended = true;
        self.ready.notify_one();
    }
}
