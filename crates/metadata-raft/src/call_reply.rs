//! The answer to a call from another server or broker. Every caller gets exactly one.

use std::fmt;

use crate::admission::{Admitted, JoinRefusal};
use crate::raft_status::ControllerAddress;
use crate::sessions::HeartbeatAnswer;

/// The answer to a server that asks to join the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JoinAnswer {
    /// The server is a member.
    Admitted(Admitted),
    /// The server may not join.
    Refused(JoinRefusal),
    /// The server was a member and was removed.
    Removed,
    /// This server is not the controller. Ask the named one.
    NotController(ControllerAddress),
    /// No controller can decide now. Ask again.
    Later,
}

/// An answer type that has a value for calls that were dropped without an answer.
pub trait Unanswered {
    /// The answer to a dropped call.
    fn unanswered() -> Self;
}

impl Unanswered for JoinAnswer {
    fn unanswered() -> Self {
        Self::Later
    }
}

impl Unanswered for HeartbeatAnswer {
    fn unanswered() -> Self {
        Self::NotController
    }
}

/// The answer that a caller waits for. [`CallReply::answer`] gives it. If it is dropped, the caller gets
/// [`Unanswered::unanswered`].
#[must_use = "a caller waits for this answer"]
pub struct CallReply<T: Unanswered>(Option<Box<dyn FnOnce(T) + Send>>);

impl<T: Unanswered> CallReply<T> {
    /// Creates an answer that goes to `take`. It is called once, from any thread, and must not block.
    pub fn new(take: impl FnOnce(T) + Send + 'static) -> Self {
        Self(Some(Box::new(take)))
    }

    /// Gives the answer.
    pub fn answer(mut self, answer: T) {
        self.give(answer);
    }

    fn give(&mut self, answer: T) {
        if let Some(take) = self.0.take() {
            take(answer);
        }
    }
}

impl<T: Unanswered> Drop for CallReply<T> {
    fn drop(&mut self) {
        self.give(T::unanswered());
    }
}

impl<T: Unanswered> fmt::Debug for CallReply<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CallReply").field("pending", &self.0.is_some()).finish()
    }
}
