//! Warns of messages that an export has missed.
//!
//! Compaction and transactions leave gaps in the offsets too. Only the start of the log tells whether retention was
//! faster than the export.

use std::ops::Range;

use liftbridge_client::{Client, Offset, PartitionId, PartitionName};

use super::report::Report;

/// The offsets without a message in one read of a partition.
pub(super) struct Gaps {
    /// The one before the first message. It has what was removed before the read.
    first: Option<Range<Offset>>,
    /// The widest later one. Retention that overtakes a read removes whole files.
    widest: Range<Offset>,
    ignores_first: bool,
}

impl Gaps {
    pub(super) fn new(ignores_first: bool) -> Self {
        Self { first: None, widest: Range::default(), ignores_first }
    }

    pub(super) fn note(&mut self, gap: Range<Offset>) {
        if self.first.is_none() {
            self.first = Some(gap);
        } else if gap.end.since(gap.start) > self.widest.end.since(self.widest.start) {
            self.widest = gap;
        }
    }
}

pub(super) struct Losses<'a> {
    client: &'a Client,
    stream: &'a str,
    /// Why the last check was not possible. The same reason is not told again.
    obstacle: Option<String>,
}

impl<'a> Losses<'a> {
    pub(super) fn new(client: &'a Client, stream: &'a str) -> Self {
        Self { client, stream, obstacle: None }
    }

    pub(super) async fn check_gaps(&mut self, report: &Report<'_>, partition: PartitionId, gaps: Gaps) {
        let first = gaps.first.filter(|_| !gaps.ignores_first);
        let gaps = Vec::from_iter(first.into_iter().chain([gaps.widest]).filter(|gap| !gap.is_empty()));
        let log = if gaps.is_empty() { None } else { self.log_of(report, partition).await };
        let Some(log) = log else { return };
        for gap in gaps.iter().filter(|gap| gap.start < log.start) {
            let (name, start, end) = (self.name_of(partition), gap.start, gap.end.min(log.start));
            report.warn(&format!("{name}: the offsets from {start} up to {end} were removed before their export"));
        }
    }

    pub(super) async fn check_end(&mut self, report: &Report<'_>, partition: PartitionId, exported: Offset) {
        if let Some(Range { end, .. }) = self.log_of(report, partition).await.filter(|log| log.end < exported) {
            report.warn(&format!(
                "{} ends at offset {end}, and its export at {exported}: it has lost messages, and new ones with those \
                 offsets are not exported. Export into a new folder",
                self.name_of(partition)
            ));
        }
    }

    async fn log_of(&mut self, report: &Report<'_>, partition: PartitionId) -> Option<Range<Offset>> {
        let reason = match self.client.explain_partition(self.stream, partition).await.map(|it| it.log) {
            Ok(Some(log)) => return Some(log.log_start..log.log_end),
            Ok(None) => "its leader does not answer".to_owned(),
            Err(error) => error.to_string(),
        };
        if self.obstacle.as_ref() != Some(&reason) {
            let name = self.name_of(partition);
            report
                .warn(&format!("{name}: it is not known whether messages were removed before their export: {reason}"));
        }
        self.obstacle = Some(reason);
        None
    }

    fn name_of(&self, partition: PartitionId) -> PartitionName {
        PartitionName { stream: self.stream.to_owned(), partition }
    }
}
