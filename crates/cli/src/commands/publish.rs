//! `publish`: publishes one message, or one for each line or CSV record. `input` reads the messages, and `delivery`
//! sends them and counts the acks.

mod csv_arguments;
pub(crate) mod delivery;
mod indented_json;
mod input;
mod key_check;
mod schema_encoding;
mod transaction;
mod unacknowledged;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::ArgGroup;
use liftbridge_client::{
    AckPolicy, Client, ClientBuilder, Compression, Outgoing, PartitionId, Partitioner, RoundRobin, StreamSetting,
};
use liftbridge_ingest_formats::{Charset, FileMessage};
use liftbridge_types::{Message, Timestamp, message_id, parse_time};

use crate::arguments::ConnectionArguments;
use crate::commands::partitions;
use crate::commands::publish::csv_arguments::CsvArguments;
use crate::commands::publish::delivery::Delivery;
use crate::commands::publish::input::{Input, Source};
use crate::commands::publish::key_check::KeyCheck;
use crate::commands::publish::schema_encoding::{SchemaArguments, SchemaEncoding};
use crate::commands::publish::unacknowledged::Unacknowledged;
use crate::failure::Failure;
use crate::output::{Output, note};
use crate::progress;
use crate::values;

/// The pause between two attempts to reach a server.
const CONNECT_PAUSE: Duration = Duration::from_millis(200);

#[derive(Debug, clap::Args)]
#[command(
    override_usage = usage("liftbridge-admin"),
    group = ArgGroup::new("source").required(true).args(["message", "stdin", "file"]),
    group = ArgGroup::new("placement").args(["partition", "by_key", "round_robin"])
)]
pub(crate) struct PublishArguments {
    /// Stream to publish to.
    stream: String,
    /// The message.
    message: Option<String>,
    /// Publish each line of standard input.
    #[arg(long)]
    stdin: bool,
    /// Publish each line of a file; `-` is standard input.
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    #[command(flatten)]
    csv: CsvArguments,
    #[command(flatten)]
    schema: SchemaArguments,
    /// Encoding of a file that is neither UTF-8 nor marked as UTF-16, as in windows-1252. Messages are published in
    /// UTF-8.
    #[arg(long, alias = "charset", conflicts_with = "message", value_parser = input::encoding, value_name = "NAME")]
    encoding: Option<Charset>,
    /// Key of every message.
    #[arg(long)]
    key: Option<String>,
    /// Header of every message; repeat it for more.
    #[arg(long = "header", value_parser = values::header, value_name = "NAME=VALUE")]
    headers: Vec<(String, String)>,
    /// Deliver messages only for so long after they are stored, as in 1h.
    #[arg(long, value_parser = values::duration, value_name = "TIME")]
    ttl: Option<Duration>,
    /// Queues deliver the messages only so long after they are stored, as in 10m. At most 30d.
    #[arg(long, value_parser = values::duration, value_name = "TIME")]
    delay: Option<Duration>,
    /// Queues deliver the messages only from this time on, as in 2026-12-24T10:00:00+01:00.
    #[arg(long, conflicts_with = "delay", value_parser = time_with_zone, value_name = "TIME")]
    deliver_at: Option<Timestamp>,
    /// Publish to this partition.
    #[arg(long, value_parser = values::partition, value_name = "NUMBER")]
    partition: Option<PartitionId>,
    /// Publish to the partition of the key, by the stream's `key-hash`. The default for messages with a key.
    #[arg(long)]
    by_key: bool,
    /// Publish to one partition after the other. The default for messages without a key and without an id.
    #[arg(long)]
    round_robin: bool,
    /// What to wait for: `all` in-sync replicas, the `leader`, or `none`. With `all`, a message whose outcome is
    /// unknown is sent again, and stored only once. While too few replicas are in sync, it waits up to --timeout.
    #[arg(long, default_value = "all", value_parser = values::ack_policy)]
    ack: AckPolicy,
    /// With `--ack leader`: publish a message again when it may have been stored or not, as when the leader is killed.
    /// It can then be there twice. A message that has no ack after --timeout is not published again, nor are those
    /// behind it in its batches.
    #[arg(long)]
    at_least_once: bool,
    /// Write the numbers of the lines that were not acknowledged to this file, one a line, each with `not stored` or
    /// `may be stored`.
    #[arg(long, conflicts_with = "message", value_name = "FILE")]
    unacknowledged: Option<PathBuf>,
    /// How the messages are stored in a stream whose compression is `producer`: none, snappy, lz4, gzip or zstd, the
    /// last two also with a level, as in zstd:1.
    #[arg(long, default_value = "none", value_name = "CODEC")]
    compression: Compression,
    /// Store all messages or none, across partitions. Readers of those partitions wait until the input has ended.
    #[arg(long, conflicts_with_all = ["ack", "at_least_once", "unacknowledged", "id_column"])]
    transaction: bool,
    /// How long the transaction may take. If this command is killed, readers wait so long.
    #[arg(long, requires = "transaction", default_value = "1m", value_parser = values::duration, value_name = "TIME")]
    transaction_timeout: Duration,
}

pub(crate) async fn run(
    arguments: PublishArguments,
    connection: &ConnectionArguments,
    output: &mut Output,
) -> Result<(), Failure> {
    let source = Source::open(&arguments)?;
    let unacknowledged = Unacknowledged::begin(arguments.unacknowledged.clone(), arguments.file.as_deref())?;
    let client = connect(connection.builder()?.compression(arguments.compression), connection.timeout).await?;
    let mut input = Input::read(source, &arguments, SchemaEncoding::of(&arguments, &client).await?)?;
    if arguments.transaction {
        return transaction::run(&arguments, &mut input, &client, output).await;
    }
    if arguments.csv.id_column.is_some() {
        check_window(&client, &arguments.stream).await?;
    }
    let bar = if arguments.message.is_none() { progress::messages(None) } else { indicatif::ProgressBar::hidden() };
    let mut delivery = Delivery::begin_with(&client, &arguments.stream, arguments.ack, bar, unacknowledged);
    if arguments.has_ids() {
        delivery.count_duplicates();
    }
    let stopped = arguments.publish_all(&client, &mut input, &mut delivery).await;
    let delivered = delivery.finish(stopped, output).await;
    if arguments.csv.id_column.is_some() && delivered.is_ok() {
        warn_of_short_window(&client, &arguments.stream).await;
    }
    client.close().await;
    delivered
}

/// Reads a time of delivery. A guessed time zone could run a job hours early, which cannot be undone.
fn time_with_zone(text: &str) -> Result<Timestamp, String> {
    let written = parse_time(text, values::now()).map_err(|error| error.to_string())?;
    if written.is_zone_assumed {
        return Err("it is ambiguous: end the time with Z for UTC, or with an offset such as +01:00".to_owned());
    }
    Ok(written.time)
}

/// Connects to the cluster. If a server is restarting, keeps trying for as long as a message would wait for an ack.
async fn connect(builder: ClientBuilder, timeout: Duration) -> Result<Client, Failure> {
    let started = Instant::now();
    let mut has_said = false;
    loop {
        match builder.clone().connect().await {
            Err(error) if error.retryable() && started.elapsed() + CONNECT_PAUSE < timeout => {
                if !std::mem::replace(&mut has_said, true) {
                    note!("no server answers yet, trying for {timeout:?}: {error}");
                }
                tokio::time::sleep(CONNECT_PAUSE).await;
            }
            connected => return Ok(connected?),
        }
    }
}

/// Refuses ids that would have no effect. If the question fails, publishing reports the reason or succeeds.
async fn check_window(client: &Client, stream: &str) -> Result<(), Failure> {
    let settings = client.stream_settings(stream).await.unwrap_or_default();
    if !settings.iter().any(|it| it.setting == StreamSetting::DuplicateWindow && it.value == "0") {
        return Ok(());
    }
    let reason = "the stream does not compare ids: give it a `--duplicate-window` above 0".to_owned();
    Err(Failure::BadInput { place: "--id-column".to_owned(), reason })
}

/// Warns if a second run would store rows again, although it comes within the window.
async fn warn_of_short_window(client: &Client, stream: &str) {
    for partition in partitions::of_stream(client, stream).await.unwrap_or_default() {
        let Ok(known) = client.describe_producers(stream, partition).await else { return };
        if known.duplicate_window.is_zero() || known.kept_window < known.duplicate_window {
            let ids = partitions::ids_text(&known);
            return note!("warning: a second run may store rows again. Ids in partition {partition}: {ids}");
        }
    }
}

/// The usage line of `publish` in a program that has the commands after `program`. The line that clap generates has
/// the message before the stream.
pub(crate) fn usage(program: &str) -> String {
    format!("{program} publish [OPTIONS] <STREAM> <MESSAGE|--stdin|--file <FILE>>")
}

impl PublishArguments {
    async fn publish_all(&self, client: &Client, input: &mut Input, delivery: &mut Delivery) -> Result<(), Failure> {
        let turns = RoundRobin::new();
        let mut key_check = KeyCheck::new(client, &self.stream);
        while let Some(FileMessage { message, line, .. }) = input.next().await? {
            if self.hashes_key_of(&message) {
                key_check.run_once().await;
            }
            let value_bytes = message.value.len();
            if !delivery.send_line(self.message_from(message, &turns), value_bytes, line).await? {
                break;
            }
        }
        Ok(())
    }

    fn has_ids(&self) -> bool {
        let headers = self.headers.iter().map(|(name, value)| (name.as_bytes(), value.as_bytes()));
        self.csv.id_column.is_some() || message_id(headers) != Ok(None)
    }

    fn hashes_key_of(&self, entry: &Message) -> bool {
        self.partition.is_none() && !self.round_robin && (entry.key.is_some() || self.key.is_some())
    }

    fn message_from(&self, entry: Message, turns: &RoundRobin) -> Outgoing {
        let partitioner = match self.partition {
            Some(partition) => Partitioner::Fixed(partition),
            None if self.by_key || self.hashes_key_of(&entry) => Partitioner::ByKey,
            // Each partition has its own ids, so a message must go to the same one each time.
            None if self.has_ids() && !self.round_robin => Partitioner::ById,
            None => Partitioner::RoundRobin(turns.clone()),
        };
        let mut message = Outgoing::new(entry.value).partitioner(partitioner);
        if let Some(key) = entry.key.or_else(|| self.key.clone().map(Into::into)) {
            message = message.key(key);
        }
        if self.at_least_once {
            message = message.at_least_once();
        }
        if let Some(time) = self.ttl {
            message = message.time_to_live(time);
        }
        if let Some(delay) = self.delay {
            message = message.delay(delay);
        }
        if let Some(time) = self.deliver_at {
            message = message.deliver_at(time);
        }
        for (name, value) in &self.headers {
            message = message.header(name.clone(), value.clone());
        }
        for header in entry.headers {
            message = message.header(String::from_utf8_lossy(&header.name).into_owned(), header.value);
        }
        message
    }
}

#[cfg(test)]
mod tests;
