//! Connects NATS and streams. A message that a NATS client publishes on a stream's subject is stored. A message
//! that is published through the API reaches NATS subscribers.
//!
//! The crate has the envelope format, the way from a NATS message to the partitions on its subject, and the way of
//! acknowledgements back to their senders. It connects to existing NATS servers, or provides an endpoint itself
//! where there are none. It does not depend on gRPC, log files or Raft.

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
mod log_throttle;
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
    EndpointTls, EndpointUser, HandshakeFirst, Permissions, SinkFactory, SubjectRules,
};
pub use external_subscribers::NatsSubscribers;
pub use message_sink::{Forbidden, MessageSink, Published, Waiting};
pub use network::Network;
pub use sender::Sender;
pub use subject_sink::SubjectSink;
pub use tunnels::Tunnels;
