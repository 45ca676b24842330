//! The call `PublishAsync`: many messages on one stream, answered as they are stored.
//!
//! The server accepts one message after the other. Answers leave in the order in which the outcomes become known.
//! Refusals that need no lookup leave before them. A message makes the call itself fail only if the server cannot
//! receive it, for example because it is too large. The call lasts for as long as the client keeps it open, even if
//! it is idle.

mod answer;
mod encoder;
mod inbound;
mod message;

use std::collections::VecDeque;
use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::Stream;
use liftbridge_broker::{Publisher, QueuedOutcome, ReplyQueue};
use liftbridge_gate::Protocol;
use liftbridge_listener::Counted;
use liftbridge_proto::{ANSWER_WITHIN, MESSAGES_TAKEN};
use liftbridge_types::AckPolicy;
use slab::Slab;
use tokio::time::{Instant, Sleep};
use tokio_util::task::task_tracker::TaskTrackerToken;
use tonic::{Request, Status};

use super::admission::Call;
use super::request_messages::RequestMessages;
use super::{ApiService, convert, status};
use crate::metrics::{PUBLISH_ASYNC, StoredLatency, count_publish_stream, request_finished};
pub(super) use answer::Answer;
pub(super) use encoder::AnswerEncoder;
use inbound::{Inbound, InboundEnd, PendingReply};
pub(super) use message::{CorrelationId, PublishMessage, PublishReader, by_name};

/// How many messages of one call may be accepted without their answers having left. At this limit the server reads no
/// more messages.
const WINDOW_MESSAGES: usize = 8192;
/// For how many messages an idle call keeps memory.
const KEPT_MESSAGES: usize = 64;
/// How long the server still waits for outcomes when no more messages will come.
const DRAIN_TIME_MAX: Duration = Duration::from_secs(5);

impl ApiService {
    pub(super) fn on_publish_async(
        &self,
        request: Request<RequestMessages<PublishMessage>>,
    ) -> Result<Answers, Status> {
        let Call { caller, request } = Call::of(request)?;
        let mut pass = caller.pass();
        let compression = convert::wanted_compression(request.metadata()).map_err(|error| status::invalid(&error))?;
        let replies = ReplyQueue::new();
        let timeout = request.metadata().get(ANSWER_WITHIN).and_then(|within| within.to_str().ok()?.parse().ok());
        let broker = match timeout {
            Some(millis) => self.broker.answering_within(Duration::from_millis(millis)),
            None => self.broker.clone(),
        };
        let inbound = Inbound {
            compression,
            messages: request.into_inner(),
            publisher: Publisher::new(broker),
            waiting: None,
            delay: pass.first_delay(),
            pass,
            replies: replies.clone(),
            stopping: self.lifetime.stopping.clone(),
            stopped: Box::pin(self.lifetime.stopping.clone().cancelled_owned()),
            taken: 0,
            in_a_row: 0,
            end: None,
        };
        Ok(Answers {
            caller,
            phase: Phase::TakingIn(Box::new(inbound)),
            pending: Slab::new(),
            replies,
            outcomes: VecDeque::new(),
            outcomes_at: Instant::now(),
            stored: StoredLatency::of(PUBLISH_ASYNC),
            refused: VecDeque::new(),
            has_stood_back: false,
            waits: Some(self.lifetime.publishes.token()),
            _counted: count_publish_stream(),
        })
    }
}

enum Phase {
    /// More messages may come.
    TakingIn(Box<Inbound<RequestMessages<PublishMessage>>>),
    /// No more messages come. The call ends after the outstanding answers.
    Draining { until: Pin<Box<Sleep>>, end: Result<(), Status> },
    /// The call has ended.
    Ended,
}

/// The answers of one call. The same task accepts messages and sends answers. It accepts messages only when no answer
/// is ready to leave. So the server stops reading from a client that does not read its answers.
///
/// Invariant: at most [`WINDOW_MESSAGES`] answers are outstanding or have not left. Dropping the stream stops the
/// intake. Messages that were handed to the broker by then are stored, and their answers are discarded.
pub(crate) struct Answers {
    caller: liftbridge_gate::Caller,
    phase: Phase,
    /// The messages that wait for an outcome, by ticket.
    pending: Slab<PendingReply>,
    replies: ReplyQueue,
    /// Outcomes whose answers have not left yet.
    outcomes: VecDeque<QueuedOutcome>,
    /// When these outcomes became known.
    outcomes_at: Instant,
    stored: StoredLatency,
    /// Refusals that have not left yet. They needed no outcome from the broker.
    refused: VecDeque<Answer>,
    /// Whether this task has let others run first since it was last idle.
    has_stood_back: bool,
    /// Present until the last answer has left. The server's stop waits for it.
    waits: Option<TaskTrackerToken>,
    _counted: Counted,
}

impl Answers {
    /// The next answer to send.
    fn poll_answer(&mut self, context: &mut Context<'_>) -> Poll<Answer> {
        if let Some(refusal) = self.refused.pop_front() {
            return Poll::Ready(refusal);
        }
        loop {
            while let Some(queued) = self.outcomes.pop_front() {
                if let Some(answer) = self.answer(queued) {
                    return Poll::Ready(answer);
                }
            }
            self.stored.record();
            // Without outstanding messages no outcome can come, so no waker is needed.
            if self.pending.is_empty() || self.replies.poll_take(context, &mut self.outcomes).is_pending() {
                return Poll::Pending;
            }
            self.outcomes_at = Instant::now();
        }
    }

    /// Checks for answers once more before the task goes idle. Messages that were accepted just now may have an
    /// outcome already. If not, this registers the waker for it.
    fn poll_rest(&mut self, context: &mut Context<'_>) -> Poll<Answer> {
        let pending_before = self.pending.len();
        let answer = self.poll_answer(context);
        // Outcomes without an answer have made room in a full window. Nothing else would wake this task to accept
        // more messages.
        let made_room = answer.is_pending() && self.pending.len() < pending_before;
        if made_room {
            context.waker().wake_by_ref();
        } else if answer.is_pending() && self.pending.is_empty() {
            self.shrink();
        }
        self.has_stood_back = answer.is_ready() || made_room;
        answer
    }

    /// Releases the memory that a burst needed. A call can stay open for as long as its client runs.
    fn shrink(&mut self) {
        if self.pending.capacity() <= KEPT_MESSAGES {
            return;
        }
        self.pending = Slab::new();
        self.outcomes = VecDeque::new();
        self.refused = VecDeque::new();
        self.replies.shrink();
        if let Phase::TakingIn(inbound) = &mut self.phase {
            inbound.publisher.shrink();
        }
    }

    /// The answer to one message; `None` when the message was stored and its publisher wants no ack.
    fn answer(&mut self, queued: QueuedOutcome) -> Option<Answer> {
        let PendingReply { correlation_id, ack_policy: policy, arrived_at } = self.pending.try_remove(queued.ticket)?;
        let took = self.outcomes_at.saturating_duration_since(arrived_at);
        match queued.outcome {
            Ok(acked) => {
                self.stored.add(took);
                (policy != AckPolicy::None).then_some(Answer::Acked { acked, policy, correlation_id })
            }
            Err(error) => {
                Protocol::Grpc.publishes().count_refused(&error, 1);
                self.caller.note_refusal(&error);
                request_finished(PUBLISH_ASYNC, status::publish(&error).code(), took);
                Some(Answer::Refused { error: status::publish_async(&error), correlation_id })
            }
        }
    }

    /// Whether to let other tasks run first. This happens once after each wake-up. Messages and answers come in
    /// bursts, and the first one of a burst wakes the task. A moment later there are many that can be handled
    /// together.
    fn stands_back(&mut self, context: &Context<'_>) -> bool {
        if self.has_stood_back {
            return false;
        }
        self.has_stood_back = true;
        context.waker().wake_by_ref();
        true
    }

    /// Advances the current phase. Returns `Ready` when there is something new to check.
    fn poll_phase(&mut self, context: &mut Context<'_>) -> Poll<()> {
        match &mut self.phase {
            Phase::TakingIn(inbound) => {
                let Poll::Ready(end) = inbound.poll(context, &mut self.pending, &mut self.refused) else {
                    // Refusals are answers that can leave now.
                    return if self.refused.is_empty() { Poll::Pending } else { Poll::Ready(()) };
                };
                let (time, end) = match end {
                    InboundEnd::HalfClosed => (DRAIN_TIME_MAX, Ok(())),
                    InboundEnd::Stopping { taken } => (DRAIN_TIME_MAX, Err(stopping(taken))),
                    InboundEnd::Invalid(status) => (DRAIN_TIME_MAX, Err(status)),
                    InboundEnd::Failed(status) => (Duration::ZERO, Err(status)),
                };
                self.phase = Phase::Draining { until: Box::pin(tokio::time::sleep(time)), end };
                Poll::Ready(())
            }
            Phase::Draining { .. } if self.pending.is_empty() => Poll::Ready(()),
            Phase::Draining { until, .. } => until.as_mut().poll(context),
            Phase::Ended => Poll::Pending,
        }
    }

    fn finish(&mut self) -> Option<Result<Answer, Status>> {
        self.waits = None;
        match std::mem::replace(&mut self.phase, Phase::Ended) {
            Phase::Draining { end: Err(status), .. } => Some(Err(status)),
            Phase::Draining { end: Ok(()), .. } | Phase::TakingIn(_) | Phase::Ended => None,
        }
    }
}

/// The status of a call that ends because the server stops. It tells the client how many messages were accepted, so
/// that the client can send the others to another server.
fn stopping(taken: u64) -> Status {
    let mut status = status::publish(&liftbridge_broker::PublishError::ShuttingDown);
    status.metadata_mut().insert(MESSAGES_TAKEN, taken.into());
    status
}

impl Stream for Answers {
    type Item = Result<Answer, Status>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        if this.stands_back(context) {
            return Poll::Pending;
        }
        loop {
            if matches!(this.phase, Phase::Ended) {
                return Poll::Ready(None);
            }
            if let Poll::Ready(answer) = this.poll_answer(context) {
                return Poll::Ready(Some(Ok(answer)));
            }
            let was_draining = matches!(this.phase, Phase::Draining { .. });
            match this.poll_phase(context) {
                Poll::Ready(()) if was_draining => return Poll::Ready(this.finish()),
                Poll::Ready(()) => {}
                Poll::Pending => {
                    return this.poll_rest(context).map(|answer| Some(Ok(answer)));
                }
            }
        }
    }
}

impl fmt::Debug for Answers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Answers").field("pending", &self.pending.len()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
