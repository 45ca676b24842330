//! How long callers wait for answers.

use std::time::Duration;

use tokio::time::Instant;

/// How long a caller waits for an answer.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CallTimeout {
    /// The caller set no deadline.
    Unset,
    /// Until this moment, however many requests it makes.
    Until(Instant),
    /// This long for each request.
    Each(Duration),
}

/// How long a request waits for this server to learn of a change of the metadata that its sender knows already.
pub(crate) const CATCHING_UP_TIMEOUT: Duration = Duration::from_millis(500);
