//! The messages of one client that are on their way into streams.
//!
//! A retained message first goes to its table. Many do so at once, and the appends still keep the client's order.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesOrdered;
use futures_util::{FutureExt, StreamExt};
use liftbridge_auth::Authorized;
use liftbridge_broker::{
    Broker, ProposedCandidate, Publish, PublishReply, Publisher, QueuedOutcome, ReplyQueue, TopicError, Waiting,
};
use liftbridge_gate::{Caller, Delay, Pass, Protocol};
use liftbridge_pool::Claim;
use tokio::time::Instant;

use super::Connection;
use crate::machine::{Append, Machine, Stored};
use crate::refusal::{Reason, Refusal};

const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Counts a message that has waited too long, and returns the reason to close its connection.
pub(super) fn not_committed() -> Refusal {
    Protocol::Mqtt.publishes().count_failed(1);
    Reason::Busy.because("a message was not committed in time: connect again, and repeat it")
}

/// A message whose turn to be appended has come, unless an earlier one is not ready.
struct Prepared {
    number: usize,
    request: Authorized<Publish>,
    candidate: Result<Option<ProposedCandidate>, TopicError>,
}

/// The retained messages that are not appended yet, and all messages behind them.
#[derive(Default)]
struct Backlog {
    preparing: FuturesOrdered<BoxFuture<'static, Prepared>>,
    prepared: VecDeque<Prepared>,
    /// Below feature level 25, the table takes them in the order of their calls.
    one_at_a_time: Arc<tokio::sync::Mutex<()>>,
}

pub(super) struct Appends {
    pass: Pass,
    publisher: Publisher,
    admission: Option<Waiting>,
    /// The quota's pause before the next message.
    delay: Option<Delay>,
    replies: ReplyQueue,
    backlog: Option<Box<Backlog>>,
    candidates: BTreeMap<usize, ProposedCandidate>,
    /// How many messages were answered, and since when the next one waits.
    waiting: Option<(usize, Instant)>,
    claim: Claim,
    has_memory: bool,
}

impl Appends {
    pub(super) fn new(broker: &Broker, caller: &Caller, claim: Claim) -> Self {
        let mut pass = caller.pass();
        Self {
            delay: pass.first_delay(),
            pass,
            publisher: Publisher::new(broker.clone()),
            admission: None,
            replies: ReplyQueue::new(),
            backlog: None,
            candidates: BTreeMap::new(),
            waiting: None,
            claim,
            has_memory: true,
        }
    }

    pub(super) fn has_room(&self) -> bool {
        self.has_memory && self.admission.is_none() && self.delay.is_none()
    }

    pub(super) fn waits_for_quota(&self) -> bool {
        self.delay.is_some()
    }

    pub(super) fn has_backlog(&self) -> bool {
        self.backlog.is_some()
    }

    /// When the client has waited too long. `None` if all messages are answered.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.waiting.map(|(_, since)| since + COMMIT_TIMEOUT)
    }

    pub(super) fn spend_quota(&mut self, bytes: usize) {
        self.delay = self.pass.spend(bytes).or(self.delay.take());
    }

    pub(super) fn follow(&mut self, machine: &Machine) {
        let bytes = machine.unanswered_bytes();
        if bytes > self.claim.size() {
            self.has_memory = self.claim.try_resize(bytes);
        }
        self.claim.force(bytes);
        if !machine.has_unanswered() {
            self.has_memory = true;
            self.waiting = None;
        } else if self.waiting.is_none_or(|(count, _)| count != machine.answered_count()) {
            self.waiting = Some((machine.answered_count(), Instant::now()));
        }
    }

    pub(super) fn hand_over(&mut self) {
        if self.admission.is_none() {
            self.admission = self.publisher.hand_over();
        }
    }

    /// Waits for outcomes, for a prepared message, or for the end of a pause. Cancel safe.
    pub(super) async fn progress(&mut self) -> VecDeque<QueuedOutcome> {
        let mut outcomes = VecDeque::new();
        poll_fn(|context| {
            let mut has_news = self.admission.take_if(|waiting| waiting.poll_unpin(context).is_ready()).is_some();
            has_news |= self.delay.take_if(|delay| delay.poll_unpin(context).is_ready()).is_some();
            has_news |= self.replies.poll_take(context, &mut outcomes).is_ready();
            while let Some(backlog) = &mut self.backlog
                && let Poll::Ready(Some(prepared)) = backlog.preparing.poll_next_unpin(context)
            {
                backlog.prepared.push_back(prepared);
                has_news = true;
            }
            if has_news { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        outcomes
    }

    fn publish(&mut self, number: usize, request: Authorized<Publish>) {
        self.admission = self.publisher.publish(request, PublishReply::queued(self.replies.clone(), number));
    }

    fn next_prepared(&mut self) -> Option<Prepared> {
        let backlog = self.backlog.as_mut().filter(|_| self.admission.is_none())?;
        let prepared = backlog.prepared.pop_front();
        self.backlog.take_if(|backlog| backlog.prepared.is_empty() && backlog.preparing.is_empty());
        prepared
    }
}

impl Connection {
    pub(super) fn begin_append(&mut self, Append { number, subject, message, attempt }: Append) -> Result<(), Refusal> {
        let key = &self.machine.client().key;
        let context = &self.resources.context;
        let appends = &mut self.resources.appends;
        let stored = message.to_stored(key, attempt.as_ref().map(|attempt| attempt.message_id.as_str()));
        appends.spend_quota(stored.payload_bytes());
        appends.follow(&self.machine);
        let partition = attempt.and_then(|attempt| attempt.partition);
        let request = context.broker.mqtt().route(&context.streams, &message.topic, partition, stored);
        let request = match appends.pass.admit_to_topic(&subject, request) {
            Ok(request) => request,
            Err(refusal) => return self.machine.on_appended(number, Err(refusal.into())),
        };
        if !message.retain && appends.backlog.is_none() && appends.admission.is_none() {
            appends.publish(number, request);
            return Ok(());
        }
        let routed = message.retain.then(|| context.routed(&self.resources.caller, key, message));
        let broker = context.broker.clone();
        let connection = self.machine.client().connection.clone();
        let backlog = appends.backlog.get_or_insert_default();
        let one_at_a_time = (!broker.mqtt().has_parts_level()).then(|| Arc::clone(&backlog.one_at_a_time));
        backlog.preparing.push_back(Box::pin(async move {
            let Some(routed) = routed else { return Prepared { number, request, candidate: Ok(None) } };
            let _turn = futures_util::future::OptionFuture::from(one_at_a_time.map(|it| it.lock_owned())).await;
            let candidate = broker.mqtt().prepare_retained(&request, &connection, routed).await;
            Prepared { number, request, candidate }
        }));
        Ok(())
    }

    /// Appends the messages of the backlog that are ready.
    pub(super) async fn append_prepared(&mut self) -> Result<(), Refusal> {
        while let Some(Prepared { number, request, candidate }) = self.resources.appends.next_prepared() {
            let may_publish = self.resources.session.check_may_publish(&self.machine.client().key).await;
            let appends = &mut self.resources.appends;
            match may_publish.map_err(TopicError::from).and(candidate).map_err(Refusal::from) {
                Ok(candidate) => {
                    if let Some(mut candidate) = candidate {
                        candidate.on_appending();
                        appends.candidates.insert(number, candidate);
                    }
                    appends.publish(number, request);
                }
                Err(refusal) => {
                    // The client repeats this message, and the later ones must not be stored before it.
                    appends.backlog.take_if(|_| refusal.is_transient());
                    self.machine.on_appended(number, Err(refusal.clone()))?;
                    if refusal.is_transient() {
                        return Err(refusal);
                    }
                }
            }
        }
        Ok(())
    }

    pub(super) fn on_appended(&mut self, outcomes: VecDeque<QueuedOutcome>) -> Result<(), Refusal> {
        let is_burst = outcomes.len() > 64;
        let mut answered = Ok(());
        for QueuedOutcome { ticket, outcome } in outcomes {
            Protocol::Mqtt.publishes().count(&outcome);
            if let Err(error) = &outcome {
                self.resources.caller.note_refusal(error);
            }
            if let Some(candidate) = self.resources.appends.candidates.remove(&ticket) {
                candidate.on_outcome(&outcome);
            }
            let stored = outcome.map(|acked| if acked.duplicate.is_some() { Stored::Before } else { Stored::Now });
            answered = self.machine.on_appended(ticket, stored.map_err(|error| TopicError::from(error).into()));
        }
        if is_burst && !self.machine.has_unanswered() {
            self.resources.appends.publisher.shrink();
        }
        answered
    }
}
