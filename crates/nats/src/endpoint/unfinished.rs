//! The memory and the deadline of a message that has arrived in part.

use liftbridge_gate::GateSession;
use liftbridge_pool::{Claim, Full, ReadDeadline, TooSlow};
use tokio::time::{sleep_until, timeout};

use crate::input::ROOM_BYTES_MAX;

/// A buffer is at most this many times as large as what has arrived.
const GROWTH: usize = 4;

/// A message that is larger than one read.
#[derive(Debug)]
pub(crate) struct Unfinished {
    claim: Claim,
    read_deadline: ReadDeadline,
    arrived_bytes: usize,
}

impl Unfinished {
    /// Whether a message of this size has to be counted.
    pub(crate) fn is_needed_for(bytes: usize) -> bool {
        bytes > ROOM_BYTES_MAX
    }

    pub(crate) fn new(gate_session: &GateSession) -> Self {
        Self {
            claim: gate_session.claim(),
            read_deadline: ReadDeadline::new(gate_session.request_time()),
            arrived_bytes: 0,
        }
    }

    /// Waits for room for the next bytes of the message. Returns how many these may be. Cancel safe.
    pub(crate) async fn grow(
        &mut self,
        gate_session: &GateSession,
        arrived: usize,
        missing: usize,
    ) -> Result<usize, Full> {
        self.read_deadline.on_bytes(arrived.saturating_sub(std::mem::replace(&mut self.arrived_bytes, arrived)));
        if arrived >= self.claim.size() {
            let size = (arrived + missing).min(ROOM_BYTES_MAX.max(GROWTH * arrived));
            if !self.claim.try_resize(size) {
                let time = gate_session.request_time();
                timeout(time, self.claim.grow_until_complete(size)).await.map_err(|_| self.claim.refuse())?;
                // The wait was not the client's fault.
                self.read_deadline = ReadDeadline::new(time);
            }
        }
        Ok(self.claim.size() - arrived)
    }

    /// Returns when the message has missed its deadline.
    pub(crate) async fn overdue(&self) {
        sleep_until(self.read_deadline.deadline()).await;
        TooSlow::of(self.claim.owner());
    }
}
