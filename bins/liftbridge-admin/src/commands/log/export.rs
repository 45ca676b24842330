//! `log export`: reads messages from the files of partitions, for other programs or to publish them to a server
//! again.

mod form;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;

use clap::ArgGroup;
use indicatif::ProgressBar;
use liftbridge_client::{AckPolicy, Offset, Outgoing, PartitionId, Partitioner, Start, Stop, Timestamp};
use liftbridge_commitlog::{ForwardReader, LogError, LogView, ReadError, Record, TimeLookupError};
use liftbridge_ingest_formats::Cells;

use crate::arguments::ConnectionArguments;
use crate::commands::log::directory::{DirectoryArgument, FoundLog, LogName, rehearse};
use crate::commands::log::keys::KeyArguments;
use crate::commands::log::moment::Moment;
use crate::commands::log::unread::Unread;
use crate::commands::publish::delivery::Delivery;
use crate::failure::{self, Failure};
use crate::output::Output;
use crate::progress;
use crate::values;
use form::Form;

/// The bytes of batches that are read at once.
const READ_BYTES: usize = 1024 * 1024;

#[derive(Debug, clap::Args)]
#[command(group = ArgGroup::new("target").args(["form", "publish"]))]
pub(crate) struct ExportArguments {
    #[command(flatten)]
    directory: DirectoryArgument,
    /// Where to begin: earliest, offset:N, or a time such as 2026-12-24T10:00:00+01:00, 2026-12-24 (UTC),
    /// time:1798106400 or -1h.
    #[arg(long, value_parser = values::start, allow_hyphen_values = true, value_name = "POSITION", default_value = "earliest")]
    from: Start,
    /// Where to end: latest, offset:N, or a time as for --from.
    #[arg(long, value_parser = values::stop, allow_hyphen_values = true, value_name = "POSITION", default_value = "latest")]
    to: Stop,
    /// How messages are written: an object of JSON or a record of CSV on a line, or nothing but each value and a
    /// line feed.
    #[arg(long = "as", value_enum, value_name = "FORM", default_value_t = Form::Json)]
    form: Form,
    /// Put no `'` before cells of CSV. Do not open such a file in a spreadsheet: a publisher can put formulas into it.
    #[arg(long, conflicts_with = "publish")]
    exact: bool,
    /// Publish them to this stream instead, each acknowledged by all in-sync replicas. They get new offsets and
    /// times. They must be of one stream: --stream names it where the directory has several.
    #[arg(long, value_name = "STREAM")]
    publish: Option<String>,
    /// Publish to this partition. Default: the one that belongs to the key, and the first for messages without.
    #[arg(long, value_parser = values::partition, value_name = "NUMBER", requires = "publish")]
    partition: Option<PartitionId>,
    #[command(flatten)]
    keys: KeyArguments,
}

pub(super) async fn run(
    arguments: &ExportArguments,
    connection: &ConnectionArguments,
    output: &mut Output,
) -> Result<(), Failure> {
    let logs = arguments.directory.partitions(None)?;
    let mut unread = Unread::new(arguments.directory.is_one_log()?);
    match &arguments.publish {
        Some(stream) => arguments.publish(stream, &logs, &mut unread, connection, output).await?,
        None => arguments.write(&logs, &mut unread, output)?,
    }
    unread.result()
}

impl ExportArguments {
    fn write(&self, logs: &[FoundLog], unread: &mut Unread, output: &mut Output) -> Result<(), Failure> {
        let has_names = !self.directory.is_one_log()?;
        let cells = if self.exact { Cells::Exact } else { Cells::Marked };
        self.form.write_header(has_names, output)?;
        for log in logs {
            let Some(mut messages) = unread.found(Messages::of(self, &log.directory))? else { continue };
            while let Some(record) = unread.found(messages.next())?.flatten() {
                self.form.write(&record, has_names.then_some(&log.name), cells, output)?;
            }
            output.flush()?;
            unread.damaged += messages.finish();
        }
        Ok(())
    }

    /// Opens the log as it is now.
    fn open<'a>(&self, directory: &'a Path) -> Result<(Moment<'a>, LogView), Failure> {
        let moment = Moment::now(directory)?;
        let rehearsal = rehearse(directory)?;
        if rehearsal.is_encrypted() {
            let keys = self.keys.keys(directory)?;
            // Without any key, the error names the key that the first file needs.
            rehearsal.unlock(&keys.unwrap_or_default())?;
        }
        Ok((moment, rehearsal.view()))
    }

    /// The requested offsets. Times in the request select messages by the same rules as in subscriptions.
    fn offsets(&self, view: &LogView, now: Timestamp) -> Result<Range<Offset>, Failure> {
        let end = view.log_end();
        let start = match self.from {
            Start::Earliest => view.log_start(),
            Start::Offset(offset) => offset.max(view.log_start()),
            Start::Time(time) => first_at(view, time, end, now)?,
            Start::Latest | Start::NewOnly => {
                return Err(Failure::Usage("`--from` is earliest, offset:N or time:… here".to_owned()));
            }
        };
        let stop = match self.to {
            Stop::Offset(last) => last.next().min(end),
            Stop::Time(time) => behind(view, time, end, now)?,
            Stop::Latest | Stop::OnCancel => end,
        };
        Ok(start..stop.max(start))
    }

    async fn publish(
        &self,
        stream: &str,
        logs: &[FoundLog],
        unread: &mut Unread,
        connection: &ConnectionArguments,
        output: &mut Output,
    ) -> Result<(), Failure> {
        let readable = logs.iter().filter(|log| !matches!(log.name, LogName::Unreadable { .. }));
        let streams: BTreeSet<Option<&str>> = readable.map(|log| log.name.stream()).collect();
        if streams.len() > 1 {
            let count = streams.len();
            return Err(Failure::Usage(format!("these are messages of {count} streams: name one with --stream")));
        }
        let client = connection.connect().await?;
        let mut delivery = Delivery::begin(&client, stream, AckPolicy::All, ProgressBar::hidden());
        let stopped = self.publish_logs(logs, unread, &mut delivery).await;
        let delivered = delivery.finish(stopped, output).await;
        client.close().await;
        delivered
    }

    async fn publish_logs(
        &self,
        logs: &[FoundLog],
        unread: &mut Unread,
        delivery: &mut Delivery,
    ) -> Result<(), Failure> {
        for log in logs {
            let Some(mut messages) = unread.found(Messages::of(self, &log.directory))? else { continue };
            let is_all_taken = self.publish_all(&mut messages, unread, delivery).await?;
            unread.damaged += messages.finish();
            if !is_all_taken {
                break;
            }
        }
        Ok(())
    }

    /// Publishes the messages. Returns `false` if it makes no sense to send more.
    async fn publish_all(
        &self,
        messages: &mut Messages<'_>,
        unread: &mut Unread,
        delivery: &mut Delivery,
    ) -> Result<bool, Failure> {
        while let Some(record) = unread.found(messages.next())?.flatten() {
            let partitioner = match self.partition {
                Some(partition) => Partitioner::Fixed(partition),
                None if record.key.is_some() => Partitioner::ByKey,
                None => Partitioner::Fixed(PartitionId::default()),
            };
            // An expired message must not be stored again as a new one.
            let Some(record) = record.to_store_anew(values::now()) else { continue };
            let value_bytes = record.value.len();
            let mut message = Outgoing::new(record.value).partitioner(partitioner);
            if let Some(key) = record.key {
                message = message.key(key);
            }
            for header in record.headers {
                // The API requires header names in UTF-8, so a client cannot have stored any other.
                message = message.header(String::from_utf8_lossy(&header.name), header.value);
            }
            if !delivery.send(message, value_bytes).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// The offset of the first message stored at `time` or later. If a damaged range before it may contain that message,
/// the start of that range.
fn first_at(view: &LogView, time: Timestamp, end: Offset, now: Timestamp) -> Result<Offset, Failure> {
    match view.first_at_or_after_by_clock(time, end, now) {
        Ok(found) => Ok(found.map_or(end, |offsets| offsets.start)),
        Err(TimeLookupError::Read(error)) => Err(error.into()),
        Err(TimeLookupError::BeforeBeginning | TimeLookupError::Empty) => Ok(end),
    }
}

/// The offset after the last message stored at `time` or earlier. If a damaged range after it may contain that
/// message, the end of that range.
fn behind(view: &LogView, time: Timestamp, end: Offset, now: Timestamp) -> Result<Offset, Failure> {
    match view.last_at_or_before_by_clock(time, end, now) {
        Ok(found) => Ok(found.end),
        Err(TimeLookupError::Read(error)) => Err(error.into()),
        Err(TimeLookupError::BeforeBeginning | TimeLookupError::Empty) => Ok(view.log_start()),
    }
}

/// The messages of a log in order. Damaged ranges are reported in their place and skipped.
struct Messages<'a> {
    arguments: &'a ExportArguments,
    directory: &'a Path,
    /// The files that the reader has opened.
    moment: Moment<'a>,
    reader: ForwardReader,
    offsets: Range<Offset>,
    /// The records that were read but not returned yet. The next one is last.
    read: Vec<Record>,
    damaged: u64,
    bar: ProgressBar,
}

impl<'a> Messages<'a> {
    fn of(arguments: &'a ExportArguments, directory: &'a Path) -> Result<Self, Failure> {
        let (moment, view) = arguments.open(directory)?;
        let offsets = arguments.offsets(&view, values::now())?;
        let bar = progress::messages(Some(offsets.end.since(offsets.start)));
        let reader = view.reader(offsets.start);
        Ok(Self { arguments, directory, moment, reader, offsets, read: Vec::new(), damaged: 0, bar })
    }

    fn next(&mut self) -> Result<Option<Record>, Failure> {
        while self.read.is_empty() && self.reader.next_offset() < self.offsets.end {
            let from = self.reader.next_offset();
            match self.reader.read(self.offsets.end, READ_BYTES) {
                Ok(batches) if batches.is_empty() => break,
                Ok(batches) => {
                    let records = batches.iter().flat_map(|batch| batch.records()).map_while(Result::ok);
                    // After a restart, the reader finds some records again that were already returned.
                    let offsets = from..self.offsets.end;
                    // A record that only marks the deletion of a key is needed when messages are published again,
                    // because the stream may already have a value for that key.
                    let is_shown = |record: &Record| self.arguments.publish.is_some() || !record.is_remains();
                    let is_wanted = |record: &Record| offsets.contains(&record.offset) && is_shown(record);
                    self.read = records.filter(is_wanted).collect();
                    self.read.reverse();
                    self.bar.set_position(self.reader.next_offset().since(self.offsets.start));
                }
                Err(ReadError::Damaged { file, .. } | ReadError::Storage(LogError { file, .. }))
                    if self.moment.has_changed(&file)? =>
                {
                    let (moment, view) = self.arguments.open(self.directory)?;
                    (self.moment, self.reader) = (moment, view.reader(from));
                }
                Err(error @ ReadError::Damaged { .. }) => {
                    self.damaged += 1;
                    failure::tell(&error.into());
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(self.read.pop())
    }

    /// Returns the number of damaged ranges.
    fn finish(self) -> u64 {
        self.bar.finish_and_clear();
        self.damaged
    }
}
