//! Holds one sender's messages for one partition while a schema is looked up. Its other partitions go on.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::Owner;
use liftbridge_partition::{Publish, PublishError, PublishReply, cost_bytes};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::broker::Broker;
use crate::publish::burst::Burst;
use crate::streams::LocalPartition;
use crate::streams::forwarding_queue::Origin;

/// The most bytes that wait, and how long they wait for the registry.
const BYTES_MAX: usize = 1024 * 1024;
const TIMEOUT: Duration = Duration::from_secs(2);

/// A task checks the messages, and hands them over in their order.
#[derive(Debug)]
pub(super) struct Parking {
    pub(super) partition: Arc<LocalPartition>,
    pub(super) origin: Origin,
    owner: Option<Owner>,
    /// `None` once the task has ended.
    messages: Mutex<Option<Vec<(Publish, PublishReply)>>>,
    bytes: watch::Sender<usize>,
    /// Whether the task has been waiting for the registry for a while.
    is_stalled: watch::Sender<bool>,
}

impl Parking {
    /// Begins with this message. `earlier` is handed over before it.
    pub(super) fn begin(
        broker: &Broker,
        partition: &Arc<LocalPartition>,
        origin: Origin,
        earlier: Burst,
        owner: Option<&Owner>,
        first: (Publish, PublishReply),
    ) -> Arc<Self> {
        let (bytes, messages) =
            (watch::Sender::new(cost_bytes(first.0.payload_bytes())), Mutex::new(Some(vec![first])));
        let is_stalled = watch::Sender::new(false);
        let parking = Arc::new(Self {
            partition: Arc::clone(partition),
            origin,
            owner: owner.cloned(),
            messages,
            bytes,
            is_stalled,
        });
        broker.node.runtime.spawn(Arc::clone(&parking).run(broker.clone(), earlier));
        parking
    }

    /// Adds a message. Gives it back if all earlier ones have been handed over.
    pub(super) fn add(&self, request: Publish, reply: PublishReply) -> Option<(Publish, PublishReply)> {
        let mut messages = self.messages.lock();
        let Some(messages) = messages.as_mut() else { return Some((request, reply)) };
        if self.refuses() && *self.bytes.borrow() >= BYTES_MAX {
            reply.answer(Err(PublishError::SchemaUnknown { reason: "too many messages wait for it".to_owned() }));
        } else {
            self.bytes.send_modify(|bytes| *bytes += cost_bytes(request.payload_bytes()));
            messages.push((request, reply));
        }
        None
    }

    pub(super) fn is_over(&self) -> bool {
        self.messages.lock().is_none()
    }

    fn is_from_subscription(&self) -> bool {
        matches!(self.origin, Origin::Subscription(_))
    }

    /// One task brings the messages of all partitions from an attached server. It waits for checks, but not for a
    /// registry that does not answer.
    fn refuses(&self) -> bool {
        self.is_from_subscription() && *self.is_stalled.borrow()
    }

    /// Whether its sender has to wait for [`Self::room`].
    pub(super) fn is_full(&self) -> bool {
        !self.refuses() && *self.bytes.borrow() >= BYTES_MAX
    }

    pub(super) async fn room(&self) {
        let (mut bytes, mut is_stalled) = (self.bytes.subscribe(), self.is_stalled.subscribe());
        tokio::select! {
            biased;
            _ = bytes.wait_for(|bytes| *bytes < BYTES_MAX) => {}
            _ = is_stalled.wait_for(|is_stalled| *is_stalled), if self.is_from_subscription() => {}
        }
    }

    async fn run(self: Arc<Self>, broker: Broker, earlier: Burst) {
        earlier.hand_over(&broker, &self.partition, self.origin).await;
        while let Some(messages) = self.take() {
            // These came before the registry is asked, so one answer holds for all of them.
            let mut checker = broker.publishing().checker_of(&self.partition, self.owner.as_ref());
            let deadline = Instant::now() + TIMEOUT;
            checker.iter_mut().for_each(|checker| checker.report_stalls_to(&self.is_stalled));
            let (mut burst, mut cost) = (Burst::default(), 0);
            burst.belongs_to(self.owner.as_ref());
            for (request, reply) in messages {
                cost += cost_bytes(request.payload_bytes());
                match crate::schemas::SchemaChecker::check(checker.as_mut(), request, Some(deadline)).await {
                    Ok(checked) => drop(burst.push(checked, reply)),
                    Err(refusal) => reply.answer(Err(refusal)),
                }
                if burst.is_full() {
                    std::mem::take(&mut burst).hand_over(&broker, &self.partition, self.origin).await;
                    burst.belongs_to(self.owner.as_ref());
                }
            }
            burst.hand_over(&broker, &self.partition, self.origin).await;
            self.bytes.send_modify(|bytes| *bytes -= cost);
        }
    }

    fn take(&self) -> Option<Vec<(Publish, PublishReply)>> {
        let mut messages = self.messages.lock();
        messages.take_if(|messages| messages.is_empty());
        messages.as_mut().map(std::mem::take)
    }
}
