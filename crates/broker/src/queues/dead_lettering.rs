//! Copies failed messages to their dead letter stream. The order is: the state says `dead_lettering`, the copy is
//! committed, the state says done. After a crash in between, the copy is made again under the same id, and is stored
//! once.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_commitlog::Record;
use liftbridge_metadata_raft::Queue;
use liftbridge_queues::{DeadLetter, DeadLetterRange, DeadLetterResult, Origin, StreamPartition};
use liftbridge_types::{Message, Offset};
use tokio::time::{Instant, sleep};

use super::targets::CopyError;
use crate::broker::QueueCalls;
use crate::queue_state::{ActiveQueue, PartitionReader, QueueInner, QueueTask, Unreadable};

/// The most copies that are on their way together, and their most bytes.
const COPIES_MAX: usize = 256;
const COPIES_BYTES_MAX: usize = 4 * 1024 * 1024;
/// After this time no further copy joins them. A quota or a check can make each one slow.
const BATCHING_TIME_MAX: Duration = Duration::from_secs(1);

/// Letters that a schema refuses are read and checked again in each pass. So the pause is longer after a long pass.
const PAUSE_PER_PASS_TIME: u32 = 10;
const PASS_PAUSE_MAX: Duration = Duration::from_secs(10);
/// The pause after a copy has failed.
pub(super) const FAILURE_PAUSE: Duration = Duration::from_secs(1);

/// Where a pass over the leaving messages goes on.
type CopyCursor = Option<(StreamPartition, Offset)>;

impl QueueCalls<'_> {
    pub(super) async fn copy_dead_letters(self, led: &ActiveQueue) -> Infallible {
        loop {
            let has_dead_lettering = |it: &QueueInner| it.dispatcher.dead_lettering(None).next();
            if led.wait_until(Instant::now() + FAILURE_PAUSE, has_dead_lettering).await.is_none() {
                led.change(|it| it.set_trouble(QueueTask::DeadLetters, None));
                continue;
            }
            let began = Instant::now();
            let mut next = None;
            let mut trouble = None;
            while let Some(later) = self.copy_some(led, next, &mut trouble).await {
                next = Some(later);
            }
            led.change(|it| it.set_trouble(QueueTask::DeadLetters, trouble.clone()));
            if trouble.is_some() {
                sleep((began.elapsed() * PAUSE_PER_PASS_TIME).clamp(FAILURE_PAUSE, PASS_PAUSE_MAX)).await;
            }
        }
    }

    /// Copies the leaving messages from `next` on, as many as go together. One that cannot be read, or that
    /// does not fit the target's schema, is passed. Returns `None` at the end, and when the target refuses.
    async fn copy_some(self, led: &ActiveQueue, mut next: CopyCursor, trouble: &mut Option<String>) -> CopyCursor {
        let (mut copies, mut bytes, mut buffer, mut last) = (Vec::new(), 0, None, None);
        let end = Instant::now() + BATCHING_TIME_MAX;
        for _ in 0..COPIES_MAX {
            tokio::task::consume_budget().await;
            let found = led.change(|it| {
                let dead_lettering = it.dispatcher.dead_lettering(next).next()?;
                Some((Arc::clone(&it.queue), Arc::clone(it.reader(dead_lettering.stream_partition)?), dead_lettering))
            });
            let Some((queue, reader, dead_lettering)) =
                found.filter(|_| bytes < COPIES_BYTES_MAX && Instant::now() < end)
            else {
                break;
            };
            let (stream_partition, offset) = (dead_lettering.stream_partition, dead_lettering.offsets.start);
            let dead_lettering = DeadLetterRange { offsets: offset..offset.next(), ..dead_lettering };
            buffer.take_if(|_| next.is_some_and(|(before, _)| before != stream_partition));
            next = Some((stream_partition, offset.next()));
            last = next;
            let Some(target) = &queue.settings().dead_letter else {
                led.change(|it| it.dispatcher.finish_dead_lettering(&dead_lettering, DeadLetterResult::Dropped));
                continue;
            };
            let on_behalf = match self.admit_copy(&queue, reader.partition.route().stream.as_str()).await {
                Ok(on_behalf) => on_behalf,
                Err(reason) => {
                    *trouble = Some(reason);
                    // The owner may still read the other streams of the queue.
                    next = Some((stream_partition, Offset::MAX));
                    last = next;
                    continue;
                }
            };
            match reader.record(offset, &mut buffer).await {
                Ok(Some(record)) => {
                    let letter = dead_letter(&queue, &reader, &dead_lettering, &record);
                    bytes += letter.payload_bytes();
                    match self.copy_to(&on_behalf, &queue, target.as_str(), letter).await {
                        Ok(copy) => copies.push((dead_lettering, copy)),
                        Err(CopyError::SchemaMismatch(reason)) => *trouble = Some(reason),
                        Err(CopyError::Refused(reason)) => {
                            *trouble = Some(reason);
                            last = None;
                            break;
                        }
                    }
                }
                Ok(None) => {
                    led.change(|it| it.dispatcher.finish_dead_lettering(&dead_lettering, DeadLetterResult::Missed))
                }
                Err(Unreadable { trouble: why, .. }) => {
                    *trouble = Some(why.clone().unwrap_or_else(|| "a failed message cannot be read now".to_owned()));
                    led.change(|it| it.dispatcher.note_trouble(stream_partition, why));
                }
            }
        }
        for (dead_lettering, copy) in copies {
            match copy.committed().await {
                Ok(()) => {
                    led.change(|it| it.dispatcher.finish_dead_lettering(&dead_lettering, DeadLetterResult::Copied))
                }
                Err(refusal) => (*trouble, last) = (Some(refusal.to_string()), None),
            }
        }
        last
    }
}

fn dead_letter(
    queue: &Queue,
    reader: &PartitionReader,
    DeadLetterRange { stream_partition, tries, final_failure, .. }: &DeadLetterRange,
    record: &Record,
) -> Message {
    let (StreamPartition { stream: stream_id, partition }, offset, time) =
        (*stream_partition, record.offset, record.time);
    let letter = DeadLetter {
        queue: queue.name.to_string(),
        origin: Origin { stream: reader.partition.route().stream.to_string(), stream_id, partition, offset, time },
        tries: *tries,
        reason: final_failure.reason,
        error: final_failure.error.clone(),
        has_body: queue.settings().dead_letter_body,
    };
    letter.copy_of(record, &format!("{}.{stream_id}.{partition}.{offset}.{}", queue.id, final_failure.at))
}
