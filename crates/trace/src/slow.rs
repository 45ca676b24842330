//! Decides which requests are logged as slow. A slow disk makes every request slow, so the lines are limited.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The least time between two lines of one kind.
const PAUSE: Duration = Duration::from_secs(1);

/// The limit in microseconds.
static LIMIT: AtomicU64 = AtomicU64::new(u64::MAX);
/// By kind, so that a flood of one call hides no other.
static LINES: Mutex<BTreeMap<&str, Lines>> = Mutex::new(BTreeMap::new());

/// Sets the time from which a request is slow. Zero = none is.
pub fn set_limit(limit: Duration) {
    let micros = u64::try_from(limit.as_micros()).ok().filter(|_| !limit.is_zero());
    LIMIT.store(micros.unwrap_or(u64::MAX), Ordering::Relaxed);
}

/// `Some` if a request of this duration gets a line, with the number of lines of its kind that were left out before it.
#[inline]
pub fn gets_a_line(kind: &'static str, took: Duration) -> Option<u64> {
    let is_slow = took >= Duration::from_micros(LIMIT.load(Ordering::Relaxed));
    is_slow.then(|| LINES.lock().entry(kind).or_default().admit(Instant::now())).flatten()
}

#[derive(Default)]
struct Lines {
    last: Option<Instant>,
    left_out: u64,
}

impl Lines {
    fn admit(&mut self, now: Instant) -> Option<u64> {
        if self.last.is_some_and(|last| now.duration_since(last) < PAUSE) {
            self.left_out += 1;
            return None;
        }
        self.last = Some(now);
        Some(std::mem::take(&mut self.left_out))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_line_a_second_is_written_and_the_next_one_counts_the_others() {
        let mut lines = Lines::default();
        let now = Instant::now();
        assert_eq!((0..25).filter_map(|_| lines.admit(now)).collect::<Vec<_>>(), [0]);
        assert_eq!(lines.admit(now + Duration::from_secs(1)), Some(24));
    }
}
