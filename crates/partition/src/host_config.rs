//! The parameters of a `PartitionHost`, with their defaults.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_commitlog::{JournalOptions, KeyRing, LogOptions, Volume};

use crate::archive_reads::ArchiveReads;
use crate::links::{NoLinks, PartitionLinks};
use crate::producers::ProducerLimits;
use crate::traffic::StreamMetrics;

/// The parameters that all partitions of a server share.
#[derive(Clone, Debug)]
pub struct HostConfig {
    /// The volume that holds all files.
    pub volume: Arc<dyn Volume>,
    /// The links to the replicas on other servers.
    pub links: Arc<dyn PartitionLinks>,
    /// Reads the messages that have left the disk; `None` = there are none.
    pub archive: Option<Arc<dyn ArchiveReads>>,
    /// The log options that the settings of a stream do not cover, such as how densely logs are indexed.
    pub log_options: LogOptions,
    /// The master keys of encrypted streams.
    pub keys: KeyRing,
    /// The id of the machine's present boot, one line; `None` = it is not known.
    pub boot_id: Option<String>,
    /// Most messages in one batch, at least 1.
    pub batch_messages_max: usize,
    /// How long a batch waits for more messages; zero = not at all.
    pub batch_time_max: Duration,
    /// Most bytes of key, value and headers in one message.
    pub message_bytes_max: usize,
    /// Most bytes of messages that wait to be stored, over all partitions. Publishers beyond that wait.
    pub admission_bytes_max: usize,
    /// Most bytes of the newest messages kept in memory for readers near the end, over all partitions.
    pub tail_bytes_max: usize,
    /// Most bytes of batches that all subscriptions together have read and not yet delivered. Beyond that, each
    /// subscription holds only a few records, at least one.
    pub read_bytes_max: usize,
    /// The most memory for the subject indexes of JetStream streams.
    pub subjects_bytes_max: usize,
    /// How much partitions remember of producers and message ids.
    pub producers: ProducerLimits,
    /// Most subscriptions at once.
    pub subscriptions_max: usize,
    /// Threads that append and sync. As many partitions can be written at the same time.
    pub log_workers: usize,
    /// How many file descriptors are set aside for logs.
    pub log_files_max: u64,
    /// When a log is synced beside its appends, and when by the journal.
    pub syncs: SyncRules,
    /// Threads that compact logs. As many logs can be compacted at the same time.
    pub compactors: usize,
    /// Most bytes read in a second by a search for damage.
    pub scrub_bytes_per_second: u64,
    /// Time without a publish or a read after which a partition's files and caches are closed.
    pub park_after: Duration,
    /// Most unconfirmed bytes of one partition on their way to one follower. One batch may exceed the limit.
    pub replica_window_bytes: usize,
    /// How long a replica may lag behind and still count as in sync.
    pub replica_lag_max: Duration,
    /// Which streams have metrics of their own.
    pub stream_metrics: StreamMetrics,
}

impl HostConfig {
    /// The defaults for this volume, without other servers.
    pub fn new(volume: Arc<dyn Volume>) -> Self {
        Self {
            volume,
            links: Arc::new(NoLinks),
            archive: None,
            log_options: LogOptions::default(),
            keys: KeyRing::default(),
            boot_id: None,
            batch_messages_max: 1024,
            batch_time_max: Duration::ZERO,
            message_bytes_max: 1024 * 1024,
            admission_bytes_max: 64 * 1024 * 1024,
            tail_bytes_max: 64 * 1024 * 1024,
            read_bytes_max: 128 * 1024 * 1024,
            subjects_bytes_max: 512 * 1024 * 1024,
            producers: ProducerLimits::default(),
            subscriptions_max: 65_536,
            log_workers: 16,
            log_files_max: u64::MAX,
            syncs: SyncRules::default(),
            compactors: 1,
            scrub_bytes_per_second: 16 * 1024 * 1024,
            park_after: Duration::from_secs(10),
            replica_window_bytes: 2 * 1024 * 1024,
            replica_lag_max: Duration::from_secs(15),
            stream_metrics: StreamMetrics::default(),
        }
    }
}

/// Which syncs go through the journal, and how large that grows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SyncRules {
    /// The sizes of the journal. A sync that is too large for an entry runs beside the turns.
    pub journal: JournalOptions,
    /// The most bytes of entries in the journal's ring. A small disk gets a smaller ring.
    pub ring_bytes_max: u64,
}

impl Default for SyncRules {
    fn default() -> Self {
        let mut journal = JournalOptions::default();
        journal.entry_bytes_max = 256 * 1024;
        Self { journal, ring_bytes_max: 1024 * 1024 * 1024 }
    }
}
