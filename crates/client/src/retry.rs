//! How long a call is repeated, and the pauses between the tries.

use std::time::Duration;

use tokio::time::Instant;

/// A further try starts only if at least this part of the call's time is left.
const SHORTEST_TRY_DIVISOR: u32 = 20;
/// A broker that cannot decide refuses a call up to 200 ms before the caller's deadline, and names the reason. Another
/// try in the rest of the time could only replace that answer by a timeout.
const LEFT_BY_REFUSALS: Duration = Duration::from_millis(250);
/// If a call has little time, the broker refuses it earlier by a part of that time: the time divided by this.
const LEFT_BY_REFUSALS_DIVISOR: u32 = 4;
/// For how long calls with [`RetryFor::Brief`] are repeated.
const BRIEF_TIME: Duration = Duration::from_millis(400);

/// The pauses between tries. Each pause is twice as long as the one before, up to a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RetryPlan {
    pub pause_first: Duration,
    pub pause_max: Duration,
}

/// How long a call is repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RetryFor {
    /// Until its time is over. A cluster needs two seconds or more to replace a leader that was killed.
    Full,
    /// Only for a moment, because other operations wait for this call. The caller makes it again later.
    Brief,
}

/// The time that has to be left for another try, if the caller waits for `time` altogether.
pub(crate) fn shortest_try(time: Duration) -> Duration {
    LEFT_BY_REFUSALS.min(time / LEFT_BY_REFUSALS_DIVISOR).max(time / SHORTEST_TRY_DIVISOR)
}

impl RetryPlan {
    /// The first pause is short, because another broker is probably up. The longest pause adds little to the time of
    /// an election. It is also long enough that many waiting clients do not overload the cluster.
    pub(crate) const DEFAULT: Self =
        Self { pause_first: Duration::from_millis(10), pause_max: Duration::from_millis(250) };

    /// The tries of one call. All of them together may take `time`.
    pub(crate) fn within(self, time: Duration, retry_for: RetryFor) -> Tries {
        let end = Instant::now() + time;
        let last_try = match retry_for {
            RetryFor::Full => end - shortest_try(time),
            RetryFor::Brief => Instant::now() + BRIEF_TIME.min(time),
        };
        Tries { pauses: self.pauses(), number: 0, started: Instant::now(), end, last_try }
    }

    /// The pauses, starting with the first one.
    pub(crate) fn pauses(self) -> Pauses {
        Pauses { plan: self, next: self.pause_first }
    }
}

/// The pauses between the tries of one call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pauses {
    plan: RetryPlan,
    next: Duration,
}

impl Pauses {
    /// Waits between half of the planned time and all of it. The random part keeps clients that lost the same broker
    /// from returning at the same moment.
    pub(crate) async fn pause(&mut self) {
        tokio::time::sleep(self.next.mul_f64(rand::random_range(0.5..1.0))).await;
        self.next = (self.next * 2).min(self.plan.pause_max);
    }

    /// Starts with the first pause again.
    pub(crate) fn reset(&mut self) {
        self.next = self.plan.pause_first;
    }
}

/// The tries of one call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tries {
    pauses: Pauses,
    number: u32,
    started: Instant,
    end: Instant,
    /// The latest time at which a try may start.
    last_try: Instant,
}

impl Tries {
    /// The number of the current try, from 0.
    pub(crate) fn number(&self) -> u32 {
        self.number
    }

    /// How long the current try may take.
    pub(crate) fn time_left(&self) -> Duration {
        self.end.saturating_duration_since(Instant::now())
    }

    /// Whether there is time for another try after a pause.
    pub(crate) fn go_on(&self) -> bool {
        Instant::now() + self.pauses.next < self.last_try
    }

    /// The same for a call that failed because the cluster does not know something yet, but may learn it in a moment.
    pub(crate) fn go_on_briefly(&self) -> bool {
        self.go_on() && self.started.elapsed() < BRIEF_TIME
    }

    /// Waits until the next try is due.
    pub(crate) async fn pause(&mut self) {
        self.pauses.pause().await;
        self.number += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIME: Duration = Duration::from_secs(10);

    /// How many tries there are when each takes this long, and when the last one starts.
    async fn count(each: Duration, retry_for: RetryFor) -> (u32, Duration) {
        let mut tries = RetryPlan::DEFAULT.within(TIME, retry_for);
        let started = Instant::now();
        loop {
            let began = started.elapsed();
            tokio::time::advance(each.min(tries.time_left())).await;
            if !tries.go_on() {
                return (tries.number() + 1, began);
            }
            tries.pause().await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_that_fails_at_once_is_tried_until_its_time_is_over_without_hammering() {
        let (tries, last) = count(Duration::ZERO, RetryFor::Full).await;
        assert!(last > TIME * 9 / 10 && last < TIME, "{last:?}");
        assert!((35..90).contains(&tries), "{tries}");
    }

    #[tokio::test(start_paused = true)]
    async fn all_tries_of_a_call_end_within_its_time() {
        let started = Instant::now();
        assert_eq!(count(TIME * 3 / 5, RetryFor::Full).await.0, 2);
        assert_eq!(started.elapsed(), TIME);
    }

    #[tokio::test(start_paused = true)]
    async fn a_brief_call_is_tried_for_a_moment_only() {
        let (tries, last) = count(Duration::ZERO, RetryFor::Brief).await;
        assert!(last < BRIEF_TIME && tries >= 4, "{tries} tries, the last after {last:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn pauses_grow_up_to_a_limit_and_begin_anew_after_a_success() {
        let mut pauses = RetryPlan::DEFAULT.pauses();
        let mut planned = Vec::new();
        for _ in 0..7 {
            planned.push(pauses.next.as_millis());
            pauses.pause().await;
        }
        assert_eq!(planned, [10, 20, 40, 80, 160, 250, 250]);
        pauses.reset();
        assert_eq!(pauses.next, RetryPlan::DEFAULT.pause_first);
    }
}
