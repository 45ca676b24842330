//! Queues, their moves, their dead letters, and the replay of those.

use std::collections::BTreeMap;

use futures_util::{StreamExt as _, stream};
use liftbridge_auth::Action;
use liftbridge_broker::{
    DeadLetterCursor, DeadLetterFilter, DescribedQueue, QueuePartition, ReadDeadLetters, Replay, SeekMode, SeekQueue,
    SeekTo, StoredDeadLetter, named_streams,
};
use liftbridge_gate::Need;
use liftbridge_types::{Offset, PartitionId};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::call::{Call, ROWS_MAX, failed};
use super::message_view::view;
use crate::admin::{MoveRequest, Moved, is_found};
use crate::read::Match;
use crate::refusal::Refusal;

/// How many queues of a list are described at once.
const DESCRIBED_AT_ONCE: usize = 8;
/// How many parts of a dead letter stream one call reads. Most of them may belong to other queues.
const PARTS_MAX: usize = 32;

/// A part of a replay. The page sends `next` of each answer as `from`, until there is none.
#[derive(Deserialize)]
pub(super) struct ReplayPart {
    queue: String,
    from: Option<DeadLetterCursorText>,
}

/// A [`DeadLetterCursor`] with its offsets as text.
#[derive(Deserialize, Serialize)]
struct DeadLetterCursorText {
    partition: u32,
    offset: String,
    end: Option<String>,
}

pub(super) async fn list(call: &Call<'_>) -> Result<Value, Refusal> {
    let mut queues = call.caller.list_queues(&call.broker)?;
    queues.retain(|queue| is_found(queue.name.as_str(), call.text("find")));
    let names = Vec::from_iter(call.page(&queues)?.map(|queue| queue.name.to_string()));
    let rows = stream::iter(names).map(|name| async move {
        match call.caller.describe_queue(&call.broker, &name).await {
            Ok(described) => summary(&described),
            Err(error) => json!({ "name": name, "streams": [], "troubles": [error.to_string()] }),
        }
    });
    Ok(json!({ "count": queues.len(), "rows": rows.buffered(DESCRIBED_AT_ONCE).collect::<Vec<_>>().await }))
}

fn summary(DescribedQueue { queue, workers, partitions, troubles }: &DescribedQueue) -> Value {
    let of_partitions = partitions.iter().filter_map(|row| row.progress.trouble.as_ref());
    json!({
        "name": queue.name.as_str(),
        "streams": Vec::from_iter(named_streams(queue)),
        "members": workers.len(),
        "backlog": partitions.iter().map(|row| row.backlog).sum::<Option<u64>>().map(|sum| sum.to_string()),
        "open": partitions.iter().map(|row| row.progress.pending_count()).sum::<u64>(),
        "seconds": partitions.iter().map(|row| row.pending_for.as_secs()).max(),
        "dead": partitions.iter().flat_map(|row| row.progress.head.totals.dead).sum::<u64>().to_string(),
        "troubles": Vec::from_iter(troubles.iter().chain(of_partitions).take(ROWS_MAX)),
    })
}

pub(super) async fn describe(call: &Call<'_>) -> Result<Value, Refusal> {
    let described = call.caller.describe_queue(&call.broker, call.text("queue")).await?;
    let rows = call.page(&described.partitions)?.map(|QueuePartition { stream, progress, backlog, pending_for }| {
        json!({
            "stream": stream.as_str(),
            "partition": progress.head.id.stream_partition.partition.get(),
            "oldest": progress.oldest.to_string(),
            "backlog": backlog.map(|it| it.to_string()),
            "given": progress.in_flight,
            "waiting": progress.waiting,
            "leaving": progress.dead_lettering,
            "seconds": pending_for.as_secs(),
        })
    });
    let queue = &described.queue;
    let owner = queue.owner().map(|owner| ("owner", owner.name().to_owned()));
    let settings = owner.into_iter().chain(queue.settings().texts());
    Ok(json!({
        "summary": summary(&described),
        "settings": settings.map(|(name, text)| [name.to_owned(), text]).collect::<Value>(),
        "members": Vec::from_iter(described.workers.iter().take(ROWS_MAX)),
        "has_letters": queue.settings().dead_letter.is_some(),
        "may_replay": call.caller.may_use_queue(queue),
        "count": described.partitions.len(),
        "rows": Vec::from_iter(rows),
    }))
}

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
    let moves =
        broker.queues().plan_seek(&question, &request.stream, &current, request.position()?, request.mode()).await?;
    if request.mode() == SeekMode::Apply {
        let to = SeekTo::Offsets(SeekTo::offsets_of(&moves));
        caller.seek_queue(broker, SeekQueue { queue, stream: Some(request.stream), partition: None, to }).await?;
    }
    Ok(json!(Moved::of(&moves)))
}

/// The oldest dead letters that wait for a replay.
pub(super) async fn dead_letters(call: &Call<'_>) -> Result<Value, Refusal> {
    let mut letters = Vec::new();
    let mut next = Some(DeadLetterCursor::default());
    for _ in 0..PARTS_MAX {
        let Some(from) = next else { break };
        if letters.len() >= ROWS_MAX {
            break;
        }
        let part =
            call.caller.dead_letters(&call.broker, call.text("queue"), DeadLetterFilter::default(), from).await?;
        letters.extend(part.letters.iter().take(ROWS_MAX + 1).map(letter));
        next = part.next;
    }
    let has_more = next.is_some() || letters.len() > ROWS_MAX;
    letters.truncate(ROWS_MAX);
    Ok(json!({ "rows": letters, "has_more": has_more }))
}

fn letter(StoredDeadLetter { route, record, letter, .. }: &StoredDeadLetter) -> Value {
    let origin = &letter.origin;
    json!({
        "message": view(route.partition.get(), &Match::plain(record.clone())),
        "stream": origin.stream,
        "partition": origin.partition.get(),
        "offset": origin.offset.to_string(),
        "tries": letter.tries,
        "reason": letter.reason.name(),
        "error": letter.error,
    })
}

pub(super) async fn replay(call: &Call<'_>, ReplayPart { queue, from }: ReplayPart) -> Result<Value, Refusal> {
    let from = from.map(DeadLetterCursorText::parse).transpose()?.unwrap_or_default();
    let queue = call.caller.find_queue(&call.broker, &queue).await?;
    let letters = ReadDeadLetters { queue, filter: DeadLetterFilter::default(), from };
    let done = call.caller.replay(&call.broker, Replay { letters, publishes: false }).await?;
    let next = done.next.map(DeadLetterCursorText::of);
    Ok(json!({ "replayed": done.replayed_count, "gone": done.letters.len(), "next": next }))
}

impl DeadLetterCursorText {
    fn of(DeadLetterCursor { partition, offset, end }: DeadLetterCursor) -> Self {
        Self { partition: partition.get(), offset: offset.to_string(), end: end.map(|end| end.to_string()) }
    }

    fn parse(self) -> Result<DeadLetterCursor, Refusal> {
        let wrong = || failed("`from` is no position in the dead letter stream");
        let offset = |text: String| text.parse().map(Offset::new).map_err(|_| wrong());
        Ok(DeadLetterCursor {
            partition: PartitionId::new(self.partition).ok_or_else(wrong)?,
            offset: offset(self.offset)?,
            end: self.end.map(offset).transpose()?,
        })
    }
}
