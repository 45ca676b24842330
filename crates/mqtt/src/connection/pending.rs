//! The messages of one client that are on their way into streams. Their outcomes are taken in the client's order.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use liftbridge_auth::Authorized;
use liftbridge_broker::{Broker, Publish, PublishReply, Publisher, QueuedOutcome, ReplyQueue, TopicError, Waiting};
use liftbridge_gate::{Caller, Delay, Pass, Protocol};
use liftbridge_mqtt_state::{PacketId, Qos};
use liftbridge_pool::Claim;
use tokio::time::Instant;

use crate::refusal::{Reason, Refusal};

/// The most messages without an outcome. The server then stops reading: some clients ignore a Receive Maximum, and
/// would send the same messages again after each DISCONNECT.
pub(super) const RECEIVE_MAX: u16 = 1024;
pub(super) const ALIAS_MAX: u16 = 16;
/// The server also stops reading at this size of their payloads.
const PENDING_BYTES_MAX: usize = 4 << 20;
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Counts a message that has waited too long, and returns the reason to close its connection.
pub(super) fn not_committed() -> Refusal {
    Protocol::Mqtt.publishes().count_failed(1);
    Reason::Busy.because("a message was not committed in time: connect again, and repeat it")
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stored {
    Now,
    Before,
}

/// A message that has not been answered.
pub(super) struct Pending {
    pub(super) id: PacketId,
    pub(super) qos: Qos,
    /// These two are for NATS subscribers.
    pub(super) subject: String,
    pub(super) payload: Bytes,
    pub(super) outcome: Option<Result<Stored, Refusal>>,
}

impl Pending {
    fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.subject.len() + self.payload.len()
    }
}

pub(super) struct Publishes {
    pub(super) pass: Pass,
    pub(super) aliases: BTreeMap<u16, String>,
    /// The memory of the session's receipts.
    pub(super) receipts_claim: Claim,
    publisher: Publisher,
    admission: Option<Waiting>,
    /// The quota's pause before the next message.
    delay: Option<Delay>,
    replies: ReplyQueue,
    pending: VecDeque<Pending>,
    answered_count: usize,
    /// Since when the first pending message is the first.
    waits_since: Instant,
    claim: Claim,
    has_memory: bool,
}

impl Publishes {
    pub(super) fn new(broker: &Broker, caller: &Caller, claim: Claim) -> Self {
        let mut pass = caller.pass();
        Self {
            delay: pass.first_delay(),
            pass,
            aliases: BTreeMap::new(),
            receipts_claim: claim.another(),
            publisher: Publisher::new(broker.clone()),
            admission: None,
            replies: ReplyQueue::new(),
            pending: VecDeque::new(),
            answered_count: 0,
            waits_since: Instant::now(),
            claim,
            has_memory: true,
        }
    }

    pub(super) fn has_room(&self) -> bool {
        let is_full = self.pending.len() >= RECEIVE_MAX.into() || self.claim.size() >= PENDING_BYTES_MAX;
        !is_full && self.has_memory && self.admission.is_none() && self.delay.is_none()
    }

    pub(super) fn waits_for_quota(&self) -> bool {
        self.delay.is_some()
    }

    /// The number of all messages so far.
    pub(super) fn count(&self) -> usize {
        self.answered_count + self.pending.len()
    }

    /// When the client has waited too long. `None` if no message is pending.
    pub(super) fn deadline(&self) -> Option<Instant> {
        (!self.pending.is_empty()).then(|| self.waits_since + COMMIT_TIMEOUT)
    }

    pub(super) fn spend_quota(&mut self, bytes: usize) {
        self.delay = self.pass.spend(bytes).or(self.delay.take());
    }

    /// Begins to store a message.
    pub(super) fn publish(&mut self, request: Authorized<Publish>, pending: Pending) {
        self.admission = self.publisher.publish(request, PublishReply::queued(self.replies.clone(), self.count()));
        self.push(pending);
    }

    /// Adds a message to those that wait for their answer.
    pub(super) fn push(&mut self, pending: Pending) {
        if self.pending.is_empty() {
            self.waits_since = Instant::now();
        }
        let bytes = self.claim.size() + pending.memory_bytes();
        self.has_memory = self.claim.try_resize(bytes);
        self.claim.force(bytes);
        self.pending.push_back(pending);
    }

    pub(super) fn hand_over(&mut self) {
        if self.admission.is_none() {
            self.admission = self.publisher.hand_over();
        }
    }

    pub(super) fn first(&self) -> Option<&Pending> {
        self.pending.front()
    }

    pub(super) fn remove_first(&mut self) {
        let Some(first) = self.pending.pop_front() else { return };
        self.answered_count += 1;
        self.waits_since = Instant::now();
        self.claim.force(self.claim.size() - first.memory_bytes());
        if self.pending.is_empty() {
            self.has_memory = true;
            if self.pending.capacity() > 64 {
                self.pending.shrink_to_fit();
                self.publisher.shrink();
            }
        }
    }

    /// Waits for an outcome, or for the end of a pause. Cancel safe.
    pub(super) async fn progress(&mut self) {
        let mut outcomes = VecDeque::new();
        poll_fn(|context| {
            let is_admitted = self.admission.take_if(|waiting| waiting.poll_unpin(context).is_ready()).is_some();
            let is_due = self.delay.take_if(|delay| delay.poll_unpin(context).is_ready()).is_some();
            let has_outcomes = self.replies.poll_take(context, &mut outcomes).is_ready();
            if is_admitted || is_due || has_outcomes { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        for QueuedOutcome { ticket, outcome } in outcomes {
            Protocol::Mqtt.publishes().count(&outcome);
            if let Some(pending) = self.pending.get_mut(ticket - self.answered_count) {
                let stored = outcome.map(|acked| if acked.duplicate.is_some() { Stored::Before } else { Stored::Now });
                pending.outcome = Some(stored.map_err(|error| TopicError::from(error).into()));
            }
        }
    }
}
