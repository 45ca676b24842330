//! Limits how often an event is logged that may happen thousands of times a second.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The shortest time between two log lines about the same event.
const PAUSE: Duration = Duration::from_secs(10);

/// Counts an event until it may be logged again.
#[derive(Debug, Default)]
pub(crate) struct LogThrottle(Mutex<Suppressed>);

#[derive(Debug, Default)]
struct Suppressed {
    count: u64,
    told_at: Option<Instant>,
}

impl LogThrottle {
    /// Counts one event at `now`. If it is time to log again, returns the number of events since the last log line.
    pub(crate) fn count(&self, now: Instant) -> Option<u64> {
        let mut suppressed = self.0.lock();
        suppressed.count += 1;
        if suppressed.told_at.is_some_and(|told_at| now < told_at + PAUSE) {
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
        let (log_throttle, begin) = (LogThrottle::default(), Instant::now());
        assert_eq!(log_throttle.count(begin), Some(1));
        assert!((1..10).all(|seconds| log_throttle.count(begin + Duration::from_secs(seconds)).is_none()));
        assert_eq!(log_throttle.count(begin + PAUSE), Some(10));
        assert_eq!(log_throttle.count(begin + PAUSE), None);
    }
}
