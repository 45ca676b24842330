//! Turns a rate into delays.
//!
//! A client takes what it needs at once and may go into debt, so no message is too large to pass. Its ticket is due
//! when the rate has paid for everything that was taken before. So clients pass in the order of their arrival.

use std::time::Duration;

/// Amounts are counted in billionths, so that a nanosecond at any rate is a whole number.
const PARTS: u128 = 1_000_000_000;

/// The use of one rate.
#[derive(Clone, Debug)]
pub struct Bucket {
    rate: u64,
    /// How long the rate is saved up for a client that is idle.
    burst: Duration,
    taken: u128,
    granted: u128,
    at: Duration,
}

/// A place in the queue of a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ticket(u128);

impl Bucket {
    /// A full bucket with this amount per second. All times are since the same moment.
    pub fn new(rate: u64, burst: Duration, now: Duration) -> Self {
        let rate = rate.max(1);
        Self { rate, burst, taken: 0, granted: u128::from(rate).saturating_mul(burst.as_nanos()), at: now }
    }

    /// Changes the rate, also for tickets that wait.
    pub fn set_rate(&mut self, rate: u64, now: Duration) {
        self.refill(now);
        self.rate = rate.max(1);
    }

    /// Takes an amount. The ticket is due when everything before it is paid for.
    pub fn take(&mut self, amount: u64, now: Duration) -> Ticket {
        self.refill(now);
        let ticket = Ticket(self.taken);
        self.taken += u128::from(amount) * PARTS;
        ticket
    }

    /// Gives back the amount of a ticket that was not used, if nothing was taken after it. Otherwise the refund would
    /// let earlier tickets pass before their time.
    pub fn give_back(&mut self, ticket: Ticket, amount: u64) -> bool {
        let is_last = self.taken == ticket.0 + u128::from(amount) * PARTS;
        if is_last {
            self.taken = ticket.0;
        }
        is_last
    }

    /// How long it is until the ticket is due, at the present rate.
    pub fn delay(&mut self, ticket: Ticket, now: Duration) -> Duration {
        self.refill(now);
        let nanos = ticket.0.saturating_sub(self.granted).div_ceil(self.rate.into());
        Duration::from_nanos(nanos.try_into().unwrap_or(u64::MAX))
    }

    fn refill(&mut self, now: Duration) {
        let earned = |time: Duration| u128::from(self.rate).saturating_mul(time.as_nanos());
        let most = self.taken.saturating_add(earned(self.burst));
        self.granted = self.granted.saturating_add(earned(now.saturating_sub(self.at))).min(most);
        self.at = self.at.max(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn delay_of(bucket: &mut Bucket, amount: u64, now: Duration) -> Duration {
        let ticket = bucket.take(amount, now);
        bucket.delay(ticket, now)
    }

    #[test]
    fn a_large_message_passes_and_the_next_one_waits_for_its_debt() {
        let mut bucket = Bucket::new(100, SECOND, Duration::ZERO);
        let delays = [1600, 1600, 1].map(|amount| delay_of(&mut bucket, amount, Duration::ZERO));
        assert_eq!(delays, [Duration::ZERO, 15 * SECOND, 31 * SECOND]);
    }

    #[test]
    fn an_idle_client_saves_up_only_its_burst() {
        let mut bucket = Bucket::new(100, SECOND, Duration::ZERO);
        assert_eq!([300, 1].map(|amount| delay_of(&mut bucket, amount, 3600 * SECOND)), [Duration::ZERO, 2 * SECOND]);
    }

    #[test]
    fn a_new_rate_changes_running_delays_and_a_refund_does_not() {
        let mut bucket = Bucket::new(100, SECOND, Duration::ZERO);
        bucket.take(1100, Duration::ZERO);
        let (ticket, unused) = (bucket.take(300, Duration::ZERO), bucket.take(9000, Duration::ZERO));
        bucket.set_rate(300, SECOND);
        assert_eq!([bucket.give_back(ticket, 300), bucket.give_back(unused, 9000)], [false, true]);
        assert_eq!([bucket.delay(ticket, SECOND), delay_of(&mut bucket, 1, SECOND)], [3 * SECOND, 4 * SECOND]);
    }
}
