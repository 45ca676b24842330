//! The commands that came with Kafka's protocol.

use liftbridge_types::{HostPort, StreamName};

use super::BrokerLife;

/// The feature level from which logs may hold Kafka's batches, and streams may get topic configs and more partitions.
pub const KAFKA_LEVEL: u32 = 7;

/// Gives a stream more partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddPartitions {
    /// The stream.
    pub name: StreamName,
    /// The number of partitions afterwards. So a repeated command adds none.
    pub partitions: u32,
}

/// Tells where Kafka's clients reach a broker. It holds until the broker registers again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdvertiseKafka {
    /// The broker.
    pub broker: BrokerLife,
    /// The address of each of its listeners.
    pub addresses: Vec<HostPort>,
}
