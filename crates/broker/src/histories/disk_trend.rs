//! How fast this server's disk fills.

use std::collections::VecDeque;
use std::time::Duration;

use liftbridge_partition::as_gauge;

/// Retention frees whole segments now and then, so only a long time shows the trend.
const KEPT_FOR: Duration = Duration::from_hours(6);
const SHORTEST: Duration = Duration::from_mins(15);
const INTERVAL: Duration = Duration::from_mins(5);

/// The free bytes at earlier times, oldest first.
#[derive(Debug, Default)]
pub(crate) struct DiskTrend(VecDeque<FreeSpace>);

#[derive(Clone, Copy, Debug)]
struct FreeSpace {
    at: Duration,
    bytes: u64,
}

impl DiskTrend {
    pub(crate) fn note(&mut self, now: Duration, free_bytes: u64) {
        if self.0.back().is_none_or(|last| now.saturating_sub(last.at) >= INTERVAL) {
            self.0.push_back(FreeSpace { at: now, bytes: free_bytes });
            self.0.retain(|earlier| now.saturating_sub(earlier.at) <= KEPT_FOR);
        }
    }

    /// `None` if the disk does not fill, or it is too early to tell.
    pub(crate) fn time_until_full(&self, now: Duration, free_bytes: u64) -> Option<Duration> {
        let oldest = self.0.front()?;
        let time = Some(now.saturating_sub(oldest.at)).filter(|time| *time >= SHORTEST)?;
        let used = oldest.bytes.checked_sub(free_bytes).filter(|used| *used > 0)?;
        Duration::try_from_secs_f64(time.as_secs_f64() * as_gauge(free_bytes) / as_gauge(used)).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_forecast_continues_the_last_hours() {
        let mut trend = DiskTrend::default();
        trend.note(Duration::ZERO, 1000);
        assert_eq!(trend.time_until_full(Duration::from_mins(1), 900), None);
        assert_eq!(trend.time_until_full(Duration::from_hours(1), 900), Some(Duration::from_hours(9)));
        (1..=10).for_each(|hour| trend.note(Duration::from_hours(hour), 900));
        assert_eq!(trend.time_until_full(Duration::from_hours(10), 900), None);
    }
}
