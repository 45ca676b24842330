//! Translates ack policies between the types of the broker and those of the API.

use liftbridge_proto::api;
use liftbridge_types::AckPolicy;

/// The policy in the form that enveloped messages and acknowledgements have.
pub(crate) fn to_wire(policy: AckPolicy) -> api::AckPolicy {
    match policy {
        AckPolicy::Leader => api::AckPolicy::Leader,
        AckPolicy::All => api::AckPolicy::All,
        AckPolicy::None => api::AckPolicy::None,
    }
}

/// The policy of an enveloped message.
pub(crate) fn from_wire(policy: api::AckPolicy) -> AckPolicy {
    match policy {
        api::AckPolicy::Leader => AckPolicy::Leader,
        api::AckPolicy::All => AckPolicy::All,
        api::AckPolicy::None => AckPolicy::None,
    }
}
