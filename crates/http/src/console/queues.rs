//! What the page of a queue needs besides the routes of the API: a move, and dead letters in the form of its messages.

use std::collections::BTreeMap;

use liftbridge_auth::Action;
use liftbridge_broker::{DescribedQueue, QueuePartition, SeekMode, SeekQueue, SeekTo};
use liftbridge_gate::Need;
use serde_json::{Value, json};

use super::call::{Call, failed};
use super::message_view::view;
use crate::admin::{DEAD_LETTERS, LetterPage, LetterQuery, LetterRow, MoveRequest, Moved, cursor_text};
use crate::parameters::Parameters;
use crate::read::Match;
use crate::refusal::Refusal;

/// Moves a queue without workers, as a group is moved.
pub(super) async fn move_queue(call: &Call<'_>, request: MoveRequest) -> Result<Value, Refusal> {
    let Call { broker, caller, .. } = call;
    let DescribedQueue { queue, partitions, .. } = caller.describe_queue(broker, call.text("queue")).await?;
    broker.queues().check_no_workers(&queue).await?;
    let mut current = BTreeMap::new();
    for QueuePartition { stream, progress, .. } in &partitions {
        let partition = progress.head.id.stream_partition.partition;
        if stream.as_str() == request.stream && request.partition.is_none_or(|number| number == partition.get()) {
            current.insert(partition, Some(progress.oldest));
        }
    }
    if current.is_empty() {
        return Err(failed("the queue does not read this stream or partition"));
    }

    let question = caller.ask(Need::on(Action::Subscribe, &request.stream))?;
    let to = request.position()?;
    let moves = broker.queues().plan_seek(&question, &queue, &request.stream, &current, to, request.mode()).await?;
    let is_preview = request.mode() == SeekMode::DryRun;
    let partition = request.partition.map(u32::cast_signed);
    let seek = SeekQueue { queue, stream: Some(request.stream), partition, to: SeekTo::Position(to) };
    // The moves count each message after the oldest unfinished one, and most of those may be done.
    let skipped = if is_preview {
        broker.queues().count_jobs(&question, &seek).await?.iter().map(|count| count.skipped_by_seek).sum()
    } else {
        caller.seek_queue(broker, seek).await?
    };
    Ok(json!(Moved::of(&moves).with_skipped(skipped)))
}

/// A page of the dead letters that wait for a replay.
pub(super) async fn dead_letters(call: &Call<'_>) -> Result<Value, Refusal> {
    let caller = call.client();
    let query = call.head.uri.query().unwrap_or_default();
    let query = LetterQuery::parse(Parameters::parse_ignoring_others(query.as_bytes(), DEAD_LETTERS)?)?;
    let page = LetterPage::read(&caller, call.head, call.text("queue"), &query).await?;
    let mut rows = Vec::new();
    for (letter, decoded) in page.letters.into_iter().zip(page.decoded.values) {
        let partition = letter.route.partition.get();
        let message = Match::new(letter.record.clone(), decoded).render(&caller, move |it| view(partition, &it)).await;
        rows.push(LetterRow::new(letter, message));
    }
    Ok(json!({ "letters": rows, "next": page.next.map(cursor_text) }))
}
