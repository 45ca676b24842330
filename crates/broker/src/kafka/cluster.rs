//! The servers and the streams of the cluster, as Kafka's clients need to know them.

use std::sync::Arc;

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::{AdvertiseKafka, Balancing, BrokerLife, Command, KAFKA_LEVEL, Move, Stream};
use liftbridge_partition::MetadataUnavailable;
use liftbridge_types::{BrokerId, HostPort, PartitionId, StreamId, StreamSettings, Timestamp};
use thiserror::Error;

use crate::broker::KafkaCalls;
use crate::errors::LevelNotReached;

/// A server of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KafkaNode {
    /// Its number. It belongs to the server's data directory, and no other server ever gets it.
    pub number: i32,
    /// Its id.
    pub id: BrokerId,
    /// Its rack, if one is configured.
    pub rack: Option<String>,
    /// Whether the cluster hears from it.
    pub is_live: bool,
    /// The address of each of its Kafka listeners.
    pub addresses: Vec<HostPort>,
}

/// The cluster does not know this server's Kafka listeners yet.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum AdvertiseError {
    /// Some server could not read Kafka's batches.
    #[error(transparent)]
    Level(#[from] LevelNotReached),
    /// The cluster cannot decide at the moment.
    #[error(transparent)]
    Metadata(MetadataUnavailable),
}

impl KafkaCalls<'_> {
    /// The cluster's feature level. It decides which requests clients are offered.
    pub fn feature_level(self) -> u32 {
        self.node.member.metadata.state().feature_level()
    }

    /// Tells the cluster where Kafka's clients reach this server. No Kafka batch may be published before this succeeds.
    ///
    /// # Errors
    /// See [`AdvertiseError`]. The caller should try again.
    #[boxed]
    pub async fn advertise(self, addresses: Vec<HostPort>) -> Result<(), AdvertiseError> {
        self.broker.check_level(KAFKA_LEVEL)?;
        let member = &self.node.member;
        let broker = BrokerLife { id: member.id.clone(), incarnation: member.incarnation().unwrap_or_default() };
        let reached = self.broker.reach(Command::AdvertiseKafka(AdvertiseKafka { broker, addresses })).await;
        reached.map_err(|error| error.translate(AdvertiseError::Metadata, |_| None))
    }

    /// All servers, by id.
    pub fn nodes(self) -> Vec<KafkaNode> {
        let (member, state) = (&self.node.member, self.node.member.metadata.state());
        let nodes = state.brokers().iter().filter_map(|(id, broker)| {
            Some(KafkaNode {
                number: i32::try_from(broker.raft_id?.get()).ok()?,
                id: id.clone(),
                rack: broker.rack.clone(),
                is_live: !broker.fenced || *id == member.id,
                addresses: broker.kafka_addresses.clone(),
            })
        });
        nodes.collect()
    }

    /// The number by which Kafka's clients know a server.
    pub fn node_number(self, id: &BrokerId) -> Option<i32> {
        i32::try_from(self.node.member.metadata.state().brokers().get(id)?.raft_id?.get()).ok()
    }

    /// The stream with this name. The caller decides what its client may learn of it.
    pub fn stream(self, name: &str) -> Option<Arc<Stream>> {
        self.broker.agreed(name)
    }

    /// The stream with this id, as far as this server has opened it.
    pub fn stream_by_id(self, id: StreamId) -> Option<Arc<Stream>> {
        self.stream(self.node.replicas.streams.get_by_id(id)?.name.as_str()).filter(|stream| stream.id == id)
    }

    /// Like [`Self::stream`], but waits a moment for a stream that a client may just have created on another server.
    #[boxed]
    pub async fn awaited_stream(self, name: &str) -> Option<Arc<Stream>> {
        self.node.replicas.hear_of_stream(name).await;
        self.stream(name)
    }

    /// All streams, by name.
    pub fn streams(self, _request: &Authorized<()>) -> Vec<Arc<Stream>> {
        self.node.member.metadata.streams().1
    }

    /// The queued or running move of a partition. The caller decides what its client may learn of it.
    pub fn move_of(self, stream: StreamId, partition: PartitionId) -> Option<Move> {
        self.node.member.metadata.state().moves().get(stream, partition).cloned()
    }

    /// The limits of moves.
    pub fn balancing(self) -> Balancing {
        self.node.member.metadata.state().balancing()
    }

    /// The settings of streams that have none of their own.
    pub fn stream_defaults(self) -> StreamSettings {
        self.node.replicas.defaults.applied().streams.clone()
    }

    /// The most bytes of one message.
    pub fn message_bytes_max(self) -> usize {
        self.node.replicas.host.message_bytes_max()
    }

    /// The size of each replica of a stream on this server, by partition.
    pub fn stored_bytes(self, _request: &Authorized<()>, stream: StreamId) -> Vec<(i32, u64)> {
        let Some(stream) = self.node.replicas.streams.get_by_id(stream) else { return Vec::new() };
        stream.replicas().map(|replica| (replica.route().partition.to_wire(), replica.stored_bytes())).collect()
    }

    /// The time of this server's clock.
    pub fn now(self) -> Timestamp {
        self.node.replicas.clock.now()
    }
}
