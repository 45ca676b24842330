//! Starts a push consumer when it gets a subscriber on this server, and deletes the consumers that stay inactive. A
//! server without such consumers has no timer for this.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use liftbridge_auth::Authorized;
use liftbridge_broker::RemoveQueue;
use liftbridge_nats::Subscribers;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::consumers::{Consumer, ConsumerId, Storage};
use crate::delivery::push;
use crate::protocol::answers::Clients;
use crate::service::Service;

/// An inactive consumer is deleted at most this much too late.
const SWEEP_INTERVAL: Duration = Duration::from_millis(200);
/// After each look at all consumers comes a pause that is this many times as long. So many consumers and many new
/// subscriptions together take only a small part of one core.
const PAUSE_FACTOR: u32 = 9;
const PAUSE_MIN: Duration = Duration::from_millis(1);

pub(crate) async fn run(service: Arc<Service>) {
    let pushing = async {
        if let Some(subscribers) = &service.subscribers {
            start_push_consumers(&service, subscribers).await;
        }
    };
    join(pushing, delete_inactive(&service)).await;
}

async fn pause_after(work_began: Instant) {
    let pause = PAUSE_FACTOR * work_began.elapsed();
    if pause >= PAUSE_MIN { sleep(pause).await } else { tokio::task::consume_budget().await }
}

async fn start_push_consumers(service: &Arc<Service>, subscribers: &Subscribers) {
    let streams = service.broker.jetstream();
    let mut outlet = subscribers.outlet(0);
    let mut tasks = JoinSet::new();
    let mut running = HashSet::new();
    let mut queues = Vec::new();
    let mut seen_index = None;
    loop {
        let began = Instant::now();
        let index = streams.metadata_index();
        let version = subscribers.version();
        let mut added = service.consumers.added.subscribe();
        if seen_index.replace(index) != Some(index) {
            queues = service.consumers.refresh();
        }
        while let Some(Ok(ended)) = tasks.try_join_next() {
            running.remove(&ended);
        }
        let mut has_idle = false;
        for consumer in queues.iter().chain(&service.consumers.in_memory()) {
            let id = consumer.id();
            if !consumer.config.is_push() || running.contains(&id) {
                continue;
            }
            if consumer.subscribers(&mut outlet).first().is_none() {
                has_idle = true;
                continue;
            }
            running.insert(id);
            let pushing = push(Arc::clone(service), Arc::clone(consumer));
            tasks.spawn(async move {
                pushing.await;
                id
            });
        }
        pause_after(began).await;
        tokio::select! {
            () = streams.until_metadata_beyond(index) => {}
            () = subscribers.until_changed_since(version), if has_idle => {}
            // A subscriber may get its rights from a file, which changes no metadata.
            () = sleep(Duration::from_secs(1)), if has_idle => {}
            _ = added.changed() => {}
            Some(Ok(ended)) = tasks.join_next() => drop(running.remove(&ended)),
        }
    }
}

async fn delete_inactive(service: &Arc<Service>) {
    let streams = service.broker.jetstream();
    let mut led = HashMap::<ConsumerId, LedQueue>::new();
    let mut seen_index = None;
    loop {
        let began = Instant::now();
        let index = streams.metadata_index();
        let mut added = service.consumers.added.subscribe();
        if seen_index.replace(index) != Some(index) {
            led = led_queues(service, &led);
        }
        let in_memory = service.consumers.in_memory();
        in_memory.iter().for_each(|consumer| delete_from_memory_if_inactive(service, consumer));
        let idle = Vec::from_iter(led.values_mut().filter_map(|queue| queue.take_if_idle(service)));
        pause_after(began).await;
        delete_queues_without_clients(service, idle).await;
        if led.is_empty() && in_memory.is_empty() {
            tokio::select! {
                () = streams.until_metadata_beyond(index) => {}
                _ = added.changed() => {}
            }
        }
        drop(in_memory);
        sleep(SWEEP_INTERVAL).await;
    }
}

fn delete_from_memory_if_inactive(service: &Service, consumer: &Consumer) {
    let Storage::Memory(memory) = &consumer.storage else { return };
    let idle_time = memory.position.lock().used_at.elapsed();
    if is_paused(service, consumer) {
        consumer.note_use();
    } else if consumer.config.inactive_threshold().is_some_and(|threshold| idle_time >= threshold) {
        if service.clients_here(consumer) == Clients::default() {
            service.consumers.remove_from_memory(consumer);
        } else {
            consumer.note_use();
        }
    }
}

fn is_paused(service: &Service, consumer: &Consumer) -> bool {
    consumer.is_paused_by_operator() || consumer.config.pause_remaining(service.broker.jetstream().now()).is_some()
}

/// A queue with an `inactive_threshold` whose stream this server leads.
struct LedQueue {
    consumer: Arc<Consumer>,
    /// Its inactivity counts from this time at the earliest. So a new leader begins that time anew.
    watched_since: Instant,
}

fn led_queues(service: &Service, before: &HashMap<ConsumerId, LedQueue>) -> HashMap<ConsumerId, LedQueue> {
    let mut consumers = service.consumers.refresh();
    consumers.retain(|consumer| consumer.config.inactive_threshold().is_some() && is_led_here(service, consumer));
    let watch = |consumer: Arc<Consumer>| {
        let watched_since = before.get(&consumer.id()).map_or_else(Instant::now, |queue| queue.watched_since);
        (consumer.id(), LedQueue { consumer, watched_since })
    };
    consumers.into_iter().map(watch).collect()
}

fn is_led_here(service: &Service, consumer: &Consumer) -> bool {
    service.broker.jetstream().leader_of(consumer.stream_id).as_ref() == Some(service.broker.id())
}

impl LedQueue {
    /// The consumer, if nothing has used its queue for long enough. Then that time begins anew.
    fn take_if_idle(&mut self, service: &Service) -> Option<Arc<Consumer>> {
        let ConsumerId::Queue(id) = self.consumer.id() else { return None };
        let now = Instant::now();
        // The queue forgets its last use when it is unloaded, so that time is kept here.
        let used_at = service.broker.queues().idle_time(id).and_then(|idle_time| now.checked_sub(idle_time));
        let used_at = if is_paused(service, &self.consumer) { Some(now) } else { used_at };
        self.watched_since = self.watched_since.max(used_at.unwrap_or(self.watched_since));
        if now - self.watched_since < self.consumer.config.inactive_threshold()? {
            return None;
        }
        self.watched_since = now;
        Some(Arc::clone(&self.consumer))
    }
}

/// A slow client makes no call to the leader, and neither does one that works on a message. Both keep their consumer.
async fn delete_queues_without_clients(service: &Service, idle: Vec<Arc<Consumer>>) {
    let queues = service.broker.queues();
    for (consumer, clients) in idle.iter().zip(service.clients_of(&idle).await) {
        let Storage::Queue(queue) = &consumer.storage else { continue };
        if clients != Clients::default() {
            continue;
        }
        let progress = queues.consumer_progress(&Authorized::internal(()), queue).await;
        let is_working = !consumer.config.is_push() && progress.is_ok_and(|progress| progress.in_flight > 0);
        let threshold = consumer.config.inactive_threshold().unwrap_or_default();
        let is_used = queues.idle_time(queue.id).is_some_and(|idle_time| idle_time < threshold);
        if is_working || is_used || !is_led_here(service, consumer) {
            continue;
        }
        match queues.remove(Authorized::internal(RemoveQueue(Arc::clone(queue)))).await {
            Ok(()) => {
                tracing::info!(consumer = %consumer.queue_name, "deleted a consumer after its inactive_threshold")
            }
            Err(error) => {
                tracing::debug!(consumer = %consumer.queue_name, %error, "an inactive consumer stays for now")
            }
        }
    }
}
