//! `queues dead` and `queues replay`.

use std::time::Duration;

use liftbridge_client::{Client, Code, DeadLetter, DeadLetterFilter, Offset, PartitionId, QueueError, Timestamp};
use serde::Serialize;

use crate::confirmation::ConfirmationArguments;
use crate::failure::Failure;
use crate::message_view::MessageView;
use crate::output::{Format, Output, note, table};
use crate::values;

/// How many characters of a value and of an error a table shows.
const SHOWN_CHARACTERS_MAX: usize = 60;
/// The most letters that a replay names because their original is gone.
const NAMED_MAX: usize = 100;
/// How long a replay waits for workers to make room, and how often it looks.
const ROOM_TIMEOUT: Duration = Duration::from_secs(30);
const ROOM_PAUSE: Duration = Duration::from_millis(500);

#[derive(Debug, clap::Args)]
struct Letters {
    /// The name of the queue.
    queue: String,
    /// Only letters with this reason.
    #[arg(long, value_parser = ["tries", "rejected", "report"])]
    reason: Option<String>,
    /// Only letters from this time on, such as -1h.
    #[arg(long, value_parser = values::timestamp, allow_hyphen_values = true, value_name = "TIME")]
    since: Option<Timestamp>,
    /// Only the letter at this offset of the dead letter stream.
    #[arg(long, value_parser = values::offset)]
    offset: Option<Offset>,
    /// Only letters in this partition of the dead letter stream.
    #[arg(long, value_parser = values::partition)]
    partition: Option<PartitionId>,
    /// Also the letters that were replayed before.
    #[arg(long)]
    all: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct DeadArguments {
    #[command(flatten)]
    letters: Letters,
    /// The most letters to list, oldest first. A table has 100 by default, and JSON all.
    #[arg(long, visible_alias = "limit")]
    count: Option<usize>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ReplayArguments {
    #[command(flatten)]
    letters: Letters,
    /// Publish a letter whose original is gone to its stream again. All readers of that stream get it.
    #[arg(long)]
    publish: bool,
    #[command(flatten)]
    confirmation: ConfirmationArguments,
}

#[derive(Serialize)]
struct LetterView<'a> {
    #[serde(flatten)]
    message: MessageView<'a>,
    original: OriginalView,
    tries: u32,
    reason: &'a str,
    error: &'a str,
    is_replayed: bool,
}

#[derive(Debug, Serialize)]
struct OriginalView {
    stream: String,
    partition: u32,
    offset: u64,
}

#[derive(Debug, Default, Serialize)]
struct ReplayView {
    replayed: u64,
    published: u64,
    gone_count: usize,
    /// The first of the originals that are gone.
    gone: Vec<OriginalView>,
}

impl Letters {
    fn filter(&self) -> DeadLetterFilter {
        let mut filter = DeadLetterFilter::default();
        filter.reason = self.reason.clone();
        filter.since = self.since;
        filter.with_replayed = self.all;
        filter.partition = self.partition;
        filter.offset = self.offset;
        filter
    }
}

impl OriginalView {
    fn of(letter: &DeadLetter) -> Self {
        Self { stream: letter.stream.clone(), partition: letter.partition.get(), offset: letter.offset.get() }
    }

    fn text(&self) -> String {
        format!("{}/{}/{}", self.stream, self.partition, self.offset)
    }
}

fn shortened(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(&bytes[..bytes.len().min(4 * SHOWN_CHARACTERS_MAX + 1)]);
    match text.char_indices().nth(SHOWN_CHARACTERS_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.into_owned(),
    }
}

fn cells(letter: &DeadLetter) -> Vec<String> {
    let DeadLetter { message, tries, reason, error, is_replayed, .. } = letter;
    let position = match message.partition.get() {
        0 => message.offset.to_string(),
        partition => format!("{} in partition {partition}", message.offset),
    };
    let reason = if *is_replayed { format!("{reason}, replayed") } else { reason.clone() };
    let original = OriginalView::of(letter).text();
    let time = values::time_text(message.time);
    vec![position, time, original, tries.to_string(), reason, shortened(error.as_bytes()), shortened(&message.value)]
}

pub(super) async fn list(arguments: DeadArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let DeadArguments { letters, count } = arguments;
    let is_json = output.format() == Format::Json;
    let mut left = count.unwrap_or(if is_json { usize::MAX } else { 100 });
    let mut rows = Vec::new();
    let mut parts = client.dead_letters(&letters.queue, letters.filter());
    let mut has_more = false;
    while !has_more && let Some(part) = parts.list_next().await? {
        for letter @ DeadLetter { message, tries, reason, error, is_replayed, .. } in part.iter().take(left) {
            let message = MessageView::received(message);
            let original = OriginalView::of(letter);
            if is_json {
                output.json(&LetterView {
                    message,
                    original,
                    tries: *tries,
                    reason,
                    error,
                    is_replayed: *is_replayed,
                })?;
            } else {
                rows.push(cells(letter));
            }
        }
        has_more = part.len() > left;
        left = left.saturating_sub(part.len());
    }
    if !is_json {
        if rows.is_empty() {
            output.line("no dead letter waits")?;
        } else {
            output.line(&table(&["OFFSET", "TIME", "ORIGINAL", "TRIES", "REASON", "ERROR", "VALUE"], rows))?;
        }
    }
    output.flush()?;
    if has_more {
        note!("there are more: raise --count");
    }
    Ok(())
}

pub(super) async fn replay(arguments: ReplayArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let ReplayArguments { letters, publish, confirmation } = arguments;
    confirmation.confirm(&format!("redeliver the messages of these dead letters in `{}`", letters.queue))?;
    let mut parts = client.dead_letters(&letters.queue, letters.filter());
    let mut view = ReplayView::default();
    let mut waited = Duration::ZERO;
    let ended = loop {
        match parts.replay_next(publish).await {
            Ok(Some(part)) => {
                view.replayed += part.replayed_count;
                view.published += part.published_count;
                view.gone.extend(part.gone.iter().take(NAMED_MAX - view.gone.len()).map(OriginalView::of));
                view.gone_count += part.gone.len();
                waited = Duration::ZERO;
            }
            Err(QueueError::Call(error)) if error.code == Code::ResourceExhausted && waited < ROOM_TIMEOUT => {
                if waited.is_zero() {
                    note!("waiting for workers to make room: {}", error.message);
                }
                tokio::time::sleep(ROOM_PAUSE).await;
                waited += ROOM_PAUSE;
            }
            ended => break ended,
        }
    };
    output.result(&view, || view.text(publish))?;
    if let Err(error) = ended {
        note!("the replay has stopped: repeat the command to go on");
        return Err(error.into());
    }
    Ok(())
}

impl ReplayView {
    fn text(&self, publishes: bool) -> String {
        let mut text = format!("messages that the queue has again: {}\n", self.replayed);
        if publishes {
            text += &format!("messages that were published again: {}\n", self.published);
        }
        if self.gone_count > 0 {
            let advice = if publishes {
                "their letters cannot be published"
            } else {
                "--publish sends them to their streams again"
            };
            text += &format!("messages that the queue's streams no longer have: {}; {advice}\n", self.gone_count);
            text.extend(self.gone.iter().map(|original| format!("  {}\n", original.text())));
        }
        text
    }
}
