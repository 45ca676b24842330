//! Takes the next messages of a consumer from its queue, or from its position in memory.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::{Authorized, Limit};
use liftbridge_boxed::boxed;
use liftbridge_broker::{FetchGoal, Queue, Record, UseQueue, record_bytes};
use liftbridge_gate::{Caller, Refusal};
use liftbridge_queues::{Settlement, TakeLimits, Verdict};
use liftbridge_types::Offset;
use tokio::sync::{OwnedMutexGuard, oneshot};
use tokio::time::{Instant, sleep};

use super::acking::{add_verdict, settle};
use super::{fetch_of, subject_of};
use crate::consumers::{Consumer, InMemory, Storage};
use crate::protocol::consumer_config::AckPolicy;
use crate::protocol::status::Sequences;
use crate::questions::{Backlog, CountBacklog, Find, KeepLastPerSubject, Search};
use crate::service::Service;

/// The most messages of one take, and about its most bytes.
pub(super) const TAKE_COUNT_MAX: u64 = 4096;
const TAKE_BYTES: usize = 512 * 1024;
/// A wait ends after this long, so that the task notices a client that has gone or lost its rights.
const ROUND_MAX: Duration = Duration::from_secs(5);
const ROUND_MIN: Duration = Duration::from_millis(50);
/// The pause after a leader has not answered.
const FAILURE_PAUSE: Duration = Duration::from_millis(100);

/// For how long a queue goes on without an index that has not answered.
const ESTIMATE_TIME: Duration = Duration::from_secs(10);

/// The messages of one consumer, for one task.
pub(super) struct Feed {
    service: Arc<Service>,
    pub(super) consumer: Arc<Consumer>,
    /// The last count of the messages that are not delivered.
    backlog: Option<Backlog>,
    pub(super) supply: Supply,
    /// Closed when the leader has answered for the last messages that were given back.
    released: Option<oneshot::Receiver<()>>,
    /// Until then the backlog is estimated, because the index has not answered.
    estimates_until: Option<Instant>,
}

/// What the last take has shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Supply {
    /// The next take may get messages.
    Likely,
    /// The consumer has no message to deliver.
    Drained,
    /// The next ones are on their way from the archive.
    Coming,
    /// The leader has not answered.
    Unavailable,
}

/// Messages that no other client gets until [`Feed::finish`].
#[derive(Default)]
pub(super) struct Taken {
    pub(super) messages: Vec<Outgoing>,
    /// How many of them have reached a client.
    pub(super) sent_count: usize,
    /// For a consumer in memory: its turn, and the offset behind all that was read.
    read: Option<Read>,
}

impl Taken {
    /// Tells each message how many remain after it. The `backlog` lies behind all of them.
    fn set_pending(&mut self, backlog: u64) {
        let mut pending = backlog;
        for message in self.messages.iter_mut().rev() {
            message.pending = pending;
            pending += u64::from(message.deliveries == 1);
        }
    }
}

struct Read {
    next: Offset,
    _turn: OwnedMutexGuard<()>,
}

pub(super) struct Outgoing {
    pub(super) record: Record,
    pub(super) deliveries: u16,
    pub(super) consumer_seq: u64,
    /// How many messages are not delivered after this one.
    pub(super) pending: u64,
}

enum TakeError {
    Refused(Refusal),
    Unavailable(String),
}

impl From<Refusal> for TakeError {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

fn unavailable(reason: impl ToString) -> TakeError {
    TakeError::Unavailable(reason.to_string())
}

impl Feed {
    pub(super) fn new(service: Arc<Service>, consumer: Arc<Consumer>) -> Self {
        Self { service, consumer, backlog: None, supply: Supply::Likely, released: None, estimates_until: None }
    }

    /// Goes on with the newest version of the consumer. Returns whether that still exists.
    pub(super) fn follow(&mut self) -> bool {
        let newest = self.service.consumers.get(&self.consumer.queue_name);
        let Some(newest) = newest.filter(|newest| newest.id() == self.consumer.id()) else { return false };
        if !newest.is(&self.consumer) {
            self.consumer = newest;
            self.backlog = None;
            self.supply = Supply::Likely;
        }
        true
    }

    /// How long one wait lasts at most. The leader counts a wait as activity, so it is a small part of the time after
    /// which an inactive consumer is deleted.
    pub(super) fn round(&self) -> Duration {
        self.consumer.config.inactive_threshold().map_or(ROUND_MAX, |time| (time / 8).clamp(ROUND_MIN, ROUND_MAX))
    }

    /// Returns when the client's quota allows a take, and that may get something. Cancel safe.
    pub(super) async fn until_ready(&self, caller: &Caller) {
        let _ = caller.wait_for_turn(Limit::Fetch, 0, None).await;
        match self.supply {
            Supply::Likely => {}
            Supply::Unavailable => sleep(FAILURE_PAUSE).await,
            Supply::Drained | Supply::Coming => tokio::select! {
                waited = self.until_messages(caller) => if waited.is_err() {
                    sleep(FAILURE_PAUSE).await;
                },
                () = self.until_changed() => {}
            },
        }
    }

    #[boxed]
    async fn until_messages(&self, caller: &Caller) -> Result<(), TakeError> {
        let broker = &self.service.broker;
        match &self.consumer.storage {
            Storage::Queue(queue) => {
                let request = caller.admit(UseQueue(Arc::clone(queue)))?;
                broker.queues().take_for_consumer(&request, limits(0), self.round()).await.map_err(unavailable)?;
            }
            Storage::Memory(memory) => {
                let next = Offset::new(memory.position.lock().delivered.stream_seq);
                let wait =
                    fetch_of(&self.consumer.stream, self.consumer.stream_id, next, FetchGoal::Wait(self.round()));
                let request = caller.admit(wait)?;
                let pause = self.consumer.config.pause_remaining(broker.jetstream().now());
                // A consumer that begins beyond the end of the log would be woken by what is before its start.
                let is_ahead = self.backlog.as_ref().is_some_and(|backlog| backlog.offsets.end < next.get());
                let pause = pause.or(is_ahead.then_some(FAILURE_PAUSE));
                tokio::select! {
                    () = memory.changed.notified() => {}
                    () = sleep(pause.unwrap_or_default().min(self.round())), if pause.is_some() => {}
                    waited = broker.reading().fetch(request), if pause.is_none() => drop(waited.map_err(unavailable)?),
                }
            }
        }
        Ok(())
    }

    /// Returns when the consumer is changed or deleted, or its stream has another leader.
    async fn until_changed(&self) {
        let streams = self.service.broker.jetstream();
        let mut index = streams.metadata_index();
        let leader = streams.leader_of(self.consumer.stream_id);
        let is_current =
            || self.service.consumers.get(&self.consumer.queue_name).is_some_and(|it| it.is(&self.consumer));
        while streams.leader_of(self.consumer.stream_id) == leader && is_current() {
            streams.until_metadata_beyond(index).await;
            index = streams.metadata_index();
        }
    }

    /// Takes up to `count` messages without waiting for new ones. The caller must await this, and then
    /// [finish](Self::finish) what it has got.
    #[boxed]
    pub(super) async fn take(&mut self, caller: &Caller, count: u64) -> Result<Taken, Refusal> {
        let count = count.clamp(1, TAKE_COUNT_MAX);
        let mut taken = Taken::default();
        let result = match self.consumer.storage.clone() {
            Storage::Queue(queue) => self.take_from_queue(caller, queue, count, &mut taken).await,
            Storage::Memory(memory) => self.read(caller, &memory, count, &mut taken).await,
        };
        match result {
            Ok(supply) => {
                self.supply = supply;
                Ok(taken)
            }
            Err(error) => {
                self.supply = Supply::Unavailable;
                taken.read = None;
                self.finish(caller, taken);
                match error {
                    TakeError::Refused(refusal) => return Err(refusal),
                    TakeError::Unavailable(reason) => {
                        tracing::debug!(consumer = %self.consumer.queue_name, reason, "a consumer waits for its leader");
                    }
                }
                Ok(Taken::default())
            }
        }
    }

    async fn take_from_queue(
        &mut self,
        caller: &Caller,
        queue: Arc<Queue>,
        count: u64,
        taken: &mut Taken,
    ) -> Result<Supply, TakeError> {
        let request = caller.admit(UseQueue(Arc::clone(&queue)))?;
        self.give_back_lost(&request).await?;
        let broker = self.service.broker.clone();
        let queues = broker.queues();
        let deliveries = queues.take_for_consumer(&request, limits(count), Duration::ZERO).await;
        let lost = |reason: String| {
            self.service.consumers.note_lost_messages(queue.id);
            TakeError::Unavailable(reason)
        };
        for delivery in deliveries.map_err(|error| lost(error.to_string()))? {
            for (record, consumer_seq) in delivery.batch.records().zip(delivery.serial..) {
                let record = record.map_err(|error| lost(error.to_string()))?;
                taken.messages.push(Outgoing { record, deliveries: delivery.tries, consumer_seq, pending: 0 });
            }
        }
        if taken.messages.is_empty() {
            return Ok(Supply::Drained);
        }
        let first_deliveries = taken.messages.iter().filter(|message| message.deliveries == 1);
        let from = match first_deliveries.map(|message| message.record.offset).max() {
            Some(last) => last.next(),
            None => {
                let progress = queues.consumer_progress(&Authorized::internal(()), &queue).await;
                progress.map_err(unavailable)?.head.next_offset
            }
        };
        let is_short = (taken.messages.len() as u64) < count;
        // Clients that read until nothing is pending need the exact count for the last message.
        if is_short {
            self.estimates_until = None;
        }
        let backlog = self.count_or_estimate(caller, from, taken).await?;
        taken.set_pending(backlog);
        let has_repetitions = taken.messages.iter().any(|message| message.deliveries > 1);
        Ok(if is_short && backlog == 0 && !has_repetitions { Supply::Drained } else { Supply::Likely })
    }

    async fn read(
        &mut self,
        caller: &Caller,
        memory: &InMemory,
        count: u64,
        taken: &mut Taken,
    ) -> Result<Supply, TakeError> {
        let consumer = Arc::clone(&self.consumer);
        if consumer.config.pause_remaining(self.service.broker.jetstream().now()).is_some() {
            return Ok(Supply::Drained);
        }
        let turn = Arc::clone(&memory.turn).lock_owned().await;
        let delivered = memory.position.lock().delivered;
        let search = Search::FirstFrom(delivered.stream_seq);
        let find = Find { stream: consumer.stream_id.get(), filter: consumer.filter.clone(), search };
        let found = self.service.ask_present_leader(consumer.stream_id, Some(caller.owner()), &find).await;
        let found = found.map_err(unavailable)?;
        let Some(first) = found.offset.map(Offset::new) else {
            self.backlog = Some(Backlog::none_from(found.end));
            taken.read = Some(Read { next: Offset::new(found.end.max(delivered.stream_seq)), _turn: turn });
            return Ok(Supply::Drained);
        };
        let goal = FetchGoal::Few(u32::try_from(count).unwrap_or(u32::MAX));
        let request = caller.admit(fetch_of(&consumer.stream, consumer.stream_id, first, goal))?;
        let fetched = self.service.broker.reading().fetch(request).await.map_err(unavailable)?;
        if fetched.is_damaged {
            // Going on would hide a gap from the client. A repair brings the messages back, and a purge skips them.
            return Err(unavailable(format!("the offsets {} to {} are damaged", fetched.start, fetched.next)));
        }
        let is_wanted = |record: &Record| consumer.filter.matches(subject_of(record, &consumer.stream));
        let mut records = Vec::from_iter(fetched.records.into_iter().filter(is_wanted));
        let wanted_count = records.len();
        self.keep_last_per_subject(caller, &mut records).await?;
        // A message that was left out may have a successor that the fetch has not seen.
        let has_reached_end = fetched.next >= fetched.high_watermark && records.len() == wanted_count;
        for (record, consumer_seq) in records.into_iter().zip(delivered.consumer_seq + 1..) {
            taken.messages.push(Outgoing { record, deliveries: 1, consumer_seq, pending: 0 });
        }
        let next = fetched.next.max(first);
        taken.read = Some(Read { next, _turn: turn });
        // A later count would never be 0 while publishers are busy, and clients end a listing of keys only at 0.
        let backlog = match has_reached_end {
            true => self.backlog.insert(Backlog::none_from(next.get())).count,
            false => self.count_backlog(caller, next, taken).await?,
        };
        taken.set_pending(backlog);
        Ok(match backlog {
            0 => Supply::Drained,
            _ if next == first => Supply::Coming,
            _ => Supply::Likely,
        })
    }

    /// Leaves out the older values with which the stream began, for a consumer that wants only the last ones.
    async fn keep_last_per_subject(&self, caller: &Caller, records: &mut Vec<Record>) -> Result<(), TakeError> {
        let Consumer { stream, stream_id, .. } = &*self.consumer;
        let end = self.consumer.last_per_subject_before();
        let older = records.iter().take_while(|record| record.offset < end);
        let subjects = BTreeSet::from_iter(older.map(|record| subject_of(record, stream).to_owned()));
        if !subjects.is_empty() {
            let question = KeepLastPerSubject { stream: stream_id.get(), end: end.get(), subjects };
            let lasts = self.service.ask_present_leader(*stream_id, Some(caller.owner()), &question).await;
            let lasts = lasts.map_err(unavailable)?;
            records.retain(|record| record.offset >= end || lasts.contains(&record.offset.get()));
        }
        Ok(())
    }

    /// With `ack_policy: all`, the ack of a later message would finish those that were lost on their way here. So all
    /// that wait for their acks come again first. With any other policy, the lost ones come after their `ack_wait`.
    async fn give_back_lost(&mut self, request: &Authorized<UseQueue>) -> Result<(), TakeError> {
        if let Some(released) = self.released.take() {
            let _ = released.await;
        }
        let id = request.request().0.id;
        if self.consumer.config.ack_policy == AckPolicy::All
            && let Some(loss) = self.service.consumers.last_loss(id)
        {
            let mut verdicts = Vec::new();
            add_verdict(&mut verdicts, &self.consumer, Offset::ZERO..Offset::MAX, Verdict::Release);
            if settle(&self.service, request, &verdicts).await.iter().any(|result| result.is_in_doubt) {
                return Err(unavailable("its leader has not taken back the lost messages"));
            }
            self.service.consumers.forget_loss(id, loss);
        }
        Ok(())
    }

    /// While the index is being rebuilt, a queue goes on with a count that ignores its filter.
    async fn count_or_estimate(&mut self, caller: &Caller, from: Offset, taken: &Taken) -> Result<u64, TakeError> {
        if self.estimates_until.is_none_or(|end| end <= Instant::now()) {
            if let Ok(count) = self.count_backlog(caller, from, taken).await {
                return Ok(count);
            }
            self.estimates_until = Some(Instant::now() + ESTIMATE_TIME);
        }
        let request =
            caller.admit(fetch_of(&self.consumer.stream, self.consumer.stream_id, from, FetchGoal::Position))?;
        Ok(self.service.broker.reading().fetch(request).await.map_err(unavailable)?.high_watermark.since(from))
    }

    /// How many messages there are for the consumer from this offset on, which lies behind those that are `taken`.
    async fn count_backlog(&mut self, caller: &Caller, from: Offset, taken: &Taken) -> Result<u64, TakeError> {
        let stream = self.consumer.stream_id;
        let filter = self.consumer.filter.clone();
        let question = CountBacklog {
            stream: stream.get(),
            filter,
            from: from.get(),
            last_per_subject_before: self.consumer.last_per_subject_before().get(),
            earlier: self.backlog.take(),
            delivered_count: taken.messages.iter().filter(|message| message.deliveries == 1).count() as u64,
        };
        let backlog = self.service.ask_present_leader(stream, Some(caller.owner()), &question).await;
        Ok(self.backlog.insert(backlog.map_err(unavailable)?).count)
    }

    /// Counts the messages that were sent as delivered, and gives the others back.
    pub(super) fn finish(&mut self, caller: &Caller, taken: Taken) {
        let (sent, unsent) = taken.messages.split_at(taken.sent_count);
        caller.meter(Limit::Fetch).owe(sent.iter().map(|message| record_bytes(&message.record) as u64).sum());
        if !unsent.is_empty() && self.supply == Supply::Drained {
            self.supply = Supply::Likely;
        }
        match &self.consumer.storage.clone() {
            Storage::Queue(queue) => self.settle_taken(queue, sent, unsent),
            Storage::Memory(memory) => {
                let Some(read) = &taken.read else { return };
                let delivered = &mut memory.position.lock().delivered;
                delivered.consumer_seq += sent.len() as u64;
                delivered.stream_seq = unsent.first().map_or(read.next, |message| message.record.offset).get();
            }
        }
    }

    fn settle_taken(&mut self, queue: &Arc<Queue>, sent: &[Outgoing], unsent: &[Outgoing]) {
        let acked = if self.consumer.config.ack_policy == AckPolicy::None { sent } else { &[] };
        let mut verdicts = Vec::new();
        for offset in acked.iter().map(|message| message.record.offset) {
            add_verdict(&mut verdicts, &self.consumer, offset..offset.next(), Verdict::Ack);
        }
        // In this order, the queue takes back each of their consumer sequences.
        verdicts.extend(unsent.iter().rev().map(|message| Settlement {
            stream_partition: self.consumer.partition(),
            offsets: message.record.offset..message.record.offset.next(),
            serial: message.consumer_seq,
            verdict: Verdict::Release,
        }));
        if !verdicts.is_empty() {
            let service = Arc::clone(&self.service);
            let request = Authorized::internal(UseQueue(Arc::clone(queue)));
            let (unanswered, released) = oneshot::channel();
            let gives_back = !unsent.is_empty();
            if gives_back {
                self.released = Some(released);
            }
            self.service.begin(async move {
                if settle(&service, &request, &verdicts).await.iter().any(|it| it.is_in_doubt) && gives_back {
                    service.consumers.note_lost_messages(request.request().0.id);
                }
                drop(unanswered);
            });
        }
    }

    /// What the consumer has delivered last, to any client.
    #[boxed]
    pub(super) async fn delivered(&self) -> Option<Sequences> {
        match &self.consumer.storage {
            Storage::Queue(queue) => {
                let request = Authorized::internal(());
                let head = self.service.broker.queues().consumer_progress(&request, queue).await.ok()?.head;
                Some(Sequences { consumer_seq: head.totals.delivered, stream_seq: head.next_offset.get() })
            }
            Storage::Memory(memory) => Some(memory.position.lock().delivered),
        }
    }
}

fn limits(count: u64) -> TakeLimits {
    TakeLimits { count, bytes: TAKE_BYTES, takes_whole_batches: false }
}
