//! A member of a shared subscription. It takes messages from the subscription's queue, keeps their locks alive, and
//! brings the client's acks back.

mod inbox;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::{Action, Authorized};
use liftbridge_broker::{SettleResult, TakenMessage, UseQueue, record_memory_bytes};
use liftbridge_gate::{Caller, Need};
use liftbridge_mqtt_state::Filter;
use liftbridge_queues::{Ticket, Verdict};
use parking_lot::Mutex;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::{CancellationToken, DropGuard};

pub(crate) use self::inbox::{Inbox, Taken};
use crate::context::Context;
use crate::delivery::delivery_of;

const SETTLED_AT_ONCE_MAX: usize = 1000;
/// A take is never cancelled, because its messages would stay locked. So it is short.
const TAKE_WAIT: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// The pause after the queue could not be created, or could not get a new stream.
const JOIN_PAUSE: Duration = Duration::from_secs(10);
const SETTLE_ATTEMPTS: usize = 5;
/// A third of the queue's lock.
const EXTEND_INTERVAL: Duration = Duration::from_secs(10);

/// The messages that a member has locked.
type Held = Mutex<BTreeSet<Ticket>>;

/// A verdict on its way to the queue. Its message counts as held until it is there.
struct Settling {
    ticket: Ticket,
    verdict: Verdict,
    _place: Option<OwnedSemaphorePermit>,
}

/// The lock of a message in its queue. If it is dropped without a verdict, the message goes back there.
pub(crate) struct Lock {
    ticket: Ticket,
    verdict: Verdict,
    verdicts: UnboundedSender<Settling>,
    place: Option<OwnedSemaphorePermit>,
}

impl Lock {
    pub(crate) fn settle(mut self, verdict: Verdict) {
        self.verdict = verdict;
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        // The receiver lives as long as any sender.
        let _ = self.verdicts.send(Settling {
            ticket: self.ticket,
            verdict: self.verdict.clone(),
            _place: self.place.take(),
        });
    }
}

/// A member needs the right to all topics of its filter. Otherwise it would keep taking messages that it cannot send.
pub(crate) fn may_take(caller: &Caller, filter: &Filter) -> bool {
    filter.subjects().all(|subject| caller.may(Need::on(Action::SubscribeToSubject, &subject)))
}

pub(crate) struct Member {
    pub(crate) context: Arc<Context>,
    pub(crate) caller: Caller,
    pub(crate) filter: Filter,
    pub(crate) inbox: Inbox,
}

impl Member {
    /// Takes messages until the guard is dropped. It settles those that it has taken after that, too. `held_max` also
    /// bounds both channels.
    pub(crate) fn start(self, held_max: u16) -> DropGuard {
        let left = CancellationToken::new();
        let guard = left.clone().drop_guard();
        tokio::spawn(self.caller.clone().in_turns(async move {
            let places = Arc::new(Semaphore::new(held_max.into()));
            let (verdicts, receiver) = unbounded_channel();
            let held = Mutex::default();
            tokio::join!(self.take_all(&left, places, &held, verdicts), self.settle_all(&held, receiver));
        }));
        guard
    }

    async fn take_all(
        &self,
        left: &CancellationToken,
        places: Arc<Semaphore>,
        held: &Held,
        verdicts: UnboundedSender<Settling>,
    ) {
        let mut join_at = Instant::now();
        let mut was_full = false;
        let place_count = places.available_permits();
        loop {
            let has_room = async {
                drop(places.acquire().await);
                self.inbox.until_room(was_full).await;
            };
            if left.run_until_cancelled(has_room).await.is_none() {
                return;
            }
            // Takes begin with one message and then double, so that idle members get their part of a burst.
            tokio::task::yield_now().await;
            let count = places.available_permits().min(place_count - places.available_permits() + 1);
            let Some(taken) = self.take(count, &mut join_at).await else {
                sleep(RETRY_PAUSE).await;
                continue;
            };
            was_full = false;
            for TakenMessage { ticket, route, record, .. } in taken {
                held.lock().insert(ticket);
                let place = Arc::clone(&places).try_acquire_owned().ok();
                let lock = Lock { ticket, verdict: Verdict::Release, verdicts: verdicts.clone(), place };
                // The queue delivers only messages with a valid topic.
                let delivery = || delivery_of(&self.context.streams, &route.stream, &record);
                was_full = was_full || !self.inbox.offer(&self.filter, record_memory_bytes(&record), delivery, lock);
            }
        }
    }

    /// `None` if the client has lost its right, or the queue cannot be reached.
    async fn take(&self, count: usize, join_at: &mut Instant) -> Option<Vec<TakenMessage>> {
        let Context { broker, streams, router, .. } = &*self.context;
        if !may_take(&self.caller, &self.filter) {
            return None;
        }
        let partitions = router.partitions().for_filters(std::iter::once(&self.filter));
        let known = broker.mqtt().share(&self.filter);
        let is_complete = known.is_some_and(|queue| partitions.iter().all(|it| queue.streams.contains_key(&it.stream)));
        if !is_complete && Instant::now() >= *join_at {
            let joined = broker.mqtt().join_share(&self.caller.admit_mqtt_session().ok()?, streams, &self.filter).await;
            if let Err(error) = joined {
                tracing::warn!(filter = self.filter.as_str(), %error, "a shared subscription lacks some of its streams");
                *join_at = Instant::now() + JOIN_PAUSE;
            }
        }
        let queue = broker.mqtt().share(&self.filter)?;
        broker.queues().take(&Authorized::internal(UseQueue(queue)), count.try_into().ok()?, TAKE_WAIT).await.ok()
    }

    async fn settle_all(&self, held: &Held, mut receiver: UnboundedReceiver<Settling>) {
        let mut extend_at = Instant::now() + EXTEND_INTERVAL;
        loop {
            let mut settling = Vec::new();
            if timeout_at(extend_at, receiver.recv_many(&mut settling, SETTLED_AT_ONCE_MAX)).await == Ok(0) {
                return;
            }
            let mut verdicts = Vec::from_iter(settling.iter().map(|it| (it.ticket, it.verdict.clone())));
            settling.iter().for_each(|it| _ = held.lock().remove(&it.ticket));
            if Instant::now() >= extend_at {
                verdicts.extend(held.lock().iter().map(|ticket| (*ticket, Verdict::Extend)));
                extend_at = Instant::now() + EXTEND_INTERVAL;
            }
            for some in verdicts.chunks(SETTLED_AT_ONCE_MAX) {
                self.settle(some.to_vec()).await;
            }
        }
    }

    /// If a verdict does not get through, its message is delivered again.
    async fn settle(&self, mut verdicts: Vec<(Ticket, Verdict)>) {
        let queues = self.context.broker.queues();
        let Some(queue) = queues.known(self.filter.as_str()) else { return };
        verdicts.retain(|(ticket, _)| ticket.queue == queue.id);
        let request = Authorized::internal(UseQueue(queue));
        for _ in 0..SETTLE_ATTEMPTS {
            let mut results = queues.settle(&request, verdicts.clone()).await.unwrap_or_default().into_iter();
            verdicts.retain(|_| results.next() == Some(SettleResult::Unavailable));
            if verdicts.is_empty() {
                return;
            }
            sleep(RETRY_PAUSE).await;
        }
    }
}
