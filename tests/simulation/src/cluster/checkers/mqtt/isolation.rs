//! Rules for a server with a stalled subscriber, in a cluster without other faults.

use std::time::Duration;

use super::{History, Verdict};

/// How long after its ack a message may reach a subscriber that reads.
const DELAY_MAX: Duration = Duration::from_secs(1);
/// The 1 MiB of unsent messages that a session may have, and room for the packets that are being written.
const DELIVERY_BYTES_MAX: usize = 3 * 512 * 1024;

/// A subscriber that reads gets each message in time.
pub(in crate::cluster) fn check_not_delayed(history: &History, client: &str, now: Duration) -> Verdict {
    let subscription = &history.subscriptions[client];
    for (&number, &acked_at) in &history.acked_at {
        let received_at = subscription.streamed().find(|it| it.number == number).map_or(now, |it| it.at);
        if history.topic(number).starts_with(subscription.prefix) && received_at > acked_at + DELAY_MAX {
            return Err(format!("a stalled subscriber delays {} for {client}", history.describe(number)));
        }
    }
    Ok(())
}

/// The memory for deliveries does not grow with the backlog.
pub(in crate::cluster) fn check_memory(delivery_bytes: usize) -> Verdict {
    if delivery_bytes > DELIVERY_BYTES_MAX {
        return Err(format!("a stalled subscriber makes its server hold {delivery_bytes} bytes"));
    }
    Ok(())
}
