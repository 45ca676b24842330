//! What all clients of the API on one server share.

use std::sync::atomic::AtomicU64;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use liftbridge_broker::Broker;
use liftbridge_nats::{NatsMessage, Subscribers};
use liftbridge_pool::{Pool, Purpose, SchedulerHandle};
use rand::distr::{Alphanumeric, SampleString};
use tokio_util::sync::CancellationToken;

use crate::consumers::Consumers;
use crate::flow_questions::FlowQuestions;
use crate::stream_configs::StreamConfigs;

const CALLS_MAX: usize = 4096;
const CALLS: Purpose = Purpose { label: "jetstream_calls", refusal: "too many calls of JetStream's API are running" };
const PULLS_MAX: usize = 65_536;
const PULLS: Purpose = Purpose { label: "jetstream_pulls", refusal: "too many pulls are waiting on this server" };

#[derive(Debug)]
pub(crate) struct Service {
    pub(crate) broker: Broker,
    /// `None` on a server without the NATS endpoint. That one only answers the other servers.
    pub(crate) subscribers: Option<Subscribers>,
    pub(crate) consumers: Consumers,
    pub(crate) stream_configs: StreamConfigs,
    pub(crate) flow_questions: FlowQuestions,
    pub(crate) running_calls: Pool,
    pub(crate) waiting_pulls: Pool,
    pub(crate) call_count: AtomicU64,
    pub(crate) failed_call_count: AtomicU64,
    pub(crate) stopped: CancellationToken,
}

impl Service {
    pub(crate) fn new(broker: Broker, subscribers: Option<Subscribers>) -> Self {
        Self {
            consumers: Consumers::new(broker.clone()),
            broker,
            subscribers,
            stream_configs: StreamConfigs::default(),
            flow_questions: FlowQuestions::default(),
            running_calls: Pool::of_places(CALLS, CALLS_MAX),
            waiting_pulls: Pool::of_places(PULLS, PULLS_MAX),
            call_count: AtomicU64::new(0),
            failed_call_count: AtomicU64::new(0),
            stopped: CancellationToken::new(),
        }
    }

    /// Runs a task until it ends or the API is stopped.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let task: BoxFuture<'static, ()> = Box::pin(task);
        tokio::spawn(self.stopped.clone().run_until_cancelled_owned(task));
    }

    /// The same for the work of one client. However many such tasks a user has, they take only its turns.
    pub(crate) fn spawn_for(&self, turns: Option<&SchedulerHandle>, task: impl Future<Output = ()> + Send + 'static) {
        let task: BoxFuture<'static, ()> = Box::pin(task);
        match turns {
            Some(turns) => drop(tokio::spawn(turns.take(self.stopped.clone().run_until_cancelled_owned(task)))),
            None => self.spawn(task),
        }
    }

    /// Like [`Self::spawn`], but the task runs up to its first wait before this returns. So such tasks begin in
    /// their order.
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

/// A text that a client cannot guess, and that fits into a subject.
pub(crate) fn random_token(length: usize) -> String {
    Alphanumeric.sample_string(&mut rand::rng(), length)
}
