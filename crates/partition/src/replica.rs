//! This partition's role among its replicas: leading, following, or waiting for a leader.

mod change_of_role;
mod following;
mod leading;
mod lease;
mod metadata_change;
mod producer_handover;
mod replicating;
mod request_queue;
mod role;

pub(crate) use leading::Leading;
pub(crate) use lease::Lease;
pub use lease::LeaseChange;
pub use metadata_change::{MetadataChange, MetadataRequest};
pub(crate) use replicating::TROUBLE_RETRY;
pub use request_queue::MetadataRequests;
pub(crate) use request_queue::{RequestSender, request_queue};
pub(crate) use role::{Replica, RoleHere};
