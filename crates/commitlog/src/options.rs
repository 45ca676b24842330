//! The options of a log, with their defaults.

use std::time::Duration;

use liftbridge_types::{StreamCompression, SyncPolicy};

/// How much a log keeps. Retention removes the oldest records first. See [`LimitRule`] for how exact it is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RetentionLimits {
    /// Maximum bytes of batches. `None` = no limit.
    pub bytes: Option<u64>,
    /// Maximum number of records. `None` = no limit.
    pub messages: Option<u64>,
    /// A segment is removed once its newest record is older than this. `None` = no limit.
    pub age: Option<Duration>,
}

/// What a limit on bytes or records in [`RetentionLimits`] means.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum LimitRule {
    /// Whole segments are removed until the rest is within the limit. Large segments can leave almost nothing.
    #[default]
    WholeSegments,
    /// The log keeps at most the limit, and at least three quarters of it, give or take a batch.
    AtMost,
    /// The log keeps at least the limit, as a partition of Kafka does.
    AtLeast,
}

/// How a log removes its oldest records. See [`CommitLog::set_removal_rules`](crate::CommitLog::set_removal_rules).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RemovalRules {
    /// What [`RetentionLimits::bytes`] means.
    pub bytes: LimitRule,
    /// What [`RetentionLimits::messages`] means.
    pub messages: LimitRule,
    /// Whether the log frees the part of a segment that lies before its start, by punching a hole into the file.
    /// Release 0.1.3 of this library reads such a log, but never compacts that segment. Default: false.
    pub punches_holes: bool,
}

/// How a log is compacted. Compaction keeps only the newest record of each key. With the defaults, every record can
/// be compacted, and a pass starts once half of the compactable bytes are new.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionOptions {
    /// Every record stays at least this long. Default: zero.
    pub lag_min: Duration,
    /// A record waits at most this long for compaction, even if too few new records exist to start a pass. `None` =
    /// no limit, the default.
    pub lag_max: Option<Duration>,
    /// A pass starts once this percentage of the compactable log is new since the last pass. Default: 50.
    pub dirty_percent_min: u8,
    /// Memory for the keys of one pass, in bytes. Each key takes its own length plus about 40 bytes. If the keys do
    /// not fit, the pass ends before the first key without room, and the next pass continues from there. Default: 96
    /// MiB.
    pub keys_bytes_max: usize,
    /// Maximum time between the first and the newest record of a merged segment. Retention by age removes a segment
    /// only when its newest record is too old, so a long span keeps old records longer. `None` = no limit, the
    /// default.
    pub merged_age_max: Option<Duration>,
}

impl Default for CompactionOptions {
    fn default() -> Self {
        Self {
            lag_min: Duration::ZERO,
            lag_max: None,
            dirty_percent_min: 50,
            keys_bytes_max: 96 * 1024 * 1024,
            merged_age_max: None,
        }
    }
}

/// The options of a log. With the defaults, the log keeps every record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogOptions {
    /// When a segment reaches this size in bytes, the log starts a new one. A batch is never split, so a segment can
    /// exceed the size by one batch. Default: 256 MiB.
    pub segment_bytes_max: u64,
    /// When the first record of a segment reaches this age, the log starts a new segment. `None` = never, the
    /// default.
    pub segment_age_max: Option<Duration>,
    /// The sparse index gets an entry about every this many bytes. Default: 4 KiB.
    pub index_interval_bytes: u32,
    /// [`CommitLog::maybe_checkpoint`](crate::CommitLog::maybe_checkpoint) writes a checkpoint once this many bytes
    /// were appended since the last one. Opening the log after a crash scans about as many bytes. Default: 32 MiB.
    pub checkpoint_interval_bytes: u64,
    /// How many bytes of the newest batches stay in memory for readers near the end. 0 = none. Default: 1 MiB.
    pub tail_bytes_max: usize,
    /// Whether opening fails if the newest records are damaged. If false, the log continues after the damage, and
    /// opening creates a new segment file there. Set it if you may want to restore a backup first, because a backup
    /// must not find new files in the directory. Default: false.
    pub refuse_damaged_end: bool,
    /// When appends are forced to the medium. [`GroupCommitLog`](crate::GroupCommitLog) ignores this option and syncs
    /// every append. Default: [`SyncPolicy::Commit`].
    pub sync: SyncPolicy,
    /// How much the log keeps. Default: everything.
    pub retention: RetentionLimits,
    /// How the log is compacted. `None` = no compaction, the default: every record stays until retention removes it.
    pub compaction: Option<CompactionOptions>,
    /// How the log compresses the records appended to it. With [`Producer`](StreamCompression::Producer), the
    /// [builder](crate::BatchBuilder::compress_with) of each batch decides. Batches copied from another log stay
    /// unchanged. Default: no compression.
    pub compression: StreamCompression,
    /// Whether new segments are encrypted. This needs keys, see [`CommitLog::open_with_keys`](crate::CommitLog).
    /// Default: false.
    pub encryption: bool,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self {
            segment_bytes_max: 256 * 1024 * 1024,
            segment_age_max: None,
            index_interval_bytes: 4096,
            checkpoint_interval_bytes: 32 * 1024 * 1024,
            tail_bytes_max: 1024 * 1024,
            refuse_damaged_end: false,
            sync: SyncPolicy::Commit,
            retention: RetentionLimits::default(),
            compaction: None,
            compression: StreamCompression::default(),
            encryption: false,
        }
    }
}
