//! The deadline of a request that has not arrived completely.

use std::time::Duration;

use liftbridge_auth::Owner;
use thiserror::Error;
use tokio::time::Instant;

use crate::pool::{Purpose, Refusals};

/// The time that each byte adds. A link of 32 kbit/s is fast enough for four requests at once.
const BYTE_TIME: Duration = Duration::from_millis(1);
const TOO_SLOW: &str = "the rest of the request has not arrived within `limits.request.timeout` of the server";

static REFUSALS: Refusals = Refusals::new(Purpose { label: "request_timeout", refusal: TOO_SLOW });

/// A request has missed its deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("{TOO_SLOW}")]
pub struct TooSlow(());

impl TooSlow {
    /// Counts and logs a request of this owner.
    pub fn of(owner: Option<&Owner>) -> Self {
        REFUSALS.add(owner);
        Self(())
    }
}

/// Follows the bytes of one request. A slow link gets all the time that it needs, but a client cannot keep a request
/// open by sending a byte now and then.
#[derive(Clone, Copy, Debug)]
pub struct ReadDeadline {
    timeout: Duration,
    deadline: Instant,
}

impl ReadDeadline {
    /// A request that begins now.
    pub fn new(timeout: Duration) -> Self {
        Self { timeout, deadline: Instant::now() + timeout }
    }

    /// Notes bytes that have arrived. No more time than the timeout is saved up.
    pub fn on_bytes(&mut self, count: usize) {
        let earned = BYTE_TIME.saturating_mul(count.try_into().unwrap_or(u32::MAX));
        self.deadline = (self.deadline + earned).min(Instant::now() + self.timeout);
    }

    /// When the request ends, unless more of it arrives.
    pub fn deadline(&self) -> Instant {
        self.deadline
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// For how many seconds, up to an hour, a request lives that begins with 1 MB and goes on at this rate.
    async fn lifetime(bytes_per_second: usize) -> u64 {
        let mut read_deadline = ReadDeadline::new(Duration::from_secs(60));
        let began = Instant::now();
        read_deadline.on_bytes(1_000_000);
        while Instant::now() < read_deadline.deadline() && began.elapsed() < Duration::from_hours(1) {
            tokio::time::advance(Duration::from_secs(1)).await;
            read_deadline.on_bytes(bytes_per_second);
        }
        began.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_link_is_given_time_and_a_trickle_is_not() {
        assert_eq!([lifetime(0).await, lifetime(10).await, lifetime(1000).await], [60, 61, 3600]);
    }
}
