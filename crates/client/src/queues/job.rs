//! One message that a worker holds, and the answer to its outcome.

use std::fmt::Display;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use liftbridge_proto::v1::QueueOutcome;
use liftbridge_types::{Offset, QueueSettings};

use super::desk::Handout;
use super::outbox::{Outcome, Receipt};
use crate::error::QueueError;
use crate::subscribe::ReceivedMessage;

/// Servers keep no more of an error.
const ERROR_BYTES_MAX: usize = 1024;

/// A message that only this worker has. Dropping it is a [`retry`](Self::retry).
#[derive(Debug)]
pub struct Job {
    message: ReceivedMessage,
    tries: u32,
    /// `None` once it is settled.
    handout: Option<Arc<Handout>>,
}

/// The outcome of a job, on its way. It is sent whether or not this is awaited. Awaiting it gives `Ok` when the server
/// has stored it: after an ack, the message never comes again.
///
/// While servers restart or fail, it is sent again for a minute. After that, it is [in doubt](QueueError::InDoubt).
#[derive(Debug)]
pub struct Settled {
    receipt: Receipt,
    offset: Offset,
}

// It only reads the results behind its lock, and no code of the caller runs while that lock is held.
impl UnwindSafe for Settled {}
impl RefUnwindSafe for Settled {}

impl Job {
    pub(super) fn new(message: ReceivedMessage, handout: Arc<Handout>) -> Self {
        Self { message, tries: handout.tries, handout: Some(handout) }
    }

    /// The message.
    pub fn message(&self) -> &ReceivedMessage {
        &self.message
    }

    /// The number of this attempt, from 1.
    pub fn tries(&self) -> u32 {
        self.tries
    }

    /// Whether a server has refused to extend the lock, so that another worker may get the message. If the lock has
    /// only expired, an ack counts until then. After a crash of the leader, no outcome counts.
    ///
    /// The worker learns of it within seconds, while it reaches a server and
    /// [extends the lock](crate::QueueBuilder::extend_for).
    pub fn is_lock_lost(&self) -> bool {
        self.handout.as_ref().is_none_or(|handout| handout.is_over(self.message.offset))
    }

    /// Waits until [the lock is lost](Self::is_lock_lost). Most jobs end first, so use it in a `select!`. Cancel safe.
    pub async fn lock_lost(&self) {
        if let Some(handout) = &self.handout {
            handout.until_over(self.message.offset).await;
        }
    }

    /// The message is done.
    pub fn ack(self) -> Settled {
        self.settle(Outcome::plain(QueueOutcome::Ack))
    }

    /// This attempt has failed. The message comes again after the queue's delay, or becomes a dead letter with this
    /// error.
    pub fn retry(self, error: impl Display) -> Settled {
        self.settle(failure(QueueOutcome::Retry, error, None))
    }

    /// Like [`Self::retry`], with a delay of its own of at most 7 days.
    pub fn retry_after(self, delay: Duration, error: impl Display) -> Settled {
        self.settle(failure(QueueOutcome::Retry, error, Some(delay.min(QueueSettings::DELAY_MAX))))
    }

    /// No attempt can succeed. The message becomes a dead letter now.
    pub fn reject(self, error: impl Display) -> Settled {
        self.settle(failure(QueueOutcome::Reject, error, None))
    }

    /// The job was not begun. The message is available again at once, and the attempt does not count.
    pub fn release(self) -> Settled {
        self.settle(Outcome::plain(QueueOutcome::Release))
    }

    fn settle(mut self, outcome: Outcome) -> Settled {
        let handout = self.handout.take().expect("only this call and the drop take it");
        let offset = self.message.offset;
        Settled { receipt: handout.settle(offset, outcome), offset }
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        if let Some(handout) = self.handout.take() {
            handout.settle(self.message.offset, failure(QueueOutcome::Retry, "the member has dropped the job", None));
        }
    }
}

fn failure(kind: QueueOutcome, error: impl Display, delay: Option<Duration>) -> Outcome {
    let mut error = error.to_string();
    error.truncate(error.floor_char_boundary(ERROR_BYTES_MAX));
    Outcome { kind, error: Some(error), delay_ms: delay.map(|delay| delay.as_millis().try_into().unwrap_or(u64::MAX)) }
}

impl IntoFuture for Settled {
    type Output = Result<(), QueueError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.receipt.result(self.offset))
    }
}
