//! When a partition was last used, and whether a reminder to park it is scheduled.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

/// Parking takes several syncs. With this much idle time for each partition in use, a steady load makes a server park
/// at most 100 a second.
const IDLE_TIME_PER_PARTITION: Duration = Duration::from_millis(10);

/// A log keeps a second file open only while each partition in use could have this many.
const SPARE_FILES_FACTOR: u64 = 8;

/// Counts the partitions of a server that are not parked.
#[derive(Debug)]
pub(crate) struct ActivePartitions {
    count: AtomicU32,
    park_after: Duration,
    /// How many files the logs may keep open.
    files_max: u64,
}

impl ActivePartitions {
    pub(crate) fn new(park_after: Duration, files_max: u64) -> Arc<Self> {
        Arc::new(Self { count: AtomicU32::new(0), park_after, files_max })
    }

    /// Whether logs may keep more files open than they need.
    pub(crate) fn has_spare_files(&self) -> bool {
        u64::from(self.count.load(Ordering::Relaxed)) * SPARE_FILES_FACTOR <= self.files_max
    }

    /// Whether the partitions in use have more files open than they may.
    pub(crate) fn has_too_many(&self) -> bool {
        u64::from(self.count.load(Ordering::Relaxed)) > self.files_max
    }

    /// The time without use after which a partition is parked. With a fixed time, a small load that is spread over
    /// many partitions would park one for each record.
    pub(crate) fn idle_time_max(&self) -> Duration {
        if self.has_too_many() {
            self.park_after
        } else {
            self.park_after.max(IDLE_TIME_PER_PARTITION * self.count.load(Ordering::Relaxed))
        }
    }
}

/// When a partition was last used, and whether a reminder to park it is scheduled.
#[derive(Debug)]
pub(crate) struct Activity {
    all: Arc<ActivePartitions>,
    /// In milliseconds of the clock's elapsed time.
    latest_ms: AtomicU64,
    park_scheduled: AtomicBool,
}

impl Activity {
    /// A partition that was not used yet.
    pub(crate) fn new(all: Arc<ActivePartitions>) -> Self {
        Self { all, latest_ms: AtomicU64::new(0), park_scheduled: AtomicBool::new(false) }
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
        let is_new = !self.park_scheduled.swap(true, Ordering::SeqCst);
        if is_new {
            self.all.count.fetch_add(1, Ordering::Relaxed);
        }
        is_new
    }

    /// The reminder has come.
    pub(crate) fn end_wait(&self) {
        if self.park_scheduled.swap(false, Ordering::SeqCst) {
            self.all.count.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl Drop for Activity {
    fn drop(&mut self) {
        self.end_wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_partitions_in_use_stay_open_longer_while_there_are_files_for_them() {
        let all = ActivePartitions::new(Duration::from_secs(10), 5000);
        let seconds_with = |count| {
            let used = Vec::from_iter((0..count).map(|_| Activity::new(Arc::clone(&all))));
            assert!(used.iter().all(Activity::begin_wait));
            all.idle_time_max().as_secs()
        };
        assert_eq!([1000, 5000, 5001, 1].map(seconds_with), [10, 50, 10, 10]);
    }
}
