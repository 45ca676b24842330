//! Reminds the partitions of a server of work that is due later, with one queue and one timer. The partitions do
//! the work.
//!
//! A partition without a duty in the queue costs nothing. The queue has weak references, and skips partitions that
//! are gone.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::clock::Clock;

/// The kinds of work that can be due.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Duty {
    /// A batch has waited long enough for more messages.
    Append,
    /// Written records have to be forced to the medium.
    Sync,
    /// The high watermark has to be noted in the log.
    Note,
    /// Retention has to be enforced.
    Clean,
    /// The same for a stream with a maximum compaction lag. It must not wait for other work.
    CleanAtOnce,
    /// Time has passed: the leader or follower may have something to send, or the leader something to decide.
    Tick,
    /// The partition may have been unused for a while. Then its files and caches are closed.
    Park,
    /// There may have been no publish for so long that the partition pauses itself.
    Pause,
    /// A key file is damaged and has to be written again.
    MendKeys,
}

/// A type that has duties.
pub(crate) trait OnDuty: Send + Sync + 'static {
    /// The duty is due.
    fn on_duty(self: Arc<Self>, duty: Duty);
}

/// The duties of a server's partitions, ordered by time.
#[derive(Debug)]
pub(crate) struct Upkeep<P> {
    clock: Arc<dyn Clock>,
    queue: Mutex<Queue<P>>,
    earlier: Notify,
}

#[derive(Debug)]
struct Queue<P> {
    entries: BinaryHeap<Reverse<Entry<P>>>,
    sequence: u64,
}

#[derive(Debug)]
struct Entry<P> {
    due: Duration,
    /// Keeps duties that are due at the same time in the order in which they were scheduled.
    sequence: u64,
    duty: Duty,
    partition: Weak<P>,
}

impl<P> Entry<P> {
    fn rank(&self) -> (Duration, u64) {
        (self.due, self.sequence)
    }
}

impl<P> PartialEq for Entry<P> {
    fn eq(&self, other: &Self) -> bool {
        self.rank() == other.rank()
    }
}

impl<P> Eq for Entry<P> {}

impl<P> PartialOrd for Entry<P> {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl<P> Ord for Entry<P> {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        self.rank().cmp(&other.rank())
    }
}

impl<P: OnDuty> Upkeep<P> {
    /// Creates an empty queue.
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        let queue = Queue { entries: BinaryHeap::new(), sequence: 0 };
        Self { clock, queue: Mutex::new(queue), earlier: Notify::new() }
    }

    /// Reminds `partition` of `duty` after `wait`.
    pub(crate) fn schedule(&self, wait: Duration, duty: Duty, partition: Weak<P>) {
        let due = self.clock.elapsed().saturating_add(wait);
        let mut queue = self.queue.lock();
        let is_earliest = queue.entries.peek().is_none_or(|Reverse(first)| due < first.due);
        let sequence = queue.sequence;
        queue.sequence += 1;
        queue.entries.push(Reverse(Entry { due, sequence, duty, partition }));
        drop(queue);
        if is_earliest {
            self.earlier.notify_one();
        }
    }

    /// Reminds the partitions of all duties that are due. Returns how long it is until the next duty; `None` =
    /// there is none.
    pub(crate) fn run_due(&self) -> Option<Duration> {
        loop {
            let now = self.clock.elapsed();
            let mut queue = self.queue.lock();
            let next = queue.entries.peek().map(|Reverse(entry)| entry.due)?;
            if next > now {
                return Some(next - now);
            }
            let due = queue.entries.pop();
            drop(queue);
            if let Some(Reverse(entry)) = due
                && let Some(partition) = entry.partition.upgrade()
            {
                partition.on_duty(entry.duty);
            }
        }
    }

    /// Reminds partitions forever. This is the server's one timer. Aborting its task ends it, and loses nothing.
    pub(crate) async fn run(&self) {
        loop {
            let next = self.run_due();
            let earlier = self.earlier.notified();
            match next {
                None => earlier.await,
                Some(wait) => tokio::select! {
                    () = tokio::time::sleep(wait) => {}
                    () = earlier => {}
                },
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestClock;

    #[derive(Default)]
    struct Recorder(Mutex<Vec<Duty>>);

    impl OnDuty for Recorder {
        fn on_duty(self: Arc<Self>, duty: Duty) {
            self.0.lock().push(duty);
        }
    }

    #[test]
    fn duties_come_when_they_are_due_and_in_that_order() {
        let clock = TestClock::new();
        let upkeep = Upkeep::new(Arc::clone(&clock) as Arc<dyn Clock>);
        let recorder = Arc::new(Recorder::default());
        let seconds = Duration::from_secs;
        upkeep.schedule(seconds(9), Duty::Clean, Arc::downgrade(&recorder));
        upkeep.schedule(seconds(3), Duty::Park, Arc::downgrade(&recorder));
        upkeep.schedule(seconds(3), Duty::Sync, Arc::downgrade(&recorder));
        assert_eq!(upkeep.run_due(), Some(seconds(3)));
        clock.advance(seconds(4));
        assert_eq!(upkeep.run_due(), Some(seconds(5)));
        assert_eq!(*recorder.0.lock(), [Duty::Park, Duty::Sync]);
        clock.advance(seconds(5));
        assert_eq!(upkeep.run_due(), None);
        assert_eq!(recorder.0.lock().len(), 3);
    }

    #[test]
    fn a_partition_that_is_gone_is_not_reminded() {
        let clock = TestClock::new();
        let upkeep = Upkeep::new(Arc::clone(&clock) as Arc<dyn Clock>);
        upkeep.schedule(Duration::ZERO, Duty::Park, Arc::downgrade(&Arc::new(Recorder::default())));
        assert_eq!(upkeep.run_due(), None);
    }
}
