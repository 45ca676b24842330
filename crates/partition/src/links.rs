//! The interface through which a partition reaches its replicas on other servers. The broker implements it and has
//! the sockets.

use std::fmt;

use liftbridge_replication::Message;
use liftbridge_types::{BrokerId, PartitionId, StreamId};

/// A message between the leader and a follower of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionMessage {
    /// The id of the stream.
    pub stream: StreamId,
    /// The partition.
    pub partition: PartitionId,
    /// The message itself.
    pub message: Message,
}

/// The connections to the other replicas. None of the methods blocks.
pub trait PartitionLinks: fmt::Debug + Send + Sync + 'static {
    /// Sends a message. It may be lost, above all if the peer is slow or its link is down, so a sender that needs
    /// an answer asks again. Messages of one partition that reach a peer arrive in the order in which they were
    /// sent.
    fn send(&self, to: &BrokerId, message: PartitionMessage);

    /// Whether there is a connection to the peer.
    fn is_linked(&self, to: &BrokerId) -> bool;
}

/// The links of a server without peers: each partition has one replica.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoLinks;

impl PartitionLinks for NoLinks {
    fn send(&self, _to: &BrokerId, _message: PartitionMessage) {}

    fn is_linked(&self, _to: &BrokerId) -> bool {
        false
    }
}
