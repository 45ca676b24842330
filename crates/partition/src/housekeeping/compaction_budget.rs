//! Limits how much of the machine all compactions of a server take together.

use std::ops::ControlFlow;
use std::time::Duration;

use parking_lot::Mutex;

use crate::clock::Clock;

/// The longest rest after a piece of work. If slow storage makes the work take longer than this, an equally long
/// rest would delay compaction too much.
const REST_MAX: Duration = Duration::from_millis(100);

/// All compactions share one timetable. Each piece of work gets its own time in it, and a rest of the same length
/// behind it. So several compactions take no more of the machine than one alone: half of the time.
#[derive(Debug, Default)]
pub(crate) struct CompactionBudget {
    /// When the last rest in the timetable ends, in the clock's elapsed time.
    spent_until: Mutex<Duration>,
}

impl CompactionBudget {
    /// Rests after work that began at `began`. Ends early if `may_go_on` says so.
    pub(crate) fn rest(
        &self,
        clock: &dyn Clock,
        began: Duration,
        may_go_on: impl Fn() -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let end = self.spend(began, clock.elapsed());
        loop {
            may_go_on()?;
            let left = end.saturating_sub(clock.elapsed());
            if left.is_zero() {
                return ControlFlow::Continue(());
            }
            std::thread::sleep(left.min(REST_MAX));
        }
    }

    /// Enters the work from `began` to `now` and its rest into the timetable. Returns when the rest ends. If other
    /// work keeps the machine busy, the work takes longer, and so does the rest.
    fn spend(&self, began: Duration, now: Duration) -> Duration {
        let worked = now.saturating_sub(began);
        let mut spent_until = self.spent_until.lock();
        *spent_until = began.max(*spent_until).saturating_add(worked).saturating_add(worked.min(REST_MAX));
        *spent_until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lets this many workers work whenever they may, ten milliseconds at a time. Returns how many pieces of work
    /// they do within a second.
    fn pieces(workers: usize) -> usize {
        let (budget, work) = (CompactionBudget::default(), Duration::from_millis(10));
        let mut free_at = vec![Duration::ZERO; workers];
        let mut count = 0;
        while let Some(at) = free_at.iter_mut().min().filter(|at| **at < Duration::from_secs(1)) {
            *at = budget.spend(*at, *at + work);
            count += 1;
        }
        count
    }

    #[test]
    fn several_do_as_much_as_one_alone() {
        assert_eq!(pieces(1), 50);
        for workers in [2, 3, 8] {
            let pieces = pieces(workers);
            assert!((50..50 + workers).contains(&pieces), "{pieces} by {workers}");
        }
    }

    #[test]
    fn what_took_long_costs_no_longer_rest_than_the_bound() {
        let budget = CompactionBudget::default();
        assert_eq!(budget.spend(Duration::ZERO, Duration::from_secs(3)), Duration::from_millis(3100));
    }
}
