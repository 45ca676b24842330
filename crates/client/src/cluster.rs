//! What the client knows of the cluster, and how it reaches the brokers.
//!
//! This module keeps the descriptions of brokers, streams and partitions, opens connections, and chooses the broker
//! for each call.

mod address;
mod batch_support;
mod connections;
mod connector;
mod known_stream;
mod metadata_cache;
mod reach;
mod routing;
mod shared_refreshes;
mod silence_watch;
mod tls_options;

use liftbridge_types::{Offset, PartitionId, Timestamp};

pub(crate) use address::Address;
pub(crate) use batch_support::BatchSupport;
pub use connections::LinksClient;
pub(crate) use connections::{
    AccessClient, AdminClient, ApiClient, ArchiveClient, AuthClient, BatchesClient, Connections, LoginClient,
    OperationsClient, ProducersClient, QueuesClient, SchemasClient, Service, TransactionsClient,
};
use known_stream::{KnownStream, MetadataAnswer};
pub(crate) use metadata_cache::MetadataCache;
pub(crate) use reach::Reach;
pub(crate) use routing::{PARTITIONS_AGE_MAX, Read, Router};
pub use tls_options::TlsOptions;

/// A cluster as one of its brokers described it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterMetadata {
    /// The brokers that are up. A broker that is down is missing.
    pub brokers: Vec<BrokerInfo>,
    /// The streams asked for, ordered by name.
    pub streams: Vec<StreamInfo>,
}

/// A broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerInfo {
    /// Its id.
    pub id: String,
    /// The host clients reach it at.
    pub host: String,
    /// The port clients reach it at.
    pub port: u16,
    /// How many partitions it keeps that are not paused.
    pub partition_count: u32,
    /// How many of them it leads.
    pub leader_count: u32,
}

/// A stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamInfo {
    /// Its name.
    pub name: String,
    /// The subject it is attached to.
    pub subject: String,
    /// When it was created; `None` when the server does not report it.
    pub created_at: Option<Timestamp>,
    /// Its partitions, by number.
    pub partitions: Vec<PartitionInfo>,
}

impl StreamInfo {
    /// The partition with this number.
    pub fn partition(&self, id: PartitionId) -> Option<&PartitionInfo> {
        self.partitions.iter().find(|partition| partition.id == id)
    }
}

/// A partition. Its offsets are those of the replica on the broker that answered, or 0 when that broker has none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionInfo {
    /// Its number.
    pub id: PartitionId,
    /// The broker that leads it; `None` while it has no leader.
    pub leader: Option<String>,
    /// The brokers that keep it, ordered by id.
    pub replicas: Vec<String>,
    /// Those of them that have everything committed, ordered by id.
    pub isr: Vec<String>,
    /// The end of the committed messages: the offset after the newest message that subscribers get.
    pub high_watermark: Offset,
    /// The end of the log: the offset that the next message gets. Markers of transactions and messages that subscribers
    /// do not get may lie behind it.
    pub log_end: Offset,
    /// Whether it is paused until the next publish.
    pub paused: bool,
    /// Whether it refuses publishes.
    pub readonly: bool,
    /// When it received messages.
    pub messages_received: EventTimes,
    /// When it was paused or resumed.
    pub pause_changes: EventTimes,
    /// When it was made read-only or writable.
    pub readonly_changes: EventTimes,
}

/// The first and the latest time of an event; `None` = it never happened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EventTimes {
    /// The first time.
    pub first: Option<Timestamp>,
    /// The latest time.
    pub latest: Option<Timestamp>,
}
