//! The handle through which gRPC, HTTP and NATS call the broker. It hands each call to a module.

mod feature_level;
mod propose;

use std::sync::Arc;

use liftbridge_metadata_raft::{Partition as AgreedPartition, PartitionName, Stream};
use liftbridge_pool::ComputePool;
use liftbridge_types::{BrokerId, PartitionId, Timestamp};

use crate::cluster::CallTimeout;
use crate::node::Node;
use liftbridge_coordinator::SharedTables;

/// A running broker. Cheap to clone; every clone is the same broker.
#[derive(Clone, Debug)]
pub struct Broker {
    pub(crate) node: Arc<Node>,
    /// How long a caller of this handle waits for an answer.
    pub(crate) timeout: CallTimeout,
}

/// Declares the handle of each module, and the method of the broker that gives it. A module's files add its calls.
macro_rules! handles {
    ($($(#[$doc:meta])* $module:ident: $calls:ident;)*) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Debug)]
        pub struct $calls<'a> {
            pub(crate) broker: &'a Broker,
            pub(crate) node: &'a Arc<Node>,
        }

        impl Broker {
            $(#[$doc])*
            pub fn $module(&self) -> $calls<'_> {
                $calls { broker: self, node: &self.node }
            }
        }
    )*};
}

handles! {
    /// What publishers ask of a broker.
    publishing: PublishCalls;
    /// What readers ask of a broker.
    reading: ReadCalls;
    /// Creates, changes and deletes streams.
    streams: StreamCalls;
    /// Changes rules, users and quotas, and tells which of them the servers use.
    access: AccessCalls;
    /// Writes to the servers' own streams.
    own_streams: OwnStreamCalls;
    /// Gives this server's leaderships to others.
    leaderships: LeadershipCalls;
    /// Stores and fetches cursors, and the positions of consumer groups.
    cursors: CursorCalls;
    /// What members of consumer groups ask of a broker.
    groups: GroupCalls;
    /// Opens transactional names, and ends transactions.
    transactions: TransactionCalls;
    /// What members and operators of queues ask of a broker.
    queues: QueueCalls;
    /// The registry of schemas, and what listeners need to encode and decode.
    schemas: SchemaCalls;
    /// What links to other clusters ask of a broker.
    links: LinkCalls;
    /// What only the Kafka listener asks of a broker.
    kafka: KafkaCalls;
    /// What JetStream's API asks of a broker.
    jetstream: JetStreamCalls;
    /// What the MQTT listener and its operators ask of a broker.
    mqtt: MqttCalls;
    /// What the operators, the readers and the writers of Iceberg tables ask of a broker.
    tables: TableCalls;
    /// What operators ask of a broker: about streams, members, leaders, replicas and keys.
    admin: AdminCalls;
}

impl Broker {
    /// The handle on a node.
    pub(crate) fn of(node: Arc<Node>) -> Self {
        Self { node, timeout: CallTimeout::Unset }
    }

    /// The stream with this name, as the cluster has agreed on it.
    pub(crate) fn agreed(&self, name: &str) -> Option<Arc<Stream>> {
        self.node.member.metadata.state().streams().get(name).cloned()
    }

    /// One partition, and its name in the metadata.
    pub(crate) fn agreed_partition(&self, stream: &str, partition: i32) -> Option<(PartitionName, AgreedPartition)> {
        let (stream, partition) = (self.agreed(stream)?, PartitionId::from_wire(partition)?);
        let agreed = stream.partition(partition)?.clone();
        Some((PartitionName { stream: stream.name.clone(), stream_id: stream.id, partition }, agreed))
    }

    /// Whether a stream belongs to the servers, or will when they create it.
    pub fn is_servers_stream(&self, name: &str) -> bool {
        self.node.member.owns(name)
    }

    /// The most bytes of one message.
    pub fn message_bytes_max(&self) -> usize {
        self.node.replicas.host.message_bytes_max()
    }

    /// The tables and pools that all users share, for health, the metrics and the log.
    pub fn shared_tables(&self) -> &SharedTables {
        &self.node.shared_tables
    }

    /// The threads for all work whose cost a client chooses.
    pub fn compute(&self) -> &ComputePool {
        &self.node.compute
    }

    /// This broker's id. The id stored on the volume wins over an id that was configured later.
    pub fn id(&self) -> &BrokerId {
        &self.node.member.id
    }

    /// The time of most servers of its cluster. `None` while too few of them confirm it.
    pub fn confirmed_time(&self) -> Option<Timestamp> {
        self.node.replicas.cluster_clock.agreed_time()
    }

    /// The id of its cluster. No other cluster has the same one.
    pub fn cluster_id(&self) -> String {
        self.node.member.metadata.state().cluster_id().to_owned()
    }

    /// Waits until this server must stop, for example because it was removed from the cluster. Returns the reason in
    /// one line. The caller should then stop the server.
    pub async fn expelled(&self) -> String {
        self.node.member.expelled().await
    }
}

#[cfg(test)]
mod tests;
