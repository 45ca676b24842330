//! Tells operators of partitions whose committed messages are missing: in the cluster's health, in an explanation and
//! in a metric. Most of these partitions wait for a replica.

use std::fmt;
use std::ops::Range;

use liftbridge_metadata_raft::{Brokers, Stream};
use liftbridge_partition::{LogKey, as_gauge};
use liftbridge_types::{BrokerId, Offset, PartitionId, StreamName};
use metrics::Unit;

use crate::streams::LocalReplicas;

const AWAITED_OFFSETS: &str = "liftbridge_partition_awaited_offsets";
/// The most partitions that the health of a cluster lists, and the most that a scrape shows.
const LINES_MAX: usize = 10;
const SERIES_MAX: usize = 1000;

/// Committed messages that a partition waits for. Its text is for operators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AwaitedRecords {
    stream: StreamName,
    partition: PartitionId,
    /// The replica that has lost them.
    lost_by: BrokerId,
    offsets: Range<Offset>,
    /// The replicas that have every committed message. If none is known to, all other replicas that do not run.
    waits_for: Vec<BrokerId>,
}

impl AwaitedRecords {
    /// `None` unless the partition waits for lost messages.
    pub(crate) fn of(stream: &Stream, partition: PartitionId, brokers: &Brokers) -> Option<Self> {
        let agreed = stream.partition(partition)?;
        let loss = agreed.loss.as_ref()?;
        let is_other = |id: &&BrokerId| **id != loss.replica;
        let complete = agreed.isr.iter().chain(agreed.eligible.iter());
        let mut waits_for: Vec<BrokerId> = complete.filter(is_other).cloned().collect();
        if waits_for.is_empty() {
            waits_for = agreed.replicas.iter().filter(is_other).filter(|id| !brokers.is_serving(id)).cloned().collect();
        }
        let lost_by = loss.replica.clone();
        Some(Self { stream: stream.name.clone(), partition, lost_by, offsets: loss.offsets.clone(), waits_for })
    }

    fn offsets_text(&self) -> String {
        format!("{} to {}", self.offsets.start, self.offsets.end.previous().unwrap_or_default())
    }

    fn awaited_servers(&self) -> Vec<&str> {
        self.waits_for.iter().map(BrokerId::as_str).collect()
    }
}

impl fmt::Display for AwaitedRecords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { stream, partition, lost_by, .. } = self;
        let offsets = self.offsets_text();
        write!(f, "`{lost_by}` has lost the committed offsets {offsets} of partition {partition} of `{stream}`. ")?;
        match self.awaited_servers().as_slice() {
            [] => write!(
                f,
                "The other replicas run, but none has supplied them. Check that the partition is online there, and \
                 that they reach `{lost_by}`. To take what they have and give the rest up"
            )?,
            servers => write!(
                f,
                "The partition waits for `{}`, and goes on by itself when that server is back with its files. To give \
                 these messages up instead",
                servers.join("` or `")
            )?,
        }
        write!(f, ", run `liftbridge-admin partitions elect {stream} {partition} {lost_by}`")
    }
}

impl LocalReplicas {
    /// Lines about the waiting partitions. Those of streams that a client `sees` are described, and the others counted.
    pub(crate) fn awaited_records_lines(&self, sees: impl Fn(&str) -> bool) -> Vec<String> {
        let awaited = self.awaited_records();
        let seen = awaited.iter().filter(|records| sees(records.stream.as_str()));
        let mut lines: Vec<String> = seen.take(LINES_MAX).map(ToString::to_string).collect();
        if lines.len() < awaited.len() {
            lines.push(format!(
                "{} partitions wait for a replica with messages that another one has lost: `liftbridge-admin partitions \
                 explain` names the offsets and the servers",
                awaited.len()
            ));
        }
        lines.extend(self.vanished_lines(sees));
        lines
    }

    /// Lines about the partitions that have gone on without any of their files. How far they reached is unknown.
    fn vanished_lines(&self, sees: impl Fn(&str) -> bool) -> Vec<String> {
        let line = |(stream, partition): &LogKey| {
            let stream = self.streams.get_by_id(*stream).filter(|stream| sees(stream.name.as_str()))?;
            Some(format!(
                "the only copy of partition {partition} of `{}` was gone when this server started. Its messages are \
                 lost, and their offsets may be given out again: check its groups with `liftbridge-admin groups lag`. \
                 The next restart ends this report",
                stream.name
            ))
        };
        self.vanished.lock().iter().filter_map(line).take(LINES_MAX).collect()
    }

    /// Shows the waiting partitions to the recorder of one scrape.
    pub(crate) fn show_awaited_records(&self) {
        let about = "Committed offsets that a replica has lost, and that a partition without a leader waits for.";
        metrics::describe_gauge!(AWAITED_OFFSETS, Unit::Count, about);
        for records in self.awaited_records().iter().take(SERIES_MAX) {
            let labels = [
                ("stream", records.stream.to_string()),
                ("partition", records.partition.to_string()),
                ("offsets", records.offsets_text()),
                ("lost_by", records.lost_by.to_string()),
                ("waits_for", records.awaited_servers().join(" or ")),
            ];
            metrics::gauge!(AWAITED_OFFSETS, &labels).set(as_gauge(records.offsets.end.since(records.offsets.start)));
        }
    }

    /// All servers know these partitions. Only the controller tells of them, so that each is named once.
    fn awaited_records(&self) -> Vec<AwaitedRecords> {
        if self.member.controller().as_ref() != Some(&self.member.id) {
            return Vec::new();
        }
        let state = self.member.metadata.state();
        let mut awaited = Vec::new();
        for stream in state.streams().iter() {
            let partitions = stream.numbered_partitions();
            awaited.extend(partitions.filter_map(|(id, _)| AwaitedRecords::of(stream, id, state.brokers())));
        }
        awaited
    }
}
