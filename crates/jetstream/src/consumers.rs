//! The consumers as this server knows them: the cluster's queues, and those in its own memory.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use liftbridge_auth::{Action, Owner};
use liftbridge_broker::{AgreedStream, Broker, Queue};
use liftbridge_gate::{Caller, Need};
use liftbridge_nats::{ApiError, Outlet, Receivers};
use liftbridge_pool::{Claim, Pool, Purpose};
use liftbridge_queues::StreamPartition;
use liftbridge_types::{Offset, PartitionId, StreamId, StreamName, Timestamp};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::protocol::calls::ConsumerName;
use crate::protocol::consumer_config::ConsumerConfig;
use crate::protocol::filter::Filter;
use crate::protocol::json;
use crate::protocol::status::Sequences;

const IN_MEMORY_MAX: usize = 16_384;
/// A consumer with a large configuration counts as several.
const BYTES_PER_PERMIT: usize = 1024;
const IN_MEMORY: Purpose = Purpose {
    label: "jetstream_consumers",
    refusal: "this server has too many consumers without acks: delete some, or shorten their `inactive_threshold`",
};

/// One version of a consumer.
#[derive(Debug)]
pub(crate) struct Consumer {
    pub(crate) stream: StreamName,
    pub(crate) stream_id: StreamId,
    pub(crate) queue_name: Arc<str>,
    pub(crate) config: ConsumerConfig,
    pub(crate) filter: Filter,
    pub(crate) created: Timestamp,
    pub(crate) storage: Storage,
    /// Only for a consumer in memory. The metadata limits the queues.
    _permits: Option<Claim>,
}

/// Where a consumer keeps its progress.
#[derive(Clone, Debug)]
pub(crate) enum Storage {
    Queue(Arc<Queue>),
    Memory(Arc<InMemory>),
}

/// Tells a consumer from an earlier one with the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum ConsumerId {
    Queue(u64),
    Memory(u64),
}

/// Where a new consumer begins.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Start {
    pub(crate) offset: Offset,
    /// See [`Consumer::last_per_subject_before`].
    pub(crate) last_per_subject_before: Offset,
}

/// The progress of a consumer that has no queue. All of its versions share it.
#[derive(Debug)]
pub(crate) struct InMemory {
    number: u64,
    last_per_subject_before: Offset,
    pub(crate) position: Mutex<Position>,
    /// Held from reading messages until they are sent, so that two clients never get the same ones.
    pub(crate) turn: Arc<tokio::sync::Mutex<()>>,
    /// Notified when the consumer is updated or deleted.
    pub(crate) changed: Notify,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Position {
    /// Its `stream_seq` is the offset where the next read begins.
    pub(crate) delivered: Sequences,
    pub(crate) used_at: Instant,
}

impl Consumer {
    pub(crate) fn id(&self) -> ConsumerId {
        match &self.storage {
            Storage::Queue(queue) => ConsumerId::Queue(queue.id),
            Storage::Memory(memory) => ConsumerId::Memory(memory.number),
        }
    }

    /// Whether both are the same version of the same consumer.
    pub(crate) fn is(&self, other: &Self) -> bool {
        match (&self.storage, &other.storage) {
            (Storage::Queue(one), Storage::Queue(other)) => one.version == other.version && one.id == other.id,
            _ => std::ptr::eq(self, other),
        }
    }

    pub(crate) fn name(&self) -> ConsumerName<'_> {
        ConsumerName { stream: self.stream.as_str(), name: &self.config.name }
    }

    pub(crate) fn partition(&self) -> StreamPartition {
        StreamPartition { stream: self.stream_id, partition: PartitionId::default() }
    }

    pub(crate) fn is_queue(&self) -> bool {
        matches!(self.storage, Storage::Queue(_))
    }

    /// Of the messages before this offset, it delivers only the last one of each subject. 0 if it leaves out none.
    pub(crate) fn last_per_subject_before(&self) -> Offset {
        match &self.storage {
            Storage::Queue(queue) => queue.settings().last_per_subject_before.unwrap_or_default(),
            Storage::Memory(memory) => memory.last_per_subject_before,
        }
    }

    pub(crate) fn is_paused_by_operator(&self) -> bool {
        matches!(&self.storage, Storage::Queue(queue) if queue.settings().is_paused)
    }

    /// Whether a client may get its messages. Nothing is recorded.
    pub(crate) fn is_open_to(&self, caller: &Caller) -> bool {
        match &self.storage {
            Storage::Queue(queue) => caller.may_use_queue(queue),
            Storage::Memory(_) => caller.may(Need::on(Action::Subscribe, self.stream.as_str())),
        }
    }

    /// Those subscribers of its deliver subject on this server that may get its messages.
    pub(crate) fn subscribers(&self, outlet: &mut Outlet) -> Receivers {
        if !self.config.is_push() {
            return Receivers::default();
        }
        let group = Some(self.config.deliver_group.as_str()).filter(|group| !group.is_empty());
        outlet.of_push(&self.config.deliver_subject, group, |caller| self.is_open_to(caller))
    }

    /// Begins the time of its inactivity anew. The leader of a queue notes that by itself.
    pub(crate) fn note_use(&self) {
        if let Storage::Memory(memory) = &self.storage {
            memory.position.lock().used_at = Instant::now();
        }
    }
}

#[derive(Debug)]
pub(crate) struct Consumers {
    broker: Broker,
    /// By the names that their queues would have.
    in_memory: Mutex<BTreeMap<Arc<str>, Arc<Consumer>>>,
    in_memory_permits: Pool,
    in_memory_count: AtomicU64,
    /// Changes when a consumer in memory is created or updated.
    pub(crate) added: watch::Sender<()>,
    /// The queues whose configurations have been read, by their ids.
    parsed: Mutex<HashMap<u64, Arc<Consumer>>>,
    waiting_pulls: Arc<Mutex<HashMap<ConsumerId, u64>>>,
    /// The ids of the queues whose leaders may count messages as delivered that have not reached a client here.
    /// Each has the number of its last such loss among all on this server.
    with_lost_messages: Mutex<HashMap<u64, u64>>,
    loss_count: AtomicU64,
}

impl Consumers {
    pub(crate) fn new(broker: Broker) -> Self {
        Self {
            broker,
            in_memory: Mutex::default(),
            in_memory_permits: Pool::of_places(IN_MEMORY, IN_MEMORY_MAX),
            in_memory_count: AtomicU64::new(0),
            added: watch::Sender::new(()),
            parsed: Mutex::default(),
            waiting_pulls: Arc::default(),
            with_lost_messages: Mutex::default(),
            loss_count: AtomicU64::new(0),
        }
    }

    /// The newest version of the consumer with this name as a queue.
    pub(crate) fn get(&self, queue_name: &str) -> Option<Arc<Consumer>> {
        match self.broker.queues().consumer(queue_name) {
            Some(queue) => self.of_queue(&queue),
            None => self.in_memory.lock().get(queue_name).cloned().filter(|it| self.has_stream(it)),
        }
    }

    pub(crate) fn of_queue(&self, queue: &Arc<Queue>) -> Option<Arc<Consumer>> {
        let is_current = |it: &&Arc<Consumer>| matches!(&it.storage, Storage::Queue(it) if it.version == queue.version);
        if let Some(consumer) = self.parsed.lock().get(&queue.id).filter(is_current) {
            return Some(Arc::clone(consumer));
        }
        let config = ConsumerConfig::stored_in(queue.texts())?;
        let (stream, _) = queue.streams.first_key_value()?;
        let consumer = Arc::new(Consumer {
            stream: stream.clone(),
            stream_id: self.broker.jetstream().stream(stream.as_str())?.id,
            queue_name: queue.name.as_str().into(),
            filter: Filter::from(config.filter()),
            config,
            created: queue.created_at().unwrap_or(Timestamp::EPOCH),
            storage: Storage::Queue(Arc::clone(queue)),
            _permits: None,
        });
        self.parsed.lock().insert(queue.id, Arc::clone(&consumer));
        Some(consumer)
    }

    /// The consumers of a stream that are queues, by name.
    pub(crate) fn queues_of(&self, stream: &str) -> Vec<Arc<Queue>> {
        self.broker.queues().consumers(&ConsumerName { stream, name: "" }.queue_name())
    }

    /// The consumers in the memory of this server, by name.
    pub(crate) fn in_memory(&self) -> Vec<Arc<Consumer>> {
        self.in_memory.lock().values().cloned().collect()
    }

    /// All that are queues. Forgets the consumers that are gone.
    pub(crate) fn refresh(&self) -> Vec<Arc<Consumer>> {
        let queues = self.broker.queues().consumers("$JS/");
        let all = HashMap::<_, _>::from_iter(queues.iter().filter_map(|it| Some((it.id, self.of_queue(it)?))));
        self.parsed.lock().retain(|id, _| all.contains_key(id));
        self.with_lost_messages.lock().retain(|id, _| all.contains_key(id));
        for orphan in self.in_memory().iter().filter(|consumer| !self.has_stream(consumer)) {
            self.remove_from_memory(orphan);
        }
        all.into_values().collect()
    }

    fn has_stream(&self, consumer: &Consumer) -> bool {
        self.broker.jetstream().stream(consumer.stream.as_str()).is_some_and(|it| it.id == consumer.stream_id)
    }

    /// The progress of a new consumer in memory.
    pub(crate) fn begin_in_memory(&self, start: Start) -> Arc<InMemory> {
        let delivered = Sequences { consumer_seq: 0, stream_seq: start.offset.get() };
        Arc::new(InMemory {
            number: self.in_memory_count.fetch_add(1, Ordering::Relaxed),
            last_per_subject_before: start.last_per_subject_before,
            position: Mutex::new(Position { delivered, used_at: Instant::now() }),
            turn: Arc::default(),
            changed: Notify::new(),
        })
    }

    /// Creates or updates a consumer in memory. `None` if another one has got its name meanwhile.
    pub(crate) fn put_in_memory(
        &self,
        owner: &Owner,
        stream: &AgreedStream,
        config: ConsumerConfig,
        memory: &Arc<InMemory>,
    ) -> Result<Option<Arc<Consumer>>, ApiError> {
        let permits = self.in_memory_permits.try_take(Some(owner), 1 + json::write(&config).len() / BYTES_PER_PERMIT);
        let permits = permits.ok_or_else(|| ApiError::full(self.in_memory_permits.refuse(Some(owner))))?;
        let queue_name = Arc::from(ConsumerName { stream: stream.name.as_str(), name: &config.name }.queue_name());
        let mut all = self.in_memory.lock();
        let before = all.get(&queue_name).filter(|before| before.stream_id == stream.id);
        if before.is_some_and(|before| before.id() != ConsumerId::Memory(memory.number)) {
            return Ok(None);
        }
        let consumer = Arc::new(Consumer {
            stream: stream.name.clone(),
            stream_id: stream.id,
            queue_name: Arc::clone(&queue_name),
            filter: Filter::from(config.filter()),
            config,
            created: before.map_or_else(|| self.broker.jetstream().now(), |before| before.created),
            storage: Storage::Memory(Arc::clone(memory)),
            _permits: Some(permits),
        });
        all.insert(queue_name, Arc::clone(&consumer));
        memory.changed.notify_waiters();
        self.added.send_replace(());
        Ok(Some(consumer))
    }

    pub(crate) fn remove_from_memory(&self, consumer: &Consumer) {
        let mut all = self.in_memory.lock();
        if let Storage::Memory(memory) = &consumer.storage
            && all.get(&consumer.queue_name).is_some_and(|present| present.id() == consumer.id())
        {
            all.remove(&consumer.queue_name);
            memory.changed.notify_waiters();
        }
    }

    /// Messages of this queue may count as delivered, although they have not reached a client here.
    pub(crate) fn note_lost_messages(&self, queue: u64) {
        self.with_lost_messages.lock().insert(queue, self.loss_count.fetch_add(1, Ordering::Relaxed));
    }

    /// The number of the last such loss of a queue.
    pub(crate) fn last_loss(&self, queue: u64) -> Option<u64> {
        self.with_lost_messages.lock().get(&queue).copied()
    }

    /// The leader has taken back the messages of this loss. Another task may have lost more meanwhile.
    pub(crate) fn forget_loss(&self, queue: u64, loss: u64) {
        let mut losses = self.with_lost_messages.lock();
        if losses.get(&queue) == Some(&loss) {
            losses.remove(&queue);
        }
    }

    /// How many pulls wait for a consumer on this server.
    pub(crate) fn waiting_pulls(&self, consumer: ConsumerId) -> u64 {
        self.waiting_pulls.lock().get(&consumer).copied().unwrap_or(0)
    }

    /// Counts one more pull, unless the consumer has its `max_waiting` on this server.
    pub(crate) fn admit_pull(&self, consumer: &Arc<Consumer>) -> Option<PullPermit> {
        let mut all = self.waiting_pulls.lock();
        let count = all.entry(consumer.id()).or_default();
        if *count >= consumer.config.max_waiting.unsigned_abs().max(1) {
            return None;
        }
        *count += 1;
        Some(PullPermit { all: Arc::clone(&self.waiting_pulls), consumer: Arc::clone(consumer) })
    }
}

/// Counts a waiting pull until it is dropped.
#[derive(Debug)]
pub(crate) struct PullPermit {
    all: Arc<Mutex<HashMap<ConsumerId, u64>>>,
    consumer: Arc<Consumer>,
}

impl Drop for PullPermit {
    fn drop(&mut self) {
        self.consumer.note_use();
        let id = self.consumer.id();
        let mut all = self.all.lock();
        if let Some(count) = all.remove(&id).filter(|count| *count > 1) {
            all.insert(id, count - 1);
        }
    }
}
