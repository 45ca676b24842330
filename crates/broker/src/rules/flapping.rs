//! Keeps something that comes and goes from counting as working, so that leaderships do not follow each change.
//!
//! Example, with a session timeout of 2 s: a link breaks, and works again. After 2 s it counts as working. If it breaks
//! again within a minute, it has to work for 8 s, then for 16 s, and from then on for 32 s.

use std::ops::RangeInclusive;
use std::time::Duration;

/// How many session timeouts it has to work after its first outage, its second, and so on.
const PROBATIONS: [u32; 4] = [1, 4, 8, 16];
/// After working for this many session timeouts, its outages are forgotten.
const MEMORY: u32 = 30;
/// So many short interruptions in a row are an outage too. A link may pass each handshake and then swallow its bytes,
/// so that it is closed and made again every 4 s.
const SERIES_MIN: u32 = 3;
/// The times between two interruptions of a series. Closer ones are the two directions of one link.
const SERIES_GAPS: RangeInclusive<Duration> = Duration::from_secs(3)..=Duration::from_secs(10);

/// The outages of one link or server. All times are those of one clock that never goes back.
#[derive(Clone, Debug)]
pub(crate) struct Outages {
    session_timeout: Duration,
    /// A shorter interruption is no outage.
    outage_min: Duration,
    count: usize,
    state: State,
    series: Option<Series>,
}

/// The latest interruptions.
#[derive(Clone, Copy, Debug)]
struct Series {
    count: u32,
    last: Duration,
}

#[derive(Clone, Copy, Debug)]
enum State {
    Up {
        since: Duration,
    },
    /// Down, but not for long enough to count. It was up from `up_since` on.
    Interrupted {
        since: Duration,
        up_since: Duration,
    },
    Down,
}

impl Outages {
    pub(crate) fn new(session_timeout: Duration, outage_min: Duration) -> Self {
        Self { session_timeout, outage_min, count: 0, state: State::Up { since: Duration::ZERO }, series: None }
    }

    pub(crate) fn note(&mut self, now: Duration, is_up: bool) {
        if !is_up && matches!(self.state, State::Up { .. }) {
            self.note_interruption(now);
        }
        self.state = match (self.state, is_up) {
            (State::Up { since } | State::Interrupted { up_since: since, .. }, true) => State::Up { since },
            (State::Down, true) => State::Up { since: now },
            (State::Up { since }, false) => State::Interrupted { since: now, up_since: since },
            (state, false) => state,
        };
        if let State::Interrupted { since, up_since } = self.state
            && (now.saturating_sub(since) >= self.outage_min || self.series.is_some_and(|it| it.count >= SERIES_MIN))
        {
            let is_relapse = since.saturating_sub(up_since) < self.session_timeout.saturating_mul(MEMORY);
            self.count = if is_relapse { PROBATIONS.len().min(self.count + 1) } else { 1 };
            self.state = State::Down;
        }
    }

    fn note_interruption(&mut self, now: Duration) {
        let gap = |series: &Series| now.saturating_sub(series.last);
        let before = self.series.filter(|series| gap(series) <= *SERIES_GAPS.end());
        if before.is_none_or(|series| SERIES_GAPS.contains(&gap(&series))) {
            self.series = Some(Series { count: before.map_or(1, |series| series.count.saturating_add(1)), last: now });
        }
    }

    /// Whether it has an outage, or has not worked for long enough since the last one.
    pub(crate) fn is_in_doubt(&self, now: Duration) -> bool {
        let Some(probation) = self.count.checked_sub(1).map(|last| PROBATIONS[last]) else { return false };
        match self.state {
            State::Down => true,
            State::Up { since } | State::Interrupted { up_since: since, .. } => {
                now.saturating_sub(since) < self.session_timeout.saturating_mul(probation)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One character for each second: `-` is up and `x` is down. The result has `?` for each second in doubt.
    fn doubts(seconds: &str) -> String {
        let mut outages = Outages::new(Duration::from_secs(1), Duration::from_secs(1));
        let doubt = |(state, second)| {
            outages.note(Duration::from_secs(second), state == '-');
            if outages.is_in_doubt(Duration::from_secs(second)) { '?' } else { '-' }
        };
        seconds.chars().zip(0..).map(doubt).collect()
    }

    #[test]
    fn a_short_interruption_does_not_count_and_a_first_outage_is_soon_over() {
        assert_eq!(doubts("-x--xxx---"), "-----???--");
    }

    #[test]
    fn a_link_that_comes_and_goes_stays_in_doubt() {
        assert_eq!(doubts("xx---xx---xx---xx-----------------"), "-??---???????????????????????????-");
    }

    #[test]
    fn a_link_that_is_made_again_every_few_seconds_has_an_outage() {
        assert_eq!(doubts("x---x---x---x---x---"), "--------??--????????");
        assert_eq!(doubts("x-x-----------x-x---"), "-".repeat(20));
    }

    #[test]
    fn outages_are_forgotten_after_a_while() {
        let calm = "-".repeat(30);
        assert!(doubts(&format!("xx-xx{calm}xx---")).ends_with("-??--"));
    }
}
