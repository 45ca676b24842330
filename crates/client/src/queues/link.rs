//! The calls of a worker: one `Work` call to each server that is up.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use liftbridge_proto::v1;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Code, Streaming};

use super::desk::{Desk, Link, Shared};
use crate::cluster::{Address, ClusterMetadata, QueuesClient, Router};
use crate::error::{CallError, QueueError};

/// How often the worker looks which servers are up.
const LOOK_INTERVAL: Duration = Duration::from_secs(2);
/// The pause before a call is made again.
const RECONNECT_PAUSE: Duration = Duration::from_millis(250);
/// A lock is extended this many times in its length.
const EXTENSIONS_PER_LOCK: u32 = 3;

/// Keeps a link to each server, until the worker is over or closed.
pub(super) async fn keep_links(router: Arc<Router>, shared: Arc<Shared>) {
    let mut links = JoinSet::new();
    let looking = async {
        loop {
            // A request without the name of a stream would get all streams.
            match router.fetch_metadata(vec![shared.queue.clone()]).await {
                Ok(ClusterMetadata { brokers, .. }) => {
                    let (up, mut desk) =
                        (BTreeSet::from_iter(brokers.iter().map(|it| it.id.as_str())), shared.desk.lock());
                    desk.links.retain(|id, link| link.is_connected || up.contains(&**id));
                    for broker in
                        brokers.iter().filter(|it| !desk.links.contains_key(it.id.as_str())).collect::<Vec<_>>()
                    {
                        let (server, link) = (Arc::<str>::from(broker.id.as_str()), Link::default());
                        let has_work = Arc::clone(&link.has_work);
                        desk.links.insert(Arc::clone(&server), link);
                        links.spawn(
                            Call { router: Arc::clone(&router), shared: Arc::clone(&shared), server, has_work }.keep(),
                        );
                    }
                }
                Err(error) => note_end(&shared, error),
            }
            while links.try_join_next().is_some() {}
            sleep(LOOK_INTERVAL).await;
        }
    };
    tokio::select! {
        () = looking => {}
        () = shared.until(|desk| (desk.is_closing || desk.failure.is_some()).then_some(())) => {}
    }
    if shared.desk.lock().failure.is_none() {
        links.join_all().await;
    }
    shared.desk.lock().links.clear();
}

fn note_end(shared: &Shared, error: CallError) {
    let mut desk = shared.desk.lock();
    // A server that stops or fails gives other codes. The worker waits for it, or for the next leader.
    if error.is_callers_fault() || error.code == Code::ResourceExhausted && !desk.is_open {
        desk.failure.get_or_insert(error.into());
        shared.news.notify_waiters();
    } else {
        tracing::debug!(%error, queue = shared.queue, "a call of a queue's member has ended");
        desk.last_trouble = Some(error);
    }
}

/// The calls to one server, one after the other.
struct Call {
    router: Arc<Router>,
    shared: Arc<Shared>,
    server: Arc<str>,
    has_work: Arc<Notify>,
}

impl Call {
    async fn keep(self) {
        let is_own =
            |desk: &Desk| desk.links.get(&self.server).is_some_and(|it| Arc::ptr_eq(&it.has_work, &self.has_work));
        loop {
            if let Some(address) = self.router.cache().broker(&self.server)
                && let Err(error) = self.run(&address).await
            {
                note_end(&self.shared, error);
            }
            {
                let mut desk = self.shared.desk.lock();
                if !is_own(&desk) {
                    return;
                }
                desk.on_end(&self.server);
                if desk.is_closing {
                    return drop(desk.links.remove(&self.server));
                }
            }
            sleep(RECONNECT_PAUSE).await;
        }
    }

    async fn run(&self, address: &Address) -> Result<(), CallError> {
        let failed = |status| CallError::from_status(&address.to_string(), &status);
        // The desk bounds what is in it: one ask, and a few requests with outcomes.
        let (requests, sent) = mpsc::unbounded_channel();
        let (queue, member) = (self.shared.queue.clone(), self.shared.member.clone());
        let _ = requests.send(v1::WorkRequest { queue, member, ..v1::WorkRequest::default() });
        let mut service: QueuesClient = self.router.service(address)?;
        let calling = timeout(self.router.limits().request_timeout, service.work(UnboundedReceiverStream::new(sent)));
        let responses = calling.await.map_err(|_| CallError::timed_out(&address.to_string(), "no answer in time"))?;
        let responses = responses.map_err(failed)?.into_inner();
        {
            let mut desk = self.shared.desk.lock();
            let Some(link) = desk.links.get_mut(&self.server).filter(|it| Arc::ptr_eq(&it.has_work, &self.has_work))
            else {
                return Ok(());
            };
            (link.is_connected, desk.is_open) = (true, true);
            desk.plan_asks();
        }
        self.shared.news.notify_waiters();
        let count = AtomicU64::new(0);
        let is_owed = || self.shared.desk.lock().links.get(&self.server).is_some_and(Link::is_owed);
        tokio::select! {
            ended = self.talk(&requests, responses, &count) => ended.map_err(failed),
            silent = self.router.until_silent(address, || is_owed().then(|| count.load(Ordering::Relaxed))) => Err(silent),
        }
    }

    async fn talk(
        &self,
        requests: &mpsc::UnboundedSender<v1::WorkRequest>,
        mut responses: Streaming<v1::WorkResponse>,
        response_count: &AtomicU64,
    ) -> Result<(), tonic::Status> {
        let (mut interval, mut has_closed) = (Duration::from_hours(1), false);
        let mut extension = std::pin::pin!(sleep_until(Instant::now() + interval));
        loop {
            while !has_closed && let Some(request) = self.shared.desk.lock().next_request(&self.server) {
                has_closed = request.closes;
                let _ = requests.send(request);
            }
            let response = tokio::select! {
                response = responses.message() => response?,
                () = self.has_work.notified() => continue,
                () = &mut extension => {
                    self.shared.desk.lock().links.get_mut(&self.server).map(Link::extend);
                    extension.as_mut().reset(Instant::now() + interval);
                    continue;
                }
            };
            let Some(v1::WorkResponse { delivery, answer }) = response else { return Ok(()) };
            response_count.fetch_add(1, Ordering::Relaxed);
            let mut desk = self.shared.desk.lock();
            desk.links.get_mut(&self.server).zip(answer).into_iter().for_each(|(link, answer)| link.on_answer(answer));
            let Some(delivery) = delivery else { continue };
            interval = Duration::from_millis(delivery.lock_ms.max(100)) / EXTENSIONS_PER_LOCK;
            if extension.deadline() > Instant::now() + interval {
                extension.as_mut().reset(Instant::now() + interval);
            }
            if desk.on_delivery(&self.shared, &self.server, delivery).is_none() {
                desk.failure.get_or_insert(QueueError::Malformed);
            }
            self.shared.news.notify_waiters();
        }
    }
}
