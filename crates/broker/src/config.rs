//! The settings that a broker starts with: limits and their defaults. The configuration file is read elsewhere.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_commitlog::{KeyRing, LogOptions, MasterKey, Volume};
use liftbridge_metadata_raft::ActivityEvent;
use liftbridge_partition::{HostConfig, PartitionLinks, ProducerLimits, StreamMetrics, SyncRules};
use liftbridge_types::{AckPolicy, BrokerId, StreamSettings};

use crate::archive_access::ArchiveConfig;
use crate::cluster_config::ClusterConfig;

/// A place to read master keys from.
pub trait KeySource: Send + Sync + fmt::Debug {
    /// Reads the current master keys. The last one encrypts new data. May block.
    ///
    /// # Errors
    /// Returns the reason in one line if the keys cannot be read. The line contains no key.
    fn read(&self) -> Result<Vec<MasterKey>, String>;
}

/// The settings that a broker starts with.
#[derive(Clone, Debug)]
pub struct BrokerConfig {
    /// The storage for all data. The caller makes sure that no other process uses it.
    pub volume: Arc<dyn Volume>,
    /// The id to use if this volume has none yet. An id that is already stored wins.
    pub server_id: BrokerId,
    /// The host clients are told to reach this broker at.
    pub advertised_host: String,
    /// The port clients are told to reach this broker at.
    pub advertised_port: u16,
    /// The Git commit that the program was built from, for its reports; `None` = unknown.
    pub revision: Option<&'static str>,
    /// The settings of streams whose creator did not set them. The cluster may agree on others.
    pub stream_defaults: StreamSettings,
    /// Options of the logs that are not stream settings, such as how densely the logs are indexed.
    pub log_options: LogOptions,
    /// The master keys for encrypted data. If streams are encrypted by default, the metadata is encrypted, too.
    pub keys: KeyRing,
    /// The source from which master keys are read again on request; `None` = they cannot change while the broker
    /// runs.
    pub key_source: Option<Arc<dyn KeySource>>,
    /// Identifies the current boot of the machine, in one line; `None` = unknown. If the machine has not rebooted
    /// since the last run, everything that was written is still there, even if it was never synced and however the
    /// process ended.
    pub boot_id: Option<String>,
    /// Most messages in one batch (`batch.max.messages`), at least 1.
    pub batch_messages_max: usize,
    /// How long a batch waits for more messages (`batch.max.time`); zero = not at all.
    pub batch_time_max: Duration,
    /// Most bytes of key, value and headers in one message (`clustering.replication.max.bytes`).
    pub message_bytes_max: usize,
    /// Most bytes of messages that wait to be stored, over all partitions (`limits.admission.bytes`). Beyond that,
    /// publishers wait.
    pub admission_bytes_max: usize,
    /// Most bytes of the newest messages kept in memory for subscribers near the end of a log, over all partitions.
    pub tail_bytes_max: usize,
    /// Most bytes of batches that subscriptions have read and not yet delivered, over all subscriptions
    /// (`limits.read.bytes`). Beyond that, each subscription holds only a few records, at least one.
    pub read_bytes_max: usize,
    /// The most memory for the subject indexes of JetStream streams.
    pub subjects_bytes_max: usize,
    /// Most subscriptions at once.
    pub subscriptions_max: usize,
    /// Threads that append and sync. This is also how many partitions can be written at the same time.
    pub log_workers: usize,
    /// How many file descriptors are set aside for logs.
    pub log_files_max: u64,
    /// When a log is synced beside its appends, and when by the journal.
    pub syncs: SyncRules,
    /// Threads that compact logs. This is also how many logs can be compacted at the same time.
    pub compactors: usize,
    /// How stored data is scrubbed for damage; `None` = damage is found only when data is read.
    pub scrub: Option<ScrubConfig>,
    /// The number of metadata commands after which a snapshot is taken.
    pub snapshot_threshold: u64,
    /// The number of snapshots kept.
    pub snapshot_retain: usize,
    /// Time without a publish or a read after which a partition's files and caches are closed.
    pub park_after: Duration,
    /// Most bytes of one partition that are sent to one follower and not yet confirmed. One batch is always allowed.
    pub replica_window_bytes: usize,
    /// How long members of consumer groups and their coordinators wait for each other.
    pub group_timeouts: GroupTimeouts,
    /// How much memory idempotent producers and message ids may take, and for how long.
    pub producers: ProducerLimits,
    /// How cursors are stored.
    pub cursors: CursorsConfig,
    /// Whether this server has a listener for Kafka's clients.
    pub has_kafka_listener: bool,
    /// The longest time for which this server's MQTT listener keeps a session. `None` if it has no such listener.
    pub mqtt_session_expiry_max: Option<Duration>,
    /// The limits and times of Kafka's groups.
    pub kafka_groups: liftbridge_groups::kafka::GroupRules,
    /// The memory for all states of queues.
    pub queues_bytes_max: u64,
    /// The most memory for the history of rates and lags. With 0 there is none.
    pub history_bytes_max: usize,
    /// The key hash of a new stream whose creator names none.
    pub key_hash: liftbridge_types::KeyHash,
    /// The registry of schemas.
    pub schemas: crate::SchemasConfig,
    /// The limits of transactions.
    pub transactions: liftbridge_transactions::Rules,
    /// How cluster events are published as activity; `None` = they are not.
    pub activity: Option<ActivityConfig>,
    /// Which streams have metrics of their own (`metrics.streams`).
    pub stream_metrics: StreamMetrics,
    /// The settings as a member of a cluster.
    pub cluster: ClusterConfig,
    /// The object store.
    pub archive: ArchiveConfig,
}

impl BrokerConfig {
    /// The defaults, on this volume.
    pub fn new(volume: Arc<dyn Volume>, server_id: BrokerId) -> Self {
        Self {
            volume,
            server_id,
            advertised_host: "localhost".to_owned(),
            advertised_port: 9292,
            revision: None,
            stream_defaults: StreamSettings::default(),
            log_options: LogOptions::default(),
            keys: KeyRing::default(),
            key_source: None,
            boot_id: None,
            batch_messages_max: 1024,
            batch_time_max: Duration::ZERO,
            message_bytes_max: 1024 * 1024,
            admission_bytes_max: 64 * 1024 * 1024,
            tail_bytes_max: 64 * 1024 * 1024,
            read_bytes_max: 128 * 1024 * 1024,
            subjects_bytes_max: 512 * 1024 * 1024,
            subscriptions_max: 65_536,
            log_workers: 16,
            log_files_max: u64::MAX,
            syncs: SyncRules::default(),
            compactors: 1,
            scrub: Some(ScrubConfig::default()),
            snapshot_threshold: 8192,
            snapshot_retain: 2,
            park_after: Duration::from_secs(10),
            replica_window_bytes: 2 * 1024 * 1024,
            group_timeouts: GroupTimeouts::default(),
            producers: ProducerLimits::default(),
            cursors: CursorsConfig::default(),
            has_kafka_listener: false,
            mqtt_session_expiry_max: None,
            kafka_groups: liftbridge_groups::kafka::GroupRules::without_listener(),
            queues_bytes_max: 64 * 1024 * 1024,
            history_bytes_max: 32 * 1024 * 1024,
            key_hash: liftbridge_types::KeyHash::default(),
            schemas: crate::SchemasConfig::default(),
            transactions: liftbridge_transactions::Rules::default(),
            activity: None,
            stream_metrics: StreamMetrics::default(),
            cluster: ClusterConfig::default(),
            archive: ArchiveConfig::default(),
        }
    }

    /// The part of these settings that the partitions need.
    pub(crate) fn of_partitions(&self) -> HostConfig {
        HostConfig {
            volume: Arc::clone(&self.volume),
            links: Arc::clone(&self.cluster.peers) as Arc<dyn PartitionLinks>,
            archive: None,
            log_options: self.log_options,
            keys: self.keys.clone(),
            boot_id: self.boot_id.clone(),
            batch_messages_max: self.batch_messages_max,
            batch_time_max: self.batch_time_max,
            message_bytes_max: self.message_bytes_max,
            admission_bytes_max: self.admission_bytes_max,
            tail_bytes_max: self.tail_bytes_max,
            read_bytes_max: self.read_bytes_max,
            subjects_bytes_max: self.subjects_bytes_max,
            subscriptions_max: self.subscriptions_max,
            log_workers: self.log_workers,
            log_files_max: self.log_files_max,
            syncs: self.syncs,
            compactors: self.compactors,
            scrub_bytes_per_second: self.scrub.unwrap_or_default().bytes_per_second,
            park_after: self.park_after,
            replica_window_bytes: self.replica_window_bytes,
            replica_lag_max: self.cluster.replica_lag_max,
            stream_metrics: self.stream_metrics,
            producers: self.producers,
        }
    }
}

/// How stored data is scrubbed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScrubConfig {
    /// Most bytes read in a second, at least 1.
    pub bytes_per_second: u64,
    /// Time from the beginning of one round to the beginning of the next. If a round takes longer, the next one
    /// follows at once.
    pub interval: Duration,
}

impl Default for ScrubConfig {
    fn default() -> Self {
        Self { bytes_per_second: 16 * 1024 * 1024, interval: Duration::from_secs(7 * 24 * 60 * 60) }
    }
}

/// How long members and their coordinator wait for each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupTimeouts {
    /// How long a member may be silent before it is put out of its group.
    pub consumer: Duration,
    /// How long members wait for their coordinator before they report it.
    pub coordinator: Duration,
}

impl Default for GroupTimeouts {
    fn default() -> Self {
        Self { consumer: Duration::from_secs(15), coordinator: Duration::from_secs(15) }
    }
}

/// How cursors are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CursorsConfig {
    /// The number of partitions of the stream when it is created; 0 = it is not created.
    pub partitions: u32,
    /// The number of replicas of each partition. In a smaller cluster, every broker has one.
    pub replicas: u32,
}

impl Default for CursorsConfig {
    /// No cursors.
    fn default() -> Self {
        Self { partitions: 0, replicas: 3 }
    }
}

/// How activity is published.
#[derive(Clone, Copy, Debug)]
pub struct ActivityConfig {
    /// How long publishing one event may take.
    pub publish_timeout: Duration,
    /// Which acknowledgement to wait for before the next event is published.
    pub ack_policy: AckPolicy,
    /// Encodes an event for clients.
    pub encode: fn(&ActivityEvent) -> Bytes,
}
