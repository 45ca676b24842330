//! `subscribe`: prints the messages of one partition or of all, in one of three formats. `message_view` formats a
//! message, and `partition_read` continues after damaged messages.

mod partition_read;

use std::task::Poll;

use futures_util::stream::{poll_fn, select_all};
use futures_util::{Stream, StreamExt};
use liftbridge_client::{
    Client, Offset, PartitionId, PartitionName, ReceivedMessage, Start, Stop, Subscribe, SubscribeError, Subscription,
};
use liftbridge_schemas::DecodedMessage;

use crate::arguments::ConnectionArguments;
use crate::commands::partitions::{of_stream, readable_end};
use crate::commands::transactions::oldest_open_in;
use crate::decoding::{Decoding, Encoded};
use crate::failure::{self, Failure};
use crate::isolation::Isolation;
use crate::message_columns::MessageColumns;
use crate::message_view::{KeyView, MessageView};
use crate::output::{Format, Output, note};
use crate::values;

/// The most messages that are written before the output is flushed, while more are already available.
const MESSAGES_PER_FLUSH_MAX: usize = 1024;

#[derive(Debug, clap::Args)]
pub(crate) struct SubscribeArguments {
    /// Stream to read.
    stream: String,
    /// Read only this partition. Without --follow, all partitions are read one after the other.
    #[arg(long, value_parser = values::partition, value_name = "NUMBER")]
    partition: Option<PartitionId>,
    /// Where to begin: earliest or start, latest, new or end, an offset, or a time such as 2026-12-24T10:00:00+01:00,
    /// 2026-12-24 (UTC), time:1798106400 or -1h. Default: earliest; with --reverse, latest.
    #[arg(long, value_parser = values::start, allow_hyphen_values = true, value_name = "POSITION")]
    from: Option<Start>,
    /// Where to end: latest or end, an offset, or a time as for --from. Default: the newest message there is now; with
    /// --follow, never; with --reverse, the oldest.
    #[arg(long, value_parser = values::stop, allow_hyphen_values = true, value_name = "POSITION")]
    to: Option<Stop>,
    /// From newer to older.
    #[arg(long, conflicts_with = "follow")]
    reverse: bool,
    /// Wait for new messages, up to the position of --to if there is one.
    #[arg(long)]
    follow: bool,
    /// Wake paused partitions.
    #[arg(long)]
    resume: bool,
    /// Read from any in-sync replica, which may lag a little, instead of the leader.
    #[arg(long)]
    read_isr_replica: bool,
    /// Which messages of transactions to read.
    #[arg(long, value_enum, value_name = "LEVEL", default_value_t = Isolation::ReadCommitted)]
    isolation: Isolation,
    /// Stop after so many messages.
    #[arg(long, value_name = "COUNT")]
    limit: Option<u64>,
    /// Write nothing but each value and a line feed.
    #[arg(long)]
    values: bool,
    /// Show values and keys as JSON, by their schemas. With --values, `publish --encode` takes the output. A value that
    /// cannot be decoded is shown as it is, with the reason.
    #[arg(long)]
    decode: bool,
}

pub(crate) async fn run(
    arguments: SubscribeArguments,
    connection: &ConnectionArguments,
    output: &mut Output,
) -> Result<(), Failure> {
    if arguments.from == Some(Start::NewOnly) && !arguments.follow {
        return Err(Failure::Usage(
            "`--from new` or `end` waits for what is published from now on: add --follow".to_owned(),
        ));
    }
    let client = connection.connect().await?;
    let partitions = match arguments.partition {
        Some(partition) => vec![partition],
        None => of_stream(&client, &arguments.stream).await?,
    };
    arguments.check_start(&client, &partitions).await?;
    let mut writer = Writer::new(&arguments, output, partitions.len() > 1);
    if arguments.decode {
        writer.decoding = Some(Decoding::begin(&client, &arguments.stream).await?);
    }
    let mut added = client.added_partitions(&arguments.stream, partitions.len());
    let reads = partitions.into_iter().map(|partition| partition_read::messages(&arguments, &client, partition, None));
    if arguments.follow {
        let (mut reads, wants_added) = (select_all(reads), arguments.partition.is_none() && arguments.to.is_none());
        let with_added = poll_fn(|context| {
            while wants_added && let Poll::Ready(Some(partition)) = added.poll_next_unpin(context) {
                reads.push(partition_read::messages(&arguments, &client, partition, Some(Offset::ZERO)));
            }
            reads.poll_next_unpin(context)
        });
        writer.write_all(with_added).await?;
    } else {
        for read in reads {
            writer.write_all(read).await?;
        }
    }
    writer.finish()
}

/// The offset of the newest message that a subscription would get. `None` for an empty partition.
pub(crate) async fn newest_offset(client: &Client, partition: Subscribe) -> Result<Option<Offset>, SubscribeError> {
    let newest = async { client.subscribe(partition.start(Start::Latest).reverse()).await?.next().await.transpose() };
    match newest.await {
        Err(SubscribeError::NothingToRead { .. }) => Ok(None),
        newest => Ok(newest?.map(|message| message.offset)),
    }
}

/// Writes messages as they arrive, and reports damaged ones.
struct Writer<'a> {
    arguments: &'a SubscribeArguments,
    output: &'a mut Output,
    decoding: Option<Decoding>,
    columns: MessageColumns,
    has_header_row: bool,
    /// The number of messages that are still to be written.
    left: u64,
    /// Whether there are other partitions. They are read even if this one fails.
    has_others: bool,
    damaged: u64,
    broken_off: u64,
}

impl<'a> Writer<'a> {
    fn new(arguments: &'a SubscribeArguments, output: &'a mut Output, has_others: bool) -> Self {
        let left = arguments.limit.unwrap_or(u64::MAX);
        Self {
            arguments,
            output,
            decoding: None,
            columns: MessageColumns::default(),
            has_header_row: false,
            left,
            has_others,
            damaged: 0,
            broken_off: 0,
        }
    }

    /// Writes messages until they end or the limit is reached. Flushes the output whenever no further message is
    /// available.
    async fn write_all(
        &mut self,
        messages: impl Stream<Item = Result<ReceivedMessage, Failure>> + Unpin,
    ) -> Result<(), Failure> {
        let mut chunks = messages.ready_chunks(MESSAGES_PER_FLUSH_MAX);
        while self.left > 0 {
            let Some(chunk) = chunks.next().await else { break };
            self.make_room(&chunk);
            for message in chunk {
                match message {
                    Ok(message) if self.left > 0 => self.write(&message).await?,
                    Ok(_) => break,
                    Err(failure) => {
                        self.pass_over(failure)?;
                        continue;
                    }
                }
                self.left -= 1;
            }
            self.output.flush()?;
        }
        Ok(())
    }

    /// Widens the columns for the messages that are already available, so that they are aligned from the first one
    /// on.
    fn make_room(&mut self, chunk: &[Result<ReceivedMessage, Failure>]) {
        if self.arguments.values || self.output.format() == Format::Json {
            return;
        }
        let count = usize::try_from(self.left).unwrap_or(usize::MAX);
        for message in chunk.iter().flatten().take(count) {
            self.columns.offset.make_room(&message.offset.to_string());
            self.columns.key.make_room(&KeyView::new(message.key.as_deref()).text());
        }
    }

    async fn write(&mut self, message: &ReceivedMessage) -> Result<(), Failure> {
        let decoded = match &mut self.decoding {
            Some(decoding) => decoding.decode(&Encoded::of(message)).await,
            None => DecodedMessage::default(),
        };
        if self.arguments.values {
            match decoded.value {
                Some(Ok(decoded)) => return self.output.bytes_line(decoded.json.as_bytes()),
                Some(Err(reason)) => {
                    let ReceivedMessage { partition, offset, .. } = message;
                    failure::warn(&format!("partition {partition}, offset {offset} is not decoded: {reason}"));
                }
                None => {}
            }
            return self.output.bytes_line(&message.value);
        }
        let mut view = MessageView::received(message);
        view.decode(decoded);
        match self.output.format() {
            Format::Json => self.output.json(&view),
            Format::Table => {
                if !std::mem::replace(&mut self.has_header_row, true) {
                    self.output.line(&view.header_row(&mut self.columns))?;
                }
                self.output.line(&view.text(&mut self.columns))
            }
        }
    }

    /// Reports an error at once, between the messages before and after it. Returns the error if it ends the command.
    fn pass_over(&mut self, failure: Failure) -> Result<(), Failure> {
        self.output.flush()?;
        match &failure {
            Failure::Subscribe(SubscribeError::DataLoss { .. }) => self.damaged += 1,
            // A right is for the whole stream, so each partition would repeat the refusal.
            _ if failure.is_denied() => return Err(failure),
            _ if self.has_others => self.broken_off += 1,
            _ => return Err(failure),
        }
        failure::tell(&failure);
        Ok(())
    }

    fn finish(self) -> Result<(), Failure> {
        match self {
            Self { damaged: 0, broken_off: 0, .. } => Ok(()),
            Self { damaged, broken_off, .. } => Err(Failure::NotAllRead { damaged, broken_off }),
        }
    }
}

impl SubscribeArguments {
    /// Refuses an offset that none of the partitions has reached, such as a Unix time without `time:`. The API would
    /// begin at the end instead, and the user would miss all stored messages.
    async fn check_start(&self, client: &Client, partitions: &[PartitionId]) -> Result<(), Failure> {
        let Some(Start::Offset(offset)) = self.from.filter(|_| !self.reverse) else { return Ok(()) };
        let mut refusal = None;
        for &partition in partitions {
            // The read itself reports a partition that does not answer. The Go server lacks this call.
            let log = client.explain_partition(&self.stream, partition).await.ok().and_then(|it| it.log);
            let Some(log) = log.filter(|log| offset > log.log_end) else { return Ok(()) };
            let partition = PartitionName { stream: self.stream.clone(), partition };
            refusal.get_or_insert(Failure::BeyondEnd { partition, offset, end: log.log_end });
        }
        refusal.map_or(Ok(()), Err)
    }

    /// Begins to read a partition, or continues `behind` damage. `None` if there are no messages between the
    /// requested positions.
    async fn begin(
        &self,
        client: &Client,
        partition: PartitionId,
        behind: Option<Offset>,
    ) -> Result<Option<Subscription>, Failure> {
        let from_default = if self.reverse { Start::Latest } else { Start::Earliest };
        let start = behind.map_or(self.from.unwrap_or(from_default), Start::Offset);
        let Some(stop) = self.stop(client, partition).await? else { return Ok(None) };
        let mut subscribe = Subscribe::new(&self.stream).partition(partition).start(start).stop(stop);
        if self.reverse {
            subscribe = subscribe.reverse();
        }
        if self.resume {
            subscribe = subscribe.resume();
        }
        if self.read_isr_replica {
            subscribe = subscribe.read_isr_replica();
        }
        if self.isolation == Isolation::ReadUncommitted {
            subscribe = subscribe.read_uncommitted();
        }
        // If the user gave a range of offsets that is empty, that is an error of the user. After damage, the server
        // chose the start, so an empty range is normal.
        let is_range = matches!((behind, self.from, self.to), (None, Some(Start::Offset(_)), Some(Stop::Offset(_))));
        match client.subscribe(subscribe).await {
            Ok(subscription) => Ok(Some(subscription)),
            Err(SubscribeError::NothingToRead { .. }) if !is_range => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// The position at which to end. `None` if the partition is empty. Without --follow, the command does not wait
    /// for new messages.
    async fn stop(&self, client: &Client, partition: PartitionId) -> Result<Option<Stop>, Failure> {
        match self.to {
            // `Latest` means the end of the log. The last messages there may never be committed, so this uses the
            // high watermark.
            None | Some(Stop::Latest | Stop::Offset(_)) if !self.follow && !self.reverse => {
                let end = match self.isolation {
                    Isolation::ReadCommitted => self.high_watermark(client, partition).await?,
                    Isolation::ReadUncommitted => self.uncommitted_end(client, partition).await?,
                };
                let newest = end.get().checked_sub(1).map(Offset::new);
                if newest.is_none() {
                    self.check_readable(client, partition).await?;
                }
                let wanted = if let Some(Stop::Offset(last)) = self.to { last } else { Offset::MAX };
                Ok(newest.map(|newest| Stop::Offset(newest.min(wanted))))
            }
            None => Ok(Some(Stop::OnCancel)),
            Some(stop) => Ok(Some(stop)),
        }
    }

    /// Returns an error if the partition seems empty only because it is offline. Then it is unknown whether it has
    /// messages.
    async fn check_readable(&self, client: &Client, partition: PartitionId) -> Result<(), Failure> {
        let nothing = Subscribe::new(&self.stream).partition(partition).start(Start::NewOnly);
        match client.subscribe(nothing).await {
            Err(error @ SubscribeError::Call(_)) => Err(error.into()),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// The offset after the newest message of any transaction. The metadata names only what committed readers get.
    async fn uncommitted_end(&self, client: &Client, partition: PartitionId) -> Result<Offset, Failure> {
        let all = Subscribe::new(&self.stream).partition(partition).read_uncommitted();
        let newest = newest_offset(client, if self.resume { all.resume() } else { all }).await?;
        Ok(newest.map_or(Offset::ZERO, Offset::next))
    }

    /// The offset after the newest committed message.
    async fn high_watermark(&self, client: &Client, partition: PartitionId) -> Result<Offset, Failure> {
        let end = readable_end(client, &self.stream, partition).await?;
        if let Some(open) = oldest_open_in(client, &self.stream, partition).await.and_then(|it| it.first_offset) {
            note!("partition {partition}: a transaction is open from offset {open}; --follow waits for its end");
        }
        Ok(end)
    }
}
