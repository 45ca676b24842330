//! The metrics of the attachment.

use metrics::{Counter, Gauge, Unit};

use crate::dropped::describe_dropped;

const CONNECTED: &str = "liftbridge_nats_connected";
const MESSAGES_IN: &str = "liftbridge_nats_messages_in_total";
const MESSAGES_OUT: &str = "liftbridge_nats_messages_out_total";

/// Registers the descriptions of the metrics.
pub(super) fn describe() {
    metrics::describe_gauge!(CONNECTED, Unit::Count, "1 while there is a connection to a NATS server, else 0.");
    metrics::describe_counter!(MESSAGES_IN, Unit::Count, "Messages that came from NATS servers for partitions.");
    metrics::describe_counter!(MESSAGES_OUT, Unit::Count, "Messages and acknowledgements sent to NATS servers.");
    describe_dropped();
}

pub(super) fn connected() -> Gauge {
    metrics::gauge!(CONNECTED)
}

pub(super) fn messages_in() -> Counter {
    metrics::counter!(MESSAGES_IN)
}

pub(super) fn messages_out() -> Counter {
    metrics::counter!(MESSAGES_OUT)
}
