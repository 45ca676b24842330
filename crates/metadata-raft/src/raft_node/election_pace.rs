//! Stretches the election timeout for a moment after this server was slow.
//!
//! Example: each sync takes 1.5 s on all servers. The leader stores an entry, and then hears nothing while its
//! followers store the commit. After the usual 0.7 s it would step down, and each vote would come too late as well.
//!
//! A leader that waits longer renews no session meanwhile. That needs recent responses of most voters.

use std::time::Duration;

use super::{ELECTION_TICKS, TICK};

/// The peers get this many times as long as this server has taken.
const MARGIN: u32 = 3;
/// It bounds the delay of an election that is really needed.
const TIMEOUT_MAX: Duration = Duration::from_secs(6);

/// Decides which ticks count towards the election timeout.
#[derive(Debug, Default)]
pub(super) struct ElectionPace {
    /// The stretched timeout, in ticks.
    timeout_ticks: u128,
    /// For how many more ticks it holds.
    ticks_left: u128,
    skipped_count: u128,
}

impl ElectionPace {
    /// Notes that storing and applying kept this server from answering for so long.
    pub(super) fn on_work(&mut self, duration: Duration) {
        let ticks = duration.saturating_mul(MARGIN).min(TIMEOUT_MAX).as_millis() / TICK.as_millis();
        if ticks > self.ticks_left {
            self.timeout_ticks = ticks;
            self.ticks_left = ticks;
        }
    }

    /// Lets a tick pass, and returns whether it counts.
    pub(super) fn tick(&mut self) -> bool {
        let slowdown = self.timeout_ticks.div_ceil(ELECTION_TICKS as u128);
        let counts = self.ticks_left == 0 || self.skipped_count + 1 >= slowdown;
        self.ticks_left = self.ticks_left.saturating_sub(1);
        self.skipped_count = if counts { 0 } else { self.skipped_count + 1 };
        counts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counted_of(ticks: usize, pace: &mut ElectionPace) -> usize {
        (0..ticks).filter(|_| pace.tick()).count()
    }

    #[test]
    fn only_slow_work_stretches_the_timeout_and_only_for_a_moment() {
        let mut pace = ElectionPace::default();
        pace.on_work(Duration::from_millis(250));
        assert_eq!(counted_of(10, &mut pace), 10);
        pace.on_work(Duration::from_millis(1500));
        assert_eq!(counted_of(45, &mut pace), 6);
        assert_eq!(counted_of(10, &mut pace), 10);
    }

    #[test]
    fn a_server_that_is_always_slow_still_reaches_its_timeout() {
        let mut pace = ElectionPace::default();
        let counted = (0..63).filter(|_| {
            pace.on_work(Duration::MAX);
            pace.tick()
        });
        assert_eq!(counted.count(), ELECTION_TICKS);
    }
}
