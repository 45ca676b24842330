//! The answer to a proposed command. Every proposer gets exactly one.

use std::fmt;

use thiserror::Error;

use crate::log_index::LogIndex;
use crate::raft_status::ControllerAddress;
use crate::rejection::Rejection;

/// A command was not applied.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ProposeError {
    /// The command was committed, but rejected when it was applied.
    #[error(transparent)]
    Rejected(#[from] Rejection),
    /// The command could not be proposed, or it is unknown whether it was or will be committed.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

/// Why a command cannot be committed, or why its outcome is unknown.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Unavailable {
    /// The limit of waiting commands is reached. The caller may try again.
    #[error("too many metadata commands are waiting")]
    Busy,
    /// The log could not be written or is damaged. The text says what happened and what to do.
    #[error("{reason}")]
    LogFailed {
        /// What happened.
        reason: String,
    },
    /// The command is larger than an entry of the log may be.
    #[error("metadata command has {bytes} bytes, the limit is {limit}")]
    TooLarge {
        /// Its size.
        bytes: usize,
        /// The limit.
        limit: usize,
    },
    /// This server is no longer the controller, and the outcome of the command is unknown.
    #[error("leadership lost while committing")]
    LeadershipLost,
    /// This server is not the controller. The command was not proposed.
    #[error("not the metadata leader")]
    NotController {
        /// The controller, as far as this server knows.
        controller: Option<ControllerAddress>,
    },
    /// The metadata was closed.
    #[error("metadata is closed")]
    Closed,
}

/// The log index of an applied command, or why it was not applied.
pub type ProposalOutcome = Result<LogIndex, ProposeError>;

/// The answer that a proposer waits for. [`ProposalReply::answer`] gives it. If it is dropped, the proposer gets
/// [`Unavailable::Closed`].
#[must_use = "a proposer waits for this answer"]
pub struct ProposalReply(Option<Box<dyn FnOnce(ProposalOutcome) + Send>>);

impl ProposalReply {
    /// Creates an answer that goes to `take`. It is called once, from any thread, and must not block.
    pub fn new(take: impl FnOnce(ProposalOutcome) + Send + 'static) -> Self {
        Self(Some(Box::new(take)))
    }

    /// Gives the answer.
    pub fn answer(mut self, outcome: ProposalOutcome) {
        self.give(outcome);
    }

    fn give(&mut self, outcome: ProposalOutcome) {
        if let Some(take) = self.0.take() {
            take(outcome);
        }
    }
}

impl Drop for ProposalReply {
    fn drop(&mut self) {
        self.give(Err(Unavailable::Closed.into()));
    }
}

impl fmt::Debug for ProposalReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProposalReply").field("pending", &self.0.is_some()).finish()
    }
}
