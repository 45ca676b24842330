//! `queues`: creates, changes and moves queues. Its folder has the commands that show them and work on them.

mod dead;
mod describe;
mod work;

use clap::Subcommand;
use liftbridge_client::{Client, LogPosition, PartitionId, QueueChanges, QueueStart};
use serde_json::json;

use crate::confirmation::ConfirmationArguments;
use crate::failure::Failure;
use crate::jobs_at_stake::{JobsAtStake, Scope, warn_of_unknown};
use crate::output::Output;
use crate::row_limit::RowLimit;
use crate::values;
use describe::DefinitionView;

#[derive(Debug, Subcommand)]
pub(crate) enum QueuesCommand {
    /// Create a queue on some streams, with its dead letter stream.
    Create {
        /// The name of the queue.
        queue: String,
        /// The streams whose messages it delivers, with commas between them.
        #[arg(long, visible_alias = "stream", value_delimiter = ',', required = true)]
        streams: Vec<String>,
        #[command(flatten)]
        settings: SettingArguments,
        /// For subscribers that cannot be workers: they publish a report to QUEUE.failed, and read QUEUE.retry.
        #[arg(long)]
        reports: bool,
    },
    /// Change the settings or the streams of a queue.
    Alter {
        /// The name of the queue.
        queue: String,
        /// All its streams, with commas between them. One that is left out loses its state.
        #[arg(long, visible_alias = "stream", value_delimiter = ',')]
        streams: Vec<String>,
        #[command(flatten)]
        settings: SettingArguments,
        #[command(flatten)]
        confirmation: ConfirmationArguments,
    },
    /// Stop the deliveries of a queue. Its workers stay, and finish the messages that they hold.
    Pause {
        /// The name of the queue.
        queue: String,
    },
    /// Let a paused queue deliver again.
    Resume {
        /// The name of the queue.
        queue: String,
    },
    /// Give a queue another owner. Its retries and dead letters are copied with the rights and quotas of that user.
    Give {
        /// The name of the queue.
        queue: String,
        /// A user with a password, or cert:NAME, oidc:NAME or link:NAME.
        #[arg(long, value_name = "USER")]
        to: String,
    },
    /// Delete a queue. Its streams and its dead letters stay.
    Delete {
        /// The name of the queue.
        queue: String,
        #[command(flatten)]
        confirmation: ConfirmationArguments,
    },
    /// List queues. Kafka's share groups are among them.
    List(RowLimit),
    /// Show the settings, the workers and the progress of a queue, and why it does not go on.
    Describe {
        /// The name of the queue.
        queue: String,
    },
    /// Move a queue without workers: the messages before the position are done, and all later ones come. A move back
    /// keeps delayed jobs.
    Seek(SeekArguments),
    /// Run a command for each message. It gets the value on standard input, and exit code 0 means done.
    Work(work::WorkArguments),
    /// List the dead letters that wait for a replay.
    Dead(dead::DeadArguments),
    /// Redeliver the messages of dead letters in their queue. No other reader gets them.
    Replay(dead::ReplayArguments),
    /// Mark dead letters as handled without a replay. They stay in their stream, and `queues dead --all` lists them.
    Discard(dead::DiscardArguments),
}

/// The server checks the values, so that all clients get the same answer.
#[derive(Debug, clap::Args)]
pub(crate) struct SettingArguments {
    /// How long a worker may keep a message without an answer: 1s to 12h. A new queue has 30s.
    #[arg(long, value_name = "TIME")]
    lock: Option<String>,
    /// How often a message is delivered at most: 1 to 1000. A new queue has 5.
    #[arg(long, value_name = "COUNT")]
    tries: Option<String>,
    /// The delay after each failed attempt; the last one repeats. A new queue has 1s,10s,1m,10m.
    #[arg(long, value_name = "TIMES")]
    retry: Option<String>,
    /// Where it begins in a stream that it gets: earliest or start, new or end, or a time such as -1h. A new queue has
    /// earliest.
    #[arg(long, value_parser = start, allow_hyphen_values = true)]
    start: Option<QueueStart>,
    /// With read_uncommitted, it also delivers the messages of open and aborted transactions.
    #[arg(long, value_parser = ["read_committed", "read_uncommitted"])]
    isolation: Option<String>,
    /// The most pending messages of one partition, which are delivered and not done: 1 to 100000, which a new queue
    /// has.
    #[arg(long, value_name = "COUNT")]
    open_max: Option<String>,
    /// The stream for messages that have failed for good, or drop. A new queue has QUEUE.dead.
    #[arg(long, value_name = "STREAM")]
    dead_letter: Option<String>,
    /// Whether a dead letter has the key, the value and the headers of its message. A new queue has true.
    #[arg(long, value_name = "BOOL")]
    dead_letter_body: Option<bool>,
    /// With `local`, messages that a link has merged from other clusters are passed over. A new queue has `any`.
    #[arg(long, value_parser = ["any", "local"])]
    origin: Option<String>,
    /// With `key`, the messages of one key are delivered one at a time, in the order of their partition. A new queue
    /// has `none`.
    #[arg(long, value_parser = ["none", "key"])]
    order: Option<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct SeekArguments {
    /// The name of the queue.
    queue: String,
    /// Where to go on: earliest or start, latest, new or end, an offset, or a time such as -1h.
    #[arg(long, value_parser = values::position, allow_hyphen_values = true, value_name = "POSITION")]
    to: LogPosition,
    /// Only in this stream.
    #[arg(long)]
    stream: Option<String>,
    /// Only in this partition.
    #[arg(long, value_parser = values::partition)]
    partition: Option<PartitionId>,
    #[command(flatten)]
    confirmation: ConfirmationArguments,
}

fn start(text: &str) -> Result<QueueStart, String> {
    if let Some(start) = QueueStart::parse(text) {
        return Ok(start);
    }
    match values::position(text).map_err(|error| error.to_string())? {
        LogPosition::Time(time) => Ok(QueueStart::Time(time)),
        _ => Err("a queue starts at earliest, new or a time: `queues seek` moves it to a single message".to_owned()),
    }
}

impl SettingArguments {
    fn given(self) -> impl Iterator<Item = (&'static str, String)> {
        let Self { lock, tries, retry, start, isolation, open_max, dead_letter, dead_letter_body, origin, order } =
            self;
        let all = [
            ("lock", lock),
            ("tries", tries),
            ("retry", retry),
            ("start", start.map(|start| start.to_string())),
            ("isolation", isolation),
            ("open-max", open_max),
            ("origin", origin),
            ("order", order),
            ("dead-letter", dead_letter),
            ("dead-letter-body", dead_letter_body.map(|has_body| has_body.to_string())),
        ];
        all.into_iter().filter_map(|(name, text)| Some((name, text?)))
    }
}

fn changes(streams: Vec<String>, settings: impl IntoIterator<Item = (&'static str, String)>) -> QueueChanges {
    settings.into_iter().fold(QueueChanges::new().streams(streams), |changes, (name, text)| changes.set(name, text))
}

pub(super) async fn run(command: QueuesCommand, client: &Client, output: &mut Output) -> Result<(), Failure> {
    match command {
        QueuesCommand::Create { queue, streams, settings, reports } => {
            let settings = settings.given().chain(reports.then(|| ("reports", true.to_string())));
            let view = DefinitionView::of(&client.create_queue(&queue, changes(streams, settings)).await?);
            output.result(&view, || format!("created the queue `{queue}`\n{}", view.text()))
        }
        QueuesCommand::Alter { queue, streams, settings, confirmation } => {
            let settings = Vec::from_iter(settings.given());
            if streams.is_empty() && settings.is_empty() {
                return Err(Failure::usage("name a setting or --streams: `queues alter --help` lists them"));
            }
            warn_of_settings(client, &queue, &settings).await;
            if !streams.is_empty() {
                confirm_new_streams(client, &queue, &streams, confirmation).await?;
            }
            let view = DefinitionView::of(&client.alter_queue(&queue, changes(streams, settings)).await?);
            output.result(&view, || format!("changed the queue `{queue}`\n{}", view.text()))
        }
        QueuesCommand::Pause { queue } => {
            let view = DefinitionView::of(&client.pause_queue(&queue).await?);
            output.result(&view, || format!("paused the queue `{queue}`; retention does not wait for it"))
        }
        QueuesCommand::Resume { queue } => {
            let view = DefinitionView::of(&client.resume_queue(&queue).await?);
            output.result(&view, || format!("resumed the queue `{queue}`"))
        }
        QueuesCommand::Give { queue, to } => {
            let view = DefinitionView::of(&client.give_queue(&queue, &to).await?);
            output.result(&view, || format!("gave the queue `{queue}` to `{to}`\n{}", view.text()))
        }
        QueuesCommand::Delete { queue, confirmation } => {
            JobsAtStake::new(client).of_leaving(&queue, |_| true).await;
            confirmation.confirm(&format!("delete the queue `{queue}`, and forget which messages it has done"))?;
            client.delete_queue(&queue).await?;
            output.result(&json!({ "deleted": queue }), || format!("deleted the queue `{queue}`; its streams stay"))
        }
        QueuesCommand::List(limit) => describe::list(&limit.apply(client.list_queues().await?), output),
        QueuesCommand::Describe { queue } => describe::describe(client.describe_queue(&queue).await?, output),
        QueuesCommand::Seek(SeekArguments { queue, to, stream, partition, confirmation }) => {
            let scope = Scope { queue: Some(&queue), stream: stream.as_deref(), partition };
            JobsAtStake::new(client).of_seek(scope, to).await;
            confirmation.confirm(&format!("move the queue `{queue}`"))?;
            describe::describe(client.seek_queue(&queue, scope.seek_to(to)).await?, output)
        }
        QueuesCommand::Work(arguments) => work::run(arguments, client).await,
        QueuesCommand::Dead(arguments) => dead::list(arguments, client, output).await,
        QueuesCommand::Replay(arguments) => dead::replay(arguments, client, output).await,
        QueuesCommand::Discard(arguments) => dead::discard(arguments, client, output).await,
    }
}

/// The queue forgets its progress in each stream that the new list lacks.
async fn confirm_new_streams(
    client: &Client,
    queue: &str,
    streams: &[String],
    confirmation: ConfirmationArguments,
) -> Result<(), Failure> {
    let mut lost = match client.describe_queue(queue).await {
        Ok(described) => described.definition.streams,
        // A script with `--yes` needs no right to describe the queue.
        Err(error) if !confirmation.asks() => {
            warn_of_unknown(error);
            return Ok(());
        }
        Err(error) => return Err(error.into()),
    };
    lost.retain(|stream| !streams.contains(stream));
    if lost.is_empty() {
        return Ok(());
    }
    JobsAtStake::new(client).of_leaving(queue, |stream| lost.iter().any(|it| it == stream)).await;
    confirmation.confirm(&format!("forget what `{queue}` has done in `{}`", lost.join("`, `")))
}

async fn warn_of_settings(client: &Client, queue: &str, settings: &[(&str, String)]) {
    let jobs = JobsAtStake::new(client);
    for (name, text) in settings {
        match (*name, text.as_str()) {
            ("order", "none") => jobs.of_ending_order(queue).await,
            ("dead-letter", "drop") => jobs.of_new_dead_letter_stream(queue, None).await,
            ("dead-letter", stream) => jobs.of_new_dead_letter_stream(queue, Some(stream)).await,
            _ => {}
        }
    }
}
