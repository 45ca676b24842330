//! What all clients of the API on one server share.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use liftbridge_broker::{Broker, JetStreamService, Queue};
use liftbridge_gate::{QueueRefusal, Refusal, RefusalKind};
use liftbridge_nats::{ApiError, ApiSession, NatsMessage, Subscribers};
use liftbridge_pool::{Pool, Purpose};
use liftbridge_queues::Exhausted;
use rand::distr::{Alphanumeric, SampleString};
use tokio_util::sync::CancellationToken;

use crate::consumers::Consumers;
use crate::delivery::FlowQuestions;
use crate::session::Session;
use crate::{advisories, questions, supervisor};

const CALLS_MAX: usize = 4096;
const CALLS: Purpose = Purpose { label: "jetstream_calls", refusal: "too many calls of JetStream's API are running" };
const PULLS_MAX: usize = 65_536;
const PULLS: Purpose = Purpose { label: "jetstream_pulls", refusal: "too many pulls are waiting on this server" };

/// JetStream's API on one server.
#[derive(Debug)]
pub struct JetStream {
    pub(crate) broker: Broker,
    /// `None` on a server without the NATS endpoint. That one only answers the other servers.
    pub(crate) subscribers: Option<Subscribers>,
    pub(crate) consumers: Consumers,
    pub(crate) flow_questions: FlowQuestions,
    pub(crate) running_calls: Pool,
    pub(crate) waiting_pulls: Pool,
    pub(crate) call_count: AtomicU64,
    pub(crate) failed_call_count: AtomicU64,
    stopped: CancellationToken,
}

impl JetStream {
    /// Starts the API. Every server of a cluster runs it, because any of them may lead a stream.
    pub fn start(broker: Broker, subscribers: Option<Subscribers>) -> Arc<Self> {
        let service = Arc::new(Self {
            consumers: Consumers::new(broker.clone()),
            broker,
            subscribers,
            flow_questions: FlowQuestions::default(),
            running_calls: Pool::of_places(CALLS, CALLS_MAX),
            waiting_pulls: Pool::of_places(PULLS, PULLS_MAX),
            call_count: AtomicU64::new(0),
            failed_call_count: AtomicU64::new(0),
            stopped: CancellationToken::new(),
        });
        service.broker.jetstream().serve(Arc::<Self>::downgrade(&service));
        service.spawn(supervisor::run(Arc::clone(&service)));
        service
    }

    /// The API for one more client.
    pub fn session(self: &Arc<Self>) -> Box<dyn ApiSession> {
        Box::new(Session::new(Arc::clone(self)))
    }

    /// Ends all of its tasks. The messages that clients have not acknowledged come again.
    pub fn stop(&self) {
        self.stopped.cancel();
    }

    /// Runs a task until it ends or the API is stopped.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let task: BoxFuture<'static, ()> = Box::pin(task);
        tokio::spawn(self.stopped.clone().run_until_cancelled_owned(task));
    }

    /// The same, but the task runs up to its first wait before this returns. So such tasks begin in their order.
    pub(crate) fn begin(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut task: BoxFuture<'static, ()> = Box::pin(task);
        if tokio::task::unconstrained(&mut task).now_or_never().is_none() {
            self.spawn(task);
        }
    }

    /// Sends a message to the subscribers of its subject, on any server.
    pub(crate) fn send(&self, message: &NatsMessage<'_>) {
        self.subscribers.iter().for_each(|subscribers| subscribers.send(message));
    }
}

impl JetStreamService for JetStream {
    fn answer(&self, question: Bytes) -> BoxFuture<'_, Bytes> {
        Box::pin(questions::answer(self, question))
    }

    fn advise<'a>(&'a self, consumer: &'a Queue, exhausted: Vec<Exhausted>) -> BoxFuture<'a, ()> {
        Box::pin(advisories::of_exhausted(self, consumer, exhausted))
    }
}

/// A text that nobody can guess, and that fits into a subject.
pub(crate) fn random_token(length: usize) -> String {
    Alphanumeric.sample_string(&mut rand::rng(), length)
}

/// The error for what the gate has refused.
pub(crate) fn refused(refusal: Refusal) -> ApiError {
    match refusal.kind() {
        RefusalKind::Unauthenticated | RefusalKind::Denied => ApiError::denied(refusal),
        RefusalKind::Unavailable => ApiError::full(refusal),
    }
}

/// The error for a request about a queue that has failed.
pub(crate) fn queue_refused(refusal: QueueRefusal) -> ApiError {
    match refusal {
        QueueRefusal::Gate(refusal) => refused(refusal),
        QueueRefusal::Queue(error) => ApiError::of(&error),
    }
}
