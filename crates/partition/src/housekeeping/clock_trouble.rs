//! Warns when a clock was or is wrong, because the newest message of a partition has a time in the future.
//! [`liftbridge_commitlog`] decides how to treat such a message.

use std::time::Duration;

use liftbridge_commitlog::CommitLog;
use liftbridge_types::{Timestamp, readable_duration};
use parking_lot::Mutex;

use crate::clock::Clock;
use crate::requests::PartitionRoute;

/// The time between two warnings of one server. All its partitions may have such messages, and the cause is the
/// same.
const WARNING_INTERVAL: Duration = Duration::from_secs(3600);

/// How long a message with a time ahead of the clock counts as a present problem, unless the clock passes that time
/// earlier.
const PRESENT_FOR: Duration = WARNING_INTERVAL;

/// When this server last warned, and what it noticed last.
#[derive(Debug, Default)]
pub(crate) struct ClockWarning(Mutex<Noticed>);

#[derive(Debug, Default)]
struct Noticed {
    warned_at: Option<Duration>,
    /// The time of a message that was ahead of the clock, and when that was noticed.
    newest: Option<(Timestamp, Duration)>,
}

impl ClockWarning {
    /// Notes it and warns if the newest message of a partition has a time ahead of this server's clock.
    pub(crate) fn compare(&self, log: &mut CommitLog, clock: &dyn Clock, route: &PartitionRoute) {
        // The log would date its messages by this clock.
        if !clock.is_confirmed() {
            return;
        }
        let now = clock.now();
        let Some(newest) = log.note_time_ahead(now) else { return };
        if self.note(newest, clock) {
            let ahead_secs = newest.since(now).as_secs();
            tracing::warn!(stream = %route.stream, partition = %route.partition, ahead_secs,
                "the newest message has a time in the future: the clock was wrong when it was stored, or it is wrong \
                 now. Check that this server's clock is right");
        }
    }

    /// Notes a message with the time `newest`, which is ahead of the clock. Returns whether the caller has to warn.
    /// If so, this counts as the last warning.
    fn note(&self, newest: Timestamp, clock: &dyn Clock) -> bool {
        let (mut noticed, now) = (self.0.lock(), clock.elapsed());
        noticed.newest = Some((newest, now));
        let is_due = noticed.warned_at.is_none_or(|at| now.saturating_sub(at) >= WARNING_INTERVAL);
        if is_due {
            noticed.warned_at = Some(now);
        }
        is_due
    }

    /// A text for the operator; `None` if no message is known to be ahead of the clock.
    pub(crate) fn trouble(&self, clock: &dyn Clock) -> Option<String> {
        let (newest, noticed_at) = self.0.lock().newest?;
        let (now, is_recent) = (clock.now(), clock.elapsed().saturating_sub(noticed_at) < PRESENT_FOR);
        let ahead = Duration::from_secs(newest.since(now).as_secs());
        (is_recent && !ahead.is_zero()).then(|| {
            let ahead = readable_duration(ahead);
            format!("a message has a time {ahead} ahead of this server's clock: compare the clocks of all servers")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestClock;

    #[test]
    fn one_warning_an_hour_is_enough() {
        let (warning, clock) = (ClockWarning::default(), TestClock::new());
        let newest = clock.now().plus(WARNING_INTERVAL * 9);
        assert!(warning.note(newest, &*clock));
        clock.advance(WARNING_INTERVAL / 2);
        assert!(!warning.note(newest, &*clock));
        clock.advance(WARNING_INTERVAL / 2);
        assert!(warning.note(newest, &*clock));
    }

    #[test]
    fn people_are_told_until_the_clock_has_passed_the_message_or_for_an_hour() {
        let (warning, clock) = (ClockWarning::default(), TestClock::new());
        assert_eq!(warning.trouble(&*clock), None);
        warning.note(clock.now().plus(Duration::from_secs(600)), &*clock);
        assert!(warning.trouble(&*clock).unwrap().contains(" 10m ahead of "));
        clock.advance(Duration::from_secs(600));
        assert_eq!(warning.trouble(&*clock), None);
        warning.note(clock.now().plus(WARNING_INTERVAL * 9), &*clock);
        assert!(warning.trouble(&*clock).is_some());
        clock.advance(PRESENT_FOR);
        assert_eq!(warning.trouble(&*clock), None);
    }
}
