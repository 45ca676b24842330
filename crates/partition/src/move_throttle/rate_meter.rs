//! Measures the bytes per second of the recent past, without a timer.

use std::time::Duration;

/// A rate covers the present window and the one before it.
pub(super) const RATE_WINDOW: Duration = Duration::from_secs(5);
/// A shorter time says too little about a rate.
const MEASURED_TIME_MIN: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct RateMeter {
    previous: Window,
    present: Window,
}

#[derive(Clone, Copy, Debug, Default)]
struct Window {
    began_at: Duration,
    bytes: u64,
}

impl RateMeter {
    pub(super) fn new(now: Duration) -> Self {
        let window = Window { began_at: now, bytes: 0 };
        Self { previous: window, present: window }
    }

    pub(super) fn add(&mut self, bytes: u64, now: Duration) {
        self.present.bytes = self.present.bytes.saturating_add(bytes);
        if now.saturating_sub(self.present.began_at) >= RATE_WINDOW {
            self.previous = std::mem::replace(&mut self.present, Window { began_at: now, bytes: 0 });
        }
    }

    /// The bytes per second. `None` right after the beginning.
    pub(super) fn rate(&mut self, now: Duration) -> Option<u64> {
        self.add(0, now);
        let time = now.checked_sub(self.previous.began_at).filter(|time| *time >= MEASURED_TIME_MIN)?;
        let bytes = u128::from(self.previous.bytes) + u128::from(self.present.bytes);
        u64::try_from(bytes * 1000 / time.as_millis()).ok()
    }
}
