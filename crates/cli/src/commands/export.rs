//! `export`: writes the committed messages of a stream as Parquet files.
//!
//! A round exports one partition after the other, up to the ends that they had at its start. So one file is open at a
//! time, however many partitions there are.

mod losses;
mod report;
mod rows;

use std::ops::{ControlFlow, Range};
use std::path::PathBuf;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use liftbridge_client::{Client, Offset, PartitionId, StreamInfo, SubscribeError};
use liftbridge_tables::{Row, Source, Table, TableOptions, TimesOfDay};

use self::losses::{Gaps, Losses};
use self::report::Report;
use self::rows::Rows;
use crate::commands::partitions::readable_end;
use crate::failure::Failure;
use crate::output::Output;
use crate::stop_signal::stop_signal;
use crate::{progress, values};

/// A round first looks at this many messages, to give all its files the same columns. Half of them are the newest.
const SAMPLE_MESSAGES: u64 = 100_000;
/// How many leaders are asked for their end at once.
const LOOKUPS_AT_ONCE: usize = 16;

#[derive(Debug, clap::Args)]
pub(crate) struct ExportArguments {
    /// Stream to export.
    stream: String,
    /// Folder for the files. If it has an export of this stream, that one goes on.
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
    /// Go on with new messages until the command is stopped.
    #[arg(long)]
    follow: bool,
    /// With --follow, the time between two rounds. Each round makes a file for each partition with new messages.
    #[arg(long, value_parser = values::duration, default_value = "1m", requires = "follow", value_name = "TIME")]
    interval: Duration,
    /// About the largest size of a file.
    #[arg(long, value_parser = values::size, default_value = "128MiB", value_name = "SIZE")]
    file_size: u64,
    /// Go on after messages that are damaged on the server. Without it, a partition stops there.
    #[arg(long)]
    skip_damage: bool,
    /// Write values with a schema id of another cluster's registry as error rows. Without it, a partition stops there.
    #[arg(long)]
    allow_other_registry: bool,
    /// Begin the columns `_partition`, `_offset` and so on with this instead of `_`, as Iceberg needs. The folder
    /// remembers it.
    #[arg(long, value_parser = column_prefix, value_name = "TEXT")]
    column_prefix: Option<String>,
    /// With `text`, times of day are stored as text, as Spark needs. The folder remembers it.
    #[arg(long, value_parser = ["time", "text"], value_name = "TYPE")]
    times_of_day: Option<String>,
}

fn column_prefix(text: &str) -> Result<String, &'static str> {
    let is_valid = (1..=32).contains(&text.len()) && text.chars().all(|it| it.is_ascii_alphanumeric() || it == '_');
    if is_valid { Ok(text.to_owned()) } else { Err("1 to 32 letters, digits or `_`, such as `msg_`") }
}

/// The offsets of a partition that a round exports.
struct Part {
    partition: PartitionId,
    offsets: Range<Offset>,
}

struct Export<'a> {
    arguments: &'a ExportArguments,
    client: &'a Client,
    table: Table,
    losses: Losses<'a>,
    report: Report<'a>,
}

pub(crate) async fn run(arguments: &ExportArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let stream = find_stream(client, &arguments.stream).await?;
    let source = Source { stream: &stream.name, created_at: stream.created_at };
    let times_of_day =
        arguments.times_of_day.as_ref().map(|it| if it == "text" { TimesOfDay::Text } else { TimesOfDay::Time });
    let options = TableOptions { column_prefix: arguments.column_prefix.clone(), times_of_day };
    let table = Table::open(&arguments.to, &source, &options, arguments.file_size.try_into().unwrap_or(usize::MAX))?;
    let losses = Losses::new(client, &arguments.stream);
    let mut export = Export { arguments, client, table, losses, report: Report::new(output) };
    let outcome = tokio::select! {
        outcome = export.rounds(&stream) => outcome,
        Ok(()) = stop_signal() => if arguments.follow { Ok(()) } else { Err(Failure::Interrupted) },
    };
    let finished = export.finish_file();
    export.report.sum_up();
    outcome.and(finished)
}

async fn find_stream(client: &Client, name: &str) -> Result<StreamInfo, Failure> {
    let found = client.fetch_metadata(&[name]).await?.streams.into_iter().find(|stream| stream.name == name);
    found.ok_or_else(|| Failure::NoSuchStream { name: name.to_owned() })
}

/// Whether a failure is one of the folder or of the stream as a whole. After any other, the next round may succeed.
fn ends_export(failure: &Failure) -> bool {
    matches!(failure, Failure::Table(_) | Failure::Output(_) | Failure::NoSuchStream { .. })
        || failure.is_callers_fault()
}

impl Export<'_> {
    async fn rounds(&mut self, stream: &StreamInfo) -> Result<(), Failure> {
        let mut is_first = self.table.is_new();
        loop {
            match self.round(stream, std::mem::take(&mut is_first)).await {
                Err(failure) if self.arguments.follow && !ends_export(&failure) => self.report.tell(&failure),
                Ok(()) if self.arguments.follow => {}
                outcome => return outcome,
            }
            tokio::time::sleep(self.arguments.interval.max(Duration::from_millis(100))).await;
        }
    }

    /// A partition that cannot be read does not hold up the others. The first round of an export does not miss the
    /// messages that were removed before it.
    async fn round(&mut self, first_seen: &StreamInfo, is_first: bool) -> Result<(), Failure> {
        let (client, name) = (self.client, &first_seen.name);
        let stream = self.find_again(first_seen).await?;
        let ends = stream::iter(&stream.partitions).map(async |it| (it.id, readable_end(client, name, it.id).await));
        let (mut parts, mut failed_count) = (Vec::new(), 0);
        for (partition, end) in ends.buffered(LOOKUPS_AT_ONCE).collect::<Vec<_>>().await {
            let start = self.table.end_of(partition.get()).unwrap_or_default();
            match end {
                Ok(end) if end < start => self.losses.check_end(&self.report, partition, start).await,
                Ok(end) => parts.extend((start < end).then_some(Part { partition, offsets: start..end })),
                Err(failure) => failed_count += self.pass_over(failure)?,
            }
        }
        let mut rows = Rows::new(client, name, self.table.named_types()).await?;
        rows.allows_other_registry = self.arguments.allow_other_registry;
        self.report.bar = progress::messages(Some(parts.iter().map(|it| it.offsets.end.since(it.offsets.start)).sum()));
        self.sample(&mut rows, &parts).await;
        for Part { partition, offsets } in parts {
            self.find_again(first_seen).await?;
            let mut gaps = Gaps::new(is_first);
            let exported = self.export(&mut rows, partition, offsets, &mut gaps).await;
            // An export that has ended early has left its file open. The rows that it has read are kept.
            self.finish_file()?;
            self.losses.check_gaps(&self.report, partition, gaps).await;
            failed_count += exported.map_or_else(|failure| self.pass_over(failure), |()| Ok(0))?;
        }
        self.report.bar.finish_and_clear();
        if failed_count == 0 { Ok(()) } else { Err(Failure::NotExported { count: failed_count }) }
    }

    /// The offsets of a new stream with the same name would mean other messages.
    async fn find_again(&self, first_seen: &StreamInfo) -> Result<StreamInfo, Failure> {
        let stream =
            Some(find_stream(self.client, &first_seen.name).await?).filter(|it| it.created_at == first_seen.created_at);
        stream.ok_or_else(|| Failure::NoSuchStream { name: first_seen.name.clone() })
    }

    /// Returns 1, for the count of partitions that have failed.
    fn pass_over(&self, failure: Failure) -> Result<usize, Failure> {
        if ends_export(&failure) {
            return Err(failure);
        }
        self.report.tell(&failure);
        if matches!(failure, Failure::Subscribe(SubscribeError::DataLoss { .. })) {
            self.report.warn("--skip-damage goes on after damaged messages");
        }
        Ok(1)
    }

    /// Failures do not count here. The export meets them again.
    async fn sample(&mut self, rows: &mut Rows<'_>, parts: &[Part]) {
        let half = (SAMPLE_MESSAGES / 2 / parts.len().max(1) as u64).max(1);
        for Part { partition, offsets } in parts {
            let newest = offsets.start.max(Offset::new(offsets.end.get().saturating_sub(half)));
            let mut ranges = vec![offsets.start..newest, newest..offsets.end];
            if self.table.needs_earlier_rows() {
                let last_written = Offset::new(offsets.start.get().saturating_sub(half));
                ranges.extend([Offset::ZERO..last_written, last_written..offsets.start]);
            }
            for some in ranges {
                let mut left = half;
                let expect = |row: &Row<'_>| {
                    self.table.expect(row);
                    left -= 1;
                    Ok(if left == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
                };
                let _ = rows.read(*partition, some, expect).await;
            }
        }
    }

    async fn export(
        &mut self,
        rows: &mut Rows<'_>,
        partition: PartitionId,
        mut left: Range<Offset>,
        gaps: &mut Gaps,
    ) -> Result<(), Failure> {
        let mut has_skipped = false;
        loop {
            let outcome = rows.read(partition, left.clone(), |row| {
                gaps.note(left.start..row.offset);
                self.report.bar.inc(row.offset.next().since(left.start));
                left.start = row.offset.next();
                self.table.write(row)?.map_or(Ok(()), |file| self.report.file(&file)).map(ControlFlow::Continue)
            });
            match outcome.await {
                Err(failure @ Failure::Subscribe(SubscribeError::DataLoss { go_on, .. }))
                    if self.arguments.skip_damage =>
                {
                    self.report.tell(&failure);
                    let Some(next) = go_on.filter(|next| *next > left.start) else { return Ok(()) };
                    (left.start, has_skipped) = (next, true);
                }
                outcome => {
                    outcome?;
                    gaps.note(left.clone());
                    // The rows must be in a finished file before `pass`, or the export would skip them after a crash.
                    self.finish_file()?;
                    // Damage at the end may be repaired before the next round.
                    return if has_skipped { Ok(()) } else { Ok(self.table.pass(partition.get(), left.end)?) };
                }
            }
        }
    }

    fn finish_file(&mut self) -> Result<(), Failure> {
        self.table.finish()?.map_or(Ok(()), |file| self.report.file(&file))
    }
}
