//! The way of messages into one partition: they are gathered in an open batch until the task of `carrier` takes it.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use liftbridge_commitlog::BatchBuilder;
use liftbridge_types::{PartitionId, Sequence, Stamp};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use crate::cluster::Router;
use crate::error::PublishError;
use crate::idempotence::{Identity, Losses};
use crate::produce::ack::{Fate, Outcome, PendingAck, Stored};
use crate::produce::carrier;
use crate::produce::memory::Memory;
use crate::produce::options::Options;
use crate::produce::record::Record;

/// The most messages of a batch. Leaders accept a few more.
const MESSAGES_MAX: u32 = 60_000;
/// What a message takes in memory besides its bytes. Without this, empty messages would cost nothing.
const OVERHEAD_BYTES: usize = 16;
/// The memory that a batch begins with if the one before was small.
const ROOM_BYTES_MIN: usize = 512;
/// A batch takes the producer's memory in steps of its size divided by this, because all partitions share that counter.
const MEMORY_STEP_DIVISOR: usize = 8;

/// What the lines of one producer share.
pub(super) struct Shared {
    pub(super) router: Arc<Router>,
    pub(super) options: Options,
    pub(super) memory: Memory,
    pub(super) identity: Identity,
    /// How many batches of all lines have begun and have no outcome yet.
    pub(super) unsettled: AtomicUsize,
    /// Held by the line that asks for the leaders.
    pub(super) lookup: tokio::sync::Mutex<()>,
    /// The first error of a transactional batch. No line begins another call after it.
    pub(super) transaction_failure: OnceLock<PublishError>,
}

impl Shared {
    pub(super) fn new(router: &Arc<Router>, options: Options) -> Arc<Self> {
        let (router, memory) = (Arc::clone(router), Memory::new(options.memory_bytes));
        let identity = Identity::unnamed(Arc::clone(&router), Losses::default());
        let (unsettled, lookup, transaction_failure) = Default::default();
        Arc::new(Self { router, options, memory, identity, unsettled, lookup, transaction_failure })
    }
}

/// The line to one partition.
pub(super) struct Line {
    pub(super) shared: Arc<Shared>,
    pub(super) stream: String,
    pub(super) partition: PartitionId,
    gathered: Mutex<Gathered>,
    /// Notified when there may be a batch to take.
    ready: Notify,
    /// The bytes that the open batch still takes; 0 if there is none.
    room_bytes: AtomicUsize,
    /// Notified when batches get their outcomes and the producer is being flushed.
    settled: Notify,
}

/// The messages that the task has not taken yet.
#[derive(Default)]
struct Gathered {
    /// The batch that takes messages. It begins with its first one, so an idle partition holds no buffer.
    open: Option<Batch>,
    /// What the messages of the open batch need of the producer's memory.
    needed_bytes: usize,
    /// The size of the last batch. The next one probably gets as large.
    last_bytes: usize,
    full: VecDeque<Batch>,
    /// How many batches have begun, and how many of them have their outcome.
    begun: u64,
    settled: u64,
    /// Whether no more messages come.
    has_ended: bool,
    /// The stamp of the next batch, while the line is in a transaction.
    transaction: Option<Stamp>,
}

/// Messages that are stored together.
pub(super) struct Batch {
    pub(super) records: BatchBuilder,
    pub(super) fate: Arc<Fate>,
    /// What it has taken of the producer's memory.
    pub(super) held_bytes: usize,
    /// When it got its first message.
    pub(super) began_at: Instant,
    /// Its stamp, if it is part of a transaction.
    pub(super) transaction: Option<Stamp>,
}

/// When the open batch is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Due {
    AtOnce,
    AfterLinger,
    WhenFull,
}

impl Line {
    pub(super) fn new(shared: &Arc<Shared>, stream: &str, partition: PartitionId) -> Arc<Self> {
        let (shared, stream) = (Arc::clone(shared), stream.to_owned());
        let (ready, settled, room_bytes) = (Notify::new(), Notify::new(), AtomicUsize::new(0));
        Arc::new(Self { shared, stream, partition, gathered: Mutex::default(), ready, room_bytes, settled })
    }

    /// Whether this message would go into a batch that has messages already.
    pub(super) fn has_open_batch_for(&self, record: &Record<'_>) -> bool {
        record.payload_bytes() + OVERHEAD_BYTES <= self.room_bytes.load(Ordering::Relaxed)
    }

    /// Adds a message to the open batch. If there is no room in it, that batch leaves first.
    pub(super) fn push(self: &Arc<Self>, record: Record<'_>) -> Result<PendingAck, PublishError> {
        let headers = record.stored_headers()?;
        let bytes = record.payload_bytes() + OVERHEAD_BYTES;
        let add_to = |records: &mut BatchBuilder| {
            let pushed = records.push(record.key, record.value, &headers);
            pushed.map_err(|error| PublishError::BadRequest { message: error.to_string() })
        };
        let mut guard = self.gathered.lock();
        let gathered = &mut *guard;
        let batch = match &mut gathered.open {
            Some(batch) if bytes <= self.room_bytes.load(Ordering::Relaxed) => {
                add_to(&mut batch.records)?;
                batch
            }
            _ => {
                let mut records = BatchBuilder::with_room_for(self.room_of_next_batch(gathered).max(bytes));
                add_to(&mut records)?;
                self.begin_batch(gathered, records)
            }
        };
        let count = batch.records.record_count();
        let room_bytes = self.shared.options.batch_bytes.saturating_sub(batch.records.bytes());
        self.room_bytes.store(if count < MESSAGES_MAX { room_bytes } else { 0 }, Ordering::Relaxed);
        let ack = PendingAck { fate: Arc::clone(&batch.fate), index: count - 1 };
        self.hold(gathered, bytes);
        drop(guard);
        if count == 1 {
            self.ready.notify_one();
        }
        Ok(ack)
    }

    /// The memory that the next batch begins with. A batch that outgrows its memory is copied.
    fn room_of_next_batch(&self, gathered: &Gathered) -> usize {
        let last_bytes = match &gathered.open {
            Some(full) => full.records.bytes(),
            None => gathered.last_bytes,
        };
        (last_bytes + last_bytes / 2).max(ROOM_BYTES_MIN).min(self.shared.options.batch_bytes)
    }

    /// Makes these records the open batch. The task of the line begins with its first batch.
    fn begin_batch<'a>(self: &Arc<Self>, gathered: &'a mut Gathered, records: BatchBuilder) -> &'a mut Batch {
        let full = self.close_batch(gathered);
        gathered.full.extend(full);
        if gathered.begun == 0 {
            tokio::spawn(carrier::run(Arc::clone(self)));
        }
        gathered.begun += 1;
        self.shared.unsettled.fetch_add(1, Ordering::Relaxed);
        gathered.open.insert(Batch {
            records,
            fate: Arc::default(),
            held_bytes: 0,
            began_at: Instant::now(),
            transaction: gathered.transaction,
        })
    }

    /// Takes memory for a further message of the open batch.
    fn hold(&self, gathered: &mut Gathered, bytes: usize) {
        gathered.needed_bytes += bytes;
        if let Some(batch) = gathered.open.as_mut().filter(|batch| batch.held_bytes < gathered.needed_bytes) {
            let step = bytes.max(batch.held_bytes / MEMORY_STEP_DIVISOR);
            self.shared.memory.take(step);
            batch.held_bytes += step;
        }
    }

    fn close_batch(&self, gathered: &mut Gathered) -> Option<Batch> {
        let batch = gathered.open.take()?;
        gathered.transaction = batch.transaction.map(|stamp| stamp.plus(batch.records.record_count()));
        (gathered.last_bytes, gathered.needed_bytes) = (batch.records.bytes(), 0);
        self.room_bytes.store(0, Ordering::Relaxed);
        Some(batch)
    }

    /// The next full batch, or else the open one when it is `due`. `None` when no more messages come. Cancel safe.
    pub(super) async fn next_batch(&self, due: Due) -> Option<Batch> {
        loop {
            let ready = self.ready.notified();
            let due_at = {
                let mut gathered = self.gathered.lock();
                if let Some(batch) = gathered.full.pop_front() {
                    return Some(batch);
                }
                let lingered_at = gathered.open.as_ref().map(|batch| batch.began_at + self.shared.options.linger);
                let due_at = lingered_at.filter(|_| due != Due::WhenFull);
                if gathered.has_ended || due_at.is_some_and(|at| due == Due::AtOnce || at <= Instant::now()) {
                    return self.close_batch(&mut gathered);
                }
                due_at
            };
            match due_at {
                None => ready.await,
                Some(due_at) => tokio::select! {
                    () = ready => {}
                    () = sleep_until(due_at) => {}
                },
            }
        }
    }

    /// Tells the publishers of a batch its outcome. Without `held_bytes` this is a part of a batch, and more follow.
    pub(super) fn settle(&self, fate: &Fate, held_bytes: Option<usize>, outcome: Result<Stored, PublishError>) {
        let outcome = Outcome::Whole(outcome);
        let Some(held_bytes) = held_bytes else { return fate.resolve(outcome) };
        self.shared.memory.give_back(held_bytes);
        self.shared.unsettled.fetch_sub(1, Ordering::Relaxed);
        fate.resolve(outcome);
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

    /// Makes the next messages part of the transaction with this first stamp, unless the line is in it already.
    pub(super) fn enter_transaction(&self, first: Stamp) {
        self.gathered.lock().transaction.get_or_insert(first);
    }

    /// Sends the open batch at once. Returns the last sequence of the transaction, if it has messages here.
    pub(super) fn leave_transaction(&self) -> Option<Sequence> {
        let mut gathered = self.gathered.lock();
        if let Some(last) = self.close_batch(&mut gathered) {
            gathered.full.push_back(last);
            self.ready.notify_one();
        }
        gathered.transaction.take()?.after
    }

    /// No more messages come. The task ends after the last batch.
    pub(super) fn end(&self) {
        self.gathered.lock().has_ended = true;
        self.ready.notify_one();
    }
}
