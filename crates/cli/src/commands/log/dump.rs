//! `log dump`: prints the batches and records of a log as they are stored.

use liftbridge_client::Offset;
use liftbridge_commitlog::scan::ScanItem;
use liftbridge_commitlog::{Batch, BatchOutcome, BatchRole, LogView};
use liftbridge_log_tools::{FoundLog, Walk};
use serde::Serialize;

use crate::commands::log::arguments::{DirectoryArgument, KeyArguments, PartitionArgument};
use crate::commands::log::unread::Unread;
use crate::failure::Failure;
use crate::message_columns::MessageColumns;
use crate::message_view::MessageView;
use crate::output::{Format, Output};
use crate::values;

#[derive(Debug, clap::Args)]
pub(crate) struct DumpArguments {
    #[command(flatten)]
    directory: DirectoryArgument,
    #[command(flatten)]
    partition: PartitionArgument,
    #[command(flatten)]
    keys: KeyArguments,
    /// Print batches only, not their records.
    #[arg(long)]
    batches: bool,
    /// Begin with the batch that holds this offset, in each partition.
    #[arg(long, default_value_t = 0, value_name = "OFFSET")]
    from_offset: u64,
}

/// One line of JSON.
#[derive(Debug, Serialize)]
struct DumpedView<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    stream: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    partition: Option<u32>,
    #[serde(flatten)]
    line: LineView<'a>,
}

#[derive(Debug, Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum LineView<'a> {
    Batch(BatchView<'a>),
    Record(MessageView<'a>),
    Damage(DamageView<'a>),
}

#[derive(Debug, Serialize)]
struct BatchView<'a> {
    file: &'a str,
    file_position: u64,
    bytes: u32,
    base_offset: u64,
    last_offset: u64,
    records: u32,
    /// Whether the records are encrypted with a master key that was not given. They are not shown then.
    locked: bool,
    leader_epoch: u64,
    append_time: String,
    /// The ends of the synced and of the committed records when the batch was written, if the batch contains them.
    stable_end: Option<u64>,
    high_watermark: Option<u64>,
    /// The stamp of the first record, as in `producer 7, epoch 0, sequence 12`.
    #[serde(skip_serializing_if = "Option::is_none")]
    stamp: Option<String>,
    /// `commit` or `abort`, if the batch ends a transaction.
    #[serde(skip_serializing_if = "Option::is_none")]
    marker: Option<&'static str>,
    /// The outcome, if its records are in a transaction: `committed`, `aborted`, `open` or `unknown`.
    #[serde(skip_serializing_if = "Option::is_none")]
    transaction: Option<&'static str>,
}

#[derive(Debug, Serialize)]
struct DamageView<'a> {
    file: &'a str,
    file_position: u64,
    bytes: u64,
    first_offset: u64,
    next_good_offset: Option<u64>,
    reason: String,
}

pub(super) fn run(arguments: &DumpArguments, output: &mut Output) -> Result<(), Failure> {
    let (search, keys) = (arguments.directory.search(arguments.partition.partition), arguments.keys.sources());
    let is_one_log = search.is_one_log()?;
    let mut unread = Unread::new(is_one_log);
    for (number, log) in search.partitions()?.iter().enumerate() {
        if !is_one_log && output.format() == Format::Table {
            let distance = if number > 0 { "\n" } else { "" };
            output.line(&format!("{distance}{}, in `{}`:", log.title(), log.directory.display()))?;
        }
        let walk = Walk::new(&log.directory, &keys, Offset::new(arguments.from_offset));
        let columns = MessageColumns::default();
        let mut dump = Dump { log, batches_only: arguments.batches, columns, output };
        let damaged = unread.found(walk.run(|file, item, view| dump.write(file, item, view)))?;
        unread.damaged += damaged.unwrap_or_default() as u64;
        output.flush()?;
    }
    match unread {
        Unread { damaged: 1.., broken_off: 0, .. } => {
            let ranges = usize::try_from(unread.damaged).unwrap_or(usize::MAX);
            Err(Failure::Damaged { path: search.directory, ranges })
        }
        unread => unread.result(),
    }
}

/// A log that is being dumped.
struct Dump<'a> {
    log: &'a FoundLog,
    batches_only: bool,
    columns: MessageColumns,
    output: &'a mut Output,
}

impl Dump<'_> {
    fn write(&mut self, file: &str, item: &ScanItem, view: &LogView) -> Result<(), Failure> {
        match item {
            ScanItem::Batch { file_position, batch } => {
                self.write_line(LineView::Batch(BatchView::of(file, *file_position, batch, view.outcome_of(batch))))?;
                if self.batches_only { Ok(()) } else { self.write_records(batch) }
            }
            ScanItem::Damaged { file_position, bytes, first, resume, error } => {
                self.write_line(LineView::Damage(DamageView {
                    file,
                    file_position: *file_position,
                    bytes: *bytes,
                    first_offset: first.get(),
                    next_good_offset: resume.map(|offset| offset.get()),
                    reason: error.to_string(),
                }))
            }
        }
    }

    fn write_records(&mut self, batch: &Batch) -> Result<(), Failure> {
        // The batch's checksum is correct, so its records are the ones that were checked when they were appended.
        for record in batch.records().map_while(Result::ok) {
            self.write_line(LineView::Record(MessageView::stored(&record)))?;
        }
        Ok(())
    }

    fn write_line(&mut self, line: LineView<'_>) -> Result<(), Failure> {
        match self.output.format() {
            Format::Json => {
                let name = &self.log.name;
                self.output.json(&DumpedView { stream: name.stream(), partition: name.partition(), line })
            }
            Format::Table => self.output.line(&line.text(&mut self.columns)),
        }
    }
}

impl LineView<'_> {
    fn text(&self, columns: &mut MessageColumns) -> String {
        match self {
            Self::Batch(batch) => batch.text(),
            Self::Record(record) => format!("  {}", record.text(columns)),
            Self::Damage(damage) => damage.text(),
        }
    }
}

impl<'a> BatchView<'a> {
    fn of(file: &'a str, file_position: u64, batch: &Batch, outcome: BatchOutcome) -> Self {
        let (header, role) = (batch.header(), batch.role());
        Self {
            file,
            file_position,
            bytes: header.bytes,
            base_offset: header.base_offset.get(),
            last_offset: header.base_offset.get() + u64::from(header.last_offset_delta),
            records: header.record_count,
            locked: header.is_encrypted,
            leader_epoch: header.leader_epoch.get(),
            append_time: values::time_text(header.append_time),
            stable_end: header.stable_end.map(|offset| offset.get()),
            high_watermark: header.high_watermark.map(|offset| offset.get()),
            stamp: header.producer.map(|it| match role.is_marker() {
                true => format!("producer {}, epoch {}", it.id, it.epoch),
                false => format!("producer {}, epoch {}, sequence {}", it.id, it.epoch, it.base_sequence),
            }),
            marker: role.is_marker().then_some(if role == BatchRole::Commit { "commit" } else { "abort" }),
            transaction: (role == BatchRole::Transactional).then_some(match outcome {
                BatchOutcome::Committed => "committed",
                BatchOutcome::Aborted => "aborted",
                BatchOutcome::Open => "open",
                _ => "unknown",
            }),
        }
    }

    fn text(&self) -> String {
        let Self { file, file_position, bytes, base_offset, last_offset, records, leader_epoch, append_time, .. } =
            self;
        let locked = if self.locked { " (encrypted: see --key-file)" } else { "" };
        let content = match (self.marker, self.transaction) {
            (Some(marker), _) => format!("{marker} marker"),
            (None, Some(outcome)) => format!("{records} records{locked}, transaction {outcome}"),
            (None, None) => format!("{records} records{locked}"),
        };
        let committed = self.high_watermark.map_or_else(|| "-".to_owned(), |offset| offset.to_string());
        let stamp = self.stamp.as_ref().map(|stamp| format!(", {stamp}")).unwrap_or_default();
        format!(
            "batch {base_offset}..={last_offset}: {content}, {bytes} bytes at {file}:{file_position}, \
             leader epoch {leader_epoch}, appended {append_time}, committed to {committed} then{stamp}"
        )
    }
}

impl DamageView<'_> {
    fn text(&self) -> String {
        let Self { file, file_position, bytes, first_offset, next_good_offset, reason } = self;
        let until = next_good_offset.map_or_else(|| "the end of the file".to_owned(), |offset| offset.to_string());
        format!(
            "DAMAGED from offset {first_offset} to before {until}: {bytes} bytes at {file}:{file_position}, {reason}"
        )
    }
}
