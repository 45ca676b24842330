//! `log export`: reads messages from the files of partitions, for other programs or to publish them to a server
//! again.

mod form;

use std::collections::BTreeSet;

use clap::ArgGroup;
use indicatif::ProgressBar;
use liftbridge_client::{AckPolicy, Outgoing, PartitionId, Partitioner, Start, Stop};
use liftbridge_commitlog::Record;
use liftbridge_ingest_formats::Cells;
use liftbridge_log_tools::{
    FoundLog, KeySources, LogName, Messages, OpenedLog, Point, Selection, ToolError, Uncommitted,
};

use crate::arguments::ConnectionArguments;
use crate::commands::log::arguments::{DirectoryArgument, KeyArguments};
use crate::commands::log::journal_damage;
use crate::commands::log::unread::Unread;
use crate::commands::publish::delivery::Delivery;
use crate::failure::{self, Failure};
use crate::isolation::Isolation;
use crate::output::{Output, note};
use crate::progress;
use crate::values;
use form::Form;

#[derive(Debug, clap::Args)]
#[command(group = ArgGroup::new("target").args(["form", "publish"]))]
pub(crate) struct ExportArguments {
    #[command(flatten)]
    directory: DirectoryArgument,
    /// Where to begin: earliest or start, an offset, or a time such as 2026-12-24T10:00:00+01:00, 2026-12-24 (UTC),
    /// time:1798106400 or -1h.
    #[arg(long, value_parser = values::start, allow_hyphen_values = true, value_name = "POSITION", default_value = "earliest")]
    from: Start,
    /// Where to end: latest or end, an offset, or a time as for --from.
    #[arg(long, value_parser = values::stop, allow_hyphen_values = true, value_name = "POSITION", default_value = "latest")]
    to: Stop,
    /// Which messages of transactions to read.
    #[arg(long, value_enum, value_name = "LEVEL", default_value_t = Isolation::ReadCommitted)]
    isolation: Isolation,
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
    let search = arguments.directory.search(None);
    let logs = search.partitions()?;
    let mut unread = Unread::new(search.is_one_log()?);
    match &arguments.publish {
        Some(stream) => arguments.publish(stream, &logs, &mut unread, connection, output).await?,
        None => arguments.write(&logs, &mut unread, output)?,
    }
    journal_damage::check(&logs)?;
    unread.result()
}

impl ExportArguments {
    fn write(&self, logs: &[FoundLog], unread: &mut Unread, output: &mut Output) -> Result<(), Failure> {
        let (has_names, keys) = (!unread.is_one_log, self.keys.sources());
        let cells = if self.exact { Cells::Exact } else { Cells::Marked };
        self.form.write_header(has_names, output)?;
        for log in logs {
            let Some(mut messages) = unread.found(self.open(log, &keys))? else { continue };
            while let Some(record) = messages.next(unread)? {
                self.form.write(record, has_names.then_some(&log.name), cells, output)?;
            }
            output.flush()?;
        }
        Ok(())
    }

    fn open<'a>(&self, log: &'a FoundLog, keys: &'a KeySources) -> Result<Reading<'a>, Failure> {
        let opened = OpenedLog::open(&log.directory, keys)?;
        let from = match self.from {
            Start::Earliest => None,
            Start::Offset(offset) => Some(Point::Offset(offset)),
            Start::Time(time) => Some(Point::Time(time)),
            Start::Latest | Start::NewOnly => {
                return Err(Failure::usage("`--from` is earliest, an offset or a time here"));
            }
        };
        let to = match self.to {
            Stop::Offset(offset) => Some(Point::Offset(offset)),
            Stop::Time(time) => Some(Point::Time(time)),
            Stop::Latest | Stop::OnCancel => None,
        };
        // The stream that is published to may already have a value for a key that was deleted here.
        let (has_remains, has_uncommitted) = (self.publish.is_some(), self.isolation == Isolation::ReadUncommitted);
        let messages = opened.messages(Selection { from, to, has_remains, has_uncommitted }, values::now())?;
        Ok(Reading { log, bar: progress::messages(Some(messages.offset_count())), messages })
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
        let keys = self.keys.sources();
        for log in logs {
            let Some(mut messages) = unread.found(self.open(log, &keys))? else { continue };
            if !self.publish_all(&mut messages, unread, delivery).await? {
                break;
            }
        }
        Ok(())
    }

    /// Publishes the messages. Returns `false` if it makes no sense to send more.
    async fn publish_all(
        &self,
        messages: &mut Reading<'_>,
        unread: &mut Unread,
        delivery: &mut Delivery,
    ) -> Result<bool, Failure> {
        while let Some(record) = messages.next(unread)? {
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

/// The messages of a log, and a progress bar that disappears with them.
struct Reading<'a> {
    log: &'a FoundLog,
    messages: Messages<'a>,
    bar: ProgressBar,
}

impl Reading<'_> {
    /// The next message. Damaged ranges are reported in their place.
    fn next(&mut self, unread: &mut Unread) -> Result<Option<Record>, Failure> {
        let next = self.messages.next_record(|damage| {
            unread.damaged += 1;
            failure::tell(&ToolError::from(damage).into());
        });
        self.bar.set_position(self.messages.read_count());
        let left_out = self.messages.left_out();
        if matches!(next, Ok(None)) && left_out != Uncommitted::default() {
            note!("{}: left out {left_out} (see --isolation read_uncommitted)", self.log.title());
            unread.damaged = unread.damaged.max(u64::from(left_out.unknown_messages > 0));
        }
        Ok(unread.found(next)?.flatten())
    }
}
