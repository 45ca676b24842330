//! Tells the responses that waited while the leader was held up from those that came afterwards.
//!
//! Example: the leader's disk hangs for 6 s, and the others elect a successor. Then the leader reads their responses
//! from before the election. If it took them for contact, it would renew the leases of fenced brokers.
//!
//! So each of raft's heartbeats carries the number of the leader's pauses as its context, which the response repeats.

use std::collections::BTreeSet;
use std::time::Duration;

/// A successor needs 1.5 s to be elected and to fence a broker. Shorter waits do not count, because a series of them
/// would let no response count, and a busy disk would stop the publishes of all brokers.
pub(super) const PAUSE_MIN: Duration = Duration::from_secs(1);

/// The times when this server led, and was held up for so long that another one may have taken over.
#[derive(Debug, Default)]
pub(super) struct Pauses {
    count: u64,
    /// The voters that have answered no heartbeat from after the last pause.
    doubted: BTreeSet<u64>,
}

impl Pauses {
    pub(super) fn on_pause(&mut self, voters: &[u64]) {
        self.count += 1;
        self.doubted = voters.iter().copied().collect();
    }

    /// The context of a heartbeat that is sent now.
    pub(super) fn context(&self) -> [u8; 8] {
        self.count.to_be_bytes()
    }

    pub(super) fn on_response(&mut self, from: u64, context: &[u8]) {
        if context == self.context().as_slice() {
            self.doubted.remove(&from);
        }
    }

    /// Whether all responses of this voter may be from before the last pause.
    pub(super) fn doubts(&self, voter: u64) -> bool {
        self.doubted.contains(&voter)
    }

    pub(super) fn clear_doubts(&mut self) {
        self.doubted.clear();
    }
}
