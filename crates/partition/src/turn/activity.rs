//! When a partition was last used, and whether a reminder to park it is scheduled.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// When a partition was last used, and whether a reminder to park it is scheduled.
#[derive(Debug)]
pub(crate) struct Activity {
    /// In milliseconds of the clock's elapsed time.
    latest_ms: AtomicU64,
    park_scheduled: AtomicBool,
}

impl Activity {
    /// A partition that was not used yet.
    pub(crate) fn new() -> Self {
        Self { latest_ms: AtomicU64::new(0), park_scheduled: AtomicBool::new(false) }
    }

    /// Notes that the partition is used now.
    pub(crate) fn note_use(&self, now: Duration) {
        let now_ms = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
        self.latest_ms.store(now_ms, Ordering::SeqCst);
    }

    /// How long the partition has not been used.
    pub(crate) fn idle_time(&self, now: Duration) -> Duration {
        now.saturating_sub(Duration::from_millis(self.latest_ms.load(Ordering::SeqCst)))
    }

    /// Returns whether the caller has to schedule the reminder. If so, it counts as scheduled.
    pub(crate) fn begin_wait(&self) -> bool {
        !self.park_scheduled.swap(true, Ordering::SeqCst)
    }

    /// The reminder has come.
    pub(crate) fn end_wait(&self) {
        self.park_scheduled.store(false, Ordering::SeqCst);
    }
}
