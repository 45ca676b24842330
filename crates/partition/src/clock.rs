//! The interface to the clocks.

use std::fmt;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use liftbridge_types::Timestamp;

/// The server's two clocks. They are one object, so that a test moves both together.
pub trait Clock: Send + Sync + fmt::Debug {
    /// The time of day, which records and acknowledgements carry. It may be set back.
    fn now(&self) -> Timestamp;

    /// Time since this clock was created, for deadlines. It never goes back.
    fn elapsed(&self) -> Duration;

    /// Whether [`Self::now`] is good enough to delete data for its age.
    fn is_confirmed(&self) -> bool {
        true
    }
}

/// The operating system's clocks.
#[derive(Debug)]
pub struct SystemClock {
    started: Instant,
}

impl Default for SystemClock {
    fn default() -> Self {
        Self::new()
    }
}

impl SystemClock {
    /// A clock whose elapsed time begins now.
    pub fn new() -> Self {
        Self { started: Instant::now() }
    }
}

impl Clock for SystemClock {
    fn now(&self) -> Timestamp {
        match SystemTime::now().duration_since(UNIX_EPOCH) {
            Ok(since) => Timestamp::EPOCH.plus(since),
            Err(before) => Timestamp::EPOCH.minus(before.duration()),
        }
    }

    fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }
}
