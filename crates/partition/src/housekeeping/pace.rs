//! Limits how much of the machine a scrub takes.

use std::ops::ControlFlow;
use std::time::Duration;

use crate::clock::Clock;

/// The longest rest before the next check whether the server is stopping.
const REST_MAX: Duration = Duration::from_millis(100);

/// How fast files are read: never faster than the rate, and at most half of the time. If other work keeps the
/// machine busy, reading takes longer, and so do the rests.
pub struct Pace<'a> {
    clock: &'a dyn Clock,
    bytes_per_second: u64,
    /// When the last rest ended.
    rested: Duration,
}

impl<'a> Pace<'a> {
    /// Creates a pace that begins now.
    pub fn new(clock: &'a dyn Clock, bytes_per_second: u64) -> Self {
        Self { clock, bytes_per_second: bytes_per_second.max(1), rested: clock.elapsed() }
    }

    /// Rests after this many bytes were read. Ends early if `may_go_on` says so.
    pub fn rest(&mut self, bytes: u64, may_go_on: impl Fn() -> ControlFlow<()>) -> ControlFlow<()> {
        let worked = self.clock.elapsed().saturating_sub(self.rested);
        let millis = bytes.saturating_mul(1000) / self.bytes_per_second;
        let end = self.rested.saturating_add(Duration::from_millis(millis).max(worked.saturating_mul(2)));
        loop {
            may_go_on()?;
            let left = end.saturating_sub(self.clock.elapsed());
            if left.is_zero() {
                break;
            }
            std::thread::sleep(left.min(REST_MAX));
        }
        self.rested = self.clock.elapsed();
        ControlFlow::Continue(())
    }
}
