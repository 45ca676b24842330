//! What the operator chooses for the listener.

use liftbridge_groups::kafka::GroupRules;
use liftbridge_types::HostPort;

/// The settings of the listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KafkaConfig {
    /// One for each network from which clients come. All servers list their networks in the same order.
    pub listeners: Vec<ListenerAddresses>,
    /// The most connections, over all listeners.
    pub connections_max: usize,
    /// The most bytes of one request.
    pub request_bytes_max: usize,
    /// For topics whose creator leaves these to the server.
    pub topics: TopicDefaults,
    /// For groups.
    pub groups: GroupRules,
}

/// The addresses of one listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenerAddresses {
    /// Where it listens.
    pub bind: HostPort,
    /// Where its clients are sent. The port 0 stands for the one on which it listens.
    pub advertised: HostPort,
}

/// How topics are created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicDefaults {
    /// Whether a client's question about an unknown topic may create it.
    pub is_auto_created: bool,
    /// The number of partitions.
    pub partitions: u32,
    /// The number of replicas, as far as the cluster has servers.
    pub replicas: u32,
}
