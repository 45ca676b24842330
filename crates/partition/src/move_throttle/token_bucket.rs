//! A token bucket that pays the debts of copies in the order in which they were made.

use std::collections::VecDeque;
use std::num::NonZero;
use std::time::Duration;

use super::NewReplica;

/// The bucket holds the tokens of this time. So a turn that comes late on a busy machine does not lower the rate.
const BURST_TIME: Duration = Duration::from_millis(250);
/// At one byte per second, each nanosecond adds one token. So nothing is lost by rounding.
const TOKENS_PER_BYTE: u128 = 1_000_000_000;

#[derive(Debug)]
pub(super) struct TokenBucket {
    bytes_per_second: NonZero<u64>,
    tokens: u128,
    filled_at: Duration,
    /// At most one for each copy.
    debts: VecDeque<Debt>,
}

#[derive(Debug)]
struct Debt {
    replica: NewReplica,
    tokens: u128,
}

impl TokenBucket {
    /// An empty bucket. A full one would let a short move exceed the limit.
    pub(super) fn new(bytes_per_second: NonZero<u64>, now: Duration) -> Self {
        Self { bytes_per_second, tokens: 0, filled_at: now, debts: VecDeque::new() }
    }

    pub(super) fn rate(&self) -> NonZero<u64> {
        self.bytes_per_second
    }

    pub(super) fn set_rate(&mut self, bytes_per_second: NonZero<u64>, now: Duration) {
        self.fill(now);
        self.bytes_per_second = bytes_per_second;
    }

    pub(super) fn charge(&mut self, replica: &NewReplica, bytes: u64, now: Duration) {
        self.fill(now);
        self.debts.push_back(Debt { replica: replica.clone(), tokens: u128::from(bytes) * TOKENS_PER_BYTE });
    }

    /// Drops the debt of a copy that has ended, so that no other waits for it.
    pub(super) fn cancel(&mut self, replica: &NewReplica, now: Duration) {
        self.fill(now);
        self.debts.retain(|debt| debt.replica != *replica);
    }

    /// The time until the debt of this copy is paid. `None` if it has none.
    pub(super) fn wait_of(&mut self, replica: &NewReplica, now: Duration) -> Option<Duration> {
        self.fill(now);
        let place = self.debts.iter().position(|debt| debt.replica == *replica)?;
        let owed: u128 = self.debts.iter().take(place + 1).map(|debt| debt.tokens).sum();
        let nanos = owed.div_ceil(self.bytes_per_second.get().into());
        Some(Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX)))
    }

    fn fill(&mut self, now: Duration) {
        let rate = u128::from(self.bytes_per_second.get());
        self.tokens = self.tokens.saturating_add(now.saturating_sub(self.filled_at).as_nanos().saturating_mul(rate));
        self.filled_at = self.filled_at.max(now);
        while let Some(debt) = self.debts.front_mut() {
            let paid = debt.tokens.min(self.tokens);
            debt.tokens -= paid;
            self.tokens -= paid;
            if debt.tokens > 0 {
                break;
            }
            self.debts.pop_front();
        }
        self.tokens = self.tokens.min(BURST_TIME.as_nanos() * rate);
    }
}
