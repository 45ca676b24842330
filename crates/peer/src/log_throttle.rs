//! Limits warnings that a remote client could otherwise cause as often as it wants.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The shortest time between two warnings.
const INTERVAL: Duration = Duration::from_mins(1);

/// When the last warning was written.
#[derive(Debug, Default)]
pub(crate) struct LogThrottle(Mutex<Option<Instant>>);

impl LogThrottle {
    /// Whether another warning is due. If so, it counts as written.
    pub(crate) fn is_due(&self, now: Instant) -> bool {
        let mut last = self.0.lock();
        let is_due = last.is_none_or(|last| now.saturating_duration_since(last) >= INTERVAL);
        if is_due {
            *last = Some(now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_line_a_minute_is_due() {
        let (log_throttle, start) = (LogThrottle::default(), Instant::now());
        let due = [0, 1, 59, 60, 61, 119, 120].map(|seconds| log_throttle.is_due(start + Duration::from_secs(seconds)));
        assert_eq!(due, [true, false, false, true, false, false, true]);
    }
}
