//! The calls of a worker: one `Work` call to each server that is up.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use liftbridge_proto::v1;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Code, Streaming};

use super::desk::{Desk, Link, Shared, Stage};
use crate::cluster::{Address, ClusterMetadata, QueuesClient, Router};
use crate::error::{CallError, QueueError};

/// How often the worker looks which servers are up.
const LOOK_INTERVAL: Duration = Duration::from_secs(2);
/// The pause before a call is made again.
const RECONNECT_PAUSE: Duration = Duration::from_millis(250);
/// How often the desk is told the time. The shortest lock is ten times as long.
const TICK: Duration = Duration::from_millis(100);

/// Keeps a link to each server, until the worker has finished.
pub(super) async fn keep_links(router: Arc<Router>, shared: Arc<Shared>) {
    let mut calls = JoinSet::new();
    let looking = async {
        loop {
            // A request without the name of a stream would get all streams.
            match router.fetch_metadata(vec![shared.options.queue.clone()]).await {
                Ok(metadata) => follow_servers(&metadata, &router, &shared, &mut calls),
                Err(error) => note_end(&shared, error),
            }
            while calls.try_join_next().is_some() {}
            sleep(LOOK_INTERVAL).await;
        }
    };
    let ticking = async {
        loop {
            sleep(TICK).await;
            shared.desk.lock().on_tick(Instant::now());
        }
    };
    let has_finished = Arc::clone(&shared.desk.lock().has_finished);
    tokio::select! {
        () = looking => {}
        () = ticking => {}
        () = has_finished.notified() => {}
    }
    // Each call tells its server that the worker closes. One that just broke would cost its messages an attempt.
    let _ = timeout(router.limits().request_timeout, calls.join_all()).await;
    shared.desk.lock().links.clear();
}

fn follow_servers(metadata: &ClusterMetadata, router: &Arc<Router>, shared: &Arc<Shared>, calls: &mut JoinSet<()>) {
    let up = BTreeSet::from_iter(metadata.brokers.iter().map(|broker| broker.id.as_str()));
    let mut desk = shared.desk.lock();
    desk.links.retain(|id, link| link.is_connected || up.contains(&**id));
    for id in up {
        if desk.links.contains_key(id) {
            continue;
        }
        let server = Arc::<str>::from(id);
        let has_work = Arc::clone(&desk.links.entry(Arc::clone(&server)).or_default().has_work);
        calls.spawn(Call { router: Arc::clone(router), shared: Arc::clone(shared), server, has_work }.keep());
    }
}

fn note_end(shared: &Shared, error: CallError) {
    let is_open = shared.desk.lock().is_open;
    // A server that stops or fails gives other codes. The worker waits for it, or for the next leader.
    if error.is_callers_fault() || error.code == Code::ResourceExhausted && !is_open {
        shared.fail(error.into());
    } else {
        tracing::debug!(%error, queue = shared.options.queue, "a call of a queue's member has ended");
        shared.desk.lock().last_trouble = Some(error);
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
    /// A server that was down for a while has a new link, with another task.
    fn has_link(&self, desk: &Desk) -> bool {
        desk.links.get(&self.server).is_some_and(|link| Arc::ptr_eq(&link.has_work, &self.has_work))
    }

    async fn keep(self) {
        while self.shared.desk.lock().stage != Stage::Finished {
            if let Some(address) = self.router.cache().broker(&self.server)
                && let Err(error) = self.run(&address).await
            {
                note_end(&self.shared, error);
            }
            {
                let mut desk = self.shared.desk.lock();
                if !self.has_link(&desk) {
                    return;
                }
                desk.on_end(&self.server);
                if desk.stage == Stage::Finished {
                    return;
                }
            }
            sleep(RECONNECT_PAUSE).await;
        }
    }

    async fn run(&self, address: &Address) -> Result<(), CallError> {
        let failed = |status| CallError::from_status(&address.to_string(), &status);
        // The desk bounds what is in it: one ask, and a few requests with outcomes.
        let (requests, sent) = mpsc::unbounded_channel();
        let options = &self.shared.options;
        let _ = requests.send(v1::WorkRequest {
            queue: options.queue.clone(),
            member: options.member.clone(),
            has_independent_jobs: options.has_independent_jobs,
            ..v1::WorkRequest::default()
        });
        let mut service: QueuesClient = self.router.service(address)?;
        let calling = timeout(self.router.limits().request_timeout, service.work(UnboundedReceiverStream::new(sent)));
        let responses = calling.await.map_err(|_| CallError::timed_out(&address.to_string(), "no answer in time"))?;
        let responses = responses.map_err(failed)?.into_inner();
        {
            let mut desk = self.shared.desk.lock();
            if !self.has_link(&desk) {
                return Ok(());
            }
            desk.on_connected(&self.server);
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
        let mut has_closed = false;
        loop {
            while !has_closed && let Some(request) = self.shared.desk.lock().next_request(&self.server) {
                has_closed = request.closes;
                let _ = requests.send(request);
            }
            let response = tokio::select! {
                response = responses.message() => response?,
                () = self.has_work.notified() => continue,
            };
            let Some(v1::WorkResponse { delivery, answer }) = response else { return Ok(()) };
            response_count.fetch_add(1, Ordering::Relaxed);
            if let Some(answer) = answer {
                self.shared.desk.lock().on_answer(&self.server, answer);
            }
            let Some(delivery) = delivery else { continue };
            let taken = self.shared.desk.lock().on_delivery(&self.shared, &self.server, delivery);
            if taken.is_none() {
                self.shared.fail(QueueError::Malformed);
            }
            self.shared.news.notify_waiters();
        }
    }
}
