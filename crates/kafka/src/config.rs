//! What the operator chooses for the listener.

use std::ops::RangeInclusive;
use std::sync::Arc;

use liftbridge_types::HostPort;

/// Returns the TLS configuration for a new connection. Certificates can change while the server runs.
pub type CurrentTls = Arc<dyn Fn() -> Arc<rustls::ServerConfig> + Send + Sync>;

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

/// The limits and times of groups. Times are milliseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupRules {
    /// How long the first rebalance of an empty group waits for more members.
    pub first_rebalance_delay_ms: i64,
    /// The session timeouts that members may choose.
    pub session_timeouts_ms: RangeInclusive<i32>,
    /// How long a group without members keeps its offsets.
    pub offsets_retention_ms: i64,
    /// The memory for the groups of one partition of `__kafka_groups`. One owner gets half of it at most.
    pub bytes_max: usize,
    /// The most bytes of one record there. The listener takes it from the broker.
    pub record_bytes_max: usize,
}

impl Default for GroupRules {
    /// Kafka's defaults, where it has any.
    fn default() -> Self {
        Self {
            first_rebalance_delay_ms: 3000,
            session_timeouts_ms: 6000..=1_800_000,
            offsets_retention_ms: 7 * 24 * 3_600_000,
            bytes_max: 128 * 1024 * 1024,
            record_bytes_max: 1024 * 1024,
        }
    }
}
