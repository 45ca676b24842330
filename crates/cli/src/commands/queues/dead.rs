//! `queues dead`, `queues replay` and `queues discard`.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use liftbridge_client::{Client, Code, DeadLetter, DeadLetterFilter, Offset, PartitionId, QueueError, Timestamp};
use liftbridge_schemas::{Decoded, DecodedMessage};
use serde::Serialize;
use serde_json::json;

use crate::confirmation::ConfirmationArguments;
use crate::decoding::{Decoding, Encoded};
use crate::failure::Failure;
use crate::message_view::MessageView;
use crate::output::{Format, Output, note, printable, table};
use crate::values;

/// How many characters of a value and of an error a table shows.
const VALUE_CHARACTERS_MAX: usize = 60;
const ERROR_CHARACTERS_MAX: usize = 100;
/// The most streams whose schemas are kept. Letters can name any number of streams.
const DECODINGS_MAX: usize = 128;
/// The most letters that a replay names because it has left them.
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
}

#[derive(Debug, clap::Args)]
pub(crate) struct DeadArguments {
    #[command(flatten)]
    letters: Letters,
    /// Also the letters that were replayed or discarded, and those of an earlier queue of this name.
    #[arg(long)]
    all: bool,
    /// The most letters to list, oldest first. A table has 100 by default, and JSON all.
    #[arg(long, visible_alias = "limit")]
    count: Option<usize>,
    /// Show values as JSON, by the schemas of their streams, with --format json too. A table always does.
    #[arg(long)]
    decode: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ReplayArguments {
    #[command(flatten)]
    letters: Letters,
    /// Also the letters that were replayed or discarded, and those of an earlier queue of this name.
    #[arg(long)]
    all: bool,
    /// Publish a letter whose original is gone to its stream again. All readers of that stream get it.
    #[arg(long)]
    publish: bool,
    /// Like --publish, and also to a compacted stream. There the letter replaces any newer value of its key.
    #[arg(long)]
    overwrite: bool,
    #[command(flatten)]
    confirmation: ConfirmationArguments,
}

#[derive(Debug, clap::Args)]
pub(crate) struct DiscardArguments {
    #[command(flatten)]
    letters: Letters,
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
    /// The first of the letters that were left.
    gone: Vec<LeftView>,
}

#[derive(Debug, Serialize)]
struct LeftView {
    #[serde(flatten)]
    original: OriginalView,
    obstacle: Option<String>,
}

/// Decodes letters by the schemas of the streams that their originals are from.
struct Decodings<'a> {
    client: &'a Client,
    by_stream: BTreeMap<String, Decoding>,
}

impl Decodings<'_> {
    async fn decode(&mut self, letter: &DeadLetter) -> Result<DecodedMessage, Failure> {
        if self.by_stream.len() >= DECODINGS_MAX {
            self.by_stream.clear();
        }
        let decoding = match self.by_stream.entry(letter.stream.clone()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(Decoding::begin(self.client, &letter.stream).await?),
        };
        Ok(decoding.decode_if_encoded(&Encoded::of(&letter.message)).await)
    }
}

impl Letters {
    fn filter(&self) -> DeadLetterFilter {
        let mut filter = DeadLetterFilter::default();
        filter.reason = self.reason.clone();
        filter.since = self.since;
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

/// The last line that is not indented. A traceback has the cause there, and indents its frames.
fn cause_in(error: &str) -> &str {
    let is_unindented = |line: &&str| line.starts_with(|first: char| !first.is_whitespace());
    error.lines().rfind(is_unindented).or_else(|| error.trim().lines().next_back()).unwrap_or_default().trim()
}

fn shortened(bytes: &[u8], characters_max: usize) -> String {
    let text = String::from_utf8_lossy(&bytes[..bytes.len().min(4 * characters_max + 1)]);
    match text.char_indices().nth(characters_max) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.into_owned(),
    }
}

fn cells(letter: &DeadLetter, decoded: Option<&Decoded>) -> Vec<String> {
    let DeadLetter { message, tries, reason, error, is_replayed, .. } = letter;
    let position = match message.partition.get() {
        0 => message.offset.to_string(),
        partition => format!("{} in partition {partition}", message.offset),
    };
    let reason = if *is_replayed { format!("{reason} (since replayed or discarded)") } else { reason.clone() };
    let original = OriginalView::of(letter).text();
    let time = values::time_text(message.time);
    let cause = shortened(cause_in(error).as_bytes(), ERROR_CHARACTERS_MAX);
    let value = shortened(decoded.map_or(&message.value[..], |decoded| decoded.json.as_bytes()), VALUE_CHARACTERS_MAX);
    vec![position, time, original, tries.to_string(), reason, cause, value]
}

pub(super) async fn list(arguments: DeadArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let DeadArguments { letters, all, count, decode } = arguments;
    let is_json = output.format() == Format::Json;
    let mut left = count.unwrap_or(if is_json { usize::MAX } else { 100 });
    let mut rows = Vec::new();
    let mut filter = letters.filter();
    filter.with_replayed = all;
    let mut parts = client.dead_letters(&letters.queue, filter);
    let mut decodings = Decodings { client, by_stream: BTreeMap::new() };
    let mut whole_errors = Vec::new();
    let mut has_more = false;
    while !has_more && let Some(part) = parts.list_next().await? {
        for letter @ DeadLetter { message, tries, reason, error, is_replayed, .. } in part.iter().take(left) {
            let decoded = if decode || !is_json { decodings.decode(letter).await? } else { DecodedMessage::default() };
            if is_json {
                let mut message = MessageView::received(message);
                message.decode(decoded);
                let original = OriginalView::of(letter);
                output.json(&LetterView {
                    message,
                    original,
                    tries: *tries,
                    reason,
                    error,
                    is_replayed: *is_replayed,
                })?;
            } else {
                rows.push(cells(letter, decoded.value.and_then(Result::ok).as_ref()));
                if letters.offset.is_some() && !error.is_empty() {
                    whole_errors.push(Vec::from_iter(error.lines().map(printable)).join("\n"));
                }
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
    for error in whole_errors {
        output.line(&format!("\n{error}"))?;
    }
    output.flush()?;
    if has_more {
        note!("there are more: raise --count");
    }
    Ok(())
}

pub(super) async fn replay(arguments: ReplayArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let ReplayArguments { letters, all, publish, overwrite, confirmation } = arguments;
    let publish = publish || overwrite;
    let mut question = format!("redeliver the messages of these dead letters in `{}`", letters.queue);
    if all {
        question += ", also those that may be done, up to once for each of their letters";
    }
    if overwrite {
        question += ", and replace newer values of their keys";
    }
    confirmation.confirm(&question)?;
    let mut filter = letters.filter();
    filter.with_replayed = all;
    let mut parts = client.dead_letters(&letters.queue, filter);
    if overwrite {
        parts = parts.overwriting();
    }
    let mut view = ReplayView::default();
    let mut waited = Duration::ZERO;
    let ended = loop {
        match parts.replay_next(publish).await {
            Ok(Some(part)) => {
                view.replayed += part.replayed_count;
                view.published += part.published_count;
                for letter in part.gone.iter().take(NAMED_MAX - view.gone.len()) {
                    view.gone.push(LeftView { original: OriginalView::of(letter), obstacle: letter.obstacle.clone() });
                }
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
        if all {
            note!("the replay has stopped: with --all, repeating the command also repeats the messages counted here");
        } else {
            note!("the replay has stopped: repeat the command to go on");
        }
        return Err(error.into());
    }
    Ok(())
}

impl ReplayView {
    fn text(&self, publishes: bool) -> String {
        let mut text = format!("messages returned to the queue: {}\n", self.replayed);
        if publishes {
            text += &format!("messages that were published again: {}\n", self.published);
        }
        if self.gone_count > 0 {
            text += &format!("letters that were not replayed: {}\n", self.gone_count);
        }
        for left in &self.gone {
            let obstacle = left.obstacle.as_deref().unwrap_or("its stream no longer has the original");
            text += &format!("  {}: {obstacle}\n", printable(&left.original.text()));
        }
        text
    }
}

pub(super) async fn discard(arguments: DiscardArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let DiscardArguments { letters, confirmation } = arguments;
    let mut filter = letters.filter();
    // `queues dead` shows a letter of partition 0 by its offset alone, so that must not discard others too.
    if filter.offset.is_some() {
        filter.partition.get_or_insert_default();
    }
    let which = if filter == DeadLetterFilter::default() { "all" } else { "these" };
    confirmation.confirm(&format!("discard {which} dead letters of `{}`", letters.queue))?;
    let mut parts = client.dead_letters(&letters.queue, filter);
    let mut discarded = 0;
    let ended = loop {
        match parts.discard_next().await {
            Ok(Some(count)) => discarded += count,
            ended => break ended,
        }
    };
    output.result(&json!({ "discarded": discarded }), || format!("letters that were discarded: {discarded}"))?;
    if let Err(error) = ended {
        note!("discarding has stopped: repeat the command to go on");
        return Err(error.into());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cause_is_found_in_the_tracebacks_of_python_and_java() {
        assert_eq!(cause_in("Traceback (most recent call last):\n  File \"a.py\"\nKeyError: 1\n\n"), "KeyError: 1");
        assert_eq!(cause_in("Failure\n\tat a.B\nCaused by: Timeout\n\tat a.C\n\t... 5 more"), "Caused by: Timeout");
        assert_eq!(cause_in("  first\n  last\n"), "last");
        assert_eq!(cause_in(""), "");
    }
}
