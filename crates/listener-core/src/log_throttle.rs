//! Limits how often an event is logged that may happen thousands of times a second.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Counts an event until it may be logged again. At least `PAUSE_SECONDS` pass between two log lines.
#[derive(Debug, Default)]
pub struct LogThrottle<const PAUSE_SECONDS: u64>(Mutex<Suppressed>);

#[derive(Debug, Default)]
struct Suppressed {
    count: u64,
    told_at: Option<Instant>,
}

impl<const PAUSE_SECONDS: u64> LogThrottle<PAUSE_SECONDS> {
    /// Counts one event. Returns whether to log it.
    pub fn is_due(&self) -> bool {
        self.count(Instant::now()).is_some()
    }

    /// Counts one event at `now`. If it is time to log again, returns the number of events since the last log line.
    pub fn count(&self, now: Instant) -> Option<u64> {
        let mut suppressed = self.0.lock();
        suppressed.count += 1;
        if suppressed.told_at.is_some_and(|told_at| now < told_at + Duration::from_secs(PAUSE_SECONDS)) {
            return None;
        }
        suppressed.told_at = Some(now);
        Some(std::mem::take(&mut suppressed.count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_is_told_at_once_and_others_together() {
        let log_throttle = LogThrottle::<10>::default();
        let begin = Instant::now();
        assert_eq!(log_throttle.count(begin), Some(1));
        assert!((1..10).all(|seconds| log_throttle.count(begin + Duration::from_secs(seconds)).is_none()));
        assert_eq!(log_throttle.count(begin + Duration::from_secs(10)), Some(10));
        assert_eq!(log_throttle.count(begin + Duration::from_secs(10)), None);
    }

    #[test]
    fn no_second_line_is_due_within_the_pause() {
        let log_throttle = LogThrottle::<60>::default();
        assert!(log_throttle.is_due());
        assert!(!log_throttle.is_due());
    }
}
