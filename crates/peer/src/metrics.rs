//! The names, meanings and labels of all metrics of this crate.

use metrics::describe_counter;

/// Messages to other servers that were dropped. Label: `reason`, which is `down` when there is no connection and
/// `full` when too much is waiting already.
pub(crate) const PEER_MESSAGES_DROPPED: &str = "liftbridge_peer_messages_dropped_total";
/// Invalid messages from other servers.
pub(crate) const PEER_MESSAGES_MALFORMED: &str = "liftbridge_peer_messages_malformed_total";
/// Failed authentications between servers, on either side. The other server had a wrong secret, a certificate for
/// another name, or a certificate that no authority of the cluster has signed.
pub(crate) const PEER_GREETINGS_REFUSED: &str = "liftbridge_peer_greetings_refused_total";

/// Registers a description of each metric.
pub fn describe_metrics() {
    describe_counter!(PEER_MESSAGES_DROPPED, "Messages to other servers that were dropped, by reason.");
    describe_counter!(PEER_MESSAGES_MALFORMED, "Messages of other servers that make no sense.");
    describe_counter!(PEER_GREETINGS_REFUSED, "Other servers that were not believed.");
}
