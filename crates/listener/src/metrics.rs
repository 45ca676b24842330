//! The names, meanings and labels of all metrics of this crate.

use metrics::{Gauge, describe_counter, describe_gauge};

/// Connections that are open. Label: `listener`, `grpc`, `http` or `peer`.
pub(crate) const CONNECTIONS: &str = "liftbridge_connections";
/// Connections that were turned away. Labels: `listener`; `reason`, `limit`, `handshake_failed` or `handshake_timeout`.
pub(crate) const CONNECTIONS_REFUSED: &str = "liftbridge_connections_refused_total";

/// Registers a description of each metric.
pub fn describe_metrics() {
    describe_gauge!(CONNECTIONS, "Open connections, by listener.");
    describe_counter!(CONNECTIONS_REFUSED, "Connections turned away, by listener and reason.");
}

/// Increases a gauge by one until it is dropped.
#[derive(Debug)]
pub struct Counted(Gauge);

impl Counted {
    /// Counts one more in this gauge.
    pub fn new(gauge: Gauge) -> Self {
        gauge.increment(1.0);
        Self(gauge)
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.decrement(1.0);
    }
}
