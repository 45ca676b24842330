//! Decides which requests are logged as slow. A slow disk makes every request slow, so the lines are limited.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

const LINES_PER_SECOND: u64 = 10;

/// The limit in microseconds.
static LIMIT: AtomicU64 = AtomicU64::new(u64::MAX);
static LINES: Mutex<Lines> = Mutex::new(Lines { second: None, count: 0, left_out: 0 });

/// Sets the time from which a request is slow. Zero = none is.
pub fn set_limit(limit: Duration) {
    let micros = u64::try_from(limit.as_micros()).ok().filter(|_| !limit.is_zero());
    LIMIT.store(micros.unwrap_or(u64::MAX), Ordering::Relaxed);
}

/// `Some` if a request of this duration gets a line, with the number of lines that were left out before it.
#[inline]
pub fn gets_a_line(took: Duration) -> Option<u64> {
    let is_slow = took >= Duration::from_micros(LIMIT.load(Ordering::Relaxed));
    is_slow.then(|| LINES.lock().admit(Instant::now())).flatten()
}

#[derive(Default)]
struct Lines {
    second: Option<Instant>,
    count: u64,
    left_out: u64,
}

impl Lines {
    fn admit(&mut self, now: Instant) -> Option<u64> {
        if self.second.is_none_or(|began| now.duration_since(began) >= Duration::from_secs(1)) {
            (self.second, self.count) = (Some(now), 0);
        }
        self.count += 1;
        if self.count > LINES_PER_SECOND {
            self.left_out += 1;
            return None;
        }
        Some(std::mem::take(&mut self.left_out))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ten_lines_a_second_are_written_and_the_next_one_counts_the_others() {
        let (mut lines, now) = (Lines::default(), Instant::now());
        assert_eq!((0..25).filter_map(|_| lines.admit(now)).collect::<Vec<_>>(), [0; 10]);
        assert_eq!(lines.admit(now + Duration::from_secs(1)), Some(15));
    }
}
