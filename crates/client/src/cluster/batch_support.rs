//! Which servers lack the service `liftbridge.v1.Batches`: the Go server, and earlier releases of this one.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::cluster::Address;

/// How long the client remembers that a server lacks the service. The server may be upgraded.
const MEMORY_TIME: Duration = Duration::from_secs(60);

/// The servers that lack the service, each with the time at which it said so.
#[derive(Debug, Default)]
pub(crate) struct BatchSupport(Mutex<HashMap<Address, Instant>>);

impl BatchSupport {
    /// Whether the service is worth a try at this server.
    pub(crate) fn is_expected_at(&self, address: &Address) -> bool {
        self.0.lock().get(address).is_none_or(|noted| noted.elapsed() >= MEMORY_TIME)
    }

    /// Notes that this server has answered a call of the service with `UNIMPLEMENTED`.
    pub(crate) fn note_missing_at(&self, address: &Address) {
        let mut missing = self.0.lock();
        missing.retain(|_, noted| noted.elapsed() < MEMORY_TIME);
        missing.insert(address.clone(), Instant::now());
    }
}
