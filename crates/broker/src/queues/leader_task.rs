//! The task of a queue at a leader. It loads the partitions that this server leads, ends locks and delays, writes the
//! states, and copies failed messages. It ends when the queue has been idle for a while.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_metadata_raft::Queue;
use liftbridge_queues::{Head, QueueError, State, StoreAction, StreamPartition};
use liftbridge_types::Offset;
use tokio::time::{Instant, sleep, timeout};

use super::InputPartition;
use crate::broker::{Broker, QueueCalls};
use crate::queue_state::{ActiveQueue, PartitionReader, QueueInner, QueueTask};
use crate::streams::Inflow;

/// How long a queue stays loaded without members and work. A member without a connection asks again within that time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest sleep of the timers. Memory may have become free meanwhile.
const TICK: Duration = Duration::from_millis(500);
/// The pause after a failed load or write.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How long a load waits for the archive. Its download goes on, so the next load gets further.
const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(1);
/// The shortest and the longest time between two surveys of the partitions.
const RECONCILE_PAUSE_MIN: Duration = Duration::from_millis(10);
const RECONCILE_PAUSE_MAX: Duration = Duration::from_secs(2);

impl QueueCalls<'_> {
    /// The queue on this server. Starts its task, unless it runs.
    pub(super) fn activate(self, queue: &Arc<Queue>) -> Arc<ActiveQueue> {
        let mut all = self.node.queues.all.lock();
        let led = all.entry(queue.id).or_insert_with(|| {
            let (memory, now) = (Arc::clone(&self.node.queues.memory), self.node.replicas.clock.now());
            let led = Arc::new(ActiveQueue::new(Arc::clone(queue), memory, now));
            tokio::spawn(run(self.broker.clone(), Arc::clone(&led)));
            led
        });
        led.change(|it| {
            it.used_at = Instant::now();
            if it.reconciled_version < queue.version {
                it.follow(queue);
                led.reconcile_wanted.notify_one();
            }
        });
        Arc::clone(led)
    }

    /// Returns when the queue has been idle for long enough. Then no request finds it any more.
    async fn run_timers(self, led: &ActiveQueue) -> QueueError {
        let is_idle = |it: &mut QueueInner| it.dispatcher.is_idle() && it.used_at.elapsed() >= IDLE_TIMEOUT;
        loop {
            let (deadline, seems_idle) = led.change(|it| {
                it.drop_expired_buffers();
                (it.dispatcher.deadline(), is_idle(it))
            });
            if seems_idle {
                let mut all = self.node.queues.all.lock();
                if led.change(is_idle) {
                    all.remove(&led.id);
                    return QueueError::unavailable("the queue was idle");
                }
            }
            let wait = deadline.map(|due| Duration::from_millis(due.saturating_sub(led.now()).try_into().unwrap_or(0)));
            let _ = timeout(wait.map_or(TICK, |wait| wait.min(TICK)), led.timer_moved.notified()).await;
        }
    }

    async fn write_states(self, led: &ActiveQueue) -> Infallible {
        loop {
            // A full store gets no changes any more, so it is asked whether it has room again.
            let is_full = led.change(|it| it.is_store_full);
            let _ = timeout(if is_full { TICK } else { Duration::MAX }, led.write_wanted.notified()).await;
            // Acks that have arrived together share a sync.
            tokio::task::yield_now().await;
            let states = led.change(|it| it.dispatcher.begin_write());
            let count = states.len();
            if count == 0 && !is_full {
                continue;
            }
            let answer = self.ask_store(led.id, StoreAction::Save, states).await;
            let stored = answer
                .as_ref()
                .ok()
                .map(|it| BTreeSet::from_iter(it.states.iter().map(|it| it.head.id.stream_partition)));
            led.change(|it| {
                it.dispatcher.end_write(stored.as_ref());
                it.is_store_full = answer.as_ref().map_or(it.is_store_full, |answer| answer.is_full);
                it.set_trouble(QueueTask::Writing, answer.as_ref().err().map(|error| format!("acks wait: {error}")));
            });
            led.stored.notify_waiters();
            match stored {
                None => sleep(RETRY_PAUSE).await,
                Some(stored) if stored.len() < count => led.reconcile_wanted.notify_one(),
                Some(_) => {}
            }
        }
    }

    /// Follows the metadata. Returns when the queue is deleted.
    async fn follow_partitions(self, led: &Arc<ActiveQueue>, name: String) -> QueueError {
        loop {
            let index = self.node.member.agreement.carried_out();
            let Some(queue) = self.with_id(led.id) else { return QueueError::NotFound(name) };
            let surveyed = self.reconcile_partitions(led, &queue).await;
            led.change(|it| {
                it.reconciled_version = queue.version;
                it.set_trouble(QueueTask::Loading, surveyed.as_ref().err().map(ToString::to_string));
            });
            led.stored.notify_waiters();
            sleep(RECONCILE_PAUSE_MIN).await;
            tokio::select! {
                biased;
                () = led.reconcile_wanted.notified() => {}
                Some(_) = self.node.member.agreement.carried_out_after(index) => {}
                () = sleep(if surveyed.is_ok() { RECONCILE_PAUSE_MAX } else { RETRY_PAUSE }) => {}
            }
        }
    }

    /// Loads the partitions that this server leads, and unloads the other ones. Fails if one of them is not served.
    async fn reconcile_partitions(self, led: &Arc<ActiveQueue>, queue: &Arc<Queue>) -> Result<(), QueueError> {
        let here = self.partitions_of(queue).into_iter().filter(|it| it.partition.leadership_here().is_some());
        let here = BTreeMap::from_iter(here.map(|queued| (queued.id.stream_partition, queued)));
        let loaded = led.change(|it| {
            it.follow(queue);
            for stream_partition in it.stream_partitions() {
                let is_wanted = it
                    .dispatcher
                    .head(stream_partition)
                    .is_some_and(|head| here.get(&stream_partition).is_some_and(|it| it.id == head.id));
                // The store takes the last acks until the next leader has loaded the state.
                let has_last_write =
                    it.dispatcher.receipt(stream_partition).is_some() && !it.troubles.contains_key(&QueueTask::Writing);
                if !(is_wanted && it.reader(stream_partition).is_some_and(|reader| reader.is_still_leader())
                    || has_last_write)
                {
                    it.unload(stream_partition);
                }
            }
            BTreeMap::from_iter(it.stream_partitions().into_iter().map(|stream_partition| {
                (stream_partition, it.reader(stream_partition).is_some_and(|it| it.is_still_leader()))
            }))
        });
        let (mut result, mut readers, mut claims) = (Ok(()), BTreeMap::new(), Vec::new());
        for (stream_partition, queued) in &here {
            match (self.open(queued).await, loaded.get(stream_partition)) {
                (Err(error), _) => result = Err(error),
                (Ok(_), Some(true)) => {}
                (Ok(_), Some(false)) => result = Err(not_served(queued, "it has a new leadership")),
                (Ok(reader), None) => {
                    claims.push(State { head: Head::new(queued.id, reader.epoch, queued.start), pages: Vec::new() });
                    readers.insert(*stream_partition, Arc::new(reader));
                }
            }
        }
        if claims.is_empty() { result } else { self.load(led, readers, claims).await.and(result) }
    }

    /// A partition that can be read. Resumes one that has paused itself.
    async fn open(
        self,
        queued @ InputPartition { id, stream, partition, .. }: &InputPartition,
    ) -> Result<PartitionReader, QueueError> {
        if matches!(Inflow::of(&stream.settings.topic_configs), Some(Inflow::Restore | Inflow::Copy)) {
            return Err(not_served(queued, "it is being restored"));
        }
        if partition.is_pausing() {
            let may_resume = self.node.replicas.has_paused_itself(stream.name.as_str(), id.stream_partition.partition);
            if !may_resume || self.broker.streams().resume(stream, id.stream_partition.partition).await.is_err() {
                return Err(not_served(queued, "it is paused"));
            }
        }
        let reader = PartitionReader::of(id.queue, id.stream_partition, partition).filter(PartitionReader::may_deliver);
        reader.ok_or_else(|| not_served(queued, "its leader is changing"))
    }

    async fn load(
        self,
        led: &Arc<ActiveQueue>,
        mut readers: BTreeMap<StreamPartition, Arc<PartitionReader>>,
        claims: Vec<State>,
    ) -> Result<(), QueueError> {
        let (answer, mut result) = (self.ask_store(led.id, StoreAction::Load, claims).await?, Ok(()));
        led.change(|it| it.is_store_full = answer.is_full);
        for state in answer.states {
            let Some(reader) = readers.remove(&state.head.id.stream_partition) else { continue };
            match self.agreed_end(&reader, &state.head).await {
                Ok(end) => led.load(reader, state, end),
                Err(error) => result = Err(error),
            }
        }
        match (readers.is_empty(), answer.is_full) {
            (true, _) => result,
            (false, true) => Err(QueueError::unavailable("the memory for queues is full: see `limits.queues.bytes`")),
            (false, false) => Err(QueueError::unavailable("another server has loaded a partition that this one leads")),
        }
    }

    /// Up to here the log has the messages that the state is about.
    async fn agreed_end(self, reader: &PartitionReader, head: &Head) -> Result<Offset, QueueError> {
        let (epoch, log_end) = (head.known_epoch(), reader.replica.status().log_end);
        if reader.epoch <= epoch {
            return Ok(log_end);
        }
        let end = match reader.replica.end_of_epoch(epoch).await {
            Ok((Some(_), end)) => return Ok(end),
            Ok((None, first_in_files)) => first_in_files.min(head.next_offset),
            // Damage stays, and must not stop the queue before its messages reach it.
            Err(liftbridge_partition::ReadFailure::Damaged(_)) => return Ok(log_end),
            Err(error) => return Err(QueueError::unavailable(error)),
        };
        // The files have only later epochs, so this one may end in the archive.
        let Some(pointer) = reader.replica.published_state().archived().filter(|it| end <= it.end) else {
            return Ok(end);
        };
        let search = self.node.replicas.archive.archives().end_of_epoch(&pointer, epoch, end);
        let found = timeout(ARCHIVE_TIMEOUT, search).await;
        found.map_err(|_| QueueError::unavailable("the archive does not answer"))?.map_err(QueueError::unavailable)
    }
}

fn not_served(InputPartition { id, stream, .. }: &InputPartition, why: &str) -> QueueError {
    QueueError::unavailable(format_args!(
        "partition {} of `{}` gives nothing: {why}",
        id.stream_partition.partition, stream.name
    ))
}

async fn run(broker: Broker, led: Arc<ActiveQueue>) {
    // The caller's deadline is not that of this task.
    let broker = Broker::of(broker.node);
    let (queues, name) = (broker.queues(), led.change(|it| it.queue.name.to_string()));
    let end = tokio::select! {
        biased;
        () = broker.node.member.lifecycle.stopping() => QueueError::unavailable("the server is stopping"),
        never = queues.write_states(&led) => match never {},
        end = queues.run_timers(&led) => end,
        end = queues.follow_partitions(&led, name) => end,
        never = queues.copy_dead_letters(&led) => match never {},
        never = queues.handle_reports(&led) => match never {},
    };
    broker.node.queues.all.lock().retain(|_, other| !Arc::ptr_eq(other, &led));
    led.close(end);
}
