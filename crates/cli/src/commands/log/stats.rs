//! `log stats`: shows what partitions contain.

use liftbridge_log_tools::{Contents, Stats, TransactionCounts, count};
use serde::Serialize;

use crate::commands::log::arguments::{DirectoryArgument, KeyArguments, PartitionArgument};
use crate::commands::log::shown::{OfLog, row, with_bar};
use crate::commands::log::unread::Unread;
use crate::failure::{self, Failure};
use crate::output::{Format, Output, table};
use crate::values::time_text;

#[derive(Debug, clap::Args)]
pub(crate) struct StatsArguments {
    #[command(flatten)]
    directory: DirectoryArgument,
    #[command(flatten)]
    partition: PartitionArgument,
    #[command(flatten)]
    keys: KeyArguments,
}

#[derive(Debug, Serialize)]
struct StatsView {
    #[serde(flatten)]
    contents: Contents,
    first_time: Option<String>,
    newest_time: Option<String>,
    damaged_bytes: u64,
}

pub(super) fn run(arguments: &StatsArguments, output: &mut Output) -> Result<(), Failure> {
    let (mut rows, mut transactions, mut total) = (Vec::new(), Vec::new(), Total::default());
    let (search, keys) = (arguments.directory.search(arguments.partition.partition), arguments.keys.sources());
    let logs = search.partitions()?;
    let mut unread = Unread::new(search.is_one_log()?);
    for log in logs {
        let Some(stats) = unread.found(with_bar(|progress| count(&log.directory, &keys, progress)))? else { continue };
        if stats.damaged_ranges > 0 {
            failure::tell(&Failure::Damaged { path: log.directory.clone(), ranges: stats.damaged_ranges });
            unread.damaged += stats.damaged_ranges as u64;
        }
        let stats = StatsView::of(stats);
        total.add(&stats);
        if let Some(TransactionCounts { commit_markers, abort_markers, uncommitted }) = stats.contents.transactions {
            let title = log.title();
            transactions.push(format!("\n{title}: {commit_markers} commits, {abort_markers} aborts, {uncommitted}"));
        }
        match output.format() {
            Format::Json => output.json(&OfLog::new(&log, stats))?,
            Format::Table => rows.push(row(&log, stats.cells())),
        }
    }
    if output.format() == Format::Table {
        output.line(&table(&COLUMNS, rows))?;
        if !transactions.is_empty() {
            output.line(&transactions.concat())?;
        }
        if total.partitions > 1 {
            output.line(&total.text())?;
        }
    }
    output.flush()?;
    unread.result()
}

/// The sum over all partitions.
#[derive(Debug, Default)]
struct Total {
    partitions: usize,
    messages: u64,
    stored_bytes: u64,
    damaged_bytes: u64,
}

impl Total {
    fn add(&mut self, stats: &StatsView) {
        self.partitions += 1;
        self.messages += stats.contents.messages;
        self.stored_bytes += stats.contents.stored_bytes;
        self.damaged_bytes += stats.damaged_bytes;
    }

    fn text(&self) -> String {
        let Self { partitions, messages, stored_bytes, damaged_bytes } = self;
        format!("\n{partitions} partitions, {messages} messages, {stored_bytes} bytes stored, {damaged_bytes} damaged")
    }
}

const COLUMNS: [&str; 14] = [
    "STREAM",
    "PARTITION",
    "OFFSETS",
    "FILES",
    "BATCHES",
    "MESSAGES",
    "KEYED",
    "KEYS",
    "STORED",
    "PLAIN",
    "CODECS",
    "MASTER KEYS",
    "TIMES",
    "DAMAGED",
];

impl StatsView {
    fn of(Stats { contents, first_time, newest_time, damaged_bytes, .. }: Stats) -> Self {
        Self { contents, first_time: first_time.map(time_text), newest_time: newest_time.map(time_text), damaged_bytes }
    }

    fn cells(&self) -> Vec<String> {
        let contents = &self.contents;
        let known = |value: Option<String>| value.unwrap_or_else(|| "?".to_owned());
        let counts = |counts: Vec<String>| if counts.is_empty() { "-".to_owned() } else { counts.join(",") };
        let times = self.first_time.as_ref().zip(self.newest_time.as_ref());
        vec![
            format!("{}..{}", contents.start, contents.end),
            contents.segments.to_string(),
            contents.batches.to_string(),
            contents.messages.to_string(),
            known(contents.keyed_messages.map(|count| count.to_string())),
            known(contents.keys.map(|count| count.to_string())),
            contents.stored_bytes.to_string(),
            known(contents.plain_bytes.map(|bytes| bytes.to_string())),
            counts(contents.codecs.iter().map(|(codec, count)| format!("{codec}:{count}")).collect()),
            counts(contents.master_keys.iter().map(|(key, count)| format!("{key}:{count}")).collect()),
            times.map_or_else(|| "-".to_owned(), |(first, newest)| format!("{first}..{newest}")),
            self.damaged_bytes.to_string(),
        ]
    }
}
