//! The outcome of a batch, shared by the acks of its messages.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use liftbridge_types::{Offset, PartitionId, Timestamp};
use parking_lot::Mutex;

use crate::error::PublishError;

/// The confirmation that a message is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stored {
    /// The partition.
    pub partition: PartitionId,
    /// The offset that the message got.
    pub offset: Offset,
    /// When the leader stored it.
    pub time: Timestamp,
    /// How many replicas had it when it was acknowledged, as far as the leader knew.
    pub copies: u32,
    /// How many of them had it on stable storage.
    pub synced: u32,
}

/// The outcome of a batch: the place of its first message, or why it was not stored.
pub(super) type Outcome = Result<Stored, PublishError>;

/// The outcome of a batch, once it is known.
#[derive(Debug, Default)]
pub(super) struct Fate(Mutex<State>);

#[derive(Debug)]
enum State {
    /// The tasks that wait for it.
    Waiting(Vec<Waker>),
    Known(Outcome),
}

impl Default for State {
    fn default() -> Self {
        Self::Waiting(Vec::new())
    }
}

impl Fate {
    pub(super) fn resolve(&self, outcome: Outcome) {
        let before = std::mem::replace(&mut *self.0.lock(), State::Known(outcome));
        if let State::Waiting(wakers) = before {
            wakers.into_iter().for_each(Waker::wake);
        }
    }
}

/// The outcome of one message. It can be awaited at any time, also long after the message was stored.
#[derive(Debug)]
#[must_use = "without this it is unknown whether the message was stored"]
pub struct PendingAck {
    pub(super) fate: Arc<Fate>,
    /// The position of the message in its batch.
    pub(super) index: u32,
}

impl Future for PendingAck {
    type Output = Result<Stored, PublishError>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match &mut *self.fate.0.lock() {
            State::Known(outcome) => Poll::Ready(outcome.clone().map(|first| Stored {
                offset: first.offset.plus(self.index.into()),
                time: Timestamp::from_nanos(first.time.as_nanos().saturating_add(self.index.into())),
                ..first
            })),
            State::Waiting(wakers) => {
                // One task often awaits the acks of a batch one after the other.
                if !wakers.iter().any(|waker| waker.will_wake(context.waker())) {
                    wakers.push(context.waker().clone());
                }
                Poll::Pending
            }
        }
    }
}
