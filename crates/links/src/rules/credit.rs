//! How many bytes the source may send. Too few waste a long link. Too many wait in front of the source's pings on a
//! slow one, until it takes the connection for dead.

use std::collections::VecDeque;
use std::time::Duration;

pub(crate) const WINDOW_BYTES_MIN: u64 = 64 * 1024;
pub(crate) const WINDOW_BYTES_MAX: u64 = 64 * 1024 * 1024;
/// The window is what has arrived within this time: a long round trip, and two seconds.
const SAMPLE_PERIOD: Duration = Duration::from_millis(2500);
/// Arrivals within this time share one entry, which bounds the number of entries.
const BUCKET: Duration = Duration::from_millis(100);

/// The receiver's account of one call. All counts are sums from its start.
#[derive(Debug, Default)]
pub(crate) struct Credit {
    granted: u64,
    received: u64,
    /// What has arrived and is not stored yet.
    held: u64,
    recent: VecDeque<Arrival>,
    /// The time up to which a rate is used up.
    paid_until: Duration,
}

/// The bytes of one `BUCKET`. Its time counts from the start of the call.
#[derive(Debug)]
struct Arrival {
    at: Duration,
    bytes: u64,
}

/// This call's part of the server's limits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CallLimits {
    pub(crate) window_bytes: u64,
    /// 0 = no limit.
    pub(crate) bytes_per_second: u64,
}

impl Credit {
    /// Returns false if the source has sent more than it may.
    pub(crate) fn on_received(&mut self, bytes: u64, now: Duration) -> bool {
        self.received += bytes;
        match self.recent.back_mut().filter(|last| now < last.at + BUCKET) {
            Some(last) => last.bytes += bytes,
            None => self.recent.push_back(Arrival { at: now, bytes }),
        }
        self.received <= self.granted
    }

    /// Only whole pieces count. Otherwise a batch that is larger than the window would never arrive.
    pub(crate) fn hold(&mut self, bytes: u64) {
        self.held += bytes;
    }

    pub(crate) fn release(&mut self, bytes: u64) {
        self.held -= bytes;
    }

    /// The new credit, if it is worth a request.
    pub(crate) fn grant(&mut self, now: Duration, call_limits: CallLimits) -> Option<u64> {
        while self.recent.pop_front_if(|first| first.at + SAMPLE_PERIOD < now).is_some() {}
        let recent: u64 = self.recent.iter().map(|arrival| arrival.bytes).sum();
        let window = recent.min(call_limits.window_bytes).clamp(WINDOW_BYTES_MIN, WINDOW_BYTES_MAX);
        let mut more = (self.received + window).saturating_sub(self.held).saturating_sub(self.granted);
        if more < window / 8 && self.granted.saturating_sub(self.received) > window / 8 {
            return None;
        }
        if call_limits.bytes_per_second > 0 {
            self.paid_until = self.paid_until.max(now.saturating_sub(Duration::from_secs(1)));
            let micros = u64::try_from(now.saturating_sub(self.paid_until).as_micros()).unwrap_or_default();
            more = more.min(micros.saturating_mul(call_limits.bytes_per_second) / 1_000_000);
            self.paid_until += Duration::from_micros((more * 1_000_000).div_ceil(call_limits.bytes_per_second));
        }
        self.granted += more;
        (more > 0).then_some(self.granted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WIDE: CallLimits = CallLimits { window_bytes: u64::MAX, bytes_per_second: 0 };

    /// Ten seconds in round trips of 200 ms, on a link that carries `bytes` in each.
    fn run(bytes: u64, call_limits: CallLimits) -> Credit {
        let mut credit = Credit::default();
        for now in (0..50).map(|trip| Duration::from_millis(200 * trip)) {
            assert!(credit.on_received((credit.granted - credit.received).min(bytes), now));
            credit.grant(now, call_limits);
        }
        credit
    }

    #[test]
    fn the_window_fills_a_long_link_and_stays_small_on_a_slow_one() {
        assert!(run(10_000_000, WIDE).received > 40 * 10_000_000);
        let slow = run(1600, WIDE);
        assert!(slow.received == 49 * 1600 && slow.granted - slow.received <= WINDOW_BYTES_MIN);
    }

    #[test]
    fn a_rate_and_a_share_of_memory_hold() {
        assert!(
            (900_000..=1_000_000).contains(&run(u64::MAX, CallLimits { bytes_per_second: 100_000, ..WIDE }).received)
        );
        let narrow = run(u64::MAX, CallLimits { window_bytes: 1 << 20, ..WIDE });
        assert_eq!(narrow.granted - narrow.received, 1 << 20);
    }

    #[test]
    fn bytes_that_are_not_stored_yet_give_no_new_credit() {
        let mut credit = Credit::default();
        let now = Duration::ZERO;
        assert_eq!(credit.grant(now, WIDE), Some(WINDOW_BYTES_MIN));
        assert!(credit.on_received(WINDOW_BYTES_MIN, now));
        credit.hold(WINDOW_BYTES_MIN);
        assert_eq!(credit.grant(now, WIDE), None);
        assert!(!Credit::default().on_received(1, now));
        credit.release(WINDOW_BYTES_MIN);
        assert_eq!(credit.grant(now, WIDE), Some(2 * WINDOW_BYTES_MIN));
    }
}
