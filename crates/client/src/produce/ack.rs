//! The outcome of a batch, shared by the acks of its messages.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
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
    /// Whether the partition had the message already: it knew the message's id, or the producer had to send the batch
    /// again. `offset` is then that of the stored message.
    pub duplicate: bool,
}

/// What has become of a batch.
#[derive(Debug)]
pub(super) enum Outcome {
    /// The place of its first message, or why it was not stored.
    Whole(Result<Stored, PublishError>),
    /// Its messages go one by one, and these are their fates.
    Split(Vec<Arc<Fate>>),
}

/// The outcome of a batch, once it is known.
#[derive(Debug, Default)]
pub(super) struct Fate {
    /// The acks of a batch read this without a lock.
    outcome: OnceLock<Outcome>,
    /// The tasks that wait for the outcome.
    wakers: Mutex<Vec<Waker>>,
}

impl Fate {
    pub(super) fn resolve(&self, outcome: Outcome) {
        self.outcome.get_or_init(|| outcome);
        let wakers = std::mem::take(&mut *self.wakers.lock());
        wakers.into_iter().for_each(Waker::wake);
    }

    /// The outcome of the message at this position.
    fn poll_message(&self, index: u32, waker: &Waker) -> Poll<Result<Stored, PublishError>> {
        match self.outcome_or_wake(waker) {
            Some(Outcome::Whole(Ok(first))) => Poll::Ready(Ok(first.of_message(index))),
            Some(Outcome::Whole(Err(error))) => Poll::Ready(Err(error.clone())),
            Some(Outcome::Split(fates)) => fates[index as usize].poll_message(0, waker),
            None => Poll::Pending,
        }
    }

    /// The outcome. While there is none, `waker` is woken when it comes.
    fn outcome_or_wake(&self, waker: &Waker) -> Option<&Outcome> {
        self.outcome.get().or_else(|| {
            let mut wakers = self.wakers.lock();
            // One task often awaits the acks of a batch one after the other.
            if !wakers.iter().any(|known| known.will_wake(waker)) {
                wakers.push(waker.clone());
            }
            // The outcome may have come before the lock was taken.
            self.outcome.get()
        })
    }
}

impl Stored {
    /// The place of the message at this position in a batch whose first message is stored here.
    pub(crate) fn of_message(self, index: u32) -> Self {
        let time = Timestamp::from_nanos(self.time.as_nanos().saturating_add(index.into()));
        Self { offset: self.offset.plus(index.into()), time, ..self }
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
        self.fate.poll_message(self.index, context.waker())
    }
}
