//! The messages of one partition on their way to its leader in batches, over one `Append` call.
//!
//! A lane only handles the case in which everything works. At the first trouble it ends, and a publish stream takes
//! over the messages that have no outcome, in their order and with their deadlines. That stream finds other brokers,
//! and gets the server's answer for each single message. So errors are the same with and without batches.
//! Idempotent messages keep their sequences there, so the stream may also repeat those that a batch may have stored.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use liftbridge_commitlog::BatchBuilder;
use liftbridge_proto::api as wire;
use liftbridge_types::{HEADER_COUNT_MAX, PartitionId, Sequence, Timestamp};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use crate::cluster::{Address, Router};
use crate::error::{CallError, PublishError, may_be_stored};
use crate::idempotence::Sequencer;
use crate::produce::{
    AppendCall, Appended, BatchSource, BatchTry, Broken, Sender, Stored, Unanswered, stored_headers_of,
};
use crate::publish::outgoing::id_in;
use crate::publish::publish_stream::Unsent;
use crate::publish::{Ack, AckFuture};

/// How many batches may wait for their answers. Meanwhile the next one grows. No message waits for any other reason.
const UNDER_WAY_MAX: usize = 8;
/// The size at which a batch is full.
const BATCH_BYTES: usize = 256 * 1024;
/// Larger messages gain nothing from a batch.
const MESSAGE_BYTES_MAX: usize = 512 * 1024;
/// About what a message takes in a batch besides its bytes. This also limits the messages of a batch.
const OVERHEAD_BYTES: usize = 16;

/// A message that a lane has taken, and that has no outcome yet.
#[derive(Debug)]
pub(crate) struct Taken {
    pub(crate) unsent: Unsent,
    /// `None` if the publisher wants no ack.
    pub(crate) reply: Option<oneshot::Sender<Result<Ack, PublishError>>>,
    pub(crate) deadline: Instant,
    /// Why it may be stored already.
    pub(crate) doubt: Option<Box<PublishError>>,
}

/// Where the messages of a lane go.
#[derive(Debug)]
pub(crate) struct Destination {
    pub(crate) stream: String,
    /// The subject of the stream. Acks name it.
    pub(crate) subject: String,
    pub(crate) partition: PartitionId,
    pub(crate) leader: Address,
    /// A call has one ack policy.
    pub(crate) ack_policy: wire::AckPolicy,
}

/// How the call of a lane ended.
#[derive(Debug, Default)]
pub(crate) struct LaneEnd {
    /// The messages of the call that have to be sent again, oldest first.
    pub(crate) again: Vec<Taken>,
    /// Why the broker is not worth another try. `None` if the reason for the end is a message, or that none came.
    pub(crate) trouble: Option<CallError>,
}

/// The lane to one partition.
#[derive(Debug)]
pub(crate) struct BatchLane {
    pub(crate) to: Destination,
    router: Arc<Router>,
    /// Stamps the batches, if the messages are idempotent.
    sequencer: Option<Sequencer>,
    queue: Mutex<Queue>,
    /// Notified when the queue gets its first message, and when no more come.
    changed: Notify,
}

/// The messages that are in no batch yet. The windows of the publishers limit them.
#[derive(Debug, Default)]
struct Queue {
    messages: VecDeque<Taken>,
    /// Whether the lane ends as soon as it has no messages.
    is_ending: bool,
    is_closed: bool,
}

/// Whether a batch does with this message what `PublishAsync` does. Streams with concurrency control refuse a message
/// without an ack, which a batch cannot say. A wrong offset or a known id would fail a whole batch, and the sequences
/// of a batch have no gaps.
pub(crate) fn suits_batches(Unsent { request, sequence, .. }: &Unsent) -> bool {
    request.ack_policy() != wire::AckPolicy::None
        && sequence.is_none()
        && (request.headers.is_empty() || id_in(&request.headers).is_none())
        && request.expected_offset < 0
        && request.headers.len() <= HEADER_COUNT_MAX
        && bytes_in_batch(request) <= MESSAGE_BYTES_MAX
}

fn bytes_in_batch(request: &wire::PublishRequest) -> usize {
    let headers: usize = request.headers.iter().map(|(name, value)| name.len() + value.len()).sum();
    request.key.len() + request.value.len() + headers + OVERHEAD_BYTES
}

impl BatchLane {
    pub(crate) fn new(router: Arc<Router>, to: Destination, sequencer: Option<Sequencer>) -> Self {
        Self { to, router, sequencer, queue: Mutex::default(), changed: Notify::new() }
    }

    /// Takes a message, or gives it back if the lane is closed. A message that does not suit the lane waits for the
    /// answers to those before it, and then ends the lane.
    pub(crate) fn send(&self, unsent: Unsent) -> Result<AckFuture, Box<Unsent>> {
        let (reply, ack) = if unsent.request.ack_policy() == wire::AckPolicy::None {
            (None, AckFuture::not_asked_for())
        } else {
            let (reply, answer) = oneshot::channel();
            (Some(reply), AckFuture::waiting(answer))
        };
        let mut queue = self.queue.lock();
        if queue.is_closed {
            return Err(Box::new(unsent));
        }
        // Read the clock under the lock, so that deadlines ascend.
        let deadline = Instant::now() + self.router.limits().ack_timeout;
        queue.messages.push_back(Taken { unsent, reply, deadline, doubt: None });
        let is_first = queue.messages.len() == 1;
        drop(queue);
        if is_first {
            self.changed.notify_one();
        }
        Ok(ack)
    }

    /// Makes [`BatchLane::carry`] end as soon as all messages are answered.
    pub(crate) fn end_soon(&self) {
        self.queue.lock().is_ending = true;
        self.changed.notify_one();
    }

    /// Takes no more messages, and returns those that were never sent.
    pub(crate) fn close(&self) -> VecDeque<Taken> {
        let mut queue = self.queue.lock();
        queue.is_closed = true;
        std::mem::take(&mut queue.messages)
    }

    /// Prepares the messages that the lane leaves to a stream. The stream stamps them again, in their order.
    pub(crate) fn pass_on_sequencer(&self, messages: &mut [Taken]) {
        let Some(sequencer) = &self.sequencer else { return };
        sequencer.rewind();
        for message in messages.iter_mut().filter(|message| message.unsent.request.ack_policy() == self.to.ack_policy) {
            message.unsent.sequencer = Some(sequencer.clone());
        }
    }

    /// Makes the call of the lane.
    pub(crate) async fn carry(&self) -> LaneEnd {
        let Destination { stream, partition, leader, ack_policy, .. } = &self.to;
        // Leave time for the way through another broker.
        let time = self.router.limits().append_begin_timeout.min(self.router.limits().ack_timeout / 2);
        let call = match AppendCall::begin(&self.router, leader, (stream, *partition), *ack_policy, time).await {
            Ok(call) => call,
            Err(cause) => return LaneEnd { again: Vec::new(), trouble: Some(cause) },
        };
        let sender = Sender {
            router: &self.router,
            batches_max: UNDER_WAY_MAX,
            bytes_max: usize::MAX,
            leaves_silent_leader: self.sequencer.is_some(),
        };
        sender.carry(call, self).await.err().map(|broken| end_with(broken, leader)).unwrap_or_default()
    }

    fn takes(&self, message: &Taken) -> bool {
        message.unsent.request.ack_policy() == self.to.ack_policy && suits_batches(&message.unsent)
    }

    /// Whether the call gets no further batch.
    fn is_over(&self) -> bool {
        let queue = self.queue.lock();
        queue.messages.front().map_or(queue.is_ending, |next| !self.takes(next))
    }

    /// Takes the messages from the front of the queue that can go in one batch, and encodes them.
    fn next_batch(&self) -> Option<BatchTry<Vec<Taken>>> {
        let mut bytes = 0;
        let mut messages: Vec<Taken> = {
            let mut queue = self.queue.lock();
            let fits = |message: &&Taken| {
                let fits = bytes < BATCH_BYTES && self.takes(message);
                bytes += if fits { bytes_in_batch(&message.unsent.request) } else { 0 };
                fits
            };
            let count = queue.messages.iter().take_while(fits).count();
            queue.messages.drain(..count).collect()
        };
        if messages.is_empty() {
            return None;
        }
        let mut records = BatchBuilder::with_room_for(bytes);
        let stamp = self.sequencer.as_ref().map(|sequencer| sequencer.stamp(None, count_of(&messages)));
        records.stamp_with(stamp.map(Into::into));
        for (index, Taken { unsent: Unsent { request, sequence, .. }, .. }) in (0..).zip(&mut messages) {
            *sequence = stamp.map(|first| first.sequence.plus(index));
            // As a server does with single messages: an empty key is none.
            let key = Some(&request.key[..]).filter(|key| !key.is_empty());
            let headers = stored_headers_of(&request.headers);
            records.push(key, &request.value, &headers).expect("`suits_batches` limits the size and the headers");
        }
        Some(BatchTry { bytes: records.encode()?, stamp, kept: messages })
    }
}

impl BatchSource for &BatchLane {
    type Kept = Vec<Taken>;

    async fn next(&mut self, under_way_count: usize) -> Option<BatchTry<Vec<Taken>>> {
        loop {
            let batch = self.next_batch();
            if batch.is_some() || (under_way_count == 0 && self.is_over()) {
                return batch;
            }
            self.changed.notified().await;
            // Publishers that wait for their acks wake together. The first one must not get a batch of its own.
            tokio::task::yield_now().await;
        }
    }

    fn deadline(&self, oldest: &Vec<Taken>, heard_at: Instant) -> Instant {
        oldest.first().map_or(heard_at, |message| message.deadline)
    }

    fn acknowledge(&mut self, messages: Vec<Taken>, Appended { first, is_duplicate_id }: Appended) {
        if let Some((sequencer, sequence)) = self.sequencer.as_ref().zip(messages.first().and_then(Taken::sequence)) {
            sequencer.settle(sequence, count_of(&messages), !is_duplicate_id);
        }
        // The answer to a batch does not say when it was committed.
        let since_epoch = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let now = Timestamp::from_nanos(i64::try_from(since_epoch.as_nanos()).unwrap_or(i64::MAX));
        for (index, mut message) in (0..).zip(messages) {
            let Stored { partition, offset, time, duplicate, .. } = first.of_message(index);
            let (stream, partition_subject) =
                (std::mem::take(&mut message.unsent.request.stream), self.to.subject.clone());
            let (received_at, committed_at) = (Some(time), Some(now.max(time)));
            message.answer(Ok(Ack {
                stream,
                partition,
                partition_subject,
                offset,
                received_at,
                committed_at,
                duplicate,
                duplicate_id: is_duplicate_id,
            }));
        }
    }
}

/// Gives up the messages of a call whose oldest one has reached its deadline. Idempotent messages that have time
/// left are sent again.
fn give_up(messages: impl Iterator<Item = Taken>, leader: &Address, after: Duration) -> LaneEnd {
    let now = Instant::now();
    let cause = CallError::timed_out(&leader.to_string(), "a message before it got no ack in time");
    let mut again = Vec::new();
    for message in messages {
        let unknown = PublishError::OutcomeUnknown { cause: cause.clone() };
        if message.deadline <= now {
            message.answer(Err(PublishError::AckTimeout { after }));
        } else if message.sequence().is_some() {
            again.push(Taken { doubt: Some(Box::new(unknown)), ..message });
        } else {
            message.answer(Err(unknown));
        }
    }
    LaneEnd { again, trouble: Some(cause) }
}

fn count_of(batch: &[Taken]) -> u32 {
    u32::try_from(batch.len()).expect("`BATCH_BYTES` limits the messages of a batch")
}

/// Decides about the messages that had no answer when the call ended.
fn end_with(Broken { why, batches }: Broken<Vec<Taken>>, leader: &Address) -> LaneEnd {
    let messages = batches.into_iter().flatten();
    let cause = match why {
        Unanswered::Late(after) => return give_up(messages, leader, after),
        Unanswered::Refused(_) | Unanswered::PartlyStored(_) | Unanswered::Objected(_) => {
            return LaneEnd { again: messages.collect(), trouble: None };
        }
        Unanswered::NotStored(cause) => return LaneEnd { again: messages.collect(), trouble: Some(cause) },
        Unanswered::MayBeStored(cause) => cause,
    };
    let error = match may_be_stored(&cause.message) {
        // The server says so itself. This is its answer to a single message.
        true => PublishError::Internal { message: cause.message.clone() },
        false => PublishError::OutcomeUnknown { cause: cause.clone() },
    };
    let mut again = Vec::new();
    for message in messages {
        if message.sequence().is_some() || (message.unsent.repeats && cause.retryable()) {
            again.push(Taken { doubt: Some(Box::new(error.clone())), ..message });
        } else {
            message.answer(Err(error.clone()));
        }
    }
    LaneEnd { again, trouble: Some(cause) }
}

impl Taken {
    fn sequence(&self) -> Option<Sequence> {
        self.unsent.sequence
    }

    /// Gives back the place in the window first, so that it is free when the publisher gets the answer.
    fn answer(self, outcome: Result<Ack, PublishError>) {
        drop(self.unsent);
        if let Some(reply) = self.reply {
            // The publisher may have dropped the future.
            let _ = reply.send(outcome);
        }
    }
}
