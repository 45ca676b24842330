//! Limits how much of the machine a scrub takes.

use std::ops::ControlFlow;
use std::time::Duration;

use crate::pacing::{Effort, Step};
use crate::server_resources::ServerResources;

/// The longest rest before the next check whether the server is stopping.
const REST_MAX: Duration = Duration::from_millis(100);

/// How fast files are read: never faster than the rate, and in steps like all background work.
#[derive(Debug)]
pub struct Pace<'a> {
    server: &'a ServerResources,
    bytes_per_second: u64,
    /// When the last rest ended.
    rested: Duration,
    step: Option<Step<'a>>,
}

impl<'a> Pace<'a> {
    /// Creates a pace that begins now.
    pub(crate) fn new(server: &'a ServerResources, bytes_per_second: u64) -> Self {
        Self { server, bytes_per_second: bytes_per_second.max(1), rested: server.clock.elapsed(), step: None }
    }

    /// Rests after this many bytes were read. Ends early if `may_go_on` says so.
    pub fn rest(&mut self, bytes: u64, may_go_on: impl Fn() -> ControlFlow<()>) -> ControlFlow<()> {
        let server = self.server;
        self.step = None;
        let end = self.rested.saturating_add(Duration::from_millis(bytes.saturating_mul(1000) / self.bytes_per_second));
        loop {
            may_go_on()?;
            let left = end.saturating_sub(server.clock.elapsed());
            if left.is_zero() {
                break;
            }
            std::thread::sleep(left.min(REST_MAX));
        }
        self.step = Some(server.pacer.step(Effort::DiskAndProcessor, || may_go_on().is_break()));
        self.rested = server.clock.elapsed();
        may_go_on()
    }
}
