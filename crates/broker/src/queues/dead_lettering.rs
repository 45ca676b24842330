//! Copies failed messages to their dead letter stream, in three steps:
//!
//! 1. The dispatcher saves the message as dead-lettering. From then on no leader redelivers it.
//! 2. This task publishes the copy, and waits for its commit.
//! 3. The dispatcher saves the message as done.
//!
//! After a crash before step 3, the next leader repeats step 2. Its copy has the same message id, so the stream stores
//! only one letter, provided that its duplicate window has not passed.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_commitlog::Record;
use liftbridge_metadata_raft::Queue;
use liftbridge_queues::{DeadLetter, DeadLetterRange, DeadLetterResult, Origin, ReadBuffer, StreamPartition};
use liftbridge_types::{Message, Offset};
use tokio::time::{Instant, sleep};

use super::targets::{CopyError, PendingCopy};
use crate::broker::QueueCalls;
use crate::queue_state::{ActiveQueue, PartitionReader, QueueInner, QueueTask, Unreadable};

/// The most copies that are on their way together, and their most bytes.
const COPIES_MAX: usize = 256;
const COPIES_BYTES_MAX: usize = 4 * 1024 * 1024;
/// After this time no further copy joins them. A quota or a check can make each one slow.
const BATCHING_TIME_MAX: Duration = Duration::from_secs(1);

/// Letters that a schema refuses are read and checked again in each pass. So the pause after a pass with trouble is
/// this many times as long as the pass took.
const PASS_PAUSE_FACTOR: u32 = 10;
const PASS_PAUSE_MAX: Duration = Duration::from_secs(10);
/// The pause after a copy has failed.
pub(super) const FAILURE_PAUSE: Duration = Duration::from_secs(1);

/// One pass over all messages that wait for their dead letters. Those that it cannot copy stay for the next pass.
#[derive(Default)]
struct Pass {
    /// Where it goes on. `None` at its start.
    cursor: Option<(StreamPartition, Offset)>,
    /// The last reason why a message was not copied.
    trouble: Option<String>,
}

/// Whether a pass goes on.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PassStep {
    Continue,
    /// It has reached the last message, or the dead letter stream takes no copies now.
    End,
}

/// The copies that are on their way together.
#[derive(Default)]
struct CopyBatch {
    copies: Vec<(DeadLetterRange, PendingCopy)>,
    bytes: usize,
    /// The last read of the partition at the cursor.
    buffer: Option<ReadBuffer>,
}

/// One message that waits for its dead letter.
struct FailedMessage {
    queue: Arc<Queue>,
    reader: Arc<PartitionReader>,
    /// Has exactly one offset.
    range: DeadLetterRange,
}

impl Pass {
    fn next_message(&self, inner: &QueueInner) -> Option<FailedMessage> {
        let mut range = inner.dispatcher.dead_lettering(self.cursor).next()?;
        range.offsets.end = range.offsets.start.next();
        let reader = Arc::clone(inner.reader(range.stream_partition)?);
        Some(FailedMessage { queue: Arc::clone(&inner.queue), reader, range })
    }
}

impl QueueCalls<'_> {
    /// Publishes the dead letters of a queue for as long as it is active here.
    pub(super) async fn copy_dead_letters(self, active: &ActiveQueue) -> Infallible {
        loop {
            let has_dead_lettering = |inner: &QueueInner| inner.dispatcher.dead_lettering(None).next();
            if active.wait_until(Instant::now() + FAILURE_PAUSE, has_dead_lettering).await.is_none() {
                active.change(|inner| inner.set_trouble(QueueTask::DeadLetters, None));
                continue;
            }
            let began = Instant::now();
            let mut pass = Pass::default();
            while self.copy_batch(active, &mut pass).await == PassStep::Continue {}
            active.change(|inner| inner.set_trouble(QueueTask::DeadLetters, pass.trouble.clone()));
            if pass.trouble.is_some() {
                sleep((began.elapsed() * PASS_PAUSE_FACTOR).clamp(FAILURE_PAUSE, PASS_PAUSE_MAX)).await;
            }
        }
    }

    /// Publishes the next dead letters of a pass, and waits for their commits.
    async fn copy_batch(self, active: &ActiveQueue, pass: &mut Pass) -> PassStep {
        let mut batch = CopyBatch::default();
        let deadline = Instant::now() + BATCHING_TIME_MAX;
        let first_cursor = pass.cursor;
        let mut step = PassStep::Continue;
        for _ in 0..COPIES_MAX {
            tokio::task::consume_budget().await;
            let Some(message) = active.change(|inner| pass.next_message(inner)) else { break };
            if batch.bytes >= COPIES_BYTES_MAX || Instant::now() >= deadline {
                break;
            }
            step = self.begin_copy(active, message, pass, &mut batch).await;
            if step == PassStep::End {
                break;
            }
        }
        if pass.cursor == first_cursor {
            step = PassStep::End;
        }

        // A message is done only when its copy is committed. Before that, the dead letter stream could still lose it.
        for (range, copy) in batch.copies {
            match copy.committed().await {
                Ok(()) => {
                    active.change(|inner| inner.dispatcher.finish_dead_lettering(&range, DeadLetterResult::Copied))
                }
                Err(refusal) => {
                    pass.trouble = Some(refusal.to_string());
                    step = PassStep::End;
                }
            }
        }
        step
    }

    /// Reads one message, publishes its dead letter, and moves the cursor past it.
    async fn begin_copy(
        self,
        active: &ActiveQueue,
        message: FailedMessage,
        pass: &mut Pass,
        batch: &mut CopyBatch,
    ) -> PassStep {
        let FailedMessage { queue, reader, range } = message;
        let stream_partition = range.stream_partition;
        // A buffer knows only offsets, so that of another partition would return the wrong message.
        if pass.cursor.is_some_and(|(previous, _)| previous != stream_partition) {
            batch.buffer = None;
        }
        pass.cursor = Some((stream_partition, range.offsets.end));

        let Some(target) = &queue.settings().dead_letter else {
            active.change(|inner| inner.dispatcher.finish_dead_lettering(&range, DeadLetterResult::Dropped));
            return PassStep::Continue;
        };
        let on_behalf = match self.admit_copy(&queue, reader.partition.route().stream.as_str()).await {
            Ok(on_behalf) => on_behalf,
            Err(reason) => {
                pass.trouble = Some(reason);
                // Only this partition is skipped, because the owner may still read the other streams of the queue.
                pass.cursor = Some((stream_partition, Offset::MAX));
                return PassStep::Continue;
            }
        };

        let record = match reader.record(range.offsets.start, &mut batch.buffer).await {
            Ok(Some(record)) => record,
            Ok(None) => {
                active.change(|inner| inner.dispatcher.finish_dead_lettering(&range, DeadLetterResult::Missed));
                return PassStep::Continue;
            }
            // The message stays pending, because a repair or the archive may bring it back.
            Err(Unreadable { trouble, .. }) => {
                pass.trouble =
                    Some(trouble.clone().unwrap_or_else(|| "a failed message cannot be read now".to_owned()));
                active.change(|inner| inner.dispatcher.note_trouble(stream_partition, trouble));
                return PassStep::Continue;
            }
        };

        let record = self.broker.schemas().marked_for_copy(reader.partition.route().stream.as_str(), &record);
        let letter = dead_letter(&queue, &reader, &range, &record);
        batch.bytes += letter.payload_bytes();
        match self.copy_to(&on_behalf, &queue, target.as_str(), letter).await {
            Ok(copy) => batch.copies.push((range, copy)),
            // Other letters may fit the schema, so the pass goes on.
            Err(CopyError::SchemaMismatch(reason)) => pass.trouble = Some(reason),
            Err(CopyError::Refused(reason)) => {
                pass.trouble = Some(reason);
                return PassStep::End;
            }
        }
        PassStep::Continue
    }
}

fn dead_letter(
    queue: &Queue,
    reader: &PartitionReader,
    DeadLetterRange { stream_partition, tries, final_failure, .. }: &DeadLetterRange,
    record: &Record,
) -> Message {
    let StreamPartition { stream: stream_id, partition } = *stream_partition;
    let offset = record.offset;
    let time = record.time;
    let letter = DeadLetter {
        queue: queue.name.to_string(),
        queue_created_at: queue.created_at(),
        origin: Origin { stream: reader.partition.route().stream.to_string(), stream_id, partition, offset, time },
        tries: *tries,
        reason: final_failure.reason,
        error: final_failure.error.clone(),
        has_body: queue.settings().dead_letter_body,
    };

    // Each part of the id is in the saved state, so every leader makes the same id for this failure.
    let id = format!("{}.{stream_id}.{partition}.{offset}.{}", queue.id, final_failure.at);
    letter.copy_of(record, &id)
}
