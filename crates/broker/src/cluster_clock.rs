//! The clock of a broker: the server's own, unless most servers of its cluster have another time. `rules/clocks` has
//! the rule, and `housekeeping/clocks` asks the other servers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use liftbridge_partition::Clock;
use liftbridge_types::Timestamp;

use crate::rules::clocks::{TOLERANCE, distance};

/// Stands for no agreement in [`ClusterClock::origin`].
const NO_ORIGIN: i64 = i64::MIN;

/// The time by which this server dates records and lets them expire.
#[derive(Debug)]
pub(crate) struct ClusterClock {
    own: Arc<dyn Clock>,
    /// The cluster's time when the elapsed time began, in nanoseconds. The elapsed time never jumps, so a jump of the
    /// server's own clock shows at once.
    origin: AtomicI64,
    /// The same for the latest of the clocks that have answered.
    latest_origin: AtomicI64,
    /// Whether there is no other clock to compare with, because it is alone or the others have an older release.
    follows_own: AtomicBool,
}

impl ClusterClock {
    /// A clock that is not confirmed yet.
    pub(crate) fn new(own: Arc<dyn Clock>) -> Self {
        Self {
            own,
            origin: AtomicI64::new(NO_ORIGIN),
            latest_origin: AtomicI64::new(NO_ORIGIN),
            follows_own: AtomicBool::new(false),
        }
    }

    /// The time of the server's own clock.
    pub(crate) fn own_time(&self) -> Timestamp {
        self.own.now()
    }

    /// The time of the cluster. `None` until the servers have agreed on one.
    pub(crate) fn agreed_time(&self) -> Option<Timestamp> {
        if self.follows_own() {
            return Some(self.own.now());
        }
        let origin = self.origin.load(Ordering::Relaxed);
        (origin != NO_ORIGIN).then(|| Timestamp::from_nanos(origin).plus(self.own.elapsed()))
    }

    /// Goes on from this time, whatever the server's own clock does.
    pub(crate) fn set_agreed_time(&self, time: Timestamp) {
        self.origin.store(time.minus(self.own.elapsed()).as_nanos(), Ordering::Relaxed);
        self.follows_own.store(false, Ordering::Relaxed);
    }

    /// Notes the latest time that any server has shown.
    pub(crate) fn set_latest_time(&self, time: Timestamp) {
        self.latest_origin.fetch_max(time.minus(self.own.elapsed()).as_nanos(), Ordering::Relaxed);
    }

    /// The time to store with something that expires. While the cluster's time is unknown, it is that of the latest
    /// clock, because a time that is too late removes nothing early.
    pub(crate) fn time_for_expiry(&self) -> Timestamp {
        let latest = Timestamp::from_nanos(self.latest_origin.load(Ordering::Relaxed)).plus(self.own.elapsed());
        if self.is_confirmed() { self.now() } else { self.now().max(latest) }
    }

    /// Follows the server's own clock, wherever it jumps.
    pub(crate) fn follow_own(&self) {
        self.follows_own.store(true, Ordering::Relaxed);
    }

    /// Whether it follows the server's own clock.
    pub(crate) fn follows_own(&self) -> bool {
        self.follows_own.load(Ordering::Relaxed)
    }

    /// Whether the server's own clock is too far from the cluster's time to be used.
    pub(crate) fn is_own_wrong(&self) -> bool {
        self.agreed_time().is_some_and(|agreed| distance(agreed, self.own.now()) > TOLERANCE)
    }
}

impl Clock for ClusterClock {
    fn now(&self) -> Timestamp {
        let own = self.own.now();
        if self.follows_own() {
            return own;
        }
        self.agreed_time().filter(|agreed| distance(*agreed, own) > TOLERANCE).unwrap_or(own)
    }

    fn elapsed(&self) -> Duration {
        self.own.elapsed()
    }

    fn is_confirmed(&self) -> bool {
        self.follows_own() || self.origin.load(Ordering::Relaxed) != NO_ORIGIN
    }
}
