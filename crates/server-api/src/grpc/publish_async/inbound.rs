//! Accepts the messages of one `PublishAsync` call in their order. Before the call goes idle, all accepted messages
//! are handed to the broker.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::{FutureExt, Stream, StreamExt};
use liftbridge_broker::{Publish, PublishReply, Publisher, ReplyQueue, Waiting};
use liftbridge_gate::{Delay, Pass};
use liftbridge_proto::MESSAGES_TAKEN;
use liftbridge_types::{AckPolicy, Compression};
use slab::Slab;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tonic::{Code, Status};

use super::WINDOW_MESSAGES;
use super::answer::Answer;
use super::message::{CorrelationId, PublishMessage};
use crate::grpc::convert::InvalidRequest;
use crate::grpc::{convert, status};
use crate::metrics::{PUBLISH_ASYNC, request_finished};

/// How many messages are accepted in a row before other tasks may run.
const IN_A_ROW_MAX: usize = 1024;
/// The longest correlation id. The server keeps the id until the answer leaves, and no memory limit counts it.
const CORRELATION_ID_BYTES_MAX: usize = 1024;

/// Why no more messages come.
pub(super) enum InboundEnd {
    /// The client has sent all its messages.
    HalfClosed,
    /// The server is stopping. It has accepted this many messages of the call.
    Stopping { taken: u64 },
    /// The client has sent a message that is too large or malformed, and waits for an answer.
    Invalid(Status),
    /// The messages could not be received.
    Failed(Status),
}

/// The source of the messages, and what is needed to hand them to the broker.
pub(super) struct Inbound<S> {
    pub(super) messages: S,
    pub(super) publisher: Publisher,
    /// What the intake has to wait for before it accepts the next message.
    pub(super) waiting: Option<Waiting>,
    pub(super) pass: Pass,
    /// While the client is over its quota, no message is read. HTTP/2 then holds the client back.
    pub(super) delay: Option<Delay>,
    /// The compression that the publisher chose. It applies to streams that leave the choice to publishers.
    pub(super) compression: Compression,
    pub(super) replies: ReplyQueue,
    pub(super) stopping: CancellationToken,
    /// Resolves when `stopping` is cancelled. It wakes a call that waits for nothing else.
    pub(super) stopped: Pin<Box<WaitForCancellationFutureOwned>>,
    /// How many messages were received.
    pub(super) taken: u64,
    /// How many messages were accepted since other tasks could last run.
    pub(super) in_a_row: usize,
    /// Why no more messages come. Set while earlier messages are still being handed over.
    pub(super) end: Option<InboundEnd>,
}

/// What the server keeps of a message until its answer leaves.
#[derive(Debug)]
pub(super) struct PendingReply {
    /// The id by which the publisher recognises the answer.
    pub(super) correlation_id: CorrelationId,
    /// Decides whether the publisher gets an answer when the message is stored.
    pub(super) ack_policy: AckPolicy,
    /// When the message arrived, or a moment before that.
    pub(super) arrived_at: Instant,
}

impl<S: Stream<Item = Result<PublishMessage, Status>> + Unpin> Inbound<S> {
    /// Accepts messages until no more come. Answers that are known at once go to `refused`. This can be dropped at
    /// any time: only messages without an answer can be lost.
    pub(super) fn poll(
        &mut self,
        context: &mut Context<'_>,
        pending: &mut Slab<PendingReply>,
        refused: &mut VecDeque<Answer>,
    ) -> Poll<InboundEnd> {
        // All messages of a burst get the same time, because reading the clock costs as much as accepting a message.
        let mut arrived_at = None;
        loop {
            if let Some(waiting) = &mut self.waiting {
                ready!(waiting.poll_unpin(context));
                self.waiting = None;
            }
            if let Some(end) = self.end.take() {
                return Poll::Ready(end);
            }
            if self.in_a_row >= IN_A_ROW_MAX {
                self.in_a_row = 0;
                if self.stopping.is_cancelled() {
                    self.end_with(InboundEnd::Stopping { taken: self.taken });
                    continue;
                }
                self.waiting = self.publisher.hand_over();
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            // Check for messages first, so that a busy call does not check each time whether the server is stopping.
            self.delay.take_if(|delay| delay.poll_unpin(context).is_ready());
            let received = match self.delay.is_none() && pending.len() + refused.len() < WINDOW_MESSAGES {
                true => self.messages.poll_next_unpin(context),
                false => Poll::Pending,
            };
            match received {
                Poll::Ready(Some(Ok(message))) => {
                    self.take_in(message, *arrived_at.get_or_insert_with(Instant::now), pending, refused);
                }
                Poll::Ready(None) => self.end_with(InboundEnd::HalfClosed),
                Poll::Ready(Some(Err(status))) => self.end_with(not_received(status, self.taken)),
                Poll::Pending => {
                    self.in_a_row = 0;
                    self.waiting = self.publisher.hand_over();
                    if self.waiting.is_none() {
                        ready!(self.stopped.as_mut().poll(context));
                        return Poll::Ready(InboundEnd::Stopping { taken: self.taken });
                    }
                }
            }
        }
    }

    /// Stops accepting messages. Hands those that were accepted to the broker.
    fn end_with(&mut self, end: InboundEnd) {
        self.end = Some(end);
        self.waiting = self.publisher.hand_over();
    }

    fn take_in(
        &mut self,
        message: PublishMessage,
        arrived_at: Instant,
        pending: &mut Slab<PendingReply>,
        refused: &mut VecDeque<Answer>,
    ) {
        let PublishMessage { stream, partition, message, correlation_id, ack_policy, expected_offset, stamp } = message;
        self.in_a_row += 1;
        self.taken += 1;
        let mut refuse = |code, error, correlation_id| {
            request_finished(PUBLISH_ASYNC, code, arrived_at.elapsed());
            refused.push_back(Answer::Refused { error, correlation_id });
        };
        if correlation_id.len() > CORRELATION_ID_BYTES_MAX {
            let error = InvalidRequest::CorrelationId { bytes: correlation_id.len(), limit: CORRELATION_ID_BYTES_MAX };
            // Do not even repeat the correlation id, because it is too long.
            return refuse(Code::InvalidArgument, status::invalid_async(&error), CorrelationId::new());
        }
        let is_transactional = stamp.is_some_and(|it| it.transactional);
        let checked = convert::ack_policy(ack_policy).and_then(|policy| Ok((policy, convert::stamp(stamp)?)));
        let (ack_policy, stamp) = match checked {
            Ok(checked) => checked,
            Err(error) => return refuse(Code::InvalidArgument, status::invalid_async(&error), correlation_id),
        };
        let publish = Publish::new(stream, partition, message, ack_policy);
        let publish = Publish { compression: self.compression, expected_offset, stamp, is_transactional, ..publish };
        match self.pass.admit(publish) {
            Ok(publish) => {
                self.delay = self.pass.spend(publish.request().message.payload_bytes());
                let ticket = pending.insert(PendingReply { correlation_id, ack_policy, arrived_at });
                let reply = PublishReply::queued(self.replies.clone(), ticket);
                self.waiting = self.publisher.publish(publish, reply);
            }
            Err(denied) => refuse(Code::PermissionDenied, status::denied_async(&denied), correlation_id),
        }
    }
}

/// The end of an intake that could not receive a message. A message that is too large or malformed is the client's
/// mistake, and the status says so. `taken` is the number of messages before it.
fn not_received(status: Status, taken: u64) -> InboundEnd {
    match status.code() {
        Code::OutOfRange | Code::InvalidArgument => {
            let mut told = status::invalid(&status.message());
            told.metadata_mut().insert(MESSAGES_TAKEN, taken.into());
            InboundEnd::Invalid(told)
        }
        _ => InboundEnd::Failed(status),
    }
}
