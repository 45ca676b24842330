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

use super::Queued;
use crate::broker::{Broker, QueueCalls};
use crate::queue_state::{Led, LedQueue, Source, Work};
use crate::streams::Inflow;

/// How long a queue stays loaded without members and work. A member without a connection asks again within that time.
const IDLE_TIME: Duration = Duration::from_secs(30);
/// The longest sleep of the timers. Memory may have become free meanwhile.
const TICK: Duration = Duration::from_millis(500);
/// The pause after a failed load or write.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How long a load waits for the archive. Its download goes on, so the next load gets further.
const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(1);
/// The shortest and the longest time between two surveys of the partitions.
const SURVEY_PAUSE_MIN: Duration = Duration::from_millis(10);
const SURVEY_PAUSE_MAX: Duration = Duration::from_secs(2);

impl QueueCalls<'_> {
    /// The queue on this server. Starts its task, unless it runs.
    pub(super) fn led(self, queue: &Arc<Queue>) -> Arc<LedQueue> {
        let mut all = self.node.queues.all.lock();
        let led = all.entry(queue.id).or_insert_with(|| {
            let (memory, now) = (Arc::clone(&self.node.queues.memory), self.node.replicas.clock.now());
            let led = Arc::new(LedQueue::new(Arc::clone(queue), memory, now));
            tokio::spawn(run(self.broker.clone(), Arc::clone(&led)));
            led
        });
        led.change(|it| {
            it.used_at = Instant::now();
            if it.surveyed < queue.version {
                it.follow(queue);
                led.survey_wanted.notify_one();
            }
        });
        Arc::clone(led)
    }

    /// Returns when the queue has been idle for long enough. Then no request finds it any more.
    async fn run_timers(self, led: &LedQueue) -> QueueError {
        let is_idle = |it: &mut Led| it.dispatcher.is_idle() && it.used_at.elapsed() >= IDLE_TIME;
        loop {
            let (deadline, seems_idle) = led.change(|it| {
                it.drop_old_shelves();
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

    async fn write_states(self, led: &LedQueue) -> Infallible {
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
            let stored =
                answer.as_ref().ok().map(|it| BTreeSet::from_iter(it.states.iter().map(|it| it.head.id.place)));
            led.change(|it| {
                it.dispatcher.end_write(stored.as_ref());
                it.is_store_full = answer.as_ref().map_or(it.is_store_full, |answer| answer.is_full);
                it.note(Work::Writing, answer.as_ref().err().map(|error| format!("acks wait: {error}")));
            });
            led.stored.notify_waiters();
            match stored {
                None => sleep(RETRY_PAUSE).await,
                Some(stored) if stored.len() < count => led.survey_wanted.notify_one(),
                Some(_) => {}
            }
        }
    }

    /// Follows the metadata. Returns when the queue is deleted.
    async fn follow_partitions(self, led: &Arc<LedQueue>, name: String) -> QueueError {
        loop {
            let index = self.node.member.agreement.carried_out();
            let Some(queue) = self.with_id(led.id) else { return QueueError::NotFound(name) };
            let surveyed = self.survey(led, &queue).await;
            led.change(|it| {
                it.surveyed = queue.version;
                it.note(Work::Loading, surveyed.as_ref().err().map(ToString::to_string));
            });
            led.stored.notify_waiters();
            sleep(SURVEY_PAUSE_MIN).await;
            tokio::select! {
                biased;
                () = led.survey_wanted.notified() => {}
                Some(_) = self.node.member.agreement.carried_out_after(index) => {}
                () = sleep(if surveyed.is_ok() { SURVEY_PAUSE_MAX } else { RETRY_PAUSE }) => {}
            }
        }
    }

    /// Loads the partitions that this server leads, and unloads the other ones. Fails if one of them is not served.
    async fn survey(self, led: &Arc<LedQueue>, queue: &Arc<Queue>) -> Result<(), QueueError> {
        let here = self.partitions_of(queue).into_iter().filter(|it| it.partition.leadership_here().is_some());
        let here = BTreeMap::from_iter(here.map(|queued| (queued.id.place, queued)));
        let loaded = led.change(|it| {
            it.follow(queue);
            for place in it.places() {
                let is_wanted =
                    it.dispatcher.head(place).is_some_and(|head| here.get(&place).is_some_and(|it| it.id == head.id));
                // The store takes the last acks until the next leader has loaded the state.
                let has_last_write =
                    it.dispatcher.receipt(place).is_some() && !it.troubles.contains_key(&Work::Writing);
                if !(is_wanted && it.source(place).is_some_and(|source| source.lasts()) || has_last_write) {
                    it.unload(place);
                }
            }
            BTreeMap::from_iter(
                it.places().into_iter().map(|place| (place, it.source(place).is_some_and(|it| it.lasts()))),
            )
        });
        let (mut result, mut sources, mut claims) = (Ok(()), BTreeMap::new(), Vec::new());
        for (place, queued) in &here {
            match (self.open(queued).await, loaded.get(place)) {
                (Err(error), _) => result = Err(error),
                (Ok(_), Some(true)) => {}
                (Ok(_), Some(false)) => result = Err(not_served(queued, "it has a new leadership")),
                (Ok(source), None) => {
                    claims.push(State { head: Head::new(queued.id, source.epoch, queued.start), pages: Vec::new() });
                    sources.insert(*place, Arc::new(source));
                }
            }
        }
        if claims.is_empty() { result } else { self.load(led, sources, claims).await.and(result) }
    }

    /// A partition that can be read. Resumes one that has paused itself.
    async fn open(self, queued @ Queued { id, stream, partition, .. }: &Queued) -> Result<Source, QueueError> {
        if matches!(Inflow::of(&stream.settings.topic_configs), Some(Inflow::Restore | Inflow::Copy)) {
            return Err(not_served(queued, "it is being restored"));
        }
        if partition.is_pausing() {
            let may_resume = self.node.replicas.has_paused_itself(stream.name.as_str(), id.place.partition);
            if !may_resume || self.broker.streams().resume(stream, id.place.partition).await.is_err() {
                return Err(not_served(queued, "it is paused"));
            }
        }
        let source = Source::of(id.queue, id.place, partition).filter(Source::may_give);
        source.ok_or_else(|| not_served(queued, "its leader is changing"))
    }

    async fn load(
        self,
        led: &Arc<LedQueue>,
        mut sources: BTreeMap<StreamPartition, Arc<Source>>,
        claims: Vec<State>,
    ) -> Result<(), QueueError> {
        let (answer, mut result) = (self.ask_store(led.id, StoreAction::Load, claims).await?, Ok(()));
        led.change(|it| it.is_store_full = answer.is_full);
        for state in answer.states {
            let Some(source) = sources.remove(&state.head.id.place) else { continue };
            match self.agreed_end(&source, &state.head).await {
                Ok(end) => led.load(source, state, end),
                Err(error) => result = Err(error),
            }
        }
        match (sources.is_empty(), answer.is_full) {
            (true, _) => result,
            (false, true) => Err(QueueError::unavailable("the memory for queues is full: see `limits.queues.bytes`")),
            (false, false) => Err(QueueError::unavailable("another server has loaded a partition that this one leads")),
        }
    }

    /// Up to here the log has the messages that the state is about.
    async fn agreed_end(self, source: &Source, head: &Head) -> Result<Offset, QueueError> {
        let (epoch, log_end) = (head.known_epoch(), source.replica.status().log_end);
        if source.epoch <= epoch {
            return Ok(log_end);
        }
        let end = match source.replica.end_of_epoch(epoch).await {
            Ok((Some(_), end)) => return Ok(end),
            Ok((None, first_in_files)) => first_in_files.min(head.reach),
            // Damage stays, and must not stop the queue before its messages reach it.
            Err(liftbridge_partition::ReadFailure::Damaged(_)) => return Ok(log_end),
            Err(error) => return Err(QueueError::unavailable(error)),
        };
        // The files have only later epochs, so this one may end in the archive.
        let Some(pointer) = source.replica.published_state().archived().filter(|it| end <= it.end) else {
            return Ok(end);
        };
        let search = self.node.replicas.archive.archives().end_of_epoch(&pointer, epoch, end);
        let found = timeout(ARCHIVE_TIMEOUT, search).await;
        found.map_err(|_| QueueError::unavailable("the archive does not answer"))?.map_err(QueueError::unavailable)
    }
}

fn not_served(Queued { id, stream, .. }: &Queued, why: &str) -> QueueError {
    QueueError::unavailable(format_args!("partition {} of `{}` gives nothing: {why}", id.place.partition, stream.name))
}

async fn run(broker: Broker, led: Arc<LedQueue>) {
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
