//! Reports servers that failed to authenticate.

use std::fmt::Display;

use metrics::counter;
use tracing::warn;

use crate::LogThrottle;
use crate::metrics::PEER_GREETINGS_REFUSED;

/// Counts all failures and logs at most one warning a minute. Such servers retry forever, and any client can cause
/// failures.
#[derive(Debug, Default)]
pub(crate) struct Strangers(LogThrottle);

impl Strangers {
    /// Reports a server that failed to authenticate. The names that it sent are not verified, so the warning quotes
    /// the reason.
    pub(crate) fn note(&self, reason: &dyn Display) {
        counter!(PEER_GREETINGS_REFUSED).increment(1);
        if self.0.is_due() {
            warn!(reason = ?reason.to_string(), "another server was not believed");
        }
    }
}
