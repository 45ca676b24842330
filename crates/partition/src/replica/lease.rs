//! The lease from the controller. Only while it lasts may this broker believe that it still leads its partitions.
//! The broker's `rules/session.rs` decides when it ends.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use crate::clock::Clock;

/// What the session with the controller means for the lease. An end is in the clock's elapsed time; `None` = no end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseChange {
    /// The lease has this end. If it has lapsed, it stays lapsed.
    EndsAt(Option<Duration>),
    /// The lease is valid until this end.
    RenewedUntil(Option<Duration>),
    /// The lease is not valid any more.
    Lapsed,
}

/// Look at the lease at the very moment when this broker stores, reads or answers something. If the process did not
/// run for a while, requests that have waited go on before any other code has noticed how much time has passed.
#[derive(Debug)]
pub(crate) struct Lease {
    is_lapsed: AtomicBool,
    /// In microseconds of the clock's elapsed time; `u64::MAX` = no end.
    end: AtomicU64,
}

impl Lease {
    /// A lease without an end: there may be no other broker that could lead anything.
    pub(crate) fn endless() -> Self {
        Self { is_lapsed: AtomicBool::new(false), end: AtomicU64::new(u64::MAX) }
    }

    /// See [`PartitionHost::change_lease`](crate::PartitionHost::change_lease).
    pub(crate) fn change(&self, change: LeaseChange, clock: &dyn Clock, announce: impl Fn(bool)) {
        // A lease that had expired lapses first. So its renewal is announced to the partitions that noticed.
        let lapses = match change {
            LeaseChange::EndsAt(end) | LeaseChange::RenewedUntil(end) => self.set_end(end, clock),
            LeaseChange::Lapsed => true,
        };
        if lapses && self.note(true) {
            announce(true);
        }
        if matches!(change, LeaseChange::RenewedUntil(_)) && self.note(false) {
            announce(false);
        }
    }

    /// Notes that the session lapsed or was renewed. Returns whether that is a change.
    fn note(&self, is_lapsed: bool) -> bool {
        self.is_lapsed.swap(is_lapsed, Ordering::SeqCst) != is_lapsed
    }

    /// Makes the lease last until `end`, in the clock's elapsed time; `None` = until further notice. Returns
    /// whether the former end had passed, so that a partition may have found the lease over.
    fn set_end(&self, end: Option<Duration>, clock: &dyn Clock) -> bool {
        let end = end.map_or(u64::MAX, as_micros);
        let former = self.end.swap(end, Ordering::SeqCst);
        // Read the clock after the swap. A thread that still saw the former end has then read the clock earlier
        // than this.
        as_micros(clock.elapsed()) >= former
    }

    /// Whether it is over.
    pub(crate) fn is_over(&self, clock: &dyn Clock) -> bool {
        // Read the clock before the end, see `set_end`.
        let now = as_micros(clock.elapsed());
        self.is_lapsed.load(Ordering::SeqCst) || now >= self.end.load(Ordering::SeqCst)
    }
}

fn as_micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use liftbridge_types::Timestamp;
    use parking_lot::Mutex;

    use super::*;

    #[derive(Debug, Default)]
    struct Hand(Mutex<Duration>);

    impl Clock for Hand {
        fn now(&self) -> Timestamp {
            Timestamp::EPOCH
        }

        fn elapsed(&self) -> Duration {
            *self.0.lock()
        }
    }

    #[test]
    fn a_lease_is_over_when_its_time_is_even_if_the_lapse_was_not_noted() {
        let (lease, clock) = (Lease::endless(), Hand::default());
        assert!(!lease.is_over(&clock));
        assert!(!lease.set_end(Some(Duration::from_secs(2)), &clock));
        *clock.0.lock() = Duration::from_secs(2);
        assert!(lease.is_over(&clock));
        assert!(lease.set_end(Some(Duration::from_secs(4)), &clock), "a partition may have found it over");
        assert!(!lease.is_over(&clock));
        assert!(lease.note(true) && !lease.note(true) && lease.is_over(&clock));
        assert!(lease.note(false));
        assert!(!lease.set_end(None, &clock) && !lease.is_over(&clock));
    }
}
