//! The names and handles of what partitions count.
//!
//! Handles are created once and kept, so that nothing is looked up per message. `traffic` decides which partitions
//! have lines of their own.

use std::sync::Arc;

use liftbridge_types::{StreamName, Timestamp};
use metrics::{Counter, Gauge, Histogram, Unit};

use crate::producers::ProducerCensus;
use crate::traffic::{NodeTraffic, StreamMetrics};

const REPLICATION_LAG_MS: &str = "liftbridge_replication_lag_ms";
const LOG_SYNC_SECONDS: &str = "liftbridge_log_sync_seconds";
const PUBLISH_STAGE_SECONDS: &str = "liftbridge_publish_stage_seconds";
const LEADER_CHANGES: &str = "liftbridge_leader_changes_total";
const ISR_CHANGES: &str = "liftbridge_isr_changes_total";
const JOURNALED_SYNCS: &str = "liftbridge_journaled_syncs_total";
const APPEND_BATCH_MESSAGES: &str = "liftbridge_append_batch_messages";
const DAMAGED_READS: &str = "liftbridge_damaged_reads_total";
const PARTITION_FAILURES: &str = "liftbridge_partition_failures_total";
const COMPACTED_MESSAGES: &str = "liftbridge_compacted_messages_total";
const COMPACTED_BYTES: &str = "liftbridge_compacted_bytes_total";
const SCRUBBED_BYTES: &str = "liftbridge_scrubbed_bytes_total";
const SCRUB_DAMAGE: &str = "liftbridge_scrub_damage_total";
const SCRUB_FINISHED: &str = "liftbridge_scrub_finished_timestamp_seconds";
const REPAIRED: &str = "liftbridge_repaired_damage_total";
const DUPLICATES: &str = "liftbridge_duplicates_total";
const SEQUENCE_GAPS: &str = "liftbridge_sequence_gaps_total";
const FENCED: &str = "liftbridge_fenced_total";
const BAD_DELAYS: &str = "liftbridge_bad_delays_total";
const PRODUCERS: &str = "liftbridge_producers";
const PRODUCERS_BYTES: &str = "liftbridge_producers_bytes";
const MESSAGE_IDS: &str = "liftbridge_message_ids";
const MESSAGE_IDS_BYTES: &str = "liftbridge_message_ids_bytes";
const DUPLICATE_WINDOW: &str = "liftbridge_duplicate_window_seconds";
const WAITING_BYTES: &str = "liftbridge_waiting_bytes";
const SUBSCRIPTIONS: &str = "liftbridge_subscriptions";

/// The metrics of a server's partitions and subscriptions.
pub struct Metrics {
    /// The messages and bytes that went into and out of partitions.
    pub traffic: Arc<NodeTraffic>,
    /// How long forcing a log to the medium took.
    pub log_sync_seconds: Histogram,
    pub(crate) stages: Stages,
    /// Partitions that this server has begun to lead.
    pub leader_changes: Counter,
    /// Replicas that have left the in-sync set of a partition led here.
    pub isr_left: Counter,
    /// Replicas that have joined it.
    pub isr_joined: Counter,
    /// Syncs of logs that went through the journal.
    pub journaled_syncs: Counter,
    /// How many messages shared an append.
    pub append_batch_messages: Histogram,
    /// Reads that met bytes other than those written.
    pub damaged_reads: Counter,
    /// Partitions that went offline after a storage failure.
    pub partition_failures: Counter,
    /// Messages that compaction removed, because a newer one has their key.
    pub compacted_messages: Counter,
    /// Bytes of log files that compaction freed.
    pub compacted_bytes: Counter,
    /// Bytes of log files that were read to find damage.
    pub scrubbed_bytes: Counter,
    /// Damaged ranges of messages, and damaged key files, that this search found.
    pub scrub_damage: Counter,
    /// Damaged ranges of messages that were fetched from another replica, and repairs of key files.
    pub repaired: Counter,
    /// Messages whose bad delays were ignored, because their publishers would not hear a refusal.
    pub bad_delays: Counter,
    scrub_finished: Gauge,
    pub(crate) duplicates_by_stamp: Counter,
    pub(crate) duplicates_by_id: Counter,
    pub(crate) sequence_gaps: Counter,
    pub(crate) fenced: Counter,
    producers: Gauge,
    producers_bytes: Gauge,
    message_ids: Gauge,
    message_ids_bytes: Gauge,
    duplicate_window: Gauge,
    /// Bytes of messages that wait to be stored.
    pub waiting_bytes: Gauge,
    /// The number of subscriptions.
    pub subscriptions: Gauge,
}

/// The time that batches spend in each stage of a publish.
pub(crate) struct Stages {
    pub(crate) queue: Histogram,
    pub(crate) append: Histogram,
    pub(crate) sync: Histogram,
    pub(crate) commit: Histogram,
}

/// The histogram of one stage of a publish.
pub(crate) fn stage(name: &'static str) -> Histogram {
    metrics::histogram!(PUBLISH_STAGE_SECONDS, "stage" => name)
}

impl std::fmt::Debug for Metrics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Metrics").finish_non_exhaustive()
    }
}

impl Metrics {
    /// Describes all metrics and creates the handles, with the recorder that is installed now.
    pub fn new(streams: StreamMetrics) -> Self {
        describe();
        Self {
            traffic: NodeTraffic::new(streams),
            log_sync_seconds: metrics::histogram!(LOG_SYNC_SECONDS),
            stages: Stages {
                queue: stage("queue"),
                append: stage("append"),
                sync: stage("sync"),
                commit: stage("commit"),
            },
            leader_changes: metrics::counter!(LEADER_CHANGES),
            isr_left: metrics::counter!(ISR_CHANGES, "change" => "left"),
            isr_joined: metrics::counter!(ISR_CHANGES, "change" => "joined"),
            journaled_syncs: metrics::counter!(JOURNALED_SYNCS),
            append_batch_messages: metrics::histogram!(APPEND_BATCH_MESSAGES),
            damaged_reads: metrics::counter!(DAMAGED_READS),
            partition_failures: metrics::counter!(PARTITION_FAILURES),
            compacted_messages: metrics::counter!(COMPACTED_MESSAGES),
            compacted_bytes: metrics::counter!(COMPACTED_BYTES),
            scrubbed_bytes: metrics::counter!(SCRUBBED_BYTES),
            scrub_damage: metrics::counter!(SCRUB_DAMAGE),
            repaired: metrics::counter!(REPAIRED),
            bad_delays: metrics::counter!(BAD_DELAYS),
            scrub_finished: metrics::gauge!(SCRUB_FINISHED),
            duplicates_by_stamp: metrics::counter!(DUPLICATES, "by" => "stamp"),
            duplicates_by_id: metrics::counter!(DUPLICATES, "by" => "id"),
            sequence_gaps: metrics::counter!(SEQUENCE_GAPS),
            fenced: metrics::counter!(FENCED),
            producers: metrics::gauge!(PRODUCERS),
            producers_bytes: metrics::gauge!(PRODUCERS_BYTES),
            message_ids: metrics::gauge!(MESSAGE_IDS),
            message_ids_bytes: metrics::gauge!(MESSAGE_IDS_BYTES),
            duplicate_window: metrics::gauge!(DUPLICATE_WINDOW),
            waiting_bytes: metrics::gauge!(WAITING_BYTES),
            subscriptions: metrics::gauge!(SUBSCRIPTIONS),
        }
    }

    /// The time from the append at the leader until the commit, for messages of this stream, in milliseconds.
    pub fn replication_lag(&self, stream: &StreamName) -> Histogram {
        match self.traffic.names_partitions() {
            true => metrics::histogram!(REPLICATION_LAG_MS, "stream" => stream.as_str().to_owned()),
            false => metrics::histogram!(REPLICATION_LAG_MS),
        }
    }

    /// Shows what the partitions remember of producers and message ids.
    pub(crate) fn show_producers(&self, census: &ProducerCensus) {
        self.producers.set(as_gauge(census.producer_count as u64));
        self.producers_bytes.set(as_gauge(census.producers_bytes as u64));
        self.message_ids.set(as_gauge(census.id_count as u64));
        self.message_ids_bytes.set(as_gauge(census.ids_bytes as u64));
        self.duplicate_window.set(census.shortest_window.unwrap_or_default().as_secs_f64());
    }

    /// Notes that a round of scrubbing ended now.
    pub fn show_scrubbed(&self, now: Timestamp) {
        self.scrub_finished.set(as_gauge(u64::try_from(now.as_nanos()).unwrap_or(0) / 1_000_000_000));
    }
}

/// A count as the value of a gauge.
#[expect(clippy::cast_precision_loss, reason = "beyond 2^53 a gauge may be off by a few")]
pub fn as_gauge(count: u64) -> f64 {
    count as f64
}

fn describe() {
    let lag = "Time from the append at the leader until a batch is committed, in milliseconds, by stream.";
    metrics::describe_histogram!(REPLICATION_LAG_MS, Unit::Milliseconds, lag);
    metrics::describe_histogram!(LOG_SYNC_SECONDS, Unit::Seconds, "Time to force one log's appends to the medium.");
    let stages = "Time of a publish by stage: admission (only if it had to wait), queue, append, sync, and commit, which \
                  includes the sync and the followers.";
    metrics::describe_histogram!(PUBLISH_STAGE_SECONDS, Unit::Seconds, stages);
    metrics::describe_counter!(LEADER_CHANGES, Unit::Count, "Partitions that this server took over as leader.");
    metrics::describe_counter!(
        ISR_CHANGES,
        Unit::Count,
        "Replicas that left or joined in-sync sets of partitions led here."
    );
    metrics::describe_counter!(JOURNALED_SYNCS, Unit::Count, "Syncs of logs that went through the shared journal.");
    metrics::describe_histogram!(APPEND_BATCH_MESSAGES, Unit::Count, "Messages that shared one append.");
    metrics::describe_counter!(DAMAGED_READS, Unit::Count, "Reads that met bytes other than those written.");
    metrics::describe_counter!(PARTITION_FAILURES, Unit::Count, "Partitions taken offline by a storage failure.");
    let replaced = "Messages removed because a newer one has their key.";
    metrics::describe_counter!(COMPACTED_MESSAGES, Unit::Count, replaced);
    metrics::describe_counter!(COMPACTED_BYTES, Unit::Bytes, "Disk space that compaction made free.");
    metrics::describe_counter!(SCRUBBED_BYTES, Unit::Bytes, "Log files read in search of damage.");
    metrics::describe_counter!(SCRUB_DAMAGE, Unit::Count, "Stretches of damaged messages found by that search.");
    let finished = "When everything kept here was last searched, in seconds since 1970; 0 = not since the start.";
    metrics::describe_gauge!(SCRUB_FINISHED, Unit::Seconds, finished);
    let repaired = "Stretches of damaged messages fetched from another replica.";
    metrics::describe_counter!(REPAIRED, Unit::Count, repaired);
    metrics::describe_counter!(DUPLICATES, Unit::Count, "Messages that were not stored again, by `stamp` or `id`.");
    let gaps = "Messages refused because they did not follow the last one of their producer.";
    metrics::describe_counter!(SEQUENCE_GAPS, Unit::Count, gaps);
    metrics::describe_counter!(
        FENCED,
        Unit::Count,
        "Messages refused because another process has their producer's name."
    );
    let bad_delays = "Messages with a bad delay whose publishers asked for no answer. Queues deliver them at once.";
    metrics::describe_counter!(BAD_DELAYS, Unit::Count, bad_delays);
    metrics::describe_gauge!(PRODUCERS, Unit::Count, "Idempotent producers in memory, counted for each partition.");
    metrics::describe_gauge!(PRODUCERS_BYTES, Unit::Bytes, "Memory of these producers.");
    metrics::describe_gauge!(MESSAGE_IDS, Unit::Count, "Message ids in memory.");
    metrics::describe_gauge!(MESSAGE_IDS_BYTES, Unit::Bytes, "Memory of these ids.");
    let window = "The shortest time for which a partition remembers message ids; 0 = none has ids in memory.";
    metrics::describe_gauge!(DUPLICATE_WINDOW, Unit::Seconds, window);
    metrics::describe_gauge!(WAITING_BYTES, Unit::Bytes, "Messages waiting to be stored.");
    metrics::describe_gauge!(SUBSCRIPTIONS, Unit::Count, "Subscriptions there are.");
}
