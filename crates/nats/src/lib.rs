//! Connects NATS and streams. A message that a NATS client publishes on a stream's subject is stored. A message
//! that is published through the API reaches NATS subscribers.
//!
//! The crate has the envelope format, the way from a NATS message to the partitions on its subject, and the way of
//! acknowledgements back to their senders. It connects to existing NATS servers, or provides an endpoint itself
//! where there are none. It does not depend on gRPC, log files or Raft.
//!
//! # One message from NATS
//!
//! `arrival` tells enveloped messages from plain ones and finds out whether the publisher wants an answer. There are
//! two ways in:
//!
//! - **NATS servers outside of the cluster** (`attachment/`). The leader of each partition has a subscription there:
//!   the broker's `subject_subscribers` say which partitions these are, and `message_connection` has one connection and
//!   one task for all of them. A leader that is not attached has this connection through a server that is (`tunnels`).
//! - **An endpoint of the cluster** (`endpoint/`). Its `SubjectSink` finds the partitions in the broker's table of
//!   `subjects` and hands the message to their leaders. Servers that are attached to this endpoint know it by the
//!   cluster's id in its greeting, and make no subscriptions.
//!
//! Both hand over bursts (`broker/publish/bursts`). From there on it is a publish like any other, whose outcome `acks`
//! sends back. In the other direction, the broker tells its `ExternalSubscribers` what the API publishes.
//!
//! Invariant: a partition has each message once, whichever way it came. What the cluster sends to NATS is marked and
//! numbered, and each of its own subscriptions and endpoints passes over it once. What comes through a subscription is
//! stored under the leadership that made it, or not at all.
//!
//! # Invariants of the endpoint
//!
//! - The publishing connection hands a message to the subscribers itself. It only takes the lock of one subscriber's
//!   queue at a time.
//! - Output for a client is written soon: a task flushes it before it waits for anything.
//! - What came from another server's endpoint never travels on; each server that is linked knows all interest there is
//!   here, or is told the rest of it from moment to moment.
//! - What its publisher may not publish is neither heard nor stored.

mod ack_policy;
mod acks;
mod arrival;
mod atomic_batches;
mod attached_servers;
mod attachment;
mod dropped;
mod endpoint;
pub mod envelope;
mod external_subscribers;
mod headers;
mod input;
mod jetstream;
mod message_sink;
mod network;
mod own_messages;
mod questions;
mod sender;
mod subject_sink;
#[cfg(test)]
mod testing;
mod tunnels;
mod words;

pub use arrival::ACK_HEADER;
pub use atomic_batches::AtomicBatches;
pub use attached_servers::AttachedServers;
pub use attachment::{
    AttachError, Attachment, AttachmentConfig, Credentials, NatsDiscovery, Secret, TlsFiles, UnattachedServer,
};
pub use endpoint::{
    AdvertisedAddress, Authorization, Endpoint, EndpointConfig, EndpointError, EndpointLimits, EndpointSecret,
    EndpointTls, EndpointUser, HandshakeFirst, NATS_SERVER, NatsMessage, Outlet, Permissions, Receivers, SinkFactory,
    SubjectRules, Subscribers,
};
pub use external_subscribers::NatsSubscribers;
pub use jetstream::{API_LEVEL, ApiClient, ApiError, ApiSession, extend_header_block, write_header_block};
pub use message_sink::{Forbidden, MessageSink, Published, Waiting};
pub use network::Network;
pub use sender::Sender;
pub use subject_sink::SubjectSink;
pub use tunnels::Tunnels;

/// Logs an event that may happen thousands of times a second at most every ten seconds.
type LogThrottle = liftbridge_listener_core::LogThrottle<10>;
