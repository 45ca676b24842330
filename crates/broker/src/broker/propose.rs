//! Changes to the metadata that clients request. Each caller gets an answer while it still waits, and a refusal names
//! the missing servers.

use std::time::Duration;

use liftbridge_metadata_raft::{Command, LogIndex, ProposeError};
use tokio::time::Instant;

use crate::broker::Broker;
use crate::cluster::{CallTimeout, TIMEOUT};
use crate::errors::NotAgreed;

/// The answer is sent this long before the caller's deadline, because it takes time to arrive.
const NOTICE_MAX: Duration = Duration::from_millis(200);
/// If the caller gives little time, the answer is sent earlier by only a part of that time: the time divided by this.
const NOTICE_DIVISOR: u32 = 4;

impl Broker {
    /// The same broker for a caller that waits until `deadline`. A request that is undecided by then is refused
    /// shortly before, with the reason. `None` = the caller set no deadline.
    #[must_use]
    pub fn answering_by(&self, deadline: Option<Instant>) -> Self {
        let until = |deadline: Instant| {
            CallTimeout::Until(deadline - notice(deadline.saturating_duration_since(Instant::now())))
        };
        Self { timeout: deadline.map_or(CallTimeout::Unset, until), ..self.clone() }
    }

    /// The same broker for a caller that waits this long for each answer.
    #[must_use]
    pub fn answering_within(&self, time: Duration) -> Self {
        Self { timeout: CallTimeout::Each(time - notice(time)), ..self.clone() }
    }

    /// The latest end of an operation that may take `timeout` at most.
    pub(crate) fn end_of(&self, timeout: Duration) -> Instant {
        let now = Instant::now();
        match self.timeout {
            CallTimeout::Unset => now + timeout,
            CallTimeout::Until(end) => end.min(now + timeout),
            CallTimeout::Each(time) => now + time.min(timeout),
        }
    }

    /// Commits a command and waits until this node has carried it out.
    pub(crate) async fn reach(&self, command: Command) -> Result<(), NotAgreed> {
        self.reach_at(command).await.map(drop)
    }

    /// Like [`Self::reach`]. Returns the command's index in the log.
    pub(crate) async fn reach_at(&self, command: Command) -> Result<LogIndex, NotAgreed> {
        let reached = self.node.member.agreement.reach_by(command, self.end_of(TIMEOUT)).await;
        reached.map_err(|error| match error {
            ProposeError::Rejected(rejection) => NotAgreed::Rejected(rejection),
            ProposeError::Unavailable(reason) => NotAgreed::Unavailable(self.node.member.unavailable(reason)),
        })
    }
}

/// How long before the caller's deadline the answer is sent.
fn notice(time: Duration) -> Duration {
    (time / NOTICE_DIVISOR).min(NOTICE_MAX)
}
