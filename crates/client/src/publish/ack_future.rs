//! The future of an outstanding publish: the publisher waits for the ack with it.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::sync::oneshot;

use crate::error::PublishError;
use crate::publish::Ack;

/// Resolves to the message's ack, or to `None` with [`crate::AckPolicy::None`]. The outcome is known within the ack
/// timeout, whether or not the future is polled. A publisher that does not need the outcome can drop it.
#[derive(Debug)]
#[must_use = "the outcome of a publish is only known from its ack"]
pub struct AckFuture {
    reply: Option<oneshot::Receiver<Result<Ack, PublishError>>>,
}

impl AckFuture {
    pub(crate) fn not_asked_for() -> Self {
        Self { reply: None }
    }

    /// The outcome of a message that was not sent.
    pub(crate) fn failed(error: PublishError) -> Self {
        let (outcome, reply) = oneshot::channel();
        // The receiver is still here.
        let _ = outcome.send(Err(error));
        Self::waiting(reply)
    }

    pub(crate) fn waiting(reply: oneshot::Receiver<Result<Ack, PublishError>>) -> Self {
        Self { reply: Some(reply) }
    }
}

impl Future for AckFuture {
    type Output = Result<Option<Ack>, PublishError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match &mut self.reply {
            None => Poll::Ready(Ok(None)),
            Some(reply) => {
                Pin::new(reply).poll(context).map(|outcome| outcome.unwrap_or(Err(PublishError::Closed)).map(Some))
            }
        }
    }
}
