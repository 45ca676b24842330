//! The task of a queue at a leader. It loads the partitions that this server leads, ends locks and delays, writes the
//! states, and copies failed messages. It ends when the queue has been idle for a while.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_metadata_raft::{DELAYS_LEVEL, Queue};
use liftbridge_queues::{Head, QueueError, State, StateFormat, StoreAction, StreamPartition, WriteOutcome};
use liftbridge_types::{Offset, StreamId};
use tokio::time::{Instant, sleep, timeout};

use super::InputPartition;
use crate::broker::{Broker, QueueCalls};
use crate::queue_state::{ActiveQueue, PartitionReader, QueueInner, QueueTask};
use crate::streams::{Inflow, QUEUES};

/// How long a queue stays loaded without workers and work. A worker without a connection asks again within that time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest sleep of the timers. Memory may have become free meanwhile.
const TICK: Duration = Duration::from_millis(500);
/// The pause after a failed load or write.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The shortest and the longest time between two reconciliations of the partitions.
const RECONCILE_PAUSE_MIN: Duration = Duration::from_millis(10);
const RECONCILE_PAUSE_MAX: Duration = Duration::from_secs(2);

/// The leadership under which a partition was loaded.
enum Leadership {
    Current,
    /// The partition stays loaded only until its last write has ended.
    Ended,
}

impl QueueCalls<'_> {
    /// The queue on this server. Starts its task, unless it runs.
    pub(super) fn activate(self, queue: &Arc<Queue>) -> Arc<ActiveQueue> {
        let mut all = self.node.queues.all.lock();
        let active = all.entry(queue.id).or_insert_with(|| {
            let memory = Arc::clone(&self.node.queues.memory);
            let clock = Arc::clone(&self.node.replicas.clock);
            let active = Arc::new(ActiveQueue::new(Arc::clone(queue), memory, clock));
            tokio::spawn(run(self.broker.clone(), Arc::clone(&active)));
            active
        });
        active.change(|inner| {
            inner.used_at = Instant::now();
            if inner.reconciled_version < queue.version {
                inner.follow(queue);
                active.reconcile_wanted.notify_one();
            }
        });
        Arc::clone(active)
    }

    /// Returns when the queue has been idle for long enough. Then no request finds it any more.
    async fn run_timers(self, active: &ActiveQueue) -> QueueError {
        // The tickets are saved first, because a worker without a connection may still send a late ack.
        let is_idle = |inner: &mut QueueInner| {
            inner.dispatcher.is_idle()
                && inner.used_at.elapsed() >= IDLE_TIMEOUT
                && inner.hand_over(|_| true).is_empty()
        };
        loop {
            let (deadline, seems_idle) = active.change(|inner| {
                inner.drop_expired_buffers();
                (inner.dispatcher.deadline(), is_idle(inner))
            });
            if seems_idle {
                // `activate` takes the same lock, so no request can get the queue between this check and its removal.
                let mut all = self.node.queues.all.lock();
                if active.change(is_idle) {
                    all.remove(&active.id);
                    return QueueError::unavailable("the queue was idle");
                }
            }
            let wait =
                deadline.map(|due| Duration::from_millis(due.saturating_sub(active.now()).try_into().unwrap_or(0)));
            let _ = timeout(wait.map_or(TICK, |wait| wait.min(TICK)), active.timer_moved.notified()).await;
        }
    }

    /// Sends the dispatcher's changes to the store, one write at a time, and wakes those that wait for a receipt.
    async fn write_states(self, active: &ActiveQueue) -> Infallible {
        loop {
            // A full store gets no changes any more, so it is asked whether it has room again.
            let is_full = active.change(|inner| inner.is_store_full);
            let _ = timeout(if is_full { TICK } else { Duration::MAX }, active.write_wanted.notified()).await;
            // Acks that have arrived together share a sync.
            tokio::task::yield_now().await;
            let states = active.change(|inner| inner.dispatcher.begin_write());
            let count = states.len();
            if count == 0 && !is_full {
                continue;
            }
            let answer = self.ask_store(active.id, StoreAction::Save, states).await;
            let outcome = match &answer {
                Ok(answer) => {
                    WriteOutcome::Stored(answer.states.iter().map(|state| state.head.id.stream_partition).collect())
                }
                Err(_) => WriteOutcome::Unknown,
            };
            active.change(|inner| {
                inner.dispatcher.end_write(&outcome);
                inner.is_store_full = answer.as_ref().map_or(inner.is_store_full, |answer| answer.is_full);
                inner.set_trouble(QueueTask::Writing, answer.as_ref().err().map(|error| format!("acks wait: {error}")));
            });
            active.stored.notify_waiters();
            match outcome {
                WriteOutcome::Unknown => sleep(RETRY_PAUSE).await,
                // The dispatcher has unloaded the refused partitions. Those that are still led here are loaded again.
                WriteOutcome::Stored(stored) if stored.len() < count => active.reconcile_wanted.notify_one(),
                WriteOutcome::Stored(_) => {}
            }
        }
    }

    /// Follows the metadata. Returns when the queue is deleted.
    async fn follow_partitions(self, active: &Arc<ActiveQueue>, name: String) -> QueueError {
        loop {
            let index = self.node.member.agreement.carried_out();
            let Some(queue) = self.with_id(active.id) else { return QueueError::NotFound(name) };
            let reconciled = self.reconcile_partitions(active, &queue).await;
            active.change(|inner| {
                inner.reconciled_version = queue.version;
                inner.set_trouble(QueueTask::Loading, reconciled.as_ref().err().map(ToString::to_string));
            });
            active.stored.notify_waiters();
            sleep(RECONCILE_PAUSE_MIN).await;
            tokio::select! {
                biased;
                () = active.reconcile_wanted.notified() => {}
                Some(_) = self.node.member.agreement.carried_out_after(index) => {}
                () = sleep(if reconciled.is_ok() { RECONCILE_PAUSE_MAX } else { RETRY_PAUSE }) => {}
            }
        }
    }

    /// Loads the partitions that this server leads, and unloads the other ones. Fails if one of them is not served.
    async fn reconcile_partitions(self, active: &Arc<ActiveQueue>, queue: &Arc<Queue>) -> Result<(), QueueError> {
        let here = self.partitions_of(queue).into_iter().filter(|input| input.partition.leadership_here().is_some());
        let here = BTreeMap::from_iter(here.map(|input| (input.id.stream_partition, input)));
        let format =
            if self.broker.check_level(DELAYS_LEVEL).is_ok() { StateFormat::Level17 } else { StateFormat::Level13 };
        let confidential = self.confidential_streams(queue);
        active.change(|inner| inner.follow(queue));
        self.update_held_streams(active);
        let loaded = active.change(|inner| {
            inner.dispatcher.set_format(format);
            inner.dispatcher.set_confidential_streams(confidential);
            inner.drop_removed();
            unload_outdated(inner, &here)
        });

        let mut result = Ok(());
        let mut readers = BTreeMap::new();
        let mut claims = Vec::new();
        for (stream_partition, input) in &here {
            match (self.open(input).await, loaded.get(stream_partition)) {
                (Err(error), _) => result = Err(error),
                (Ok(_), Some(Leadership::Current)) => {}
                (Ok(_), Some(Leadership::Ended)) => result = Err(not_served(input, "it has a new leadership")),
                (Ok(reader), None) => {
                    claims.push(State { head: Head::new(input.id, reader.epoch, input.start), pages: Vec::new() });
                    readers.insert(*stream_partition, Arc::new(reader));
                }
            }
        }
        if claims.is_empty() { result } else { self.load(active, readers, claims).await.and(result) }
    }

    /// The streams of a queue that are encrypted while `__queues` is not.
    fn confidential_streams(self, queue: &Queue) -> BTreeSet<StreamId> {
        let encrypted = |name| self.node.replicas.streams.get(name).filter(|stream| stream.settings.encryption);
        if encrypted(QUEUES.name).is_some() {
            return BTreeSet::new();
        }
        queue.streams.keys().filter_map(|name| encrypted(name.as_str())).map(|stream| stream.id).collect()
    }

    /// A partition that can be read. Resumes one that has paused itself.
    async fn open(
        self,
        input @ InputPartition { id, stream, partition, .. }: &InputPartition,
    ) -> Result<PartitionReader, QueueError> {
        if matches!(Inflow::of(&stream.settings.topic_configs), Some(Inflow::Restore | Inflow::Copy)) {
            return Err(not_served(input, "it is being restored"));
        }
        if partition.is_pausing() {
            let may_resume = self.node.replicas.has_paused_itself(stream.name.as_str(), id.stream_partition.partition);
            if !may_resume || self.broker.streams().resume(stream, id.stream_partition.partition).await.is_err() {
                return Err(not_served(input, "it is paused"));
            }
        }
        let reader = PartitionReader::of(id.queue, id.stream_partition, partition).filter(PartitionReader::may_deliver);
        reader.ok_or_else(|| not_served(input, "its leader is changing"))
    }

    /// Claims states at the store, which fences their former leaders, and hands them to the dispatcher.
    async fn load(
        self,
        active: &Arc<ActiveQueue>,
        mut readers: BTreeMap<StreamPartition, Arc<PartitionReader>>,
        claims: Vec<State>,
    ) -> Result<(), QueueError> {
        let answer = self.ask_store(active.id, StoreAction::Load, claims).await?;
        let mut result = Ok(());
        active.change(|inner| inner.is_store_full = answer.is_full);
        for state in answer.states {
            let Some(reader) = readers.remove(&state.head.id.stream_partition) else { continue };
            match self.agreed_end(&reader, &state.head).await {
                Ok(end) => active.load(reader, state, end),
                Err(error) => result = Err(error),
            }
        }

        // The readers that are left belong to claims that the store has refused.
        if readers.is_empty() {
            result
        } else if answer.is_full {
            Err(QueueError::unavailable("the memory for queues is full: see `limits.queues.bytes`"))
        } else {
            Err(QueueError::unavailable("another server has loaded a partition that this one leads"))
        }
    }

    /// The offset up to which the log still has the messages that the state describes. Messages of later epochs may
    /// have reused the offsets after it, and must not count as done: see [`Head::known_epoch`].
    async fn agreed_end(self, reader: &PartitionReader, head: &Head) -> Result<Offset, QueueError> {
        let epoch = head.known_epoch();
        let log_end = reader.replica.status().log_end;
        if reader.epoch <= epoch {
            return Ok(log_end);
        }

        let end = self.broker.reading().end_of_epoch(&reader.replica, epoch, head.next_offset).await;
        // Damage stays, and must not stop the queue before its messages reach it.
        Ok(end.map_err(QueueError::unavailable)?.unwrap_or(log_end))
    }
}

/// Unloads the partitions that have left the queue, or whose leadership has ended. Returns those that stay loaded.
fn unload_outdated(
    inner: &mut QueueInner,
    led_here: &BTreeMap<StreamPartition, InputPartition>,
) -> BTreeMap<StreamPartition, Leadership> {
    let mut loaded = BTreeMap::new();
    for stream_partition in inner.stream_partitions() {
        let wanted_id = led_here.get(&stream_partition).map(|input| input.id);
        let is_wanted = inner.dispatcher.head(stream_partition).is_some_and(|head| Some(head.id) == wanted_id);
        let is_leader = inner.serves(stream_partition);
        if !is_leader {
            inner.dispatcher.hand_over(stream_partition);
        }
        // The store takes the last acks and locks until the next leader has loaded the state. That saves their
        // redelivery.
        let has_last_write =
            inner.dispatcher.receipt(stream_partition).is_some() && !inner.troubles.contains_key(&QueueTask::Writing);
        if (is_wanted && is_leader) || has_last_write {
            loaded.insert(stream_partition, if is_leader { Leadership::Current } else { Leadership::Ended });
        } else {
            inner.unload(stream_partition);
        }
    }
    loaded
}

fn not_served(InputPartition { id, stream, .. }: &InputPartition, why: &str) -> QueueError {
    QueueError::unavailable(format_args!(
        "partition {} of `{}` delivers nothing: {why}",
        id.stream_partition.partition, stream.name
    ))
}

async fn run(broker: Broker, active: Arc<ActiveQueue>) {
    // The caller's deadline is not that of this task.
    let broker = Broker::of(broker.node);
    let queues = broker.queues();
    let name = active.change(|inner| inner.queue.name.to_string());
    let end = tokio::select! {
        biased;
        () = broker.node.member.lifecycle.stopping() => QueueError::unavailable("the server is stopping"),
        never = queues.write_states(&active) => match never {},
        end = queues.run_timers(&active) => end,
        end = queues.follow_partitions(&active, name) => end,
        never = queues.copy_dead_letters(&active) => match never {},
        never = queues.advise_of_exhausted(&active) => match never {},
        never = queues.handle_reports(&active) => match never {},
    };
    broker.node.queues.all.lock().retain(|_, other| !Arc::ptr_eq(other, &active));
    active.close(end);
}
