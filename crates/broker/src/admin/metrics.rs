//! The names of the metrics that the broker computes for each scrape. `liftbridge-partition` has the names of those
//! that partitions count, and decides which partitions have lines of their own.
//!
//! Labels: `stream`, a stream's name; `partition`, a partition's number, for traffic only; `group`, a consumer
//! group's id; `resource`, one of `space`, `inodes`, `files` and `memory`. Metrics with labels are shown anew for
//! each scrape, so that no line of a deleted stream is left.

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_commitlog::Volume;
use liftbridge_partition::{ServerShortage, TrafficCounts, as_gauge};
use liftbridge_types::{PartitionId, StreamName};
use metrics::{Label, Unit};

use crate::histories::MeasuredLags;

const MESSAGES_IN: &str = "liftbridge_messages_in_total";
const BYTES_IN: &str = "liftbridge_bytes_in_total";
const MESSAGES_OUT: &str = "liftbridge_messages_out_total";
const BYTES_OUT: &str = "liftbridge_bytes_out_total";
const PARTITION_LAG: &str = "liftbridge_partition_lag";
const ISR_COUNT: &str = "liftbridge_isr_count";
const REPLICATION_LAG_SECONDS: &str = "liftbridge_replication_lag_seconds";
const UNDER_REPLICATED: &str = "liftbridge_partitions_under_replicated";
const LEADERLESS: &str = "liftbridge_partitions_leaderless";
const AT_MIN_ISR: &str = "liftbridge_partitions_at_min_isr";
const BELOW_MIN_ISR: &str = "liftbridge_partitions_below_min_isr";
const LINKS_BROKEN: &str = "liftbridge_peer_links_broken";
const OFFLINE: &str = "liftbridge_partitions_offline";
const DAMAGED: &str = "liftbridge_partitions_damaged";
const DISK_FULL: &str = "liftbridge_disk_full";
const GROUP_MEMBERS: &str = "liftbridge_consumer_group_members";
const GROUP_LAG: &str = "liftbridge_consumer_group_lag";
const GROUP_LAG_PARTIAL: &str = "liftbridge_consumer_group_lag_partial";
const GROUP_LAG_SECONDS: &str = "liftbridge_consumer_group_lag_seconds";
const STORED_BYTES: &str = "liftbridge_stored_bytes";
const DISK_FREE: &str = "liftbridge_disk_free_bytes";
const DISK_SIZE: &str = "liftbridge_disk_size_bytes";
const FEATURE_LEVEL: &str = "liftbridge_feature_level";
const SHORTAGE: &str = "liftbridge_shortage";
const CONTROLLER: &str = "liftbridge_controller";
const TRANSACTIONS_OPEN: &str = "liftbridge_transactions_open";
const TRANSACTIONS_OVERDUE: &str = "liftbridge_transactions_overdue";
const TRANSACTION_OLDEST: &str = "liftbridge_transaction_oldest_seconds";

/// The gauges of transactions that are open or still lack markers.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TransactionGauges {
    pub(crate) open_count: u64,
    /// Those whose time-out has had no effect.
    pub(crate) overdue_count: u64,
    pub(crate) age_max: Duration,
}

/// The gauges of one stream.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StreamGauges {
    /// Records written and not committed, over all its partitions on this broker.
    pub(crate) uncommitted: u64,
    /// The number of in-sync replicas of the partition that has the fewest.
    pub(crate) isr_count: usize,
    /// How long an in-sync follower of a partition led here has been behind: the longest such time.
    pub(crate) replication_lag: Duration,
    /// The bytes in its logs on this broker.
    pub(crate) stored_bytes: u64,
}

/// The troubles that this server reports.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct NodeTroubles {
    /// Whether this server is the controller.
    pub(crate) is_controller: bool,
    /// Partitions without a leader. Only the controller counts them.
    pub(crate) leaderless: u64,
    /// Partitions led here with fewer in-sync replicas than they should have replicas.
    pub(crate) under_replicated: u64,
    /// Partitions led here that refuse messages under `ALL`, or would with one in-sync replica less.
    pub(crate) at_minimum: u64,
    /// Partitions led here that would take messages under `ALL` if more replicas were in sync.
    pub(crate) below_minimum: u64,
    /// Pairs of live servers that do not reach each other. Only the controller counts them.
    pub(crate) broken_links: u64,
    /// Partitions on this broker that can store nothing.
    pub(crate) offline: u64,
    /// Partitions on this broker with offsets that are known to be unreadable.
    pub(crate) damaged: u64,
    /// Whether the disk of this server is full.
    pub(crate) is_disk_full: bool,
}

/// Describes the metrics of [`show_stream`], [`show_traffic`] and [`show_group`].
pub(crate) fn describe_streams() {
    metrics::describe_gauge!(
        PARTITION_LAG,
        Unit::Count,
        "Records written but not committed, by stream. This is not the lag of consumers."
    );
    metrics::describe_gauge!(STORED_BYTES, Unit::Bytes, "Size of the logs on this server, by stream.");
    metrics::describe_gauge!(ISR_COUNT, Unit::Count, "In-sync replicas of the partition that has fewest, by stream.");
    let lag = "Time that an in-sync follower of a partition led here has been behind, the longest, by stream";
    metrics::describe_gauge!(REPLICATION_LAG_SECONDS, Unit::Seconds, format!("{lag}."));
    metrics::describe_counter!(MESSAGES_IN, Unit::Count, "Messages appended to logs here, by stream and partition.");
    let bytes_in = "Keys, values and headers of the messages appended, by stream and partition.";
    metrics::describe_counter!(BYTES_IN, Unit::Bytes, bytes_in);
    metrics::describe_counter!(MESSAGES_OUT, Unit::Count, "Messages handed to subscribers, by stream and partition.");
    let bytes_out = "Keys, values and headers handed out, or whole batches as stored, by stream and partition.";
    metrics::describe_counter!(BYTES_OUT, Unit::Bytes, bytes_out);
    let members = "Consumers in the groups that this server coordinates, Kafka's included, by group.";
    metrics::describe_gauge!(GROUP_MEMBERS, Unit::Count, members);
}

/// Shows the traffic of a partition to the recorder of one scrape; `None` = of all partitions without lines of their
/// own.
pub(crate) fn show_traffic(partition: Option<(&StreamName, PartitionId)>, counts: &TrafficCounts) {
    let labels = partition.map_or_else(Vec::new, |(stream, partition)| {
        vec![Label::new("stream", stream.as_str().to_owned()), Label::new("partition", partition.to_string())]
    });
    for (name, count) in [
        (MESSAGES_IN, counts.messages_in),
        (BYTES_IN, counts.bytes_in),
        (MESSAGES_OUT, counts.messages_out),
        (BYTES_OUT, counts.bytes_out),
    ] {
        metrics::counter!(name, labels.clone()).absolute(count);
    }
}

/// Shows which resources the server lacks, to the recorder of one scrape.
pub(crate) fn show_shortages(is_disk_full: bool, shortages: &[ServerShortage]) {
    let about = "1 while the server has too little of a resource to store more, else 0: space, inodes, files that can be open, or memory for them.";
    metrics::describe_gauge!(SHORTAGE, Unit::Count, about);
    let inodes = shortages.iter().any(|shortage| matches!(shortage, ServerShortage::Inodes { .. }));
    let [files, memory] = [ServerShortage::Files, ServerShortage::Memory].map(|shortage| shortages.contains(&shortage));
    for (resource, is_short) in [("space", is_disk_full), ("inodes", inodes), ("files", files), ("memory", memory)] {
        metrics::gauge!(SHORTAGE, "resource" => resource).set(if is_short { 1.0 } else { 0.0 });
    }
}

/// Shows how many consumers a group has, to the recorder of one scrape.
pub(crate) fn show_group(group: &str, member_count: usize) {
    metrics::gauge!(GROUP_MEMBERS, "group" => group.to_owned()).set(as_gauge(member_count as u64));
}

/// Shows the gauges of a stream, to the recorder of one scrape.
pub(crate) fn show_stream(stream: &StreamName, gauges: &StreamGauges) {
    let label = || stream.as_str().to_owned();
    let lag_seconds = gauges.replication_lag.as_secs_f64();
    metrics::gauge!(PARTITION_LAG, "stream" => label()).set(as_gauge(gauges.uncommitted));
    metrics::gauge!(ISR_COUNT, "stream" => label()).set(as_gauge(gauges.isr_count as u64));
    metrics::gauge!(REPLICATION_LAG_SECONDS, "stream" => label()).set(lag_seconds);
    metrics::gauge!(STORED_BYTES, "stream" => label()).set(as_gauge(gauges.stored_bytes));
}

/// The lag of a group in the partitions of one stream.
#[derive(Default)]
struct StreamLag {
    messages: u64,
    age: Duration,
    is_age_unknown: bool,
}

/// Shows the lag of groups by stream, to the recorder of one scrape.
pub(crate) fn show_lags(MeasuredLags { lags, is_partial, .. }: &MeasuredLags) {
    metrics::describe_gauge!(GROUP_LAG_PARTIAL, "1 if the lag of some positions here is missing or old, else 0.");
    metrics::gauge!(GROUP_LAG_PARTIAL).set(u8::from(*is_partial));
    let messages = "Messages that a group has not processed, by group and stream. Add up all servers.";
    metrics::describe_gauge!(GROUP_LAG, Unit::Count, messages);
    let seconds = "The age of the oldest of these messages. Take the largest of all servers.";
    metrics::describe_gauge!(GROUP_LAG_SECONDS, Unit::Seconds, seconds);
    let mut by_stream: BTreeMap<_, StreamLag> = BTreeMap::new();
    for lag in lags {
        let sum = by_stream.entry((&lag.group, lag.protocol(), &lag.stream)).or_default();
        sum.messages += lag.messages();
        sum.age = sum.age.max(lag.behind_for);
        sum.is_age_unknown |= lag.is_age_unknown;
    }
    for ((group, protocol, stream), StreamLag { messages, age, is_age_unknown }) in by_stream {
        let labels = [("group", group.clone()), ("protocol", protocol.to_owned()), ("stream", stream.to_string())];
        metrics::gauge!(GROUP_LAG, &labels).set(as_gauge(messages));
        // A lower bound lets the alert fire, but 0 would say that the group is up to date.
        if !is_age_unknown || !age.is_zero() {
            metrics::gauge!(GROUP_LAG_SECONDS, &labels).set(age.as_secs_f64());
        }
    }
}

/// Shows the transactions that this server coordinates, to the recorder of one scrape.
pub(crate) fn show_transactions(gauges: &TransactionGauges) {
    let open = "Transactions coordinated here that are open or still lack markers.";
    metrics::describe_gauge!(TRANSACTIONS_OPEN, Unit::Count, open);
    let overdue = "Transactions coordinated here that have not ended 30 seconds after their time-out.";
    metrics::describe_gauge!(TRANSACTIONS_OVERDUE, Unit::Count, overdue);
    let oldest = "Age of the oldest open transaction coordinated here; 0 without one.";
    metrics::describe_gauge!(TRANSACTION_OLDEST, Unit::Seconds, oldest);
    metrics::gauge!(TRANSACTIONS_OPEN).set(as_gauge(gauges.open_count));
    metrics::gauge!(TRANSACTIONS_OVERDUE).set(as_gauge(gauges.overdue_count));
    metrics::gauge!(TRANSACTION_OLDEST).set(gauges.age_max.as_secs_f64());
}

/// Shows the disk and the feature level, to the recorder of one scrape.
pub(crate) fn show_server(volume: &dyn Volume, feature_level: u32) {
    metrics::describe_gauge!(DISK_FREE, Unit::Bytes, "Free space on the disk of the data directory.");
    metrics::describe_gauge!(DISK_SIZE, Unit::Bytes, "Size of that disk.");
    metrics::describe_gauge!(FEATURE_LEVEL, Unit::Count, "The cluster's feature level, as this server knows it.");
    metrics::gauge!(FEATURE_LEVEL).set(feature_level);
    for (name, bytes) in [(DISK_FREE, volume.free_bytes()), (DISK_SIZE, volume.size_bytes())] {
        bytes.inspect(|bytes| metrics::gauge!(name).set(as_gauge(*bytes)));
    }
}

/// Shows the troubles that were found just before a scrape.
pub(crate) fn show_troubles(troubles: &NodeTroubles) {
    describe_troubles();
    metrics::gauge!(CONTROLLER).set(if troubles.is_controller { 1.0 } else { 0.0 });
    metrics::gauge!(LEADERLESS).set(as_gauge(troubles.leaderless));
    metrics::gauge!(UNDER_REPLICATED).set(as_gauge(troubles.under_replicated));
    metrics::gauge!(AT_MIN_ISR).set(as_gauge(troubles.at_minimum));
    metrics::gauge!(BELOW_MIN_ISR).set(as_gauge(troubles.below_minimum));
    metrics::gauge!(LINKS_BROKEN).set(as_gauge(troubles.broken_links));
    metrics::gauge!(OFFLINE).set(as_gauge(troubles.offline));
    metrics::gauge!(DAMAGED).set(as_gauge(troubles.damaged));
    metrics::gauge!(DISK_FULL).set(if troubles.is_disk_full { 1.0 } else { 0.0 });
}

fn describe_troubles() {
    let under_replicated = "Partitions led here with fewer in-sync replicas than replicas.";
    metrics::describe_gauge!(UNDER_REPLICATED, Unit::Count, under_replicated);
    metrics::describe_gauge!(
        LEADERLESS,
        Unit::Count,
        "Partitions without a leader, as the controller says; 0 elsewhere."
    );
    let at_min_isr = "Partitions led here with no in-sync replica to spare for messages under ALL.";
    metrics::describe_gauge!(AT_MIN_ISR, Unit::Count, at_min_isr);
    let below_min_isr = "Partitions led here that refuse messages under ALL, because too few replicas are in sync.";
    metrics::describe_gauge!(BELOW_MIN_ISR, Unit::Count, below_min_isr);
    let links_broken = "Pairs of live servers that do not reach each other, as the controller says; 0 elsewhere.";
    metrics::describe_gauge!(LINKS_BROKEN, Unit::Count, links_broken);
    metrics::describe_gauge!(OFFLINE, Unit::Count, "Partitions kept here whose storage failed.");
    let damaged = "Partitions kept here of which some messages are known to be unreadable.";
    metrics::describe_gauge!(DAMAGED, Unit::Count, damaged);
    metrics::describe_gauge!(DISK_FULL, Unit::Count, "1 while the disk here has no room for more messages, else 0.");
    metrics::describe_gauge!(CONTROLLER, Unit::Count, "1 at the server that decides on metadata, 0 elsewhere.");
}
