//! Accepts messages that other servers forward. At most [`WINDOW_MESSAGES`] of them may be without an answer.

use std::collections::VecDeque;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::Stream;
use futures_util::future::BoxFuture;
use liftbridge_broker::{PublishReply, QueuedOutcome, ReplyQueue};
use liftbridge_proto::v1;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};

use crate::convert;
use crate::inbox::Inbox;
use crate::lines::Lines;
use crate::service::stopped;

/// How many messages of one call may be accepted without their outcomes having left. At this limit the server reads
/// no more messages.
const WINDOW_MESSAGES: usize = 16_384;

/// The outcomes of one call's messages, in the order in which they become known.
///
/// Invariant: each accepted message whose outcome has not left holds one permit of the window. One more permit is held
/// while the call waits for its next message.
pub(crate) struct Outcomes {
    replies: ReplyQueue,
    /// Outcomes that have not left yet.
    known: VecDeque<QueuedOutcome>,
    window: Arc<Semaphore>,
    /// The task that accepts messages; `None` when no more messages come.
    intake: Option<BoxFuture<'static, Result<(), Status>>>,
    /// Why no more messages came. The caller gets this after the last outcome.
    end: Result<(), Status>,
}

/// Accepts messages until the caller sends no more or the server stops.
pub(crate) fn take_in(
    inbox: Inbox,
    mut messages: Streaming<v1::ForwardedPublish>,
    stopping: CancellationToken,
) -> Outcomes {
    let replies = ReplyQueue::new();
    let window = Arc::new(Semaphore::new(WINDOW_MESSAGES));
    let (queue, places) = (replies.clone(), Arc::clone(&window));
    let intake = async move {
        let mut lines = Lines::new(inbox);
        let taking = async {
            // If this is dropped while it waits, it has accepted nothing.
            let mut next = async || {
                let Ok(place) = places.acquire().await else { return Ok(None) };
                let message = messages.message().await?;
                if message.is_some() {
                    // The permit is returned when the outcome leaves.
                    place.forget();
                }
                Ok::<_, Status>(message)
            };
            loop {
                let message = tokio::select! {
                    message = next() => message?,
                    true = lines.move_on() => continue,
                };
                let Some(message) = message else { break };
                let ticket = usize::try_from(message.correlation).unwrap_or(usize::MAX);
                lines.push(convert::publish(message), PublishReply::queued(queue.clone(), ticket));
            }
            while lines.move_on().await {}
            Ok(())
        };
        stopping.run_until_cancelled(taking).await.unwrap_or_else(|| Err(stopped()))
    };
    Outcomes { replies, known: VecDeque::new(), window, intake: Some(Box::pin(intake)), end: Ok(()) }
}

impl Stream for Outcomes {
    type Item = Result<v1::ForwardedOutcome, Status>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        loop {
            if let Some(outcome) = this.known.pop_front() {
                this.window.add_permits(1);
                return Poll::Ready(Some(Ok(convert::outcome(outcome))));
            }
            if this.replies.poll_take(context, &mut this.known).is_ready() {
                continue;
            }
            let Some(intake) = &mut this.intake else {
                if this.window.available_permits() < WINDOW_MESSAGES {
                    return Poll::Pending;
                }
                let end = std::mem::replace(&mut this.end, Ok(()));
                return Poll::Ready(end.err().map(Err));
            };
            let Poll::Ready(end) = intake.as_mut().poll(context) else { return Poll::Pending };
            this.end = end;
            this.intake = None;
        }
    }
}

impl fmt::Debug for Outcomes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Outcomes").field("window", &self.window.available_permits()).finish_non_exhaustive()
    }
}
