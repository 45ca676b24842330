//! Copies failed messages to their dead letter stream. The order is: the state says `leaving`, the copy is committed,
//! the state says done. After a crash in between, the copy is made again under the same id, and is stored once.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_commitlog::Record;
use liftbridge_metadata_raft::Queue;
use liftbridge_partition::{Publish, PublishError, PublishReply, Writer};
use liftbridge_queues::{DeadLetter, Fate, Leaving, Origin, Place};
use liftbridge_types::{AckPolicy, Message, Offset, PartitionId, REPLY_HEADER, SUBJECT_HEADER, Subject, message_id};
use tokio::time::{Instant, sleep, timeout};

use crate::broker::QueueCalls;
use crate::publish::Burst;
use crate::queue_state::{Led, LedQueue, Source, Unreadable, Work};
use crate::schemas::Intake;

/// The most copies that are on their way together, and their most bytes.
const COPIES_MAX: usize = 256;
const COPIES_BYTES_MAX: usize = 4 * 1024 * 1024;
/// How long a copy may take.
const COPY_PATIENCE: Duration = Duration::from_secs(10);
/// The pause after a copy has failed.
pub(super) const FAILURE_PAUSE: Duration = Duration::from_secs(1);

/// Where a pass over the leaving messages goes on.
type Next = Option<(Place, Offset)>;

impl QueueCalls<'_> {
    /// Checks that a stream can take the copies of a queue. One that does not exist passes.
    pub(super) fn check_target(self, queue: &Queue, name: &str) -> Result<(), String> {
        let streams = &self.node.replicas.streams;
        let mut encrypted =
            queue.streams.keys().filter(|it| streams.get(it.as_str()).is_some_and(|it| it.settings.encryption));
        let why = match streams.get(name) {
            _ if name.starts_with("__") => "its name begins with `__`".to_owned(),
            _ if queue.streams.contains_key(name) => "the queue reads it".to_owned(),
            Some(it) if it.settings.compact_enabled => "it is compacted, so one copy could replace another".to_owned(),
            Some(it) if it.settings.optimistic_concurrency_control => "it has concurrency control".to_owned(),
            Some(it)
                if !it.settings.encryption
                    && let Some(source) = encrypted.next() =>
            {
                format!("it is not encrypted, and `{source}` is")
            }
            _ => return Ok(()),
        };
        Err(format!("`{name}` cannot take the failed messages of the queue: {why}"))
    }

    /// Hands a copy to its target. See [`Self::publish_copy`].
    pub(super) async fn copy_to(
        self,
        queue: &Queue,
        target: &str,
        copy: Message,
    ) -> impl Future<Output = Result<(), String>> + use<> {
        let published = match self.check_target(queue, target) {
            Ok(()) => Ok(self.publish_copy(target, None, copy, false).await),
            Err(refusal) => Err(refusal),
        };
        async { published?.await }
    }

    /// Hands a copy to its partition, which follows from its id unless it is named. The returned future waits for the
    /// commit. Other receivers on the subject get nothing: a stream could take in its own dead letters. A copy
    /// `returns` if it goes to the stream of its original.
    pub(super) async fn publish_copy(
        self,
        stream: &str,
        partition: Option<PartitionId>,
        copy: Message,
        returns: bool,
    ) -> impl Future<Output = Result<(), String>> + use<> {
        let header = |name: &[u8]| copy.headers.iter().find(|it| it.name == name).map(|it| it.value.clone());
        let arrived_on = header(SUBJECT_HEADER).and_then(|text| Subject::new(str::from_utf8(&text).ok()?).ok());
        let reply_subject = header(REPLY_HEADER).unwrap_or_default();
        let count = self.node.replicas.streams.get(stream).and_then(|it| u32::try_from(it.partitions.len()).ok());
        let spread = crc32fast::hash(message_id(copy.header_pairs()).ok().flatten().unwrap_or_default());
        let partition =
            partition.or_else(|| PartitionId::new(spread.checked_rem(count?)?)).unwrap_or_default().to_wire();
        let (reply, outcome) = PublishReply::one();
        let target = self.broker.publishing().asked_target(stream, partition);
        match target.and_then(|target| target.admits(Writer::Client, AckPolicy::All).map(|()| target)) {
            Ok(target) => {
                let request = Publish::new(Arc::from(stream), partition, copy, AckPolicy::All);
                let request = Publish { arrived_on, reply_subject, is_from_server: true, ..request };
                // Any publisher of the dead letter stream can write a letter, so one that returns is checked.
                let mut intake = Intake::of(self.broker, &target.stream, None).filter(|_| returns);
                match Intake::check(intake.as_mut(), request, None).await {
                    Ok(checked) => {
                        let burst = Burst::of(None, checked, reply);
                        let _ = timeout(COPY_PATIENCE, burst.hand_over(self.broker, &target.partition, None)).await;
                    }
                    Err(refusal) => reply.answer(Err(refusal)),
                }
            }
            Err(refusal) => reply.answer(Err(refusal)),
        }
        let (stream, end) = (stream.to_owned(), Instant::now() + COPY_PATIENCE);
        async move {
            let outcome =
                tokio::time::timeout_at(end, outcome).await.map_err(|_| format!("`{stream}` does not answer"))?;
            outcome
                .unwrap_or(Err(PublishError::Closed))
                .map(drop)
                .map_err(|it| format!("`{stream}` refuses a copy: {it}"))
        }
    }

    pub(super) async fn copy_dead_letters(self, led: &LedQueue) -> Infallible {
        loop {
            let has_leaving = |it: &Led| it.dispatcher.leaving(None).next();
            if led.until(Instant::now() + FAILURE_PAUSE, has_leaving).await.is_none() {
                led.change(|it| it.note(Work::DeadLetters, None));
                continue;
            }
            let (mut next, mut trouble) = (None, None);
            while let Some(later) = self.copy_some(led, next, &mut trouble).await {
                next = Some(later);
            }
            led.change(|it| it.note(Work::DeadLetters, trouble.clone()));
            if trouble.is_some() {
                sleep(FAILURE_PAUSE).await;
            }
        }
    }

    /// Copies the leaving messages from `next` on, as many as go together. One that cannot be read is passed. Returns
    /// `None` at the end, and when the target refuses.
    async fn copy_some(self, led: &LedQueue, mut next: Next, trouble: &mut Option<String>) -> Next {
        let (mut copies, mut bytes, mut shelf, mut last) = (Vec::new(), 0, None, None);
        for _ in 0..COPIES_MAX {
            let found = led.change(|it| {
                let leaving = it.dispatcher.leaving(next).next()?;
                Some((Arc::clone(&it.queue), Arc::clone(it.source(leaving.place)?), leaving))
            });
            let Some((queue, source, leaving)) = found.filter(|_| bytes < COPIES_BYTES_MAX) else { break };
            let (place, offset) = (leaving.place, leaving.offsets.start);
            let leaving = Leaving { offsets: offset..offset.next(), ..leaving };
            shelf.take_if(|_| next.is_some_and(|(before, _)| before != place));
            next = Some((place, offset.next()));
            last = next;
            let Some(target) = &queue.settings().dead_letter else {
                led.change(|it| it.dispatcher.end_leaving(&leaving, Fate::Dropped));
                continue;
            };
            match source.record(offset, &mut shelf).await {
                Ok(Some(record)) => {
                    let letter = dead_letter(&queue, &source, &leaving, &record);
                    bytes += letter.payload_bytes();
                    copies.push((leaving, self.copy_to(&queue, target.as_str(), letter).await));
                }
                Ok(None) => led.change(|it| it.dispatcher.end_leaving(&leaving, Fate::Missed)),
                Err(Unreadable { trouble: why, .. }) => {
                    *trouble = Some(why.clone().unwrap_or_else(|| "a failed message cannot be read now".to_owned()));
                    led.change(|it| it.dispatcher.note_trouble(place, why));
                }
            }
        }
        for (leaving, copy) in copies {
            match copy.await {
                Ok(()) => led.change(|it| it.dispatcher.end_leaving(&leaving, Fate::Copied)),
                Err(refusal) => (*trouble, last) = (Some(refusal), None),
            }
        }
        tokio::task::consume_budget().await;
        last
    }
}

fn dead_letter(
    queue: &Queue,
    source: &Source,
    Leaving { place, tries, death, .. }: &Leaving,
    record: &Record,
) -> Message {
    let (Place { stream: stream_id, partition }, offset, time) = (*place, record.offset, record.time);
    let letter = DeadLetter {
        queue: queue.name.to_string(),
        origin: Origin { stream: source.partition.route().stream.to_string(), stream_id, partition, offset, time },
        tries: *tries,
        reason: death.reason,
        error: death.error.clone(),
        has_body: queue.settings().dead_letter_body,
    };
    letter.copy_of(record, &format!("{}.{stream_id}.{partition}.{offset}.{}", queue.id, death.at))
}
